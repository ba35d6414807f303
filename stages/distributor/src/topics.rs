//! Reads an external topic, as a member of a consumer group, and ingests its records like requests.
//! Owns: waiting for the topic, the membership, and what operators see of it. Does not own: a partition (`partition`).
//! Guarantee: the topic is never created or changed, and none of its faults ends the distributor.

mod partition;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_log::{Commits, GroupOptions, GroupWork, GroupWorkers, LogError, SharedLog, StopSignal};
use vivace_memory::Part;
use vivace_model::{Partition, Random, causes};
use vivace_runtime::{Readiness, ReadinessCheck};

use self::partition::PartitionReader;
use crate::external_topic::ExternalTopic;
use crate::intake::Intake;

/// Interval of asking whether the topic is there, and how many partitions it has.
const DESCRIBE_EVERY: Duration = Duration::from_secs(3);
/// Readers together get this part of the memory for requests at most. Their records need the rest.
const READERS_ONE_IN: usize = 2;

/// Where external topics are read, and where their state is shown.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) log: SharedLog,
    pub(crate) readiness: Readiness,
    pub(crate) random: Arc<Random>,
}

/// The part of this process in reading one topic.
#[derive(Debug)]
pub(crate) struct TopicConsumer {
    intake: Arc<Intake>,
    log: SharedLog,
    topic: ExternalTopic,
    /// KiB that the readers of all topics may still take.
    readers_kib: Arc<Semaphore>,
    commits: Commits,
    check: ReadinessCheck,
    /// Whether the topic was there at the last look.
    is_there: Mutex<Option<bool>>,
    random: Arc<Random>,
}

impl TopicConsumer {
    /// One for each of the topics.
    pub(crate) fn all(intake: &Arc<Intake>, source: &Source, topics: Vec<ExternalTopic>) -> Vec<Arc<Self>> {
        let readers_kib =
            Arc::new(Semaphore::new(intake.memory.most(Part::InFlight) / READERS_ONE_IN / 1024));
        let consumer = |topic: ExternalTopic| Self {
            intake: Arc::clone(intake),
            log: Arc::clone(&source.log),
            readers_kib: Arc::clone(&readers_kib),
            commits: Commits::default(),
            check: source.readiness.dependency(format!("topic {}", topic.name)),
            is_there: Mutex::default(),
            random: Arc::clone(&source.random),
            topic,
        };
        topics.into_iter().map(consumer).map(Arc::new).collect()
    }

    /// Reads until `shutdown`, then commits what is durable and leaves the group.
    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        while let Some(partitions) = shutdown.run_until_cancelled(self.wait_for_topic()).await {
            let leave = shutdown.child_token();
            let work: Arc<dyn GroupWork> = Arc::<Self>::clone(&self);
            let workers = GroupWorkers::new(Arc::clone(&self.log), self.group_options(), work);
            let ended = tokio::select! {
                biased;
                ended = workers.run(leave.clone()) => ended,
                never = self.leave_on_change(partitions, &leave) => match never {},
            };
            if let Err(error) = ended {
                self.failed(&error);
                shutdown.run_until_cancelled(sleep(DESCRIBE_EVERY)).await;
            }
        }
    }

    fn group_options(&self) -> GroupOptions {
        let Intake { config, metrics, .. } = &*self.intake;
        GroupOptions {
            topic: self.topic.name.clone(),
            group: config.topics_group.clone(),
            drain_max: config.shutdown_grace,
            random: Arc::clone(&self.random),
            partitions: metrics.topic_partitions.get_or_create_owned(&self.labels()),
            panics: metrics.topic_panics.clone(),
        }
    }

    /// Returns its number of partitions once it is there.
    async fn wait_for_topic(&self) -> u32 {
        loop {
            if let Ok(partitions) = self.describe().await {
                return partitions;
            }
            sleep(DESCRIBE_EVERY).await;
        }
    }

    /// The leader of the group may be the member for another topic, and would not notice new partitions of this one.
    /// Joining again makes it look.
    async fn leave_on_change(&self, partitions: u32, leave: &CancellationToken) -> Infallible {
        loop {
            sleep(DESCRIBE_EVERY).await;
            match self.describe().await {
                Ok(now) if now != partitions => leave.cancel(),
                Err(LogError::TopicMissing(_)) => leave.cancel(),
                // Members and readers outlast brokers that are away.
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// The number of partitions. Shows whether the topic is there.
    async fn describe(&self) -> Result<u32, LogError> {
        let topic = &self.topic.name;
        let described = self.log.describe(topic).await.map(|status| status.partitions);
        match &described {
            Ok(partitions) => {
                self.check.ready();
                if self.changes_to(true) {
                    info!(
                        topic,
                        partitions,
                        group = self.intake.config.topics_group,
                        "reading spans of a topic"
                    );
                }
            }
            Err(error) => self.failed(error),
        }
        described
    }

    fn failed(&self, error: &LogError) {
        let problem = match error {
            LogError::TopicMissing(_) => "it does not exist, and Vivace does not create it".to_owned(),
            error => causes(error),
        };
        if self.changes_to(false) {
            warn!(topic = self.topic.name, problem, "waiting for a topic of VIVACE_DISTRIBUTOR_TOPICS");
        }
        self.check.not_ready(problem);
    }

    fn changes_to(&self, is_there: bool) -> bool {
        self.intake.metrics.topic_up.get_or_create(&self.labels()).set(is_there.into());
        self.is_there.lock().replace(is_there) != Some(is_there)
    }

    fn labels(&self) -> [(&'static str, String); 1] {
        [("topic", self.topic.name.clone())]
    }
}

#[async_trait]
impl GroupWork for TopicConsumer {
    async fn work(self: Arc<Self>, partition: Partition, stop: StopSignal) {
        PartitionReader::new(&self, partition, &stop).run().await;
    }

    fn commits(&self) -> &Commits {
        &self.commits
    }

    fn joined(&self, _joined: bool) {}

    fn lost(&self, partition: Partition) {
        self.check.partition_gone(partition.0);
        self.intake.metrics.set_topic_lag(&self.topic.name, partition, None);
    }

    fn restarting(&self, partition: Partition, problem: String) {
        self.check.partition(partition.0, "restarting", Some(problem));
    }
}
