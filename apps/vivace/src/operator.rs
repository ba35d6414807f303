//! The operator's commands: `audit`, `backup`, `replay` and the like.
//! Owns: the settings that they get, and the two commands that use the code of a start: `notify` and `topics ensure`.
//! Does not own: all other commands (`vivace_commands`).

mod notify;
mod topics;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use clap::Subcommand;
use object_store::ObjectStore;
use vivace_commands::{Command, CommandSettings, ReplayResources, Server};
use vivace_log::{Log, LogConfig, Tokens};
use vivace_model::Limits;
use vivace_operate::ReplayLimits;

use crate::settings::Settings;
use crate::stages::INGESTER;
use crate::topics::ensure_all;
use crate::{kafka_tokens, memory, overrides};

/// The operator's commands.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum OperatorCommand {
    #[command(flatten)]
    Data(Command),
    /// Sends a test message to the destinations of incidents. Then it asks the server which incidents the last week
    /// would have sent.
    Notify(notify::Arguments),
    /// Prepares the topics on Kafka.
    #[command(subcommand)]
    Topics(topics::TopicsCommand),
}

/// Runs a command and returns the exit code.
pub(crate) async fn run(task: OperatorCommand, settings: &Settings) -> Result<ExitCode> {
    let for_commands = for_commands(settings);
    match task {
        OperatorCommand::Data(command) => Box::pin(vivace_commands::run(command, &for_commands)).await,
        OperatorCommand::Notify(arguments) => Box::pin(notify::run(&arguments, settings)).await,
        OperatorCommand::Topics(task) => {
            Box::pin(topics::run(task, settings, &for_commands)).await.map(|()| ExitCode::SUCCESS)
        }
    }
}

fn for_commands(settings: &Settings) -> CommandSettings {
    CommandSettings {
        locations: settings.locations(),
        multitenancy_enabled: settings.process.multitenancy_enabled,
        block: settings.block.clone(),
        ingester_group: settings.ingester.group.clone(),
        block_age_max: settings.ingester.block_age_max,
        view_refresh: settings.query_frontend.view_refresh,
        history_url: vivace_runtime::shown_setting(&settings.query_frontend.history_url),
        compactor: settings.compactor.clone(),
        server: Arc::new(settings.clone()),
    }
}

#[async_trait(?Send)]
impl Server for Settings {
    fn kafka_tokens(&self) -> Result<Option<Tokens>> {
        kafka_tokens::start(&self.kafka)
    }

    async fn ensure_topics(&self, log: &dyn Log, config: &LogConfig) -> Result<u32> {
        Ok(ensure_all(log, config, drop).await?.counts.writable())
    }

    async fn limits(&self, store: Arc<dyn ObjectStore>) -> Result<Arc<Limits>> {
        Ok(overrides::in_force(self, store).await?.current())
    }

    fn replay_resources(&self) -> ReplayResources {
        let (Self { ingester, block, .. }, memory) = memory::share_out(self.clone(), &[&INGESTER]);
        let limits = ReplayLimits {
            rows_max: ingester.rows_max,
            memory_bytes_max: ingester.memory_bytes_max,
            fetch_bytes_max: ingester.fetch_bytes_max,
        };
        ReplayResources { limits, block, memory }
    }
}
