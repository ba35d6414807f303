//! The columns of a batch that show how its spans are related.

use arrow::array::{AsArray, FixedSizeBinaryArray, RecordBatch};
use arrow::datatypes::{Int32Type, Int64Type};
use vivace_digest::DigestError;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, KIND, NESTED_SET_PARENT, SPAN_ID};
use vivace_model::{UnixNanos, nanos};
use vivace_spans::numbers;
use vivace_traceql_evaluation::Spans;
use vivace_traceql_evaluation::joins::CLOSE_SLACK;
use vivace_traceql_syntax::ast::Kind;

use super::parts::starts_of;
use crate::provisional::SpanKey;
use crate::windows::Window;

pub(super) struct Trees<'a> {
    pub(super) batch: &'a RecordBatch,
    pub(super) runs: &'a TraceRuns,
    pub(super) parent_rows: Vec<Option<u32>>,
    span_ids: &'a FixedSizeBinaryArray,
    starts: &'a [i64],
    durations: &'a [i64],
    kinds: &'a [i32],
    nested_set_parents: &'a [i32],
}

impl<'a> Trees<'a> {
    pub(super) fn of(batch: &'a RecordBatch, runs: &'a TraceRuns) -> Result<Self, DigestError> {
        let span_ids = batch.column_by_name(SPAN_ID).and_then(|ids| ids.as_fixed_size_binary_opt());
        Ok(Self {
            batch,
            runs,
            parent_rows: Spans::new(batch, runs)
                .with_limited_joins(true)
                .parent_rows()
                .map_err(DigestError::build)?,
            span_ids: span_ids.ok_or_else(|| DigestError::build("spans come without their ids"))?,
            starts: starts_of(batch)?,
            durations: numbers::<Int64Type>(batch, DURATION_NANOS).map_err(DigestError::build)?,
            kinds: numbers::<Int32Type>(batch, KIND).map_err(DigestError::build)?,
            nested_set_parents: numbers::<Int32Type>(batch, NESTED_SET_PARENT).map_err(DigestError::build)?,
        })
    }

    pub(super) fn key(&self, row: usize) -> SpanKey {
        (self.runs.ids()[self.runs.trace_of(row)], self.span_ids.value(row).try_into().unwrap_or_default())
    }

    pub(super) const fn start(&self, row: usize) -> u64 {
        self.starts[row].cast_unsigned()
    }

    pub(super) const fn window(&self, row: usize) -> Window {
        Window::of(UnixNanos(self.start(row)))
    }

    pub(super) fn has_kind(&self, row: usize, kinds: &[Kind]) -> bool {
        kinds.iter().any(|kind| *kind as i32 == self.kinds[row])
    }

    pub(super) const fn is_root(&self, row: usize) -> bool {
        self.nested_set_parents[row] < 0
    }

    pub(super) fn is_orphan(&self, row: usize) -> bool {
        self.parent_rows[row].is_none() && !self.is_root(row)
    }

    /// Whether its own process has yet to send its parent. That of a server or a consumer may never come.
    pub(super) fn awaits_parent(&self, row: usize) -> bool {
        self.is_orphan(row) && !self.has_kind(row, &[Kind::Server, Kind::Consumer])
    }

    /// For each row, whether it has a child.
    pub(super) fn have_children(&self) -> Vec<bool> {
        let mut have_children = vec![false; self.parent_rows.len()];
        for parent in self.parent_rows.iter().flatten() {
            have_children[*parent as usize] = true;
        }
        have_children
    }

    pub(super) fn is_long(&self, row: usize) -> bool {
        self.durations[row] > nanos(CLOSE_SLACK).cast_signed()
    }

    /// The parent, if it is long and began earlier. A shorter one is within the context, or not joined closely.
    pub(super) fn long_parent(&self, row: usize) -> Option<usize> {
        let parent = self.parent_rows[row]? as usize;
        (self.is_long(parent) && self.start(parent) < self.start(row)).then_some(parent)
    }
}
