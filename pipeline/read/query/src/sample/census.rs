//! Post-stratification: corrects a sample of some row groups by exact counts of the whole range, by outcome, duration
//! and time. The tenant's rollups have them for most queries. They tell where to find the slow and failed traces that
//! the sample lacks, and what the weights have to add up to.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::try_join_all;
use vivace_model::UnixNanos;
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{DrawnTrace, SeriesKind};
use vivace_traceql_evaluation::Grid;
use vivace_traceql_results::draw::Stratum;
use vivace_traceql_results::{Series, SeriesMerger};
use vivace_traceql_syntax::ast::{
    BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, MetricsExpr, MetricsFunction, Pipeline, Query,
    Status,
};

use super::draw::{Drawn, Population, unless_refused};
use crate::plan::SearchQuery;
use crate::plan::scope::Portion;
use crate::query_result::Reply;
use crate::request::SeriesQuery;
use crate::{Engine, QueryError, QueryResult, Reports, compute};

/// A range up to this length is counted by minutes, a longer one by hours.
const BY_MINUTES_MAX: u64 = 2 * HOUR;
/// A range with more hours than this is counted by several at once.
const INTERVALS_MAX: u64 = 1000;
/// More failed traces are looked for if fewer than this were drawn.
const FAILED_MIN: usize = 10;
/// Counts of spans say how many traces there are if a trace has at most this many matching spans on average.
const MATCHES_MAX: f64 = 1.05;

/// The matching spans of one stratum that started in a minute or an hour.
struct Cell {
    stratum: Stratum,
    time: Range<UnixNanos>,
    spans: f64,
}

/// Traces that a few row groups may lack.
#[derive(Clone, Copy)]
enum RareTraces {
    Failed,
    /// Those that took more than 2 to this power in nanoseconds.
    SlowerThan {
        exponent: u32,
    },
}

/// The matching spans of a stratum.
#[derive(Clone, Copy, Default)]
struct StratumSpans {
    /// By the weights of the drawn traces.
    estimated: f64,
    /// By the census.
    counted: f64,
}

impl RareTraces {
    fn lacking_in(traces: &[DrawnTrace]) -> Vec<Self> {
        let mut lacking = Vec::new();

        let failed_traces = traces.iter().filter(|trace| trace.failed).count();
        if failed_traces < FAILED_MIN {
            lacking.push(Self::Failed);
        }

        let exponent = traces.iter().map(|trace| Stratum::of(trace).exponent).max().unwrap_or(0);
        lacking.push(Self::SlowerThan { exponent });

        lacking
    }

    fn filter(self) -> FieldExpr {
        match self {
            Self::Failed => Intrinsic::Status.equals(Literal::Status(Status::Error)),
            Self::SlowerThan { exponent } => {
                Intrinsic::Duration.op(BinaryOp::Greater, Literal::Duration(2_i64.saturating_pow(exponent)))
            }
        }
    }

    /// When most of them failed, or took the most time; none if there are none.
    fn peak(self, cells: &[Cell]) -> Option<Range<UnixNanos>> {
        let mut scores: BTreeMap<(UnixNanos, UnixNanos), f64> = BTreeMap::new();
        for cell in cells {
            if let Some(span_score) = self.span_score(cell.stratum) {
                *scores.entry((cell.time.start, cell.time.end)).or_default() += cell.spans * span_score;
            }
        }

        let ((start, end), _) = scores.into_iter().max_by(|(_, score), (_, other)| score.total_cmp(other))?;
        Some(start..end)
    }

    /// What a span of this stratum adds to a peak: one failure, or its duration. None if it is not among these traces.
    fn span_score(self, stratum: Stratum) -> Option<f64> {
        match self {
            Self::Failed => stratum.failed.then_some(1.0),
            Self::SlowerThan { exponent } => {
                (stratum.exponent > exponent).then(|| f64::from(stratum.exponent).exp2())
            }
        }
    }
}

impl Engine {
    /// Adds rare traces, and corrects the weights. False if counting would scan more than `spans_max`.
    pub(super) fn add_census<'a>(
        &'a self,
        population: &'a Population,
        drawn: &'a mut Drawn,
        spans_max: f64,
    ) -> Reply<'a, bool> {
        Box::pin(async move {
            let Some(census) = self.census(population.clone(), spans_max).await? else {
                return Ok(QueryResult::new(false));
            };
            let mut answer = QueryResult::new(true);
            let cells = answer.absorb(census);

            let mut drawing = Vec::new();
            for rare in RareTraces::lacking_in(&drawn.traces) {
                let Some(range) = rare.peak(&cells) else { continue };
                drawing.push(self.draw_rare(rare, Population { range, ..population.clone() }, spans_max));
            }
            let rare_draws: Vec<_> =
                try_join_all(drawing).await?.into_iter().map(|draw| answer.absorb(draw)).collect();

            let mut corrected = std::mem::take(drawn);
            *drawn = compute(move || {
                for rare_draw in rare_draws {
                    add_new_traces(&mut corrected, rare_draw);
                }
                calibrate(&mut corrected.traces, &cells);
                Ok(corrected)
            })
            .await?;

            Ok(answer)
        })
    }

    /// Draws rare traces from the time of their peak. A longer peak is first narrowed by a census of its own.
    async fn draw_rare(
        &self,
        rare: RareTraces,
        mut peak: Population,
        spans_max: f64,
    ) -> Result<QueryResult<Drawn>, QueryError> {
        let mut answer = QueryResult::new(());

        let peak_length = peak.range.end.0 - peak.range.start.0;
        if peak_length > MINUTE
            && let Some(census) = self.census(peak.clone(), spans_max).await?
        {
            let finer_cells = answer.absorb(census);
            peak.range = rare.peak(&finer_cells).unwrap_or(peak.range);
        }

        peak.spans = peak.spans.then(&Pipeline::filter([rare.filter()]));
        let drawn = answer.absorb(self.draw(&peak, spans_max).await?);
        Ok(answer.map(|()| drawn))
    }

    /// Counts the matching spans. None if that would scan more than `spans_max`.
    async fn census(
        &self,
        population: Population,
        spans_max: f64,
    ) -> Result<Option<QueryResult<Vec<Cell>>>, QueryError> {
        let range = population.range.clone();
        let query = compute(move || histogram_query(population, spans_max)).await?;

        let grid = query.grid;
        let read_cells = move |merger: SeriesMerger| cells_of(&merger, grid, &range);
        unless_refused(self.merged_series(&query, Reports::none(), read_cells).await)
    }
}

