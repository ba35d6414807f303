//! What queries read of an open block: scans for searches, and excerpts of a trace for lookups.
//! Owns: which rows they get. Does not own: how rows become a batch (`batch`).
//! Ingest waits while a query holds its lock. So a query finds its rows in one column before it reads the others.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, RecordBatch};
use vivace_model::scan::{Projection, TimeRange};
use vivace_model::{TraceId, UnixNanos, conventions, schema};
use vivace_proto::otlp::trace::status::StatusCode;

use super::OpenBlock;
use super::fixed::services;
use super::order::{places, sorted, traces};
use super::promote::BatchColumns;
use super::selection::{Place, Selection};
use crate::Excerpt;
use crate::excerpt::SERVICE_COLUMN;
use crate::nested_set::STRUCTURE_COLUMNS;

impl OpenBlock {
    /// The projected columns of the spans that start in `range`, sorted like a block; none if there are no such spans.
    /// Nested sets and root spans are computed over the full block.
    #[must_use]
    pub fn scan(&self, projection: &Projection, range: Option<&TimeRange>) -> Option<RecordBatch> {
        self.scan_rows(0..self.rows(), projection, range)
    }

    /// As [`Self::scan`], restricted to a range of rows in order of arrival. Other rows are ignored.
    ///
    /// # Panics
    /// If the range exceeds the block.
    #[must_use]
    pub fn scan_rows(
        &self,
        rows: Range<usize>,
        projection: &Projection,
        range: Option<&TimeRange>,
    ) -> Option<RecordBatch> {
        assert!(rows.end <= self.rows(), "rows {rows:?} of {}", self.rows());
        let (spans, all) = (&self.spans, rows.start as u32..rows.end as u32);
        let is_in_range =
            |row: &u32| range.is_none_or(|range| range.contains(&UnixNanos(spans.start[*row as usize])));
        let rows: Vec<u32> = all.clone().filter(is_in_range).collect();
        if rows.is_empty() {
            return None;
        }
        let (rows, places) = if !needs_places(projection) {
            (sorted(spans, rows), Vec::new())
        } else if rows.len() == all.len() {
            let rows = sorted(spans, rows);
            let places = places(spans, &rows);
            (rows, places)
        } else {
            // The place of a span also depends on the spans of its trace that start outside the range.
            let all = sorted(spans, all.collect());
            let in_range = traces(spans, &all).filter(|trace| trace.iter().any(is_in_range));
            let rows: Vec<u32> = in_range.flatten().copied().collect();
            let places = places(spans, &rows);
            rows.into_iter().zip(places).filter(|(row, _)| is_in_range(row)).unzip()
        };
        Some(self.projected(&rows, &places, projection))
    }

    fn projected(&self, rows: &[u32], places: &[Place], projection: &Projection) -> RecordBatch {
        let selection = Selection::new(self, rows, places);
        let columns = BatchColumns::choose(&selection, Some(projection), self.promote_rows_min());
        selection.batch(&columns).to_batch()
    }

    /// The spans of a trace as a batch of the block's schema, ordered by start; none if there are no spans.
    #[must_use]
    pub fn trace(&self, trace_id: &TraceId) -> Option<RecordBatch> {
        self.excerpt(0..self.rows(), trace_id, Excerpt::Full)
    }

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
        (!rows.is_empty()).then(|| match excerpt {
            Excerpt::Full | Excerpt::Span(_) | Excerpt::Matches(_) => self.all_columns(rows),
            Excerpt::Outline | Excerpt::Events { .. } => self.few_columns(&rows, excerpt),
        })
    }

    fn all_columns(&self, rows: Vec<u32>) -> RecordBatch {
        let rows = sorted(&self.spans, rows);
        let places = places(&self.spans, &rows);
        let selection = Selection::new(self, &rows, &places);
        selection.batch(&BatchColumns::choose(&selection, None, 1)).to_batch()
    }

    /// The fixed columns that the excerpt reads in full. An outline also gets the services and the attributes that
    /// describe spans. Of links it only gets whether there are any.
    fn few_columns(&self, rows: &[u32], excerpt: Excerpt) -> RecordBatch {
        let (selection, fields) = (Selection::new(self, rows, &[]), schema::fixed_fields());
        let names = fields.iter().map(|field| field.name().as_str()).filter(|name| excerpt.reads(name, ""));
        let mut columns: Vec<_> = names.map(|name| (name, selection.fixed(name))).collect();
        let attributes;
        if excerpt == Excerpt::Outline {
            let keys =
                conventions::attribute_keys().map(|key| (schema::AttributeScope::Span, key.to_owned()));
            let projection = Projection { attributes: keys.collect(), ..Projection::default() };
            attributes = selection.batch(&BatchColumns::choose(&selection, Some(&projection), 1)).to_batch();
            let names = attributes.schema_ref().fields().iter().map(|field| field.name().as_str());
            columns.extend(names.zip(attributes.columns().iter().cloned()));
            columns.extend([
                (SERVICE_COLUMN, services(self, rows.iter().copied().map(Some))),
                (schema::EVENTS, self.events_for_outline(&selection)),
                (schema::LINKS, self.links.presence(&selection)),
            ]);
        }
        RecordBatch::try_from_iter(columns).expect("each has a value per row")
    }

    /// Only whether there are any, unless a span with events may have failed.
    fn events_for_outline(&self, selection: &Selection<'_>) -> ArrayRef {
        let presence = self.events.presence(selection);
        let spans = selection.gather(&self.spans.status_code).zip(selection.gather(&self.spans.kind));

        let may_tell_of_failure = spans.enumerate().any(|(row, (code, kind))| {
            let is_of_call = matches!(u8::try_from(kind), Ok(conventions::SERVER | conventions::CLIENT));
            presence.is_valid(row) && (is_of_call || code == StatusCode::Error as i32)
        });
        if may_tell_of_failure { selection.fixed(schema::EVENTS) } else { presence }
    }
}

fn needs_places(projection: &Projection) -> bool {
    STRUCTURE_COLUMNS.iter().any(|name| projection.fixed.contains(name))
}
