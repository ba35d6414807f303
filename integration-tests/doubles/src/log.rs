//! The in-memory log, for tests and simulations: deterministic by its seed, with injected faults.
//! Owns: records, groups, and the random choice of faults. Does not own: time (delays use tokio's clock, which tests
//! pause). It has no tasks, threads or real time, and nothing is persistent.

mod commands;
mod member;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::sync::Notify;
use vivace_log::coordinator::Coordinator;
use vivace_log::{Log, LogError, Membership, NewRecord, Reader, Record, TopicSpec};
use vivace_model::{Clock, ManualClock, Offset, OffsetRange, Partition, UnixNanos};

pub use self::commands::{Faults, MemoryHandle, Moment};
use self::member::MemoryMembership;
use self::reader::MemoryReader;

/// Largest record, as in the other logs.
const RECORD_BYTES_MAX: usize = 16 << 20;

/// The in-memory log.
#[derive(Debug)]
pub struct MemoryLog {
    /// Logs with different seeds stand for different clusters.
    seed: u64,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Notified when any partition of any topic changed.
    news: Notify,
}

#[derive(Debug)]
struct State {
    dice: ChaCha8Rng,
    faults: Faults,
    /// How far the timestamps of records are behind the clock.
    behind: Duration,
    /// Readers do not find the offsets from this one on.
    hidden: Option<Offset>,
    readers_opened: u64,
    /// Commanded results of the next appends, before random faults.
    next_fates: VecDeque<Fate>,
    topics: BTreeMap<String, Topic>,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Stored,
    /// Stored twice, as if a producer had retried without a response; returns the second offsets.
    Duplicated,
    Failed(Moment),
    Full,
}

#[derive(Debug)]
struct Topic {
    partitions: Vec<PartitionLog>,
    groups: BTreeMap<String, Group>,
}

#[derive(Debug, Default)]
struct PartitionLog {
    start: u64,
    /// One for each offset; `None` where it has no record.
    records: VecDeque<Option<Record>>,
    /// The ends that it was cut to, in order.
    cuts: Vec<Offset>,
}

#[derive(Debug)]
struct Group {
    coordinator: Arc<Coordinator>,
    committed: Vec<Option<Offset>>,
}

impl PartitionLog {
    fn watermarks(&self) -> OffsetRange {
        OffsetRange::new(Offset(self.start), Offset(self.start + self.records.len() as u64))
    }
}

impl MemoryLog {
    /// An empty log whose records all bear the same time.
    #[must_use]
    pub fn new(seed: u64) -> Arc<Self> {
        // Some day in 2026, so that dates look like dates.
        Self::with_clock(seed, Arc::new(ManualClock::new(UnixNanos::from_secs(1_780_000_000))))
    }

    /// An empty log whose records bear the time of that clock.
    #[must_use]
    pub fn with_clock(seed: u64, clock: Arc<dyn Clock>) -> Arc<Self> {
        let state = State {
            dice: ChaCha8Rng::seed_from_u64(seed),
            faults: Faults::default(),
            behind: Duration::ZERO,
            hidden: None,
            readers_opened: 0,
            next_fates: VecDeque::new(),
            topics: BTreeMap::new(),
        };
        Arc::new(Self {
            seed,
            shared: Arc::new(Shared { clock, state: Mutex::new(state), news: Notify::new() }),
        })
    }

    /// A handle for injecting faults and inspecting the log.
    #[must_use]
    pub fn handle(&self) -> MemoryHandle {
        MemoryHandle::new(Arc::clone(&self.shared))
    }
}

impl State {
    fn topic(&mut self, name: &str) -> Result<&mut Topic, LogError> {
        self.topics.get_mut(name).ok_or_else(|| LogError::TopicMissing(name.to_owned()))
    }

    fn partition(&mut self, topic: &str, partition: Partition) -> Result<&mut PartitionLog, LogError> {
        let missing = || LogError::PartitionMissing { topic: topic.to_owned(), partition };
        self.topic(topic)?.partitions.get_mut(partition.0 as usize).ok_or_else(missing)
    }

    fn fate(&mut self) -> Fate {
        if let Some(fate) = self.next_fates.pop_front() {
            return fate;
        }
        let faults = self.faults;
        // Always draw the same number of random values, so that changing one probability leaves the rest of a run
        // unchanged.
        let [refused, unanswered, duplicated] =
            [faults.append_refused, faults.append_unanswered, faults.append_duplicated]
                .map(|chance| self.dice.random_bool(chance));
        match (refused, unanswered, duplicated) {
            (true, ..) => Fate::Failed(Moment::Before),
            (_, true, _) => Fate::Failed(Moment::After),
            (_, _, true) => Fate::Duplicated,
            _ => Fate::Stored,
        }
    }

    fn store(&mut self, topic: &str, records: &[NewRecord], now: UnixNanos) -> Result<Vec<Offset>, LogError> {
        for record in records {
            self.partition(topic, record.partition)?;
        }
        let mut store = |record: &NewRecord| {
            let log = self.partition(topic, record.partition)?;
            let offset = log.watermarks().end;
            let (key, headers, value) = (record.key.clone(), record.headers.clone(), record.value.clone());
            log.records.push_back(Some(Record { offset, timestamp: now, key, headers, value }));
            Ok(offset)
        };
        records.iter().map(&mut store).collect()
    }
}

