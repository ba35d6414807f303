//! Which clients get a partial answer if stored spans cannot be read, and which an error.

use std::time::Duration;

use futures::StreamExt;
use object_store::ObjectStoreExt;
use vivace_ledger::BlockMeta;
use vivace_proto::internal::PartStream;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{
    QueryInstantRequest, QueryRangeRequest, SearchRequest, SearchTagValuesRequest, SearchTagsRequest,
};
use vivace_query::{Config, DamagedBlocks, OTHER_TOPIC, Warnings};

use super::fixture::{Fixture, NOW, Options, PARTIAL, TRACE_HEX, home, span, traces};
use super::jaeger::{grpc_examples, grpc_request};
use crate::jaeger::CALLS;

/// The routes whose clients show no warnings. Those of Jaeger's gRPC service are in [`CALLS`].
const WITHOUT_WARNINGS: [&str; 19] = [
    "/api/search?q=%7B%7D",
    "/api/search?tags=service.name%3Dshop",
    "/api/search/tags",
    "/api/v2/search/tags",
    "/api/search/tag/name/values",
    "/api/v2/search/tag/name/values",
    "/api/metrics/query?q=%7B%7D%7Crate()",
    "/api/metrics/query_range?q=%7B%7D%7Crate()",
    "/api/traces/01010101010101010101010101010101",
    "/jaeger/api/services",
    "/jaeger/api/services/shop/operations",
    "/jaeger/api/operations?service=shop",
    "/jaeger/api/traces?service=shop",
    "/jaeger/api/dependencies",
    "/jaeger/api/metrics/calls?service=shop",
    "/jaeger/api/v3/services",
    "/jaeger/api/v3/operations?service=shop",
    "/jaeger/api/v3/traces?query.serviceName=shop",
    "/jaeger/api/v3/trace-summaries?query.serviceName=shop",
];

/// A trace in two blocks, and the block whose file is gone.
async fn with_missing_block(damaged_blocks: DamagedBlocks) -> (Fixture, BlockMeta) {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let config = Config { damaged_blocks, ..Config::default() };
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;

    fixture.ingest(home(), 1, &traces(vec![span("a", NOW.as_secs() - 600)])).await;
    let missing = fixture.ingest(home(), 1, &traces(vec![span("b", NOW.as_secs() - 599)])).await;
    fixture.refresh().await;

    fixture.store.delete(&missing.path()).await.unwrap();
    (fixture, missing)
}

/// The status with which a stream ends.
async fn end_of<M>(stream: tonic::Result<tonic::Response<PartStream<M>>>) -> tonic::Status {
    let mut messages: Vec<_> = stream.unwrap().into_inner().collect().await;
    messages.pop().unwrap().err().expect("the status is an error, or has trailers")
}

