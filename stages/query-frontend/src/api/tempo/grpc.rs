//! Tempo's `StreamingQuerier`: the same queries as over HTTP, with streamed results.
//! Owns: when results are sent, and how they are split into messages. Does not own: searching (`query`).
//! Guarantee: each message has metrics, the last one completes the answer, and there is at least one. A query ends in
//! time, also if its client does not read.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use vivace_human::time_of_number;
use vivace_memory::Part;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::PartStream;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{
    QueryInstantRequest, QueryInstantResponse, QueryRangeRequest, QueryRangeResponse, SearchRequest,
    SearchResponse, SearchTagValuesRequest, SearchTagValuesResponse, SearchTagValuesV2Response,
    SearchTagsRequest, SearchTagsResponse, SearchTagsV2Response,
};

use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::apart::run_apart;
use crate::api::common::encoded_body::check_size;
use crate::api::common::requests::{
    LIMIT_DEFAULT, SeriesRequest, TagNamesRequest, TagValuesRequest, TracesRequest, filters_of_tags,
    trace_order,
};
use crate::api::common::serving::{Counted, RouteCounter};
use crate::api::common::visible::Visible;
use crate::api::tempo::responses::{
    instant_response, names_v1, names_v2, range_response, search_response, split_instant, split_names_v1,
    split_names_v2, split_range, split_traces, split_values_v1, split_values_v2, values_v1, values_v2,
};
use crate::compute::compute;
use crate::query::{Reports, flow_of};

/// Reports that wait for a slow client.
const REPORTS_WAITING: usize = 1;
/// Time range of a metrics query without one.
const DEFAULT_LOOKBACK_SECONDS: u64 = 3600;

/// The streams of the API.
#[derive(Clone)]
pub struct StreamingApi(Arc<Api>);

impl fmt::Debug for StreamingApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamingApi").finish_non_exhaustive()
    }
}

impl StreamingApi {
    pub(crate) const fn new(api: Arc<Api>) -> Self {
        Self(api)
    }

    /// What the sender may read: tenants, and spans of them.
    fn caller<T>(&self, request: &Request<T>) -> Result<(Vec<TenantId>, Visible), Status> {
        let tenants = self.0.tenancy.tenants(&request.metadata().clone().into_headers());
        Ok((tenants.map_err(|error| error.grpc())?, Visible::of(request.extensions())))
    }

    /// The time range of a metrics query; the last hour if none is given.
    fn time(&self, start: u64, end: u64) -> Range<UnixNanos> {
        if (start, end) != (0, 0) {
            return time_of_number(start)..time_of_number(end);
        }
        let now = self.0.now();
        UnixNanos(now.0.saturating_sub(UnixNanos::from_secs(DEFAULT_LOOKBACK_SECONDS).0))..now
    }

    /// Streams the progress reports of `work`, then its result; `messages` converts both.
    fn stream<T, M, F>(
        &self,
        route: &'static str,
        tenants: Vec<TenantId>,
        work: impl FnOnce(Arc<Api>, Vec<TenantId>, Reports<T>) -> F,
        messages: impl Fn(T) -> Vec<M> + Send + Sync + 'static,
    ) -> Response<PartStream<M>>
    where
        T: Send + 'static,
        M: Message + 'static,
        F: Future<Output = Result<T, QueryError>> + Send + 'static,
    {
        let (to, reports) = mpsc::channel(REPORTS_WAITING);
        let flow = flow_of(&tenants);
        let work = work(Arc::clone(&self.0), tenants, Reports::to(to));
        let api = Arc::clone(&self.0);
        let messages = Arc::new(messages);
        let cut = {
            let flow = flow.clone();
            move |found: T| {
                let (messages, api) = (Arc::clone(&messages), Arc::clone(&api));
                flow.clone().run(compute(move || {
                    let messages = messages(found);
                    let bytes = messages.iter().map(Message::encoded_len).sum();
                    check_size(bytes, api.config.answer_bytes_max)?;
                    Ok((messages, api.memory.reserve(Part::Answers, bytes)?))
                }))
            }
        };
        let cut_answer = cut.clone();
        let answer = flow.run(async move { cut_answer(work.await?).await });
        let counted = Counted::new(RouteCounter { metrics: self.0.metrics.clone(), route });
        let answer = stream::once(run_apart(counted.route(), answer, |status| counted.end(status)));
        // The reports end with the query.
        let stream = ReceiverStream::new(reports).then(cut).chain(answer).flat_map(|cut| match cut {
            Ok((messages, memory)) => {
                // Released when the client has taken the last message.
                let keep = move |message| {
                    let _memory = &memory;
                    Ok(message)
                };
                stream::iter(messages).map(keep).left_stream()
            }
            Err(error) => stream::iter([Err(error.grpc())]).right_stream(),
        });
        Response::new(stream.boxed())
    }
}

#[tonic::async_trait]
impl StreamingQuerier for StreamingApi {
    type SearchStream = PartStream<SearchResponse>;
    type SearchTagsStream = PartStream<SearchTagsResponse>;
    type SearchTagsV2Stream = PartStream<SearchTagsV2Response>;
    type SearchTagValuesStream = PartStream<SearchTagValuesResponse>;
    type SearchTagValuesV2Stream = PartStream<SearchTagValuesV2Response>;
    type MetricsQueryRangeStream = PartStream<QueryRangeResponse>;
    type MetricsQueryInstantStream = PartStream<QueryInstantResponse>;

