//! Runs the metrics queries of one summary.
//! Owns: what all summaries share: tenants, time range, mask, limits, and what an answer says of its costs and gaps.

mod parts;
mod periods;

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use parking_lot::Mutex;
use serde::Serialize;
use vivace_memory::Permit;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::JobCosts;
use vivace_proto::internal::search::Kind;
use vivace_traceql::ast::Body;
use vivace_traceql::{Grid, Sampling, SeriesMerger, parse};

use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::costs;
use crate::api::common::encoded_body::encode_json;
use crate::api::common::params::Params;
use crate::api::common::requests::{Asked, SeriesRequest};
use crate::api::common::visible::Visible;
use crate::compute::compute_over;
use crate::query::{ROUGH, Reports, SeriesQuery, SeriesResult, UNWEIGHTED, Window};
use crate::view::damage::{self, Damaged};

/// One interval for all times. The range of the search still chooses the spans, and the cached result of a block serves
/// every range that contains it.
const ALL_TIMES: Grid = Grid::instant(0, i64::MAX as u64);

/// The request for a summary.
pub(crate) struct Scanner {
    /// Empty unless it comes from a route.
    pub(crate) params: Params,
    pub(crate) visible: Visible,
    /// Whether sampled spans count for what they stand for.
    pub(crate) extrapolate: bool,
    api: Arc<Api>,
    tenants: Vec<TenantId>,
    range: Range<UnixNanos>,
    notes: Mutex<Notes>,
}

/// What the scans so far have to add to the answer.
#[derive(Default)]
struct Notes {
    costs: Option<JobCosts>,
    damaged: Vec<Arc<Damaged>>,
    truncated: bool,
    rough: bool,
    sampling: Sampling,
    /// Of their results.
    memory: Vec<Arc<Permit>>,
}

/// A summary, and what its answer has to say of it.
pub(crate) struct Summarized<T> {
    pub(crate) summary: T,
    /// Why it is partial, if it is.
    pub(crate) message: Option<String>,
    /// Its numbers are estimates, as some spans stood for others.
    pub(crate) extrapolated: bool,
    costs: Option<JobCosts>,
    damaged: Vec<Arc<Damaged>>,
    _memory: Vec<Arc<Permit>>,
}

#[derive(Serialize)]
struct Answer<T> {
    #[serde(flatten)]
    summary: T,
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    extrapolated: bool,
}

impl FromRequestParts<Arc<Api>> for Scanner {
    type Rejection = QueryError;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Self, QueryError> {
        let tenants = api.tenancy.tenants(&parts.headers)?;
        let params = Params::of(&parts.uri)?;
        let range = params.range_or_last_hour(api.now())?;
        Ok(Self { params, ..Self::new(api, tenants, Visible::of(&parts.extensions), range) })
    }
}

impl Scanner {
    /// For the spans that started in the range, which must not be empty.
    pub(crate) fn new(
        api: &Arc<Api>,
        tenants: Vec<TenantId>,
        visible: Visible,
        range: Range<UnixNanos>,
    ) -> Self {
        let (params, notes) = Default::default();
        Self { params, visible, extrapolate: false, api: Arc::clone(api), tenants, range, notes }
    }

    /// Length of the time range.
    pub(crate) fn seconds(&self) -> f64 {
        self.range.end.since(self.range.start).as_secs_f64()
    }

    /// The time range in equal parts, to the nanosecond.
    pub(crate) const fn slices(&self, intervals: u32) -> Grid {
        let Range { start, end } = self.range;
        Grid { start: start.0, step: (end.0 - start.0).div_ceil(intervals as u64), intervals }
    }

    /// The spans of a search query that the caller may see, as a pipeline that more stages can follow.
    pub(crate) async fn spans(&self, query: &str) -> Result<VisibleSelection, QueryError> {
        let (text, visible) = (query.to_owned(), self.visible.clone());
        let limit = move || {
            let query = parse(&text)?;
            match visible.limit(query, &text)?.0.body {
                Body::Spans(pipeline) => Ok(VisibleSelection(pipeline.to_string())),
                Body::Metrics(_) => {
                    Err(QueryError::Invalid("q must be a search, not a metrics query".into()))
                }
            }
        };
        let spans = compute_over(self.visible.compile_bytes(query), limit).await;
        let asked = Asked { tenants: &self.tenants, visible: &self.visible, query, range: None };
        self.api.with_advice(asked, spans).await
    }

