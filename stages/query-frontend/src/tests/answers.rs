//! Tests of the API: the same queries over recent data and over blocks must have the same answers.

mod nested_values;

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::span::{Event, Link, SpanKind};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_proto::tempopb::TraceByIdResponse;
use vivace_testkit::{array_value, attribute, traces_data};

use super::fixture::{Fixture, Options, TRACE_HEX, home, span, traces};
use super::scripted::with_range_limits;

const SECOND: u64 = 1_000_000_000;

/// Where the spans are stored.
#[derive(Clone, Copy, Debug)]
enum Place {
    Recent,
    Block,
}

async fn filled(place: Place, data: &TracesData) -> Fixture {
    filled_in_parts(place, std::slice::from_ref(data)).await
}

/// Each part is a record, or a block.
async fn filled_in_parts(place: Place, parts: &[TracesData]) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    match place {
        Place::Recent => fixture.append(home(), parts).await,
        Place::Block => {
            for part in parts {
                fixture.ingest(home(), 1, part).await;
            }
            fixture.refresh().await;
        }
    }
    fixture
}

fn encoded(query: &str) -> String {
    utf8_percent_encode(query, NON_ALPHANUMERIC).to_string()
}

async fn json(fixture: &Fixture, path: &str) -> serde_json::Value {
    let answer = fixture.get(path, &[]).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer.json()
}

/// Names of the spans that a search finds, each with its value of the attribute `key`.
async fn found(fixture: &Fixture, query: &str, key: &str) -> String {
    let answer = json(fixture, &format!("/api/search?limit=50&spss=50&q={}", encoded(query))).await;
    let spansets =
        answer["traces"].as_array().unwrap().iter().flat_map(|it| it["spanSets"].as_array().unwrap());
    let mut spans: Vec<String> = spansets
        .flat_map(|spanset| spanset["spans"].as_array().unwrap())
        .map(|span| {
            let attributes = span["attributes"].as_array().into_iter().flatten();
            let value = attributes.filter(|attribute| attribute["key"] == key).map(|attribute| {
                let value = attribute["value"].as_object().unwrap().values().next().unwrap();
                format!(":{}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            });
            format!("{}{}", span["name"].as_str().unwrap(), value.collect::<String>())
        })
        .collect();
    spans.sort_unstable();
    spans.join(" ")
}

/// The values of an instant query.
async fn values(fixture: &Fixture, query: &str, (start, end): (u64, u64)) -> Vec<f64> {
    let path = format!("/api/metrics/query?start={start}&end={end}&q={}", encoded(query));
    let answer = json(fixture, &path).await;
    answer["series"].as_array().unwrap().iter().map(|series| series["value"].as_f64().unwrap()).collect()
}

/// Checks what searches find, `(query, attribute, "span:value of the attribute")`, and what instant queries count.
async fn check(data: &TracesData, searches: &[(&str, &str, &str)], metrics: &[(&str, (u64, u64), &[f64])]) {
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, data).await;
        for (query, attribute, expected) in searches {
            assert_eq!(found(&fixture, query, attribute).await, *expected, "{query} in {place:?}");
        }
        for (query, range, expected) in metrics {
            assert_eq!(values(&fixture, query, *range).await, *expected, "{query} of {range:?} in {place:?}");
        }
    }
}

#[tokio::test]
async fn a_span_that_ends_before_it_starts_or_not_at_all_takes_no_time() {
    let ended = |name: &str, trace: u8, end: u64| Span {
        trace_id: vec![trace; 16],
        end_time_unix_nano: end,
        ..span(name, 10)
    };
    let data = traces(vec![
        ended("ok", 1, 10 * SECOND + SECOND / 10),
        ended("skewed", 2, 10 * SECOND - 1),
        ended("unfinished", 3, 0),
    ]);
    let searches = [
        ("{ duration < 0 }", "", ""),
        ("{ duration = 0 }", "", "skewed unfinished"),
        ("{ traceDuration = 0 }", "", "skewed unfinished"),
    ];
    let time = (0, 100);
    let metrics: [(&str, (u64, u64), &[f64]); 5] = [
        ("{ } | min_over_time(duration)", time, &[0.0]),
        ("{ } | sum_over_time(duration)", time, &[0.1]),
        ("{ } | count_over_time()", time, &[3.0]),
        ("{ duration = 0 } | histogram_over_time(duration)", time, &[2.0]),
        ("{ duration > 0 } | histogram_over_time(duration)", time, &[1.0]),
    ];
    check(&data, &searches, &metrics).await;
}

#[tokio::test]
async fn histograms_and_quantiles_count_zero_and_one() {
    let retried =
        |(retries, at): (i64, u64)| Span { attributes: vec![attribute("retries", retries)], ..span("a", at) };
    let data = traces([0, 0, 0, 1, 1, 8].into_iter().zip(10..).map(retried).collect());
    let metrics: [(&str, (u64, u64), &[f64]); 2] = [
        ("{ } | histogram_over_time(span.retries)", (0, 100), &[3.0, 2.0, 1.0]),
        ("{ } | quantile_over_time(span.retries, 0.5, 1)", (0, 100), &[0.0, 8.0]),
    ];
    check(&data, &[], &metrics).await;
}

#[tokio::test]
async fn quantiles_are_within_two_percent_unless_those_of_tempo_are_asked_for() {
    let sized = |(size, at): (i64, u64)| Span { attributes: vec![attribute("size", size)], ..span("a", at) };
    let data = traces([3, 3, 70, 74, 1001].into_iter().zip(10..).map(sized).collect());
    let quantiles = "{ } | quantile_over_time(span.size, 0.4, 0.8, 1)";
    let of_tempo = format!(r#"{quantiles} with(buckets="tempo")"#);
    let metrics: [(&str, (u64, u64), &[f64]); 2] =
        [(quantiles, (0, 100), &[3.0, 74.0, 1008.0]), (&of_tempo, (0, 100), &[4.0, 128.0, 1024.0])];
    check(&data, &[], &metrics).await;
}

#[tokio::test]
async fn times_hold_their_start_and_not_their_end() {
    let data = traces(vec![span("edge", 60)]);
    let count = "{ } | count_over_time()";
    check(&data, &[], &[(count, (0, 60), &[0.0]), (count, (60, 120), &[1.0])]).await;
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, &data).await;
        for (range, expected) in [("start=0&end=60", 0), ("start=60&end=61", 1)] {
            let search = json(&fixture, &format!("/api/search?q=%7B%7D&{range}")).await;
            assert_eq!(search["traces"].as_array().unwrap().len(), expected, "{range} in {place:?}");
            let answer = json(&fixture, &format!("/api/v2/traces/{TRACE_HEX}?{range}&crop=true")).await;
            let spans = answer["trace"]["resourceSpans"].as_array().map_or(0, Vec::len);
            assert_eq!(spans, expected, "by id, {range} in {place:?}");
        }
    }
}

