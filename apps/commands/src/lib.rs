//! The command line of administration: `vivace audit`, `backup`, `restore`, `move`, `replay`, `redact` and the like.
//! They open log and bucket themselves. All but `restore` and `move` can run beside other processes.
//! Owns: arguments, output, exit codes. As in the terminal client, an error is a message for the operator, and
//! `vivace_cli::PartlyDone` marks a partial success.
//! Does not own: the work itself (`vivace_operate`), reading the settings (the binary fills [`CommandSettings`]).

mod adopt;
mod arguments;
mod audit;
mod backup;
mod backup_folder;
mod blocks;
mod disk_limit;
mod host;
mod location;
mod moving;
mod open;
mod private_folders;
mod readers;
mod redact;
mod replay;
mod restore;
mod retention;
mod settings;
mod transfer;
mod wording;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

pub use self::adopt::adopt_topics;
pub use self::audit::CODE_UNKNOWN;
pub use self::private_folders::{make_folders_private, require_writable};
pub use self::settings::{CommandSettings, ReplayResources, Server};
pub use self::wording::listed;

/// The commands on stored data.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Checks the invariants of ledger and blocks.
    ///
    /// Exit code 0: clean, 1: a rule is broken, 2: the check failed.
    Audit(audit::Arguments),
    /// Copies every acknowledged span to a folder or bucket, while Vivace runs or not.
    ///
    /// Each run adds a restore point, and copies only what is new. Settings, credentials and certificates are not in
    /// it. Exit code 3: some data is damaged or missing.
    Backup(backup::Arguments),
    /// Restores a backup into the data folder or bucket of the settings, which must have no traces.
    ///
    /// Stop Vivace first. After an interruption, run it again.
    Restore(restore::Arguments),
    /// Moves blocks from the data folder to VIVACE_STORAGE_URL, and continues the embedded log on VIVACE_KAFKA_BROKERS,
    /// whichever is set.
    ///
    /// Stop Vivace first. It may be repeated.
    Move(moving::Arguments),
    /// Lists the live blocks, also as files for other readers of Parquet.
    ///
    /// Spans of the last minutes are not in blocks yet.
    Blocks(blocks::Arguments),
    /// Rebuilds blocks from the topic and switches readers to them.
    ///
    /// The old blocks stay until they are discarded.
    Replay(replay::Arguments),
    /// Removes traces from blocks, for privacy requests. Without --yes it is a dry run.
    ///
    /// On a single server, it also deletes them from the log. Exit code 3: it names files that may still have them.
    Redact(redact::Arguments),
    /// Says what retention and the disk limit of these settings would delete, while Vivace runs or not. Without
    /// --confirm it changes nothing.
    Retention(retention::Arguments),
}

/// Runs a command and returns the exit code.
///
/// # Errors
/// What to tell the operator, if the command has failed or is only partly done.
pub async fn run(command: Command, settings: &CommandSettings) -> Result<ExitCode> {
    // A backup has its own rules for its folder, and the other three change nothing by default.
    if !matches!(command, Command::Backup(_) | Command::Audit(_) | Command::Blocks(_) | Command::Retention(_))
        && !private_folders::is_root_in_foreign_folder(&settings.locations)
    {
        make_folders_private(&settings.locations);
    }

    match command {
        Command::Audit(arguments) => Ok(audit::run(&arguments, settings).await),
        Command::Backup(arguments) => {
            Box::pin(backup::run(&arguments, settings)).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Restore(arguments) => {
            Box::pin(restore::run(&arguments, settings)).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Move(arguments) => {
            Box::pin(moving::run(&arguments, settings)).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Blocks(arguments) => blocks::run(&arguments, settings).await.map(|()| ExitCode::SUCCESS),
        Command::Replay(arguments) => replay::run(&arguments, settings).await,
        Command::Redact(arguments) => redact::run(&arguments, settings).await.map(|()| ExitCode::SUCCESS),
        Command::Retention(arguments) => {
            Box::pin(retention::run(&arguments, settings)).await.map(|()| ExitCode::SUCCESS)
        }
    }
}
