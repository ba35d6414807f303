//! Translates an aggregate into the metrics queries that queriers and the remote source understand.
//! Owns: the only place that prints an aggregate as TraceQL. Each measure is a pipeline, and `+` joins them. The remote
//! source returns series for each, and queriers one table for all pipelines of a grouping.
//! Guarantee: every pipeline has the caller's mask.

use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Extrapolation, GroupingShape, SeriesKind};
use vivace_traceql_evaluation::{EXEMPLAR_PER_SERIES, Grid};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, FieldExpr, Intrinsic, Literal, MetricsExpr, MetricsFunction, Pipeline, Query,
    Relation, Relative,
};
use vivace_traceql_syntax::parse;

use super::request::{Aggregate, Grouping, Measures};
use crate::caller::Restricted;
use crate::plan::SearchQuery;
use crate::request::{SeriesQuery, job_series_max};
use crate::{Caller, QueryError};

/// One interval for all times. The range of the search still chooses the spans, and the cached result of a block serves
/// every range that contains it.
const ALL_TIMES: Grid = Grid::instant(0, i64::MAX as u64);
/// An aggregate that does not fit into this many queries is refused.
const PASSES_MAX: usize = 32;
/// A query for a sketch has to name a quantile. Jobs return the whole sketch, whichever it is.
const ANY_QUANTILE: f64 = 0.5;
/// `compare()` has to name how many values it shows. The counts of all values are read nevertheless.
const ANY_TOP_N: usize = 10;

/// Plans the queries of one aggregate.
pub(super) struct PassPlanner {
    pub(super) caller: Caller,
    pub(super) aggregate: Aggregate,
    pub(super) series_max: usize,
    pub(super) extrapolation: Option<Extrapolation>,
}

/// The pipelines of one grouping.
struct Operands {
    pipelines: Vec<MetricsExpr>,
    shape: GroupingShape,
}

impl PassPlanner {
    /// The query of each pass over the data. A pass may get fewer groupings than this: the length and the patterns of a
    /// query are limited, and each pipeline repeats the mask.
    pub(super) fn passes(&self, groupings_per_pass: usize) -> Result<Vec<SeriesQuery>, QueryError> {
        let groupings = self.aggregate.groupings.iter().map(|grouping| self.operands(grouping));
        let groupings = groupings.collect::<Result<Vec<_>, _>>()?;

        // The groupings of a pass are halved until its query is valid.
        let mut groupings_per_pass = groupings_per_pass.max(1);
        loop {
            let passes: Result<Vec<SeriesQuery>, QueryError> =
                groupings.chunks(groupings_per_pass).map(|groupings| self.pass(groupings)).collect();

            let can_halve = groupings_per_pass > 1 && groupings_per_pass * PASSES_MAX >= 2 * groupings.len();
            if passes.is_ok() || !can_halve {
                return passes;
            }
            groupings_per_pass = groupings_per_pass.div_ceil(2);
        }
    }

    /// `compare()` counts all values, and the hint `facets` makes it leave out those of the trace.
    pub(super) fn value_counts(&self, spans: &Pipeline) -> Result<SeriesQuery, QueryError> {
        let function =
            MetricsFunction::Compare { selection: FieldExpr::any([]), top_n: ANY_TOP_N, window: None };
        let body = MetricsExpr::Pipeline { spans: self.with_mask(spans.clone())?, function, by: Vec::new() };

        self.query(body, vec![("facets".to_owned(), Literal::Bool(true))], Vec::new())
    }

    /// One pipeline for each function that the grouping needs. The first also gives the count, and the errors.
    fn operands(&self, grouping: &Grouping) -> Result<Operands, QueryError> {
        let functions = functions_for(&grouping.measures);
        let spans = self.visible_spans(grouping, &functions)?;
        let shape = GroupingShape { pipelines: functions.len() as u32, labels: grouping.by.len() as u32 };

        let mut pipelines = Vec::new();
        for function in functions {
            let mut by = grouping.by.clone();
            if pipelines.is_empty() && grouping.measures.errors {
                by.push(self.aggregate.errors_by.into());
            }
            pipelines.push(MetricsExpr::Pipeline { spans: spans.clone(), function, by });
        }
        Ok(Operands { pipelines, shape })
    }

