//! The embedded log: durable, for one process, in its own folder.
//! Owns: the folder (protected by an exclusive lock), its topics, and the threads: one writer per topic, one for
//! housekeeping.
//! Does not own: the content of records. Guarantee: see the crate; an append is answered after the fdatasync of its
//! group.
//!
//! ```text
//! <dir>/lock
//! <dir>/<topic>/topic.json             number of partitions; older segments may be of fewer
//! <dir>/<topic>/groups.json            consumer groups and their commits
//! <dir>/<topic>/<20 digits>.log        segments of the topic's one journal, all partitions together
//! ```

mod audit;
mod disk;
mod fetch;
mod file_reader;
mod frame;
mod groups;
mod index;
mod keeper;
mod member;
mod queue;
mod reader;
mod recover;
mod repair;
mod scan;
mod segment;
mod segment_files;
#[cfg(test)]
mod tests;
mod topic;
mod writer;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use vivace_model::{Clock, Offset, OffsetRange, Partition, SystemClock};

pub use self::audit::find_damage;
use self::disk::{Disk, SystemDisk, storage};
pub use self::file_reader::FileReader;
use self::keeper::Signal;
use self::member::LocalMembership;
use self::queue::Queue;
use self::reader::LocalReader;
use self::recover::Recovered;
pub use self::segment_files::{SegmentFile, segment_files};
use self::topic::{FatalError, Topic, Topics, housekeep};
use self::writer::Writer;
use crate::config::topic_name_valid;
use crate::{LocalConfig, Log, LogError, Membership, Metrics, NewRecord, Reader, TopicSpec, TopicStatus};

/// The embedded log. Dropping it writes accepted records, stops its threads and unlocks the folder.
#[derive(Debug)]
pub struct LocalLog {
    // The last reference stops the threads; a task that creates a topic may keep one a little longer.
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    config: LocalConfig,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
    topics: Arc<Topics>,
    /// The topic whose records are deleted by age.
    expiring: Arc<OnceLock<String>>,
    /// Locked while a topic is created.
    creating: Mutex<()>,
    fatal: Arc<FatalError>,
    keeper: Arc<Signal>,
    writers: Mutex<Vec<JoinHandle<()>>>,
    keeping: Mutex<Option<JoinHandle<()>>>,
    /// Kept for its lock.
    _lock: File,
}

impl LocalLog {
    /// Opens the log in a folder, which is created if missing. Blocks while it reads the headers of all frames.
    ///
    /// # Errors
    /// [`LogError::InUse`] if another process has the folder, [`LogError::Storage`] if the disk fails,
    /// [`LogError::Corrupt`] if a segment is missing, or metadata is damaged beyond repair.
    pub fn open(dir: impl AsRef<Path>, config: LocalConfig, metrics: Metrics) -> Result<Arc<Self>, LogError> {
        Self::open_with(dir.as_ref(), config, metrics, Arc::new(SystemClock), Arc::new(SystemDisk))
    }

