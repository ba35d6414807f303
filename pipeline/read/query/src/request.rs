//! Requests for traces and series.
//! Owns: their defaults and limits, and what queriers are asked. Does not own: running them (`search`).

pub(crate) mod tags;

use std::ops::Range;
use std::time::Duration;

use jiff::tz::TimeZone;
use vivace_model::{UnixNanos, go_duration};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Extrapolation, SeriesKind, TracesKind};
use vivace_traceql_evaluation::{Grid, TraceOrder, check_points, default_step};
use vivace_traceql_results::LocalDays;
use vivace_traceql_syntax::ast::{Body, Literal, Query};

use crate::plan::SearchQuery;
use crate::{Caller, Config, ParsedQuery, QueryError};

/// The traces of one search at most.
const LIMIT_MAX: u32 = 262_144;
/// The spans of each spanset.
const SPANS_DEFAULT: u32 = 3;
const SPANS_MAX: u32 = 100;
/// The exemplars of a metrics query.
const EXEMPLARS_DEFAULT: u32 = 100;
const EXEMPLARS_MAX: u32 = 10_000;
/// By how much a time range may exceed its limit:
/// - an hour for the day on which clocks are set back;
/// - a minute for dashboards, which read their clock once for the start and once for the end, and round both outwards.
const RANGE_TOLERANCE: Duration = Duration::from_secs(3600 + 60);

/// The newest or the slowest traces that match.
#[derive(Clone, Debug)]
pub struct SearchRequest {
    /// A query without a metrics function.
    pub query: ParsedQuery,
    /// Which traces come first.
    pub order: TraceOrder,
    /// The number of traces.
    pub limit: u32,
    /// The number of spans in each spanset; 0: the default.
    pub spans_max: u32,
    /// None: all times.
    pub range: Option<Range<UnixNanos>>,
}

/// A valid search for traces.
pub(crate) struct TracesQuery {
    pub(crate) search: SearchQuery,
    pub(crate) order: TraceOrder,
    pub(crate) limit: u32,
    pub(crate) spans_max: u32,
}

impl SearchRequest {
    pub(crate) fn plan(self, caller: &Caller, config: &Config) -> Result<TracesQuery, QueryError> {
        self.check_limits()?;
        check_range(self.range.as_ref(), config)?;

        let restricted = caller.restrict(self.query)?;
        if !matches!(restricted.query.body, Body::Spans(_)) {
            return Err(invalid("a metrics query is no search; ask /api/metrics/query_range"));
        }

        let spans_max = if self.spans_max == 0 { SPANS_DEFAULT } else { self.spans_max };
        let limits = TracesKind { limit: self.limit, spans_max };
        let kind = match self.order {
            TraceOrder::Newest => Kind::Traces(limits),
            TraceOrder::Slowest => Kind::SlowestTraces(limits),
        };

        let search = SearchQuery::new(caller, &restricted, self.range, kind)?;
        Ok(TracesQuery { search, order: self.order, limit: self.limit, spans_max })
    }

    fn check_limits(&self) -> Result<(), QueryError> {
        if self.limit == 0 {
            return Err(invalid("limit must be more than 0"));
        }
        if self.limit > LIMIT_MAX {
            return Err(invalid(format!("limit {} exceeds the maximum of {LIMIT_MAX}", self.limit)));
        }
        if self.spans_max > SPANS_MAX {
            return Err(invalid(format!("spss {} exceeds the maximum of {SPANS_MAX}", self.spans_max)));
        }
        Ok(())
    }
}

/// Series over a time range, or one sample of each.
#[derive(Clone, Debug)]
pub struct SeriesRequest {
    /// A query with a metrics function.
    pub query: ParsedQuery,
    /// When the spans started.
    pub range: Range<UnixNanos>,
    /// The nanoseconds between samples; 0: chosen by the time range.
    pub step: u64,
    /// Where steps of whole days end at midnight; none: at multiples of the step.
    pub time_zone: Option<TimeZone>,
    /// The exemplars at most; 0: the default.
    pub exemplars: u32,
    /// The series at most; 0: the configured limit.
    pub series_max: u32,
    /// Whether each series has one sample, for the entire range.
    pub instant: bool,
    /// Whether a sampled span counts for all the spans that it stands for, unless the query has the hint `extrapolate`.
    pub extrapolate: bool,
}

/// A valid metrics query.
#[derive(Clone, Debug)]
pub(crate) struct SeriesQuery {
    pub(crate) search: SearchQuery,
    pub(crate) query: Query,
    pub(crate) grid: Grid,
    pub(crate) exemplars_max: u32,
    /// The series of the answer at most; 0: no limit.
    pub(crate) series_max: usize,
    /// See [`Aggregate::needs_rollups`](crate::Aggregate::needs_rollups).
    pub(crate) needs_rollups: bool,
    /// Whether it fails if its sketches are too large, instead of counting by powers of two.
    pub(crate) needs_sketches: bool,
}

impl SeriesRequest {
    /// A range query with all defaults.
    pub const fn new(query: ParsedQuery, range: Range<UnixNanos>) -> Self {
        Self {
            query,
            range,
            step: 0,
            time_zone: None,
            exemplars: 0,
            series_max: 0,
            instant: false,
            extrapolate: false,
        }
    }