    /// Runs a scan in one pass over the data. `finish` reads its counts, off the async threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        scan: Scan,
        finish: impl FnOnce(&SeriesMerger) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let found = self
            .merged(scan, |merger| {
                (finish(merger), merger.is_truncated(), merger.is_rough(), merger.sampling())
            })
            .await?;
        let mut notes = self.notes.lock();
        // Scans meet the same files.
        let known: HashSet<_> = notes.damaged.iter().map(ToString::to_string).collect();
        notes.damaged.extend(found.damaged.iter().filter(|it| !known.contains(&it.to_string())).cloned());
        let ((result, truncated, rough, sampling), memory) = found.into_parts();
        notes.truncated |= truncated;
        notes.rough |= rough;
        notes.sampling.sampled |= sampling.sampled;
        notes.sampling.unweighted |= sampling.unweighted;
        notes.memory.extend(memory);
        Ok(result)
    }

    /// Runs a scan, and notes only its costs.
    pub(super) async fn merged<T: Send + 'static>(
        &self,
        scan: Scan,
        finish: impl FnOnce(&SeriesMerger) -> T + Send + 'static,
    ) -> Result<SeriesResult<T>, QueryError> {
        let (searcher, query) = (&self.api.queries.searcher, self.series_query(scan).await?);
        let found = searcher.merged_series(&query, Reports::none(), |merger| Ok(finish(merger))).await?;
        JobCosts::add(&mut self.notes.lock().costs, found.totals.costs);
        Ok(found)
    }

    async fn series_query(&self, scan: Scan) -> Result<SeriesQuery, QueryError> {
        let searcher = &self.api.queries.searcher;
        let request = SeriesRequest {
            query: scan.query(),
            // Limits apply to the range that was asked for.
            range: self.range.clone(),
            step: 0,
            exemplars: 0,
            series_max: 0,
            instant: true,
            extrapolate: self.extrapolate,
            // Each pipeline begins with a visible selection.
            visible: Visible::default(),
        };
        let (tenants, config) = (self.tenants.clone(), searcher.settings_for(&self.tenants));
        let bytes = vivace_traceql::compile_bytes(&request.query);
        let extrapolation = searcher.extrapolation(&tenants);
        let mut query =
            compute_over(bytes, move || request.to_query(tenants, &config, extrapolation)).await?;
        query.search.masked = self.visible.filter().is_some();
        query.grid = scan.grid.unwrap_or(ALL_TIMES);
        let search = &mut query.search.search;
        if let Some(Kind::Series(kind)) = &mut search.kind {
            Grid { start: kind.grid_start, step: kind.step, intervals: kind.intervals } = query.grid;
            kind.series_max = scan.job_series_max.unwrap_or(kind.series_max);
        }
        if let Some(range) = scan.range {
            (search.start, search.end) = (range.start, range.end);
            query.search.blocks = Window::Of(UnixNanos(range.start)..UnixNanos(range.end));
        }
        Ok(query)
    }

    /// Makes the answer say that there were too many values to count all.
    pub(crate) fn note_truncated(&self) {
        self.notes.lock().truncated = true;
    }

    /// Makes a summary as one query of the tenants. `text` is what own traces show of it.
    pub(crate) async fn summarize<T>(
        &self,
        text: &str,
        summary: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<Summarized<T>, QueryError> {
        let summary = self.api.queries.limited(&self.tenants, text, Box::pin(summary)).await?;
        let Notes { costs, damaged, truncated, rough, sampling, memory } =
            std::mem::take(&mut *self.notes.lock());
        let limit = truncated.then(|| "there are too many values to count all; some are missing".to_owned());
        let unweighted = (sampling.sampled && sampling.unweighted).then(|| UNWEIGHTED.to_owned());
        let reasons = limit.into_iter().chain(rough.then(|| ROUGH.to_owned())).chain(unweighted);
        let message = reasons.chain(damage::message(&damaged)).reduce(|a, b| format!("{a}; {b}"));
        Ok(Summarized { summary, message, extrapolated: sampling.sampled, costs, damaged, _memory: memory })
    }

    /// The same as a response in JSON.
    pub(crate) async fn answer<T: Serialize + Send + 'static>(
        &self,
        text: &str,
        summary: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<Response, QueryError> {
        let Summarized { summary, message, extrapolated, costs, damaged, _memory } =
            self.summarize(text, summary).await?;
        let message = message.unwrap_or_default();
        let mut response = encode_json(Answer { summary, message, extrapolated }, &self.api).await?;
        let headers = response.headers_mut();
        headers.extend(costs::header(costs).map(|costs| (costs::SERVER_TIMING, costs)));
        headers.extend(damage::headers(&damaged));
        Ok(response)
    }
}

/// A pipeline that selects only spans that the caller may see.
pub(crate) struct VisibleSelection(String);

impl VisibleSelection {
    /// The length of its text.
    pub(crate) const fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Those of its spans that meet a condition, which must reveal nothing of hidden spans.
    pub(crate) fn and(&self, condition: &str) -> Self {
        Self(format!("{} | {{ {condition} }}", self.0))
    }
}

/// Metrics pipelines that are evaluated together.
#[derive(Clone, Default)]
pub(crate) struct Scan {
    pipelines: Vec<String>,
    /// Unix nanoseconds; none: the range of the request.
    pub(crate) range: Option<Range<u64>>,
    /// None: one interval.
    pub(crate) grid: Option<Grid>,
    /// Follows the pipelines.
    pub(crate) hints: &'static str,
    /// Series of each pipeline that a job returns; none: as for any query.
    pub(crate) job_series_max: Option<u32>,
}

impl Scan {
    /// Adds a pipeline, and returns the number of its tallies.
    pub(crate) fn add(&mut self, spans: &VisibleSelection, function: &str) -> usize {
        self.pipelines.push(format!("({} | {function})", spans.0));
        self.pipelines.len() - 1
    }

    /// The length of its text.
    pub(crate) fn bytes(&self) -> usize {
        self.pipelines.iter().map(String::len).sum()
    }

    /// Queriers count each pipeline by itself. Nobody calculates the sum.
    fn query(&self) -> String {
        format!("{}{}", self.pipelines.join(" + "), self.hints)
    }
}
