//! Requests of the API, independent of HTTP and gRPC: validated, with defaults.
//! Owns: defaults and limits of searches. Does not own: the formats of HTTP and gRPC, running a search (`query`).

use std::ops::Range;
use std::time::Duration;

use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Extrapolation, Search, SeriesKind, TracesKind};
use vivace_traceql::ast::{Body, Literal, Query};
use vivace_traceql::{CompiledQuery, Grid, TEXT_BYTES_MAX, TraceOrder, check_points, default_step, parse};

use crate::api::common::duration::go_duration;
use crate::api::common::visible::Visible;
use crate::query::{SearchQuery, SeriesQuery, Window};
use crate::{Config, QueryError};

mod legacy_search;
mod tag_requests;

pub(crate) use legacy_search::{containing, escaped, filters_of_tags};
pub(crate) use tag_requests::{TagLookup, TagNamesRequest, TagValuesRequest};

/// Default number of traces.
pub(crate) const LIMIT_DEFAULT: u32 = 20;
const LIMIT_MAX: u32 = 262_144;
/// Default number of spans in each spanset.
const SPANS_DEFAULT: u32 = 3;
const SPANS_MAX: u32 = 100;
const EXEMPLARS_DEFAULT: u32 = 100;
const EXEMPLARS_MAX: u32 = 10_000;
/// An hour for the day on which clocks are set back. A minute for dashboards, which read their clock once for the start
/// and once for the end, and round both outwards.
const RANGE_TOLERANCE: Duration = Duration::from_secs(3600 + 60);

/// A query, and who asked it.
#[derive(Clone, Debug)]
pub(crate) struct Asked<'a> {
    pub(crate) tenants: &'a [TenantId],
    pub(crate) visible: &'a Visible,
    pub(crate) query: &'a str,
    /// None: all times.
    pub(crate) range: Option<Range<UnixNanos>>,
}

/// The newest or the slowest traces that match.
#[derive(Clone, Debug)]
pub(crate) struct TracesRequest {
    pub(crate) query: String,
    pub(crate) order: TraceOrder,
    pub(crate) limit: u32,
    /// 0: the default.
    pub(crate) spans_max: u32,
    pub(crate) range: Option<Range<UnixNanos>>,
    pub(crate) visible: Visible,
}

impl TracesRequest {
    pub(crate) fn asked_by<'a>(&'a self, tenants: &'a [TenantId]) -> Asked<'a> {
        Asked { tenants, visible: &self.visible, query: &self.query, range: self.range.clone() }
    }

    /// The query, with the number of traces and of spans in each spanset.
    pub(crate) fn to_query(
        &self,
        tenants: Vec<TenantId>,
        config: &Config,
    ) -> Result<(SearchQuery, u32, u32), QueryError> {
        if self.limit == 0 {
            return Err(invalid("limit must be more than 0"));
        }
        if self.limit > LIMIT_MAX {
            return Err(invalid(format!("limit {} exceeds the maximum of {LIMIT_MAX}", self.limit)));
        }
        if self.spans_max > SPANS_MAX {
            return Err(invalid(format!("spss {} exceeds the maximum of {SPANS_MAX}", self.spans_max)));
        }
        let spans_max = if self.spans_max == 0 { SPANS_DEFAULT } else { self.spans_max };
        check_range(self.range.as_ref(), config)?;
        let (parsed, text) = self.visible.limit(parsed(&self.query)?, &self.query)?;
        if !matches!(parsed.body, Body::Spans(_)) {
            return Err(invalid("a metrics query is no search; ask /api/metrics/query_range"));
        }
        let kind = TracesKind { limit: self.limit, spans_max };
        let kind = match self.order {
            TraceOrder::Newest => Kind::Traces(kind),
            TraceOrder::Slowest => Kind::SlowestTraces(kind),
        };
        let query = new_query(tenants, (&parsed, text), self.range.clone(), kind, &self.visible)?;
        Ok((query, self.limit, spans_max))
    }
}

/// The order of this name; empty: the default.
pub(crate) fn trace_order(name: &str) -> Result<TraceOrder, QueryError> {
    match name {
        "" | "newest" => Ok(TraceOrder::Newest),
        "slowest" => Ok(TraceOrder::Slowest),
        _ => Err(invalid("order must be newest or slowest")),
    }
}

/// Series over a time range, or one sample of each.
#[derive(Clone, Debug)]
pub(crate) struct SeriesRequest {
    pub(crate) query: String,
    pub(crate) range: Range<UnixNanos>,
    /// Nanoseconds; 0: chosen by the time range.
    pub(crate) step: u64,
    /// 0: the default.
    pub(crate) exemplars: u32,
    /// 0: the configured limit.
    pub(crate) series_max: u32,
    pub(crate) instant: bool,
    /// Applies if the query has no hint `extrapolate`.
    pub(crate) extrapolate: bool,
    pub(crate) visible: Visible,
}

impl SeriesRequest {
    pub(crate) fn asked_by<'a>(&'a self, tenants: &'a [TenantId]) -> Asked<'a> {
        Asked { tenants, visible: &self.visible, query: &self.query, range: Some(self.range.clone()) }
    }

