//! What searches find, how far they look back, and what they say when they are wrong or partial.

use object_store::{ObjectStoreExt, PutPayload};
use prost::Message;
use serde_json::json;
use vivace_model::{ByteSize, partition_of};
use vivace_proto::internal::RecentTracePart;

use super::{
    CART, CART_HEX, Config, Duration, Fixture, Jaeger, NOW, ORDER, ORDER_HEX, Options, PARTIAL, PARTITIONS,
    S, SpanKind, TracesData, cart, encoded, of_service, span,
};
use crate::tests::scripted::with_range_limits;

#[tokio::test]
async fn every_tag_that_is_shown_finds_its_trace() {
    let in_block = Jaeger::empty(Config::default()).await;
    in_block.store(ORDER, super::order()).await;
    for jaeger in [Jaeger::new(Config::default()).await, in_block] {
        let trace = jaeger.get(&format!("traces/{ORDER_HEX}")).await["data"][0].take();
        let span = trace["spans"]
            .as_array()
            .unwrap()
            .iter()
            .find(|span| span["spanID"] == "0000000000000003")
            .unwrap();
        let process = &trace["processes"][span["processID"].as_str().unwrap()];
        let lists = [&span["tags"], &span["logs"][0]["fields"], &process["tags"]];
        let tags: Vec<_> = lists.into_iter().flat_map(|list| list.as_array().unwrap()).collect();
        assert_eq!(tags.len(), 16);
        let mut all = String::from("service=pay%2Feu+1");
        for tag in tags {
            let key = tag["key"].as_str().unwrap();
            let value = tag["value"].as_str().map_or_else(|| tag["value"].to_string(), str::to_owned);
            let search =
                |value: &str| format!("service=pay%2Feu+1&tag={}", encoded(&format!("{key}:{value}")));
            assert_eq!(jaeger.found(&search(&value)).await, [ORDER_HEX], "{tag}");
            assert_eq!(jaeger.found(&search(&format!("{value}1"))).await, [""; 0], "{tag}");
            all = format!("{all}&tags={}", encoded(&json!({key: tag["value"]}).to_string()));
        }
        assert_eq!(jaeger.found(&all).await, [ORDER_HEX], "all at once, and not as strings");
    }
}

