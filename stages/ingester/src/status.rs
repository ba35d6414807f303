//! Health of the ingester, for readiness probes and the status page.
//! Owns: the state of each partition, and since when work on it fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::mem::take;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;
use vivace_model::{Offset, Partition};
use vivace_runtime::ReadinessCheck;

/// Starting over for longer than this makes the ingester unready. A dependency that does not answer never does: others
/// would have no more luck, and senders are served meanwhile.
const STARTING_OVER_MAX: Duration = Duration::from_secs(30);

/// Health of the ingester.
#[derive(Debug)]
pub(crate) struct Status(Mutex<State>);

#[derive(Debug)]
struct State {
    joined: bool,
    shares_process: bool,
    partitions: BTreeMap<Partition, PartitionStatus>,
    readiness: ReadinessCheck,
}

#[derive(Clone, Debug)]
struct PartitionStatus {
    condition: Condition,
    /// Since when work restarts without listing a block, and the last error.
    panicking: Option<(Instant, String)>,
    /// Records quarantined since the partition was assigned, and the last of them.
    quarantined: Option<(u64, Offset)>,
}

#[derive(Clone, Debug)]
enum Condition {
    /// Reads the ledger; does not serve recent data yet.
    Starting,
    /// Ingests and serves.
    Serving,
    /// A dependency does not answer; work is retried.
    Retrying {
        since: Instant,
        /// The last failure.
        what: String,
        /// The kinds of failures since then.
        kinds: BTreeSet<String>,
    },
    /// Needs an operator.
    Refused(String),
}

/// A line for a status page.
impl fmt::Display for PartitionStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.condition {
            Condition::Starting => write!(f, "starting")?,
            Condition::Serving => write!(f, "serving")?,
            Condition::Retrying { what, .. } => write!(f, "retrying: {what}")?,
            Condition::Refused(reason) => write!(f, "refused: {reason}")?,
        }
        self.failures().try_for_each(|failure| write!(f, "; {failure}"))
    }
}

impl State {
    /// The reason why the ingester is not ready, if it is not.
    fn problem(&self) -> Option<String> {
        if !self.joined {
            return Some("not a member of the consumer group".into());
        }

        let problems = self.partitions.iter().map(|(partition, status)| status.problem(*partition));
        if self.shares_process && problems.clone().any(|problem| problem.is_none()) {
            return None;
        }
        problems.flatten().next()
    }

    /// Updates the partition in the detail of `/ready`.
    fn report(&self, partition: Partition) {
        let Some(status) = self.partitions.get(&partition) else { return };
        let (state, detail) = match &status.condition {
            Condition::Starting => ("starting", None),
            Condition::Serving => ("serving", None),
            Condition::Retrying { since, what, .. } => {
                ("retrying", Some(format!("for {} s: {what}", since.elapsed().as_secs())))
            }
            Condition::Refused(reason) => ("refused", Some(reason.clone())),
        };
        let detail = detail.into_iter().chain(status.failures()).collect::<Vec<_>>().join("; ");
        self.readiness.partition(partition.0, state, Some(detail).filter(|detail| !detail.is_empty()));
    }
}

impl PartitionStatus {
    /// Why the partition needs an operator, if it does.
    fn problem(&self, partition: Partition) -> Option<String> {
        match (&self.condition, &self.panicking) {
            (Condition::Refused(reason), _) => Some(format!("partition {partition}: {reason}")),
            (_, Some((since, what))) if since.elapsed() > STARTING_OVER_MAX => {
                Some(format!("partition {partition}, for {} s: {what}", since.elapsed().as_secs()))
            }
            (Condition::Starting | Condition::Serving | Condition::Retrying { .. }, _) => None,
        }
    }

    fn serve(&mut self, partition: Partition) {
        if let Condition::Retrying { since, .. } = &self.condition {
            let after = Duration::from_secs(since.elapsed().as_secs());
            info!(%partition, ?after, "partition recovered");
        }
        self.condition = Condition::Serving;
    }

