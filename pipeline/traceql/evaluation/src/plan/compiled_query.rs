//! Compiles a query for one kind of output.
//! Owns: the selectors and columns that the query needs, and whether it needs full traces.
//! Does not own: the time range of a search, and which rows it can skip (`plan`).

use std::ops::Range;
use std::sync::Arc;

use vivace_model::scan::Projection;
use vivace_model::schema::{self, AttributeScope};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{
    Extrapolation, RowsKind, Search, SeriesKind, SummariesKind, TagNamesKind, TagValuesKind, TracesKind,
};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, FieldExpr, Intrinsic, Literal, MetricsFunction, Pipeline, Query, Reach, Stage,
    Target, Visit,
};
use vivace_traceql_syntax::{parse, parse_lenient_filter};

use super::references::{Metrics, References};
use super::trace_context::{TraceContext, stays_in_fragment, stays_in_instance};
use super::{
    COLUMNS_HINT, Grid, Hints, PlanKind, RollupNeeds, SamplingUnit, derived_fields, full_trace, output,
    projection,
};
use crate::derived::{self, DerivedFields};
use crate::eval;
use crate::select::Selector;
use crate::{EvalError, TraceOrder, VisibleSpans};

/// A query that is compiled for one kind of output.
#[derive(Clone, Debug)]
pub struct CompiledQuery {
    pub(super) kind: PlanKind,
    /// One for each metrics pipeline; one in other searches; none if traces are selected by id.
    pub(super) selectors: Arc<[Selector]>,
    pub(super) filter_columns: Projection,
    pub(super) output_columns: Projection,
    pub(super) exemplar_columns: Projection,
    pub(super) needs_full_trace: bool,
    pub(super) limits_joins: bool,
    pub(super) may_have_patterns: bool,
    pub(super) trace_context: TraceContext,
    pub(super) hints: Hints,
    rollup_needs: Option<RollupNeeds>,
    pub(super) sampling_unit: Option<SamplingUnit>,
    pub(super) derived: Arc<DerivedFields>,
}

impl CompiledQuery {
    /// Compiles a query. [`Kind::Summaries`] names its traces, so the query has no effect on it.
    ///
    /// # Errors
    /// [`EvalError::Query`] if the query does not fit the kind of output, or has an invalid pattern.
    pub fn compile(query: &Query, output: &Kind) -> Result<Self, EvalError> {
        let mut compiled = match output {
            Kind::Traces(kind) => Self::traces(TraceOrder::Newest, kind, query),
            Kind::SlowestTraces(kind) => Self::traces(TraceOrder::Slowest, kind, query),
            Kind::Series(kind) => Self::series(kind, query),
            Kind::TagNames(kind) => Self::tag_names(kind, query),
            Kind::TagValues(kind) => Self::tag_values(kind, query),
            Kind::Summaries(kind) => Self::summaries(kind),
            Kind::Draw(_) => Self::draw(query),
            Kind::Rows(kind) => Self::rows(*kind, query),
            Kind::Spans(kind) => Self::spans(kind, query),
        }?;
        match output {
            Kind::Summaries(_) => {}
            // Whoever gets the spans evaluates the query.
            Kind::Spans(_) => drop(derived_fields::of(query, output, &mut compiled.output_columns)?),
            _ => compiled.derived = derived_fields::of(query, output, &mut compiled.filter_columns)?.into(),
        }

        // A mask may have patterns, too.
        compiled.may_have_patterns =
            query.expressions().any(is_pattern) || compiled.derived.visible.is_some();

        if let Some(needs) = &mut compiled.rollup_needs
            && needs.reach() > Reach::Span
            && let Some(mask) = VisibleSpans::of_hint(query)?
        {
            needs.add_mask(&mask);
        }

        let Self { filter_columns, output_columns, exemplar_columns, .. } = &mut compiled;
        projection::share_element_keys([filter_columns, output_columns, exemplar_columns]);
        Ok(compiled)
    }

