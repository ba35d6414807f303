//! Health of an external dependency of the process.
//! Owns: when it counts as down, and the log lines about that and about its recovery. Does not own: requests to it.
//! Guarantee: one line for each way in which it fails and one for the end, however many requests fail. An answer to
//! one kind of request does not hide that another kind fails.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tracing::{info, warn};
use vivace_compute::causes;

use crate::ReadinessCheck;

/// Failures in a row after which a dependency counts as down.
const FAILURES: u32 = 3;
/// A dependency also counts as down this long after the first of these failures.
const SILENCE: Duration = Duration::from_secs(5);

/// The health of a dependency. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Dependency(Arc<Inner>);

/// What all kinds of requests share.
#[derive(Debug)]
struct Shared {
    name: &'static str,
    check: ReadinessCheck,
    up: Gauge,
    /// Why each kind is down that is.
    problems: Mutex<BTreeMap<Option<&'static str>, String>>,
}

#[derive(Debug)]
struct Inner {
    shared: Arc<Shared>,
    kind: Option<&'static str>,
    up: Gauge,
    /// Whether the last request failed: the only check while everything works.
    failing: AtomicBool,
    failures: Mutex<Failures>,
}

#[derive(Debug, Default)]
struct Failures {
    count: u32,
    first: Option<Instant>,
    /// The ways in which it failed that are in the log.
    logged: Vec<&'static str>,
}

impl Dependency {
    /// Creates a healthy dependency. Registers `vivace_<metric>_up`; log lines use `name`.
    #[must_use]
    pub fn new(name: &'static str, metric: &str, check: ReadinessCheck, registry: &mut Registry) -> Self {
        let up = Gauge::default();
        up.set(1);
        let help = "Whether the last requests to this dependency were answered (1) or not (0)";
        registry.register(format!("vivace_{metric}_up"), help, up.clone());
        Self::healthy(
            Arc::new(Shared { name, check, up, problems: Mutex::default() }),
            None,
            Gauge::default(),
        )
    }

    /// Adds a kind of request with a state of its own; once per name. The dependency is down while any kind is. Only an
    /// answer of the same kind ends that.
    #[must_use]
    pub fn kind(&self, kind: &'static str) -> Self {
        self.kind_with(kind, Gauge::default())
    }

    /// As [`Self::kind`], with the gauge that shows its state.
    #[must_use]
    pub fn kind_with(&self, kind: &'static str, up: Gauge) -> Self {
        Self::healthy(Arc::clone(&self.0.shared), Some(kind), up)
    }

    fn healthy(shared: Arc<Shared>, kind: Option<&'static str>, up: Gauge) -> Self {
        up.set(1);
        Self(Arc::new(Inner {
            shared,
            kind,
            up,
            failing: AtomicBool::new(false),
            failures: Mutex::default(),
        }))
    }

    /// 1 while this kind of request is up, else 0.
    #[must_use]
    pub fn gauge(&self) -> Gauge {
        self.0.up.clone()
    }

    /// Whether the last request of this kind failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.0.failing.load(Ordering::Relaxed)
    }

    /// Records a response.
    pub fn answered(&self) {
        if !self.is_failing() {
            return;
        }
        let mut failures = self.0.failures.lock();
        self.0.failing.store(false, Ordering::Relaxed);
        let Failures { logged, .. } = std::mem::take(&mut *failures);
        if !logged.is_empty() {
            self.report(None);
            info!(requests = self.0.kind, "{} answers again", self.0.shared.name);
        }
    }

    /// Records a failed request.
    pub fn failed(&self, error: &(dyn Error + 'static)) {
        self.record(if is_disk_full(error) { "has a full disk" } else { "does not answer" }, error);
    }

    /// Records a request that was answered with a refusal.
    pub fn refused(&self, error: &(dyn Error + 'static)) {
        self.record("refuses requests", error);
    }

    fn record(&self, how: &'static str, error: &(dyn Error + 'static)) {
        let mut failures = self.0.failures.lock();
        self.0.failing.store(true, Ordering::Relaxed);
        failures.count += 1;
        let first = *failures.first.get_or_insert_with(Instant::now);
        if failures.count < FAILURES && first.elapsed() < SILENCE {
            return;
        }
        let name = self.0.shared.name;
        let text = causes(error);
        if !failures.logged.contains(&how) {
            failures.logged.push(how);
            warn!(requests = self.0.kind, error = text, "{name} {how}");
        }
        let kind = self.0.kind.map(|kind| format!(" ({kind} requests)")).unwrap_or_default();
        self.report(Some(format!("{name} {how}: {text}{kind}")));
    }

    /// Shows why this kind is down, or that it is up.
    fn report(&self, problem: Option<String>) {
        let Shared { check, up, problems, .. } = self.0.shared.as_ref();
        let mut problems = problems.lock();
        self.0.up.set(problem.is_none().into());
        match problem {
            Some(problem) => problems.insert(self.0.kind, problem),
            None => problems.remove(&self.0.kind),
        };
        up.set(problems.is_empty().into());
        if problems.is_empty() {
            check.ready();
        } else {
            check.not_ready(problems.values().map(String::as_str).collect::<Vec<_>>().join("; "));
        }
    }
}

