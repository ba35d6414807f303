//! The health of a store: one state each for reads, writes and deletes.
//! Owns: which errors mean that they are down, and probes while they are. Does not own: the requests of stages
//! (`monitored`), the consequences (`Dependency`).
//! Guarantee: a state follows the store also if no stage repeats its request. A healthy store gets no probes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, Result};
use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;
use vivace_model::metrics;
use vivace_runtime::Dependency;

use crate::explained::Explanation;
use crate::lasting_problem::cause;

/// The folder of files that only test the store.
pub const CHECK_FOLDER: &str = "store-check";
/// Everything works without the files of this folder, so its requests do not count. Their users report failures.
const OPTIONAL_FOLDER: &str = "digests";
/// Time from a failure to the probe. It is longer than the pauses of stages that repeat their request, as their own
/// requests prove more.
const PAUSE: Duration = Duration::from_secs(15);
/// Probes may succeed where stages fail, such as with rights for some folders only. Then the pause grows by this factor
/// up to this limit, so that the state stays down for long enough to be noticed.
const PAUSE_GROWTH: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_mins(15);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of looking whether a probe is due.
const TICK: Duration = Duration::from_secs(1);
/// A full disk still takes an empty file.
static PROBE_CONTENT: [u8; 4096] = [0; 4096];

/// The health of the store of a process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct StoreHealth {
    pub(crate) reads: Arc<OperationHealth>,
    pub(crate) writes: Arc<OperationHealth>,
    pub(crate) deletes: Arc<OperationHealth>,
}

metrics! {
    struct Metrics: "vivace_store_" {
        /// Whether reads, writes and deletes in object storage work (1) or not (0).
        operation_up: Family<[(&'static str, &'static str); 1], Gauge>,
    }
}

/// The health of one kind of request.
#[derive(Debug)]
pub(crate) struct OperationHealth {
    answers: Dependency,
    schedule: Mutex<ProbeSchedule>,
}

#[derive(Debug)]
struct ProbeSchedule {
    /// When a request last failed, or hung; none if one has succeeded since.
    since: Option<Instant>,
    /// Whether the store refused it, and no probe has failed since.
    is_refusal: bool,
    /// The top folder in which a request was refused. A success in another folder proves nothing.
    refused_in: Option<String>,
    pause: Duration,
}

impl ProbeSchedule {
    const NONE: Self = Self { since: None, is_refusal: false, refused_in: None, pause: PAUSE };
}

impl StoreHealth {
    /// Reports to `store`, and registers `vivace_store_operation_up`.
    #[must_use]
    pub fn new(store: &Dependency, registry: &mut Registry) -> Self {
        let gauges = Metrics::new(registry).operation_up;
        let [reads, writes, deletes] = ["read", "write", "delete"].map(|operation| {
            let answers = store.kind_with(operation, gauges.get_or_create_owned(&[("operation", operation)]));
            Arc::new(OperationHealth { answers, schedule: Mutex::new(ProbeSchedule::NONE) })
        });
        Self { reads, writes, deletes }
    }

    /// Probes `store`, which is not monitored, with each kind of request that is suspect. Runs until it is dropped.
    pub async fn probe(&self, store: &dyn ObjectStore) -> Infallible {
        // One name for all probes, so that files do not pile up while deletes fail.
        let path = &Path::from_iter([CHECK_FOLDER, "probe"]);
        let put = || store.put_opts(path, PROBE_CONTENT.as_slice().into(), PutMode::Create.into());
        loop {
            sleep(TICK).await;
            if self.reads.is_due() {
                self.reads.probe(store.get(path)).await;
            }
            let is_written = self.writes.is_due() && self.writes.probe(put()).await;
            if self.deletes.is_due() {
                // Some stores refuse only to delete what exists.
                if !is_written && let Err(error) = in_time(put()).await {
                    debug!(%error, "the probe of deletes has no new file");
                }
                self.deletes.probe(store.delete(path)).await;
            } else if is_written && let Err(error) = in_time(store.delete(path)).await {
                self.deletes.note(None, Some(&error));
            }
        }
    }
}

impl OperationHealth {
    /// Records how a request of a stage ended.
    pub(crate) fn note(&self, path: Option<&Path>, error: Option<&Error>) {
        // The runtime stops: that says nothing about the store.
        if matches!(error, Some(Error::JoinError { source }) if source.is_cancelled()) {
            return;
        }
        let folder = path.and_then(|path| path.as_ref().split('/').next());
        if folder == Some(OPTIONAL_FOLDER) {
            return;
        }
        let mut schedule = self.schedule.lock();
        if let Some(error) = error.filter(|error| is_failure(error)) {
            let is_refusal = self.failed(error);
            (schedule.since, schedule.is_refusal) = (Some(Instant::now()), is_refusal);
            schedule.refused_in = folder.filter(|_| is_refusal).map(str::to_owned);
        } else if schedule.refused_in.as_deref().is_none_or(|refused| Some(refused) == folder) {
            *schedule = ProbeSchedule::NONE;
            self.answers.answered();
        }
    }

    /// Records that a stage gave a request up after a long wait. A probe finds out whether the store is the cause.
    pub(crate) fn hung(&self) {
        self.schedule.lock().since.get_or_insert_with(Instant::now);
    }

    /// Reports a failure, and returns whether it is a refusal.
    fn failed(&self, error: &Error) -> bool {
        match cause(error) {
            None => self.answers.failed(error),
            Some(failed @ Explanation::Failed(_)) => self.answers.failed(failed),
            Some(refused) => {
                self.answers.refused(refused);
                return true;
            }
        }
        false
    }

    fn is_due(&self) -> bool {
        let schedule = self.schedule.lock();
        schedule.since.is_some_and(|since| since.elapsed() >= schedule.pause)
    }

    /// Returns whether the request worked.
    async fn probe<T>(&self, request: impl Future<Output = Result<T>>) -> bool {
        let failure = in_time(request).await.err().filter(is_failure);
        let mut schedule = self.schedule.lock();
        if let Some(error) = &failure {
            // Probes see the problem, so they will see its end.
            *schedule = ProbeSchedule { since: Some(Instant::now()), ..ProbeSchedule::NONE };
            self.failed(error);
        } else {
            schedule.since = None;
            // Nothing depends on the folder or the file if the store merely did not answer.
            schedule.pause =
                if schedule.is_refusal { (schedule.pause * PAUSE_GROWTH).min(PAUSE_MAX) } else { PAUSE };
            self.answers.answered();
        }
        failure.is_none()
    }
}

/// Whether the store failed. "Not found" and "already exists" are answers.
const fn is_failure(error: &Error) -> bool {
    matches!(
        error,
        Error::Generic { .. }
            | Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::JoinError { .. }
    )
}

async fn in_time<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| {
        let source = Explanation::Failed(format!("no answer within {PROBE_TIMEOUT:?}")).into();
        Error::Generic { store: "store", source }
    };
    timeout(PROBE_TIMEOUT, request).await.map_err(late)?
}

#[cfg(test)]
mod tests;