    /// Failures to report besides the condition.
    fn failures(&self) -> impl Iterator<Item = String> {
        let panicking = self
            .panicking
            .as_ref()
            .map(|(since, what)| format!("starting over for {} s: {what}", since.elapsed().as_secs()));
        let quarantined = self
            .quarantined
            .map(|(records, last)| format!("{records} records quarantined, the last at offset {last}"));
        panicking.into_iter().chain(quarantined)
    }
}

impl Status {
    pub(crate) fn new(readiness: ReadinessCheck) -> Self {
        Self(Mutex::new(State {
            joined: false,
            shares_process: false,
            partitions: BTreeMap::new(),
            readiness,
        }))
    }

    /// The partitions of this ingester, each with a line about its condition.
    #[cfg(test)]
    pub(crate) fn partitions(&self) -> Vec<(Partition, String)> {
        self.0.lock().partitions.iter().map(|(partition, status)| (*partition, status.to_string())).collect()
    }

    /// How many partitions are retrying.
    pub(crate) fn retrying(&self) -> usize {
        let state = self.0.lock();
        let status = state.partitions.values();
        status.filter(|status| matches!(status.condition, Condition::Retrying { .. })).count()
    }

    pub(crate) fn share_process(&self) {
        self.update(|state| state.shares_process = true);
    }

    pub(crate) fn set_joined(&self, joined: bool) {
        self.update(|state| state.joined = joined);
    }

    pub(crate) fn starting(&self, partition: Partition) {
        self.update(|state| {
            let status =
                PartitionStatus { condition: Condition::Starting, panicking: None, quarantined: None };
            state.partitions.insert(partition, status);
            state.report(partition);
        });
    }

    pub(crate) fn serving(&self, partition: Partition) {
        self.change(partition, |status| status.serve(partition));
    }

    /// Blocks were listed: earlier failures are over.
    pub(crate) fn progress(&self, partition: Partition) {
        self.change(partition, |status| {
            status.serve(partition);
            status.panicking = None;
        });
    }

    /// Work has been running long enough without a restart.
    pub(crate) fn recovered(&self, partition: Partition) {
        self.change(partition, |status| status.panicking = None);
    }

    /// Work on the partition failed and restarts. The time of the first failure in a row is kept.
    pub(crate) fn panicked(&self, partition: Partition, what: String) {
        self.change(partition, |status| {
            let since = status.panicking.as_ref().map_or_else(Instant::now, |(since, _)| *since);
            status.panicking = Some((since, what));
        });
    }

    /// A record was quarantined.
    pub(crate) fn quarantined(&self, partition: Partition, offset: Offset) {
        self.change(partition, |status| {
            let before = status.quarantined.map_or(0, |(records, _)| records);
            status.quarantined = Some((before + 1, offset));
        });
    }

    /// Updates readiness, which depends on how long failures have lasted.
    pub(crate) fn look(&self) {
        self.update(|_| {});
    }

    pub(crate) fn refused(&self, partition: Partition, reason: String) {
        self.change(partition, |status| status.condition = Condition::Refused(reason));
    }

    /// Records a failure that is retried, and returns whether it is the first of its kind in a row. Called at each
    /// retry, so that readiness needs no timer.
    pub(crate) fn record_retry(&self, partition: Partition, kind: &str, error: &str) -> bool {
        let mut first = false;
        self.change(partition, |status| {
            let (since, mut kinds) = match &mut status.condition {
                Condition::Retrying { since, kinds, .. } => (*since, take(kinds)),
                Condition::Starting | Condition::Serving | Condition::Refused(_) => {
                    (Instant::now(), BTreeSet::new())
                }
            };
            first = kinds.insert(kind.to_owned());
            status.condition = Condition::Retrying { since, what: format!("{kind}: {error}"), kinds };
        });
        first
    }

