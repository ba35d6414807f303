//! What one process says about its own health: its checks of readiness, and the gauges that stand for a fault.
//! Does not own: asking for them (`sources`), the wording of problems (`problems`).

use std::time::Duration;

use serde::Deserialize;
use vivace_model::UnixNanos;
use vivace_runtime::ReadinessReport;

use super::samples::{self as metrics, Metric, Samples};

/// How long a process may take to start its stages and join their groups before that is a problem.
const START_MAX: Duration = Duration::from_mins(1);
/// What checks say during every start.
const STARTING: [&str; 2] = ["starting", "not a member of the consumer group"];

/// The name of the fault that stops retention until an operator acts, or the clock is corrected.
pub(super) const CLOCK: &str = "clock";
const CLOCK_SUSPECT: &str = "the machine's clock may be far ahead, so nothing is merged, expired or deleted. If the \
    clock is right, start once with VIVACE_COMPACTOR_CLOCK_TRUSTED=true";

/// A gauge that stands for a fault: the name of its check, its value during the fault, and what that means.
type FaultGauge = (Metric, &'static str, u64, &'static str);

/// No check reports a failing receiver of remote write, and a failing compaction hides the clock in its check.
const FAULT_GAUGES: [FaultGauge; 2] = [
    (metrics::CLOCK_SUSPECT, CLOCK, 1, CLOCK_SUSPECT),
    (metrics::REMOTE_WRITE_UP, "metrics-generator", 0, "a receiver of remote write takes no samples"),
];

/// The health of one process.
#[derive(Debug)]
pub(super) struct ProcessReport {
    /// How the settings name it; none for this process.
    pub(super) name: Option<String>,
    pub(super) phase: Phase,
    /// Whether it may run an ingester that does not have its partitions yet.
    pub(super) has_new_ingester: bool,
    pub(super) faults: Vec<Fault>,
}

/// Starting and stopping are no faults, because every rolling update has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Starting,
    Running,
    Stopping,
}

/// A check that fails, as a whole or for one partition.
#[derive(Debug)]
pub(super) struct Fault {
    /// The stage or dependency.
    pub(super) check: String,
    /// The number and the state of the partition.
    pub(super) partition: Option<(u32, String)>,
    pub(super) detail: String,
}

/// What is needed of the answer of `/ready?detail`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Checks {
    /// Present while the process shuts down.
    detail: Option<String>,
    checks: Vec<Check>,
}

#[derive(Debug, Deserialize)]
struct Check {
    name: String,
    detail: Option<String>,
    #[serde(default)]
    partitions: Vec<PartitionCheck>,
}

#[derive(Debug, Deserialize)]
struct PartitionCheck {
    partition: u32,
    state: String,
    detail: Option<String>,
}

impl ProcessReport {
    /// `samples` are those of this process alone.
    pub(super) fn new(name: Option<String>, checks: Checks, samples: &Samples, now: UnixNanos) -> Self {
        let started = samples.get(metrics::START_TIME, "").map(UnixNanos::from_secs);
        let is_new = started.is_some_and(|started| now.since(started) < START_MAX);

        let (waits, mut faults): (Vec<_>, Vec<_>) = checks
            .checks
            .into_iter()
            .flat_map(Check::into_faults)
            .partition(|fault| STARTING.contains(&fault.detail.as_str()));

        let phase = if checks.detail.is_some() {
            Phase::Stopping
        } else if is_new && !waits.is_empty() {
            Phase::Starting
        } else {
            faults.extend(waits);
            Phase::Running
        };

        // A process has the metrics of its stages only once they have started.
        let has_new_ingester = phase == Phase::Starting || is_new && samples.has(metrics::INGESTER);

        add_gauge_faults(&mut faults, samples);
        Self { name, phase, has_new_ingester, faults }
    }
}

fn add_gauge_faults(faults: &mut Vec<Fault>, samples: &Samples) {
    for (gauge, check, faulty_value, detail) in FAULT_GAUGES {
        let is_faulty = samples.series(gauge).any(|(_, value)| value.min(1) == faulty_value);

        if is_faulty && !faults.iter().any(|fault| fault.check == check) {
            faults.push(Fault { check: check.to_owned(), partition: None, detail: detail.to_owned() });
        }
    }
}

impl Check {
    fn into_faults(self) -> Vec<Fault> {
        let Self { name, detail, partitions } = self;

        let mut faults = Vec::new();
        for part in partitions.into_iter().filter(|part| !part.has_only_quarantines()) {
            // A compactor waits only for its clock, which is no fault of a partition.
            let (check, partition) = match (name.as_str(), part.state.as_str()) {
                ("compactor", "waiting") => (CLOCK.to_owned(), None),
                _ => (name.clone(), Some((part.partition, part.state))),
            };
            faults.extend(part.detail.map(|detail| Fault { check, partition, detail }));
        }

        // A stage that is unready because of a partition repeats the reason of that partition.
        let detail = detail.filter(|detail| !faults.iter().any(|fault| detail.ends_with(&fault.detail)));
        faults.extend(detail.map(|detail| Fault { check: name, partition: None, detail }));
        faults
    }
}

impl PartitionCheck {
    /// An ingester names quarantined records even after their replay, so the status takes them from the ledger.
    fn has_only_quarantines(&self) -> bool {
        let words = self.detail.as_deref().and_then(|detail| detail.split_once(' '));
        words.is_some_and(|(_count, rest)| rest.starts_with("records quarantined"))
    }
}

impl From<ReadinessReport> for Checks {
    fn from(report: ReadinessReport) -> Self {
        let checks = report.checks.into_iter().map(|check| {
            let partitions = check.partitions.into_iter().map(|part| PartitionCheck {
                partition: part.partition,
                state: part.state.to_owned(),
                detail: part.detail,
            });
            Check {
                name: check.name.into_owned(),
                detail: check.detail.map(String::from),
                partitions: partitions.collect(),
            }
        });
        Self { detail: report.detail.map(str::to_owned), checks: checks.collect() }
    }
}
