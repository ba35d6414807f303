//! What the log tells about each partition: its offsets, its owner, and whether its records wait too long.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};
use vivace_ledger::PartitionState;
use vivace_log::{Log, LogError, TopicsConfig};
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos, causes};
use vivace_proto::owners::Owner;

/// Partitions whose offsets are asked for at the same time.
const REQUESTS_MAX: usize = 16;
/// Owners repeat their announcement twice a minute. One that is silent for this long has ended without resigning.
const OWNER_SILENCE_MAX: Duration = Duration::from_mins(2);
/// So only the newest announcements are read: this many for each partition, and a fixed number more.
const ANNOUNCEMENTS_PER_PARTITION: u64 = 8;
const ANNOUNCEMENTS_MIN: u64 = 2048;
/// Bytes of one fetch of announcements.
const FETCH_BYTES: usize = 256 << 10;

/// The partitions of the spans topic, as the log has them.
#[derive(Debug, Default)]
pub(super) struct LogState {
    /// Of each partition, by number; none if the log did not tell.
    pub(super) watermarks: Vec<Option<OffsetRange>>,
    /// Addresses of the owners, by partition; none if the log did not tell.
    pub(super) owners: Option<HashMap<u32, String>>,
    /// How long the oldest unstored record has waited, by partition, where that is too long.
    pub(super) overdue: BTreeMap<u32, Duration>,
    pub(super) missing: Vec<String>,
}

