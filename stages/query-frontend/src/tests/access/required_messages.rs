//! Checks that every answer has the messages that protobuf makes optional, but that clients read without a check: for
//! callers with and without a mask, and for spans that were sent without these messages.

use axum::body::Body;
use axum::http::{Request, header};
use prost::Message;
use vivace_access::Port;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::tempopb::{
    QueryRangeResponse, SearchResponse, SearchTagValuesResponse, SearchTagValuesV2Response,
    SearchTagsResponse, SearchTagsV2Response, Trace, TraceByIdResponse,
};

use super::{CALLERS, Guarded, TRACE_HEX, examples, paths};

fn check_attributes(attributes: &[KeyValue]) {
    for attribute in attributes {
        check_value(attribute.value.as_ref().unwrap_or_else(|| panic!("{} has no value", attribute.key)));
    }
}

fn check_value(value: &AnyValue) {
    match &value.value {
        Some(Value::ArrayValue(list)) => list.values.iter().for_each(check_value),
        Some(Value::KvlistValue(map)) => check_attributes(&map.values),
        _ => {}
    }
}

fn check_trace(trace: &Trace) {
    assert!(!trace.resource_spans.is_empty());
    for group in &trace.resource_spans {
        check_attributes(&group.resource.as_ref().expect("a resource").attributes);
        for scope in &group.scope_spans {
            check_attributes(&scope.scope.as_ref().expect("a scope").attributes);
            for span in &scope.spans {
                assert!(span.status.is_some(), "{span:?}");
                check_attributes(&span.attributes);
                span.events.iter().for_each(|event| check_attributes(&event.attributes));
                span.links.iter().for_each(|link| check_attributes(&link.attributes));
            }
        }
    }
}

/// Checks the messages within an answer, and returns whether it has its metrics.
fn checked(path: &str, body: &[u8]) -> bool {
    match path {
        "/api/traces/{id}" => {
            check_trace(&Trace::decode(body).unwrap());
            // This version has none.
            true
        }
        // They have no protobuf.
        "/api/traces/{id}/matches" => true,
        "/api/traces/{id}/outline" | "/api/traces/{id}/events" | "/api/search/facets" => true,
        "/api/explain" | "/api/metrics/breakdown" | "/api/metrics/statements" => true,
        "/api/tables/groups" | "/api/tables/spans" | "/api/tables/traces" => true,
        "/api/llm/sessions" | "/api/llm/usage" | "/api/metrics/errors" => true,
        "/api/v2/traces/{id}" | "/api/traces/{id}/spans/{spanId}" => {
            let answer = TraceByIdResponse::decode(body).unwrap();
            check_trace(&answer.trace.expect("a trace"));
            answer.metrics.is_some()
        }
        "/api/search" => {
            let answer = SearchResponse::decode(body).unwrap();
            for set in answer.traces.iter().flat_map(|trace| trace.span_sets.iter().chain(&trace.span_set)) {
                check_attributes(&set.attributes);
                set.spans.iter().for_each(|span| check_attributes(&span.attributes));
            }
            answer.metrics.is_some()
        }
        "/api/metrics/query_range" => {
            let answer = QueryRangeResponse::decode(body).unwrap();
            for series in &answer.series {
                check_attributes(&series.labels);
                series.exemplars.iter().for_each(|exemplar| check_attributes(&exemplar.labels));
            }
            answer.metrics.is_some()
        }
        "/api/metrics/query" => {
            // This route answers in JSON only.
            let answer: serde_json::Value = serde_json::from_slice(body).unwrap();
            for series in answer["series"].as_array().unwrap() {
                let labels = series["labels"].as_array().unwrap();
                assert!(labels.iter().all(|label| label["value"].is_object()), "{series}");
            }
            answer["metrics"].is_object()
        }
        "/api/search/tags" => SearchTagsResponse::decode(body).unwrap().metrics.is_some(),
        "/api/v2/search/tags" => SearchTagsV2Response::decode(body).unwrap().metrics.is_some(),
        "/api/search/tag/{*tag}" => SearchTagValuesResponse::decode(body).unwrap().metrics.is_some(),
        "/api/v2/search/tag/{*tag}" => SearchTagValuesV2Response::decode(body).unwrap().metrics.is_some(),
        _ => panic!("{path}: say here which messages its answers must have"),
    }
}

async fn protobuf(guarded: &Guarded, path: &str, caller: &str) -> Vec<u8> {
    let request = Request::get(path).header(header::ACCEPT, "application/protobuf");
    let (head, body) = guarded.send(Port::Http, request.body(Body::empty()).unwrap(), Some(caller)).await;
    assert_eq!(head.status, 200, "{path} for {caller}");
    body.into()
}

#[tokio::test]
async fn every_answer_has_the_messages_that_clients_take_for_granted() {
    let guarded = Guarded::new("").await;
    for path in paths() {
        let (true, examples) = examples(path) else { continue };
        for example in examples {
            for (caller, ..) in CALLERS {
                let body = protobuf(&guarded, &example, caller).await;
                assert!(checked(path, &body), "{example} for {caller} has no metrics");
            }
        }
    }
}

#[tokio::test]
async fn hidden_spans_have_a_service_so_that_clients_draw_them() {
    let guarded = Guarded::new("").await;
    let body = protobuf(&guarded, &format!("/api/traces/{TRACE_HEX}"), "some-of-one").await;
    let groups = Trace::decode(&*body).unwrap().resource_spans;
    let drawn = groups.iter().filter(|group| !group.resource.as_ref().unwrap().attributes.is_empty());
    let spans = drawn.flat_map(|group| &group.scope_spans).map(|scope| scope.spans.len());
    assert_eq!(spans.sum::<usize>(), 20);
}
