//! One topic of the embedded log: the state that producers, readers, groups, writer and housekeeping share.
//! Owns: the index of readable records, waking readers, deleting segments. Does not own: writing, opening.
//! Guarantee: everything in the index is durable.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tracing::{debug, error, warn};
use vivace_model::{Clock, Offset, OffsetRange, Partition};

use super::disk::{is_gone, storage, sync_dir};
use super::frame::PendingFrame;
use super::groups::Groups;
use super::index::{Index, ReadPlan, Segment};
use super::keeper::Signal;
use super::queue::{Batch, Queue};
use super::segment;
use crate::{LocalConfig, LogError, Metrics, NewRecord, Retention};

/// A group is not abandoned before that, however short the retention is: consumers may wait for something else before
/// they join.
const GROUP_EMPTY_MIN: Duration = Duration::from_hours(1);

/// A segment takes records for one part in so many of the retention, like those of the topics on Kafka.
const SEGMENTS_PER_RETENTION: u32 = 8;

pub(super) type Topics = RwLock<BTreeMap<String, Arc<Topic>>>;

/// The fatal error of the log, shared by all topics.
#[derive(Debug, Default)]
pub(super) struct FatalError(OnceLock<String>);

impl FatalError {
    pub(super) fn set(&self, reason: String) {
        self.0.get_or_init(|| reason);
    }

    pub(super) fn check(&self) -> Result<(), LogError> {
        match self.0.get() {
            None => Ok(()),
            Some(reason) => Err(LogError::Storage {
                action: format!("the log has stopped and the process must be restarted: {reason}"),
                source: std::io::Error::other("no record is taken until then"),
            }),
        }
    }
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) dir: PathBuf,
    /// The folder as it was opened.
    pub(super) folder: File,
    pub(super) partitions: u32,
    pub(super) config: LocalConfig,
    pub(super) queue: Queue,
    pub(super) index: RwLock<Index>,
    pub(super) groups: Groups,
    pub(super) clock: Arc<dyn Clock>,
    /// The name of the log's topic whose records are deleted by age.
    pub(super) expiring: Arc<OnceLock<String>>,
    pub(super) fatal: Arc<FatalError>,
    pub(super) keeper: Arc<Signal>,
    pub(super) metrics: Metrics,
    /// The specification from the last [`crate::Log::ensure_topic`]; nothing is deleted before.
    pub(super) retention: Mutex<Option<Retention>>,
    /// Locked while segments are deleted, so that they go in order.
    pub(super) deleting: Mutex<()>,
    /// One per partition, notified when it has new records.
    pub(super) news: Vec<Notify>,
}

impl Topic {
    /// Whether the folder is still ours. Otherwise the log stops: another process may have made a new one there.
    pub(super) fn has_folder(&self) -> bool {
        let is_gone = is_gone(&self.folder, &self.dir);
        if is_gone {
            self.stop_without(&self.dir);
        }
        !is_gone
    }

    /// Stops the log, because one of its files is gone.
    pub(super) fn stop_without(&self, path: &Path) {
        self.fatal.0.get_or_init(|| {
            let reason = format!("{} was deleted or replaced", path.display());
            error!(topic = self.name, "{reason}; the log stops, and the process must be restarted");
            reason
        });
        self.wake_all();
    }

    pub(super) fn check_partition(&self, partition: Partition) -> Result<(), LogError> {
        if partition.0 < self.partitions {
            return Ok(());
        }
        Err(LogError::PartitionMissing { topic: self.name.clone(), partition })
    }

    pub(super) async fn append(&self, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        self.fatal.check()?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let mut pending = Vec::with_capacity(records.len());
        for record in records {
            self.check_partition(record.partition)?;
            pending.push(PendingFrame::new(record, self.config.largest_record().as_usize())?);
        }
        self.write(pending).await
    }

    /// Begins a new segment, unless the open one is empty, and returns its first offsets.
    pub(super) async fn close_segment(&self) -> Result<Vec<Offset>, LogError> {
        self.write(Vec::new()).await?;
        Ok(self.index.read().last().bases().map(Offset).collect())
    }

    async fn write(&self, records: Vec<PendingFrame>) -> Result<Vec<Offset>, LogError> {
        let bytes = records.iter().map(PendingFrame::frame_len).sum();
        let (answer, answered) = oneshot::channel();
        self.queue.push(Batch { records, bytes, answer })?;
        answered.await.map_err(|source| LogError::Unavailable {
            action: format!("the writer of topic {} has ended", self.name),
            source: source.into(),
        })?
    }

    pub(super) fn watermarks(&self, partition: Partition) -> Result<OffsetRange, LogError> {
        self.fatal.check()?;
        self.check_partition(partition)?;
        Ok(self.index.read().watermarks(partition))
    }

