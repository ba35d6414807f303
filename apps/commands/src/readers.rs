//! Tells query-frontends about entries that a command has appended.
//! Owns: how they are notified, and the time from which queries see the entries.
//! Does not own: notifications (`vivace_log`), requests in the data folder ([`FolderRequests`]).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use tracing::warn;
use vivace_log::{LocalLog, Notification};
use vivace_model::{Partition, Random};
use vivace_operate::FolderRequests;

use crate::open::log;
use crate::settings::CommandSettings;
use crate::wording::explain;

/// Time for a query-frontend to read the ledger, once that is due.
const READ_TIME: Duration = Duration::from_secs(10);

/// What a command knows of the query-frontends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readers {
    /// The embedded process has read the entries, or does not run.
    UpToDate,
    /// Kafka has the notifications. Nobody confirms that it has read them.
    Notified,
    /// Query-frontends find the entries at their next poll.
    NotReached,
}

impl Readers {
    /// Tells them that the partitions have these entries.
    pub(crate) async fn tell(settings: &CommandSettings, entries: &BTreeMap<Partition, u64>) -> Self {
        let notified = match settings.locations.log.is_kafka() {
            true => Self::send_notifications(settings, entries).await,
            false => Self::ask_embedded(settings).await,
        };
        notified.unwrap_or_else(|error| {
            warn!(
                error = explain(&error),
                "failed to notify readers, they will find the new entries themselves"
            );
            Self::NotReached
        })
    }

    /// How long after the notification a query may still begin without the entries.
    pub(crate) fn lag_max(self, settings: &CommandSettings) -> Duration {
        match self {
            Self::UpToDate => Duration::ZERO,
            Self::Notified | Self::NotReached => settings.view_refresh.saturating_add(READ_TIME),
        }
    }

    async fn send_notifications(
        settings: &CommandSettings,
        entries: &BTreeMap<Partition, u64>,
    ) -> Result<Self> {
        let log = log(settings)?;
        let notifications =
            entries.iter().map(|(&partition, &sequence)| Notification { partition, sequence });
        let sent = join_all(
            notifications.map(|notification| notification.send(&*log, &settings.locations.log.topics.ledger)),
        )
        .await;
        Ok(if sent.contains(&false) { Self::NotReached } else { Self::Notified })
    }

    async fn ask_embedded(settings: &CommandSettings) -> Result<Self> {
        let locations = &settings.locations;
        let is_up_to_date = match LocalLog::is_in_use(&locations.data_dir.join("log"))? {
            Some(true) => FolderRequests::refresh(locations).ask("", &Random::from_system()).await?,
            // A bucket outside the data folder may have readers elsewhere.
            Some(false) => locations.storage_url.is_empty(),
            None => false,
        };
        Ok(if is_up_to_date { Self::UpToDate } else { Self::NotReached })
    }
}
