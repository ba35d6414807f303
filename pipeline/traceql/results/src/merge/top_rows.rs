//! The first spans by the value of a column: a top-k selection, in a job and among the results of all jobs.
//! Guarantee: the result does not depend on the order in which spans are added, nor on how often.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use vivace_proto::internal::{FoundRow, RowsKind};
use vivace_traceql_evaluation::{EvalError, LabelKey, Value};

use crate::GroupLimit;
use crate::sort_key::SortKey;

/// The place of a span. Among equal values, the newest comes first.
pub(crate) type Rank<'a> = (SortKey<'a>, Reverse<u64>);

/// The first spans so far.
#[derive(Debug)]
pub struct TopRows {
    kind: RowsKind,
    /// Up to twice the limit, so that they are seldom sorted.
    rows: Vec<SpanRow>,
    /// The number of rows at the beginning that are in order.
    sorted: usize,
    bytes: usize,
}

/// A span with the values of some columns.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpanRow {
    /// 16 bytes.
    pub trace_id: Vec<u8>,
    /// 8 bytes.
    pub span_id: Vec<u8>,
    /// Unix nanoseconds.
    pub start: u64,
    /// One for each column. The first sorts it.
    pub values: Vec<LabelKey>,
}

impl TopRows {
    /// No spans yet.
    #[must_use]
    pub const fn new(kind: RowsKind) -> Self {
        Self { kind, rows: Vec::new(), sorted: 0, bytes: 0 }
    }

    pub(crate) const fn kind(&self) -> RowsKind {
        self.kind
    }

    /// Whether a span of this rank may be among the first.
    pub(crate) fn admits(&self, rank: &Rank<'_>) -> bool {
        self.last().is_none_or(|last| *rank <= last.rank(self.kind))
    }

    /// Adds a span.
    ///
    /// # Errors
    /// [`EvalError::TooLarge`] if the rows exceed their memory.
    pub fn add(&mut self, row: SpanRow, memory: GroupLimit) -> Result<(), EvalError> {
        self.bytes += row.bytes();
        self.rows.push(row);

        if self.rows.len() >= 2 * self.kind.limit as usize {
            self.sort();
        }
        memory.check_rows(self.bytes)
    }

    /// Puts the rows in order, and drops repeated ones and those beyond the limit.
    pub fn sort(&mut self) {
        let kind = self.kind;
        self.rows.sort_by(|left, right| (left.rank(kind), left).cmp(&(right.rank(kind), right)));

        let mut seen = BTreeSet::new();
        self.rows.retain(|row| {
            // Zipkin's clients and servers share their span ids, so the start is a part of the identity.
            let span = (!kind.one_per_trace).then(|| (row.span_id.clone(), row.start));
            seen.len() < kind.limit as usize && seen.insert((row.trace_id.clone(), span))
        });

        self.sorted = self.rows.len();
        self.bytes = self.rows.iter().map(SpanRow::bytes).sum();
    }

    /// The last row, if there were as many as requested when they were last sorted.
    #[must_use]
    pub fn last(&self) -> Option<&SpanRow> {
        self.rows[..self.sorted].last().filter(|_| self.sorted >= self.kind.limit as usize)
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first spans, in order.
    #[must_use]
    pub fn finish(mut self) -> Vec<SpanRow> {
        self.sort();
        self.rows
    }
}

pub(crate) fn rank_of(value: Option<Value<'_>>, start: u64, kind: RowsKind) -> Rank<'_> {
    (SortKey::new(value, kind.ascending), Reverse(start))
}

impl SpanRow {
    fn rank(&self, kind: RowsKind) -> Rank<'_> {
        rank_of(self.values.first().and_then(LabelKey::value), self.start, kind)
    }

    fn bytes(&self) -> usize {
        let values: usize = self.values.iter().map(|value| size_of::<LabelKey>() + value.bytes()).sum();
        size_of::<Self>() + self.trace_id.len() + self.span_id.len() + values
    }
}

impl From<FoundRow> for SpanRow {
    fn from(FoundRow { trace_id, span_id, start, values }: FoundRow) -> Self {
        let values = values.into_iter().map(|value| LabelKey::of_message(Some(value))).collect();
        Self { trace_id, span_id, start, values }
    }
}

impl From<SpanRow> for FoundRow {
    fn from(SpanRow { trace_id, span_id, start, values }: SpanRow) -> Self {
        let values = values.iter().map(|value| value.message().unwrap_or_default()).collect();
        Self { trace_id, span_id, start, values }
    }
}