    /// Waits for records from an offset on, and returns their position.
    pub(super) async fn plan(
        &self,
        partition: Partition,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReadPlan, LogError> {
        loop {
            let mut news = pin!(self.news[partition.0 as usize].notified());
            news.as_mut().enable();
            self.fatal.check()?;
            {
                let index = self.index.read();
                self.check_range(partition, from, index.watermarks(partition))?;
                if let Some(plan) = index.plan(partition, from, bytes_max) {
                    return Ok(plan);
                }
            }
            news.await;
        }
    }

    fn check_range(
        &self,
        partition: Partition,
        offset: Offset,
        watermarks: OffsetRange,
    ) -> Result<(), LogError> {
        if watermarks.contains(offset) || offset == watermarks.end {
            return Ok(());
        }
        Err(self.out_of_range(partition, offset, watermarks))
    }

    pub(super) fn out_of_range(
        &self,
        partition: Partition,
        offset: Offset,
        watermarks: OffsetRange,
    ) -> LogError {
        LogError::OffsetOutOfRange { topic: self.name.clone(), partition, offset, watermarks }
    }

    /// Wakes all readers, for new records or because the log has stopped.
    pub(super) fn wake_all(&self) {
        for news in &self.news {
            news.notify_waiters();
        }
    }

    /// Stops keeping records for groups that have had no member for the topic's retention. On Kafka, these records
    /// would be deleted by then.
    pub(super) fn remove_abandoned_groups(&self, now: Instant) {
        let Some(Retention::Time(retention)) = *self.retention.lock() else { return };
        let empty_max = retention.max(GROUP_EMPTY_MIN);
        for group in self.groups.remove_abandoned(now, empty_max) {
            self.metrics.group_abandoned(&self.name);
            warn!(
                topic = self.name, group, after = ?empty_max,
                "consumer group had no member for too long, records are no longer kept for it"
            );
        }
    }

    fn expires_by_age(&self) -> bool {
        self.expiring.get() == Some(&self.name)
    }

    /// Whether the open segment should be closed because of its age.
    pub(super) fn is_due_to_roll(&self) -> bool {
        let Some(Retention::Time(retention)) = *self.retention.lock() else { return false };
        let index = self.index.read();

        // Segments are deleted in order. While an earlier one is still needed, a roll would only add a file.
        let could_be_deleted = self.expires_by_age() || !index.has_closed_segments();
        let age = index.last().oldest.map(|oldest| self.clock.now().since(oldest));
        could_be_deleted && age.is_some_and(|age| age >= segment_age_max(retention))
    }

    fn is_expired(&self, segment: &Segment, retention: Retention) -> bool {
        let Retention::Time(retention) = retention else { return false };
        self.expires_by_age()
            && segment.newest.is_none_or(|newest| self.clock.now().since(newest) >= retention)
    }

    /// Deletes unneeded segments. A segment is unneeded once every group has committed past it. Without groups, and if
    /// the topic is compacted, the newest segments of a fixed size are kept, unless they have expired.
    pub(super) fn truncate(&self) -> Result<(), LogError> {
        let Some(retention) = *self.retention.lock() else { return Ok(()) };
        let floors = match retention {
            Retention::Time(_) => self.groups.floors(),
            Retention::Compacted => None,
        };
        let bytes_max = self.config.unjoined_bytes_max.as_u64();
        self.delete_while(|index, oldest| match &floors {
            Some(floors) => oldest.is_below(floors),
            None => index.length() > bytes_max || self.is_expired(oldest, retention),
        })
    }

    /// Deletes the segments below `ends` that every group has committed.
    pub(super) fn delete_before(&self, ends: &[Offset]) -> Result<(), LogError> {
        self.fatal.check()?;
        let floors = self.groups.floors();
        self.groups.save().map_err(storage(format!("failed to write the groups of topic {}", self.name)))?;

        let mut ends: Vec<u64> = ends.iter().map(|end| end.0).collect();
        ends.resize(self.partitions as usize, 0);
        self.delete_while(|_, oldest| {
            oldest.is_below(&ends) && floors.as_ref().is_none_or(|floors| oldest.is_below(floors))
        })
    }

    /// Deletes closed segments, oldest first and each durably before the next, so that a crash never leaves a gap.
    fn delete_while(&self, may_go: impl Fn(&Index, &Segment) -> bool) -> Result<(), LogError> {
        let _deleting = self.deleting.lock();
        loop {
            let dropped = self.index.write().drop_oldest(&may_go);
            let Some(sequence) = dropped else { return Ok(()) };
            let path = segment::path(&self.dir, sequence);
            let action = || format!("failed to delete {}", path.display());
            fs::remove_file(&path).map_err(storage(action()))?;
            sync_dir(&self.dir).map_err(storage(action()))?;
            debug!(topic = self.name, sequence, "segment deleted");
        }
    }
}

pub(super) fn segment_age_max(retention: Duration) -> Duration {
    retention / SEGMENTS_PER_RETENTION
}

/// Does the housekeeping; returns false if something must be retried. A retry that fails is not logged again.
pub(super) fn housekeep(topics: &Topics, now: Instant, is_retry: bool) -> bool {
    let topics: Vec<_> = topics.read().values().cloned().collect();
    let mut done = true;
    for topic in topics.iter().filter(|topic| topic.has_folder()) {
        topic.remove_abandoned_groups(now);
        if let Err(error) = topic.groups.save() {
            if !is_retry {
                warn!(topic = topic.name, %error, "failed to save commits, trying again each second");
            }
            done = false;
        }
        if let Err(error) = topic.truncate() {
            warn!(topic = topic.name, error = &error as &dyn std::error::Error, "failed to truncate");
        }
        if topic.is_due_to_roll() {
            topic.queue.request_roll();
        }
    }
    done
}
