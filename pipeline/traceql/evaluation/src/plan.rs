//! Plans a search, with projection and predicate pushdown.
//! Owns: which columns are read, which rows can be skipped without reading them, and which spans are counted.
//! Does not own: the results made from the spans (vivace-traceql-results).

mod candidates;
mod compiled_query;
mod condition;
mod derived_fields;
mod full_trace;
mod output;
mod partly_known;
mod projection;
mod recent_queries;
mod references;
mod rollup_needs;
mod starts;
mod trace_context;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use prost::Message;
use vivace_model::scan::{Condition, Projection};
use vivace_model::{UnixNanos, WorkBudget, schema};
use vivace_proto::internal::{RowsKind, Search};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction};
use vivace_traceql_syntax::compile_bytes;

use crate::eval::Mask;
use crate::select::{RangeFilter, Selector};
use crate::{EvalError, Selected, Spans, Spanset, TraceOrder};

pub use self::compiled_query::CompiledQuery;
pub use self::projection::add as add_columns;
pub use self::rollup_needs::RollupNeeds;
pub use self::trace_context::TraceContext;

/// The name of [`Hints::columns`].
pub const COLUMNS_HINT: &str = "columns";
/// As the maximum number of exemplars, this asks for one of each series.
pub const EXEMPLAR_PER_SERIES: u32 = u32::MAX;
/// If this many traces of a batch match, almost certainly some of the same time match in every other partition.
pub const COMMON_TRACES: usize = 16;
/// The range of a search that names none.
const ANY_TIME: Range<UnixNanos> = UnixNanos(0)..UnixNanos(u64::MAX);

/// A compiled query, and the rows that it is evaluated on. Queriers and ingesters make the same plan from the same
/// [`Search`], each once for a job or request.
#[derive(Debug)]
pub struct ScanPlan {
    query: CompiledQuery,
    range: Range<UnixNanos>,
    /// The filter columns with durations, if these tell which spans are in the range.
    with_durations: Option<Projection>,
    /// The filter columns without starts; none if the query itself needs them.
    without_starts: Option<Projection>,
    condition: Condition,
    operands: Vec<Condition>,
    budget: WorkBudget,
}

/// Hints of a query, from `with(…)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    /// Exemplars at most: `exemplars = 10`, and 0 for `exemplars = false`.
    pub exemplars: Option<usize>,
    /// `most_recent`.
    pub most_recent: Option<bool>,
    /// `facets = true`: `compare()` leaves out the values of the trace, so it needs no full traces, and the values of
    /// attributes that have many.
    pub facets: bool,
    /// `columns = true`: spans have only the attributes of `select()`, each under its [`Attribute::column_key`].
    pub columns: bool,
}

/// The spans that are in a sample together, or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SamplingUnit {
    /// Those of a trace.
    Trace,
    /// Those of a batch, because row groups are skipped.
    Batch,
}

/// The kind of result.
#[derive(Clone, Debug)]
pub enum PlanKind {
    /// The newest or the slowest traces.
    Traces {
        /// Which of the two.
        order: TraceOrder,
        /// Traces at most.
        limit: usize,
        /// Spans of a spanset at most.
        spans_max: usize,
        /// Attributes returned with each span, besides its name and times.
        attributes: Vec<Attribute>,
    },
    /// Series, one set for each metrics pipeline in the order in which they are written.
    Series {
        /// Function and labels of each pipeline.
        pipelines: Vec<(MetricsFunction, Vec<Attribute>)>,
        /// For an aggregate: the pipelines of each grouping, whose measures share the rows of a table.
        groupings: Vec<Range<usize>>,
        /// The intervals.
        grid: Grid,
        /// Exemplars at most.
        exemplars_max: usize,
        /// Whether batches in which many traces match give no exemplars.
        rare_exemplars_only: bool,
        /// Series at most.
        series_max: usize,
        /// Whether quantiles are collected as sketches, not by powers of two.
        sketches: bool,
        /// Whether these are returned packed.
        packs_sketches: bool,
        /// If sampled spans count for what they stand for: the attributes that may have the sampling ratio.
        ratios: Option<Vec<Attribute>>,
    },
    /// Names of attributes.
    TagNames {
        /// Of this scope alone: resource, span, event, link, instrumentation.
        scope: Option<String>,
        /// Names of a scope at most.
        names_max: usize,
    },
    /// Values of an attribute.
    TagValues {
        /// Which.
        attribute: Attribute,
        /// Values at most.
        values_max: usize,
    },
    /// Summaries of the given traces, or their spans: see [`ScanPlan::returns_spans`].
    Summaries {
        /// Trace ids, ascending.
        ids: Arc<[[u8; 16]]>,
    },
    /// The traces from which a sample is taken.
    Draw,
    /// The first spans of a table.
    Rows {
        /// How many, and in which direction.
        kind: RowsKind,
        /// What is returned of each. The first sorts them.
        columns: Vec<Attribute>,
    },
}

