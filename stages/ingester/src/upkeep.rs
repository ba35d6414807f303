//! Periodic work for a partition: announces its owner and measures its lag.

use std::sync::Arc;
use std::time::Duration;

use backon::Retryable;
use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use vivace_block_builder::RecentBuffer;
use vivace_log::NewRecord;
use vivace_model::{Offset, Partition, UnixNanos, backoff, causes};
use vivace_proto::owners::Owner;

use crate::shared::Shared;

/// Interval of ownership announcements. Repeating them corrects what an ingester wrote that had lost the partition
/// without noticing.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(30);
/// Interval of lag measurements.
const LAG_EVERY: Duration = Duration::from_secs(30);
/// After this time without a restart, earlier failures are over.
const WELL_AFTER: Duration = Duration::from_secs(60);
/// Timeout of retracting announcements.
const RETRACT_TIMEOUT: Duration = Duration::from_secs(3);
/// The only partition of the owners topic.
const OWNERS_PARTITION: Partition = Partition(0);

/// Announces and measures one partition.
#[derive(Debug)]
pub(crate) struct Upkeep {
    shared: Arc<Shared>,
    partition: Partition,
    /// When the partition was assigned to us.
    since: UnixNanos,
    announced: Option<Instant>,
}

impl Upkeep {
    pub(crate) const fn new(shared: Arc<Shared>, partition: Partition, since: UnixNanos) -> Self {
        Self { shared, partition, since, announced: None }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&mut self, buffer: &RecentBuffer, start: Offset) {
        let started = Instant::now();
        loop {
            if self.announced.is_none_or(|announced| announced.elapsed() >= ANNOUNCE_EVERY) {
                self.announce(start, false).await;
                self.announced = Some(Instant::now());
            }
            self.measure_lag(buffer).await;
            match started.elapsed() >= WELL_AFTER {
                true => self.shared.status.recovered(self.partition),
                false => self.shared.status.look(),
            }
            sleep(LAG_EVERY).await;
        }
    }

    /// Tells queriers that the topic is not the one that was ingested up to `ledger_end`, so that their answers warn.
    pub(crate) async fn announce_other_topic(&mut self, ledger_end: Offset) {
        self.announced = None;
        self.announce(ledger_end, true).await;
    }

    async fn announce(&self, start: Offset, is_other_topic: bool) {
        let shared = &self.shared;
        let owner = Owner {
            partition: self.partition.0,
            address: shared.address.clone(),
            instance: shared.instance.clone(),
            since: self.since.0,
            start: start.0,
            is_other_topic,
        };
        let record = owner_record(shared, self.partition, owner.to_value().into());

        let mut logged = false;
        (|| shared.log().append(&shared.topics.owners, vec![record.clone()]))
            .retry(backoff::jittered(backoff::UNTIL_SUCCESS, shared.random()))
            .notify(|error, _| {
                if !std::mem::replace(&mut logged, true) {
                    warn!(partition = %self.partition, error = causes(error), "failed to announce ownership, retrying");
                }
            })
            .await
            .expect("the retries never end");
    }

    async fn measure_lag(&self, buffer: &RecentBuffer) {
        match self.shared.log().watermarks(&self.shared.topics.spans, self.partition).await {
            Ok(watermarks) => {
                let consumed = buffer.open().content.read().through();
                self.shared.metrics().set_lag(self.partition, watermarks.end.0.saturating_sub(consumed.0));
            }
            Err(error) => {
                warn!(partition = %self.partition, error = causes(&error), "failed to measure the lag")
            }
        }
    }
}

fn owner_record(shared: &Shared, partition: Partition, value: Bytes) -> NewRecord {
    let key = Owner::key(&shared.topics.spans, partition.0);
    NewRecord { partition: OWNERS_PARTITION, key: Some(key.into()), headers: Vec::new(), value }
}

/// Announces that these partitions have no owner, so that readers do not wait for one. Must be called while they are
/// still ours: later it would retract the next owner's announcement.
pub(crate) async fn retract(shared: &Shared, partitions: &[Partition]) {
    if partitions.is_empty() {
        return;
    }
    let records: Vec<_> =
        partitions.iter().map(|partition| owner_record(shared, *partition, Bytes::new())).collect();
    match timeout(RETRACT_TIMEOUT, shared.log().append(&shared.topics.owners, records)).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => warn!(error = causes(&error), "failed to retract ownership"),
        Err(_) => warn!("retracting ownership timed out"),
    }
}
