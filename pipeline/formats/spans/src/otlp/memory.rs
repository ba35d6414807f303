//! The memory that rows take once they are converted to OTLP, measured before they are.
//! Columns do not tell by their own size: rows share the strings of a dictionary, and arrays are still encoded.

use arrow::array::RecordBatch;
use hashbrown::HashSet;
use vivace_model::schema::{self, AttributeScope};
use vivace_otlp::decoded;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::{Event, Link};

use super::list_columns::{AttributeLists, add_item_bytes};
use super::value_column::{promoted, text};
use crate::ColumnError;

/// A span with its ids. It is in two lists while it is assigned to its scope.
const SPAN_BYTES: usize = 2 * size_of::<Span>() + 3 * decoded::of_string(16);
/// A link with its ids.
const LINK_BYTES: usize = size_of::<Link>() + 2 * decoded::of_string(16);

/// About the memory that [`to_traces_data`](super::to_traces_data) takes for each row.
///
/// # Errors
/// As that function.
pub fn decoded_bytes(batch: &RecordBatch) -> Result<Vec<usize>, ColumnError> {
    let mut rows = vec![SPAN_BYTES; batch.num_rows()];

    let mut columns: Vec<_> = promoted(batch, AttributeScope::Span)?;
    for name in [schema::NAME, schema::TRACE_STATE, schema::STATUS_MESSAGE] {
        columns.extend(text(batch, name)?.map(|column| ("", column)));
    }
    for (key, column) in columns {
        let attribute = size_of::<KeyValue>() + decoded::of_string(key.len());
        for row in column.rows() {
            rows[row] += attribute + decoded::of_string(column.text(row).map_or(0, str::len));
        }
    }

    for scope in AttributeScope::ALL {
        let Some(lists) = AttributeLists::of(batch, scope.overflow())? else { continue };
        // Spans share their resources and scopes.
        let mut seen = HashSet::new();
        for (row, bytes) in rows.iter_mut().enumerate() {
            *bytes += match scope {
                AttributeScope::Span => lists.decoded_bytes(row),
                AttributeScope::Resource | AttributeScope::Instrumentation => {
                    lists.new_large_bytes(row, &mut seen)
                }
            };
        }
    }

    add_item_bytes(batch, schema::EVENTS, size_of::<Event>(), &mut rows)?;
    add_item_bytes(batch, schema::LINKS, LINK_BYTES, &mut rows)?;
    Ok(rows)
}