    /// Whether a process has the log in this folder open; `None` if there is no log. Nothing is created.
    ///
    /// # Errors
    /// [`LogError::Storage`].
    pub fn is_in_use(dir: &Path) -> Result<Option<bool>, LogError> {
        let failed = storage(format!("failed to look at the lock of {}", dir.display()));
        match File::open(dir.join("lock")).map(|file| file.try_lock_shared()) {
            Ok(Ok(())) => Ok(Some(false)),
            Ok(Err(TryLockError::WouldBlock)) => Ok(Some(true)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Ok(Err(TryLockError::Error(error))) | Err(error) => Err(failed(error)),
        }
    }

    /// Deletes the records of this topic after its retention, as Kafka does. Other topics lose no record by age, as
    /// it may not be stored yet. Only the first call counts.
    pub fn expire_by_age(&self, topic: &str) {
        self.inner.expiring.get_or_init(|| topic.to_owned());
    }

    fn open_with(
        dir: &Path,
        config: LocalConfig,
        metrics: Metrics,
        clock: Arc<dyn Clock>,
        disk: Arc<dyn Disk>,
    ) -> Result<Arc<Self>, LogError> {
        let action = || storage(format!("failed to open the log in {}", dir.display()));
        fs::create_dir_all(dir).map_err(action())?;
        let lock = lock(dir)?;
        let inner = Arc::new(Inner {
            dir: dir.to_owned(),
            config,
            disk,
            clock,
            metrics,
            topics: Arc::default(),
            expiring: Arc::default(),
            creating: Mutex::new(()),
            fatal: Arc::default(),
            keeper: Arc::default(),
            writers: Mutex::default(),
            keeping: Mutex::default(),
            _lock: lock,
        });
        for entry in fs::read_dir(dir).map_err(action())? {
            let entry = entry.map_err(action())?;
            let is_dir = entry.file_type().map_err(action())?.is_dir();
            if let (true, Some(name)) = (is_dir, entry.file_name().to_str())
                && let Some(recovered) = recover::open(&*inner.disk, &entry.path())?
            {
                inner.start(name, recovered)?;
            }
        }
        let (signal, topics) = (Arc::clone(&inner.keeper), Arc::clone(&inner.topics));
        let work = move |is_retry| housekeep(&topics, tokio::time::Instant::now(), is_retry);
        let keeping = spawn("log-keeper", move || keeper::run(&signal, work))?;
        *inner.keeping.lock() = Some(keeping);
        Ok(Arc::new(Self { inner }))
    }

    fn topic(&self, name: &str) -> Result<Arc<Topic>, LogError> {
        self.inner.topics.read().get(name).cloned().ok_or_else(|| LogError::TopicMissing(name.to_owned()))
    }

    /// Runs the housekeeping now.
    #[cfg(test)]
    fn keep(&self) {
        self.keep_at(tokio::time::Instant::now());
    }

    /// Runs the housekeeping as if it were that time.
    #[cfg(test)]
    fn keep_at(&self, now: tokio::time::Instant) {
        assert!(housekeep(&self.inner.topics, now, false));
    }
}

impl Inner {
    /// Starts the threads of an opened topic.
    fn start(&self, name: &str, recovered: Recovered) -> Result<(), LogError> {
        let Recovered { partitions, index, groups, file } = recovered;
        let last = index.last();
        let (sequence, length, next) = (last.sequence, last.length, last.ends());
        let dir = self.dir.join(name);
        let folder = File::open(&dir).map_err(storage(format!("failed to open {}", dir.display())))?;
        let topic = Arc::new(Topic {
            name: name.to_owned(),
            dir,
            folder,
            partitions,
            config: self.config.clone(),
            queue: Queue::new(self.config.queue_bytes_max.as_usize()),
            index: RwLock::new(index),
            groups,
            clock: Arc::clone(&self.clock),
            expiring: Arc::clone(&self.expiring),
            fatal: Arc::clone(&self.fatal),
            keeper: Arc::clone(&self.keeper),
            metrics: self.metrics.clone(),
            retention: Mutex::new(None),
            deleting: Mutex::new(()),
            news: (0..partitions).map(|_| Notify::new()).collect(),
        });
        let writer = Writer {
            topic: Arc::clone(&topic),
            disk: Arc::clone(&self.disk),
            file,
            sequence,
            length,
            next,
            staging: Vec::new(),
            is_roll_failing: false,
        };
        let ending = Ending(Arc::clone(&topic));
        let thread = spawn(&writer_name(name), move || {
            let _ending = ending;
            writer.run();
        })?;
        self.writers.lock().push(thread);
        self.topics.write().insert(name.to_owned(), topic);
        Ok(())
    }

    fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        self.fatal.check()?;
        let _creating = self.creating.lock();
        let found = self.topics.read().get(&spec.name).cloned();
        if let Some(topic) = found {
            return ensured(&topic, spec);
        }
        if !topic_name_valid(&spec.name) || spec.partitions == 0 {
            let action = format!("topic '{}' of {} partitions cannot be made", spec.name, spec.partitions);
            return Err(LogError::Storage { action, source: io::ErrorKind::InvalidInput.into() });
        }
        let dir = self.dir.join(&spec.name);
        recover::create(&*self.disk, &dir, spec.partitions)?;
        let recovered = recover::open(&*self.disk, &dir)?.expect("it was just made");
        self.start(&spec.name, recovered)?;
        let topic = self.topics.read().get(&spec.name).cloned().expect("it was just started");
        ensured(&topic, spec)
    }
}

impl Inner {
    /// Stops the writer of the topic, stores the new number of partitions and opens the topic again.
    fn grow_topic(&self, name: &str, partitions: u32) -> Result<(), LogError> {
        self.fatal.check()?;
        let _creating = self.creating.lock();
        let found = self.topics.read().get(name).cloned();
        let Some(topic) = found else { return Err(LogError::TopicMissing(name.to_owned())) };
        let actual = topic.partitions;
        if actual > partitions {
            return Err(LogError::TopicDiffers { topic: name.to_owned(), expected: partitions, actual });
        }
        if actual == partitions {
            return Ok(());
        }
        self.topics.write().remove(name);
        topic.queue.close();
        let mut writers = self.writers.lock();
        if let Some(index) =
            writers.iter().position(|writer| writer.thread().name() == Some(&writer_name(name)))
        {
            // A writer that panicked has reported it and stopped the log.
            drop(writers.swap_remove(index).join());
        }
        drop(writers);
        self.fatal.check()?;
        topic.groups.save().map_err(storage(format!("failed to write the groups of topic {name}")))?;
        let dir = self.dir.join(name);
        recover::grow(&dir, partitions)?;
        let recovered = recover::open(&*self.disk, &dir)?.expect("it was a topic before");
        self.start(name, recovered)
    }
}