/// The query for the durations of the matching spans, by their status.
fn histogram_query(population: Population, spans_max: f64) -> Result<SeriesQuery, QueryError> {
    let Population { caller, spans, range, .. } = population;

    let function = MetricsFunction::HistogramOverTime(Intrinsic::Duration.into());
    let body = Body::Metrics(MetricsExpr::Pipeline { spans, function, by: vec![Intrinsic::Status.into()] });
    let restricted = caller.restrict(Query { body, hints: Vec::new() }.into())?;

    let grid = grid_for(&range);
    let kind = SeriesKind {
        step: grid.step,
        grid_start: grid.start,
        intervals: grid.intervals,
        ..SeriesKind::default()
    };

    let mut search = SearchQuery::new(&caller, &restricted, Some(range), Kind::Series(kind))?;
    search.portion = Portion::Attempt { spans_max, needs_counts: false, tier: None };

    Ok(SeriesQuery {
        search,
        query: restricted.query,
        grid,
        exemplars_max: 0,
        series_max: 0,
        needs_rollups: false,
        needs_sketches: false,
    })
}

/// Whole minutes or hours that cover the range, as counts have them.
fn grid_for(range: &Range<UnixNanos>) -> Grid {
    let length = range.end.0 - range.start.0;
    let step =
        if length <= BY_MINUTES_MAX { MINUTE } else { (length / INTERVALS_MAX).next_multiple_of(HOUR) };

    let start = range.start.0 / step * step;
    let intervals = (range.end.0 - start).div_ceil(step) as u32;
    Grid { start, step, intervals }
}

/// The cells of the histogram that have spans. Their times are cut to the range.
fn cells_of(merger: &SeriesMerger, grid: Grid, range: &Range<UnixNanos>) -> Result<Vec<Cell>, QueryError> {
    let mut cells = Vec::new();

    for series in merger.finish().map_err(QueryError::of_evaluation)?.series {
        let stratum = stratum_of(&series);

        for (interval, &spans) in (0..).zip(&series.samples) {
            if spans > 0.0 {
                let end = grid.timestamp(interval);
                let time = UnixNanos(end - grid.step).max(range.start)..UnixNanos(end).min(range.end);
                cells.push(Cell { stratum, time, spans });
            }
        }
    }

    Ok(cells)
}

/// The labels of a series are its status, and the upper edge of its bucket in seconds.
fn stratum_of(series: &Series) -> Stratum {
    let failed = series.labels.iter().any(|(_, value)| value.plain() == "error");
    let edge_seconds = series.labels.iter().find_map(|(_, value)| match value {
        Literal::Float(seconds) => Some(*seconds),
        _ => None,
    });

    let edge_nanos = edge_seconds.unwrap_or(0.0) * SECOND as f64;
    Stratum { failed, exponent: edge_nanos.log2().round() as u32 }
}

/// Adds the traces of another draw that `drawn` does not have yet.
fn add_new_traces(drawn: &mut Drawn, other: Drawn) {
    let Drawn { mut traces, partitions, .. } = other;
    traces.retain(|trace| !drawn.partitions.contains_key(&trace.id()));
    drawn.add(traces.into_iter().map(|trace| (partitions[&trace.id()], trace)));
}

/// Makes the weights of each stratum add up to its count. One without traces counts for the nearest of its outcome.
fn calibrate(traces: &mut [DrawnTrace], cells: &[Cell]) {
    let matches: f64 = traces.iter().map(|trace| f64::from(trace.matches)).sum();
    if matches > MATCHES_MAX * traces.len() as f64 {
        return;
    }

    let mut strata: BTreeMap<Stratum, StratumSpans> = BTreeMap::new();
    for trace in &*traces {
        strata.entry(Stratum::of(trace)).or_default().estimated += trace.weight * f64::from(trace.matches);
    }

    for cell in cells {
        let same_outcome = strata.iter_mut().filter(|(stratum, _)| stratum.failed == cell.stratum.failed);
        let nearest =
            same_outcome.min_by_key(|(stratum, _)| stratum.exponent.abs_diff(cell.stratum.exponent));
        if let Some((_, spans)) = nearest {
            spans.counted += cell.spans;
        }
    }

    for trace in traces {
        let StratumSpans { estimated, counted } = strata[&Stratum::of(trace)];
        // A trace stands at least for itself.
        trace.weight = (trace.weight * counted / estimated).max(1.0);
    }
}
