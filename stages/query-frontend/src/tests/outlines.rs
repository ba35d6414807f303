//! Tests of the routes for parts of a trace: its outline, single spans, its events.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use object_store::ObjectStoreExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use serde_json::{Value as Json, json};
use vivace_access::Mask;
use vivace_model::ByteSize;
use vivace_proto::otlp::trace::span::{Event, Link, SpanKind};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_proto::tempopb::TraceByIdResponse;
use vivace_testkit::{attribute, map_value, numbered_span};
use vivace_traceql_evaluation::VisibleSpans;

use super::fixture::{Fixture, HttpResponse, NOW, Options, TRACE, TRACE_HEX, home, names, part, traces};
use crate::Config;

/// Requests to a route of these tests for the test of access, and whether answers have the texts of spans.
pub(super) fn examples(path: &str) -> Option<(bool, Vec<String>)> {
    let rests: &[&str] = match path.strip_prefix("/api/traces/{id}/")? {
        "outline" => &["outline"],
        "events" => &["events", "events?limit=10000"],
        "matches" => {
            return Some((false, vec![path_of("matches?text=name"), path_of("matches?text=hidden")]));
        }
        // One in a block, one in recent data.
        "spans/{spanId}" => &["spans/0808080808080808", "spans/1212121212121212"],
        _ => return None,
    };
    Some((true, rests.iter().map(|rest| path_of(rest)).collect()))
}

fn path_of(rest: &str) -> String {
    format!("/api/traces/{TRACE_HEX}/{rest}")
}

/// Times are nanoseconds after [`NOW`].
fn span(name: &str, id: u64, parent: u64, (start, end): (u64, u64)) -> Span {
    Span {
        trace_id: TRACE.to_vec(),
        start_time_unix_nano: NOW.0 + start,
        end_time_unix_nano: NOW.0 + end,
        attributes: vec![attribute("of", name)],
        ..numbered_span(id, parent, name)
    }
}

fn event(name: &str, time: u64) -> Event {
    Event {
        time_unix_nano: NOW.0 + time,
        name: name.into(),
        attributes: vec![attribute("of", name)],
        ..Event::default()
    }
}

/// With a client and a server of one id, an orphan, and a span that ends before it starts.
fn shop() -> Vec<Span> {
    let failed = Some(Status { code: 2, message: "no".into() });
    let link = Link { trace_id: vec![9; 16], span_id: vec![9; 8], ..Link::default() };
    vec![
        Span { events: vec![event("last", 90), event("first", 1)], ..span("root", 1, 0, (0, 100)) },
        Span { kind: SpanKind::Client.into(), ..span("call", 2, 1, (10, 60)) },
        Span { kind: SpanKind::Server.into(), links: vec![link], ..span("serve", 2, 1, (15, 55)) },
        Span { status: failed, events: vec![event("failed", 40)], ..span("größe", 3, 2, (20, 40)) },
        span("backwards", 4, 1, (70, 5)),
        span("orphan", 5, 99, (12, 120)),
    ]
}

fn shop_outline() -> Json {
    let ids = [1, 2, 2, 3, 4, 5].map(|id| format!("{id:016x}"));
    json!({
        "version": 1, "traceId": TRACE_HEX, "spans": 6, "startUnixNano": NOW.0.to_string(), "durationNanos": 120,
        "services": ["shop"], "names": ["backwards", "call", "größe", "orphan", "root", "serve"],
        "failure": "shop: no", "origin": 3, "notes": [], "attempts": [], "texts": ["", "no"],
        "columns": {
            "label": [0, 0, 0, 0, 0, 0], "reason": [0, 0, 0, 1, 0, 0],
            "id": ids, "parent": [-1, 0, 1, 2, 0, -1],
            "start": [0, 10, 15, 20, 70, 12], "duration": [100, 50, 40, 20, 0, 108],
            "selfTime": [50, 10, 20, 20, 0, 108], "service": [0, 0, 0, 0, 0, 0], "name": [4, 1, 5, 2, 0, 3],
            "kind": [0, 3, 2, 0, 0, 0], "flags": [8, 0, 16, 9, 0, 4],
            "criticalSpan": [0, 1, 2, 3, 2, 1, 0],
            "criticalStart": [0, 10, 15, 20, 40, 55, 60], "criticalEnd": [10, 15, 20, 40, 55, 60, 100],
        },
    })
}

