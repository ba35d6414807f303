//! Administration of the server on this machine, without an editor: `vivace service` for the systemd unit of the
//! packages, `vivace access` for its credentials file, and `vivace health`.
//! Owns: these commands. As in the terminal client, an error is a message for the operator.
//! Does not own: reading the settings (the binary implements [`SettingsReader`]), stored data (`vivace_commands`).

mod atomic_file;
mod backup_timer;
mod certificates;
mod change;
mod check;
mod environment_file;
mod execute;
mod health;
mod logins;
mod loss;
mod private_ca;
mod set;
mod settings;
mod setup;
mod signals;
mod systemd;
mod unit;
mod variable_names;

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Subcommand;

pub use self::health::{check_health, reachable};
pub use self::logins::{AccessCommand, run_access};
pub use self::settings::{DeletionRules, ServiceSettings, SettingsReader, Variables};
pub use self::setup::public_host;
use self::unit::{FOLDER, SETTINGS_FILE, Unit};
pub use self::variable_names::SettingNames;

/// Commands for the service. All need root.
#[derive(Clone, Debug, Subcommand)]
pub enum ServiceCommand {
    /// Opens the service to other machines, with TLS, a login and a token for senders.
    ///
    /// Run it again to renew the certificate, or to change its names. The credentials, the CA and your own certificate
    /// stay. Exit code 3: a host is added to the CA, and clients need the new CA file before the server uses it.
    Setup(setup::Arguments),
    /// Checks settings, writes them to /etc/vivace/vivace.env, and restarts the service unless it is stopped.
    ///
    /// It says what a shorter retention or a lower disk limit deletes, and on a terminal it asks first. If the service
    /// does not become ready, the previous settings come back.
    Set(set::Arguments),
    /// Makes a backup now, and schedules further ones with a systemd timer.
    ///
    /// Without arguments, it shows the schedule and the restore points.
    /// Exit code 3: backups are scheduled, but the first one left out damaged blocks.
    Backup(backup_timer::Arguments),
    /// Checks settings, certificates, credentials and the last backup. Exit code 1: something needs your attention.
    Check,
    /// Runs a command as the user of the service, with its settings and data folder: `vivace service run audit`.
    Run {
        /// A command of vivace, and its arguments.
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<OsString>,
    },
}

/// Runs a command and returns the exit code.
///
/// # Errors
/// What to tell the operator.
pub async fn run(command: ServiceCommand, reader: &'static dyn SettingsReader) -> Result<ExitCode> {
    let unit = Unit::open(reader)?;
    let lock = || {
        fs::create_dir_all(FOLDER).with_context(|| format!("failed to create {FOLDER}"))?;
        atomic_file::lock_folder_of(Path::new(SETTINGS_FILE))
    };

    match command {
        ServiceCommand::Setup(arguments) => {
            let _lock = lock()?;
            Box::pin(setup::run(&unit, &arguments)).await
        }
        ServiceCommand::Set(arguments) => {
            let _lock = lock()?;
            set::run(&unit, &arguments).await.map(|()| ExitCode::SUCCESS)
        }
        ServiceCommand::Backup(arguments) => backup_timer::run(&unit, &arguments),
        ServiceCommand::Check => check::run(&unit).map(|()| ExitCode::SUCCESS),
        ServiceCommand::Run { command } => Err(execute::run(&unit, &command)?),
    }
}
