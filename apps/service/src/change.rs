//! A change of the service's files that can be rolled back.
//! Guarantee: after a failure, each replaced file has its previous content, and the service runs with it again. New
//! files stay: the previous settings do not name them, and they may have secrets that were already shown.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};

use crate::atomic_file::{self, Ownership};
use crate::environment_file::EnvironmentFile;
use crate::signals::Interruptions;
use crate::systemd::systemctl;
use crate::unit::{self, SETTINGS_FILE, Unit};

/// Who may read a file besides root, as its mode.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Readers {
    Nobody = 0o600,
    Service = 0o640,
    All = 0o644,
}

/// The steps so far.
pub(crate) struct Change<'a> {
    unit: &'a Unit,
    replaced: Vec<ReplacedFile>,
    interruptions: Interruptions,
    was_stopped: bool,
    has_restarted: bool,
}

struct ReplacedFile {
    path: PathBuf,
    content: Vec<u8>,
    ownership: Ownership,
}

impl<'a> Change<'a> {
    pub(crate) fn begin(unit: &'a Unit) -> Result<Self> {
        Ok(Self {
            unit,
            replaced: Vec::new(),
            interruptions: Interruptions::listen()?,
            was_stopped: unit::is_stopped()?,
            has_restarted: false,
        })
    }

    pub(crate) fn write(&mut self, path: &str, content: &[u8], readers: Readers) -> Result<()> {
        let previous = atomic_file::read(Path::new(path))?;
        atomic_file::write(Path::new(path), content, &Ownership::new(Some(self.unit.group), readers as u32))?;

        self.replaced.extend(previous.map(|(content, ownership)| ReplacedFile {
            path: path.into(),
            content,
            ownership,
        }));
        Ok(())
    }

    pub(crate) fn save(&mut self, file: &EnvironmentFile) -> Result<()> {
        // Without a previous file, a rollback would leave the new one.
        if !Path::new(SETTINGS_FILE).exists() {
            self.write(SETTINGS_FILE, b"", Readers::Nobody)?;
        }
        self.write(SETTINGS_FILE, file.text().as_bytes(), Readers::Nobody)
    }

    /// Saves the settings, restarts the service, and waits until it is ready.
    pub(crate) async fn restart_with(&mut self, file: &EnvironmentFile) -> Result<()> {
        let settings = self.unit.settings(&self.unit.variables(file)?)?;
        self.save(file)?;
        self.has_restarted = true;
        unit::restart(&settings, &mut self.interruptions).await
    }

    /// Keeps the change if its steps have succeeded. Otherwise it rolls back, and the error says how that went.
    pub(crate) async fn finish<T>(mut self, steps: Result<T>) -> Result<T> {
        let error = match steps {
            Err(error) if !self.replaced.is_empty() => error,
            ended => return ended,
        };

        match self.roll_back().await {
            Ok(()) if self.has_restarted && !self.was_stopped => {
                Err(anyhow!("{error:#}. The change is rolled back, and the service runs as before"))
            }
            Ok(()) => Err(anyhow!("{error:#}. The change is rolled back")),
            Err(failure) => Err(anyhow!("{error:#}. {failure:#}")),
        }
    }

    async fn roll_back(&mut self) -> Result<()> {
        for file in self.replaced.iter().rev() {
            atomic_file::write(&file.path, &file.content, &file.ownership)
                .context("The rollback failed, too")?;
        }
        if !self.has_restarted {
            return Ok(());
        }

        let resumed = async {
            if self.was_stopped {
                return systemctl(&["stop", "vivace"]).map(drop);
            }
            let variables = self.unit.variables(&unit::read_settings_file()?)?;
            unit::restart(&self.unit.settings(&variables)?, &mut self.interruptions).await
        };
        resumed.await.context(
            "The change is rolled back, but the previous settings do not work either. After `systemctl stop \
             vivace`, settings are saved without a start",
        )
    }
}