impl Shared {
    /// Sleeps up to `max`; not at all, and without yielding, if that is zero.
    async fn delay(&self, max: impl FnOnce(&Faults) -> Duration) {
        let delay = {
            let mut state = self.state.lock();
            let max = u64::try_from(max(&state.faults).as_nanos()).unwrap_or(u64::MAX);
            if max == 0 {
                return;
            }
            Duration::from_nanos(state.dice.random_range(0..=max))
        };
        tokio::time::sleep(delay).await;
    }

    fn append(&self, topic: &str, records: &[NewRecord]) -> Result<Vec<Offset>, LogError> {
        let mut state = self.state.lock();
        let now = UnixNanos(self.clock.now().0.saturating_sub(state.behind.as_nanos() as u64));
        state.topic(topic)?;
        if let Some(record) = records.iter().find(|record| record.value.len() > RECORD_BYTES_MAX) {
            return Err(LogError::TooLarge { bytes: record.value.len() });
        }
        let fate = state.fate();
        let result = match fate {
            Fate::Full => Err(LogError::Full),
            Fate::Failed(Moment::Before) => Err(unavailable("append")),
            Fate::Failed(Moment::After) => {
                state.store(topic, records, now).and_then(|_| Err(unavailable("append")))
            }
            Fate::Stored => state.store(topic, records, now),
            Fate::Duplicated => {
                state.store(topic, records, now).and_then(|_| state.store(topic, records, now))
            }
        };
        drop(state);
        self.news.notify_waiters();
        result
    }
}

fn unavailable(what: &str) -> LogError {
    LogError::Unavailable { action: format!("{what} failed on command"), source: "commanded fault".into() }
}

#[async_trait]
impl Log for MemoryLog {
    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        let mut state = self.shared.state.lock();
        let partitions = spec.partitions as usize;
        let topic = state.topics.entry(spec.name.clone()).or_insert_with(|| Topic {
            partitions: (0..partitions).map(|_| PartitionLog::default()).collect(),
            groups: BTreeMap::new(),
        });
        let actual = topic.partitions.len();
        if actual == partitions {
            return Ok(());
        }
        let actual = u32::try_from(actual).unwrap_or(u32::MAX);
        Err(LogError::TopicDiffers { topic: spec.name.clone(), expected: spec.partitions, actual })
    }

    async fn topic_id(&self, topic: &str) -> Result<String, LogError> {
        self.shared.state.lock().topic(topic)?;
        Ok(format!("{topic}@{}", self.seed))
    }

    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError> {
        let mut state = self.shared.state.lock();
        let found = state.topic(topic)?;
        let actual = u32::try_from(found.partitions.len()).unwrap_or(u32::MAX);
        if actual > partitions {
            return Err(LogError::TopicDiffers { topic: topic.to_owned(), expected: partitions, actual });
        }
        found.partitions.resize_with(partitions as usize, PartitionLog::default);
        for group in found.groups.values_mut() {
            group.committed.resize(partitions as usize, None);
            group.coordinator.grow(partitions as usize);
        }
        Ok(())
    }

    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        self.shared.delay(|faults| faults.append_delay_max).await;
        let result = self.shared.append(topic, &records);
        // Stored without a response yet: a caller that gives up here does not know.
        self.shared.delay(|faults| faults.append_delay_max).await;
        result
    }

    async fn watermarks(&self, topic: &str, partition: Partition) -> Result<OffsetRange, LogError> {
        let mut state = self.shared.state.lock();
        let chance = state.faults.watermarks_failed;
        // Draw nothing if the probability is 0, so that runs without this fault stay the same.
        if chance > 0.0 && state.dice.random_bool(chance) {
            return Err(unavailable("watermarks"));
        }
        Ok(state.partition(topic, partition)?.watermarks())
    }

    async fn read(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        let mut state = self.shared.state.lock();
        state.readers_opened += 1;
        let cuts = state.partition(topic, partition)?.cuts.len();
        Ok(Box::new(MemoryReader::new(Arc::clone(&self.shared), topic, partition, from, cuts)))
    }

    async fn close_segment(&self, topic: &str) -> Result<Vec<Offset>, LogError> {
        Ok(self.shared.state.lock().topic(topic)?.partitions.iter().map(|log| log.watermarks().end).collect())
    }

    async fn delete_before(&self, topic: &str, ends: &[Offset]) -> Result<(), LogError> {
        for (partition, &end) in (0..).map(Partition).zip(ends) {
            let mut state = self.shared.state.lock();
            let groups = state.topic(topic)?.groups.values();
            let commits = groups.map(|group| group.committed[partition.0 as usize].unwrap_or_default());
            let floor = commits.fold(end, Offset::min);
            drop(state);
            self.handle().truncate(topic, partition, floor);
        }
        Ok(())
    }

    async fn join(&self, topic: &str, group: &str) -> Result<Box<dyn Membership>, LogError> {
        let place = {
            let mut state = self.shared.state.lock();
            let topic = state.topic(topic)?;
            let partitions = topic.partitions.len();
            let group = topic.groups.entry(group.to_owned()).or_insert_with(|| Group {
                coordinator: Coordinator::new(group, u32::try_from(partitions).unwrap_or(u32::MAX)),
                committed: vec![None; partitions],
            });
            group.coordinator.join()
        };
        Ok(Box::new(MemoryMembership::new(Arc::clone(&self.shared), topic, group, place)))
    }

    async fn committed(
        &self,
        topic: &str,
        group: &str,
        partition: Partition,
    ) -> Result<Option<Offset>, LogError> {
        let mut state = self.shared.state.lock();
        state.partition(topic, partition)?;
        let group = state.topic(topic)?.groups.get(group);
        Ok(group.and_then(|group| group.committed[partition.0 as usize]))
    }
}