#[tokio::test(start_paused = true)]
async fn a_client_without_warnings_gets_an_error_that_names_the_block_and_the_remedies() {
    let (fixture, missing) = with_missing_block(DamagedBlocks::default()).await;
    let give_up = format!("--keep-missing --abandon {}", missing.id);

    for path in WITHOUT_WARNINGS {
        let answer = fixture.get(path, &[]).await;
        let text = answer.text();

        assert_eq!(
            (answer.status.as_u16(), answer.header("x-vivace-error-code")),
            (500, "internal"),
            "{path}"
        );
        for part in [missing.path().as_ref(), "vivace replay", &give_up, "X-Vivace-Partial: allow"] {
            assert!(text.contains(part), "{path}: {text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_header_or_the_setting_asks_for_the_partial_answer() {
    for (setting, headers, status) in [
        (DamagedBlocks::Auto, &[PARTIAL][..], 200),
        (DamagedBlocks::Partial, &[], 200),
        (DamagedBlocks::Error, &[PARTIAL], 500),
    ] {
        let (fixture, missing) = with_missing_block(setting).await;

        for path in WITHOUT_WARNINGS {
            let answer = fixture.get(path, headers).await;
            assert_eq!(answer.status, status, "{setting:?} {path}: {}", answer.text());
            assert!(
                format!("{answer:?}").contains(missing.path().as_ref()),
                "{setting:?} {path}: {answer:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_whose_warning_is_shown_stays_partial() {
    let (fixture, missing) = with_missing_block(DamagedBlocks::default()).await;

    for (path, accept) in [
        (format!("/api/v2/traces/{TRACE_HEX}"), "*/*"),
        (format!("/jaeger/api/traces/{TRACE_HEX}"), "*/*"),
        (format!("/jaeger/api/v3/traces/{TRACE_HEX}"), "*/*"),
        ("/api/search?q=%7B%7D".to_owned(), "application/x-ndjson"),
        ("/api/metrics/services".to_owned(), "*/*"),
        ("/api/tables/spans?format=csv".to_owned(), "*/*"),
    ] {
        let answer = fixture.get(&path, &[("accept", accept)]).await;
        assert!(
            answer.status == 200 && answer.text().contains(missing.path().as_ref()),
            "{path}: {answer:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_trace_that_is_only_in_the_missing_block_is_not_called_empty() {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    let missing = fixture.ingest(home(), 1, &traces(vec![span("a", NOW.as_secs() - 600)])).await;
    fixture.refresh().await;
    fixture.store.delete(&missing.path()).await.unwrap();

    for (headers, status) in [(&[][..], 500), (&[PARTIAL], 200)] {
        let answer = fixture.get(&format!("/api/v2/traces/{TRACE_HEX}"), headers).await;
        assert!(answer.status == status && answer.text().contains(missing.path().as_ref()), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_without_the_block_is_answered() {
    let (fixture, _) = with_missing_block(DamagedBlocks::default()).await;
    let [start, end] = [NOW.as_secs() - 6 * 3600, NOW.as_secs() - 3 * 3600];

    let answer = fixture.get(&format!("/api/search?q=%7B%7D&start={start}&end={end}"), &[]).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
}

#[tokio::test(start_paused = true)]
async fn each_stream_of_tempo_ends_with_the_error() {
    let (fixture, missing) = with_missing_block(DamagedBlocks::default()).await;
    let api = &fixture.streaming;

    let names = || tonic::Request::new(SearchTagsRequest::default());
    let values =
        || tonic::Request::new(SearchTagValuesRequest { tag_name: "name".into(), ..Default::default() });
    let range = QueryRangeRequest { query: "{} | rate()".into(), ..Default::default() };
    let instant = QueryInstantRequest { query: "{} | rate()".into(), ..Default::default() };

    for end in [
        end_of(api.search(tonic::Request::new(SearchRequest::default())).await).await,
        end_of(api.search_tags(names()).await).await,
        end_of(api.search_tags_v2(names()).await).await,
        end_of(api.search_tag_values(values()).await).await,
        end_of(api.search_tag_values_v2(values()).await).await,
        end_of(api.metrics_query_range(tonic::Request::new(range)).await).await,
        end_of(api.metrics_query_instant(tonic::Request::new(instant)).await).await,
    ] {
        assert_eq!(end.code(), tonic::Code::Internal, "{end}");
        assert!(end.message().contains(missing.path().as_ref()), "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_of_jaeger_fails_except_the_lookup_of_a_trace() {
    let (fixture, _) = with_missing_block(DamagedBlocks::default()).await;

    for (path, _) in CALLS {
        let response = fixture.send(grpc_request(path, &grpc_examples(path, TRACE_HEX))).await;
        let status = tonic::Status::from_header_map(response.headers()).map(|status| status.code());
        assert_eq!(status, (!path.ends_with("/GetTrace")).then_some(tonic::Code::Internal), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_is_an_error_but_what_nobody_can_repair_is_not() {
    let engine = Fixture::new(Options::default()).await.engine;
    let caller = vivace_query::Caller::new(vec![Default::default()], None);
    let check = |warnings| engine.check_partial_answer(&caller, &warnings);

    let error = check(Warnings { other_topic: true, ..Warnings::default() }).unwrap_err();
    assert!(error.to_string().starts_with(OTHER_TOPIC), "{error}");

    for warnings in [
        Warnings { lost: Some(NOW.before(Duration::from_hours(1))..NOW), ..Warnings::default() },
        Warnings { expired_before: Some(NOW), ..Warnings::default() },
        Warnings { truncated: Some("too many series".into()), ..Warnings::default() },
        // The operator has asked for these answers by a setting.
        Warnings { without_log: true, ..Warnings::default() },
    ] {
        check(warnings).unwrap();
    }
}
