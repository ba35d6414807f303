//! Creates topics on Kafka, adds partitions, and compares existing topics with their settings.

use std::sync::Arc;
use std::time::Duration;

use rdkafka::admin::{
    AdminClient, AdminOptions, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication,
};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::metadata::MetadataPartition;
use rdkafka::producer::Producer as _;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vivace_model::Partition;

use super::client::{self, LogContext, drop_aside, unavailable};
use super::topic_settings::{self, Found};
use super::{ASK_AGAIN, Shared, replicas};
use crate::{KafkaConfig, LogError, Tokens, TopicSpec, TopicStatus, Weakness};

/// Longest wait for the state of a topic.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The state of a topic rests on answers of its replicas that are at most this old.
const ROUND_AGE_MAX: Duration = Duration::from_secs(3);

/// A topic as the brokers describe it.
struct TopicDescription {
    partitions: u32,
    /// Whether every partition has a leader.
    ready: bool,
    /// Partitions without a leader, or with too few replicas in sync.
    unwritable: u32,
    /// Smallest number of replicas of a partition.
    replicas: usize,
    /// Brokers in the cluster.
    brokers: usize,
}

pub(super) async fn ensure(shared: &Arc<Shared>, spec: &TopicSpec) -> Result<(), LogError> {
    let deadline = Instant::now() + shared.config.request_timeout;
    let mut created = false;
    loop {
        match find(shared, &spec.name).await? {
            None if created => {}
            None if !shared.config.topics_create => return Err(LogError::TopicMissing(spec.name.clone())),
            None => {
                create(shared, spec).await?;
                created = true;
                continue;
            }
            // Brokers may report a new topic before its partitions.
            Some(found) if created && found.partitions == 0 => {}
            Some(found) if found.partitions != spec.partitions => {
                let (expected, actual) = (spec.partitions, found.partitions);
                return Err(LogError::TopicDiffers { topic: spec.name.clone(), expected, actual });
            }
            // Metadata names leaders before they are ready.
            Some(found) if found.ready && (!created || is_led(shared, &spec.name, spec.partitions).await) => {
                return Ok(());
            }
            Some(_) => {}
        }
        if Instant::now() >= deadline {
            let code = KafkaError::MetadataFetch(RDKafkaErrorCode::LeaderNotAvailable);
            return Err(unavailable(format!("topic {} did not become ready", spec.name), code));
        }
        sleep(ASK_AGAIN).await;
    }
}

/// Adds partitions, and waits until each can be used.
pub(super) async fn grow(shared: &Arc<Shared>, topic: &str, partitions: u32) -> Result<(), LogError> {
    let deadline = Instant::now() + shared.config.request_timeout;
    let mut requested = false;
    loop {
        let Some(found) = find(shared, topic).await? else {
            return Err(LogError::TopicMissing(topic.to_owned()));
        };
        let actual = found.partitions;
        if actual > partitions {
            return Err(LogError::TopicDiffers { topic: topic.to_owned(), expected: partitions, actual });
        }
        if actual == partitions && found.ready && (!requested || is_led(shared, topic, partitions).await) {
            return Ok(());
        }
        if actual < partitions && !requested {
            add(shared, topic, partitions).await?;
            requested = true;
            continue;
        }
        if Instant::now() >= deadline {
            let code = KafkaError::MetadataFetch(RDKafkaErrorCode::LeaderNotAvailable);
            return Err(unavailable(format!("partitions of topic {topic} did not become ready"), code));
        }
        sleep(ASK_AGAIN).await;
    }
}

/// A client for one task; `action` is what fails without it.
async fn admin(shared: &Arc<Shared>, action: String) -> Result<AdminClient<LogContext>, LogError> {
    let created = shared.ask(action, |shared| {
        let admin: AdminClient<_> = client::admin(&shared.config).create_with_context(shared.context())?;
        shared.give_token(admin.inner())?;
        Ok(admin)
    });
    Ok(created.await?)
}

async fn add(shared: &Arc<Shared>, topic: &str, partitions: u32) -> Result<(), LogError> {
    let action = || format!("failed to add partitions to topic {topic}");
    let (config, admin) = (&shared.config, admin(shared, action()).await?);
    let options = AdminOptions::new()
        .request_timeout(Some(config.request_timeout))
        .operation_timeout(Some(config.request_timeout));
    let count = usize::try_from(partitions).unwrap_or(usize::MAX);
    let result = admin.create_partitions(&[NewPartitions::new(topic, count)], &options).await;
    drop_aside(admin);
    for result in result.map_err(|error| unavailable(action(), error))? {
        match result {
            Ok(_) => info!(topic, partitions, "partitions added"),
            // Another process was faster; the next check compares the number.
            Err((_, RDKafkaErrorCode::InvalidPartitions)) => {}
            Err((_, code)) => return Err(unavailable(action(), KafkaError::AdminOp(code))),
        }
    }
    Ok(())
}