#[tokio::test]
async fn a_server_that_shares_its_clients_id_is_its_child() {
    let of = |name: &str, id: u8, parent: u8, kind: SpanKind, start: u64| Span {
        span_id: vec![id; 8],
        parent_span_id: if parent == 0 { Vec::new() } else { vec![parent; 8] },
        kind: kind.into(),
        ..span(name, start)
    };
    let data = traces(vec![
        of("root", 1, 0, SpanKind::Server, 1),
        of("client", 2, 1, SpanKind::Client, 2),
        of("server", 2, 1, SpanKind::Server, 3),
        of("child", 3, 2, SpanKind::Internal, 4),
    ]);
    let searches = [
        (r#"{ name = "client" } > { }"#, "", "server"),
        (r#"{ name = "server" } > { }"#, "", "child"),
        (r#"{ name = "client" } >> { }"#, "", "child server"),
        (r#"{ name = "child" } < { }"#, "", "server"),
        ("{ span:childCount = 1 }", "", "client root server"),
    ];
    check(&data, &searches, &[]).await;
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, &data).await;
        let path = format!("/api/v2/traces/{TRACE_HEX}");
        let answer = fixture.get(&path, &[("accept", "application/protobuf")]).await;
        let trace = TraceByIdResponse::decode(answer.body).unwrap().trace.unwrap();
        let spans = &trace.resource_spans[0].scope_spans[0].spans;
        let [root, client, server, child] = &spans[..] else { panic!("{spans:?}") };
        assert_eq!((&client.span_id, &client.parent_span_id), (&vec![2; 8], &root.span_id));
        assert_ne!(server.span_id, client.span_id);
        assert_eq!((&server.parent_span_id, &child.parent_span_id), (&client.span_id, &server.span_id));
    }
}

#[tokio::test]
async fn conditions_and_returned_attributes_are_of_one_event() {
    let event = |kind: &str, message: &str| Event {
        time_unix_nano: 10 * SECOND,
        name: "exception".into(),
        attributes: vec![attribute("type", kind), attribute("message", message)],
        ..Event::default()
    };
    let link =
        |trace: u8, span: u8| Link { trace_id: vec![trace; 16], span_id: vec![span; 8], ..Link::default() };
    let data = traces(vec![
        Span {
            events: vec![event("Timeout", "slow"), event("Refused", "down")],
            links: vec![link(0x11, 0x11), link(0x22, 0x22)],
            attributes: vec![attribute("tags", array_value(["a", "b"]))],
            ..span("cross", 10)
        },
        Span { events: vec![event("Timeout", "down")], links: vec![link(0x11, 0x22)], ..span("same", 11) },
    ]);
    let of_link =
        format!(r#"{{ link:traceID = "{}" && link:spanID = "{}" }}"#, "11".repeat(16), "22".repeat(8));
    let searches = [
        (r#"{ event.type = "Timeout" && event.message = "down" }"#, "message", "same:down"),
        (r#"{ event.type = "Refused" && event.message = "slow" }"#, "", ""),
        (of_link.as_str(), "", "same"),
        (r#"{ event.type = "Refused" } | select(event.message)"#, "message", "cross:down"),
        (r#"{ event.type = "Refused" }"#, "type", "cross:Refused"),
        (r#"{ event.type != "Timeout" }"#, "type", "cross:Refused"),
        (r#"{ span.tags = "b" }"#, "tags", r#"cross:["a","b"]"#),
    ];
    let by_message = r#"{ event.type = "Refused" } | count_over_time() by(event.message)"#;
    check(&data, &searches, &[(by_message, (0, 100), &[1.0])]).await;
    for place in [Place::Recent, Place::Block] {
        let fixture = filled(place, &data).await;
        let path = format!("/api/metrics/query?start=0&end=100&q={}", encoded(by_message));
        let answer = json(&fixture, &path).await;
        assert_eq!(answer["series"][0]["labels"][0]["value"]["stringValue"], "down", "{place:?}");
    }
}

#[tokio::test]
async fn spans_of_two_blocks_that_look_the_same_are_both_listed() {
    let of = |kind: SpanKind, nanos: u64| Span {
        kind: kind.into(),
        end_time_unix_nano: 10 * SECOND + nanos,
        ..span("GET", 10)
    };
    let client_and_server = [of(SpanKind::Client, 5), of(SpanKind::Server, 5)];
    let snapshot_and_final_version = [of(SpanKind::Server, 0), of(SpanKind::Server, 5)];
    for spans in [client_and_server, snapshot_and_final_version] {
        let parts = spans.map(|span| traces(vec![span]));
        for place in [Place::Recent, Place::Block] {
            let fixture = filled_in_parts(place, &parts).await;
            assert_eq!(found(&fixture, "{ }", "").await, "GET GET", "{place:?}");
            assert_eq!(values(&fixture, "{ } | count_over_time()", (0, 100)).await, [2.0], "{place:?}");
        }
    }
}

#[tokio::test]
async fn what_is_returned_of_events_and_links_is_of_the_first_that_matched() {
    let event = |name: &str, attributes: Vec<KeyValue>| Event {
        time_unix_nano: 10 * SECOND,
        name: name.into(),
        attributes,
        ..Event::default()
    };
    let link = |id: u8, attributes: Vec<KeyValue>| Link {
        trace_id: vec![id; 16],
        span_id: vec![id; 8],
        attributes,
        ..Link::default()
    };
    let last = vec![attribute("msg", "up"), attribute("d", 30)];
    let events = vec![event("e1", vec![attribute("type", "T")]), event("e2", vec![]), event("e3", last)];
    let links = vec![link(0x11, vec![attribute("to", "a")]), link(0x22, vec![attribute("why", "b")])];
    let data = traces(vec![Span { events, links, ..span("s", 10) }]);
    let second = format!("s:{}", "22".repeat(8));
    let either = r#"{ event.type = "T" || event.d = 30 } | select(event:name)"#;
    let searches = [
        (either, "event:name", "s:e1"),
        (either, "type", "s:T"),
        (either, "d", "s"),
        ("{ event.d = 30 } | select(event:name)", "event:name", "s:e3"),
        (r#"{ .msg = "up" } | select(event:name)"#, "event:name", "s:e3"),
        (r#"{ .msg = "up" } | select(event:name)"#, "msg", "s:up"),
        (r#"{ event:name = "e1" || .msg = "up" }"#, "event:name", "s:e1"),
        (r#"{ link.to = "a" || link.why = "b" }"#, "why", "s"),
        (r#"{ .why = "b" } | select(link:spanID)"#, "link:spanID", second.as_str()),
    ];
    check(&data, &searches, &[]).await;
}

#[tokio::test]
async fn values_of_a_tag_are_of_spans_that_match_any_of_several_filters() {
    let data = traces(vec![span("a", 10), span("b", 11), span("c", 12)]);
    let filters = encoded(r#"{ name = "a" } && { name = "b" }"#);
    for place in [Place::Recent, Place::Block] {
        let path = format!("/api/v2/search/tag/name/values?start=1&end=100&q={filters}");
        let answer = json(&filled(place, &data).await, &path).await;
        let values = answer["tagValues"].as_array().unwrap().iter();
        let mut values: Vec<_> = values.map(|value| value["value"].as_str().unwrap()).collect();
        values.sort_unstable();
        assert_eq!(values, ["a", "b"], "{place:?}");
    }
}

#[tokio::test]
async fn absent_text_is_empty_and_a_count_of_no_spans_is_zero() {
    let status = |message: &str| Some(Status { code: 2, message: message.into() });
    let spans = vec![
        Span { status: status("timeout"), ..span("timeout", 10) },
        Span { status: status(""), parent_span_id: vec![9; 8], ..span("plain", 11) },
    ];
    // Without a resource.
    let data = traces_data(spans);
    let searches = [
        (r#"{ statusMessage = "" }"#, "", "plain"),
        (r#"{ statusMessage != "timeout" }"#, "", "plain"),
        (r#"{ resource.service.name = "" }"#, "", "plain timeout"),
        (r#"{ resource.service.name != "shop" }"#, "", "plain timeout"),
        ("{ !(resource.service.name != nil) }", "", ""),
        (r#"{ instrumentation:name = "" && instrumentation:version = "" }"#, "", "plain timeout"),
        (r#"{ rootServiceName = "" && rootName = "timeout" }"#, "", "plain timeout"),
    ];
    let time = (0, 100);
    let metrics: [(&str, (u64, u64), &[f64]); 4] = [
        (r#"{ name = "nothing" } | rate()"#, time, &[0.0]),
        (r#"({ name = "nothing" } | rate()) / ({ } | rate())"#, time, &[0.0]),
        (r#"{ name = "nothing" } | rate() by(name)"#, time, &[]),
        (r#"{ name = "nothing" } | max_over_time(duration)"#, time, &[]),
    ];
    check(&data, &searches, &metrics).await;
    let fixture = filled(Place::Block, &data).await;
    for query in ["{ statusMessage = nil }", "{ resource.service.name = nil }"] {
        let answer = fixture.get(&format!("/api/search?q={}", encoded(query)), &[]).await;
        assert_eq!(answer.status, 400, "{query}");
        assert!(answer.text().contains(r#"= """#), "{}", answer.text());
    }
}

#[tokio::test]
async fn the_last_day_and_week_may_be_a_little_longer() {
    const HOUR: u64 = 3600;
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let config = with_range_limits(crate::Config::default());
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;
    for (path, most) in [
        ("/api/search?q=%7B%7D", 168 * HOUR),
        ("/api/v2/search/tags?scope=span", 168 * HOUR),
        ("/api/v2/search/tag/name/values?limit=5", 168 * HOUR),
        ("/api/metrics/query_range?q=%7B%7D%7Crate()", 24 * HOUR),
        ("/api/metrics/query?q=%7B%7D%7Crate()", 24 * HOUR),
    ] {
        for (more, status) in [(1, 200), (HOUR + 1, 200), (HOUR + 61, 400)] {
            let answer = fixture.get(&format!("{path}&start=1&end={}", 1 + most + more), &[]).await;
            assert_eq!(answer.status, status, "{path} with {more} s more: {}", answer.text());
        }
    }
}

#[tokio::test]
async fn a_trace_without_a_root_says_so() {
    let data = traces(vec![Span { parent_span_id: vec![9; 8], ..span("orphan", 10) }]);
    for place in [Place::Recent, Place::Block] {
        let answer = json(&filled(place, &data).await, "/api/search?q=%7B%7D").await;
        assert_eq!(answer["traces"][0]["rootServiceName"], "<root span not yet received>", "{place:?}");
    }
}
