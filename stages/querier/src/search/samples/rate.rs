//! The part of the spans that a metrics query with the hint `sample` reads.
//! Guarantee: each span has the same chance to be read, and its margin holds, whatever trace ids look like.
//! Does not own: which traces of a unit are drawn (`evaluation::drawn_traces`).

use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::SampleRate;
use vivace_traceql_results::TraceWeights;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::search::evaluation::{UnitTask, drawn_traces, equal_part};
use crate::search::scan_units::ScanUnit;

/// The task for the sampled part of a unit; none if that is empty.
pub(crate) fn sampled_task(rate: Option<SampleRate>, task: UnitTask) -> Option<UnitTask> {
    let Some(rate) = rate else { return Some(task) };

    // Where row groups are skipped, each counts as one trace for the margin. Then any of its ranges will do.
    if rate.row_groups_one_in > 1 && !task.unit.is_recent() {
        let rows = sampled_rows(rate, &task.unit)?;
        return Some(UnitTask { rows: Some(rows), ..task });
    }
    Some(UnitTask { traces_one_in: Some(weight_of(rate)), ..task })
}

/// The task for whole traces of a row group, as far as it has them; none if the sample skips it.
pub(crate) fn sampled_fragments(rate: SampleRate, unit: ScanUnit) -> Option<UnitTask> {
    let traces_one_in = Some(rate.traces_one_in);
    is_read(rate, &unit).then(|| UnitTask { traces_one_in, prune: true, ..UnitTask::all_of(unit) })
}

/// Row groups are slices of time, so every M-th covers the time evenly.
fn is_read(rate: SampleRate, unit: &ScanUnit) -> bool {
    unit.row_group().is_some_and(|(file, group)| {
        let position = xxh3_64(file.path.as_bytes()).wrapping_add(group as u64);
        position.is_multiple_of(rate.row_groups_one_in.max(1).into())
    })
}

/// None if nothing is read of the row group.
fn sampled_rows(rate: SampleRate, unit: &ScanUnit) -> Option<Range<usize>> {
    let (file, group) = unit.row_group()?;
    let hash = xxh3_64_with_seed(file.path.as_bytes(), group as u64 + 1);
    let rows = equal_part(unit.rows(), rate.traces_one_in, hash);
    (is_read(rate, unit) && !rows.is_empty()).then_some(rows)
}

/// The sampled part of the ids of full traces.
pub(crate) fn sampled_traces(rate: SampleRate, ids: &[u128]) -> Vec<u128> {
    let as_bytes: Vec<_> = ids.iter().map(|id| id.to_be_bytes()).collect();
    let positions = drawn_traces(&as_bytes, weight_of(rate));
    positions.into_iter().map(|position| ids[position as usize]).collect()
}

/// Every trace that is read stands for as many as the rate leaves out, and for itself.
pub(crate) fn weights(rate: SampleRate) -> Arc<TraceWeights> {
    Arc::new(TraceWeights::new(weight_of(rate), Vec::new()))
}

fn weight_of(rate: SampleRate) -> u32 {
    u32::try_from(rate.one_in()).unwrap_or(u32::MAX)
}
