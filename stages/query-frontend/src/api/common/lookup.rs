//! Looks up one trace as its caller may see it, and says in headers how complete it is.

use std::ops::Range;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use vivace_block::Excerpt;
use vivace_human::{PastedTrace, read_span_id};
use vivace_model::{SpanId, TenantId, TraceId, UnixNanos};

use super::params::Params;
use super::visible::Visible;
use super::{Api, costs};
use crate::QueryError;
use crate::query::{TraceByIdResult, TraceQuery};
use crate::view::damage;

/// Names the offset of each partition below which the answer is complete.
const COMPLETE_THROUGH: HeaderName = HeaderName::from_static("x-vivace-complete-through");
const BLOCKS_INSPECTED: HeaderName = HeaderName::from_static("x-vivace-blocks-inspected");
const BLOCKS_SKIPPED: HeaderName = HeaderName::from_static("x-vivace-blocks-skipped");
const BYTES_READ: HeaderName = HeaderName::from_static("x-vivace-bytes-read");
/// A longer header is left out: proxies and clients refuse it.
const HEADER_BYTES_MAX: usize = 4 << 10;

/// What an answer without a trace says. Grafana knows such a text by its first words.
pub(crate) const TRACE_NOT_FOUND: &str = "trace not found: check that the id has all its digits, and the tenant. \
    The trace may also not have been sampled, still be on its way, or have expired";

/// The trace that a request names.
pub(crate) struct Lookup {
    pub(crate) tenants: Vec<TenantId>,
    pub(crate) trace_id: TraceId,
    pub(crate) range: Option<Range<UnixNanos>>,
    pub(crate) crop: bool,
}

impl Lookup {
    pub(crate) fn of(api: &Api, id: &str, uri: &Uri, headers: &HeaderMap) -> Result<Self, QueryError> {
        let (tenants, trace_id) = (api.tenancy.tenants(headers)?, pasted_trace(id)?.id());
        let params = Params::of(uri)?;
        let (range, crop) = (params.range(api.now())?, params.flag("crop")?);
        if crop && range.is_none() {
            return Err(QueryError::Invalid("crop needs start and end".into()));
        }
        Ok(Self { tenants, trace_id, range, crop })
    }

    /// One for each tenant.
    pub(crate) fn queries(&self, excerpt: Excerpt) -> Vec<TraceQuery> {
        let Self { trace_id, crop, .. } = *self;
        let query = |tenant| TraceQuery { tenant, trace_id, range: self.range.clone(), crop, excerpt };
        self.tenants.iter().cloned().map(query).collect()
    }

    /// Runs a query for the trace within the limits of its tenants.
    pub(crate) async fn limited<T>(
        &self,
        api: &Api,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        api.queries.limited(&self.tenants, &self.trace_id.to_string(), query).await
    }

    /// The spans, as the caller may see them.
    pub(crate) async fn find(
        &self,
        api: &Api,
        visible: &Visible,
        excerpt: Excerpt,
    ) -> Result<TraceByIdResult, QueryError> {
        let found = self.limited(api, api.queries.finder.find(self.queries(excerpt))).await?;
        self.masked(api, visible, found).await
    }

    /// What the caller may see of the spans that its queries found.
    pub(crate) async fn masked(
        &self,
        api: &Api,
        visible: &Visible,
        found: TraceByIdResult,
    ) -> Result<TraceByIdResult, QueryError> {
        match visible.filter() {
            Some(visible) => found.masked(self.trace_id, visible.clone(), api.config.query_timeout).await,
            None => Ok(found),
        }
    }
}

pub(crate) fn pasted_trace(text: &str) -> Result<PastedTrace, QueryError> {
    PastedTrace::read(text).map_err(|error| QueryError::Invalid(error.to_string()))
}

pub(crate) fn span_id(text: &str) -> Result<SpanId, QueryError> {
    read_span_id(text).map_err(|error| QueryError::Invalid(error.to_string()))
}

/// Response headers with the metrics and the completeness of an answer.
pub(crate) fn description_headers(api: &Api, found: &TraceByIdResult) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let topic = api.queries.finder.views.topic();
    let through = found.through.iter().map(|(partition, offset)| format!("{topic}/{partition}@{offset}"));
    let through = through.collect::<Vec<_>>().join(",");
    if through.len() <= HEADER_BYTES_MAX
        && let Ok(value) = HeaderValue::from_str(&through)
    {
        headers.insert(COMPLETE_THROUGH, value);
    }
    headers.insert(BLOCKS_INSPECTED, found.totals.blocks.into());
    headers.insert(BLOCKS_SKIPPED, found.blocks_skipped.into());
    headers.insert(BYTES_READ, found.totals.bytes_inspected.into());
    headers.extend(costs::header(found.totals.costs).map(|costs| (costs::SERVER_TIMING, costs)));
    headers.extend(damage::headers(&found.damaged));
    headers
}
