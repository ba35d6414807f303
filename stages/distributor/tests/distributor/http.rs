//! OTLP over HTTP.

use std::io::Write;

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use reqwest::Response;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use serde_json::{Value, json};
use vivace_distributor::Config;
use vivace_model::{ByteSize, Limits, Overrides, Sharding, TenantLimits, TenantOverrides, TraceId};

use crate::support::{Mood, Stage, gzip, many, request, rpc_status, span, spans_of};

const JSON: &str = "application/json";

fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).map_or("", |value| value.to_str().unwrap())
}

async fn json_of(response: Response) -> Value {
    assert_eq!(header(response.headers(), "content-type"), JSON);
    response.json().await.unwrap()
}

fn zlib(plain: &[u8]) -> Bytes {
    let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap().into()
}

fn lz4(plain: &[u8]) -> Bytes {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap().into()
}

#[tokio::test]
async fn protobuf_is_taken_in_every_encoding() {
    let sent = many(100);
    let plain = sent.encode_to_vec();
    let bodies = [
        ("identity", plain.clone().into()),
        ("gzip", gzip(&plain)),
        ("zstd", zstd::encode_all(&plain[..], 3).unwrap().into()),
        ("deflate", zlib(&plain)),
        ("zlib", zlib(&plain)),
        ("snappy", snap::raw::Encoder::new().compress_vec(&plain).unwrap().into()),
        ("lz4", lz4(&plain)),
    ];
    for (encoding, body) in bodies {
        let stage = Stage::start().await;
        let response = stage.post(body).header("content-encoding", encoding).send().await.unwrap();
        assert_eq!(response.status(), 200, "{encoding}");
        assert_eq!(header(response.headers(), "content-type"), "application/x-protobuf");
        let body = response.bytes().await.unwrap();
        assert_eq!(ExportTraceServiceResponse::decode(body).unwrap(), ExportTraceServiceResponse::default());
        assert_eq!(stage.log.spans().await, spans_of(&sent), "{encoding}");
        assert_eq!(stage.metric(r#"requests_total{protocol="http_protobuf",outcome="accepted"}"#), 1);
        assert_eq!(stage.metric("inflight_bytes"), 0);
    }
}

#[tokio::test]
async fn json_is_taken_and_answered_in_json() {
    let sent = many(100);
    let text = serde_json::to_string(&sent).unwrap();
    for (content_type, encoding) in [(JSON, "identity"), ("application/json; charset=utf-8", "gzip")] {
        let stage = Stage::start().await;
        let body = if encoding == "gzip" { gzip(text.as_bytes()) } else { text.clone().into() };
        let request = stage.post(body).header("content-encoding", encoding);
        let response = replace_content_type(request, content_type).send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(json_of(response).await, json!({}));
        assert_eq!(stage.log.spans().await, spans_of(&sent));
        // Of the protobuf, which has no fewer fields than the JSON.
        let bytes = stage.metric("bytes_received_total") as usize;
        assert!(sent.encoded_len() <= bytes && bytes < text.len(), "{bytes}");
        assert_eq!(stage.metric("inflight_bytes"), 0);
    }
}

fn replace_content_type(request: reqwest::RequestBuilder, content_type: &str) -> reqwest::RequestBuilder {
    request.headers(HeaderMap::from_iter([(CONTENT_TYPE, content_type.parse().unwrap())]))
}

#[tokio::test]
async fn a_body_with_other_content_and_no_span_is_refused_with_the_cause() {
    let stage = Stage::start().await;
    for (content_type, body, cause) in [
        (JSON, r#"{"resourceLogs":[{}]}"#, "stores only traces"),
        (JSON, r#"{"resourceSpans":[{"librarySpans":[{}]}]}"#, "librarySpans"),
        (JSON, r#"[{"traceId":"01","id":"01"}]"#, "/api/v2/spans"),
        (JSON, r#"{"data":["checkout"]}"#, "data"),
        ("application/x-protobuf", "\x12\x01x", "has no field 2"),
    ] {
        let response = replace_content_type(stage.post(body), content_type).send().await.unwrap();
        let (status, text) = (response.status(), response.text().await.unwrap());
        assert!(status == 400 && text.contains("has no spans") && text.contains(cause), "{body}: {text}");
    }
}

#[tokio::test]
async fn each_span_of_a_mixed_body_is_stored_or_counted_as_rejected() {
    let otlp = serde_json::to_string(&many(1)).unwrap();
    let jaeger = r#"{"data":[{"traceID":"1","spans":[{"traceID":"1","spanID":"2","operationName":"a"}]}]}"#;
    let misplaced =
        r#"{"resourceSpans":[{"spans":[{"links":[{"traceId":"1"}],"traceId":"1"},{"trace_id":"1"}]}]}"#;
    let logs = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"traceId":"1"}]}]}]}"#;
    for (body, stored, rejected) in [
        (format!("{jaeger}\n{otlp}\r\n{jaeger}\n{logs}"), 3, 0),
        (format!("[{jaeger},{jaeger}]"), 2, 0),
        (format!("{misplaced}\n{otlp}"), 1, 2),
        (format!(r#"[{jaeger},{{"traceId":"01","id":"01"}}]"#), 1, 1),
    ] {
        let stage = Stage::start().await;
        let request = replace_content_type(stage.post(body.clone()), "application/x-ndjson");
        let answer = &json_of(request.send().await.unwrap()).await["partialSuccess"];
        assert_eq!(stage.log.spans().await.len(), stored, "{body}");
        assert_eq!(answer["rejectedSpans"].as_str().unwrap_or("0"), rejected.to_string(), "{body}");
        assert_eq!(answer.to_string().contains("is unknown here"), rejected > 0, "{answer}");
    }
}

#[tokio::test]
async fn an_empty_request_is_fine() {
    let stage = Stage::start().await;
    assert_eq!(stage.post("").send().await.unwrap().status(), 200);
    assert_eq!(replace_content_type(stage.post("{}"), JSON).send().await.unwrap().status(), 200);
    assert!(stage.log.records().await.is_empty());
}

#[tokio::test]
async fn other_methods_types_and_paths_are_refused() {
    let stage = Stage::start().await;
    let url = format!("http://{}/v1/traces", stage.http);
    let response = reqwest::get(&url).await.unwrap();
    assert_eq!((response.status().as_u16(), header(response.headers(), "allow")), (405, "POST"));
    for content_type in ["text/plain", "application/protobuf", "application/jsonl"] {
        let request = replace_content_type(stage.post("{}"), content_type);
        assert_eq!(request.send().await.unwrap().status(), 415, "{content_type}");
    }
    let without = reqwest::Client::new().post(&url).body("").send().await.unwrap();
    assert_eq!(without.status(), 415);
    let brotli = stage.post("x").header("content-encoding", "br").send().await.unwrap();
    assert_eq!(brotli.status(), 415);
    assert_eq!(header(brotli.headers(), "accept-encoding"), "identity, gzip, zstd, deflate, snappy, lz4");
    let elsewhere =
        reqwest::Client::new().post(format!("http://{}/v1/logs", stage.http)).send().await.unwrap();
    assert_eq!(elsewhere.status(), 404);
}

#[tokio::test]
async fn what_is_no_trace_in_otlp_is_told_where_to_go() {
    let stage = Stage::start().await;
    let client = reqwest::Client::new();
    for (path, what, advice) in
        [("v1/metrics", "metrics", "OTEL_METRICS_EXPORTER=none"), ("nowhere", "other", "/v1/traces")]
    {
        let response = client.post(format!("http://{}/{path}", stage.http)).body("x").send().await.unwrap();
        assert_eq!(response.status(), 404);
        let text = response.text().await.unwrap();
        assert!(text.contains(advice), "{path}: {text}");
        assert_eq!(stage.metric(&format!("misdirected_requests_total{{what=\"{what}\"}}")), 1);
    }
}

#[tokio::test]
async fn web_pages_may_send_if_that_is_set() {
    let preflight = async |stage: &Stage| {
        let url = format!("http://{}/v1/traces", stage.http);
        let request = reqwest::Client::new().request(reqwest::Method::OPTIONS, url);
        let request = request.header("origin", "https://shop.example");
        let request = request.header("access-control-request-method", "POST");
        let response = request.send().await.unwrap();
        (response.status().as_u16(), header(response.headers(), "access-control-allow-origin").to_owned())
    };
    assert_eq!(preflight(&Stage::start().await).await, (405, String::new()));
    let config = Config { cors_origins: vec!["https://shop.example".into()], ..Config::default() };
    let stage = Stage::start_with(config).await;
    assert_eq!(preflight(&stage).await, (200, "https://shop.example".to_owned()));
    let post = stage.post(many(1).encode_to_vec()).header("origin", "https://shop.example");
    let response = post.send().await.unwrap();
    assert_eq!(header(response.headers(), "access-control-allow-origin"), "https://shop.example");
}

#[tokio::test]
async fn beacons_pass_from_the_origins_that_the_collector_allows() {
    let client = reqwest::Client::new();
    for (pattern, origin, is_allowed) in [
        ("*", "https://shop.example", true),
        ("HTTPS://*.Shop.example", "https://eu.shop.example", true),
        ("*.shop.example", "http://eu.shop.example", true),
        ("http://localhost:*", "http://localhost:5173", true),
        ("capacitor://localhost", "capacitor://localhost", true),
        ("null", "null", true),
        ("*.shop.example", "https://workshop.example", false),
        ("https://*", "null", false),
    ] {
        let stage =
            Stage::start_with(Config { cors_origins: vec![pattern.into()], ..Config::default() }).await;
        let expected = if is_allowed { [origin, "true"] } else { ["", ""] };
        for port in [stage.grpc, stage.http] {
            for method in [reqwest::Method::OPTIONS, reqwest::Method::POST] {
                let request = client.request(method, format!("http://{port}/v1/traces"));
                let response = request.header("origin", origin).json(&json!({})).send().await.unwrap();
                let names = ["access-control-allow-origin", "access-control-allow-credentials"];
                assert_eq!(names.map(|name| header(response.headers(), name)), expected, "{pattern}");
            }
        }
    }
}

#[tokio::test]
async fn errors_are_statuses_in_the_format_of_the_request() {
    let stage = Stage::start().await;
    let mut bad = span(1);
    bad.span_id = vec![0; 8];
    let bad = request(vec![bad]);
    let message = "span 0: span id must not be all zero";

    let response = stage.post(bad.encode_to_vec()).send().await.unwrap();
    assert_eq!(response.status(), 400);
    assert_eq!(header(response.headers(), "content-type"), "application/x-protobuf");
    assert_eq!(header(response.headers(), "retry-after"), "", "a retry fails the same");
    assert_eq!(rpc_status(&response.bytes().await.unwrap()), (3, message.to_owned(), None));

    let body = serde_json::to_string(&bad).unwrap();
    let response = replace_content_type(stage.post(body), JSON).send().await.unwrap();
    assert_eq!(response.status(), 400);
    assert_eq!(json_of(response).await, json!({"code": 3, "message": message, "details": []}));

    for (content_type, body) in [("application/x-protobuf", "\u{7f}"), (JSON, "{"), (JSON, "[5]")] {
        let response = replace_content_type(stage.post(body), content_type).send().await.unwrap();
        assert_eq!(response.status(), 400, "{content_type} {body}");
    }
    let garbage = stage.post("x").header("content-encoding", "gzip").send().await.unwrap();
    assert_eq!(garbage.status(), 400);
    assert!(stage.log.records().await.is_empty());
}

#[tokio::test]
async fn what_can_be_repaired_is_and_what_cannot_costs_its_span_alone() {
    let stage = Stage::start_multitenant().await;
    let json = |spans: [&str; 4]| {
        let ids = |index: usize| format!(r#""traceId":"{index:032x}","spanId":"{index:016x}""#);
        let spans = spans.iter().enumerate().map(|(index, span)| format!("{{{},{span}}}", ids(index + 1)));
        let spans = spans.collect::<Vec<_>>().join(",");
        format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#)
    };
    let array = r#""attributes":[{"key":"k","value":{"arrayValue":{"values":[null]}}}]"#;
    let body = json([r#""name":"cut \ud83d""#, array, r#""parentSpanId":"xy""#, r#""name":"caf?""#]);
    // "café" in Latin-1.
    let mut body = body.into_bytes();
    *body.iter_mut().rfind(|byte| **byte == b'?').unwrap() = 0xe9;
    let post = replace_content_type(stage.post(body), JSON).header("X-Scope-OrgID", "team-a");
    let response = post.send().await.unwrap();
    assert_eq!(response.status(), 200);
    let partial = json_of(response).await["partialSuccess"].clone();
    assert_eq!(partial["rejectedSpans"], "1");
    let message = partial["errorMessage"].as_str().unwrap();
    assert!(message.starts_with(r#"span 2: parentSpanId cannot be "xy""#), "{message}");
    let mut names: Vec<_> = stage.log.spans().await.into_iter().map(|(_, span)| span.name).collect();
    names.sort();
    assert_eq!(names, ["", "caf\u{fffd}", "cut \u{fffd}"]);
    for kind in ["invalid_utf8", "half_character", "null_element"] {
        let metric = format!("repairs_total{{tenant=\"team-a\",kind=\"{kind}\"}}");
        assert_eq!(stage.metric(&metric), 1, "{kind}");
    }
}

#[tokio::test]
async fn the_senders_of_what_the_log_does_not_take_come_back() {
    let stage = Stage::start().await;
    for (mood, status, code) in [(Mood::Full, 429, 8), (Mood::Unavailable, 503, 14)] {
        *stage.log.mood.lock().await = mood;
        let response = stage.post(many(1).encode_to_vec()).send().await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(header(response.headers(), "retry-after"), "5");
        let (rpc_code, _, delay) = rpc_status(&response.bytes().await.unwrap());
        assert_eq!((rpc_code, delay), (code, Some(5)));
    }
    let body = serde_json::to_string(&many(1)).unwrap();
    let response = replace_content_type(stage.post(body), JSON).send().await.unwrap();
    assert_eq!((response.status().as_u16(), header(response.headers(), "retry-after")), (503, "5"));
    let details = &json_of(response).await["details"][0];
    assert_eq!(*details, json!({"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": "5s"}));

    *stage.log.mood.lock().await = Mood::TooLarge;
    let response = stage.post(many(1).encode_to_vec()).send().await.unwrap();
    assert_eq!((response.status().as_u16(), header(response.headers(), "retry-after")), (500, ""));
    assert!(stage.log.records().await.is_empty());
}

#[tokio::test]
async fn a_span_too_large_is_rejected_and_the_rest_taken() {
    let stage =
        Stage::start_with(Config { record_bytes_max: Some(ByteSize(1000)), ..Config::default() }).await;
    let mut spans: Vec<_> = (1..=6).map(span).collect();
    spans[1..].iter_mut().for_each(|span| span.name = "x".repeat(2000));
    let sent = request(spans);
    let response = stage.post(sent.encode_to_vec()).send().await.unwrap();
    assert_eq!(response.status(), 200);
    let partial =
        ExportTraceServiceResponse::decode(response.bytes().await.unwrap()).unwrap().partial_success;
    assert_eq!(partial.as_ref().map(|partial| partial.rejected_spans), Some(5));

    let body = serde_json::to_string(&sent).unwrap();
    let response = replace_content_type(stage.post(body), JSON).send().await.unwrap();
    let partial = json_of(response).await["partialSuccess"].clone();
    assert_eq!(partial["rejectedSpans"], "5", "64-bit numbers are text in JSON");
    assert!(partial["errorMessage"].as_str().unwrap().ends_with("and 2 more"), "{partial}");
    assert_eq!(stage.log.records().await.len(), 2);
}

#[tokio::test]
async fn tenants_are_required_when_there_are_many() {
    let stage = Stage::start_multitenant().await;
    let post = || stage.post(many(1).encode_to_vec());
    let missing = post().send().await.unwrap();
    assert_eq!(missing.status(), 401);
    let text = "no org id: the header X-Scope-OrgID is missing".to_owned();
    assert_eq!(rpc_status(&missing.bytes().await.unwrap()), (16, text, None));
    assert_eq!(post().header("X-Scope-OrgID", "a/b").send().await.unwrap().status(), 400);
    let both =
        post().header("X-Scope-OrgID", "team-b").header("X-Scope-OrgID", "team-c").send().await.unwrap();
    assert_eq!(both.status(), 400);
    let (_, text, _) = rpc_status(&both.bytes().await.unwrap());
    assert_eq!(text, "X-Scope-OrgID is given more than once, with different values");
    let twice = post().header("X-Scope-OrgID", "team-b").header("X-Scope-OrgID", "team-b");
    assert_eq!(twice.send().await.unwrap().status(), 200);
    let records = stage.log.records().await;
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].headers[0], ("x-scope-orgid".to_owned(), "team-b".into()));
}

#[tokio::test]
async fn traces_of_a_small_tenant_go_to_its_partitions() {
    let small = TenantOverrides { shard_size: Some(2), ..TenantOverrides::default() };
    let tenants = [("small".parse().unwrap(), small)].into();
    let overrides = Overrides { tenants, ..Overrides::default() };
    let stage = Stage::start_limited(Limits::new(&TenantLimits::default(), overrides)).await;
    for (tenant, header, partitions) in [("small", "8/2", 2), ("large", "8", 8)] {
        let before = stage.log.records().await.len();
        let post = stage.post(many(100).encode_to_vec()).header("X-Scope-OrgID", tenant);
        assert_eq!(post.send().await.unwrap().status(), 200);
        let records = stage.log.records().await.split_off(before);
        assert_eq!(records.len(), partitions);
        let sharding = (Sharding::HEADER.to_owned(), header.into());
        assert!(records.iter().all(|record| record.headers[1] == sharding));
        let (tenant, sharding) = (tenant.parse().unwrap(), header.parse::<Sharding>().unwrap());
        for record in records {
            let traces = TracesData::decode(record.value).unwrap();
            let scopes = traces.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
            for span in scopes.flat_map(|scope| scope.spans) {
                let trace_id = TraceId::new(&span.trace_id).unwrap();
                assert_eq!(sharding.partition_of(&tenant, &trace_id), Some(record.partition));
            }
        }
    }
}
