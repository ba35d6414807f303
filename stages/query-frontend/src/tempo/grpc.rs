//! Tempo's `StreamingQuerier`: the same queries as over HTTP, with streamed results.
//! Owns: when results are sent, and how they are split into messages. Does not own: searching (vivace-query).
//! Guarantee: each message has metrics, the last one completes the answer, and there is at least one. A query ends in
//! time, also if its client does not read.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ErrorStatus;
use vivace_endpoint::request::params::{DEFAULT_LOOKBACK, LIMIT_DEFAULT, default_order, trace_order};
use vivace_endpoint::response::encoded_body::check_size;
use vivace_endpoint::response::headers::describe_gaps;
use vivace_endpoint::serving::RequestGuard;
use vivace_endpoint::serving::apart::run_apart;
use vivace_input::time_of_number;
use vivace_memory::Part;
use vivace_model::UnixNanos;
use vivace_proto::internal::{FoundTags, PartStream};
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{
    QueryInstantRequest, QueryInstantResponse, QueryRangeRequest, QueryRangeResponse, SearchRequest,
    SearchResponse, SearchTagValuesRequest, SearchTagValuesResponse, SearchTagValuesV2Response,
    SearchTagsRequest, SearchTagsResponse, SearchTagsV2Response,
};
use vivace_query::{
    Caller, Engine, QueryError, QueryResult, Reports, SeriesRequest, TimeSeries, Warnings, compute,
};

use super::legacy_search::search_of_tags;
use super::tags::{Subject, TagLookup, unscoped};
use crate::tempo::responses::{
    adapt_to_grafana, instant_response, names_v1, names_v2, range_response, search_response, split_instant,
    split_names_v1, split_names_v2, split_range, split_traces, split_values_v1, split_values_v2, values_v1,
    values_v2,
};

/// Reports that wait for a slow client.
const REPORTS_WAITING: usize = 1;

type Streamed<M> = Result<Response<PartStream<M>>, Status>;

/// The streams of the API.
#[derive(Clone, Debug)]
pub struct StreamingApi(pub(crate) Arc<Api>);

