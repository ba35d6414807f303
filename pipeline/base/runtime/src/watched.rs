//! Hot reloading of a value from files, such as settings in YAML or certificates.
//! Owns: reading them, periodic reloads, handling of invalid files, and the versions of the last hour.
//! Does not own: what the values mean; their owner makes them of the file.
//! Guarantee: only validated values are used; if the file becomes invalid, the last valid value stays.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::error::Error;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use vivace_compute::causes;

use crate::ReadinessCheck;
use crate::text::decode_text;

/// Largest supported file.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Most versions to remember.
const VERSIONS_MAX: usize = 64;
/// How long replaced versions are remembered.
const RECENT: Duration = Duration::from_hours(1);

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum WatchedError {
    /// The file cannot be read.
    #[error("cannot read {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The file's content is invalid.
    #[error("{path}: {problem}")]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
}

impl WatchedError {
    pub(crate) fn content(path: &Path, problem: impl ToString) -> Self {
        Self::Content { path: path.to_owned(), problem: problem.to_string() }
    }

    /// The file.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Read { path, .. } | Self::Content { path, .. } => path,
        }
    }
}

/// A value from a file, or a fixed one. Cheap to clone; clones share it.
#[derive(Debug)]
pub struct Watched<T>(Arc<Inner<T>>);

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

#[derive(Debug)]
struct Inner<T> {
    source: Option<Source<T>>,
    /// Never empty; oldest first, with the time of loading.
    versions: RwLock<VecDeque<(Instant, Arc<T>)>>,
    reads: Counter,
    failures: Counter,
    wrong: Gauge,
    /// Whether there was a version from the source yet.
    loaded: AtomicBool,
    /// Held while a value is made and set. Otherwise, one that was made of older sources could replace a newer one.
    making: Mutex<()>,
    /// Shows why the newest version cannot be used.
    check: OnceLock<ReadinessCheck>,
    /// The same, as it was logged.
    problem: Mutex<Option<String>>,
}

/// Reads the files and makes a value from them.
type Load<T> = dyn Fn() -> Result<T, WatchedError> + Send + Sync;

struct Source<T> {
    /// The file that log lines name.
    path: PathBuf,
    load: Box<Load<T>>,
}

impl<T> fmt::Debug for Source<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("path", &self.path).finish_non_exhaustive()
    }
}

impl<T> Watched<T> {
    /// A value that never changes.
    #[must_use]
    pub fn fixed(value: T) -> Self {
        Self::new(None, value)
    }

    fn new(source: Option<Source<T>>, value: T) -> Self {
        let versions = RwLock::new([(Instant::now(), Arc::new(value))].into());
        let loaded = AtomicBool::new(source.is_some());
        Self(Arc::new(Inner {
            source,
            versions,
            reads: Counter::default(),
            failures: Counter::default(),
            wrong: Gauge::default(),
            loaded,
            making: Mutex::default(),
            check: OnceLock::new(),
            problem: Mutex::default(),
        }))
    }

    /// The current value.
    #[must_use]
    pub fn current(&self) -> Arc<T> {
        Arc::clone(&self.0.versions.read().back().expect("there is always a version").1)
    }

    /// All values that were current in the last hour.
    #[must_use]
    pub fn recent_versions(&self) -> Vec<Arc<T>> {
        self.0.versions.read().iter().map(|(_, value)| Arc::clone(value)).collect()
    }
}

impl<T: PartialEq> Watched<T> {
    /// Makes the value by `load`, which reads its files with [`read_file`]; log lines name `path`.
    ///
    /// # Errors
    /// What `load` returns.
    pub fn load(
        path: PathBuf,
        load: impl Fn() -> Result<T, WatchedError> + Send + Sync + 'static,
    ) -> Result<Self, WatchedError> {
        let value = load()?;
        Ok(Self::new(Some(Source { path, load: Box::new(load) }), value))
    }

    /// Shows in the report of readiness why the newest version cannot be used.
    pub fn report_to(&self, check: ReadinessCheck) {
        self.0.check.get_or_init(|| check);
    }