    /// Parses and compiles the query of a search.
    pub(super) fn of_search(search: &Search) -> Result<Self, EvalError> {
        let text = &search.query;
        match &search.kind {
            None => Err(EvalError::Query("the search does not say what it is for".into())),
            Some(
                output @ (Kind::Traces(_)
                | Kind::SlowestTraces(_)
                | Kind::Series(_)
                | Kind::Draw(_)
                | Kind::Rows(_)
                | Kind::Spans(_)),
            ) => Self::compile(&parse(text)?, output),
            Some(output @ (Kind::TagNames(_) | Kind::TagValues(_))) => {
                // The user may still be typing the filter.
                Self::compile(&Query::of_filter(parse_lenient_filter(text)), output)
            }
            Some(Kind::Summaries(kind)) => Self::summaries(kind),
        }
    }

    /// Whether the query needs full traces, or can be evaluated on single spans.
    #[must_use]
    pub const fn needs_full_trace(&self) -> bool {
        self.needs_full_trace
    }

    /// The other spans that it needs of a trace.
    #[must_use]
    pub const fn trace_context(&self) -> TraceContext {
        self.trace_context
    }

    /// What a rollup must have to answer the query; none if no rollup can.
    #[must_use]
    pub const fn rollup_needs(&self) -> Option<&RollupNeeds> {
        self.rollup_needs.as_ref()
    }

    fn traces(order: TraceOrder, kind: &TracesKind, query: &Query) -> Result<Self, EvalError> {
        let pipeline = spans_of(query)?;
        let references = References::of(pipeline);
        let attributes =
            if hints(query).columns { output::columns(&references) } else { output::attributes(&references) };
        let selector = Selector::new(pipeline)?;
        let mut filter_columns = Projection::default();
        projection::add_filter_columns(&references, &mut filter_columns);
        let mut output_columns = summary();
        output_columns.fixed.insert(schema::NESTED_SET_LEFT);
        for attribute in &attributes {
            projection::add(attribute, &mut output_columns);
            if attribute.needs_trace() {
                projection::add(attribute, &mut filter_columns);
            }
        }
        // The duration of a trace depends on all its spans.
        let by_duration = order == TraceOrder::Slowest;
        filter_columns.fixed.extend(by_duration.then_some(schema::DURATION_NANOS));
        // An output attribute may need the full trace though the filter does not: `{ true || childCount > 1 }`.
        let needs_full_trace = by_duration
            || full_trace::selector_needs(&selector)
            || attributes.iter().any(full_trace::output_needs)
            || references.selected.iter().any(Attribute::needs_trace);
        let kind = PlanKind::Traces {
            order,
            limit: kind.limit as usize,
            spans_max: kind.spans_max as usize,
            attributes,
        };
        Ok(Self {
            kind,
            selectors: [selector].into(),
            filter_columns,
            output_columns,
            exemplar_columns: Projection::default(),
            needs_full_trace,
            limits_joins: false,
            may_have_patterns: false,
            trace_context: TraceContext::Whole,
            hints: hints(query),
            rollup_needs: None,
            sampling_unit: None,
            derived: Arc::default(),
        })
    }