    async fn search(&self, request: Request<SearchRequest>) -> Result<Response<Self::SearchStream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let request = traces_request(request.into_inner(), visible).map_err(|error| error.grpc())?;
        Ok(self.stream(
            "/tempopb.StreamingQuerier/Search",
            tenants,
            |api, tenants, reports| async move { api.search(tenants, &request, reports).await },
            |found| split_traces(search_response(found)),
        ))
    }

    async fn search_tags(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsStream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let request = names_request(request.into_inner(), visible).map_err(|error| error.grpc())?;
        let original = request.clone();
        Ok(self.stream(
            "/tempopb.StreamingQuerier/SearchTags",
            tenants,
            |api, tenants, reports| async move { api.tag_names(tenants, &request, reports).await },
            move |found| split_names_v1(names_v1(&original, found)),
        ))
    }

    async fn search_tags_v2(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsV2Stream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let request = names_request(request.into_inner(), visible).map_err(|error| error.grpc())?;
        let original = request.clone();
        Ok(self.stream(
            "/tempopb.StreamingQuerier/SearchTagsV2",
            tenants,
            |api, tenants, reports| async move { api.tag_names(tenants, &request, reports).await },
            move |found| split_names_v2(names_v2(&original, found)),
        ))
    }

    async fn search_tag_values(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesStream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let request = values_request(request.into_inner(), visible).map_err(|error| error.grpc())?;
        let request = TagValuesRequest { tag: TagValuesRequest::unscoped(&request.tag), ..request };
        Ok(self.stream(
            "/tempopb.StreamingQuerier/SearchTagValues",
            tenants,
            |api, tenants, reports| async move { api.tag_values(tenants, &request, reports).await },
            |found| split_values_v1(values_v1(found)),
        ))
    }

    async fn search_tag_values_v2(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesV2Stream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let request = values_request(request.into_inner(), visible).map_err(|error| error.grpc())?;
        Ok(self.stream(
            "/tempopb.StreamingQuerier/SearchTagValuesV2",
            tenants,
            |api, tenants, reports| async move { api.tag_values(tenants, &request, reports).await },
            |found| split_values_v2(values_v2(found)),
        ))
    }

    async fn metrics_query_range(
        &self,
        request: Request<QueryRangeRequest>,
    ) -> Result<Response<Self::MetricsQueryRangeStream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let QueryRangeRequest { query, start, end, step, exemplars, max_series } = request.into_inner();
        let range = self.time(start, end);
        let request = SeriesRequest {
            query,
            range,
            step,
            exemplars,
            series_max: max_series,
            instant: false,
            extrapolate: false,
            visible,
        };
        Ok(self.stream(
            "/tempopb.StreamingQuerier/MetricsQueryRange",
            tenants,
            |api, tenants, reports| async move { api.series(tenants, &request, reports).await },
            |found| split_range(range_response(found)),
        ))
    }

    async fn metrics_query_instant(
        &self,
        request: Request<QueryInstantRequest>,
    ) -> Result<Response<Self::MetricsQueryInstantStream>, Status> {
        let (tenants, visible) = self.caller(&request)?;
        let QueryInstantRequest { query, start, end } = request.into_inner();
        let range = self.time(start, end);
        let request = SeriesRequest {
            query,
            range,
            step: 0,
            exemplars: 0,
            series_max: 0,
            instant: true,
            extrapolate: false,
            visible,
        };
        Ok(self.stream(
            "/tempopb.StreamingQuerier/MetricsQueryInstant",
            tenants,
            |api, tenants, reports| async move { api.series(tenants, &request, reports).await },
            |found| split_instant(instant_response(found)),
        ))
    }
}

fn traces_request(request: SearchRequest, visible: Visible) -> Result<TracesRequest, QueryError> {
    let SearchRequest {
        tags,
        min_duration_ms,
        max_duration_ms,
        limit,
        start,
        end,
        query,
        spans_per_span_set,
        order,
    } = request;
    let duration = |millis: u32| (millis > 0).then(|| Duration::from_millis(u64::from(millis)));
    let query = if query.is_empty() {
        filters_of_tags(&tags, duration(min_duration_ms), duration(max_duration_ms))?.join(" && ")
    } else if tags.is_empty() {
        query
    } else {
        return Err(QueryError::Invalid("Query and Tags exclude each other".into()));
    };
    let limit = if limit == 0 { LIMIT_DEFAULT } else { limit };
    let (order, range) = (trace_order(&order)?, seconds(start, end)?);
    Ok(TracesRequest { query, order, limit, spans_max: spans_per_span_set, range, visible })
}

fn names_request(request: SearchTagsRequest, visible: Visible) -> Result<TagNamesRequest, QueryError> {
    let SearchTagsRequest { scope, query, start, end, max_tags_per_scope, stale_values_threshold: _ } =
        request;
    Ok(TagNamesRequest {
        scope,
        filter: query,
        range: seconds(start, end)?,
        limit: max_tags_per_scope,
        visible,
    })
}

fn values_request(request: SearchTagValuesRequest, visible: Visible) -> Result<TagValuesRequest, QueryError> {
    let SearchTagValuesRequest { tag_name, query, start, end, max_tag_values, stale_value_threshold: _ } =
        request;
    Ok(TagValuesRequest {
        tag: tag_name,
        filter: query,
        range: seconds(start, end)?,
        limit: max_tag_values,
        visible,
    })
}

/// Both 0: no time range.
fn seconds(start: u32, end: u32) -> Result<Option<Range<UnixNanos>>, QueryError> {
    let time = |seconds: u32| UnixNanos::from_secs(u64::from(seconds));
    match (start, end) {
        (0, 0) => Ok(None),
        (_, 0) => Err(QueryError::Invalid("start and end must be given together".into())),
        _ if start >= end => Err(QueryError::Invalid("start must be before end".into())),
        _ => Ok(Some(time(start)..time(end))),
    }
}
