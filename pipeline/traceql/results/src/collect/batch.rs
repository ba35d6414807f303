//! The one batch that collectors see: the rows that they need, with the output columns.
//! Owns: late materialisation. It takes the columns that were read for the filter already, and computes what depends on
//! other spans of the trace from the filter batch, which has them.
//! Does not own: reading columns, which rows are needed (`needed_rows`).

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{ArrowPrimitiveType, Schema, TimestampNanosecondType};
use arrow::error::ArrowError;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{AttributeScope, SPAN_ID, START_TIME};
use vivace_model::{UnixNanos, WorkMeter};
use vivace_traceql_evaluation::{ColumnVector, EvalError, Filter, Lists, Selector, Spans, Value, Values};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Relative, Target, Visit};

use super::needed_rows::{NeededRows, SelectedTrace};

/// The spans that a collector adds. Its rows are numbered from 0, and have all properties that the plan names.
#[derive(Clone, Debug)]
pub struct Batch<'a> {
    columns: RecordBatch,
    /// The batch in which the spans were selected.
    filter_batch: Spans<'a>,
    rows: &'a NeededRows,
    meter: Option<&'a WorkMeter>,
    /// See [`Self::matching`].
    selector: Option<&'a Selector>,
    /// See [`Self::with_approximate_start`].
    approximate_start: Option<UnixNanos>,
    /// For each kind of [`Relative`]. All its labels share them.
    relative_rows: Arc<[OnceLock<RelativeRows>; 3]>,
}

/// For each row of a batch, the row of its parent or root in the filter batch.
pub(super) type RelativeRows = Arc<[Option<u32>]>;

/// A property of the parents or roots of a batch's spans.
pub(super) struct Relatives<'a> {
    pub(super) values: Values<'a>,
    /// They are rows of `values`.
    pub(super) rows: RelativeRows,
}