    pub(crate) fn gone(&self, partition: Partition) {
        self.update(|state| {
            state.partitions.remove(&partition);
            state.readiness.partition_gone(partition.0);
        });
    }

    /// Ignores partitions that were revoked meanwhile.
    fn change(&self, partition: Partition, change: impl FnOnce(&mut PartitionStatus)) {
        self.update(|state| {
            if let Some(status) = state.partitions.get_mut(&partition) {
                change(status);
                state.report(partition);
            }
        });
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        match state.problem() {
            Some(problem) => state.readiness.not_ready(problem),
            None => state.readiness.ready(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_util::sync::CancellationToken;
    use vivace_runtime::Readiness;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_that_starts_over_again_and_again_makes_unready_until_it_gets_on() {
        let readiness = Readiness::new(CancellationToken::new());
        let status = Status::new(readiness.check("ingester"));
        status.set_joined(true);
        status.starting(Partition(3));
        for _ in 0..4 {
            assert_eq!(readiness.state(), Ok(()));
            status.serving(Partition(3));
            status.panicked(Partition(3), "panicked: no".into());
            tokio::time::sleep(STARTING_OVER_MAX / 3).await;
        }
        status.quarantined(Partition(3), Offset(6));
        status.quarantined(Partition(3), Offset(7));
        assert_eq!(
            readiness.state().unwrap_err().to_string(),
            "ingester: partition 3, for 40 s: panicked: no"
        );
        let line =
            "serving; starting over for 40 s: panicked: no; 2 records quarantined, the last at offset 7";
        assert_eq!(status.partitions(), [(Partition(3), line.to_owned())]);
        status.progress(Partition(3));
        assert_eq!(readiness.state(), Ok(()));
        assert_eq!(status.partitions()[0].1, "serving; 2 records quarantined, the last at offset 7");
    }

    #[test]
    fn a_shared_process_is_ready_while_any_partition_works() {
        let readiness = Readiness::new(CancellationToken::new());
        let status = Status::new(readiness.check("ingester"));
        status.set_joined(true);
        status.starting(Partition(0));
        status.starting(Partition(1));
        status.refused(Partition(1), "damaged".into());
        assert_eq!(readiness.state().unwrap_err().to_string(), "ingester: partition 1: damaged");

        status.share_process();
        assert_eq!(readiness.state(), Ok(()));
        assert_eq!(readiness.report().checks[0].partitions[1].state, "refused");

        status.refused(Partition(0), "damaged".into());
        assert_eq!(readiness.state().unwrap_err().to_string(), "ingester: partition 0: damaged");
    }

    #[tokio::test(start_paused = true)]
    async fn outages_of_dependencies_do_not_make_unready() {
        let readiness = Readiness::new(CancellationToken::new());
        let status = Status::new(readiness.check("ingester"));
        assert!(readiness.state().is_err());
        status.set_joined(true);
        status.starting(Partition(3));
        assert!(status.record_retry(Partition(3), "cannot upload", "no answer"));
        assert_eq!(readiness.state(), Ok(()));
        assert_eq!(readiness.report().checks[0].partitions[0].state, "retrying");
        tokio::time::sleep(STARTING_OVER_MAX + Duration::from_secs(1)).await;
        assert!(status.record_retry(Partition(3), "cannot append", "no answer"));
        assert!(!status.record_retry(Partition(3), "cannot upload", "refused"), "no news");
        let partition = readiness.report().checks[0].partitions[0].clone();
        assert_eq!(partition.detail.unwrap(), "for 31 s: cannot upload: refused");
        assert_eq!(readiness.state(), Ok(()));
        status.serving(Partition(3));
        assert_eq!(readiness.state(), Ok(()));
        status.refused(Partition(3), "topic was recreated?".into());
        assert!(readiness.state().is_err());
        status.gone(Partition(3));
        assert!(readiness.report().checks[0].partitions.is_empty());
        status.refused(Partition(3), "too late".into());
        assert_eq!(readiness.state(), Ok(()));
    }
}
