//! The marks that `vivace move` leaves in a data folder.
//! Guarantee: nothing runs on the old place of moved data. It would accept spans that the new place never gets.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use crate::settings::Settings;

/// What has left the data folder.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moved {
    /// Blocks and ledger, to a bucket.
    Store,
    /// The embedded log, to Kafka.
    Log,
}

impl Moved {
    /// Its folder in the data folder.
    pub(crate) fn folder(self, settings: &Settings) -> PathBuf {
        settings.process.data_dir.join(match self {
            Self::Store => "store",
            Self::Log => "log",
        })
    }

    /// The setting that names the new place, and its value.
    pub(crate) fn setting(self, settings: &Settings) -> (&'static str, &str) {
        match self {
            Self::Store => ("VIVACE_STORAGE_URL", &settings.process.storage_url),
            Self::Log => ("VIVACE_KAFKA_BROKERS", settings.kafka.brokers.trim()),
        }
    }

    /// Where it has gone, if it has.
    pub(crate) fn destination(self, settings: &Settings) -> Result<Option<String>> {
        let path = self.folder(settings).with_extension("moved");
        match fs::read_to_string(&path) {
            // Opening the folder reports better what is wrong with it.
            Err(error) if error.kind() == ErrorKind::NotFound || !path.exists() => Ok(None),
            read => read.map(Some).with_context(|| format!("failed to read {}", path.display())),
        }
    }

    pub(crate) fn mark(self, settings: &Settings) -> Result<()> {
        let [new, path] = ["moving", "moved"].map(|ending| self.folder(settings).with_extension(ending));
        let write = || {
            let mut file = File::create(&new)?;
            file.write_all(self.setting(settings).1.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, &path)?;
            File::open(&settings.process.data_dir)?.sync_all()
        };
        write().with_context(|| format!("failed to write {}", path.display()))
    }
}

/// Refuses the settings from before a move.
pub(crate) fn refuse_old_settings(settings: &Settings) -> Result<()> {
    for moved in [Moved::Store, Moved::Log] {
        if let (name, "") = moved.setting(settings)
            && let Some(destination) = moved.destination(settings)?
        {
            bail!("`vivace move` has moved {}: set {name}={destination}", moved.folder(settings).display());
        }
    }
    Ok(())
}