impl<'a> Batch<'a> {
    /// These rows of the filter batch, with the output columns of the plan. `read` has its `output_columns_to_read` of
    /// the rows; none if the filter batch has all. Nothing is copied if all rows are needed, and dictionaries never
    /// are.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn new(
        filter_batch: &Spans<'a>,
        rows: &'a NeededRows,
        output_columns: &Projection,
        read: Option<&RecordBatch>,
    ) -> Result<Self, EvalError> {
        let (filter, count) = (filter_batch.batch(), rows.numbers().len());
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        if let Some(read) = read {
            if read.num_rows() != count {
                return Err(EvalError::Batch(format!(
                    "{count} rows were expected, {} came",
                    read.num_rows()
                )));
            }
            (fields, columns) = (read.schema_ref().fields().to_vec(), read.columns().to_vec());
        }
        // Derived fields, which have their own names, are only in the filter batch.
        let is_taken = |name: &str| match read {
            _ if name.starts_with("span:") => true,
            Some(read) => output_columns.fixed.contains(name) && read.column_by_name(name).is_none(),
            None => has_column(output_columns, name),
        };
        let invalid = |error: ArrowError| EvalError::Batch(error.to_string());
        for (field, column) in filter.schema_ref().fields().iter().zip(filter.columns()) {
            if is_taken(field.name()) {
                fields.push(Arc::clone(field));
                columns.push(if count == filter.num_rows() {
                    Arc::clone(column)
                } else {
                    take(column, &rows.numbers, None).map_err(invalid)?
                });
            }
        }
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let columns = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options);
        let columns = columns.map_err(invalid)?;
        Ok(Self {
            columns,
            filter_batch: *filter_batch,
            rows,
            meter: None,
            selector: None,
            approximate_start: None,
            relative_rows: Arc::default(),
        })
    }

    /// The same batch, if it lacks its starts. Series count all its spans in the interval of this time, and take no
    /// exemplars of them: see [`ScanPlan::needs_starts`](vivace_traceql_evaluation::ScanPlan::needs_starts).
    #[must_use]
    pub fn with_approximate_start(self, approximate_start: Option<UnixNanos>) -> Self {
        Self { approximate_start, ..self }
    }

    /// None if the batch has the start of each span.
    pub(super) const fn approximate_start(&self) -> Option<UnixNanos> {
        self.approximate_start
    }

    /// The same batch; work on it fails when the meter is exhausted.
    pub(super) fn metered(&self, meter: &'a WorkMeter) -> Self {
        Self { filter_batch: self.filter_batch.metered(meter), meter: Some(meter), ..self.clone() }
    }

    /// See [`Spans::with_limited_joins`].
    pub(super) fn with_limited_joins(self, limits_joins: bool) -> Self {
        let filter_batch = self.filter_batch.with_limited_joins(limits_joins);
        Self { filter_batch, relative_rows: Arc::default(), ..self }
    }

    /// The same batch for reading these attributes. Where a span has several events, links or values, it keeps one that
    /// met the conditions of the selector.
    pub(super) fn matching<'b>(
        &self,
        selector: &'a Selector,
        attributes: impl Iterator<Item = &'b Attribute> + Clone,
    ) -> Result<Self, EvalError> {
        let matching =
            selector.matching_records(attributes, &self.filter_batch, self.rows.numbers(), &self.columns)?;
        Ok(Self {
            columns: matching.unwrap_or_else(|| self.columns.clone()),
            filter_batch: self.filter_batch.matching(selector),
            selector: Some(selector),
            relative_rows: Arc::clone(&self.relative_rows),
            ..*self
        })
    }

    /// Whether work may go on.
    pub(super) fn check(&self) -> Result<(), EvalError> {
        self.filter_batch.check()
    }

    /// Number of spans.
    pub(super) fn rows(&self) -> usize {
        self.columns.num_rows()
    }

    /// For each pipeline of the query, the rows that it selected, ascending.
    pub(super) fn selections(&self) -> impl ExactSizeIterator<Item = Cow<'_, [u32]>> {
        self.rows.selections()
    }

    /// The traces with their spansets, for a collector that needs [`NeededRows::of_traces`].
    pub(super) fn traces(&self) -> Vec<SelectedTrace<'a>> {
        self.rows.traces(self.filter_batch.runs())
    }

    /// The stored columns.
    pub(super) const fn columns(&self) -> &RecordBatch {
        &self.columns
    }

    /// When the spans start, in Unix nanoseconds.
    pub(super) fn starts(&self) -> Result<&[i64], EvalError> {
        numbers::<TimestampNanosecondType>(&self.columns, START_TIME)
    }

    /// The values of a property.
    pub(super) fn values(&self, attribute: &Attribute, lists: Lists) -> Result<Values<'_>, EvalError> {
        if !is_computed_from_trace(attribute) {
            return self.spans().with_lists(lists).values(attribute);
        }
        let mut values = self.filter_batch.with_lists(lists).values(attribute)?;
        if self.rows() < self.filter_batch.rows() {
            for vector in &mut values.vectors {
                let ColumnVector::Sparse(items) = vector else { return Err(mistyped(&attribute.written)) };
                take_items(items, self.rows.numbers());
            }
        }
        Ok(values)
    }

    /// A property of a relative as columns, which keep their dictionaries. None for a property of the span itself, and
    /// if some values are in no column.
    pub(super) fn relatives(&self, attribute: &Attribute) -> Result<Option<Relatives<'a>>, EvalError> {
        if attribute.is_own() {
            return Ok(None);
        }
        let own = attribute.own();
        let values = self.filter_batch.with_lists(Lists::Whole).values(&own)?;
        if values.vectors.iter().any(ColumnVector::is_sparse) {
            return Ok(None);
        }
        Ok(Some(Relatives { values, rows: self.relative_rows(attribute.of)? }))
    }

    fn relative_rows(&self, relative: Relative) -> Result<RelativeRows, EvalError> {
        let cached = &self.relative_rows[relative as usize];
        if let Some(known) = cached.get() {
            return Ok(Arc::clone(known));
        }

        let of_all_rows = self.filter_batch.relative_rows(relative)?;
        let of_needed_rows = || self.rows.numbers().iter().map(|row| of_all_rows[*row as usize]).collect();
        Ok(Arc::clone(cached.get_or_init(of_needed_rows)))
    }

    /// The rows for which an expression is true; `filter` is its compiled form.
    pub(super) fn matches(&self, expr: &FieldExpr, filter: &Filter) -> Result<BooleanBuffer, EvalError> {
        if !expr.attributes().any(Attribute::needs_trace) {
            return filter.matches(&self.spans());
        }
        let (of_all, rows) = (filter.matches(&self.filter_batch)?, self.rows.numbers());
        Ok(BooleanBuffer::collect_bool(rows.len(), |at| of_all.value(rows[at] as usize)))
    }

    /// The traces of the filter batch, if their ids were read.
    pub(super) const fn filter_runs(&self) -> Option<&'a TraceRuns> {
        self.filter_batch.known_runs()
    }

    /// None if the ids of traces were not read.
    pub(super) fn trace_id(&self, row: usize) -> Option<&[u8]> {
        let runs = self.filter_batch.known_runs()?;
        Some(&runs.ids()[runs.trace_of(self.filter_row(row) as usize)])
    }

    /// None if the ids of spans were not read.
    pub(super) fn span_id(&self, row: usize) -> Result<Option<&[u8]>, EvalError> {
        if let Some(ids) = self.spans().ids(SPAN_ID)? {
            return Ok(Some(ids.value(row)));
        }
        Ok(self.filter_batch.ids(SPAN_ID)?.map(|ids| ids.value(self.filter_row(row) as usize)))
    }

    /// The number by which more columns of a row can be read.
    pub(super) fn filter_row(&self, row: usize) -> u32 {
        self.rows.numbers()[row]
    }

    pub(super) fn spans(&self) -> Spans<'_> {
        let spans = Spans::without_traces(&self.columns);
        let spans = self.meter.map_or(spans, |meter| spans.metered(meter));
        self.selector.map_or(spans, |selector| spans.matching(selector))
    }
}

