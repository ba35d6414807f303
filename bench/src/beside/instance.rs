//! One system with its folder and ports: starting and stopping its process, and what that uses.

use std::fmt::Write;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::timeout;
use vivace_testkit::Process;

use super::api::Client;
use super::systems::System;
use crate::process::{CpuSeconds, free_ports, fresh, peak_bytes};

/// Longest wait for a start, a stop or an answer.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// What stands for the ports in the texts of a system.
const PORTS: [&str; 4] = ["$OTLP", "$API", "$INTERNAL", "$SPARE"];

/// A system that is set up. Its process is killed when it is dropped.
#[derive(Debug)]
pub(super) struct Instance {
    system: &'static System,
    binary: PathBuf,
    folder: PathBuf,
    ports: [u16; 4],
    process: Option<Process>,
    pub(super) client: Client,
}

impl Instance {
    /// Empties the folder, and writes the configuration into it.
    pub(super) fn new(system: &'static System, binary: &Path, folder: PathBuf) -> Result<Self> {
        let binary = binary.canonicalize().with_context(|| format!("failed to find {}", binary.display()))?;
        fresh(&folder)?;
        let ports = free_ports()?;
        let client = Client { http: connect(ports[1], system.prefix)?, api: system.api };
        let instance = Self { system, binary, folder, ports, process: None, client };
        if let Some(config) = system.config {
            std::fs::write(instance.folder.join("config.yaml"), instance.with_ports(config))?;
        }
        Ok(instance)
    }

    fn with_ports(&self, text: &str) -> String {
        let ports = PORTS.iter().zip(self.ports);
        ports.fold(text.to_owned(), |text, (name, port)| text.replace(name, &port.to_string()))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        // Without the caller's environment, the printed settings are all that there are.
        command.env_clear().current_dir(&self.folder).stdin(Stdio::null());
        command
    }

    /// Its version, command line and configuration, in Markdown.
    pub(super) async fn describe(&self) -> Result<String> {
        let System { version, environment, arguments, config, .. } = self.system;
        let mut command = tokio::process::Command::from(self.command());
        let output = timeout(WAIT_MAX, command.arg(version).kill_on_drop(true).output()).await??;
        let version = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let mut words: Vec<_> = environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        words.push(self.binary.display().to_string());
        words.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        let mut text = format!("```text\n{}\n```\n\n```sh\n{}\n```\n", version.trim(), words.join(" "));
        if let Some(config) = config {
            write!(text, "\n```yaml\n{config}```\n")?;
        }
        Ok(self.with_ports(&text))
    }

    /// Starts the process, and waits until it is ready.
    pub(super) async fn start(&mut self) -> Result<()> {
        let log = self.folder.join("log");
        let mut command = self.command();
        command
            .envs(self.system.environment.iter().map(|(name, value)| (name, self.with_ports(value))))
            .args(self.system.arguments.iter().map(|argument| self.with_ports(argument)))
            .stdout(File::options().create(true).append(true).open(&log)?);
        let mut process = Process::spawn(self.system.name, &mut command, &log)?;

        let ready = connect(self.ports[1], "")?.get(self.system.ready);
        let probe = || async {
            ready.send().await?;
            // Some systems open their receiver after their API.
            tokio::net::TcpStream::connect(("127.0.0.1", self.ports[0])).await?;
            Ok(())
        };
        process.ready(WAIT_MAX, probe).await?;
        self.process = Some(process);
        Ok(())
    }

    /// Asks the process to end, so that it writes what it has in memory, and waits for that.
    pub(super) async fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("it does not run")?;
        process.sigterm()?;
        process.exited(WAIT_MAX).await?;
        Ok(())
    }

    fn pid(&self) -> Result<u32> {
        self.process.as_ref().map(Process::id).context("it does not run")
    }

    /// `http://host:port` of OTLP gRPC.
    pub(super) fn otlp(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0])
    }

    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        Ok(CpuSeconds::of(&self.pid()?.to_string())?.total())
    }

    pub(super) fn peak_bytes(&self) -> Result<u64> {
        peak_bytes(self.pid()?).context("its process has ended")
    }

    /// Bytes of all its data, and of the part that keeps spans for good.
    pub(super) fn disk_bytes(&self) -> Result<(u64, u64)> {
        Ok((disk_bytes(&self.folder.join("data"))?, disk_bytes(&self.folder.join(self.system.store))?))
    }
}

/// Bytes of the files below a folder, without their holes.
fn disk_bytes(folder: &Path) -> Result<u64> {
    let mut sum = 0;
    for entry in std::fs::read_dir(folder).with_context(|| format!("failed to list {}", folder.display()))? {
        let entry = entry?;
        let file = entry.metadata()?;
        sum += if file.is_dir() { disk_bytes(&entry.path())? } else { file.len().min(file.blocks() * 512) };
    }
    Ok(sum)
}

fn connect(port: u16, prefix: &str) -> Result<vivace_api::Client> {
    let http = reqwest::Client::builder().no_proxy().build()?;
    let mut client = vivace_api::Client::with_http(http, &format!("http://127.0.0.1:{port}{prefix}"))?;
    client.timeout = WAIT_MAX;
    Ok(client)
}
