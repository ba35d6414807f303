//! Reads the records of a partition, tick by tick.
//! Owns: where a tick ends, and what is done about records that the log has deleted or lost.
//! Does not own: when a tick is due, and what is counted.
//! Guarantee: a tick that has records ends right after one, also if offsets without records follow.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::timeout;
use tracing::warn;
use vivace_log::{LogError, Reader, Record, SharedLog};
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos};

use crate::record_mark::RecordMark;
use crate::seek::{CountedUntil, SILENCE_MAX, first_uncounted, watermarks};
use crate::ticks::before;

/// Bytes of records that are fetched and counted at a time.
const FETCH_BYTES_MAX: usize = 1 << 20;

/// Where the records of a tick end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// Before the first record that was appended at `tick` or later, or at the end of the partition. A record from
    /// `future` on has the time of a wrong clock: it belongs to those before it. `last` was counted last.
    At { tick: UnixNanos, future: UnixNanos, last: Option<RecordMark> },
    /// Before this offset, as it was recorded.
    Before(Offset),
}

/// The records of one partition, in order.
#[derive(Debug)]
pub(crate) struct PartitionRecords {
    log: SharedLog,
    topic: Arc<str>,
    partition: Partition,
    /// Never locked: the mutex only makes the reader's owner `Sync`.
    reader: Option<Mutex<Box<dyn Reader>>>,
    /// Fetched records that belong to a later tick.
    ahead: Vec<Record>,
    cut: Cut,
    /// The records of the tick that were read.
    read: OffsetRange,
    /// There is no record between those that were read and this offset.
    passed: Offset,
    /// No record from here on is read in this tick.
    end: Offset,
}

impl PartitionRecords {
    pub(crate) fn new(log: SharedLog, topic: Arc<str>, partition: Partition) -> Self {
        let (read, end) = (OffsetRange::new(Offset::ZERO, Offset::ZERO), Offset::ZERO);
        let cut = Cut::Before(end);
        Self { log, topic, partition, reader: None, ahead: Vec::new(), cut, read, passed: end, end }
    }

    /// Begins a tick at an offset. Returns how many of its records the log has deleted already.
    ///
    /// # Errors
    /// When the log is unreachable.
    pub(crate) async fn begin(&mut self, from: Offset, cut: Cut) -> Result<u64, LogError> {
        let there = watermarks(self.log.as_ref(), &self.topic, self.partition, from).await?;
        // A reader of recorded ticks may have taken other records for those that were counted.
        let ends_restart = matches!((self.cut, cut), (Cut::Before(_), Cut::At { .. }));
        if from != self.read.end || self.passed > there.end || ends_restart {
            self.seek(from);
        }
        let (topic, partition) = (Arc::clone(&self.topic), self.partition);
        let (next, end) = match cut {
            // An open reader notices by itself when the log loses its end.
            Cut::At { tick, last, .. }
                if self.reader.is_none() && (from != there.end || self.end != there.end || ends_restart) =>
            {
                let counted = CountedUntil { next: from, last, at: before(tick) };
                (first_uncounted(self.log.as_ref(), &topic, partition, counted).await?, there.end)
            }
            Cut::At { .. } => (from, there.end),
            Cut::Before(end) => (from, end.min(there.end)),
        };
        if next < from {
            warn!(%topic, %partition, counted = %from, %next, "the log has lost its end or was created again: counting goes on with its first new record");
        }
        let start = next.max(there.start);
        let lost = start.min(end).0.saturating_sub(self.passed.0);
        if lost > 0 {
            warn!(%topic, %partition, offset = %from, available = %there, "records are not in the log any more and cannot be counted");
        }
        if start != from {
            self.seek(start);
        }
        (self.cut, self.end, self.read) = (cut, end, OffsetRange::new(start, start));
        Ok(lost)
    }

    fn seek(&mut self, offset: Offset) {
        (self.reader, self.passed) = (None, offset);
        self.ahead.clear();
    }