    fn series(kind: &SeriesKind, query: &Query) -> Result<Self, EvalError> {
        let Body::Metrics(series) = &query.body else {
            return Err(EvalError::Query(
                "a query for series needs a metrics function, such as rate()".into(),
            ));
        };
        let found: Vec<_> = series.metrics_pipelines().collect();
        let (mut filter_columns, mut output_columns) = (Projection::default(), Projection::default());
        output_columns.fixed.insert(schema::START_TIME);
        let mut selectors = Vec::new();
        let mut needs_full_trace = false;
        for (at, pipeline) in found.iter().enumerate() {
            let mut selector = Selector::new(pipeline.0)?;
            selector.repeats = at > 0 && found[at - 1].0 == pipeline.0;
            selector.is_subset = at > 0 && is_subset(pipeline.0, found[0].0);
            needs_full_trace |= full_trace::selector_needs(&selector)
                | columns_of(*pipeline, &mut filter_columns, &mut output_columns)?;
            // A comparison returns the root name of each span, which a fragment may lack.
            let compares = matches!(pipeline.1, MetricsFunction::Compare { .. }) && !hints(query).facets;
            needs_full_trace |= compares && !full_trace::only_roots(&selector);
            if compares && needs_full_trace {
                let children = Attribute::new(Target::Intrinsic(Intrinsic::ChildCount));
                projection::add(&children, &mut filter_columns);
            }
            selectors.push(selector);
        }
        if hints(query).facets && !needs_full_trace {
            // Recent data would have to find the root of each trace for them.
            output_columns.fixed.remove(schema::ROOT_SPAN_NAME);
            output_columns.fixed.remove(schema::ROOT_SERVICE_NAME);
        }
        let mut exemplar_columns = Projection::default();
        if kind.exemplars_max > 0 {
            exemplar_columns.fixed.extend([schema::TRACE_ID, schema::SPAN_ID]);
        }
        let limits_joins = kind.limits_joins && needs_full_trace;
        if limits_joins {
            filter_columns.fixed.extend([schema::START_TIME, schema::DURATION_NANOS]);
        }
        let trace_context =
            if needs_full_trace && !limits_joins { TraceContext::of(&found) } else { TraceContext::Near };
        let is_local = found.iter().all(|&(spans, function, by)| {
            function.filter().is_none() && stays_in_fragment(spans, by.iter().chain(function.attribute()))
        });
        let rollup_needs = RollupNeeds::of(kind, &found);
        let sampling_unit = sampling_unit(kind, !needs_full_trace || is_local);
        let grid = Grid { start: kind.grid_start, step: kind.step, intervals: kind.intervals };
        let kind = PlanKind::Series {
            pipelines: found.iter().map(|(_, function, by)| ((*function).clone(), by.to_vec())).collect(),
            groupings: groupings(kind, found.len())?,
            grid,
            exemplars_max: kind.exemplars_max as usize,
            series_max: kind.series_max as usize,
            sketches: kind.sketches,
            // Each cell of a sample has moments.
            packs_sketches: kind.sample.is_none() && !kind.from_samples,
            rare_exemplars_only: kind.rare_exemplars_only,
            ratios: kind.extrapolation.as_ref().map(|it| ratios(it, &mut output_columns)),
        };
        Ok(Self {
            kind,
            selectors: selectors.into(),
            filter_columns,
            output_columns,
            exemplar_columns,
            needs_full_trace,
            limits_joins,
            may_have_patterns: false,
            trace_context,
            hints: hints(query),
            rollup_needs,
            sampling_unit,
            derived: Arc::default(),
        })
    }

    fn tag_names(kind: &TagNamesKind, query: &Query) -> Result<Self, EvalError> {
        let mut output_columns = Projection::default();
        let includes = |name: &str| kind.scope.is_empty() || kind.scope == name;
        for (scope, name) in [
            (AttributeScope::Resource, "resource"),
            (AttributeScope::Span, "span"),
            (AttributeScope::Instrumentation, "instrumentation"),
        ] {
            if includes(name) {
                output_columns.scopes.insert(scope);
            }
        }
        for (column, name) in [(schema::EVENTS, "event"), (schema::LINKS, "link")] {
            if includes(name) {
                output_columns.add_elements(column, None);
            }
        }
        let kind = PlanKind::TagNames {
            scope: Some(kind.scope.clone()).filter(|scope| !scope.is_empty()),
            names_max: kind.names_max as usize,
        };
        Self::of_matches(kind, query, output_columns)
    }

    fn tag_values(kind: &TagValuesKind, query: &Query) -> Result<Self, EvalError> {
        let attribute = Attribute::parse(&kind.tag)?;
        let mut output_columns = Projection::default();
        projection::add(&attribute, &mut output_columns);
        let mut compiled = Self::of_matches(
            PlanKind::TagValues { attribute: attribute.clone(), values_max: kind.values_max as usize },
            query,
            output_columns,
        )?;
        if attribute.needs_trace() {
            projection::add(&attribute, &mut compiled.filter_columns);
            compiled.needs_full_trace = true;
        }
        compiled.rollup_needs = RollupNeeds::of_values(spans_of(query)?, &attribute);
        Ok(compiled)
    }

