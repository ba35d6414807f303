//! Opens what the settings name, for the commands of `vivace_operate`.

use std::sync::Arc;

use anyhow::Result;
use vivace_block_builder::{Dependencies, Metrics};
use vivace_log::{LocalLog, SharedLog, TopicsConfig};
use vivace_model::Random;
use vivace_operate::backup::LogSource;
use vivace_operate::commands::{Host, HostResult, pairing};
use vivace_operate::installation::{Moved, Site};
use vivace_operate::{Bucket, Replayer};

use crate::open::log;
use crate::settings::{CommandSettings, ReplayResources};
use crate::transfer::{open_site, require_owner, target_log};

/// This machine, with the settings of a command.
pub(crate) struct LocalHost<'a> {
    pub(crate) settings: &'a CommandSettings,
}

impl Host for LocalHost<'_> {
    fn topics(&self) -> &TopicsConfig {
        &self.settings.locations.log.topics
    }

    fn ingester_group(&self) -> &str {
        &self.settings.ingester_group
    }

    async fn site(&self) -> HostResult<Site> {
        Ok(open_site(self.settings).await?)
    }

    fn log_source(&self) -> HostResult<LogSource> {
        if self.settings.locations.log.is_kafka() {
            return Ok(LogSource::Open(log(self.settings)?));
        }
        let dir = self.settings.locations.folder_of(Moved::Log);
        if !dir.exists() {
            let dir = dir.display();
            return Err(
                format!("there is no embedded log in {dir}, and VIVACE_KAFKA_BROKERS is not set").into()
            );
        }
        Ok(LogSource::Folder(dir))
    }

    fn embedded_log(&self) -> HostResult<Option<SharedLog>> {
        require_owner(self.settings)?;
        let dir = self.settings.locations.folder_of(Moved::Log);
        if !dir.exists() {
            return Ok(None);
        }
        Ok(Some(LocalLog::open(
            dir,
            self.settings.locations.log.local.clone(),
            vivace_log::Metrics::default(),
        )?))
    }

    async fn target_log(&self, partitions: u32) -> HostResult<SharedLog> {
        Ok(Box::pin(target_log(self.settings, partitions)).await?)
    }

    fn replayer(&self, bucket: &Bucket, log: SharedLog) -> Replayer {
        let ReplayResources { limits, block, memory } = self.settings.server.replay_resources();
        let dependencies = Dependencies {
            log,
            store: Arc::clone(&bucket.store),
            clock: Arc::clone(&bucket.clock),
            random: Arc::new(Random::from_system()),
            memory,
            metrics: Metrics::default(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: vivace_ledger::LedgerMemory::default(),
        };
        Replayer::new(limits, block, self.topics().clone(), dependencies)
    }
}

/// Refuses a bucket that does not belong to the topics on Kafka, for a command that does not open the log itself.
pub(crate) async fn require_own_topics(site: &Site, settings: &CommandSettings) -> Result<()> {
    site.refuse_claim_on_other_log().await?;
    if site.is_on_kafka {
        let log = log(settings)?;
        pairing(&LocalHost { settings }, site, &*log).check().await?;
    }
    Ok(())
}