/// The intervals of series: number i is `[start + i * step, start + (i + 1) * step)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grid {
    /// Unix nanoseconds.
    pub start: u64,
    /// Nanoseconds.
    pub step: u64,
    /// How many.
    pub intervals: u32,
}

impl PlanKind {
    /// Whether a span is in the time range only if it started then. Series, samples and tables have each span once, at
    /// its start. All other searches find what ran during the range.
    #[must_use]
    pub const fn goes_by_start(&self) -> bool {
        matches!(self, Self::Series { .. } | Self::Draw | Self::Rows { .. })
    }
}

impl CompiledQuery {
    /// See [`ScanPlan::condition`].
    #[must_use]
    pub fn condition(&self) -> Condition {
        condition::of_selectors(&self.selectors, self.needs_full_trace)
    }
}

impl ScanPlan {
    /// Plans a search.
    ///
    /// # Errors
    /// [`EvalError::Query`] if the text is not TraceQL, or does not fit the kind of search.
    pub fn new(search: &Search) -> Result<Self, EvalError> {
        Self::with_budget(search, &WorkBudget::unlimited())
    }

    /// Plans a search for one job. All work of the plan is charged to the budget, and fails once that is used up.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_budget(search: &Search, budget: &WorkBudget) -> Result<Self, EvalError> {
        let range =
            (search.start != 0 || search.end != 0).then_some(UnixNanos(search.start)..UnixNanos(search.end));
        Ok(Self::of_query(recent_queries::compiled(search)?, range, budget))
    }

    /// About how many bytes planning a search goes through.
    #[must_use]
    pub fn planning_bytes(search: &Search) -> usize {
        // A search for summaries names its traces.
        compile_bytes(&search.query).saturating_add(search.encoded_len())
    }

    /// Plans the summaries of these traces.
    #[must_use]
    pub fn of_summaries(trace_ids: Vec<[u8; 16]>, budget: &WorkBudget) -> Self {
        Self::of_query(CompiledQuery::summaries_of(trace_ids), None, budget)
    }

    /// Plans a compiled query for the spans in the range; none: for all spans.
    #[must_use]
    pub fn of_query(mut query: CompiledQuery, range: Option<Range<UnixNanos>>, budget: &WorkBudget) -> Self {
        let without_starts = starts::are_optional(&query).then(|| query.filter_columns.clone());
        if range.is_some() || matches!(query.kind, PlanKind::Traces { .. }) {
            query.filter_columns.fixed.insert(schema::START_TIME);
        }
        let with_durations = (range.is_some() && !query.kind.goes_by_start()).then(|| {
            let mut columns = query.filter_columns.clone();
            columns.fixed.insert(schema::DURATION_NANOS);
            columns
        });
        let condition = query.condition();
        let operands = condition::of_operands(&query.selectors, query.needs_full_trace);
        Self {
            query,
            range: range.unwrap_or(ANY_TIME),
            with_durations,
            without_starts,
            condition: condition::within(condition, budget),
            operands: operands.into_iter().map(|operand| condition::within(operand, budget)).collect(),
            budget: budget.clone(),
        }
    }

    /// The CPU budget of the job.
    #[must_use]
    pub const fn budget(&self) -> &WorkBudget {
        &self.budget
    }

    /// The compiled pipelines: one for each metrics pipeline, or a single one in other searches.
    pub const fn selectors(&self) -> &Arc<[Selector]> {
        &self.query.selectors
    }

    /// The kind of result.
    #[must_use]
    pub const fn kind(&self) -> &PlanKind {
        &self.query.kind
    }

    /// Whether the search needs full traces. If so, each trace must be complete within one batch. Otherwise spans are
    /// evaluated one by one, and fragments of a trace may be in different batches.
    #[must_use]
    pub const fn needs_full_trace(&self) -> bool {
        self.query.needs_full_trace
    }

    /// Whether the collector has to know the trace of each row.
    #[must_use]
    pub fn needs_trace_ids(&self) -> bool {
        self.query.sampling_unit == Some(SamplingUnit::Trace)
            || self.output_columns().fixed.contains(schema::TRACE_ID)
    }

    /// None unless the search reads a sample.
    pub const fn sampling_unit(&self) -> Option<SamplingUnit> {
        self.query.sampling_unit
    }

    /// Whether its sample leaves out whole row groups. The others are then searched each by itself.
    #[must_use]
    pub fn skips_row_groups(&self) -> bool {
        self.query.sampling_unit == Some(SamplingUnit::Batch)
    }

    /// The other spans that a metrics query needs of a trace.
    #[must_use]
    pub const fn trace_context(&self) -> TraceContext {
        self.query.trace_context
    }

    /// Whether spans are joined by the rule of [`crate::joins`].
    #[must_use]
    pub const fn limits_joins(&self) -> bool {
        self.query.limits_joins
    }

    /// Whether a trace with a selected span in the range is returned with all that were selected. Operators and
    /// aggregates select spans together; a filter finds those in the range, whatever values of the trace it uses.
    #[must_use]
    pub fn returns_whole_spansets(&self) -> bool {
        matches!(self.kind(), PlanKind::Traces { .. })
            && self.selectors().iter().any(full_trace::selects_sets)
    }

    /// Whether the output columns of the given traces are the result, so that no collector is needed.
    #[must_use]
    pub fn returns_spans(&self) -> bool {
        matches!(self.kind(), PlanKind::Summaries { .. }) && !self.output_columns().scopes.is_empty()
    }

    /// Whether the query may match regular expressions, some of which take long for a single text.
    #[must_use]
    pub const fn may_have_patterns(&self) -> bool {
        self.query.may_have_patterns
    }

    /// Only spans in this range are searched: see [`PlanKind::goes_by_start`].
    #[must_use]
    pub const fn range(&self) -> &Range<UnixNanos> {
        &self.range
    }

    /// The condition that matching rows meet; used to skip data. If the search needs full traces, at least one row of
    /// each matching trace meets it, and the other rows of the trace are needed too.
    #[must_use]
    pub const fn condition(&self) -> &Condition {
        &self.condition
    }

    /// The conditions of a query with several operands, such as `{ a } >> { b }`. A matching trace has a row for each.
    /// [`Self::condition`] is one of them.
    #[must_use]
    pub fn operands(&self) -> &[Condition] {
        &self.operands
    }

    /// Columns that [`Self::select`] reads.
    #[must_use]
    pub fn filter_columns(&self) -> &Projection {
        self.with_durations.as_ref().unwrap_or(&self.query.filter_columns)
    }

    /// Those of [`Self::filter_columns`] that are enough if no span starts before the range.
    #[must_use]
    pub const fn filter_columns_within(&self) -> &Projection {
        &self.query.filter_columns
    }

    /// Columns that a collector reads for matching rows.
    #[must_use]
    pub const fn output_columns(&self) -> &Projection {
        &self.query.output_columns
    }

    /// Columns that are read for exemplars only.
    #[must_use]
    pub const fn exemplar_columns(&self) -> &Projection {
        &self.query.exemplar_columns
    }

    /// All columns that the search may read.
    #[must_use]
    pub fn columns(&self) -> Projection {
        let mut columns = self.filter_columns().clone();
        columns.merge(&self.query.output_columns);
        columns.merge(&self.query.exemplar_columns);
        columns
    }

    /// See [`CompiledQuery::rollup_needs`].
    #[must_use]
    pub const fn rollup_needs(&self) -> Option<&RollupNeeds> {
        self.query.rollup_needs()
    }

    /// Hints of the query.
    #[must_use]
    pub const fn hints(&self) -> Hints {
        self.query.hints
    }

    /// The filter batch with a column for each field that the query derives, such as `span:request`; none if it lacks
    /// none. A collector needs these, and [`Self::select`] then does not compute them again.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub fn with_derived(&self, spans: &Spans<'_>) -> Result<Option<RecordBatch>, EvalError> {
        if !self.has_derived() {
            return Ok(None);
        }
        let meter = self.budget.meter();
        self.query.derived.add_to(&spans.metered(&meter))
    }

    /// Whether the query uses this derived field, and no other that depends on the trace.
    pub(crate) fn is_only_role_of_trace(&self, field: Intrinsic) -> bool {
        self.query.derived.fields.iter().filter(|derived| derived.needs_trace()).eq([&field])
    }

    /// Whether the query uses a derived field.
    #[must_use]
    pub fn has_derived(&self) -> bool {
        !self.query.derived.fields.is_empty()
    }

    /// The spansets of a batch: one selection for each metrics pipeline, or a single one in other searches. Spans
    /// outside of [`Self::range`] are left out, unless it [`Self::returns_whole_spansets`].
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, an integer divided by zero, or when the budget is over.
    pub fn select(&self, spans: &Spans<'_>) -> Result<Vec<Selected>, EvalError> {
        self.select_within(spans, &self.range)
    }

    /// As [`Self::select`], for spans that are all known to start in the range. It does not read their starts.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub fn select_in_range(&self, spans: &Spans<'_>) -> Result<Vec<Selected>, EvalError> {
        self.select_within(spans, &ANY_TIME)
    }

    fn select_within(&self, spans: &Spans<'_>, range: &Range<UnixNanos>) -> Result<Vec<Selected>, EvalError> {
        let meter = self.budget.meter();
        meter.check()?;
        let CompiledQuery { kind, selectors, needs_full_trace, .. } = &self.query;
        if let PlanKind::Summaries { ids } = kind {
            return Ok(vec![of_traces(ids, spans)]);
        }
        let traces = matches!(kind, PlanKind::Traces { .. });
        let extended = self.query.derived.add_to(&spans.metered(&meter))?;
        let spans = spans.on(extended.as_ref().unwrap_or(spans.batch()));
        let spans = &spans.metered(&meter).with_limited_joins(self.limits_joins());
        let in_range = self.in_range(spans, range)?;
        let keep = match &in_range {
            None => RangeFilter::All,
            Some(mask) if self.returns_whole_spansets() => RangeFilter::Traces(mask),
            Some(mask) => RangeFilter::Rows(mask),
        };
        // Single spans are counted without their spansets.
        let sets = *needs_full_trace || traces;
        let mut all: Vec<Selected> = Vec::with_capacity(selectors.len());
        for selector in &**selectors {
            let repeated = all.last().filter(|_| selector.repeats).cloned();
            all.push(repeated.map_or_else(|| selector.run(spans, keep, sets), Ok)?);
        }
        Ok(all)
    }

    /// Whether one of these spans is in the range. It needs only their starts and durations.
    ///
    /// # Errors
    /// If they lack these columns.
    pub fn has_any_in_range(&self, spans: &Spans<'_>) -> Result<bool, EvalError> {
        Ok(self.in_range(spans, &self.range)?.is_none_or(|rows| rows.any()))
    }

    /// Spans in the range; none if all are.
    fn in_range(&self, spans: &Spans<'_>, range: &Range<UnixNanos>) -> Result<Option<Mask>, EvalError> {
        if *range == ANY_TIME {
            return Ok(None);
        }

        let start = range.start.0;
        let end = range.end.0;
        let starts =
            spans.starts()?.ok_or_else(|| EvalError::Batch("column start_time is missing".into()))?;
        let starts = starts.values();
        let is_inside = |time: i64| (time as u64).wrapping_sub(start) < end.saturating_sub(start);
        // Most batches lie within the range.
        if starts.iter().all(|time| is_inside(*time)) {
            return Ok(None);
        }
        let mut mask = Mask::of(starts, is_inside);
        if self.kind().goes_by_start() {
            return Ok(Some(mask));
        }
        let earlier = Mask::of(starts, |time| (time as u64) < start);
        if earlier.any() {
            let durations = spans.batch().column_by_name(schema::DURATION_NANOS);
            let durations = durations.and_then(|column| column.as_primitive_opt::<Int64Type>());
            let durations =
                durations.ok_or_else(|| EvalError::Batch("column duration_nanos is missing".into()))?;
            for row in earlier.rows().map(|row| row as usize) {
                // Old blocks have negative durations for spans that end before they start.
                if durations.value(row).max(0) as u64 > start - starts[row] as u64 {
                    mask.set(row);
                }
            }
        }
        Ok(Some(mask))
    }
}

/// Selects all spans of the given traces.
fn of_traces(ids: &[[u8; 16]], spans: &Spans<'_>) -> Selected {
    let runs = spans.runs();
    let mut traces: Vec<usize> = ids.iter().filter_map(|id| runs.find(id)).collect();
    traces.sort_unstable();
    let mut selected = Selected::default();
    for trace in traces {
        selected.rows.extend(runs.rows_of(trace).map(|row| row as u32));
        let end = selected.rows.len() as u32;
        selected.spansets.push(Spanset { trace: trace as u32, end, attributes: Vec::new() });
    }
    selected
}

#[cfg(test)]
mod tests;