async fn fixture(config: Config) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    Fixture::new(Options { config, querier, ..Options::default() }).await
}

async fn store(fixture: &Fixture, spans: &TracesData) -> vivace_ledger::BlockMeta {
    fixture.append(home(), &[TracesData::default()]).await;
    let block = fixture.ingest(home(), 1, spans).await;
    fixture.refresh().await;
    block
}

/// The shop in a block, in the log, in both, and with an ingester that knows no excerpts.
async fn everywhere() -> [Fixture; 4] {
    let new = || fixture(Config::default());
    let all = [new().await, new().await, new().await, new().await];
    store(&all[0], &traces(shop())).await;
    all[1].append(home(), &[traces(shop().into_iter().rev().collect())]).await;
    store(&all[2], &traces(shop()[..4].to_vec())).await;
    all[2].append(home(), &[traces(shop()[2..].to_vec())]).await;
    all[3].own(home()).await;
    all[3].ingester.answer(|from| Ok(part(shop(), from)));
    all
}

/// Reads the binary form as a browser does, and returns it in the form of JSON.
fn decoded(answer: &HttpResponse) -> Json {
    assert_eq!(answer.header("content-type"), "application/vnd.vivace.outline", "{}", answer.text());
    let length = u32::from_le_bytes(answer.body[..4].try_into().unwrap()) as usize;
    assert_eq!((4 + length) % 8, 0);
    let (header, data) = answer.body[4..].split_at(length);
    let mut outline: Json = serde_json::from_slice(header).unwrap();
    let columns = outline["columns"].as_object_mut().unwrap();
    for column in columns.values_mut() {
        let [offset, length] = ["offset", "length"].map(|name| column[name].as_u64().unwrap() as usize);
        assert_eq!(offset % 8, 0);
        let (bytes, read): (usize, fn(&[u8]) -> i64) = match column["type"].as_str().unwrap() {
            "u8" => (1, |bytes| bytes[0].into()),
            "i32" => (4, |bytes| i32::from_le_bytes(bytes.try_into().unwrap()).into()),
            "u32" => (4, |bytes| u32::from_le_bytes(bytes.try_into().unwrap()).into()),
            "f64" => (8, |bytes| f64::from_le_bytes(bytes.try_into().unwrap()) as i64),
            other => panic!("{other}"),
        };
        *column = data[offset..offset + length * bytes].chunks(bytes).map(read).collect();
    }
    let mut take = |name: &str| columns.remove(name).unwrap();
    let [ids, bytes] = ["id", "nameBytes"].map(|name| serde_json::from_value::<Vec<u8>>(take(name)).unwrap());
    let offsets: Vec<usize> = serde_json::from_value(take("nameOffsets")).unwrap();
    columns.insert("id".into(), ids.chunks(8).map(hex::encode).collect());
    outline["names"] =
        offsets.windows(2).map(|name| str::from_utf8(&bytes[name[0]..name[1]]).unwrap()).collect();
    outline
}

async fn span_names(fixture: &Fixture, id: &str) -> Vec<String> {
    let answer = fixture.get(&path_of(&format!("spans/{id}")), &[("accept", "application/protobuf")]).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    names(&TraceByIdResponse::decode(answer.body).unwrap().trace.unwrap())
}

#[tokio::test]
async fn the_outline_is_the_same_wherever_the_spans_are_and_in_both_forms() {
    for fixture in everywhere().await {
        assert_eq!(fixture.get(&path_of("outline?format=json"), &[]).await.json(), shop_outline());
        let accepted =
            fixture.get(&path_of("outline?start=1&end=2"), &[("accept", "application/json")]).await;
        assert_eq!(accepted.json(), shop_outline());
        assert_eq!(decoded(&fixture.get(&path_of("outline"), &[("accept", "*/*")]).await), shop_outline());
    }
}