/// Whether no column has the property. The names of the root and the nested set need the trace, too, but are stored.
const fn is_computed_from_trace(attribute: &Attribute) -> bool {
    !attribute.is_own()
        || matches!(attribute.target, Target::Intrinsic(Intrinsic::ChildCount | Intrinsic::TraceDuration))
}

/// Keeps the values of these rows, and numbers them by their positions in `rows`. Both ascend.
fn take_items(items: &mut Vec<(u32, Value<'_>)>, rows: &[u32]) {
    let mut at = 0;
    items.retain_mut(|(row, _)| {
        while rows.get(at).is_some_and(|needed| needed < row) {
            at += 1;
        }
        let is_needed = rows.get(at) == Some(row);
        *row = at as u32;
        is_needed
    });
}

/// Whether the column of this name may have values of the projection.
fn has_column(projection: &Projection, name: &str) -> bool {
    let has_any = |scope| {
        projection.scopes.contains(&scope) || projection.attributes.iter().any(|(other, _)| *other == scope)
    };
    projection.fixed.contains(name)
        || AttributeScope::parse_column(name).is_some_and(|(scope, key)| projection.includes(scope, key))
        || AttributeScope::ALL.into_iter().any(|scope| scope.overflow() == name && has_any(scope))
}

/// A column that must be there, as the type that `cast` expects.
pub(super) fn column<'a, T>(
    batch: &'a RecordBatch,
    name: &str,
    cast: impl FnOnce(&'a ArrayRef) -> Option<T>,
) -> Result<T, EvalError> {
    cast(batch.column_by_name(name).ok_or_else(|| missing(name))?).ok_or_else(|| mistyped(name))
}

/// A column of numbers that must be there.
pub(super) fn numbers<'a, T: ArrowPrimitiveType>(
    batch: &'a RecordBatch,
    name: &str,
) -> Result<&'a [T::Native], EvalError> {
    Ok(column(batch, name, |column| column.as_primitive_opt::<T>())?.values())
}

pub(super) fn missing(name: &str) -> EvalError {
    EvalError::Batch(format!("there is no column {name}"))
}

