//! Readiness of the process, and the reasons if it is not ready.
//! Owns: the list of checks, the text for probes, and the detailed report.
//! Does not own: the result of a check; its owner sets it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::without_url_secrets;

/// The checks that must pass before the process gets work.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    checks: Arc<Mutex<Vec<Check>>>,
    draining: CancellationToken,
}

/// Why a process is not ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// The process is shutting down.
    #[error("shutting down")]
    Draining,
    /// Required checks fail. Each line has the name and the problem of one.
    #[error("{}", .0.join("\n"))]
    ChecksFail(Vec<String>),
}

#[derive(Debug)]
struct Check {
    name: Cow<'static, str>,
    /// Whether the process is not ready while it does not pass.
    required: bool,
    /// The reason why it fails; `None` if it passes.
    problem: Option<Cow<'static, str>>,
    partitions: BTreeMap<u32, PartitionReport>,
}

/// Whether a process is ready, and why not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "Readiness")]
pub struct ReadinessReport {
    /// Whether the process is ready.
    pub ready: bool,
    /// The reason, if it is none of the checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<&'static str>,
    /// The checks, in the order of the start.
    pub checks: Vec<CheckReport>,
}

/// The state of a stage or a dependency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "ReadinessCheck")]
pub struct CheckReport {
    /// The stage or dependency.
    pub name: Cow<'static, str>,
    /// Whether it passes.
    pub ready: bool,
    /// Whether the process is not ready while the check fails. Dependencies are only reported: a process that waits for
    /// one recovers by itself.
    pub required: bool,
    /// Why it does not pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<Cow<'static, str>>,
    /// The partitions of a stage, if it has any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<PartitionReport>,
}

/// The state of one partition of a stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "PartitionReadiness")]
pub struct PartitionReport {
    /// Its number.
    pub partition: u32,
    /// The state, in one word.
    pub state: &'static str,
    /// The problem, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl Readiness {
    /// Ready while all its checks pass and `draining` is not cancelled.
    #[must_use]
    pub fn new(draining: CancellationToken) -> Self {
        Self { checks: Arc::default(), draining }
    }

    /// Adds a check. It fails until its owner sets it.
    #[must_use]
    pub fn check(&self, name: impl Into<Cow<'static, str>>) -> ReadinessCheck {
        self.add(name.into(), true, Some("starting".into()))
    }

    /// Adds a dependency. It is only reported and does not affect readiness. It passes until its owner reports a
    /// problem.
    #[must_use]
    pub fn dependency(&self, name: impl Into<Cow<'static, str>>) -> ReadinessCheck {
        self.add(name.into(), false, None)
    }

    fn add(
        &self,
        name: Cow<'static, str>,
        required: bool,
        problem: Option<Cow<'static, str>>,
    ) -> ReadinessCheck {
        let mut checks = self.checks.lock();
        checks.push(Check { name, required, problem, partitions: BTreeMap::new() });
        ReadinessCheck { checks: Arc::clone(&self.checks), index: checks.len() - 1 }
    }

    /// Whether the process is ready.
    ///
    /// # Errors
    /// When the process is shutting down, or a required check fails.
    pub fn state(&self) -> Result<(), NotReady> {
        if self.draining.is_cancelled() {
            return Err(NotReady::Draining);
        }
        let checks = self.checks.lock();
        let problems: Vec<String> = checks
            .iter()
            .filter(|check| check.required)
            .filter_map(|check| check.problem.as_ref().map(|problem| format!("{}: {problem}", check.name)))
            .collect();
        if problems.is_empty() { Ok(()) } else { Err(NotReady::ChecksFail(problems)) }
    }

    /// The report of all checks.
    #[must_use]
    pub fn report(&self) -> ReadinessReport {
        let draining = self.draining.is_cancelled();
        let checks = self.checks.lock();
        ReadinessReport {
            ready: !draining && !checks.iter().any(|check| check.required && check.problem.is_some()),
            detail: draining.then_some("shutting down"),
            checks: checks.iter().map(Check::report).collect(),
        }
    }
}

impl Check {
    fn report(&self) -> CheckReport {
        CheckReport {
            name: self.name.clone(),
            ready: self.problem.is_none(),
            required: self.required,
            detail: self.problem.clone(),
            partitions: self.partitions.values().cloned().collect(),
        }
    }
}

/// Handle by which the owner of a check sets its result.
#[derive(Clone, Debug)]
pub struct ReadinessCheck {
    checks: Arc<Mutex<Vec<Check>>>,
    index: usize,
}

impl ReadinessCheck {
    /// Sets the check to passing.
    pub fn ready(&self) {
        self.checks.lock()[self.index].problem = None;
    }

    /// Sets the check to failing, with the reason.
    pub fn not_ready(&self, problem: impl Into<Cow<'static, str>>) {
        let problem = without_url_secrets(&problem.into()).into_owned();
        self.checks.lock()[self.index].problem = Some(problem.into());
    }

    /// Sets the state of a partition. It does not affect whether the check passes.
    pub fn partition(&self, partition: u32, state: &'static str, detail: Option<String>) {
        let detail = detail.map(|detail| without_url_secrets(&detail).into_owned());
        let report = PartitionReport { partition, state, detail };
        self.checks.lock()[self.index].partitions.insert(partition, report);
    }

    /// Removes a partition.
    pub fn partition_gone(&self, partition: u32) {
        self.checks.lock()[self.index].partitions.remove(&partition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_only_when_every_check_passes() {
        let readiness = Readiness::default();
        assert_eq!(readiness.state(), Ok(()));
        let (log, storage) = (readiness.check("log"), readiness.check("storage"));
        assert_eq!(readiness.state().unwrap_err().to_string(), "log: starting\nstorage: starting");
        log.ready();
        storage.not_ready("no such bucket");
        assert_eq!(readiness.state().unwrap_err().to_string(), "storage: no such bucket");
        storage.ready();
        assert_eq!(readiness.state(), Ok(()));
    }

    #[test]
    fn a_draining_process_is_not_ready() {
        let draining = CancellationToken::new();
        let readiness = Readiness::new(draining.clone());
        readiness.check("log").ready();
        draining.cancel();
        assert_eq!(readiness.state(), Err(NotReady::Draining));
        let report = readiness.report();
        assert_eq!((report.ready, report.detail), (false, Some("shutting down")));
    }

    #[test]
    fn a_report_says_what_is_wrong_with_whom() {
        let readiness = Readiness::default();
        let (ingester, store) = (readiness.check("ingester"), readiness.dependency("store"));
        ingester.ready();
        ingester.partition(3, "retrying", Some("cannot upload".into()));
        ingester.partition(1, "serving", None);
        ingester.partition(7, "serving", None);
        ingester.partition_gone(7);
        store.not_ready("no answer");
        assert_eq!(readiness.state(), Ok(()), "a dependency is only reported");
        let report = serde_json::to_value(readiness.report()).unwrap();
        let expected = serde_json::json!({ "ready": true, "checks": [
            { "name": "ingester", "ready": true, "required": true, "partitions": [
                { "partition": 1, "state": "serving" },
                { "partition": 3, "state": "retrying", "detail": "cannot upload" },
            ] },
            { "name": "store", "ready": false, "required": false, "detail": "no answer" },
        ] });
        assert_eq!(report, expected);
    }
}