#[tokio::test]
async fn a_failure_that_no_status_reports_is_the_origin() {
    let attributes = vec![attribute("exception.message", "reset")];
    let events = vec![Event { attributes, ..event("exception", 5) }];
    let attributes = vec![attribute("http.status_code", 503_i64)];
    let spans = traces(vec![
        Span { kind: SpanKind::Client.into(), attributes, ..span("call", 1, 0, (0, 9)) },
        Span { kind: SpanKind::Server.into(), events, ..span("serve", 2, 1, (1, 8)) },
    ]);

    for is_stored in [true, false] {
        let fixture = fixture(Config::default()).await;
        if is_stored {
            store(&fixture, &spans).await;
        } else {
            fixture.append(home(), std::slice::from_ref(&spans)).await;
        }

        let outline = fixture.get(&path_of("outline?format=json"), &[]).await.json();
        assert_eq!(outline["columns"]["flags"], json!([1, 9]));
        assert_eq!(outline["failure"], "shop: reset");
    }
}

#[tokio::test]
async fn a_span_comes_with_all_it_has_and_with_its_other_half() {
    for fixture in everywhere().await {
        assert_eq!(span_names(&fixture, "2").await, ["call", "serve"]);
        let full = fixture.get(&format!("/api/v2/traces/{TRACE_HEX}"), &[]).await.json();
        let mut expected = full["trace"].clone();
        let spans = &mut expected["resourceSpans"][0]["scopeSpans"][0]["spans"];
        spans.as_array_mut().unwrap().retain(|span| span["name"] == "root");
        assert_eq!(fixture.get(&path_of("spans/0000000000000001"), &[]).await.json()["trace"], expected);
        let absent = fixture.get(&path_of("spans/63"), &[]).await;
        let sentence = format!("there is no span 0000000000000063 in trace {TRACE_HEX}");
        assert_eq!((absent.status.as_u16(), absent.text()), (404, sentence));
    }
}

#[tokio::test]
async fn events_come_in_time_order_and_count_once() {
    let expected = [("first", 1, 1), ("failed", 3, 40), ("last", 1, 90)].map(|(name, id, time)| {
        json!({
            "spanId": format!("{id:016x}"), "timeUnixNano": (NOW.0 + time).to_string(), "name": name,
            "attributes": [{"key": "of", "value": {"stringValue": name}}],
        })
    });
    for fixture in everywhere().await {
        for (rest, count) in [("events", 3), ("events?limit=2", 2), ("events?limit=0", 0)] {
            let answer = fixture.get(&path_of(rest), &[]).await.json();
            assert_eq!(answer, json!({"events": expected[..count], "total": 3}), "{rest}");
        }
    }
}

