//! Searches single spans if a query needs full traces only to tell health checks, and no span of the job is a probe.
//! Guarantee: the result is that of full traces. A health check is brief, so its probe is among the job's spans.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use vivace_model::scan::{Condition, TimeRange, TraceShare};
use vivace_proto::internal::{SUBJOB_ROW_GROUPS, Subjob};
use vivace_traceql_evaluation::{ScanPlan, Spans, probe_condition};

use super::{Subset, TraceChoice};
use crate::JobError;
use crate::compute::{bytes_of, compute_over};
use crate::search::evaluation::Evaluation;
use crate::search::scan_units::ScanUnit;
use crate::search::{Search, SearchState};

/// The memory for each row of a unit while its dictionaries are read.
const DICTIONARY_ROW_BYTES: usize = 16;

impl Search<'_> {
    /// The plan for single spans, if the job searches all traces of these units, and none has a probe.
    pub(super) async fn plan_without_probes(
        &self,
        evaluation: &Evaluation,
        units: &[ScanUnit],
        share: TraceShare,
    ) -> Result<Option<&Arc<ScanPlan>>, JobError> {
        let has_all_traces = match &self.traces {
            TraceChoice::All => share == TraceShare::ALL && self.sample.is_none(),
            TraceChoice::Subset(subset) => subset.has_all_of(units) && self.sample.is_none(),
            _ => false,
        };
        let Some(plan) = self.without_health_checks.as_ref().filter(|_| has_all_traces) else {
            return Ok(None);
        };

        // Recent data comes last, because it has no dictionaries.
        let is_near = |unit: &&ScanUnit| self.near.as_ref().is_none_or(|near| unit.may_run_during(near));
        let near: Vec<_> = units.iter().rev().filter(is_near).cloned().collect();
        if near.iter().all(ScanUnit::is_recent) {
            return Ok(None);
        }

        let condition = probe_condition();
        let tests = stream::iter(near).map(|unit| may_have_probe(evaluation, unit, &condition));
        let has_probe = tests.buffered(evaluation.concurrent).try_any(future::ready).boxed().await?;
        Ok((!has_probe).then_some(plan))
    }

    /// Searches the units by that plan. If the job may be split, it leaves the row groups to subjobs.
    pub(super) async fn search_without_probes(
        &self,
        plan: &Arc<ScanPlan>,
        mut units: Vec<ScanUnit>,
    ) -> Result<SearchState, JobError> {
        if self.may_split && matches!(self.traces, TraceChoice::All) {
            *self.subjobs.lock() = subjobs(&units, plan.range());
            units.retain(ScanUnit::is_recent);
        }

        let evaluation = self.new_evaluation(plan);
        let collector = evaluation.run(self.new_collector(plan), self.tasks_for_single_spans(units)).await?;
        Ok(SearchState { evaluation, collector, recent: Vec::new() })
    }
}

async fn may_have_probe(
    evaluation: &Evaluation,
    unit: ScanUnit,
    condition: &Condition,
) -> Result<bool, JobError> {
    let ScanUnit::Recent(batch, runs) = unit else {
        let _permit = evaluation.permit(unit.rows() * DICTIONARY_ROW_BYTES).await?;
        return unit.may_match(condition).await;
    };

    let plan = Arc::clone(evaluation.plan());
    let bytes = bytes_of(&batch);
    let test = move || Ok(plan.has_health_checks(&Spans::new(&batch, &runs))?);
    compute_over(evaluation.plan().budget(), bytes, test).await
}

/// The row groups that the range cuts are apart, so that the others stay cached while it moves.
fn subjobs(units: &[ScanUnit], range: &TimeRange) -> Vec<Subjob> {
    let mut parts = BTreeMap::<_, (Subset, Vec<&ScanUnit>)>::new();
    for unit in units.iter().filter(|unit| unit.may_start_in(range)) {
        let Some((file, group)) = unit.row_group() else { continue };

        let key = (&file.path, group / SUBJOB_ROW_GROUPS, unit.lies_in(range));
        let (subset, members) = parts.entry(key).or_default();
        subset.row_groups.push(group as u32);
        members.push(unit);
    }

    parts.into_values().map(|(subset, members)| subset.into_subjob(members.into_iter())).collect()
}
