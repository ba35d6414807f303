//! Searches rows where they are read, so that only the ids of matches travel.

use arrow::array::RecordBatch;
use bytes::Bytes;
use prost::Message;
use vivace_proto::internal::{OutlineColumns, OutlineFragment};
use vivace_trace::find::{Match, Matcher, Needle};
use vivace_trace::shared_ids::id_number;

use crate::{ColumnError, to_traces_data};

/// One small `OutlineFragment`, or none if no row matches.
pub(super) fn encode(slice: RecordBatch, needle: &Needle) -> Result<Vec<Bytes>, ColumnError> {
    let spans = to_traces_data(&[slice])?;

    let mut columns = OutlineColumns::default();
    for span in Matcher::new(needle).spans(&spans.resource_spans) {
        let Match { start, id, kind } = Match::of(span);
        columns.ids.push(id);
        columns.parent_ids.push(id_number(&span.parent_span_id));
        columns.starts.push(start);
        columns.kinds.push(kind);
    }

    if columns.ids.is_empty() {
        return Ok(Vec::new());
    }
    Ok(vec![OutlineFragment { columns: Some(columns) }.encode_to_vec().into()])
}
