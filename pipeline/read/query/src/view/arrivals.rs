//! Tells until when a tenant's stored counts have all spans that had started and were acknowledged.
//! A watermark alone does not: it is a time of spans, and says nothing of records that are not counted yet.
//!
//! | the counts lack | each of these spans |
//! | --- | --- |
//! | the rest of counted blocks | started at the watermark or later |
//! | an uncounted block | started no earlier than its first span, and arrived after the records before the block |
//! | recent data | arrived after the last record of the ledger, and after the log last ended where the ledger does |
//!
//! A query-frontend has no right to read records, so it keeps these times of arrival as it sees them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;
use vivace_counts::{Coverage, Tail};
use vivace_ledger::{PartitionState, View};
use vivace_log::SharedLog;
use vivace_model::{Clock, Offset, Partition, UnixNanos};

/// Maximum time by which stored counts trail the clock while spans flow. Older ones are not used by themselves.
pub(crate) const STORED_LAG_MAX: Duration = Duration::from_mins(5);
/// Timeout for the end of a partition. Without it, the ledger gives an earlier time that is just as true.
const LOG_END_WAIT_MAX: Duration = Duration::from_secs(1);

/// By incarnation of the topic and offset: a time before which no record from that offset on was acknowledged.
type ArrivalBounds = BTreeMap<(u32, Offset), UnixNanos>;

/// Lower bounds for the arrival of each partition's newest records.
#[derive(Debug)]
pub(crate) struct Arrivals {
    log: SharedLog,
    clock: Arc<dyn Clock>,
    bounds: Mutex<BTreeMap<Partition, ArrivalBounds>>,
}

impl Arrivals {
    pub(crate) fn new(log: SharedLog, clock: Arc<dyn Clock>) -> Self {
        Self { log, clock, bounds: Mutex::default() }
    }

    /// The time until which the count files are complete in all partitions. The coverage is that of this View.
    pub(crate) async fn counted_until(&self, view: &View, coverage: &Coverage) -> UnixNanos {
        let mut partitions = Vec::new();
        for state in view.partitions() {
            partitions.push(self.partition_counted_until(state, &coverage.tails[&state.partition()]));
        }
        join_all(partitions).await.into_iter().min().unwrap_or_default()
    }

    async fn partition_counted_until(&self, state: &PartitionState, tail: &Tail) -> UnixNanos {
        let now = self.clock.now();
        if let Some(last) = state.last() {
            self.note_end(state, last.timestamp.min(now));
        }

        let mut until = if tail.counted.is_empty() { now } else { tail.watermark.min(now) };
        for block in &tail.uncounted {
            let arrival = self.earliest_arrival(state.partition(), block.incarnation, block.offsets.start);
            until = until.min(arrival.max(block.start_min));
        }

        // An old last record may mean that the partition is idle, or that its ingester stores nothing.
        let recent_arrival = || self.earliest_arrival(state.partition(), state.incarnation(), state.end());
        if recent_arrival() < until && self.is_log_stored(state).await {
            self.note_end(state, now);
        }
        until.min(recent_arrival())
    }

    /// Whether the log is known to have nothing beyond the end of the ledger.
    async fn is_log_stored(&self, state: &PartitionState) -> bool {
        let offsets = timeout(LOG_END_WAIT_MAX, self.log.watermarks(state.topic(), state.partition())).await;
        matches!(offsets, Ok(Ok(offsets)) if offsets.end == state.end())
    }

    /// Remembers that no record beyond the end of the ledger was acknowledged before this time.
    fn note_end(&self, state: &PartitionState, time: UnixNanos) {
        let mut by_partition = self.bounds.lock();
        let bounds = by_partition.entry(state.partition()).or_default();

        let bound = bounds.entry((state.incarnation(), state.end())).or_default();
        *bound = time.max(*bound);

        let oldest = self.clock.now().before(STORED_LAG_MAX);
        bounds.retain(|_, bound| *bound >= oldest);
    }

    /// No record from this offset on was acknowledged earlier. It is 0 if nothing is known.
    fn earliest_arrival(&self, partition: Partition, incarnation: u32, offset: Offset) -> UnixNanos {
        let by_partition = self.bounds.lock();
        let Some(bounds) = by_partition.get(&partition) else { return UnixNanos(0) };

        let earlier = bounds.range((incarnation, Offset(0))..=(incarnation, offset));
        earlier.map(|(_, bound)| *bound).max().unwrap_or_default()
    }
}