    /// Registers the numbers of reloads and failures, and whether the file is invalid, as `<name>_reads`,
    /// `<name>_failures` and `<name>_wrong`.
    pub fn register(&self, registry: &mut Registry, name: &str) {
        let help = "Reloads with new content";
        registry.register(format!("{name}_reads"), help, self.0.reads.clone());
        let help = "Reloads that failed";
        registry.register(format!("{name}_failures"), help, self.0.failures.clone());
        let help = "1 while the last reload has failed, and the previous version stays in use";
        registry.register(format!("{name}_wrong"), help, self.0.wrong.clone());
    }

    /// Checks the file in this interval, until shutdown.
    ///
    /// # Errors
    /// None: an invalid file is logged, and checked again.
    pub async fn follow(self, every: Duration, shutdown: CancellationToken) -> Result<(), Infallible> {
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Ok(()),
                () = tokio::time::sleep(every) => self.look(),
            }
        }
    }

    /// Checks the files now.
    pub fn look(&self) {
        let Some(source) = &self.0.source else { return };
        let _making = self.0.making.lock();
        match (source.load)() {
            Ok(value) => {
                if self.set(value) {
                    info!(path = %source.path.display(), "file reloaded");
                }
            }
            Err(problem) => self.keep(&problem),
        }
    }

    /// Sets what `make` returns, for a value that comes from elsewhere than from files. `make` gets the current value,
    /// and runs alone: a value that is made later is set later. Returns whether it is a new one.
    pub fn update(&self, make: impl FnOnce(&T) -> T) -> bool {
        let _making = self.0.making.lock();
        self.set(make(&self.current()))
    }

    fn set(&self, value: T) -> bool {
        self.0.wrong.set(0);
        self.0.loaded.store(true, Ordering::Relaxed);
        if let Some(problem) = self.0.problem.lock().take() {
            info!(problem, "solved: the newest version is in use");
        }
        if let Some(check) = self.0.check.get() {
            check.ready();
        }
        if *self.current() == value {
            return false;
        }
        self.0.reads.inc();
        let mut versions = self.0.versions.write();
        versions.push_back((Instant::now(), Arc::new(value)));
        // A version is dropped when the one after it has been current for long enough.
        while versions.len() > VERSIONS_MAX
            || versions.get(1).is_some_and(|(read, _)| read.elapsed() > RECENT)
        {
            versions.pop_front();
        }
        true
    }

    /// Keeps the value because its source does not answer. That says nothing about the newest version, and the
    /// [`Dependency`](crate::Dependency) of the source logs it.
    pub fn keep_unanswered(&self, problem: &(dyn Error + 'static)) {
        self.0.failures.inc();
        if let Some(check) = self.0.check.get() {
            check.not_ready(causes(problem));
        }
    }

    /// Keeps the value, and reports why the newest version cannot be used.
    pub fn keep(&self, problem: &(dyn Error + 'static)) {
        let problem = causes(problem);
        // Once, not at every check.
        if self.0.problem.lock().replace(problem.clone()).as_ref() != Some(&problem) {
            if self.0.loaded.load(Ordering::Relaxed) {
                error!(problem, "cannot reload, keeping the previous version");
            } else {
                error!(problem, "cannot load yet, trying again");
            }
        }
        self.0.failures.inc();
        self.0.wrong.set(1);
        if let Some(check) = self.0.check.get() {
            check.not_ready(problem);
        }
    }
}

/// The text of a file of at most 4 MiB.
///
/// # Errors
/// [`WatchedError`] if it cannot be read, is larger, or has an encoding that [`decode_text`] refuses.
pub fn read_file(path: &Path) -> Result<String, WatchedError> {
    let failed = |source| WatchedError::Read { path: path.to_owned(), source };
    let bytes = std::fs::metadata(path).map_err(failed)?.len();
    if bytes > FILE_BYTES_MAX {
        let problem = format!("it has {bytes} bytes, more than {FILE_BYTES_MAX}");
        return Err(WatchedError::content(path, problem));
    }

    let content = std::fs::read(path).map_err(failed)?;
    decode_text(&content).map_err(|error| WatchedError::content(path, error))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test ends by it")]

    use std::sync::atomic::AtomicU32;
    use std::sync::mpsc::{RecvTimeoutError, sync_channel};

    use super::*;
    use crate::{Readiness, from_yaml};

    #[derive(Debug, PartialEq, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Value {
        size: u32,
    }

    fn check(text: &str) -> Result<Value, String> {
        let value: Value = from_yaml(text).map_err(|error| error.to_string())?;
        if value.size < 100 { Ok(value) } else { Err("size must be below 100".into()) }
    }

    fn open(path: &Path) -> Result<Watched<Value>, WatchedError> {
        let file = path.to_owned();
        Watched::load(path.to_owned(), move || {
            check(&read_file(&file)?).map_err(|problem| WatchedError::Content { path: file.clone(), problem })
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_comes_into_force_and_a_wrong_one_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("values.yaml");
        std::fs::write(&path, "size: 1").unwrap();
        let watched = open(&path).unwrap();
        let readiness = Readiness::default();
        watched.report_to(readiness.dependency("values"));
        std::fs::write(&path, "size: 2").unwrap();
        watched.look();
        assert_eq!(watched.current().size, 2);
        for wrong in ["size: 200", "size: x", "other: 1", "size: [", "siz"] {
            std::fs::write(&path, wrong).unwrap();
            watched.look();
            assert_eq!((watched.current().size, watched.0.wrong.get()), (2, 1), "{wrong}");
            assert!(readiness.report().checks[0].detail.is_some());
            assert!(open(&path).is_err());
        }
        std::fs::remove_file(&path).unwrap();
        watched.look();
        assert_eq!(watched.current().size, 2);
        std::fs::write(&path, "size: 3").unwrap();
        watched.look();
        assert_eq!((watched.current().size, watched.0.wrong.get(), watched.0.reads.get()), (3, 0, 2));
        assert_eq!((watched.0.failures.get(), readiness.report().checks[0].ready), (6, true));
    }

    #[test]
    fn a_value_from_elsewhere_has_no_previous_version_before_it_is_set() {
        let watched = Watched::fixed(1);
        watched.keep(&std::io::Error::other("down"));
        assert!(!watched.0.loaded.load(Ordering::Relaxed));
        assert!(!watched.set(1), "the same as before");
        watched.keep(&std::io::Error::other("down"));
        assert!(watched.0.loaded.load(Ordering::Relaxed));
    }

    #[test]
    fn a_value_of_older_sources_never_replaces_a_newer_one() {
        let (watched, source) = (&Watched::fixed(0), &AtomicU32::new(1));
        std::thread::scope(|threads| {
            watched.update(|_| {
                let old = source.swap(2, Ordering::SeqCst);
                let (running, ended) = sync_channel::<()>(1);
                threads.spawn(move || {
                    watched.update(|_| source.load(Ordering::SeqCst));
                    drop(running);
                });
                // It has to wait for this one.
                assert_eq!(ended.recv_timeout(Duration::from_millis(50)), Err(RecvTimeoutError::Timeout));
                old
            });
        });
        assert_eq!(*watched.current(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn values_are_remembered_for_an_hour() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("values.yaml");
        let write = |size: u32| std::fs::write(&path, format!("size: {size}")).unwrap();
        write(1);
        let watched = open(&path).unwrap();
        let recent = || watched.recent_versions().iter().map(|value| value.size).collect::<Vec<_>>();
        tokio::time::sleep(Duration::from_secs(100)).await;
        write(2);
        watched.look();
        assert_eq!(recent(), [1, 2]);
        tokio::time::sleep(Duration::from_secs(60)).await;
        tokio::time::sleep(RECENT).await;
        write(3);
        watched.look();
        assert_eq!(recent(), [2, 3]);
    }
}
