use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use serde_json::Value;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status};
use tower::ServiceExt;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    FoundSeries, FoundSpan, FoundTagScope, FoundTags, Label, LabelValue, PartStream, PartialSeries,
    SearchJob, label_value,
};
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{
    QueryInstantRequest, QueryRangeRequest, SearchRequest, SearchResponse, SearchTagValuesRequest,
    SearchTagsRequest, SearchTagsV2Response,
};

use super::fixture::{Fixture, StreamingApi};
use super::scripted::{Scripted, block_at, found, is_summaries, nothing, partition, paths, traces_of};
use crate::Config;

fn config() -> Config {
    Config { job_blocks_max: 1, query_jobs_max: 1, ..Config::default() }
}

fn api(fixture: &Fixture) -> StreamingApi {
    fixture.streaming.clone()
}

fn search(query: &str) -> Request<SearchRequest> {
    Request::new(SearchRequest { query: query.into(), ..SearchRequest::default() })
}

#[tokio::test]
async fn an_empty_search_is_one_message_with_metrics() {
    let querier = Scripted::new(|_| Ok(nothing()));
    let fixture = querier.fixture(config()).await;
    let stream = api(&fixture).search(search("{}")).await.unwrap().into_inner();
    let messages: Vec<_> = stream.try_collect().await.unwrap();
    assert_eq!(messages.len(), 1);
    let metrics = messages[0].metrics.unwrap();
    assert_eq!((metrics.total_jobs, metrics.completed_jobs), (4, 4));
    let Some(Kind::Traces(kind)) = querier.finds()[0].search.as_ref().unwrap().kind else { panic!() };
    assert_eq!((kind.limit, kind.spans_max), (20, 3), "the defaults");
}

