//! Completes the summaries of found traces with their fragments that did not match.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use vivace_model::IndirectSort;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundTrace, FoundTraces};
use vivace_traceql_evaluation::ScanPlan;
use vivace_traceql_results::merge_summary;

use crate::JobError;
use crate::search::Search;
use crate::search::evaluation::SearchedUnit;
use crate::search::scan_units::TraceIds;

impl Search<'_> {
    /// Adds the fragments that did not match to the summaries of found traces, as far as the job can see them.
    pub(in crate::search) async fn complete_summaries(
        &self,
        found: &mut FoundTraces,
        searched: Vec<SearchedUnit>,
    ) -> Result<(), JobError> {
        let mut ids: Vec<[u8; 16]> =
            found.traces.iter().filter_map(|trace| trace.trace_id.as_slice().try_into().ok()).collect();
        ids.sort_unstable();

        let sought = TraceIds::from(ids.as_slice());
        let units = self.units_that_may_have(searched, &sought).await?;
        let tasks = self.tasks_for_missing_traces(units, &sought).await?;
        if tasks.is_empty() {
            return Ok(());
        }

        let plan = Arc::new(ScanPlan::of_summaries(ids, self.plan.budget()));
        let evaluation = self.new_evaluation(&plan);
        let collector = evaluation.run(self.new_collector(&plan), tasks).await?;
        if let Found::Traces(fragments) = evaluation.finish(collector).await?.found {
            add_fragments(found, fragments.traces);
        }

        // An added fragment may have moved the start of its trace.
        found.traces.indirect_sort_by(|left, right| newest_first(left).cmp(&newest_first(right)));
        Ok(())
    }
}

fn add_fragments(found: &mut FoundTraces, fragments: Vec<FoundTrace>) {
    let mut by_id: HashMap<_, _> =
        found.traces.iter_mut().map(|trace| (trace.trace_id.clone(), trace)).collect();

    for fragment in fragments {
        let Some(trace) = by_id.get_mut(&fragment.trace_id) else { continue };
        let Some(added) = fragment.summary else { continue };

        let summary = trace.summary.get_or_insert_default();
        let start = summary.start;
        merge_summary(summary, added);

        // Results past the limit were cut by this start time, so keep it.
        if found.more {
            summary.start = start;
        }
    }
}

/// The key by which the traces of an answer are sorted.
fn newest_first(trace: &FoundTrace) -> impl Ord {
    let start = trace.summary.as_ref().map(|summary| summary.start);
    Reverse((start, &trace.trace_id))
}
