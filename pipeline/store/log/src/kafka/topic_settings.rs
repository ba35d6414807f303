//! The settings that a topic on Kafka needs, and how an existing topic falls short of them.
//! Does not own: requests to the brokers ([`super::topics`]).

use std::collections::BTreeMap;
use std::time::Duration;

use super::replicas;
use crate::record_limit::RECORD_OVERHEAD;
use crate::{KafkaConfig, RecordLimit, Retention, TopicSpec, Weakness};

/// Default limit of brokers for a batch.
const BROKER_BATCH_BYTES_MAX: u64 = 1_048_588;
/// Kafka deletes whole segments, so a record may outlive the retention by one of this many parts.
const SEGMENTS: u32 = 8;
const SEGMENT_TIME_MIN: Duration = Duration::from_mins(10);
/// Kafka's default.
const SEGMENT_TIME_MAX: Duration = Duration::from_hours(7 * 24);

const BATCH_BYTES: &str = "max.message.bytes";
const CLEANUP: &str = "cleanup.policy";
const IN_SYNC: &str = "min.insync.replicas";
const RETENTION: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const SEGMENT: &str = "segment.ms";
const UNCLEAN: &str = "unclean.leader.election.enable";
/// The cleanup policy that keeps the newest record of each key.
const COMPACT: &str = "compact";

/// The settings of an existing topic.
pub(super) type Found = BTreeMap<String, String>;

/// The settings with which to create a topic, best first. Managed services refuse some settings without saying which,
/// so later choices leave out more and more important ones.
pub(super) fn choices(
    config: &KafkaConfig,
    spec: &TopicSpec,
    replicas: u16,
) -> Vec<Vec<(&'static str, String)>> {
    // Least important first.
    // A broker finds a batch by following the lengths from the last entry of its index, so one damaged length hides all
    // batches up to the next entry.
    let mut optional = vec![("index.interval.bytes", "0".to_owned())];
    let mut required = match spec.retention {
        Retention::Time(time) => {
            optional
                .extend([(SEGMENT, segment_millis(time).to_string()), (RETENTION_BYTES, "-1".to_owned())]);
            vec![(RETENTION, time.as_millis().to_string())]
        }
        Retention::Compacted => vec![(CLEANUP, COMPACT.to_owned())],
    };
    optional.extend([
        (UNCLEAN, "false".to_owned()),
        // A record's timestamp is when the broker appended it, whatever the producer's clock says.
        ("message.timestamp.type", "LogAppendTime".to_owned()),
        (IN_SYNC, in_sync_for(replicas.into()).to_string()),
    ]);
    match config.message_bytes_max.map(|bytes| bytes.0 + RECORD_OVERHEAD) {
        Some(bytes) if bytes > BROKER_BATCH_BYTES_MAX => required.push((BATCH_BYTES, bytes.to_string())),
        // Only topics that are not compacted have spans.
        None if spec.retention != Retention::Compacted => {
            optional.insert(0, (BATCH_BYTES, config.largest_record().0.to_string()));
        }
        _ => {}
    }
    let without = |left_out: u32| {
        let kept = optional.iter().enumerate().filter(|(bit, _)| left_out & (1 << bit) == 0);
        required.iter().chain(kept.map(|(_, setting)| setting)).cloned().collect()
    };
    (0..1 << optional.len()).map(without).collect()
}

/// Compares a topic with what it needs. A setting that the brokers do not show is no weakness.
pub(super) fn weaknesses(spec: &TopicSpec, replicas: usize, brokers: usize, found: &Found) -> Vec<Weakness> {
    const LOSS: &str = "a broker that fails can take acknowledged records with it";
    const EARLY: &str = "records can be deleted before they are stored";
    let mut all = Vec::new();
    let expected = replicas::expected(spec, replicas, brokers);
    if (1..expected).contains(&replicas) {
        all.push(Weakness {
            setting: Weakness::REPLICAS,
            found: replicas.to_string(),
            expected: expected.to_string(),
            risk: LOSS,
        });
    }
    let mut check = |setting, is_weak: bool, expected: &dyn ToString, risk| {
        if let Some(found) = found.get(setting).filter(|_| is_weak) {
            all.push(Weakness { setting, found: found.clone(), expected: expected.to_string(), risk });
        }
    };
    let has = |setting, value| found.get(setting).is_some_and(|found| found.contains(value));
    // Brokers show no limit as -1.
    let limit = |setting| found.get(setting).and_then(|found| found.parse::<u128>().ok());
    check(IN_SYNC, in_sync_min(found) < in_sync_for(replicas), &in_sync_for(replicas), LOSS);
    check(UNCLEAN, replicas > 1 && has(UNCLEAN, "true"), &false, LOSS);
    if let Retention::Time(time) = spec.retention {
        let (millis, segment) = (time.as_millis(), segment_millis(time));
        check(CLEANUP, has(CLEANUP, COMPACT), &"delete", "records without a key are refused");
        check(RETENTION, limit(RETENTION).is_some_and(|found| found < millis), &millis, EARLY);
        check(RETENTION_BYTES, limit(RETENTION_BYTES).is_some(), &-1, EARLY);
        let is_long = limit(SEGMENT).is_some_and(|found| found > segment.max(millis / 2));
        check(SEGMENT, is_long, &segment, "records can stay that much longer than they should");
    }
    all
}

