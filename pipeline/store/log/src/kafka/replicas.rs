//! How many replicas a topic should have: three, or one for each broker of a smaller cluster.
//! Owns: telling a small cluster from one whose brokers are still starting. Does not own: creating topics (`topics`).
//!
//! The controller counts every broker that has ever joined, also one that is down. So a new topic asks for three
//! replicas, and for fewer only when that is refused. Brokers that have yet to join show only in settings: in our list
//! of brokers, and in the replicas that the cluster wants for its own topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::metadata::MetadataBroker;
use rdkafka::producer::Producer as _;
use tokio::time::Instant;
use tracing::debug;

use super::Shared;
use super::client::LogContext;
use crate::{LogError, TopicSpec};

/// Replicas of a topic unless a number is set. With three, one broker may fail while two still have each record.
pub(super) const REPLICAS: u16 = 3;
/// The settings of a broker that tell how many brokers its cluster is meant to have at least.
const CLUSTER_SIZE_SETTINGS: [&str; 2] = ["offsets.topic.replication.factor", "default.replication.factor"];

/// The number of replicas that an existing topic should have. One replica is too few even if that is set.
pub(super) fn expected(spec: &TopicSpec, replicas: usize, brokers: usize) -> usize {
    let set = spec.replication.unwrap_or(REPLICAS);
    let wanted = if replicas == 1 { set.max(REPLICAS) } else { set };
    brokers.min(wanted.into())
}

/// Decides whether a new topic may have fewer replicas than the number that the cluster has just refused.
///
/// # Errors
/// [`LogError::Unavailable`] while more brokers are expected. That ends after half of the start's timeout, because an
/// address may be that of a removed broker.
pub(super) async fn allow_fewer(
    shared: &Arc<Shared>,
    admin: &AdminClient<LogContext>,
    topic: &str,
    refused: u16,
) -> Result<(), LogError> {
    let patience = shared.config.start_timeout / 2;
    if shared.lacks_brokers_since.get_or_init(Instant::now).elapsed() >= patience {
        return Ok(());
    }

    let addresses: BTreeSet<_> = shared.config.brokers.split(',').map(str::trim).collect();
    let listed = addresses.iter().filter(|address| !address.is_empty()).count();
    let planned = listed.max(planned_by_cluster(shared, admin, topic).await?);
    if planned < refused.into() {
        return Ok(());
    }

    let advice = format!(
        "fewer than {refused} brokers have started, but VIVACE_KAFKA_BROKERS or the brokers' settings suggest \
         {planned}. New topics wait up to {patience:?} for them, unless VIVACE_TOPICS_REPLICATION is set"
    );
    Err(LogError::Unavailable { action: format!("failed to create topic {topic}"), source: advice.into() })
}

/// The number of brokers that the settings of one of them ask for; 0 if it does not show them.
async fn planned_by_cluster(
    shared: &Arc<Shared>,
    admin: &AdminClient<LogContext>,
    topic: &str,
) -> Result<usize, LogError> {
    let name = topic.to_owned();
    let broker = shared.ask("failed to list the brokers", move |shared| {
        let metadata =
            shared.producer.current().client().fetch_metadata(Some(&name), shared.config.request_timeout)?;
        Ok(metadata.brokers().first().map(MetadataBroker::id))
    });
    let Some(broker) = broker.await? else { return Ok(REPLICAS.into()) };

    let options = AdminOptions::new().request_timeout(Some(shared.config.request_timeout));
    let answers = admin.describe_configs([&ResourceSpecifier::Broker(broker)], &options).await;
    let answers =
        answers.inspect_err(|error| debug!(broker, %error, "the broker does not show its settings"));

    let entries = answers.into_iter().flatten().flatten().flat_map(|answer| answer.entries);
    let sizes = entries.filter(|entry| CLUSTER_SIZE_SETTINGS.contains(&entry.name.as_str()));
    Ok(sizes.filter_map(|entry| entry.value?.parse().ok()).max().unwrap_or(0))
}
