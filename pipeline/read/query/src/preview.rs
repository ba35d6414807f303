//! EXPLAIN for any query: shows its plan, by running it without its scans.
//! Guarantee: a caller with a mask learns only what follows from its own request.

mod wording;

use std::sync::Arc;

use vivace_api::plan::{AccessPath, Obstacle, PathRead, Plan};

use crate::plan_report::{Amount, DryRun, Findings, Reason, Rejection};
use crate::{Caller, Engine};

impl Engine {
    /// The plan of what `query` asks of the engine for the caller that it gets. Its answers are empty or partial, and
    /// must not be used.
    ///
    /// Digests are read, as only they can tell what is left to scan. A step that depends on the results of a scan is
    /// not in the plan.
    pub async fn plan<E, F>(&self, caller: &Caller, query: impl FnOnce(Caller) -> F) -> Result<Plan, E>
    where
        F: Future<Output = Result<(), E>>,
    {
        let dry_run = Arc::new(DryRun::default());
        query(caller.for_dry_run(Arc::clone(&dry_run))).await?;

        let findings = dry_run.take_findings();
        let start = findings.start.unwrap_or_default();
        let asks_history = self.asks_remote(caller, start);

        let plan = if caller.is_masked() { plan_without_data(&findings) } else { plan_of(findings) };
        Ok(Plan { asks_history, ..plan })
    }
}

pub(crate) fn plan_of(findings: Findings) -> Plan {
    let mut rejections: Vec<_> = findings.usage.rejected_spans.iter().collect();
    rejections.sort_by(|(_, spans), (_, other_spans)| other_spans.total_cmp(spans));
    let main_rejection = rejections.first().map(|(rejection, _)| *rejection);

    // A sample reads the same blocks, so the limits on their size refuse it, too.
    let sample_helps = !findings.asks_for_sample && !findings.exceeds_size_limit;
    let obstacles =
        rejections.iter().map(|(rejection, spans)| obstacle(rejection, Some(**spans), sample_helps));

    Plan {
        summary: wording::summary(&findings, main_rejection),
        reads: findings.usage.reads.iter().map(|(path, amount)| path_read(*path, amount)).collect(),
        obstacles: obstacles.collect(),
        refusal: findings.refusal,
        asks_history: false,
    }
}

fn plan_without_data(findings: &Findings) -> Plan {
    let has_search = findings.start.is_some();
    if !has_search {
        return Plan { summary: wording::LOOKUP_WITHOUT_DATA.to_owned(), ..Plan::default() };
    }

    let mask = Rejection { path: AccessPath::Scan, reason: Reason::Mask };

    // Whether an index leaves much to scan depends on the data, so only rollups and calls are certain to be missed.
    let is_missed = |rejection: &&Rejection| {
        let is_certain =
            findings.must_scan || matches!(rejection.path, AccessPath::Rollups | AccessPath::Calls);
        is_certain && rejection.reason != Reason::Mask
    };
    let missed: Vec<_> = findings.unsuitable.iter().filter(is_missed).collect();
    let rejections = missed.iter().copied().chain([&mask]);

    Plan {
        summary: wording::summary_without_data(missed.first().copied()),
        obstacles: rejections.map(|rejection| obstacle(rejection, None, !findings.asks_for_sample)).collect(),
        ..Plan::default()
    }
}

fn path_read(path: AccessPath, amount: &Amount) -> PathRead {
    let unless_zero = |number: u64| (number > 0).then_some(number);
    PathRead {
        path,
        title: wording::title(path).to_owned(),
        jobs: amount.jobs,
        spans: unless_zero(amount.spans.round() as u64),
        blocks: unless_zero(amount.blocks),
        bytes: unless_zero(amount.bytes),
    }
}

fn obstacle(rejection: &Rejection, spans: Option<f64>, sample_helps: bool) -> Obstacle {
    Obstacle {
        path: rejection.path,
        reason: rejection.reason.code().to_owned(),
        spans: spans.map(|spans| spans.round() as u64),
        text: wording::reason_sentence(rejection),
        advice: wording::advice(rejection, sample_helps),
    }
}