    pub(crate) fn to_query(
        &self,
        tenants: Vec<TenantId>,
        config: &Config,
        extrapolation: Extrapolation,
    ) -> Result<SeriesQuery, QueryError> {
        let Range { start, end } = self.range;
        if start >= end {
            return Err(invalid("start must be before end"));
        }
        let (length, most) = (end.since(start), config.metrics_range_max);
        if !is_allowed(length, most) {
            let most = go_duration(most);
            return Err(invalid(format!(
                "metrics query time range exceeds the maximum allowed duration of {most} (VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX, or max_metrics_duration of the tenant)"
            )));
        }
        let (mut query, mut text) = self.visible.limit(parsed(&self.query)?, &self.query)?;
        let Body::Metrics(body) = &mut query.body else {
            return Err(invalid(
                "the query is a search, not a metrics query: it has no function; add one, such as | rate()",
            ));
        };
        if config.tempo_labels && body.use_tempo_labels() {
            text = query.to_string();
        }
        let (grid, exemplars_max) = (self.grid(config)?, self.exemplars_max(&query));
        let kind = SeriesKind {
            step: grid.step,
            grid_start: grid.start,
            intervals: grid.intervals,
            exemplars_max,
            // Which series are in the answer is known only after all jobs, so jobs return more.
            series_max: u32::try_from(config.series_max.saturating_mul(2)).unwrap_or(u32::MAX),
            sketches: !query.wants_tempo_quantiles(),
            extrapolation: query.extrapolates().unwrap_or(self.extrapolate).then_some(extrapolation),
        };
        let range = UnixNanos(grid.start)..UnixNanos(grid.timestamp(grid.intervals.saturating_sub(1)));
        let series_max = match self.series_max as usize {
            0 => config.series_max,
            requested => requested.min(config.series_max),
        };
        let search = new_query(tenants, (&query, text), Some(range), Kind::Series(kind), &self.visible)?;
        Ok(SeriesQuery { search, query, grid, exemplars_max, series_max })
    }

    /// A hint of the query wins: `with(exemplars=false)`, `with(exemplars=10)`.
    fn exemplars_max(&self, query: &Query) -> u32 {
        let hint = query.hints.iter().find(|(name, _)| name == "exemplars").map(|(_, value)| value);
        let exemplars = match hint {
            _ if self.instant => 0,
            Some(Literal::Bool(false)) => 0,
            Some(Literal::Int(count)) => u32::try_from(*count).unwrap_or(0),
            _ if self.exemplars == 0 => EXEMPLARS_DEFAULT,
            _ => self.exemplars,
        };
        exemplars.min(EXEMPLARS_MAX)
    }

    fn grid(&self, config: &Config) -> Result<Grid, QueryError> {
        let Range { start, end } = self.range;
        if self.instant {
            return Ok(Grid::instant(start.0, end.0));
        }
        let range = end.0 - start.0;
        let step = if self.step == 0 { default_step(range) } else { self.step };
        let points_max = config.metrics_points_max;
        check_points(range, step, points_max).map_err(|least| {
            let least = go_duration(Duration::from_nanos(least));
            invalid(format!(
                "step is too small: a series would have more than {points_max} points (VIVACE_QUERY_FRONTEND_METRICS_POINTS_MAX); the minimum step for this time is {least}"
            ))
        })?;
        Ok(Grid::range(start.0, end.0, step))
    }
}

/// Parses the query.
fn parsed(query: &str) -> Result<Query, QueryError> {
    if query.len() > TEXT_BYTES_MAX {
        return Err(invalid(format!(
            "query of {} bytes exceeds the maximum of {TEXT_BYTES_MAX}",
            query.len()
        )));
    }
    Ok(parse(query)?)
}

/// The search for this kind of result. Queriers get the query as text; here it is compiled only to learn whether it
/// needs full traces.
fn new_query(
    tenants: Vec<TenantId>,
    (query, text): (&Query, String),
    range: Option<Range<UnixNanos>>,
    kind: Kind,
    visible: &Visible,
) -> Result<SearchQuery, QueryError> {
    let compiled =
        CompiledQuery::compile(query, &kind).map_err(|error| QueryError::Invalid(error.to_string()))?;
    let (start, end) = range.as_ref().map_or((0, 0), |range| (range.start.0, range.end.0));
    let search = Search { tenant: String::new(), query: text, start, end, kind: Some(kind) };
    let blocks = range.map_or(Window::Any, Window::Of);
    let (full_traces, masked) = (compiled.needs_full_trace(), visible.filter().is_some());
    Ok(SearchQuery { tenants, search, blocks, full_traces, masked })
}

fn check_range(range: Option<&Range<UnixNanos>>, config: &Config) -> Result<(), QueryError> {
    let Some(range) = range else {
        return Ok(());
    };
    if range.start >= range.end {
        return Err(invalid("start must be before end"));
    }
    let (length, most) = (range.end.since(range.start), config.search_range_max);
    if is_allowed(length, most) {
        return Ok(());
    }
    let (length, most) = (go_duration(length), go_duration(most));
    Err(invalid(format!(
        "range specified by start and end ({length}) exceeds {most} (VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX, or max_search_duration of the tenant)"
    )))
}

/// Whether a time range is within a limit as people mean it: "last 7 days" is within 168 hours. A limit of 0 is none.
fn is_allowed(length: Duration, most: Duration) -> bool {
    most.is_zero() || length <= most.saturating_add(RANGE_TOLERANCE)
}

fn invalid(message: impl Into<String>) -> QueryError {
    QueryError::Invalid(message.into())
}