/// Whether an error or one of its causes says that a volume, or the quota on it, is full.
#[must_use]
pub fn is_disk_full(error: &(dyn Error + 'static)) -> bool {
    successors(Some(error), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Readiness;

    fn down() -> io::Error {
        io::Error::other("connection refused")
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_said_when_it_lasts_and_ends_with_an_answer() {
        let readiness = Readiness::default();
        let check = readiness.dependency("store");
        let store = Dependency::new("object store", "store", check, &mut Registry::default());
        let detail = || readiness.report().checks[0].detail.clone();
        store.failed(&down());
        store.failed(&down());
        store.answered();
        store.failed(&down());
        assert_eq!((detail(), store.0.shared.up.get()), (None, 1), "others were answered");
        tokio::time::sleep(SILENCE).await;
        store.failed(&down());
        assert_eq!(detail().unwrap(), "object store does not answer: connection refused");
        assert_eq!(store.0.shared.up.get(), 0);
        store.answered();
        assert_eq!((detail(), store.0.shared.up.get()), (None, 1));
        (0..FAILURES).for_each(|_| store.failed(&down()));
        assert!(detail().is_some());
    }

    #[test]
    fn it_is_down_while_any_kind_is() {
        let readiness = Readiness::default();
        let store =
            Dependency::new("store", "store", readiness.dependency("store"), &mut Registry::default());
        let (reads, writes) = (store.kind("read"), store.kind("write"));
        let up = || [&store.0.shared.up, &reads.gauge(), &writes.gauge()].map(Gauge::get);
        for _ in 0..FAILURES {
            reads.failed(&down());
            writes.failed(&down());
        }
        reads.answered();
        assert_eq!(up(), [0, 1, 0]);
        let detail = readiness.report().checks[0].detail.clone().unwrap();
        assert_eq!(detail, "store does not answer: connection refused (write requests)");
        writes.answered();
        assert_eq!(up(), [1, 1, 1]);
    }

    #[test]
    fn a_full_disk_is_called_so() {
        let readiness = Readiness::default();
        let check = readiness.dependency("log");
        let log = Dependency::new("message log", "log", check, &mut Registry::default());
        let full = io::Error::other(Wrapped(io::Error::from(io::ErrorKind::StorageFull)));
        (0..FAILURES).for_each(|_| log.failed(&full));
        let detail = readiness.report().checks[0].detail.clone().unwrap();
        assert!(detail.starts_with("message log has a full disk: request failed: "), "{detail}");
    }

    #[test]
    fn a_refusal_is_said_also_during_an_outage() {
        let readiness = Readiness::default();
        let check = readiness.dependency("store");
        let store = Dependency::new("object store", "store", check, &mut Registry::default());
        (0..FAILURES).for_each(|_| store.failed(&down()));
        store.refused(&io::Error::other("no bucket"));
        assert_eq!(
            readiness.report().checks[0].detail.as_deref(),
            Some("object store refuses requests: no bucket")
        );
        store.failed(&down());
        assert_eq!(store.0.failures.lock().logged, ["does not answer", "refuses requests"], "each once");
    }

    #[derive(Debug, thiserror::Error)]
    #[error("request failed")]
    struct Wrapped(#[source] io::Error);
}
