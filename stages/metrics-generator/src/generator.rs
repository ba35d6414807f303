//! Takes part in the consumer group of the spans topic, which decides who runs a slot: whoever has the partition with
//! its number.
//! Owns: starting slots again after failures, and commits.
//! Does not own: when partitions come and go ([`vivace_log::GroupWorkers`]); what a slot does.
//! Guarantee: an offset is committed only once no restart reads below it, or the retention of the topic is over.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join, join_all};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};
use vivace_log::{Commits, GroupOptions, GroupWork, GroupWorkers, StopSignal};
use vivace_model::{ErrorKind, Offset, Partition, UnixNanos, causes, nanos};
use vivace_runtime::caught;

use crate::error::GeneratorError;
use crate::restarts::PAUSE_MIN;
use crate::seek::first_since;
use crate::shared::Shared;
use crate::slot::Slot;

/// How often offsets are committed.
const COMMIT_EVERY: Duration = Duration::from_mins(5);
/// Longest wait at shutdown. Slots end at once, as the next owner goes on from the checkpoints.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Takes part in the group until `shutdown`, then leaves.
pub(crate) async fn run(shared: Arc<Shared>, shutdown: CancellationToken) -> Result<(), GeneratorError> {
    let log = Arc::clone(&shared.dependencies.log);
    let group = shared.config.group.clone();
    let options = GroupOptions {
        topic: shared.topics.spans.clone(),
        group: group.clone(),
        drain_max: DRAIN_MAX,
        random: Arc::clone(&shared.dependencies.random),
        partitions: shared.metrics().partitions.clone(),
        panics: shared.metrics().panics.clone(),
    };
    let ended = GroupWorkers::new(log, options, shared).run(shutdown).await;
    ended.map_err(|source| GeneratorError::Group { group, source })
}

#[async_trait]
impl GroupWork for Shared {
    /// Runs the slot with the number of the partition, once for each receiver, if there is one.
    async fn work(self: Arc<Self>, partition: Partition, stop: StopSignal) {
        self.dependencies.readiness.partition_gone(partition.0);
        let receivers = if partition.0 < self.config.slots { self.receivers.len() } else { 0 };
        let slots = join_all((0..receivers).map(|receiver| self.run_slot(receiver, partition.0)));
        tokio::select! {
            biased;
            () = stop.finish.cancelled() => {}
            _ = join(slots, self.follow_commits(partition)) => {}
        }
    }

    fn commits(&self) -> &Commits {
        &self.commits
    }

    fn joined(&self, joined: bool) {
        match joined {
            true => self.dependencies.readiness.ready(),
            false => self.dependencies.readiness.not_ready("not a member of the consumer group"),
        }
    }

    fn restarting(&self, partition: Partition, problem: String) {
        self.dependencies.readiness.partition(partition.0, "restarting", Some(problem));
    }

    fn lost(&self, partition: Partition) {
        self.status.forget(partition.0);
        for (index, receiver) in self.receivers.iter().enumerate() {
            self.restarts.forget(partition.0, index);
            self.metrics().forget(partition.0, &receiver.name);
        }
    }
}

impl Shared {
    /// Runs a slot for ever.
    pub(crate) async fn run_slot(self: &Arc<Self>, receiver: usize, slot: u32) {
        loop {
            let running = Slot::new(Arc::clone(self), receiver, slot).run();
            let target = &self.receivers[receiver].name;
            let stand_still = |problem: String| {
                let (pause, is_news) = self.restarts.failed(slot, receiver, &problem);
                if is_news {
                    error!(slot, target, error = problem, "metrics stand still, trying again");
                }
                pause
            };
            let pause = match caught(Box::pin(running)).await {
                Ok(Err(error)) if error.kind() == ErrorKind::Fenced => {
                    warn!(slot, target, reason = causes(&error), "going back to the newest checkpoint");
                    PAUSE_MIN
                }
                Ok(Err(error)) => {
                    self.metrics().retries.inc();
                    stand_still(causes(&error))
                }
                Err(panicked) => {
                    self.metrics().panics.inc();
                    stand_still(panicked.to_string())
                }
            };
            sleep(pause).await;
        }
    }

    /// Commits where a restart would begin to read the partition, whoever runs its slot.
    async fn follow_commits(&self, partition: Partition) {
        loop {
            sleep(COMMIT_EVERY).await;
            if let Some(offset) = self.restart_offset(partition).await {
                self.commits.note(partition, offset);
            }
        }
    }

    /// The first record that a restart would read for any receiver, but none that is older than the topic's retention;
    /// nothing if that is not known yet.
    async fn restart_offset(&self, partition: Partition) -> Option<Offset> {
        let now = self.dependencies.clock.now();
        let retention = nanos(self.topics.retention);
        let mut first = None;
        for receiver in &self.receivers {
            let checkpoints = self.checkpoints(receiver, partition.0 % self.config.slots);
            let newest = checkpoints.newest_tick().await.ok().flatten();
            let mut offset = newest.as_ref().and_then(|tick| tick.restart_offsets.get(&partition).copied());
            let expired = UnixNanos(now.0.saturating_sub(retention));
            if newest.is_none_or(|tick| tick.at < expired) {
                // The receiver is down for so long that its spans would fill the disk of the embedded log.
                let log = self.dependencies.log.as_ref();
                let oldest = first_since(log, &self.topics.spans, partition, expired).await.ok()?;
                offset = offset.max(Some(oldest));
            }
            let offset = offset?;
            first = Some(first.map_or(offset, |first: Offset| first.min(offset)));
        }
        first
    }
}
