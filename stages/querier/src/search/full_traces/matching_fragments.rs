//! Finds the fragments of traces that have a row which may meet the filter condition.
//! Owns: whether reading the columns of the condition pays. Does not own: which units are read (`candidates`).

use std::sync::Arc;

use vivace_model::scan::Projection;
use vivace_traceql_evaluation::Spans;

use super::indexed_unit::IndexedUnit;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::{Evaluation, concurrently};

/// If more than one in N traces of a row group may match, the following units are not filtered.
const SELECTIVE_ONE_IN: usize = 4;

/// For each trace of each unit: whether a row may meet the condition. Each unit comes with whether any row may.
/// While `is_selective` is unknown, one row group is read before the others, and decides it.
pub(super) async fn matching(
    evaluation: &Evaluation,
    mut units: Vec<(IndexedUnit, bool)>,
    is_selective: &mut Option<bool>,
) -> Result<Vec<Vec<bool>>, JobError> {
    let condition_columns = evaluation.plan().condition_columns();
    let mut all = Vec::new();

    while !units.is_empty() {
        let sample = units.iter().position(|(indexed, may_match)| *may_match && !indexed.unit.is_recent());
        let count = match sample {
            Some(sample) if is_selective.is_none() => sample + 1,
            _ => units.len(),
        };

        // A filter that rules out few traces costs more than it saves.
        let columns = if *is_selective == Some(false) { None } else { condition_columns.as_ref() };
        let filter_unit = |(indexed, may_match): (IndexedUnit, bool)| async move {
            match columns {
                Some(columns) if may_match => filter(evaluation, indexed, columns).await,
                _ => Ok(vec![may_match; indexed.runs.len()]),
            }
        };
        let next = units.drain(..count).collect();
        let filtered = concurrently(evaluation, next, filter_unit).await?;

        if let Some(sample) = sample {
            *is_selective = Some(has_few_matches(&filtered[sample]));
        }
        all.extend(filtered);
    }
    Ok(all)
}

fn has_few_matches(matching: &[bool]) -> bool {
    let matches = matching.iter().filter(|matches| **matches).count();
    matches * SELECTIVE_ONE_IN <= matching.len()
}

/// For each trace of the unit: whether a row may meet the condition.
pub(super) async fn filter(
    evaluation: &Evaluation,
    indexed: IndexedUnit,
    columns: &Projection,
) -> Result<Vec<bool>, JobError> {
    let bytes = indexed.unit.read_bytes(columns, None).await?;
    let permit = evaluation.permit(bytes).await?;
    let batch = indexed.unit.read(columns, None, &permit).await?;

    let plan = Arc::clone(evaluation.plan());
    let runs = indexed.runs;
    let filter = move || {
        let _permit = permit;
        // The candidates come in the order of the unit's traces.
        let mut candidates = plan.candidates(&Spans::new(&batch, &runs))?.into_iter().peekable();
        Ok(runs.ids().iter().map(|id| candidates.next_if_eq(id).is_some()).collect())
    };
    compute(evaluation.plan().budget(), filter).await
}