pub(super) fn mistyped(name: &str) -> EvalError {
    EvalError::Batch(format!("column {name} has another type"))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Int32Type;
    use prost::Message;
    use vivace_model::schema::NAME;
    use vivace_model::{TenantId, WorkBudget, WorkEnd};
    use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};
    use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
    use vivace_traceql_evaluation::{ScanPlan, Selected};

    use super::*;
    use crate::Collector;

    const TRACE: [u8; 16] = [1; 16];

    /// A span that starts at its number; number 0 is no parent.
    fn span(id: u8, parent: u8) -> Span {
        let start = 1_700_000_000_000_000_000 + u64::from(id);
        Span {
            trace_id: TRACE.to_vec(),
            span_id: vec![id; 8],
            parent_span_id: if parent == 0 { Vec::new() } else { vec![parent; 8] },
            name: "span".into(),
            start_time_unix_nano: start,
            end_time_unix_nano: start,
            ..Span::default()
        }
    }

    fn batch(spans: &[Span]) -> RecordBatch {
        let scope_spans = vec![ScopeSpans { spans: spans.to_vec(), ..ScopeSpans::default() }];
        let resource_spans = vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }];
        let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
        let appended =
            block.append(&TracesData { resource_spans }.encode_to_vec(), &mut DuplicateFilter::new(1));
        assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
        block.seal().batches().remove(0)
    }

    fn runs(batch: &RecordBatch) -> TraceRuns {
        TraceRuns::new(&vec![TRACE; batch.num_rows()])
    }

    fn rows(rows: &[u32]) -> NeededRows {
        NeededRows::of_spans(vec![Selected { rows: rows.to_vec(), spansets: Vec::new() }])
    }

    #[test]
    fn only_output_columns_are_taken_and_no_more_is_copied_than_needed() {
        let stored = batch(&[span(1, 0), span(2, 1), span(3, 1)]);
        let (runs, names) = (runs(&stored), stored.column_by_name(NAME).unwrap());
        let (filter, output) =
            (Spans::new(&stored, &runs), Projection { fixed: [NAME].into(), ..Projection::default() });
        let (all, some) = (rows(&[0, 1, 2]), rows(&[0, 2]));
        let batch = Batch::new(&filter, &all, &output, None).unwrap();
        assert!(Arc::ptr_eq(batch.columns().column(0), names));
        let batch = Batch::new(&filter, &some, &output, None).unwrap();
        assert_eq!((batch.rows(), batch.columns().num_columns()), (2, 1));
        let texts = |column: &ArrayRef| Arc::clone(column.as_dictionary::<Int32Type>().values());
        assert!(Arc::ptr_eq(&texts(batch.columns().column(0)), &texts(names)));
        let other_rows = Batch::new(&filter, &some, &output, Some(&stored));
        assert_eq!(other_rows.unwrap_err(), EvalError::Batch("2 rows were expected, 3 came".into()));
    }

    #[test]
    fn no_rows_are_read_once_the_budget_is_over() {
        let stored = batch(&[span(1, 0)]);
        let budget = WorkBudget::unlimited();
        let plan = ScanPlan::of_summaries(vec![TRACE], &budget);
        drop(budget.cancel_on_drop());

        let needed = Collector::new(&plan).needed_rows(Vec::new(), &Spans::new(&stored, &runs(&stored)));
        assert_eq!(needed.map(drop), Err(EvalError::Ended(WorkEnd::Cancelled)));
    }

    #[test]
    fn rows_that_are_not_needed_count_for_properties_of_the_trace() {
        let stored = batch(&[span(1, 0), span(2, 1), span(3, 2), span(4, 2)]);
        let (runs, second) = (runs(&stored), rows(&[1]));
        let batch = Batch::new(&Spans::new(&stored, &runs), &second, &Projection::default(), None).unwrap();
        let children = Attribute::new(Target::Intrinsic(Intrinsic::ChildCount));
        assert_eq!(batch.values(&children, Lists::Whole).unwrap().first(0), Some(Value::Int(2)));
        let of_parent = children.of_parent();
        assert_eq!(batch.values(&of_parent, Lists::Whole).unwrap().first(0), Some(Value::Int(1)));
    }
}