#[tokio::test]
async fn hidden_spans_keep_their_place_and_times_and_nothing_else() {
    let mut expected = shop_outline();
    expected["names"] = json!(["", "backwards", "orphan", "root"]);
    expected["columns"]["name"] = json!([3, 0, 0, 0, 1, 2]);
    expected["columns"]["kind"] = json!([0, 0, 0, 0, 0, 0]);
    expected["columns"]["flags"] = json!([8, 2, 2, 2, 0, 4]);
    (expected["texts"], expected["columns"]["reason"]) = (json!([""]), json!([0, 0, 0, 0, 0, 0]));
    expected.as_object_mut().unwrap().retain(|field, _| !["failure", "origin"].contains(&field.as_str()));
    let mask = Mask(Arc::new(VisibleSpans::parse(r#"{ span.of =~ "root|backwards|orphan" }"#).unwrap()));
    for mut fixture in everywhere().await {
        fixture.router = fixture.router.layer(Extension(mask.clone()));
        assert_eq!(decoded(&fixture.get(&path_of("outline"), &[]).await), expected);
        assert_eq!(span_names(&fixture, "3").await, [""]);
        assert_eq!(fixture.get(&path_of("events"), &[]).await.json()["total"], 2);
        assert_eq!(matching_ids(&fixture, "of").await, [1, 5, 4]);
        assert!(matching_ids(&fixture, "failed").await.is_empty());
    }
}

#[tokio::test]
async fn what_is_absent_or_wrong_is_told_in_a_sentence() {
    let fixture = fixture(Config::default()).await;
    let no_trace = format!("there is no trace {TRACE_HEX}");
    for (rest, status, sentence) in [
        ("outline", 404, no_trace.as_str()),
        ("events", 404, &no_trace),
        ("matches?text=a", 404, &no_trace),
        ("matches?text=+", 400, "the text to find must have 1 to 128 bytes"),
        ("outline?format=xml", 400, "format must be json or binary, not \"xml\""),
        ("outline?start=1&end=2&crop=true", 400, "crop is not available for this route"),
        ("events?limit=10001", 400, "limit must be at most 10000, not 10001"),
        ("spans/xyz", 400, "span id must be up to 16 hexadecimal digits"),
    ] {
        let answer = fixture.get(&path_of(rest), &[]).await;
        assert_eq!((answer.status.as_u16(), answer.text().as_str()), (status, sentence), "{rest}");
    }
    store(&fixture, &traces(vec![span("quiet", 1, 0, (0, 1))])).await;
    assert_eq!(fixture.get(&path_of("events"), &[]).await.json(), json!({"events": [], "total": 0}));
}

#[tokio::test]
async fn a_damaged_block_makes_answers_partial_and_nothing_absent() {
    let fixture = fixture(Config::default()).await;
    let block = store(&fixture, &traces(shop())).await;
    fixture.store.put(&block.path(), vec![0; block.bytes as usize].into()).await.unwrap();
    for rest in ["outline", "events", "spans/1", "matches?text=a"] {
        assert_eq!(fixture.get(&path_of(rest), &[]).await.status, 500, "{rest}");
    }
    fixture.append(home(), &[traces(shop()[..1].to_vec())]).await;
    for rest in ["outline?format=json", "events", "spans/1", "matches?text=a"] {
        let answer = fixture.get(&path_of(rest), &[]).await.json();
        assert!(answer["message"].as_str().unwrap().contains("damaged"), "{answer}");
    }
}

#[tokio::test]
async fn a_trace_beyond_the_limits_of_full_traces_has_all_its_parts() {
    const SPANS: u64 = 2000;
    let filler = || vec![attribute("filler", "x".repeat(500))];
    let events = |id| vec![Event { attributes: filler(), ..event("e", SPANS - id) }];
    let link = |id| Span { attributes: filler(), events: events(id), ..span("s", id, id - 1, (id, 9999)) };
    let config = Config { trace_bytes_max: ByteSize::kib(200), trace_spans_max: 100, ..Config::default() };
    let fixture = fixture(config).await;
    store(&fixture, &traces((1..=SPANS / 2).map(link).collect())).await;
    fixture.append(home(), &[traces((SPANS / 2..=SPANS).map(link).collect())]).await;
    assert_eq!(fixture.get(&format!("/api/traces/{TRACE_HEX}"), &[]).await.status, 422);

    let outline = decoded(&fixture.get(&path_of("outline"), &[]).await);
    assert_eq!((&outline["spans"], &outline["message"]), (&json!(SPANS), &Json::Null));
    assert_eq!(outline["columns"]["parent"], (-1..SPANS as i64 - 1).collect::<Json>());
    for id in [7, SPANS / 2, SPANS] {
        assert_eq!(span_names(&fixture, &format!("{id:x}")).await, ["s"]);
    }
    let events = fixture.get(&path_of("events?limit=5"), &[]).await.json();
    assert_eq!((&events["total"], &events["message"]), (&json!(SPANS), &Json::Null));
    assert_eq!(events["events"][4]["spanId"], format!("{:016x}", SPANS - 4));
    assert_eq!(events["events"][4]["attributes"][0]["key"], "filler");

    let matches = fixture.get(&path_of("matches?text=xxx"), &[]).await.json();
    assert_eq!((&matches["total"], &matches["message"]), (&json!(SPANS), &Json::Null));
}

async fn matching_ids(fixture: &Fixture, text: &str) -> Vec<u64> {
    let path = path_of(&format!("matches?text={}", utf8_percent_encode(text, NON_ALPHANUMERIC)));
    let answer = fixture.get(&path, &[]).await.json();
    let spans = answer["spans"].as_array().unwrap();
    spans.iter().map(|span| u64::from_str_radix(span["id"].as_str().unwrap(), 16).unwrap()).collect()
}

#[tokio::test]
async fn a_text_is_found_wherever_the_spans_are() {
    let cases: [(&str, &[u64]); 11] = [
        ("error", &[3]),
        ("status = error", &[3]),
        ("name=orphan", &[5]),
        ("service=shop", &[1, 2, 5, 2, 3, 4]),
        ("GRÖß", &[3]),
        ("Last", &[1]),
        ("\"no\"", &[3]),
        ("0000000000000005", &[5]),
        ("shop", &[1, 2, 5, 2, 3, 4]),
        ("service.name", &[]),
        (".*", &[]),
    ];
    for fixture in everywhere().await {
        for (text, expected) in cases {
            assert_eq!(matching_ids(&fixture, text).await, expected, "{text}");
        }

        let server = fixture.get(&path_of("matches?text=serve"), &[]).await.json();
        assert_eq!(server, json!({"spans": [{"id": "0000000000000002", "kind": 2}], "total": 1}));
    }
}

#[tokio::test]
async fn a_key_with_a_value_finds_only_that_value() {
    let attributes = [
        attribute("order.id", 7),
        attribute("order.id", 70),
        attribute("url.full", "/?order.id=7"),
        attribute("cart", map_value(vec![attribute("owner", "Acme")])),
    ];
    let spans = attributes
        .into_iter()
        .zip(1..)
        .map(|(attribute, id)| Span { attributes: vec![attribute], ..span("s", id, 0, (id, 9)) });
    let fixture = fixture(Config::default()).await;
    store(&fixture, &traces(spans.collect())).await;

    assert_eq!(matching_ids(&fixture, "7").await, [1, 2, 3]);
    assert_eq!(matching_ids(&fixture, "order.id=7").await, [1, 3]);
    assert_eq!(matching_ids(&fixture, "span.order.id = \"70\"").await, [2]);
    assert_eq!(matching_ids(&fixture, "acme").await, [4]);
}

#[tokio::test]
async fn outlines_and_events_keep_their_exact_bytes() {
    let bytes = vivace_proto::otlp::common::any_value::Value::BytesValue(vec![0xfb, 0xff]);
    let nested = vec![attribute("m", map_value(vec![attribute("b", bytes)]))];
    let events =
        vec![Event { attributes: nested, ..event("", 1) }, Event { attributes: Vec::new(), ..event("e", 2) }];
    let failed = Some(Status { code: 2, message: "no".into() });
    let spans = vec![
        Span { events, ..span("root", 1, 0, (0, 100)) },
        Span { status: failed, ..span("a\"", 2, 1, (10, 60)) },
    ];
    let fixture = fixture(Config::default()).await;
    store(&fixture, &traces(spans)).await;
    let text = async |rest| fixture.get(&path_of(rest), &[]).await.text();

    let summary = concat!(
        r#"{"version":1,"traceId":"01010101010101010101010101010101","spans":2,"#,
        r#""startUnixNano":"1780000000000000000","durationNanos":100,"failure":"shop: no","notes":[]"#,
    );
    assert_eq!(text("outline?summary=true").await, [summary, "}"].concat());

    let head = r#","origin":1,"attempts":[],"texts":["","no"],"services":["shop"],"#;
    let rows = concat!(
        r#""names":["a\"","root"],"columns":{"id":["0000000000000001","0000000000000002"],"parent":[-1,0],"#,
        r#""start":[0,10],"duration":[100,50],"selfTime":[50,50],"service":[0,0],"name":[1,0],"label":[0,0],"#,
        r#""reason":[0,1],"kind":[0,0],"flags":[8,1],"criticalSpan":[0,1,0],"criticalStart":[0,10,60],"#,
        r#""criticalEnd":[10,60,100]}}"#,
    );
    assert_eq!(text("outline?format=json").await, [summary, head, rows].concat());

    let first_columns = concat!(
        r#""columns":{"id":{"type":"u8","offset":0,"length":16},"#,
        r#""nameBytes":{"type":"u8","offset":16,"length":6},"parent":{"type":"i32","offset":24,"length":2},"#,
        r#""start":{"type":"f64","offset":32,"length":2},"#,
    );
    assert!(text("outline?format=binary").await.contains(&[summary, head, first_columns].concat()));

    let events = concat!(
        r#"{"events":[{"spanId":"0000000000000001","timeUnixNano":"1780000000000000001","name":"","attributes":"#,
        r#"[{"key":"m","value":{"kvlistValue":{"values":[{"key":"b","value":{"bytesValue":"+/8="}}]}}}]},"#,
        r#"{"spanId":"0000000000000001","timeUnixNano":"1780000000000000002","name":"e","attributes":[]}],"#,
        r#""total":2}"#,
    );
    assert_eq!(text("events").await, events);
}
