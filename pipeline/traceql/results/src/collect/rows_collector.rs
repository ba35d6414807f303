//! Collects the first matching spans by the value of a column.

use std::collections::BinaryHeap;
use std::sync::Arc;

use arrow::datatypes::TimestampNanosecondType;
use vivace_model::schema::{SPAN_ID, START_TIME, TRACE_ID};
use vivace_proto::internal::{FoundRow, FoundRows, RowsKind};
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, Selector, Spans};
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::batch::{Batch, missing, numbers};
use super::needed_rows::NeededRows;
use crate::GroupLimit;
use crate::merge::{Rank, SpanRow, TopRows, rank_of};

#[derive(Debug)]
pub(super) struct RowsCollector {
    /// The first sorts the spans.
    columns: Vec<Attribute>,
    selectors: Arc<[Selector]>,
    top: TopRows,
}

impl RowsCollector {
    pub(super) fn new(kind: RowsKind, columns: &[Attribute], selectors: &Arc<[Selector]>) -> Self {
        Self { columns: columns.to_vec(), selectors: Arc::clone(selectors), top: TopRows::new(kind) }
    }

    /// Keeps the spans that may be among the first, so that nothing else is read of the others.
    pub(super) fn keep_first(&self, needed: &mut NeededRows, spans: &Spans<'_>) -> Result<(), EvalError> {
        // A span may have several values of other columns. Which of them has matched is known only later.
        let sorted_by = &self.columns[0];
        if !matches!(sorted_by.target, Target::Intrinsic(field) if !field.is_of_records()) {
            return Ok(());
        }

        let kind = self.top.kind();
        let values = spans.values(sorted_by)?;
        let starts = numbers::<TimestampNanosecondType>(spans.batch(), START_TIME)?;
        let rank =
            |row: &u32| rank_of(values.first(*row as usize), starts[*row as usize].cast_unsigned(), kind);

        let limit = kind.limit as usize;
        let mut first = BinaryHeap::new();
        let mut rows = Vec::new();
        for row in needed.numbers() {
            let rank = rank(row);
            if is_beyond(&first, limit, &rank) || !self.top.admits(&rank) {
                continue;
            }

            rows.push(*row);
            // The first spans may all be of one trace, so they do not bound the first traces.
            if !kind.one_per_trace {
                first.push(rank);
            }
            if first.len() > limit {
                first.pop();
            }
        }

        rows.retain(|row| !is_beyond(&first, limit, &rank(row)));
        needed.numbers = rows.into();
        Ok(())
    }

    pub(super) fn add(&mut self, batch: &Batch<'_>, memory: GroupLimit) -> Result<(), EvalError> {
        let matching = batch.matching(&self.selectors[0], self.columns.iter())?;
        let columns = self.columns.iter().map(|column| matching.values(column, Lists::Whole));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;

        for (row, start) in batch.starts()?.iter().map(|start| start.cast_unsigned()).enumerate() {
            if !self.top.admits(&rank_of(columns[0].first(row), start, self.top.kind())) {
                continue;
            }

            let values =
                columns.iter().map(|column| column.first(row).map_or(LabelKey::Nil, LabelKey::shortened));
            let span = SpanRow {
                trace_id: batch.trace_id(row).ok_or_else(|| missing(TRACE_ID))?.to_vec(),
                span_id: batch.span_id(row)?.ok_or_else(|| missing(SPAN_ID))?.to_vec(),
                start,
                values: values.collect(),
            };
            self.top.add(span, memory)?;
        }
        Ok(())
    }

    pub(super) const fn bytes(&self) -> usize {
        self.top.bytes()
    }

    pub(super) fn finish(self) -> FoundRows {
        FoundRows { rows: self.top.finish().into_iter().map(FoundRow::from).collect() }
    }
}

/// Spans that rank equal with the last are not, because their ids decide.
fn is_beyond<'a>(first: &BinaryHeap<Rank<'a>>, limit: usize, rank: &Rank<'a>) -> bool {
    first.len() == limit && first.peek().is_some_and(|last| rank > last)
}