impl StreamingApi {
    fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        self.0.caller(request.metadata().as_ref(), request.extensions()).map_err(|error| error.grpc())
    }

    fn names<M: Message + 'static>(
        &self,
        route: &'static str,
        request: Request<SearchTagsRequest>,
        messages: fn(&str, QueryResult<FoundTags>) -> Vec<M>,
    ) -> Streamed<M> {
        let caller = self.caller(&request)?;
        let SearchTagsRequest { scope, query: filter, start, end, max_tags_per_scope: limit, .. } =
            request.into_inner();
        let lookup =
            TagLookup { subject: Subject::Scope(scope.clone()), filter, range: seconds(start, end)?, limit };
        let work = async |api: Arc<Api>, caller, reports| lookup.run(&api.engine, &caller, reports).await;
        Ok(self.stream(route, caller, Engine::check_partial_list, work, move |found| messages(&scope, found)))
    }

    fn values<M: Message + 'static>(
        &self,
        route: &'static str,
        request: Request<SearchTagValuesRequest>,
        messages: fn(QueryResult<FoundTags>) -> Vec<M>,
    ) -> Streamed<M> {
        let caller = self.caller(&request)?;
        let SearchTagValuesRequest { tag_name, query: filter, start, end, max_tag_values: limit, .. } =
            request.into_inner();
        let lookup =
            TagLookup { subject: Subject::Tag(tag_name), filter, range: seconds(start, end)?, limit };
        let work = async |api: Arc<Api>, caller, reports| lookup.run(&api.engine, &caller, reports).await;
        Ok(self.stream(route, caller, Engine::check_partial_list, work, messages))
    }

    fn series<M: Message + 'static>(
        &self,
        route: &'static str,
        request: Request<QueryRangeRequest>,
        instant: bool,
        messages: fn(QueryResult<TimeSeries>) -> Vec<M>,
    ) -> Streamed<M> {
        let (caller, now) = (self.caller(&request)?, self.0.now());
        let QueryRangeRequest { query, start, end, step, exemplars, max_series: series_max } =
            request.into_inner();
        let range = match (start, end) {
            (0, 0) => now.before(DEFAULT_LOOKBACK)..now,
            _ => time_of_number(start)..time_of_number(end),
        };
        let work = move |api: Arc<Api>, caller, reports| async move {
            let query = api.parse(&caller, &query, Some(range.clone())).await?;
            let request =
                SeriesRequest { step, exemplars, series_max, instant, ..SeriesRequest::new(query, range) };

            let mut found = api.engine.series(&caller, request, reports).await?;
            adapt_to_grafana(&mut found, api.engine.config());
            Ok(found)
        };
        Ok(self.stream(route, caller, Engine::check_partial_answer, work, messages))
    }

    /// Streams the progress reports of `work`, then its result if that passes `check`; `messages` converts both.
    fn stream<T, M, F>(
        &self,
        route: &'static str,
        caller: Caller,
        check: fn(&Engine, &Caller, &Warnings) -> Result<(), QueryError>,
        work: impl FnOnce(Arc<Api>, Caller, Reports<T>) -> F,
        messages: impl Fn(QueryResult<T>) -> Vec<M> + Send + Sync + 'static,
    ) -> Response<PartStream<M>>
    where
        T: Send + 'static,
        M: Message + 'static,
        F: Future<Output = Result<QueryResult<T>, QueryError>> + Send + 'static,
    {
        let (to, reports) = mpsc::channel(REPORTS_WAITING);
        let tenant = caller.tenant_context();
        let work = work(Arc::clone(&self.0), caller.clone(), Reports::to(to));
        let api = Arc::clone(&self.0);
        let messages = Arc::new(messages);
        let cut = {
            let tenant = tenant.clone();
            move |found: QueryResult<T>| {
                let (messages, api) = (Arc::clone(&messages), Arc::clone(&api));
                tenant.clone().run(compute(move || {
                    let messages = messages(found);
                    let bytes = messages.iter().map(Message::encoded_len).sum();
                    check_size(bytes, api.config.answer_bytes_max)?;
                    Ok((messages, api.memory.reserve(Part::Answers, bytes)?))
                }))
            }
        };
        let cut_answer = cut.clone();
        let engine = Arc::clone(&self.0.engine);
        let answer = tenant.run(async move {
            let found = work.await?;
            check(&engine, &caller, &found.warnings)?;
            let end = end_with_gaps(&found.warnings);
            Ok((cut_answer(found).await?, end))
        });
        let counted = RequestGuard::new(self.0.metrics.clone(), route);
        let answer = stream::once(run_apart(route, answer, |status| counted.end(status)));
        // The reports end with the query.
        let reports = ReceiverStream::new(reports).then(cut).map_ok(|report| (report, None));
        let stream = reports.chain(answer).flat_map(|cut| match cut {
            Ok(((messages, memory), end)) => {
                // Released when the client has taken the last message.
                let keep = move |message| {
                    let _memory = &memory;
                    Ok(message)
                };
                stream::iter(messages).map(keep).chain(stream::iter(end.map(Err))).left_stream()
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

    async fn search(&self, request: Request<SearchRequest>) -> Streamed<SearchResponse> {
        let (caller, request) = (self.caller(&request)?, request.into_inner());
        let query = query_of(&request).map_err(|error| error.grpc())?;
        let order = trace_order(&request.order).map_err(|error| error.grpc())?;
        let limit = if request.limit == 0 { LIMIT_DEFAULT } else { request.limit };
        let (spans_max, range) = (request.spans_per_span_set, seconds(request.start, request.end)?);
        let work = move |api: Arc<Api>, caller, reports| async move {
            let query = api.parse(&caller, &query, range.clone()).await?;
            let order = order.unwrap_or_else(|| default_order(query.ast()));
            let request = vivace_query::SearchRequest { query, order, limit, spans_max, range };
            api.engine.search(&caller, request, reports).await
        };
        let messages = |found| split_traces(search_response(found));
        Ok(self.stream(
            "/tempopb.StreamingQuerier/Search",
            caller,
            Engine::check_partial_answer,
            work,
            messages,
        ))
    }

    async fn search_tags(&self, request: Request<SearchTagsRequest>) -> Streamed<SearchTagsResponse> {
        let route = "/tempopb.StreamingQuerier/SearchTags";
        self.names(route, request, |scope, found| split_names_v1(names_v1(scope, found)))
    }

    async fn search_tags_v2(&self, request: Request<SearchTagsRequest>) -> Streamed<SearchTagsV2Response> {
        let route = "/tempopb.StreamingQuerier/SearchTagsV2";
        self.names(route, request, |scope, found| split_names_v2(names_v2(scope, found)))
    }

    async fn search_tag_values(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Streamed<SearchTagValuesResponse> {
        let route = "/tempopb.StreamingQuerier/SearchTagValues";
        let request = request.map(|it| SearchTagValuesRequest { tag_name: unscoped(&it.tag_name), ..it });
        self.values(route, request, |found| split_values_v1(values_v1(found)))
    }

    async fn search_tag_values_v2(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Streamed<SearchTagValuesV2Response> {
        let route = "/tempopb.StreamingQuerier/SearchTagValuesV2";
        self.values(route, request, |found| split_values_v2(values_v2(found)))
    }

    async fn metrics_query_range(&self, request: Request<QueryRangeRequest>) -> Streamed<QueryRangeResponse> {
        let route = "/tempopb.StreamingQuerier/MetricsQueryRange";
        self.series(route, request, false, |found| split_range(range_response(found)))
    }

    async fn metrics_query_instant(
        &self,
        request: Request<QueryInstantRequest>,
    ) -> Streamed<QueryInstantResponse> {
        let route = "/tempopb.StreamingQuerier/MetricsQueryInstant";
        let request = request.map(|QueryInstantRequest { query, start, end }| QueryRangeRequest {
            query,
            start,
            end,
            ..QueryRangeRequest::default()
        });
        self.series(route, request, true, |found| split_instant(instant_response(found)))
    }
}

/// The successful end of a stream whose answer lacks spans. Tempo's messages have no field for that, so the trailers
/// say it.
fn end_with_gaps(warnings: &Warnings) -> Option<Status> {
    let gaps = describe_gaps(warnings);
    (!gaps.is_empty()).then(|| Status::with_metadata(Code::Ok, "", MetadataMap::from_headers(gaps)))
}

/// The TraceQL of a search: its query, or a filter for each tag.
fn query_of(request: &SearchRequest) -> Result<String, QueryError> {
    let SearchRequest { tags, min_duration_ms, max_duration_ms, query, .. } = request;
    let duration = |millis: u32| (millis > 0).then(|| Duration::from_millis(u64::from(millis)));
    if query.is_empty() {
        Ok(search_of_tags(tags, duration(*min_duration_ms), duration(*max_duration_ms), &[])?.to_string())
    } else if tags.is_empty() {
        Ok(query.clone())
    } else {
        Err(QueryError::Invalid("Query and Tags exclude each other".into()))
    }
}

/// Both 0: no time range.
fn seconds(start: u32, end: u32) -> Result<Option<Range<UnixNanos>>, Status> {
    let time = |seconds: u32| UnixNanos::from_secs(u64::from(seconds));
    match (start, end) {
        (0, 0) => Ok(None),
        (_, 0) => Err(QueryError::Invalid("start and end must be given together".into()).grpc()),
        _ if start >= end => Err(QueryError::Invalid("start must be before end".into()).grpc()),
        _ => Ok(Some(time(start)..time(end))),
    }
}