#[tokio::test]
async fn one_span_meets_all_conditions() {
    let jaeger = Jaeger::new(Config::default()).await;
    let (both, order, cart, none) = (&[ORDER_HEX, CART_HEX][..], &[ORDER_HEX][..], &[CART_HEX][..], &[][..]);
    for (search, found) in [
        ("", both),
        ("service=shop&limit=1", order),
        ("service=shop&limit=0&start=0&end=&operation=&tags=&minDuration=", both),
        ("service=shop&limit=99999999999", both),
        ("service=sho", none),
        ("service=shop&operation=read", none),
        ("operation=read", cart),
        ("service=shop&minDuration=1s", order),
        ("service=shop&operation=charge&minDuration=1s", none),
        ("service=cart&minDuration=100ms&maxDuration=100ms", cart),
        ("service=cart&maxDuration=99ms", none),
        ("tag=whole:2&tag=amount:9.50&tag=list:a&tag=hostname:pay/eu+1-1", order),
        ("tag=zip:123", none),
        ("service=pay/eu+1&tag=error:false", none),
        ("service=cart&tag=error:false&tag=otel.status_code:UNSET", cart),
        ("end=1779999000", cart),
        ("start=1779999000000", order),
    ] {
        assert_eq!(jaeger.found(search).await, found, "{search}");
    }
    let attributes = encoded(r#"{"retried":"true"}"#);
    for (search, spans) in [
        (format!("query.attributes={attributes}&query.duration_min=1ms"), 3),
        ("query.num_traces=2".into(), 6),
    ] {
        let answer = jaeger.get(&format!("v3/traces?{search}")).await.to_string();
        assert_eq!(answer.matches("\"spanId\"").count(), spans, "{search}");
    }
}

#[tokio::test]
async fn silent_services_stay_for_the_look_back() {
    let old =
        vec![of_service("batch", vec![span(7, (1, 0), "run", SpanKind::Internal, NOW.0 - 60 * 3600 * S)])];
    let day = Duration::from_secs(24 * 3600);
    for (config, listed) in [
        (Config::default(), true),
        (Config { jaeger_lookback: day, ..Config::default() }, false),
        (Config { search_range_max: day, ..Config::default() }, false),
    ] {
        let jaeger = Jaeger::empty(config).await;
        jaeger.store(7, old.clone()).await;
        for path in ["services", "services/batch/operations", "traces?service=batch"] {
            assert_eq!(jaeger.get(path).await["total"], u32::from(listed), "{path}");
        }
        assert_eq!(jaeger.get("traces/7").await["total"], 1, "ids are found at any age");
    }
}

#[tokio::test]
async fn wrong_requests_are_told_why() {
    let jaeger = Jaeger::empty(with_range_limits(Config::default())).await;
    for (path, why) in [
        ("operations", "service is missing"),
        ("operations?service=a&spanKind=x", "span kind must be one of"),
        ("traces?tags=a%3Db", "tags must be a JSON object"),
        ("traces?tag=a", "tag must be key:value"),
        ("traces?tag=:a", "a tag has no name"),
        ("traces?minDuration=5", "minDuration must be a duration"),
        ("traces?minDuration=2s&maxDuration=1s", "must not be less"),
        ("traces?limit=all", "limit must be a number"),
        ("traces?start=1780000000&end=1770000000", "start must be before end"),
        ("traces?start=1", "SEARCH_RANGE_MAX"),
        ("traces/xyz", "trace id must be"),
        ("dependencies?lookback=-1", "lookback must be milliseconds"),
        ("metrics/calls", "service is missing"),
        ("metrics/latencies?service=a", "quantile is missing"),
        ("metrics/latencies?service=a&quantile=95", "quantile must be from 0 to 1"),
        ("v3/traces?query.startTimeMin=soon", "query.startTimeMin must be a time"),
        ("v3/trace-summaries?query.filter=%7B%7D", "not supported"),
        ("v3/trace-summaries?query.attributes%5Bk%5D=v", "is no parameter"),
        ("v3/traces?serviceName=a", "filter by query.serviceName"),
        ("v3/dependencies?startTime=1780000001", "start must be before end"),
    ] {
        let (status, answer) = jaeger.ask(path).await;
        let text =
            if path.starts_with("v3") { &answer["error"]["message"] } else { &answer["errors"][0]["msg"] };
        assert!(status == 400 && text.as_str().unwrap().contains(why), "{path}: {status} {answer}");
    }
}

#[tokio::test]
async fn answers_that_are_cut_say_so() {
    let jaeger =
        Jaeger::empty(Config { answer_bytes_max: ByteSize(600), trace_spans_max: 2, ..Config::default() })
            .await;
    for trace in 1..=9 {
        let spans = (1..=3).map(|id| {
            span(trace, (id, id - 1), "work", SpanKind::Server, NOW.0 - 99 * S + trace as u64 * S + id)
        });
        jaeger.send(trace, vec![of_service("a", spans.collect())]).await;
    }
    let answer = jaeger.get("traces").await;
    assert_eq!(
        (&answer["total"], &answer["data"][0]["traceID"]),
        (&json!(2), &json!("0000000000000009")),
        "{answer}"
    );
    assert!(answer["warnings"][1].as_str().unwrap().starts_with("only 2 of 9 traces fit"), "{answer}");
    let (trace, warning) = (&answer["data"][0], &answer["warnings"][0]);
    assert!(warning.as_str().unwrap().contains("more spans than the limit of 2"), "{answer}");
    assert_eq!([&trace["warnings"], &trace["spans"][0]["warnings"]], [&json!([warning]); 2]);
    assert!(!trace.to_string().contains("@jaeger@warnings"));
    assert!(jaeger.get("v3/traces/9").await.to_string().contains("@jaeger@warnings"));
}

#[tokio::test]
async fn answers_say_that_a_block_is_damaged() {
    let jaeger = Jaeger::empty(Config::default()).await;
    let bad = jaeger.store(CART, cart()).await;
    jaeger.0.store.put(&bad.path(), PutPayload::from(vec![0xa5; bad.bytes as usize])).await.unwrap();
    for path in [
        "services",
        "v3/operations?service=a",
        "traces",
        "v3/trace-summaries",
        "dependencies",
        "metrics/calls?service=a&lookback=3h",
    ] {
        let answer = jaeger.0.get(&format!("/jaeger/api/{path}"), &[PARTIAL]).await;
        assert!(
            answer.status == 200 && answer.header("x-vivace-warning").contains(bad.path().as_ref()),
            "{path}: {answer:?}"
        );
    }
    assert_eq!(jaeger.ask("traces/c2").await.0, 500, "it is not known to be missing");
}

#[tokio::test(start_paused = true)]
async fn traces_that_take_too_long_are_left_out() {
    let querier = vivace_querier::Config { owner_wait: Duration::from_secs(600), ..Default::default() };
    let jaeger = Jaeger(Fixture::new(Options { querier, ..Options::default() }).await);
    let partition = |trace: u128| partition_of(&trace.to_be_bytes(), PARTITIONS);
    let slow = (1..).find(|trace| partition(*trace) != partition(ORDER)).unwrap();
    jaeger.0.own(partition(ORDER)).await;
    jaeger.0.ingester.answer(|from| {
        let traces_data = TracesData { resource_spans: super::order() }.encode_to_vec().into();
        Ok(RecentTracePart { traces_data, through_offset: from, spans: 3 })
    });
    // Only a tenant with blocks has lookups that ask one partition.
    jaeger.store(slow, cart()).await;
    // It waits for an owner of its partition.
    jaeger.send(slow, cart()).await;
    let answer = jaeger.get(&format!("traces?traceID={ORDER_HEX}&traceID={slow:x}")).await;
    assert!(answer["warnings"][0].as_str().unwrap().starts_with("only 1 of 2 traces were read"), "{answer}");
}
