//! The JVM of Kafka, with little memory and a quick start.
//! The first broker after the installation lists the classes that it loads. An archive of them saves later brokers two
//! fifths of the processor time of their start. A JVM ignores an archive that does not fit.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;

use crate::tools::tool;

const ARCHIVE: &str = "classes.jsa";
const LIST: &str = "classes.txt";

/// The command, without a main class.
pub(super) fn java() -> anyhow::Result<Command> {
    // `scripts/test-tools.sh` installs a JDK only where the system has none that Kafka runs on.
    let mut command = Command::new(tool("jdk/bin/java").unwrap_or_else(|_| "java".into()));
    command.args(["-Xms128m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]);
    command.args([
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        "-Dorg.slf4j.simpleLogger.showDateTime=true",
        "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
        "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
        "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.coordinator.group=info",
    ]);
    let folder = tool("kafka")?;
    if folder.join(ARCHIVE).exists() {
        command.arg(format!("-XX:SharedArchiveFile={}", folder.join(ARCHIVE).display()));
    }
    command.arg("-cp").arg(folder.join("*"));
    Ok(command)
}

/// The list of classes that a starting broker writes.
pub(super) struct ClassList {
    folder: PathBuf,
    /// Tests run side by side, and only one makes the archive.
    _lock: File,
}

impl ClassList {
    /// Lets the command list its classes, unless the archive exists or is being made.
    pub(super) fn record(command: &mut Command) -> anyhow::Result<Option<Self>> {
        let folder = tool("kafka")?;
        let lock = File::create(folder.join("classes.lock"))?;
        if lock.try_lock().is_err() || folder.join(ARCHIVE).exists() {
            return Ok(None);
        }
        command.arg(format!("-XX:DumpLoadedClassList={}", folder.join(LIST).display()));
        Ok(Some(Self { folder, _lock: lock }))
    }

    /// Makes the archive.
    pub(super) async fn archive(self) -> anyhow::Result<()> {
        let (complete, new) = (self.folder.join("classes.complete"), self.folder.join("classes.new"));
        // The broker still writes: its last line may be cut off.
        let list = fs::read_to_string(self.folder.join(LIST))?;
        fs::write(&complete, list.trim_end_matches(|c| c != '\n'))?;
        let mut dump = tokio::process::Command::from(java()?);
        dump.arg("-Xshare:dump").arg(format!("-XX:SharedClassListFile={}", complete.display()));
        let dump = dump.arg(format!("-XX:SharedArchiveFile={}", new.display())).output().await?;
        ensure!(dump.status.success(), "cannot archive classes: {}", String::from_utf8_lossy(&dump.stdout));
        Ok(fs::rename(new, self.folder.join(ARCHIVE))?)
    }
}
