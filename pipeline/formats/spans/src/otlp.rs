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
use prost::Message;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::{Span, TracesData};
use xxhash_rust::xxh3::xxh3_128;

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

/// A hash of all that each row says, with its resource and scope. It is the same in any block, whichever attributes
/// have columns there.
///
/// # Errors
/// As [`to_traces_data`].
pub fn content_hashes(batch: &RecordBatch) -> Result<Vec<u128>, ColumnError> {
    let sort = |attributes: &mut [KeyValue]| attributes.sort_by(|left, right| left.key.cmp(&right.key));

    let mut groups = SpanGroups::default();
    let mut origins = HashMap::new();
    let mut hashes = Vec::with_capacity(batch.num_rows());
    for (scope, mut span) in to_spans(batch, &mut groups)? {
        let origin = origins.entry(scope).or_insert_with(|| {
            let mut origin = groups.without_spans(scope);
            origin.resource.iter_mut().for_each(|resource| sort(&mut resource.attributes));
            origin.scope_spans[0].scope.iter_mut().for_each(|scope| sort(&mut scope.attributes));
            xxh3_128(&origin.encode_to_vec())
        });

        sort(&mut span.attributes);
        span.events.iter_mut().for_each(|event| sort(&mut event.attributes));
        span.links.iter_mut().for_each(|link| sort(&mut link.attributes));
        hashes.push(xxh3_128(&span.encode_to_vec()) ^ *origin);
    }
    Ok(hashes)
}
