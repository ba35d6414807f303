//! Converts rows of a block back to OTLP.
//! Owns: building messages from columns, some of which a projection may have left out.
//! Does not own: names and types of columns (`schema`), which rows belong together, dropping duplicates (`combine`).
//! Guarantee: no value is lost or changed; spans keep the order of their rows within a group.

pub(crate) mod list_columns;
mod memory;
mod origins;
mod spans;
#[cfg(test)]
mod tests;
pub(crate) mod value_column;

use arrow::array::RecordBatch;
use hashbrown::HashMap;
use vivace_proto::otlp::trace::{Span, TracesData};

pub use self::memory::decoded_bytes;
use crate::ColumnError;
use crate::span_groups::{ScopeIndex, SpanGroups};

/// The span of each row, and its group in `groups`, which grows as needed.
fn to_spans(batch: &RecordBatch, groups: &mut SpanGroups) -> Result<Vec<(ScopeIndex, Span)>, ColumnError> {
    let places = origins::read(batch, groups)?;
    Ok(places.into_iter().zip(spans::read(batch)?).collect())
}

/// Converts all rows to one message, also from several blocks:
/// - Spans with equal resources and scopes are grouped.
/// - Attributes come in the order of columns, then of overflow lists.
/// - Resources, scopes and statuses are always present.
/// - All columns but the ids may be missing; unknown columns are ignored.
///
/// Takes some microseconds per span: call it on a blocking thread.
///
/// # Errors
/// [`ColumnError::Type`] or [`ColumnError::Value`] if the columns are not those of a block.
pub fn to_traces_data(batches: &[RecordBatch]) -> Result<TracesData, ColumnError> {
    let mut groups = SpanGroups::default();
    for batch in batches.iter().filter(|batch| batch.num_rows() > 0) {
        for (place, span) in to_spans(batch, &mut groups)? {
            groups.push(place, span);
        }
    }
    Ok(groups.into_traces_data())
}

/// The rows that equal an earlier row in ids, times, attributes, events, links, resource and scope.
///
/// # Errors
/// As [`to_traces_data`].
pub fn duplicate_rows(batch: &RecordBatch) -> Result<Vec<usize>, ColumnError> {
    let mut groups = SpanGroups::default();
    let spans = to_spans(batch, &mut groups)?;
    let mut distinct: HashMap<u64, Vec<usize>> = HashMap::new();
    let mut duplicates = Vec::new();
    for (row, (scope, span)) in spans.iter().enumerate() {
        let same =
            |&other: &usize| spans[other].0 == *scope && groups.equality.same_span(&spans[other].1, span);
        let same_hash = distinct.entry(groups.equality.hash_span(span)).or_default();
        if same_hash.iter().any(same) { duplicates.push(row) } else { same_hash.push(row) }
    }
    Ok(duplicates)
}
