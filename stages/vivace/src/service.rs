//! `vivace service`: administers the systemd service of the packages without an editor.
//! Owns: its commands. Does not own: the unit and its files (`unit`), TLS and credentials (`setup`).

mod certificates;
mod environment_file;
mod setup;
mod unit;

use std::ffi::OsString;

use anyhow::Result;
use clap::Subcommand;

use self::unit::Unit;
use crate::print;

/// Commands for the service. All need root.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Opens the service to other machines, with TLS, a login and a token for senders.
    ///
    /// Run it again to renew the certificate, or to change its names. The credentials and the CA stay.
    Setup(setup::Arguments),
    /// Checks settings, writes them to /etc/vivace/vivace.env, and restarts the service unless it is stopped.
    Set {
        /// Such as `VIVACE_DISK_LIMIT=50GB`. An empty value removes the setting.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = environment_file::assignment)]
        settings: Vec<(String, String)>,
    },
    /// Runs a command as the user of the service, with its settings and data folder: `vivace service run audit`.
    Run {
        /// A command of vivace, and its arguments.
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<OsString>,
    },
}

/// Runs a command.
pub(crate) async fn run(command: ServiceCommand) -> Result<()> {
    let mut unit = Unit::open()?;
    match command {
        ServiceCommand::Setup(arguments) => setup::run(unit, &arguments).await,
        ServiceCommand::Set { settings } => {
            settings.iter().for_each(|(name, value)| unit.file.set(name, value));
            unit.save()?;
            if Unit::is_stopped()? {
                return print(
                    "The settings are saved. The service is stopped: `systemctl start vivace` starts it.\n",
                );
            }
            unit.restart().await?;
            print("The service runs with the new settings.\n")
        }
        ServiceCommand::Run { command } => unit.execute(&command),
    }
}