    pub(crate) fn plan(
        self,
        caller: &Caller,
        config: &Config,
        extrapolation: Extrapolation,
    ) -> Result<SeriesQuery, QueryError> {
        check_metrics_range(&self.range, config)?;
        let regular_grid = self.grid(config)?;
        let days = self.local_days(regular_grid.step);
        let grid = days.as_ref().map_or(regular_grid, LocalDays::grid);

        let exemplars_max = self.exemplars_max();
        let series_max = match self.series_max as usize {
            0 => config.series_max,
            requested => requested.min(config.series_max),
        };

        let caller = &caller.with_max_age(self.max_age().unwrap_or(caller.max_age));
        let mut restricted = caller.restrict(self.query)?;
        let Body::Metrics(body) = &mut restricted.query.body else {
            return Err(invalid(
                "the query is a search, not a metrics query: it has no function; add one, such as | rate()",
            ));
        };

        // Queriers get the text, so it has to follow a change of the labels.
        if config.tempo_labels && body.use_tempo_labels() {
            restricted.text = restricted.query.to_string();
        }

        let extrapolates = restricted.query.extrapolates().unwrap_or(self.extrapolate);
        let kind = SeriesKind {
            step: grid.step,
            grid_start: grid.start,
            intervals: grid.intervals,
            exemplars_max,
            rare_exemplars_only: false,
            sample: None,
            from_samples: false,
            series_max: u32::try_from(job_series_max(config.series_max)).unwrap_or(u32::MAX),
            sketches: !restricted.query.wants_tempo_quantiles(),
            extrapolation: extrapolates.then_some(extrapolation),
            limits_joins: false,
            groupings: Vec::new(),
        };

        let range = UnixNanos(grid.start)..UnixNanos(days.as_ref().map_or(grid.end(), LocalDays::end));
        let search =
            SearchQuery { days, ..SearchQuery::new(caller, &restricted, Some(range), Kind::Series(kind))? };
        Ok(SeriesQuery {
            search,
            query: restricted.query,
            grid,
            exemplars_max,
            series_max,
            needs_rollups: false,
            needs_sketches: false,
        })
    }

    /// A hint of the query wins: `with(exemplars=false)`, `with(exemplars=10)`.
    fn exemplars_max(&self) -> u32 {
        if self.instant {
            return 0;
        }

        let requested = if self.exemplars == 0 { EXEMPLARS_DEFAULT } else { self.exemplars };
        let hint = self.query.ast().hints.iter().find(|(name, _)| name == "exemplars");
        let exemplars = match hint {
            Some((_, Literal::Bool(false))) => 0,
            Some((_, Literal::Int(count))) => u32::try_from(*count).unwrap_or(0),
            _ => requested,
        };
        exemplars.min(EXEMPLARS_MAX)
    }

    /// The hint `max_age=2m`, for clients such as Grafana that cannot send a further parameter.
    fn max_age(&self) -> Option<Duration> {
        match self.query.ast().hints.iter().find(|(name, _)| name == "max_age")? {
            (_, Literal::Duration(nanos)) => u64::try_from(*nanos).ok().map(Duration::from_nanos),
            _ => None,
        }
    }

    fn local_days(&self, step: u64) -> Option<LocalDays> {
        let zone = self.time_zone.as_ref().filter(|_| !self.instant)?;
        LocalDays::range(self.range.start.0, self.range.end.0, step, zone)
    }

    fn grid(&self, config: &Config) -> Result<Grid, QueryError> {
        let Range { start, end } = self.range;
        if self.instant {
            return Ok(Grid::instant(start.0, end.0));
        }

        let length = end.0 - start.0;
        let step = if self.step == 0 { default_step(length) } else { self.step };

        let points_max = config.metrics_points_max;
        if let Err(step_min) = check_points(length, step, points_max) {
            let step_min = go_duration(Duration::from_nanos(step_min));
            return Err(invalid(format!(
                "step is too small: a series would have more than {points_max} points \
                 (VIVACE_QUERY_FRONTEND_METRICS_POINTS_MAX); the minimum step for this time is {step_min}"
            )));
        }

        Ok(Grid::range(start.0, end.0, step))
    }
}

/// The series that a job returns. Which are in the answer is known only after all jobs, so jobs return more.
pub(crate) const fn job_series_max(series_max: usize) -> usize {
    series_max.saturating_mul(2)
}

/// Checks the time range of a search, if it has one.
pub(crate) fn check_range(range: Option<&Range<UnixNanos>>, config: &Config) -> Result<(), QueryError> {
    let Some(range) = range else { return Ok(()) };

    let length = length_of(range)?;
    if is_within_limit(length, config.search_range_max) {
        return Ok(());
    }

    let length = go_duration(length);
    let length_max = go_duration(config.search_range_max);
    Err(QueryError::RangeTooLong(format!(
        "range specified by start and end ({length}) exceeds {length_max} \
         (VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX, or max_search_duration of the tenant)"
    )))
}

/// Checks the time range of a metrics query or an aggregate.
pub(crate) fn check_metrics_range(range: &Range<UnixNanos>, config: &Config) -> Result<(), QueryError> {
    let length = length_of(range)?;
    if is_within_limit(length, config.metrics_range_max) {
        return Ok(());
    }

    let length_max = go_duration(config.metrics_range_max);
    Err(QueryError::RangeTooLong(format!(
        "metrics query time range exceeds the maximum allowed duration of {length_max} \
         (VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX, or max_metrics_duration of the tenant)"
    )))
}

fn length_of(range: &Range<UnixNanos>) -> Result<Duration, QueryError> {
    if range.start >= range.end {
        return Err(invalid("start must be before end"));
    }
    Ok(range.end.since(range.start))
}

/// Whether a time range is within a limit as people mean it: "last 7 days" is within 168 hours. A limit of 0 is none.
fn is_within_limit(length: Duration, length_max: Duration) -> bool {
    length_max.is_zero() || length <= length_max.saturating_add(RANGE_TOLERANCE)
}

fn invalid(message: impl Into<String>) -> QueryError {
    QueryError::Invalid(message.into())
}
