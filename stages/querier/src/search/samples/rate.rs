//! The part of the spans that a metrics query with the hint `sample` reads.
//! Guarantee: each span has the same chance to be read, whatever trace ids look like.
//!
//! Rows are sorted by trace id, so a range of ids lies in few pages. A hash chooses one of several equal ranges.

use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::SampleRate;
use vivace_traceql::TraceWeights;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::search::evaluation::UnitTask;
use crate::search::scan_units::ScanUnit;

/// The task for the sampled part of a unit; none if that is empty.
pub(crate) fn sampled_task(rate: Option<SampleRate>, task: UnitTask) -> Option<UnitTask> {
    let Some(rate) = rate else { return Some(task) };

    match &task.unit {
        ScanUnit::Recent(_, runs) => {
            let traces = part(runs.len(), rate.one_in(), xxh3_64(runs.ids().first()?));
            let traces: Vec<_> = traces.map(|trace| trace as u32).collect();
            (!traces.is_empty()).then_some(UnitTask { traces: Some(traces), sparse: true, ..task })
        }
        ScanUnit::RowGroup(..) => {
            let rows = sampled_rows(rate, &task.unit)?;
            Some(UnitTask { rows: Some(rows), ..task })
        }
    }
}

/// None if nothing is read of the row group.
fn sampled_rows(rate: SampleRate, unit: &ScanUnit) -> Option<Range<usize>> {
    let (file, group) = unit.row_group()?;
    let path = file.path.as_bytes();
    let group = group as u64;

    // Row groups are slices of time, so every M-th covers the time evenly.
    let is_read = xxh3_64(path).wrapping_add(group).is_multiple_of(rate.row_groups_one_in.max(1).into());
    let rows = part(unit.rows(), rate.traces_one_in.into(), xxh3_64_with_seed(path, group + 1));
    (is_read && !rows.is_empty()).then_some(rows)
}

/// The sampled part of the ids of full traces.
pub(crate) fn sampled_traces(rate: SampleRate, ids: &[u128]) -> &[u128] {
    let Some(first) = ids.first() else { return ids };
    &ids[part(ids.len(), rate.one_in(), xxh3_64(&first.to_be_bytes()))]
}

/// Every trace that is read stands for as many as the rate leaves out, and for itself.
pub(crate) fn weights(rate: SampleRate) -> Arc<TraceWeights> {
    let weight = u32::try_from(rate.one_in()).unwrap_or(u32::MAX);
    Arc::new(TraceWeights::new(weight, Vec::new()))
}

/// One of the equal parts of `0..length`.
fn part(length: usize, parts: u64, hash: u64) -> Range<usize> {
    let parts = u128::from(parts.max(1));
    let border = |number: u128| (length as u128 * number / parts) as usize;
    let number = u128::from(hash) % parts;
    border(number)..border(number + 1)
}