fn writer_name(topic: &str) -> String {
    format!("log {topic}")
}

fn ensured(topic: &Topic, spec: &TopicSpec) -> Result<(), LogError> {
    if topic.partitions != spec.partitions {
        let (expected, actual) = (spec.partitions, topic.partitions);
        return Err(LogError::TopicDiffers { topic: spec.name.clone(), expected, actual });
    }
    *topic.retention.lock() = Some(spec.retention);
    topic.keeper.work();
    Ok(())
}

impl Drop for Inner {
    fn drop(&mut self) {
        for topic in self.topics.read().values() {
            topic.queue.close();
        }
        for writer in self.writers.lock().drain(..) {
            // A writer's panic was logged already.
            drop(writer.join());
        }
        self.keeper.stop();
        if let Some(keeping) = self.keeping.lock().take() {
            drop(keeping.join());
        }
        // Fail readers that outlive the log instead of blocking them forever.
        self.fatal.set("it was closed".into());
        for topic in self.topics.read().values() {
            topic.wake_all();
        }
    }
}

/// Fails the waiting appends of a writer that has stopped.
struct Ending(Arc<Topic>);

impl Drop for Ending {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fatal.set(format!("the writer of topic {} panicked", self.0.name));
        }
        self.0.queue.abandon();
        self.0.wake_all();
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, LogError> {
    let thread = thread::Builder::new().name(name.to_owned()).spawn(run);
    thread.map_err(storage("failed to start a thread"))
}

/// Locks the folder for this process.
fn lock(dir: &Path) -> Result<File, LogError> {
    let action = format!("failed to lock {}", dir.display());
    let open = File::options().create(true).truncate(false).write(true).open(dir.join("lock"));
    let file = open.map_err(storage(action.clone()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(LogError::InUse(dir.to_owned())),
        Err(TryLockError::Error(source)) => Err(LogError::Storage { action, source }),
    }
}

#[async_trait]
impl Log for LocalLog {
    fn record_limit(&self, _topic: &str) -> Option<crate::RecordLimit> {
        let config = &self.inner.config;
        let variable = match config.record_bytes_max {
            Some(_) => "VIVACE_LOG_RECORD_BYTES_MAX",
            None => "VIVACE_LOG_QUEUE_BYTES_MAX",
        };
        Some(crate::RecordLimit::of_setting(config.largest_record(), variable))
    }

    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        let (inner, spec) = (Arc::clone(&self.inner), spec.clone());
        blocking(move || inner.ensure_topic(&spec)).await
    }

    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError> {
        let (inner, topic) = (Arc::clone(&self.inner), topic.to_owned());
        blocking(move || inner.grow_topic(&topic, partitions)).await
    }

    async fn describe(&self, topic: &str) -> Result<TopicStatus, LogError> {
        let topic = self.topic(topic)?;
        blocking(move || {
            topic.has_folder();
            topic.fatal.check()?;
            Ok(TopicStatus { partitions: topic.partitions, unwritable: 0 })
        })
        .await
    }

    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        self.topic(topic)?.append(records).await
    }

    async fn close_segment(&self, topic: &str) -> Result<Vec<Offset>, LogError> {
        self.topic(topic)?.close_segment().await
    }

    async fn delete_before(&self, topic: &str, ends: &[Offset]) -> Result<(), LogError> {
        let topic = self.topic(topic)?;
        let ends = ends.to_vec();
        blocking(move || topic.delete_before(&ends)).await
    }

    async fn watermarks(&self, topic: &str, partition: Partition) -> Result<OffsetRange, LogError> {
        self.topic(topic)?.watermarks(partition)
    }

    async fn read(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        let topic = self.topic(topic)?;
        topic.check_partition(partition)?;
        Ok(Box::new(LocalReader::new(topic, partition, from)))
    }

    async fn join(&self, topic: &str, group: &str) -> Result<Box<dyn Membership>, LogError> {
        self.inner.fatal.check()?;
        let (topic, group) = (self.topic(topic)?, group.to_owned());
        let membership = blocking(move || LocalMembership::join(topic, &group)).await?;
        Ok(Box::new(membership))
    }

    async fn committed(
        &self,
        topic: &str,
        group: &str,
        partition: Partition,
    ) -> Result<Option<Offset>, LogError> {
        self.inner.fatal.check()?;
        let topic = self.topic(topic)?;
        topic.check_partition(partition)?;
        Ok(topic.groups.committed(group, partition))
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, LogError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        // The runtime shuts down, and is about to drop this task. An error would be logged as a failure of the log.
        Err(source) if source.is_cancelled() => std::future::pending().await,
        Err(source) => Err(LogError::Unavailable {
            action: "work on the embedded log was stopped".into(),
            source: source.into(),
        }),
    }
}