    /// The spans of a grouping that the caller may see. Fails if it would return values of hidden ones.
    fn visible_spans(
        &self,
        grouping: &Grouping,
        functions: &[MetricsFunction],
    ) -> Result<Pipeline, QueryError> {
        // The map may name a parent and what it calls, if the mask applies to the parent, too.
        let is_allowed_of_parent = |attribute: &Attribute| {
            let is_of_map = self.aggregate.accepts_calls
                && attribute.of == Relative::Parent
                && !attribute.own().reveals_other_spans();
            is_of_map || *attribute == Attribute::parent_service()
        };

        for attribute in grouping.by.iter().filter(|attribute| !is_allowed_of_parent(attribute)) {
            self.caller.check(attribute)?;
        }
        for attribute in functions.iter().filter_map(MetricsFunction::attribute) {
            self.caller.check(attribute)?;
        }

        let mut spans = grouping.spans.clone();
        if self.caller.is_masked() && grouping.by.iter().any(is_allowed_of_parent) {
            spans = spans.that_are(Relation::Child, &Pipeline::filter([]));
        }

        self.with_mask(spans)
    }

    fn with_mask(&self, spans: Pipeline) -> Result<Pipeline, QueryError> {
        if !self.caller.is_masked() {
            return Ok(spans);
        }

        match self.caller.restrict(Query::from(spans).into())?.query.body {
            Body::Spans(spans) => Ok(spans),
            Body::Metrics(_) => unreachable!("a pipeline of spans has no metrics function"),
        }
    }

    fn pass(&self, groupings: &[Operands]) -> Result<SeriesQuery, QueryError> {
        let pipelines = groupings.iter().flat_map(|operands| operands.pipelines.iter().cloned());
        let plus = |left, right| MetricsExpr::Binary {
            op: BinaryOp::Add,
            left: Box::new(left),
            right: Box::new(right),
        };
        let body = pipelines.reduce(plus).expect("each grouping has a pipeline");

        self.query(body, Vec::new(), groupings.iter().map(|operands| operands.shape).collect())
    }

    fn query(
        &self,
        body: MetricsExpr,
        mut hints: Vec<(String, Literal)>,
        groupings: Vec<GroupingShape>,
    ) -> Result<SeriesQuery, QueryError> {
        if self.aggregate.estimate {
            hints.push(("sample".to_owned(), Literal::Bool(true)));
        }

        let text = Query { body: Body::Metrics(body), hints }.to_string();
        // Parsing checks the limits that the queriers will check.
        let restricted = Restricted { query: parse(&text)?, text };

        let grid = self.aggregate.grid.unwrap_or(ALL_TIMES);
        let kind = self.series_kind(grid, groupings);
        let exemplars_max = kind.exemplars_max;

        let time = self.aggregate.time();
        let range = UnixNanos(time.start)..UnixNanos(time.end);
        let mut search = SearchQuery::new(&self.caller, &restricted, Some(range), Kind::Series(kind))?;

        search.ends_since = self.aggregate.ends_since;
        if self.aggregate.accepts_calls {
            search.accept_calls();
        }
        if self.aggregate.origins {
            search.accept_errors();
        }

        Ok(SeriesQuery {
            search,
            query: restricted.query,
            grid,
            exemplars_max,
            series_max: self.series_max,
            needs_rollups: self.aggregate.needs_rollups,
            needs_sketches: self.aggregate.ranks_groups,
        })
    }

    fn series_kind(&self, grid: Grid, groupings: Vec<GroupingShape>) -> SeriesKind {
        let has_exemplars = self.aggregate.groupings.iter().any(|grouping| grouping.measures.exemplar);
        let series_max = self.aggregate.job_groups_max.unwrap_or(job_series_max(self.series_max));

        SeriesKind {
            step: grid.step,
            grid_start: grid.start,
            intervals: grid.intervals,
            exemplars_max: if has_exemplars { EXEMPLAR_PER_SERIES } else { 0 },
            series_max: u32::try_from(series_max).unwrap_or(u32::MAX),
            sketches: true,
            limits_joins: false,
            rare_exemplars_only: false,
            sample: None,
            from_samples: false,
            extrapolation: self.extrapolation.clone(),
            groupings,
        }
    }
}

/// At least one function, as every function also counts.
fn functions_for(measures: &Measures) -> Vec<MetricsFunction> {
    let mut functions = Vec::new();

    if let Some(attribute) = &measures.min {
        functions.push(MetricsFunction::MinOverTime(attribute.clone()));
    }
    if let Some(attribute) = &measures.max {
        functions.push(MetricsFunction::MaxOverTime(attribute.clone()));
    }
    if let Some(attribute) = &measures.sum {
        functions.push(MetricsFunction::SumOverTime(attribute.clone()));
    }
    if measures.sketch {
        functions.push(MetricsFunction::QuantileOverTime(Intrinsic::Duration.into(), vec![ANY_QUANTILE]));
    }

    if functions.is_empty() {
        functions.push(MetricsFunction::CountOverTime);
    }
    functions
}