    /// The next records of the tick; none after the last one. Cancel-safe.
    ///
    /// # Errors
    /// When the log is unreachable; the next call goes on.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Record>>, LogError> {
        while self.ahead.is_empty() && self.passed < self.end {
            self.fetch().await?;
        }
        let count = self.ahead.iter().position(|record| self.is_later(record)).unwrap_or(self.ahead.len());
        let later = self.ahead.split_off(count);
        let records = std::mem::replace(&mut self.ahead, later);
        let Some(last) = records.last() else { return Ok(None) };
        (self.read.end, self.passed) = (last.offset.next(), last.offset.next());
        Ok(Some(records))
    }

    /// Fetches records, passes offsets without any, or ends the tick early.
    async fn fetch(&mut self) -> Result<(), LogError> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => {
                none.insert(Mutex::new(self.log.read_nearby(&self.topic, self.partition, self.passed).await?))
            }
        };
        self.passed = reader.get_mut().position();
        if self.passed >= self.end {
            return Ok(());
        }
        match timeout(SILENCE_MAX, reader.get_mut().next(FETCH_BYTES_MAX)).await {
            // The next tick finds out where to go on, and says so.
            Ok(Err(LogError::Truncated { .. } | LogError::OffsetOutOfRange { .. })) => {
                self.seek(self.read.end);
                self.end = self.read.end;
            }
            Ok(records) => self.ahead = records?,
            Err(_) => self.end = self.end.min(self.log.watermarks(&self.topic, self.partition).await?.end),
        }
        Ok(())
    }

    /// The offsets of the tick so far.
    pub(crate) const fn read(&self) -> OffsetRange {
        self.read
    }

    /// How many records wait for later ticks.
    pub(crate) const fn waiting(&self) -> u64 {
        self.end.0.saturating_sub(self.passed.0)
    }

    fn is_later(&self, record: &Record) -> bool {
        let is_of_later_tick = match self.cut {
            Cut::At { tick, future, .. } => (tick..future).contains(&record.timestamp),
            Cut::Before(_) => false,
        };
        record.offset >= self.end || is_of_later_tick
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use vivace_doubles::log::MemoryLog;
    use vivace_log::{Log, NewRecord, Retention, TopicSpec};
    use vivace_model::{Clock, ManualClock};

    use super::*;
    use crate::seek::{first_from, first_since};

    const TOPIC: &str = "spans";
    const P: Partition = Partition(0);

    struct World {
        clock: Arc<ManualClock>,
        log: Arc<MemoryLog>,
    }

    impl World {
        async fn new() -> Self {
            let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(1000)));
            let log = MemoryLog::with_clock(1, Arc::<ManualClock>::clone(&clock));
            let retention = Retention::Time(Duration::from_secs(60));
            let spec = TopicSpec { name: TOPIC.into(), partitions: 1, replication: Some(1), retention };
            log.ensure_topic(&spec).await.unwrap();
            Self { clock, log }
        }

        /// Appends a record a second, beginning now.
        async fn append(&self, count: usize) {
            for _ in 0..count {
                let record =
                    NewRecord { partition: P, key: None, headers: vec![], value: Bytes::from_static(b"x") };
                self.log.append(TOPIC, vec![record]).await.unwrap();
                self.clock.advance(Duration::from_secs(1));
            }
        }

        fn records(&self) -> PartitionRecords {
            let log: SharedLog = Arc::<MemoryLog>::clone(&self.log);
            PartitionRecords::new(log, TOPIC.into(), P)
        }

        fn at(&self, second: u64) -> Cut {
            Cut::At {
                tick: UnixNanos::from_secs(second),
                future: UnixNanos(self.clock.now().0 + 1),
                last: None,
            }
        }
    }

    /// Reads a tick to its end, and returns its offsets.
    async fn tick(records: &mut PartitionRecords, from: u64, cut: Cut) -> (u64, u64) {
        let lost = records.begin(Offset(from), cut).await.unwrap();
        let mut count = 0;
        while let Some(batch) = records.next().await.unwrap() {
            count += batch.len() as u64;
        }
        let OffsetRange { start, end } = records.read();
        assert_eq!((end.0 - start.0, lost), (count, start.0.saturating_sub(from)));
        (start.0, end.0)
    }

    #[tokio::test]
    async fn ticks_end_at_the_time_of_records_or_at_the_recorded_offset() {
        let world = World::new().await;
        world.append(10).await;
        let mut records = world.records();
        assert_eq!(tick(&mut records, 0, world.at(1004)).await, (0, 4));
        assert_eq!(records.waiting(), 6);
        assert_eq!(tick(&mut records, 4, world.at(1004)).await, (4, 4), "nothing is older");
        assert_eq!(tick(&mut records, 4, Cut::Before(Offset(7))).await, (4, 7));
        assert_eq!(tick(&mut records, 7, world.at(2000)).await, (7, 10), "the end of the partition");
        assert_eq!(tick(&mut records, 2, Cut::Before(Offset(3))).await, (2, 3), "back again");
        world.append(1).await;
        assert_eq!(tick(&mut records, 3, world.at(2000)).await, (3, 11));
    }

    #[tokio::test]
    async fn a_time_in_the_future_holds_nothing_up() {
        let world = World::new().await;
        world.append(3).await;
        let cut = Cut::At { tick: UnixNanos::from_secs(900), future: UnixNanos::from_secs(1000), last: None };
        assert_eq!(tick(&mut world.records(), 0, cut).await, (0, 3));
    }

    #[tokio::test]
    async fn deleted_records_are_left_out_and_counted() {
        let world = World::new().await;
        world.append(10).await;
        world.log.handle().truncate(TOPIC, P, Offset(5));
        let mut records = world.records();
        assert_eq!(tick(&mut records, 2, world.at(1007)).await, (5, 7));
        assert_eq!(records.begin(Offset(2), Cut::Before(Offset(4))).await.unwrap(), 2);
        assert!(records.next().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn a_log_that_ends_before_the_offset_is_read_from_the_last_tick_on() {
        let world = World::new().await;
        world.append(10).await;
        let mut records = world.records();
        assert_eq!(tick(&mut records, 99, world.at(1015)).await, (0, 10), "the topic was created again");
        assert_eq!(tick(&mut records, 12, world.at(1022)).await, (7, 10), "the others were counted before");
        assert_eq!(tick(&mut records, 12, world.at(2000)).await, (10, 10));
    }

    #[tokio::test]
    async fn the_next_record_is_found() {
        let world = World::new().await;
        world.append(10).await;
        world.log.handle().truncate(TOPIC, P, Offset(5));
        for (from, second) in [(0, Some(1005)), (7, Some(1007)), (10, None), (99, Some(1005))] {
            let found = first_from(world.log.as_ref(), TOPIC, P, Offset(from)).await.unwrap();
            let found = found.map(|record| record.timestamp);
            assert_eq!(found, second.map(UnixNanos::from_secs), "{from}");
        }
    }

    #[tokio::test]
    async fn the_first_record_since_a_time_is_found() {
        let world = World::new().await;
        let found = async |second| {
            first_since(world.log.as_ref(), TOPIC, P, UnixNanos::from_secs(second)).await.unwrap().0
        };
        assert_eq!(found(0).await, 0, "of none");
        world.append(10).await;
        for (second, offset) in [(0, 0), (1000, 0), (1001, 1), (1007, 7), (1009, 9), (1010, 10), (5000, 10)] {
            assert_eq!(found(second).await, offset, "{second}");
        }
    }
}
