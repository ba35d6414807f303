//! Two consumer groups read one topic while members join, leave, fall behind and are thrown out. Each group processes
//! each record once and in order, if its members start where the group has committed, and drop what they cannot commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;
use tempfile::TempDir;
use vivace_doubles::log::{MemoryHandle, MemoryLog};
use vivace_log::{
    Assignment, LocalConfig, LocalLog, Log, LogError, Membership, Metrics, NewRecord, Retention, TopicSpec,
};
use vivace_model::{ByteSize, Offset, Partition};

const TOPIC: &str = "t";
const PARTITIONS: u32 = 3;

/// One thing that happens. Members are numbered from 0 in the order of joining; a number that is too high wraps around.
#[derive(Clone, Copy, Debug)]
enum Step {
    Append {
        partition: u32,
        records: usize,
    },
    Join {
        group: usize,
    },
    Leave {
        group: usize,
        member: usize,
    },
    /// A member learns what it is assigned.
    Follow {
        group: usize,
        member: usize,
    },
    /// A member processes some records of each of its partitions, and commits them.
    Work {
        group: usize,
        member: usize,
    },
    /// All partitions of a group change hands (in-memory log only).
    Rebalance {
        group: usize,
    },
    /// A member is taken for dead, and does not know yet (in-memory log only).
    Expel {
        group: usize,
        member: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let (group, member) = (0..2_usize, 0..4_usize);
    prop_oneof![
        4 => (0..PARTITIONS, 1..20_usize).prop_map(|(partition, records)| Step::Append { partition, records }),
        1 => group.clone().prop_map(|group| Step::Join { group }),
        1 => (group.clone(), member.clone()).prop_map(|(group, member)| Step::Leave { group, member }),
        4 => (group.clone(), member.clone()).prop_map(|(group, member)| Step::Follow { group, member }),
        6 => (group.clone(), member.clone()).prop_map(|(group, member)| Step::Work { group, member }),
        1 => group.clone().prop_map(|group| Step::Rebalance { group }),
        1 => (group, member).prop_map(|(group, member)| Step::Expel { group, member }),
    ]
}

#[derive(Debug)]
struct Member {
    membership: Box<dyn Membership>,
    /// The next offset of each partition that it believes to have.
    next: BTreeMap<Partition, Offset>,
}

#[derive(Debug)]
struct Group {
    name: String,
    members: Vec<Member>,
    /// The offsets that were processed and committed, in that order.
    processed: BTreeMap<Partition, Vec<u64>>,
}

impl Group {
    async fn join(&mut self, log: &dyn Log) {
        let membership = log.join(TOPIC, &self.name).await.unwrap();
        self.members.push(Member { membership, next: BTreeMap::new() });
    }

    async fn follow(&mut self, log: &dyn Log, member: usize) {
        let members = self.members.len().max(1);
        let Some(member) = self.members.get_mut(member % members) else { return };
        while let Some(change) = member.membership.next().now_or_never() {
            match change.unwrap() {
                Assignment::Gained(partitions) => {
                    for partition in partitions {
                        let committed = log.committed(TOPIC, &self.name, partition).await.unwrap();
                        member.next.insert(partition, committed.unwrap_or(Offset::ZERO));
                    }
                }
                Assignment::Lost(partitions) => {
                    member.next.retain(|partition, _| !partitions.contains(partition));
                }
            }
        }
    }

    async fn work(&mut self, log: &dyn Log, member: usize) {
        let members = self.members.len().max(1);
        let Some(Member { membership, next }) = self.members.get_mut(member % members) else { return };
        for (partition, from) in next.clone() {
            if from == log.watermarks(TOPIC, partition).await.unwrap().end {
                continue;
            }
            let mut reader = log.read(TOPIC, partition, from).await.unwrap();
            let records = reader.next(10_000).await.expect("the log keeps what the group has not committed");
            let end = records.last().unwrap().offset.next();
            match membership.commit(partition, end).await {
                Ok(()) => {
                    let offsets = records.iter().map(|record| record.offset.0);
                    self.processed.entry(partition).or_default().extend(offsets);
                    next.insert(partition, end);
                }
                Err(LogError::Fenced(_)) => {
                    next.remove(&partition);
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// Runs the steps, lets both groups finish, and checks what they have processed.
async fn check(log: &dyn Log, faults: Option<MemoryHandle>, steps: Vec<Step>) {
    let retention = Retention::Time(Duration::from_secs(24 * 3600));
    let spec = TopicSpec { name: TOPIC.into(), partitions: PARTITIONS, replication: Some(1), retention };
    log.ensure_topic(&spec).await.unwrap();
    let mut groups = ["one", "two"].map(|name| Group {
        name: name.into(),
        members: Vec::new(),
        processed: BTreeMap::new(),
    });
    // Records are kept for a group from its first join on.
    for group in &mut groups {
        group.join(log).await;
    }
    for step in steps {
        match step {
            Step::Append { partition, records } => {
                let value = Bytes::from_static(&[b'x'; 100]);
                let record =
                    NewRecord { partition: Partition(partition), key: None, headers: Vec::new(), value };
                log.append(TOPIC, vec![record; records]).await.unwrap();
            }
            Step::Join { group } => groups[group].join(log).await,
            Step::Leave { group, member } => {
                let members = &mut groups[group].members;
                if !members.is_empty() {
                    members.remove(member % members.len()).membership.leave().await;
                }
            }
            Step::Follow { group, member } => groups[group].follow(log, member).await,
            Step::Work { group, member } => groups[group].work(log, member).await,
            Step::Rebalance { group } => {
                if let Some(faults) = &faults {
                    faults.rebalance(TOPIC, &groups[group].name);
                }
            }
            Step::Expel { group, member } => {
                if let Some(faults) = &faults {
                    // There may be no such member.
                    let _expelled = faults.drop_member(TOPIC, &groups[group].name, member);
                }
            }
        }
    }
    for group in &mut groups {
        group.join(log).await;
        // A round processes a segment of each partition at most; some rounds only move partitions between members.
        for _ in 0..100 {
            for member in 0..group.members.len() {
                group.follow(log, member).await;
                group.work(log, member).await;
            }
        }
        for partition in (0..PARTITIONS).map(Partition) {
            let end = log.watermarks(TOPIC, partition).await.unwrap().end;
            let processed = group.processed.remove(&partition).unwrap_or_default();
            assert_eq!(processed, (0..end.0).collect::<Vec<_>>(), "group {} of {partition}", group.name);
        }
    }
}

fn block_on(work: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn groups_process_each_record_once(steps in vec(step(), 0..120), seed: u64) {
        let log: Arc<MemoryLog> = MemoryLog::new(seed);
        block_on(check(&*log, Some(log.handle()), steps));
    }
}

proptest! {
    // Each append waits for the disk.
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn groups_process_each_record_once_while_segments_are_deleted(steps in vec(step(), 0..120)) {
        let dir = TempDir::new().unwrap();
        let config = LocalConfig { segment_bytes: ByteSize::kib(4), ..LocalConfig::default() };
        let log = LocalLog::open(dir.path(), config, Metrics::default()).unwrap();
        block_on(check(&*log, None, steps));
    }
}
