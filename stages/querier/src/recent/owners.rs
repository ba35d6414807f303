//! Which ingester serves the recent data of each partition, read from the compacted topic of owners.
//! Owns: the newest announcement of every partition, and following the topic.
//! Does not own: whether an owner answers (`recent`).

use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use vivace_log::{LogError, Record, SharedLog};
use vivace_model::{Offset, Partition, backoff};
use vivace_proto::owners::Owner;

/// The topic has one partition: it is small, and one order of all announcements is easy to reason about.
const PARTITION: Partition = Partition(0);
/// Bytes of one fetch.
const FETCH_BYTES: usize = 1 << 20;
/// Pauses after failures in a row.
const RETRY_PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_secs(1), Duration::from_secs(5));

/// The newest announcement about a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// Its offset in the topic: a newer announcement has another one.
    pub(crate) version: Offset,
    /// None if the owner has resigned.
    pub(crate) owner: Option<Owner>,
}

/// Announcements of all partitions of one spans topic.
#[derive(Debug)]
pub(crate) struct Owners {
    spans_topic: String,
    table: RwLock<HashMap<Partition, Announcement>>,
    /// Notified at each change. Not a watch channel: that wakes its receivers in random order, and simulations must
    /// repeat.
    changes: Notify,
    /// Whether the end of the topic was reached.
    loaded: watch::Sender<bool>,
}

impl Owners {
    pub(crate) fn new(spans_topic: String) -> Self {
        Self {
            spans_topic,
            table: RwLock::default(),
            changes: Notify::new(),
            loaded: watch::Sender::new(false),
        }
    }

    /// Waits until the topic was read to its end once.
    pub(crate) async fn loaded(&self) {
        let mut loaded = self.loaded.subscribe();
        // The sender lives as long as self.
        drop(loaded.wait_for(|loaded| *loaded).await);
    }

    /// The newest announcement about a partition, if there ever was one.
    pub(crate) fn get(&self, partition: Partition) -> Option<Announcement> {
        self.table.read().get(&partition).cloned()
    }

    /// The end of the ledger at which the owner has found that the topic was recreated, if it has.
    pub(crate) fn other_topic_since(&self, partition: Partition) -> Option<Offset> {
        let table = self.table.read();
        let owner = table.get(&partition)?.owner.as_ref()?;
        owner.is_other_topic.then_some(Offset(owner.start))
    }

    /// The addresses of all current owners.
    pub(crate) fn addresses(&self) -> HashSet<String> {
        let table = self.table.read();
        table.values().filter_map(|announcement| Some(announcement.owner.as_ref()?.address.clone())).collect()
    }

    /// Waits for an owner with another announcement than `version`. False if `deadline` is reached first.
    pub(crate) async fn wait_for_new_owner(
        &self,
        partition: Partition,
        version: Option<Offset>,
        deadline: Instant,
    ) -> bool {
        let is_new = |announcement: Announcement| {
            announcement.owner.is_some() && Some(announcement.version) != version
        };

        let found = async {
            loop {
                // Registers before the check, so that no change is missed.
                let mut changed = pin!(self.changes.notified());
                changed.as_mut().enable();

                if self.get(partition).is_some_and(is_new) {
                    return;
                }
                changed.await;
            }
        };
        tokio::time::timeout_at(deadline, found).await.is_ok()
    }

    fn add_record(&self, record: &Record) {
        let key = record.key.as_deref().unwrap_or_default();
        let Some((topic, number)) = Owner::parse_key(key) else {
            warn!(offset = %record.offset, "owner record has an invalid key");
            return;
        };
        if topic != self.spans_topic {
            return;
        }

        let owner = match Owner::from_value(&record.value) {
            Ok(owner) => owner,
            Err(error) => {
                warn!(offset = %record.offset, %error, "owner record cannot be read");
                return;
            }
        };

        let announcement = Announcement { version: record.offset, owner: owner.clone() };
        let before = self.table.write().insert(Partition(number), announcement);
        self.changes.notify_waiters();

        // Owners repeat their announcements.
        if before.and_then(|before| before.owner) != owner {
            let (address, instance) = owner.map(|owner| (owner.address, owner.instance)).unzip();
            debug!(partition = number, address, instance, "partition has another owner");
        }
    }

    /// Follows the topic until shutdown.
    pub(crate) async fn follow(&self, log: &SharedLog, topic: &str, shutdown: &CancellationToken) {
        shutdown.run_until_cancelled(self.read_with_retries(log, topic)).await;
    }

    async fn read_with_retries(&self, log: &SharedLog, topic: &str) {
        let mut next_offset = None;
        // None until a read has failed.
        let mut pauses = None;

        loop {
            let first_offset = next_offset;
            let Err(error) = self.read_until_error(log, topic, &mut next_offset).await;

            // A failure after some progress begins a new row of failures, which is logged again.
            if next_offset != first_offset {
                pauses = None;
            }
            let pauses = pauses.get_or_insert_with(|| {
                warn!(topic, %error, "failed to read the owners of partitions; trying again");
                RETRY_PAUSES.build()
            });

            if matches!(error, LogError::OffsetOutOfRange { .. } | LogError::Truncated { .. }) {
                // The topic was compacted past our offset, cut or created again, so the table may be wrong.
                next_offset = None;
                self.table.write().clear();
            }
            tokio::time::sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    /// Reads from `next_offset`, or from the start of the topic, and advances it.
    async fn read_until_error(
        &self,
        log: &SharedLog,
        topic: &str,
        next_offset: &mut Option<Offset>,
    ) -> Result<std::convert::Infallible, LogError> {
        let watermarks = log.watermarks(topic, PARTITION).await?;
        let from = *next_offset.get_or_insert(watermarks.start);
        let mut reader = log.read(topic, PARTITION, from).await?;

        loop {
            if next_offset.is_some_and(|offset| offset >= watermarks.end) {
                self.loaded.send_replace(true);
            }

            let records = reader.next(FETCH_BYTES).await?;
            for record in &records {
                self.add_record(record);
            }
            *next_offset = Some(reader.position());
        }
    }
}