    fn draw(query: &Query) -> Result<Self, EvalError> {
        let fixed =
            [schema::TRACE_ID, schema::START_TIME, schema::DURATION_NANOS, schema::STATUS_CODE, schema::NAME];
        Self::of_matches(PlanKind::Draw, query, Projection { fixed: fixed.into(), ..Projection::default() })
    }

    fn rows(kind: RowsKind, query: &Query) -> Result<Self, EvalError> {
        let columns = match spans_of(query)?.stages.last() {
            Some(Stage::Select(columns)) if !columns.is_empty() => columns,
            _ => return Err(EvalError::Query("a search for rows must end with select()".into())),
        };

        let fixed = [schema::TRACE_ID, schema::SPAN_ID, schema::START_TIME].into();
        let kind = PlanKind::Rows { kind, columns: columns.clone() };
        let mut compiled = Self::of_matches(kind, query, Projection { fixed, ..Projection::default() })?;

        // Spans are ranked before their other columns are read.
        compiled.filter_columns.fixed.insert(schema::START_TIME);
        if matches!(columns[0].target, Target::Intrinsic(_)) {
            projection::add(&columns[0], &mut compiled.filter_columns);
        }

        for column in columns {
            projection::add(column, &mut compiled.output_columns);
            if column.needs_trace() {
                projection::add(column, &mut compiled.filter_columns);
                compiled.needs_full_trace = true;
            }
        }
        if stays_in_instance(spans_of(query)?, columns.iter()) {
            compiled.trace_context = TraceContext::Near;
        }
        Ok(compiled)
    }

    fn spans(kind: &SummariesKind, query: &Query) -> Result<Self, EvalError> {
        let mut output_columns = projection::everything();
        // Of very many attributes, only those that are named are certain to be read.
        projection::add_filter_columns(&References::of(spans_of(query)?), &mut output_columns);
        Ok(Self { output_columns, ..Self::summaries(kind)? })
    }

    /// A result that is made of some columns of the spans that match.
    fn of_matches(kind: PlanKind, query: &Query, output_columns: Projection) -> Result<Self, EvalError> {
        let pipeline = spans_of(query)?;
        let selector = Selector::new(pipeline)?;
        let mut filter_columns = Projection::default();
        projection::add_filter_columns(&References::of(pipeline), &mut filter_columns);
        let needs_full_trace = full_trace::selector_needs(&selector);
        Ok(Self {
            kind,
            selectors: [selector].into(),
            filter_columns,
            output_columns,
            exemplar_columns: Projection::default(),
            needs_full_trace,
            limits_joins: false,
            may_have_patterns: false,
            trace_context: TraceContext::Whole,
            hints: hints(query),
            rollup_needs: None,
            sampling_unit: None,
            derived: Arc::default(),
        })
    }

    fn summaries(kind: &SummariesKind) -> Result<Self, EvalError> {
        let ids = kind.trace_ids.iter().map(|id| <[u8; 16]>::try_from(id.as_slice()));
        let ids: Result<Vec<_>, _> = ids.collect();
        let ids = ids.map_err(|_| EvalError::Query("a trace id does not have 16 bytes".into()))?;
        Ok(Self::summaries_of(ids))
    }

    /// Summaries of these traces.
    pub(super) fn summaries_of(mut ids: Vec<[u8; 16]>) -> Self {
        ids.sort_unstable();
        ids.dedup();
        Self {
            kind: PlanKind::Summaries { ids: ids.into() },
            selectors: Arc::default(),
            filter_columns: Projection::default(),
            output_columns: summary(),
            exemplar_columns: Projection::default(),
            needs_full_trace: false,
            limits_joins: false,
            may_have_patterns: false,
            trace_context: TraceContext::Whole,
            hints: Hints::default(),
            rollup_needs: None,
            sampling_unit: None,
            derived: Arc::default(),
        }
    }
}

const fn is_pattern(expr: &FieldExpr) -> bool {
    matches!(expr, FieldExpr::Binary { op: BinaryOp::Matches | BinaryOp::NotMatches, .. })
}

/// Whether a filter has all conditions of another, in their order.
fn is_subset(spans: &Pipeline, others: &Pipeline) -> bool {
    let Some((own, others)) = spans.as_filter().zip(others.as_filter()) else { return false };
    let mut own = own.conjuncts();
    others.conjuncts().all(|required| own.any(|condition| condition == required))
}

