//! What the commands need from the binary, which alone knows the settings of all stages.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use object_store::ObjectStore;
use vivace_log::{Log, LogConfig, Tokens};
use vivace_memory::Governor;
use vivace_model::Limits;
use vivace_operate::ReplayLimits;
use vivace_operate::installation::Locations;
use vivace_spans::BlockConfig;

/// The settings that the commands read.
#[derive(Clone, Debug)]
pub struct CommandSettings {
    /// Where the data is.
    pub locations: Locations,
    /// `VIVACE_MULTITENANCY_ENABLED`.
    pub multitenancy_enabled: bool,
    /// How blocks are written.
    pub block: BlockConfig,
    /// `VIVACE_INGESTER_GROUP`.
    pub ingester_group: String,
    /// `VIVACE_INGESTER_BLOCK_AGE_MAX`.
    pub block_age_max: Duration,
    /// `VIVACE_QUERY_FRONTEND_VIEW_REFRESH`.
    pub view_refresh: Duration,
    /// `VIVACE_QUERY_FRONTEND_HISTORY_URL`.
    pub history_url: String,
    /// When a compactor deletes files.
    pub compactor: vivace_compactor::Config,
    /// What follows from all other settings.
    pub server: Arc<dyn Server>,
}

/// The steps of a server's start that a command repeats, so that both come to the same result.
#[async_trait(?Send)]
pub trait Server: fmt::Debug + Send + Sync {
    /// Begins to fetch tokens, if the brokers need any.
    ///
    /// # Errors
    /// If the settings of the tokens cannot be used.
    fn kafka_tokens(&self) -> Result<Option<Tokens>>;

    /// Creates the missing topics, and returns the number of partitions that can be written.
    async fn ensure_topics(&self, log: &dyn Log, config: &LogConfig) -> Result<u32>;

    /// The limits of all tenants, with the overrides of the file and of the store.
    async fn limits(&self, store: Arc<dyn ObjectStore>) -> Result<Arc<Limits>>;

    /// What an ingester would get on this machine.
    fn replay_resources(&self) -> ReplayResources;
}

/// The memory of a replay, and the settings that are scaled to it.
#[derive(Debug)]
pub struct ReplayResources {
    /// The sizes of fetches and open blocks.
    pub limits: ReplayLimits,
    /// How blocks are written.
    pub block: BlockConfig,
    /// The memory of the process.
    pub memory: Arc<Governor>,
}