impl LogState {
    /// Finds the partitions with a record that has waited for longer than `wait_max` to be stored.
    pub(super) async fn find_overdue(
        &mut self,
        log: &dyn Log,
        states: &[PartitionState],
        wait_max: Duration,
        now: UnixNanos,
        deadline: Instant,
    ) {
        let suspects: Vec<_> = states
            .iter()
            // Records are in the order of their arrival, so most partitions need no request.
            .filter(|state| state.last().is_none_or(|stored| now.since(stored.timestamp) > wait_max))
            .filter_map(|state| Some((state.clone(), self.first_unstored(state)?)))
            .collect();

        let asked = stream::iter(suspects).map(|(state, offset)| async move {
            (state.partition().0, within(deadline, arrival(log, &state, offset)).await)
        });
        let arrivals: Vec<_> = asked.buffered(REQUESTS_MAX).collect().await;

        let mut failure = None;
        for (partition, arrival) in arrivals {
            match arrival {
                Ok(Some(arrival)) if now.since(arrival) > wait_max => {
                    self.overdue.insert(partition, now.since(arrival));
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        self.missing.extend(failure.map(|error| format!("How long spans wait is unknown ({error}).")));
    }

    fn first_unstored(&self, state: &PartitionState) -> Option<Offset> {
        let watermarks = (*self.watermarks.get(state.partition().0 as usize)?)?;
        Some(state.end().max(watermarks.start)).filter(|offset| *offset < watermarks.end)
    }
}

/// When the record at an offset arrived; none if the offset has only the marker of a transaction.
async fn arrival(
    log: &dyn Log,
    state: &PartitionState,
    offset: Offset,
) -> Result<Option<UnixNanos>, LogError> {
    let mut reader = log.read(state.topic(), state.partition(), offset).await?;
    Ok(reader.next(1).await?.first().map(|record| record.timestamp))
}

/// Asks the log about `count` partitions.
pub(super) async fn read(
    log: &dyn Log,
    topics: &TopicsConfig,
    count: u32,
    now: UnixNanos,
    deadline: Instant,
) -> LogState {
    let ask = |number| within(deadline, log.watermarks(&topics.spans, Partition(number)));
    let (watermarks, owners) = tokio::join!(
        stream::iter(0..count).map(ask).buffered(REQUESTS_MAX).collect::<Vec<_>>(),
        within(deadline, owners(log, topics, count, now)),
    );
    let problems = [
        ("Ends of partitions", watermarks.iter().find_map(|answer| answer.as_ref().err())),
        ("The owners of partitions", owners.as_ref().err()),
    ];
    let sentence = |(what, problem): (&str, Option<&String>)| {
        Some(format!("{what} are unknown ({}): check that the log is up.", problem?))
    };
    LogState {
        missing: problems.into_iter().filter_map(sentence).collect(),
        watermarks: watermarks.into_iter().map(Result::ok).collect(),
        owners: owners.ok(),
        overdue: BTreeMap::new(),
    }
}

async fn within<T>(deadline: Instant, ask: impl Future<Output = Result<T, LogError>>) -> Result<T, String> {
    // A request to Kafka goes on when it is dropped, so none is begun in vain.
    let answer = if Instant::now() < deadline { timeout_at(deadline, ask).await.ok() } else { None };
    answer.ok_or("no answer in time")?.map_err(|error| causes(&error))
}

async fn owners(
    log: &dyn Log,
    topics: &TopicsConfig,
    count: u32,
    now: UnixNanos,
) -> Result<HashMap<u32, String>, LogError> {
    let there = log.watermarks(&topics.owners, Partition(0)).await?;
    let newest = ANNOUNCEMENTS_MIN + ANNOUNCEMENTS_PER_PARTITION * u64::from(count);
    let from = there.start.max(Offset(there.end.0.saturating_sub(newest)));
    let mut reader = log.read(&topics.owners, Partition(0), from).await?;
    let mut owners = HashMap::new();
    while reader.position() < there.end {
        for record in reader.next(FETCH_BYTES).await? {
            let key = record.key.as_deref().and_then(Owner::parse_key);
            // Queriers, too, go on without an invalid record. They log it.
            let (Some((topic, number)), Ok(owner)) = (key, Owner::from_value(&record.value)) else {
                continue;
            };
            if topic == topics.spans {
                let is_fresh = now.since(record.timestamp) <= OWNER_SILENCE_MAX;
                match owner.filter(|owner| is_fresh && !owner.is_other_topic) {
                    Some(owner) => owners.insert(number, owner.address),
                    None => owners.remove(&number),
                };
            }
        }
    }
    Ok(owners)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use vivace_doubles::log::MemoryLog;
    use vivace_log::{NewRecord, Retention, TopicSpec};
    use vivace_model::ManualClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_overdue_when_its_oldest_unstored_record_is() {
        let topics = TopicsConfig::default();
        let wait_max = Duration::from_mins(8);
        let began = UnixNanos::from_secs(1000);
        let clock = Arc::new(ManualClock::new(began));
        let log = MemoryLog::with_clock(1, Arc::<ManualClock>::clone(&clock));
        let name = topics.spans.clone();
        let spec = TopicSpec { name, partitions: 3, replication: Some(1), retention: Retention::Compacted };
        log.ensure_topic(&spec).await.unwrap();

        // Partition 1 was idle until its first record came, and partition 2 still is.
        for partition in [0, 1].map(Partition) {
            let record =
                NewRecord { partition, key: Some("a".into()), headers: Vec::new(), value: "a".into() };
            log.append(&topics.spans, vec![record]).await.unwrap();
            clock.advance(wait_max);
        }

        let now = began.after(2 * wait_max);
        let deadline = Instant::now() + Duration::from_secs(3);
        let states = [0, 1, 2].map(|number| PartitionState::empty(&topics.spans, Partition(number)));
        let mut state = read(log.as_ref(), &topics, 3, now, deadline).await;
        state.find_overdue(log.as_ref(), &states, wait_max, now, deadline).await;
        assert_eq!(state.overdue, BTreeMap::from([(0, 2 * wait_max)]));
    }

    #[tokio::test(start_paused = true)]
    async fn an_owner_is_gone_when_it_resigns_or_falls_silent() {
        let (topics, began) = (TopicsConfig::default(), UnixNanos::from_secs(1000));
        let clock = Arc::new(ManualClock::new(began));
        let log = MemoryLog::with_clock(1, Arc::<ManualClock>::clone(&clock));
        let name = topics.owners.clone();
        let spec = TopicSpec { name, partitions: 1, replication: Some(1), retention: Retention::Compacted };
        log.ensure_topic(&spec).await.unwrap();
        let announce = async |topic: &str, partition, address: Option<&str>| {
            let owner = |address: &str| Owner {
                partition,
                address: address.into(),
                instance: "i".into(),
                since: 0,
                start: 0,
                is_other_topic: false,
            };
            let value = address.map(|address| owner(address).to_value()).unwrap_or_default().into();
            let key = Some(Owner::key(topic, partition).into());
            let record = NewRecord { partition: Partition(0), key, headers: Vec::new(), value };
            log.append(&topics.owners, vec![record]).await.unwrap();
        };
        announce(&topics.spans, 0, Some("silent:1")).await;
        clock.advance(2 * OWNER_SILENCE_MAX);
        for (partition, address) in
            [(1, Some("old:1")), (2, Some("resigns:1")), (1, Some("new:1")), (2, None)]
        {
            announce(&topics.spans, partition, address).await;
        }
        announce("other", 1, Some("other:1")).await;

        let deadline = Instant::now() + Duration::from_secs(3);
        let state = read(log.as_ref(), &topics, 3, began.after(2 * OWNER_SILENCE_MAX), deadline).await;
        assert_eq!(state.owners, Some(HashMap::from([(1, "new:1".to_owned())])));
        // This log has no spans topic.
        assert_eq!(state.watermarks, [None; 3]);
        assert!(matches!(&state.missing[..], [only] if only.starts_with("Ends of partitions are unknown")));
    }
}