fn spans_of(query: &Query) -> Result<&Pipeline, EvalError> {
    match &query.body {
        Body::Spans(pipeline) => Ok(pipeline),
        Body::Metrics(_) => Err(EvalError::Query("a search for traces cannot have metrics functions".into())),
    }
}

fn summary() -> Projection {
    let mut columns = Projection::default();
    columns.fixed.extend(projection::SUMMARY);
    columns.attributes.insert((AttributeScope::Resource, "service.name".to_owned()));
    derived::add_ending_columns(&mut columns);
    columns
}

/// Adds the columns of a metrics pipeline. Returns whether its function or labels need full traces.
fn columns_of(
    (spans, function, by): Metrics<'_>,
    filter_columns: &mut Projection,
    output_columns: &mut Projection,
) -> Result<bool, EvalError> {
    projection::add_filter_columns(&References::of(spans), filter_columns);
    let mut needs_full_trace = false;
    for attribute in function.attribute().into_iter().chain(by) {
        projection::add(attribute, output_columns);
        if attribute.needs_trace() {
            projection::add(attribute, filter_columns);
            needs_full_trace = true;
        }
    }
    if let MetricsFunction::Compare { selection, .. } = function {
        output_columns.scopes.extend(AttributeScope::ALL);
        output_columns.fixed.extend(projection::COMPARED);
        let mut references = References::default();
        references.field(selection);
        // The selection is evaluated on the filter batch if it needs the trace, and else on the selected rows.
        projection::add_filter_columns(&references, filter_columns);
        projection::add_filter_columns(&references, output_columns);
        needs_full_trace |= full_trace::node_needs(&eval::filter(selection)?);
    }
    Ok(needs_full_trace)
}

/// The pipelines of each grouping of an aggregate.
fn groupings(kind: &SeriesKind, pipelines: usize) -> Result<Vec<Range<usize>>, EvalError> {
    let mut groupings = Vec::new();
    let mut start = 0;
    for shape in &kind.groupings {
        let end = start + shape.pipelines as usize;
        groupings.push(start..end);
        start = end;
    }

    if groupings.iter().any(Range::is_empty) || (!groupings.is_empty() && start != pipelines) {
        return Err(EvalError::Query("the groupings do not divide the pipelines of the query".into()));
    }
    Ok(groupings)
}

/// None if all spans are read.
fn sampling_unit(kind: &SeriesKind, may_skip_row_groups: bool) -> Option<SamplingUnit> {
    if kind.from_samples {
        return Some(SamplingUnit::Trace);
    }

    let skips_row_groups = kind.sample?.row_groups_one_in > 1 && may_skip_row_groups;
    Some(if skips_row_groups { SamplingUnit::Batch } else { SamplingUnit::Trace })
}

/// Adds the columns that weights come from. Returns the attributes among them; the first that a span has counts.
fn ratios(extrapolation: &Extrapolation, output_columns: &mut Projection) -> Vec<Attribute> {
    output_columns.fixed.insert(schema::TRACE_STATE);
    let mut ratios = Vec::new();
    for key in extrapolation.ratio_keys.iter().filter(|key| !key.is_empty()) {
        for scope in [AttributeScope::Span, AttributeScope::Resource] {
            let attribute = Attribute::new(Target::Scoped(scope, key.as_str().into()));
            projection::add(&attribute, output_columns);
            ratios.push(attribute);
        }
    }
    ratios
}

fn hints(query: &Query) -> Hints {
    let mut hints = Hints::default();
    for (key, value) in &query.hints {
        match (key.as_str(), value) {
            ("exemplars", Literal::Int(count)) => hints.exemplars = usize::try_from(*count).ok(),
            ("exemplars", Literal::Bool(false)) => hints.exemplars = Some(0),
            ("most_recent", Literal::Bool(value)) => hints.most_recent = Some(*value),
            ("facets", Literal::Bool(value)) => hints.facets = *value,
            (COLUMNS_HINT, Literal::Bool(value)) => hints.columns = *value,
            _ => {}
        }
    }
    hints
}
