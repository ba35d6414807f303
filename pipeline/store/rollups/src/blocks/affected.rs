//! Finds the spans whose roles depend on late ones, by assigning roles once more without these. CPU-bound.

use vivace_block::merge_ranges;
use vivace_digest::DigestError;
use vivace_spans::assemble_trees;
use vivace_traceql_evaluation::{EvalError, Spans, with_roles};
use vivace_traceql_results::rollup::fingerprints;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use super::trees::Trees;

/// The rows that have another role or parent if the `late` ones, which ascend, are left out. `spans` has all roles.
pub(super) fn affected_rows(
    trees: &Trees<'_>,
    spans: &Spans<'_>,
    late: &[u32],
) -> Result<Vec<usize>, DigestError> {
    let mut traces = Vec::from_iter(late.iter().map(|row| trees.runs.trace_of(*row as usize)));
    traces.dedup();
    let rows = traces.into_iter().flat_map(|trace| trees.runs.rows_of(trace));
    let others =
        merge_ranges(rows.filter(|row| late.binary_search(&(*row as u32)).is_err()).map(|row| row..row + 1));
    if others.is_empty() {
        return Ok(Vec::new());
    }

    let (batch, runs, sources) = assemble_trees(&[(trees.batch, &others)]).map_err(DigestError::build)?;
    let batch = with_roles(&batch, &runs).map_err(DigestError::build)?;
    let without =
        roles_of(&Spans::new(&batch, &runs).with_limited_joins(true)).map_err(DigestError::build)?;
    let with = roles_of(spans).map_err(DigestError::build)?;

    let rows = sources.into_iter().map(|(_, row)| row).zip(without);
    Ok(rows.filter(|(row, without)| with[*row] != *without).map(|(row, _)| row).collect())
}

/// For each row, a fingerprint of what rollups take from its trace, except for its self time.
fn roles_of(spans: &Spans<'_>) -> Result<Vec<u64>, EvalError> {
    let dimensions = Vec::from_iter(
        Intrinsic::ROLES.map(Attribute::from).into_iter().chain([Attribute::parent_service()]),
    );
    fingerprints(spans, &spans.parent_rows()?, &dimensions)
}