async fn is_led(shared: &Arc<Shared>, topic: &str, partitions: u32) -> bool {
    for partition in 0..partitions {
        if shared.watermarks(topic, Partition(partition)).await.is_err() {
            return false;
        }
    }
    true
}

/// Whether the brokers report the partition now. This also refreshes the client's metadata.
pub(super) async fn has_partition(
    shared: &Arc<Shared>,
    topic: &str,
    partition: Partition,
) -> Result<bool, LogError> {
    Ok(find(shared, topic).await?.is_some_and(|found| partition.0 < found.partitions))
}

pub(super) async fn status(shared: &Arc<Shared>, topic: &str) -> Result<TopicStatus, LogError> {
    let since = Instant::now().checked_sub(ROUND_AGE_MAX).unwrap_or_else(Instant::now);
    let timeout = STATUS_TIMEOUT.min(shared.config.request_timeout);
    let (found, round) = tokio::join!(find_within(shared, topic, timeout), shared.known_round(topic, since));

    let round = match round? {
        // The lookup has only now told the replicas.
        None if found.is_ok() => shared.known_round(topic, since).await?,
        round => round,
    };

    // In a zone that is cut off, its own broker reports that all is well, and the others do not answer.
    if let Some(round) = round.as_ref().filter(|round| round.is_cut_off(shared.config.broker_rack())) {
        return Err(round.failure(topic));
    }

    // The client picks the broker for a lookup, and may go on picking one that is cut off.
    if found.is_err()
        && let Some(round) = &round
        && let Some(status) = round.status_by_majority(in_sync_min(shared, topic))
    {
        return Ok(status);
    }

    let found = found?.filter(|found| found.partitions > 0);
    let found = found.ok_or_else(|| LogError::TopicMissing(topic.to_owned()))?;
    // The broker of the lookup may have no replica.
    if let Some(round) = round.filter(|round| round.is_silent()) {
        return Err(round.failure(topic));
    }

    shared.note_partitions(found.partitions);
    Ok(TopicStatus { partitions: found.partitions, unwritable: found.unwritable })
}

pub(super) async fn weaknesses(shared: &Arc<Shared>, spec: &TopicSpec) -> Result<Vec<Weakness>, LogError> {
    let topic = find(shared, &spec.name).await?.ok_or_else(|| LogError::TopicMissing(spec.name.clone()))?;
    let weak = |found: &Found| topic_settings::weaknesses(spec, topic.replicas, topic.brokers, found);
    let unknown = Found::new();
    let found = match settings(shared, &spec.name).await {
        Ok(found) => found,
        // The replicas are known without the right to read settings.
        Err(error) => return Some(weak(&unknown)).filter(|weaknesses| !weaknesses.is_empty()).ok_or(error),
    };
    shared.in_sync_min.lock().insert(spec.name.clone(), topic_settings::in_sync_min(&found));
    shared
        .record_limits
        .lock()
        .extend(topic_settings::record_limit(&found).map(|limit| (spec.name.clone(), limit)));
    Ok(weak(&found))
}

/// Tells the quorums which brokers have the topic, if it exists.
pub(super) async fn note_replicas(shared: &Arc<Shared>, topic: &str) -> Result<(), LogError> {
    find(shared, topic).await.map(drop)
}

async fn find(shared: &Arc<Shared>, topic: &str) -> Result<Option<TopicDescription>, LogError> {
    find_within(shared, topic, shared.config.request_timeout).await
}

async fn find_within(
    shared: &Arc<Shared>,
    topic: &str,
    timeout: Duration,
) -> Result<Option<TopicDescription>, LogError> {
    let name = topic.to_owned();
    let found = shared.ask(format!("failed to look topic {topic} up"), move |shared| {
        let metadata = shared.producer.current().client().fetch_metadata(Some(&name), timeout)?;
        let Some(topic) = metadata.topics().iter().find(|topic| topic.name() == name) else {
            return Ok(None);
        };
        match topic.error().map(RDKafkaErrorCode::from) {
            None | Some(RDKafkaErrorCode::LeaderNotAvailable) => {}
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => return Ok(None),
            Some(code) => return Err(KafkaError::MetadataFetch(code)),
        }
        let in_sync_min = in_sync_min(shared, &name);
        let is_unwritable = |partition: &&MetadataPartition| {
            partition.leader() < 0 || partition.isr().len() < in_sync_min.min(partition.replicas().len())
        };
        let (partitions, count) = (topic.partitions(), |count| u32::try_from(count).unwrap_or(u32::MAX));
        if !partitions.is_empty() {
            shared.quorums.note(&name, partitions.iter().map(MetadataPartition::replicas));
        }
        Ok(Some(TopicDescription {
            brokers: metadata.brokers().len(),
            replicas: partitions.iter().map(|partition| partition.replicas().len()).min().unwrap_or(0),
            partitions: count(partitions.len()),
            unwritable: count(partitions.iter().filter(is_unwritable).count()),
            ready: partitions.iter().all(|partition| partition.leader() >= 0),
        }))
    });
    // A client without a token does not connect, and librdkafka reports that as brokers that are down.
    found.await.map_err(|failure| match shared.tokens.as_ref().and_then(Tokens::problem) {
        Some(problem) => LogError::Unavailable { action: failure.action, source: problem.into() },
        None => failure.into(),
    })
}

