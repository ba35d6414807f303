//! `vivace backup`.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path};

use anyhow::{Context, Result, ensure};
use vivace_operate::backup::{Copier, Created, LogSource, create};

use super::transfer::{describe, folder, open, with_progress};
use super::{bucket, bytes, log, print};
use crate::settings::Settings;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// A folder, or a URL such as s3://bucket/prefix. It must be empty, or have an earlier backup, which is replaced.
    destination: String,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    let (from, data) = (bucket(settings)?, &settings.process.data_dir);
    let log = if settings.log().is_kafka() {
        LogSource::Open(log(settings)?)
    } else {
        let dir = data.join("log");
        ensure!(
            dir.exists(),
            "there is no embedded log in {}, and VIVACE_KAFKA_BROKERS is not set",
            dir.display()
        );
        LogSource::Folder(dir)
    };
    let folder = folder(&arguments.destination)?;
    if let Some(folder) = &folder {
        ensure!(
            !is_within(folder, data)?,
            "{} is in the data folder, where it would count against the disk limit and be lost with the data",
            folder.display()
        );
        // Traces may have personal data.
        let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        created.with_context(|| format!("failed to create {}", folder.display()))?;
    }
    let (to, copier) = (open(&arguments.destination).await?, Copier::default());
    let Created { backup, deleted_bytes } =
        with_progress(&copier, Box::pin(create(&from, &log, to, &copier))).await?;
    let own = folder.iter().flat_map(|folder| ["blocks", "runs"].map(|name| folder.join(name)));
    for own in own.filter(|own| own.exists()) {
        let cleaned = remove_leftovers(&own);
        cleaned
            .with_context(|| format!("the backup is complete, but {} was not cleaned up", own.display()))?;
    }
    let (copied, deleted) = (bytes(copier.bytes()), bytes(deleted_bytes));
    print(&format!(
        "{}\nCopied {copied}, and deleted {deleted} of earlier backups.\n",
        describe(backup.contents())
    ))
}

/// Whether a folder, which may not exist yet, is in another.
fn is_within(folder: &Path, other: &Path) -> io::Result<bool> {
    let existing = folder.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    let other = other.canonicalize().or_else(|_| path::absolute(other))?;
    Ok(existing.is_some_and(|existing| existing.starts_with(other)))
}

/// Removes what the store of a folder does not list: empty folders, and partial files (`name#1`) of a killed backup.
fn remove_leftovers(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_leftovers(&entry.path())?;
        } else if entry.file_name().to_string_lossy().contains('#') {
            fs::remove_file(entry.path())?;
        }
    }
    if fs::read_dir(folder)?.next().is_none() { fs::remove_dir(folder) } else { Ok(()) }
}
