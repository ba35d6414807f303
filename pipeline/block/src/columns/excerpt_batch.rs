//! The rows of a trace in an open block, with no more than an excerpt needs.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch, TimestampNanosecondArray};
use vivace_model::TraceId;

use super::OpenBlock;
use super::batch::{Selection, fixed_binary};
use super::dictionaries::StringSource;
use crate::excerpt::SERVICE_COLUMN;
use crate::{Excerpt, schema};

impl OpenBlock {
    /// What an excerpt needs of a trace's spans in a range of rows, which are in order of arrival; none if there are
    /// no such spans.
    ///
    /// # Panics
    /// If the range exceeds the block.
    #[must_use]
    pub fn excerpt(&self, rows: Range<usize>, trace_id: &TraceId, excerpt: Excerpt) -> Option<RecordBatch> {
        let ids = self.spans.trace_id[rows.clone()].iter().zip(rows.start as u32..);
        let mut rows: Vec<u32> =
            ids.filter(|(id, _)| *id == trace_id.as_bytes()).map(|(_, row)| row).collect();
        if let Excerpt::Span(id) = excerpt {
            rows.retain(|row| self.spans.span_id[*row as usize] == *id.as_bytes());
        }
        if rows.is_empty() {
            return None;
        }
        let selection = Selection::unmapped(&rows);
        let columns = match excerpt {
            Excerpt::Outline => self.outline_columns(&selection),
            Excerpt::Events { .. } => vec![
                (schema::TRACE_ID, fixed_binary(&selection.gather(&self.spans.trace_id), None)),
                (schema::EVENTS, self.events.to_array(&rows)),
            ],
            Excerpt::Full | Excerpt::Span(_) => {
                rows.sort_by_key(|&row| self.sort_key(row));
                let (tree, promotion) = (self.tree(&rows), self.promote(&rows, 1));
                return Some(self.batch(&Selection::new(&rows, self.rows()), &tree, &promotion, None));
            }
        };
        let starts = rows.iter().map(|&row| self.spans.start[row as usize] as i64);
        let common: [(&str, ArrayRef); 3] = [
            (schema::SPAN_ID, fixed_binary(&selection.gather(&self.spans.span_id), None)),
            (schema::START_TIME, Arc::new(TimestampNanosecondArray::from_iter_values(starts))),
            (schema::KIND, Arc::new(Int32Array::from(selection.gather(&self.spans.kind)))),
        ];
        Some(RecordBatch::try_from_iter(common.into_iter().chain(columns)).expect("each has a value per row"))
    }

    fn outline_columns(&self, selection: &Selection<'_>) -> Vec<(&'static str, ArrayRef)> {
        let (spans, rows) = (&self.spans, selection.rows);
        let parents = rows.iter().map(|&row| spans.parent_span_id[row as usize].unwrap_or_default());
        let durations = Int64Array::from_iter_values(rows.iter().map(|&row| spans.duration(row)));
        let names = rows.iter().map(|&row| spans.name[row as usize] as i32).collect();
        vec![
            (schema::PARENT_SPAN_ID, fixed_binary(&parents.collect::<Vec<_>>(), None)),
            (schema::DURATION_NANOS, Arc::new(durations)),
            (schema::NAME, StringSource::Growing(&self.names).column(names)),
            (schema::STATUS_CODE, Arc::new(Int32Array::from(selection.gather(&spans.status_code)))),
            (SERVICE_COLUMN, self.services(rows)),
            (schema::EVENTS, self.events.presence(rows)),
            (schema::LINKS, self.links.presence(rows)),
        ]
    }
}