#[tokio::test(start_paused = true)]
async fn traces_are_reported_once_they_are_final_and_all_of_them_at_the_end() {
    let blocks: std::sync::Arc<parking_lot::Mutex<Vec<String>>> = std::sync::Arc::default();
    let known = std::sync::Arc::clone(&blocks);
    let querier = Scripted::slow(Duration::from_millis(200), move |job: &SearchJob| {
        if is_summaries(job) || partition(job).is_some() {
            return Ok(nothing());
        }
        let number = known.lock().iter().position(|path| paths(job).contains(path)).unwrap();
        Ok(traces_of(vec![found(number as u8 + 1, 10_000 * number as u64 + 10_000)]))
    });
    let fixture = querier.fixture(config()).await;
    for number in 0..8 {
        let path = block_at(&fixture, 0, 10_000 * number + 10_000).await;
        blocks.lock().push(path);
    }
    fixture.refresh().await;
    let began = Instant::now();
    let mut stream = api(&fixture).search(search("{}")).await.unwrap().into_inner();
    let mut messages = Vec::new();
    while let Some(message) = stream.next().await {
        messages.push((began.elapsed(), message.unwrap()));
    }
    let (last, partial) = messages.split_last().unwrap();
    assert!(partial.len() >= 3, "{} messages", messages.len());
    assert!(messages.iter().all(|(_, message)| message.metrics.is_some()));
    assert_eq!(last.1.traces.len(), 8);
    let mut reported: Vec<_> = partial.iter().flat_map(|(_, message)| &message.traces).collect();
    assert!(!reported.is_empty());
    for trace in &reported {
        assert!(last.1.traces.contains(trace), "reported traces do not change");
    }
    let count = reported.len();
    reported.dedup_by_key(|trace| trace.trace_id.clone());
    assert_eq!(reported.len(), count, "no trace is reported twice");
    let mut before = Duration::ZERO;
    for (at, _) in &messages {
        assert!(*at - before <= Duration::from_millis(700), "{at:?} after {before:?}");
        before = *at;
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_ends_when_the_client_goes() {
    let querier = Scripted::slow(Duration::from_millis(300), |_| Ok(nothing()));
    let fixture = querier.fixture(config()).await;
    let mut stream = api(&fixture).search(search("{}")).await.unwrap().into_inner();
    drop(stream.next().await);
    drop(stream);
    let jobs = querier.jobs.lock().len();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(jobs < 4 && querier.jobs.lock().len() == jobs, "{jobs}");
    assert_eq!(fixture.metrics.queries_running.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_search_ends_in_time_though_its_client_does_not_read() {
    let querier = Scripted::slow(Duration::from_secs(3600), |_| Ok(nothing()));
    let fixture = querier.fixture(Config { query_timeout: Duration::from_secs(10), ..config() }).await;
    let mut stream = api(&fixture).search(search("{}")).await.unwrap().into_inner();
    // As a server does, until its buffer is full.
    assert!(futures::poll!(stream.next()).is_pending());
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!(fixture.metrics.queries_running.get(), 1);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(fixture.metrics.queries_running.get(), 0, "it keeps no turn");
    let messages: Vec<_> = stream.collect().await;
    let (last, reports) = messages.split_last().unwrap();
    assert_eq!(last.as_ref().unwrap_err().code(), Code::DeadlineExceeded);
    assert_eq!(reports.len(), 1, "others waited for the client");
}

#[tokio::test(start_paused = true)]
async fn a_search_does_not_wait_for_its_client() {
    let querier = Scripted::slow(Duration::from_secs(2), |_| Ok(nothing()));
    let fixture = querier.fixture(config()).await;
    let stream = api(&fixture).search(search("{}")).await.unwrap().into_inner();
    tokio::time::sleep(Duration::from_secs(4 * 2 + 1)).await;
    assert_eq!((querier.jobs.lock().len(), fixture.metrics.queries_running.get()), (4, 0));
    let messages: Vec<_> = stream.try_collect().await.unwrap();
    assert_eq!(messages.last().unwrap().metrics.unwrap().completed_jobs, 4, "nothing is lost");
}

#[tokio::test(start_paused = true)]
async fn errors_are_statuses() {
    let failing = async |status: Status| {
        let querier = Scripted::new(move |_| Err(status.clone()));
        querier.fixture(config()).await
    };
    let code = async |fixture: &Fixture, request| {
        let stream = api(fixture).search(request).await;
        match stream {
            Err(status) => status.code(),
            Ok(stream) => stream.into_inner().try_collect::<Vec<_>>().await.unwrap_err().code(),
        }
    };
    let fixture = failing(Status::unavailable("gone")).await;
    assert_eq!(code(&fixture, search("{")).await, Code::InvalidArgument);
    let no_time = SearchRequest { start: 5, end: 5, ..SearchRequest::default() };
    assert_eq!(code(&fixture, Request::new(no_time)).await, Code::InvalidArgument);
    assert_eq!(code(&fixture, search("{}")).await, Code::Unavailable);
    // A job that panics must not be retried.
    let fixture = failing(Status::internal("panicked")).await;
    assert_eq!(code(&fixture, search("{}")).await, Code::Internal);
}

/// The largest possible results of each kind of search.
fn too_much(job: &SearchJob) -> Found {
    let text = |number: usize| format!("{number:0>500}");
    let value = |text: String| LabelValue { value: Some(label_value::Value::Text(text)) };
    match job.search.as_ref().unwrap().kind {
        Some(Kind::Series(_)) => {
            let series = |number| PartialSeries {
                labels: vec![Label { name: "span.url".into(), value: Some(value(text(number))) }],
                intervals: vec![0],
                counts: vec![1],
                ..PartialSeries::default()
            };
            Found::Series(FoundSeries { series: (0..9000).map(series).collect(), ..FoundSeries::default() })
        }
        Some(Kind::TagNames(_) | Kind::TagValues(_)) => Found::Tags(FoundTags {
            scopes: vec![FoundTagScope { name: "span".into(), tags: (0..9000).map(text).collect() }],
            values: (0..9000).map(text).map(value).collect(),
            truncated: false,
        }),
        _ => {
            let mut trace = found(7, 100);
            let span = trace.spansets[0].spans[0].clone();
            let blob = Label { name: "blob".into(), value: Some(value("a".repeat(100_000))) };
            let span =
                |id| FoundSpan { span_id: vec![id; 8], attributes: vec![blob.clone()], ..span.clone() };
            trace.spansets[0].spans = (1..=40).map(span).collect();
            traces_of(vec![trace])
        }
    }
}

async fn check<M: Message>(stream: Result<Response<PartStream<M>>, Status>, items: impl Fn(&M) -> usize) {
    let messages: Vec<_> = stream.unwrap().into_inner().try_collect().await.unwrap();
    let sizes: Vec<_> = messages.iter().map(Message::encoded_len).collect();
    assert!(sizes.iter().all(|size| *size < 1 << 20), "{sizes:?}");
    assert!(messages.iter().map(items).sum::<usize>() >= 9000);
}

#[tokio::test]
async fn no_message_is_larger_than_1_mib() {
    let querier = Scripted::new(|job| Ok(too_much(job)));
    let fixture = querier.fixture(config()).await;
    let api = api(&fixture);
    let names = || Request::new(SearchTagsRequest::default());
    check(api.search_tags(names()).await, |message| message.tag_names.len()).await;
    let tags =
        |message: &SearchTagsV2Response| message.scopes.iter().map(|scope| scope.tags.len()).sum::<usize>();
    check(api.search_tags_v2(names()).await, tags).await;
    let values =
        || Request::new(SearchTagValuesRequest { tag_name: "span.url".into(), ..Default::default() });
    check(api.search_tag_values(values()).await, |message| message.tag_values.len()).await;
    check(api.search_tag_values_v2(values()).await, |message| message.tag_values.len()).await;
    let query = "{} | rate() by(span.url)".to_owned();
    let range = QueryRangeRequest { query, start: 1, end: 9, ..Default::default() };
    check(api.metrics_query_range(Request::new(range)).await, |message| message.series.len()).await;
    let mut request = search("{} | select(span.blob)");
    request.get_mut().spans_per_span_set = 100;
    let spans = |message: &SearchResponse| {
        message.traces.iter().map(|it| it.span_sets[0].spans.len() * 225).sum::<usize>()
    };
    check(api.search(request).await, spans).await;
}

#[tokio::test]
async fn the_last_message_of_an_instant_query_takes_4_mib() {
    let querier = Scripted::new(|job| Ok(too_much(job)));
    let fixture = querier.fixture(config()).await;
    let query = "{} | rate() by(span.url)".to_owned();
    let instant = QueryInstantRequest { query, start: 1, end: 9 };
    let stream = api(&fixture).metrics_query_instant(Request::new(instant)).await.unwrap().into_inner();
    let messages: Vec<_> = stream.try_collect().await.unwrap();
    assert!(messages.iter().all(|message| message.encoded_len() <= 4 << 20));
    let last = messages.last().unwrap();
    assert!(last.encoded_len() > (4 << 20) - 1000, "{}", last.encoded_len());
    assert!(last.message.contains("not all of the 9000 series"), "{}", last.message);
}

#[tokio::test]
async fn tags_and_series_are_told_too() {
    let querier = Scripted::new(|job: &SearchJob| match job.search.as_ref().unwrap().kind {
        Some(Kind::Series(_)) => Ok(Found::Series(FoundSeries::default())),
        _ => Ok(Found::Tags(FoundTags::default())),
    });
    let fixture = querier.fixture(config()).await;
    let api = api(&fixture);
    let names = api.search_tags_v2(Request::new(SearchTagsRequest::default())).await.unwrap().into_inner();
    let names: Vec<_> = names.try_collect().await.unwrap();
    assert_eq!(names[0].scopes[0].name, "intrinsic");
    let request = SearchTagValuesRequest { tag_name: "status".into(), ..SearchTagValuesRequest::default() };
    let values = api.search_tag_values_v2(Request::new(request)).await.unwrap().into_inner();
    let values: Vec<_> = values.try_collect().await.unwrap();
    assert_eq!(values[0].tag_values[0].value, "error");
    const S: u64 = 1_000_000_000;
    let range = QueryRangeRequest {
        query: "{} | rate()".into(),
        start: 1_000,
        end: 2_800,
        ..QueryRangeRequest::default()
    };
    let range = api.metrics_query_range(Request::new(range)).await.unwrap().into_inner();
    let range: Vec<_> = range.try_collect().await.unwrap();
    assert_eq!(range.last().unwrap().metrics.unwrap().completed_jobs, 4);
    let Some(Kind::Series(kind)) = querier.finds().last().unwrap().search.clone().unwrap().kind else {
        panic!()
    };
    assert_eq!(kind.step, 60 * S, "the default step");
    let instant = QueryInstantRequest { query: "{} | rate()".into(), start: 1, end: 2 };
    let instant = api.metrics_query_instant(Request::new(instant)).await.unwrap().into_inner();
    assert!(instant.try_collect::<Vec<_>>().await.unwrap()[0].metrics.is_some());
}

const LINES: (&str, &str) = ("accept", "application/x-ndjson");

fn lines(text: &str) -> Vec<Value> {
    assert!(text.ends_with('\n'), "{text}");
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The body of a search as it arrives.
async fn arriving(fixture: &Fixture, encoding: &str) -> BodyDataStream {
    let request =
        http::Request::get("/api/search").header(LINES.0, LINES.1).header("accept-encoding", encoding);
    let response = fixture.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    response.into_body().into_data_stream()
}

#[tokio::test(start_paused = true)]
async fn each_line_is_the_whole_answer_so_far() {
    let querier = Scripted::slow(Duration::from_millis(400), |job: &SearchJob| {
        let number = partition(job).filter(|_| !is_summaries(job)).map(|partition| partition as u8 + 1);
        Ok(number.map_or_else(nothing, |number| traces_of(vec![found(number, 100 + u64::from(number))])))
    });
    let fixture = querier.fixture(config()).await;
    for path in ["/api/search", "/api/search?order=slowest"] {
        let answer = fixture.get(path, &[LINES]).await;
        assert_eq!(answer.header("content-type"), LINES.1);
        let mut lines = lines(&answer.text());
        let mut last = lines.pop().unwrap();
        let all = last["traces"].as_array().unwrap();
        assert!(lines.len() >= 3 && all.len() == 4, "{}", answer.text());
        for line in &lines {
            let jobs = line["metrics"]["completedJobs"].as_u64().unwrap() as usize;
            assert_eq!(line["traces"].as_array().unwrap()[..], all[4 - jobs..], "{path}");
            assert_eq!((&line["metrics"]["totalJobs"], &line["done"]), (&4.into(), &Value::Null));
        }
        assert_eq!(last.as_object_mut().unwrap().remove("done"), Some(true.into()));
        for trace in last["traces"].as_array_mut().unwrap() {
            assert_eq!(trace.as_object_mut().unwrap().remove("durationNanos"), Some("5000000".into()));
        }
        assert_eq!(last["traces"], fixture.get(path, &[]).await.json()["traces"]);
    }
}

#[tokio::test(start_paused = true)]
async fn errors_have_their_status_until_the_first_line_and_are_the_last_line_after_it() {
    let querier = Scripted::slow(Duration::from_secs(3600), |_| Ok(nothing()));
    let fixture = querier.fixture(Config { query_timeout: Duration::from_secs(2), ..config() }).await;
    assert_eq!(fixture.get("/api/search?q=%7B", &[LINES]).await.status, 400);
    let answer = fixture.get("/api/search", &[LINES]).await;
    assert_eq!(answer.status, 200);
    let error = serde_json::json!({ "error": { "status": 504, "code": "timeout", "message": "query was not answered within 2s" } });
    assert_eq!(lines(&answer.text()).last(), Some(&error));
    let counted = |status_code| {
        let labels = vivace_endpoint::metrics::RequestLabels { route: "/api/search", status_code };
        fixture.routes_metrics.requests.get_or_create(&labels).get()
    };
    assert_eq!([200, 400, 504].map(counted), [0, 1, 1]);
    let zipped = fixture.get("/api/search", &[LINES, ("accept-encoding", "gzip")]).await;
    let size = u32::try_from(answer.body.len()).unwrap();
    assert!(zipped.body.ends_with(&size.to_le_bytes()), "gzip ends with the size of all lines");
}

#[tokio::test(start_paused = true)]
async fn lines_pass_compression_and_the_search_ends_when_their_client_goes() {
    let querier = Scripted::slow(Duration::from_secs(3600), |_| Ok(nothing()));
    let fixture = querier.fixture(config()).await;
    // Deflate ends what it flushes with an empty block.
    for (encoding, end) in [("identity", &b"}\n"[..]), ("gzip", &[0, 0, 0xff, 0xff])] {
        let mut body = arriving(&fixture, encoding).await;
        assert!(body.next().await.unwrap().unwrap().ends_with(end), "{encoding}");
        assert_eq!(fixture.metrics.queries_running.get(), 1);
        drop(body);
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(fixture.metrics.queries_running.get(), 0);
    }
}