/// Whether batches may be elsewhere than on the broker's disk. Only Apache Kafka says that they are not.
pub(super) fn may_be_tiered(found: &Found) -> bool {
    let is = |setting: &str, value: &str| found.get(setting).is_some_and(|found| found == value);
    !is("remote.storage.enable", "false") || is("confluent.tier.enable", "true")
}

/// How many replicas must be in sync for an append.
pub(super) fn in_sync_min(found: &Found) -> usize {
    found.get(IN_SYNC).and_then(|found| found.parse().ok()).unwrap_or(1)
}

/// The largest record that a topic takes.
pub(super) fn record_limit(found: &Found) -> Option<RecordLimit> {
    found.get(BATCH_BYTES)?.parse().ok().map(RecordLimit::of_topic)
}

/// How long a topic keeps records.
pub(super) fn retention(found: &Found) -> Retention {
    if found.get(CLEANUP).is_some_and(|policy| policy == COMPACT) {
        return Retention::Compacted;
    }
    let millis = found.get(RETENTION).and_then(|millis| millis.parse().ok());
    Retention::Time(millis.map_or(Duration::MAX, Duration::from_millis))
}

/// `min.insync.replicas`, such that one broker may be down.
fn in_sync_for(replicas: usize) -> usize {
    replicas.saturating_sub(1).max(1)
}

fn segment_millis(retention: Duration) -> u128 {
    (retention / SEGMENTS).clamp(SEGMENT_TIME_MIN, SEGMENT_TIME_MAX).as_millis()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Retention = Retention::Time(Duration::from_secs(24 * 3600));

    fn spec(replication: Option<u16>) -> TopicSpec {
        TopicSpec { name: "t".into(), partitions: 4, replication, retention: DAY }
    }

    /// A topic that we have created, after these changes.
    fn created(changes: &[(&str, &str)]) -> Found {
        let best = choices(&KafkaConfig::default(), &spec(None), 3).remove(0);
        let all = best.iter().map(|(name, value)| (*name, value.as_str())).chain(changes.iter().copied());
        all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn a_topic_may_be_tiered_unless_the_broker_denies_it() {
        let local = ("remote.storage.enable", "false");
        assert!(!may_be_tiered(&created(&[local])));

        assert!(may_be_tiered(&created(&[])));
        assert!(may_be_tiered(&created(&[("remote.storage.enable", "true")])));
        assert!(may_be_tiered(&created(&[local, ("confluent.tier.enable", "true")])));
    }

    #[test]
    fn each_weaker_setting_is_named() {
        let weak =
            |found| weaknesses(&spec(None), 3, 3, &found).iter().map(|weak| weak.setting).collect::<Vec<_>>();
        for found in [created(&[]), created(&[(IN_SYNC, "3"), (RETENTION, "-1")]), Found::new()] {
            assert_eq!(weak(found), [""; 0]);
        }
        for change in [
            (IN_SYNC, "1"),
            (UNCLEAN, "true"),
            (CLEANUP, "compact,delete"),
            (RETENTION, "3600000"),
            (RETENTION_BYTES, "1000"),
            (SEGMENT, "604800000"),
        ] {
            assert_eq!(weak(created(&[change])), [change.0]);
        }
    }

    #[test]
    fn too_few_replicas_are_a_risk_where_there_could_be_more() {
        let is_weak =
            |set, replicas, brokers| !weaknesses(&spec(set), replicas, brokers, &Found::new()).is_empty();
        assert!(
            is_weak(None, 1, 2) && is_weak(None, 2, 5) && is_weak(Some(1), 1, 3) && is_weak(Some(4), 3, 5)
        );
        assert!(!is_weak(None, 1, 1) && !is_weak(None, 2, 2) && !is_weak(None, 3, 5) && !is_weak(None, 0, 3));
        assert!(!is_weak(Some(3), 1, 1) && !is_weak(Some(2), 2, 3));
    }

    #[test]
    fn a_service_that_refuses_some_settings_gets_all_others() {
        let all = choices(&KafkaConfig::default(), &spec(None), 3);
        for refused in [&[SEGMENT][..], &[BATCH_BYTES], &[IN_SYNC], &[UNCLEAN, RETENTION_BYTES]] {
            let accepted = all.iter().find(|choice| choice.iter().all(|(name, _)| !refused.contains(name)));
            assert_eq!(accepted.unwrap().len(), all[0].len() - refused.len());
        }
        assert_eq!(all.last().unwrap(), &[(RETENTION, "86400000".to_owned())]);
    }

    #[test]
    fn a_new_topic_takes_the_largest_spans() {
        assert_eq!(record_limit(&created(&[])), Some(RecordLimit::Topic(RecordLimit::SUPPORTED)));
        assert_eq!(record_limit(&Found::new()), None);
    }

    #[test]
    fn retention_is_read_as_kafka_shows_it() {
        assert_eq!(retention(&created(&[(CLEANUP, "compact,delete")])), DAY);
        assert_eq!(retention(&created(&[(RETENTION, "-1")])), Retention::Time(Duration::MAX));
        assert_eq!(retention(&created(&[(CLEANUP, COMPACT)])), Retention::Compacted);
    }
}