/// The topic's `min.insync.replicas`, or 0 until its settings were read.
fn in_sync_min(shared: &Shared, topic: &str) -> usize {
    shared.in_sync_min.lock().get(topic).copied().unwrap_or(0)
}

/// The settings that a topic has.
pub(super) async fn settings(shared: &Arc<Shared>, topic: &str) -> Result<Found, LogError> {
    let action = || format!("failed to read the settings of topic {topic}");
    let (config, admin) = (&shared.config, admin(shared, action()).await?);
    let options = AdminOptions::new().request_timeout(Some(config.request_timeout));
    let answers = admin.describe_configs([&ResourceSpecifier::Topic(topic)], &options).await;
    drop_aside(admin);
    let answers = answers.map_err(|error| unavailable(action(), error))?;
    let entries = answers.into_iter().flatten().flat_map(|answer| answer.entries);
    let found: Found = entries.filter_map(|entry| Some((entry.name, entry.value?))).collect();
    // The client library reports a refusal as an empty list.
    if found.is_empty() {
        let source = "the brokers show none; that needs the right DescribeConfigs".into();
        return Err(LogError::Unavailable { action: action(), source });
    }
    Ok(found)
}

/// Creates a topic with as many replicas as the cluster allows, unless their number is set.
async fn create(shared: &Arc<Shared>, spec: &TopicSpec) -> Result<(), LogError> {
    use RDKafkaErrorCode::{InvalidConfig, InvalidReplicationFactor, PolicyViolation};
    let action = || format!("failed to create topic {}", spec.name);
    let admin = admin(shared, action()).await?;

    let mut count = spec.replication.unwrap_or(replicas::REPLICAS);
    let result = loop {
        match create_with(&shared.config, &admin, spec, count).await {
            Ok(()) => break Ok(()),
            Err(KafkaError::AdminOp(InvalidReplicationFactor)) if spec.replication.is_none() && count > 1 => {
                if let Err(error) = replicas::allow_fewer(shared, &admin, &spec.name, count).await {
                    break Err(error);
                }
                count -= 1;
            }
            Err(KafkaError::AdminOp(code @ (InvalidConfig | InvalidReplicationFactor | PolicyViolation))) => {
                let advice = format!(
                    "topic {} is refused with {code}: check VIVACE_TOPICS_REPLICATION and the retention",
                    spec.name
                );
                break Err(LogError::Unavailable { action: action(), source: advice.into() });
            }
            Err(error) => break Err(unavailable(action(), error)),
        }
    };
    drop_aside(admin);
    result
}

/// Creates a topic with as many of its settings as the brokers accept.
async fn create_with(
    config: &KafkaConfig,
    admin: &AdminClient<LogContext>,
    spec: &TopicSpec,
    replicas: u16,
) -> Result<(), KafkaError> {
    use RDKafkaErrorCode::{InvalidConfig, InvalidRequest, PolicyViolation, TopicAlreadyExists};
    let options = AdminOptions::new()
        .request_timeout(Some(config.request_timeout))
        .operation_timeout(Some(config.request_timeout));
    let partitions = i32::try_from(spec.partitions).unwrap_or(i32::MAX);
    let mut result = Ok(());
    for settings in topic_settings::choices(config, spec, replicas) {
        let mut topic = NewTopic::new(&spec.name, partitions, TopicReplication::Fixed(replicas.into()));
        topic.config.extend(settings.iter().map(|(name, value)| (*name, value.as_str())));
        let was_refused = result.is_err();
        result = admin.create_topics([&topic], &options).await.and_then(|answers| {
            answers
                .into_iter()
                .find_map(Result::err)
                .map_or(Ok(()), |(_, code)| Err(KafkaError::AdminOp(code)))
        });
        match result {
            Err(KafkaError::AdminOp(InvalidConfig | InvalidRequest | PolicyViolation)) => continue,
            // Another process was faster.
            Err(KafkaError::AdminOp(TopicAlreadyExists)) => result = Ok(()),
            Err(_) => {}
            Ok(()) if was_refused => warn!(
                topic = spec.name,
                partitions,
                replicas,
                ?settings,
                "topic created with only those settings that the brokers accept"
            ),
            Ok(()) => info!(topic = spec.name, partitions, replicas, "topic created"),
        }
        break;
    }
    result
}
