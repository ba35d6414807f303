//! Tempo's API, over HTTP and gRPC.
//! Owns: its requests and responses, and what both protocols have in common.
//! Does not own: running queries (`query`).

mod apart;
mod duration;
mod grpc;
mod http;
mod json;
mod requests;
mod responses;
mod visible;

use std::sync::Arc;

use axum::routing::any_service;
use tonic::server::NamedService;
use vivace_access::{Need, Routes};
use vivace_memory::Governor;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::FoundTags;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerierServer;
use vivace_runtime::BuildInfo;

pub use self::grpc::StreamingApi;
pub(crate) use self::http::Tenancy;
#[cfg(test)]
pub(crate) use self::http::paths;
pub use self::http::web_pages;
use self::requests::{SeriesRequest, TagLookup, TagNamesRequest, TagValuesRequest, TracesRequest};
use crate::compute::{compute, compute_over};
use crate::query::{QueryRunner, Reports, SeriesResult, TagsResult, TracesResult};
use crate::{Config, Metrics, QueryError};

/// The API.
pub(crate) struct Tempo {
    pub(crate) config: Config,
    pub(crate) queries: Arc<QueryRunner>,
    pub(crate) tenancy: Tenancy,
    pub(crate) build: BuildInfo,
    /// The page of `/api/status/services`.
    pub(crate) services: Arc<dyn Fn() -> String + Send + Sync>,
    pub(crate) metrics: Metrics,
    /// For answers.
    pub(crate) memory: Arc<Governor>,
}

impl Tempo {
    /// The routes of the API, and of its streams over gRPC.
    pub(crate) fn routes(self: &Arc<Self>) -> Routes {
        // Tonic's own router would answer unknown paths with gRPC errors.
        let calls = format!("/{}/{{*call}}", <StreamingQuerierServer<StreamingApi> as NamedService>::NAME);
        http::routes(self).route(&calls, Need::READ, any_service(self.streaming_server()))
    }

    /// The streams of the API as a gRPC service.
    pub(crate) fn streaming_server(self: &Arc<Self>) -> StreamingQuerierServer<StreamingApi> {
        StreamingQuerierServer::new(StreamingApi::new(Arc::clone(self)))
    }

    /// For time ranges relative to now.
    fn now(&self) -> UnixNanos {
        self.queries.searcher.clock.now()
    }

    /// The newest or the slowest traces that match.
    pub(crate) async fn search(
        &self,
        tenants: Vec<TenantId>,
        request: &TracesRequest,
        reports: Reports<TracesResult>,
    ) -> Result<TracesResult, QueryError> {
        let (text, order) = (request.query.as_str(), request.order);
        let (request, config) = (request.clone(), self.queries.searcher.settings_for(&tenants));
        let asking = tenants.clone();
        let query = async {
            let bytes = request.visible.compile_bytes(&request.query);
            let (query, limit, spans_max) =
                compute_over(bytes, move || request.to_query(tenants, &config)).await?;
            self.queries.searcher.traces(&query, order, limit, spans_max, reports).await
        };
        self.queries.limited(&asking, text, query).await
    }

    /// Series of a metrics query.
    pub(crate) async fn series(
        &self,
        tenants: Vec<TenantId>,
        request: &SeriesRequest,
        reports: Reports<SeriesResult>,
    ) -> Result<SeriesResult, QueryError> {
        let text = request.query.as_str();
        let (request, config) = (request.clone(), self.queries.searcher.settings_for(&tenants));
        let asking = tenants.clone();
        let query = async {
            let bytes = request.visible.compile_bytes(&request.query);
            let query = compute_over(bytes, move || request.to_query(tenants, &config)).await?;
            self.queries.searcher.series(&query, reports).await
        };
        self.queries.limited(&asking, text, query).await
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
