//! What all APIs have in common: tenants, masks, parameters, checked requests, summaries, hints, and the bodies of
//! answers.
//! Does not own: the paths and messages of an API, running queries (`query`).

pub(super) mod apart;
pub(super) mod costs;
pub(super) mod duration;
pub(super) mod encoded_body;
pub(super) mod hints;
pub(super) mod json;
pub(super) mod lookup;
pub(super) mod otlp_json;
pub(super) mod params;
pub(super) mod requests;
pub(super) mod serving;
pub(super) mod streamed_body;
pub(super) mod summaries;
mod tenants;
pub(super) mod visible;

use std::sync::Arc;

use vivace_memory::Governor;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::FoundTags;
use vivace_runtime::BuildInfo;

use self::requests::{SeriesRequest, TagLookup, TagNamesRequest, TagValuesRequest, TracesRequest};
pub(crate) use self::tenants::Tenancy;
use crate::compute::{compute, compute_over};
use crate::query::{QueryRunner, Reports, SeriesResult, TagsResult, TracesResult};
use crate::{Config, Metrics, QueryError};

/// What the handlers of all APIs work with.
pub(crate) struct Api {
    pub(crate) config: Config,
    pub(crate) queries: Arc<QueryRunner>,
    pub(crate) tenancy: Tenancy,
    pub(crate) build: BuildInfo,
    /// The page of `/api/status/services`.
    pub(crate) services: Arc<dyn Fn() -> String + Send + Sync>,
    pub(crate) metrics: Metrics,
    /// For answers.
    pub(crate) memory: Arc<Governor>,
    pub(crate) llm_mapping: Arc<crate::llm_mapping::LlmMapping>,
}

impl Api {
    /// For time ranges relative to now.
    pub(crate) fn now(&self) -> UnixNanos {
        self.queries.searcher.clock.now()
    }

    /// The newest or the slowest traces that match.
    pub(crate) async fn search(
        &self,
        tenants: Vec<TenantId>,
        request: &TracesRequest,
        reports: Reports<TracesResult>,
    ) -> Result<TracesResult, QueryError> {
        let (asking, order) = (tenants.clone(), request.order);
        let asked = request.asked_by(&asking);
        let (request, config) = (request.clone(), self.queries.searcher.settings_for(&tenants));
        let query = async {
            let bytes = request.visible.compile_bytes(&request.query);
            let (query, limit, spans_max) =
                compute_over(bytes, move || request.to_query(tenants, &config)).await?;
            self.queries.searcher.traces(&query, order, limit, spans_max, reports).await
        };
        let found = self.queries.limited(&asking, asked.query, query).await;
        self.with_advice(asked, found).await
    }

    /// Series of a metrics query.
    pub(crate) async fn series(
        &self,
        tenants: Vec<TenantId>,
        request: &SeriesRequest,
        reports: Reports<SeriesResult>,
    ) -> Result<SeriesResult, QueryError> {
        let asking = tenants.clone();
        let asked = request.asked_by(&asking);
        let (request, config) = (request.clone(), self.queries.searcher.settings_for(&tenants));
        let query = async {
            let bytes = request.visible.compile_bytes(&request.query);
            let extrapolation = self.queries.searcher.extrapolation(&tenants);
            let query =
                compute_over(bytes, move || request.to_query(tenants, &config, extrapolation)).await?;
            self.queries.searcher.series(&query, reports).await
        };
        let found = self.queries.limited(&asking, asked.query, query).await;
        self.with_advice(asked, found).await
    }

    /// Names of attributes.
    pub(crate) async fn tag_names(
        &self,
        tenants: Vec<TenantId>,
        request: &TagNamesRequest,
        reports: Reports<TagsResult>,
    ) -> Result<TagsResult, QueryError> {
        let text = request.filter.as_str();
        let config = self.queries.searcher.settings_for(&tenants);
        let (request, now, asking) = (request.clone(), self.now(), tenants.clone());
        self.tags(&asking, text, move || request.to_query(tenants, now, &config), reports).await
    }

    /// Values of an attribute.
    pub(crate) async fn tag_values(
        &self,
        tenants: Vec<TenantId>,
        request: &TagValuesRequest,
        reports: Reports<TagsResult>,
    ) -> Result<TagsResult, QueryError> {
        let text = request.filter.as_str();
        let config = self.queries.searcher.settings_for(&tenants);
        let (request, now, asking) = (request.clone(), self.now(), tenants.clone());
        self.tags(&asking, text, move || request.to_query(tenants, now, &config), reports).await
    }

    async fn tags(
        &self,
        tenants: &[TenantId],
        text: &str,
        plan: impl FnOnce() -> Result<TagLookup, QueryError> + Send + 'static,
        reports: Reports<TagsResult>,
    ) -> Result<TagsResult, QueryError> {
        let query = async {
            match compute(plan).await? {
                TagLookup::Known(values) => {
                    let tags = FoundTags { values, ..FoundTags::default() };
                    Ok(TagsResult { tags, ..TagsResult::default() })
                }
                TagLookup::Search(query, tags_max) => {
                    self.queries.searcher.tags(&query, tags_max, reports).await
                }
            }
        };
        self.queries.limited(tenants, text, query).await
    }
}
