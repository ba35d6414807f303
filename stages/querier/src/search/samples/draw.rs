//! Draws traces for a sample from some row groups. A second job reads their spans (`given_traces`).
//! Does not own: how many row groups are read, and which traces are in the sample (vivace-query).

use std::sync::Arc;

use vivace_model::IndirectSort;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DrawnTrace, DrawnTraces, RowGroupPicks, ScanBlock, SearchJobMetrics};

use crate::JobError;
use crate::compute::compute;
use crate::search::Search;
use crate::search::evaluation::{Evaluation, UnitTask, concurrently};
use crate::search::scan_units::{Block, ScanUnit};

/// A row group that traces are drawn from.
struct PickedUnit {
    unit: ScanUnit,
    /// The inverse of its chance to be picked.
    weight: f64,
}

impl Search<'_> {
    /// Draws traces from the picked row groups. Each is searched by itself, also if the query needs full traces.
    pub(crate) async fn draw(
        &self,
        blocks: Vec<ScanBlock>,
        picks: RowGroupPicks,
    ) -> Result<(Found, SearchJobMetrics), JobError> {
        let blocks = self.open_all(blocks).await?;
        let mut units: Vec<_> = blocks.iter().flat_map(Block::units).collect();
        units.retain(|unit| unit.may_start_in(self.plan.range()));
        units.indirect_sort_by_key(ScanUnit::latest_start);

        let state = self.begin();
        let evaluation = &state.evaluation;
        let draw = |picked| self.draw_from(evaluation, picked);
        let traces = concurrently(evaluation, pick(units, picks), draw).await?.concat();
        evaluation.reserve(size_of_val(traces.as_slice()))?;

        let (_, metrics) = self.results(state, &blocks).await?;
        Ok((Found::Drawn(DrawnTraces { traces }), metrics))
    }

    async fn draw_from(
        &self,
        evaluation: &Arc<Evaluation>,
        picked: PickedUnit,
    ) -> Result<Vec<DrawnTrace>, JobError> {
        let task = UnitTask { prune: true, ..UnitTask::all_of(picked.unit) };
        let collector = evaluation.run(self.new_collector(&self.plan), vec![task]).await?;

        let found = compute(self.plan.budget(), move || Ok(collector.finish())).await?;
        let Found::Drawn(DrawnTraces { mut traces }) = found else {
            return Err(JobError::Invalid("only a job that draws traces can pick row groups".into()));
        };

        for trace in &mut traces {
            trace.weight *= picked.weight;
        }
        Ok(traces)
    }
}

/// The units in which a pick falls. Picks are evenly spaced positions among the rows of all units, as fractions.
fn pick(units: Vec<ScanUnit>, picks: RowGroupPicks) -> Vec<PickedUnit> {
    let all_rows = units.iter().map(ScanUnit::rows).sum::<usize>() as f64;
    let picks_before = |row: usize| ((row as f64 / all_rows - picks.first) / picks.step).ceil();

    let mut picked = Vec::new();
    let mut start = 0;
    for unit in units {
        let end = start + unit.rows();
        if picks_before(start) < picks_before(end) {
            // A unit that is longer than a step is picked for certain.
            let weight = (picks.step * all_rows / unit.rows() as f64).max(1.0);
            picked.push(PickedUnit { unit, weight });
        }
        start = end;
    }
    picked
}
