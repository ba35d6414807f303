//! Tests of Jaeger's API. They share two traces: an order that fails, and a look at a cart, two hours before.

mod clients;
mod grpc;
mod model;
mod monitor;
mod searches;
mod strict_otlp;
mod ui;

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use vivace_model::partition_of;
use vivace_proto::otlp::common::InstrumentationScope;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::span::{Event, SpanKind};
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_testkit::{array_value, attribute, numbered_span};

pub(super) use self::grpc::{examples as grpc_examples, grpc_request};
use super::fixture::{Fixture, NOW, Options, PARTIAL, PARTITIONS};
use crate::Config;

const MS: u64 = 1_000_000;
const S: u64 = 1000 * MS;
const ORDER: u128 = 0x0a00_0000_0000_0000_0000_0000_0000_00b1;
const ORDER_HEX: &str = "0a0000000000000000000000000000b1";
const ORDER_START: u64 = NOW.0 - 70 * S;
/// An id of 64 bits.
const CART: u128 = 0xc2;
const CART_HEX: &str = "00000000000000c2";

/// The parent 0 is none. It takes 100 ms.
fn span(trace: u128, (id, parent): (u64, u64), name: &str, kind: SpanKind, start: u64) -> Span {
    Span {
        trace_id: trace.to_be_bytes().into(),
        kind: kind.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 100 * MS,
        ..numbered_span(id, parent, name)
    }
}

fn of_service(name: &str, spans: Vec<Span>) -> ResourceSpans {
    let attributes = vec![attribute("service.name", name), attribute("host.name", format!("{name}-1"))];
    let scope =
        InstrumentationScope { name: format!("{name}.lib"), version: "1.2".into(), ..Default::default() };
    ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }
}

fn order() -> Vec<ResourceSpans> {
    let root = Span {
        end_time_unix_nano: ORDER_START + 2 * S,
        attributes: vec![attribute("istio.cluster_id", "east")],
        ..span(ORDER, (1, 0), "POST /order", SpanKind::Server, ORDER_START)
    };
    let call = span(ORDER, (2, 1), "charge", SpanKind::Client, ORDER_START + MS);
    let list = array_value([Value::StringValue("a".into()), Value::IntValue(1)]);
    let event = Event {
        time_unix_nano: ORDER_START + 3 * MS,
        name: "exception".into(),
        attributes: vec![attribute("exception.type", "Declined")],
        ..Event::default()
    };
    let charge = Span {
        attributes: vec![
            attribute("http.status_code", 502),
            attribute("retried", true),
            attribute("amount", 9.5),
            attribute("whole", 2.0),
            attribute("list", list),
            attribute("zip", "0123"),
            attribute("odd \"key\"", "a\" } || { \"b\\"),
        ],
        events: vec![event],
        status: Some(Status { code: 2, message: "card declined".into() }),
        ..span(ORDER, (3, 2), "charge", SpanKind::Server, ORDER_START + 2 * MS)
    };
    vec![of_service("shop", vec![root, call]), of_service("pay/eu 1", vec![charge])]
}

fn cart() -> Vec<ResourceSpans> {
    let start = NOW.0 - 7200 * S;
    let root = span(CART, (1, 0), "GET /cart", SpanKind::Server, start);
    let work = span(CART, (2, 1), "charge", SpanKind::Unspecified, start);
    let read = span(CART, (3, 2), "read", SpanKind::Server, start);
    vec![of_service("shop", vec![root, work]), of_service("cart", vec![read])]
}

/// A query-frontend with these traces.
struct Jaeger(Fixture);

impl Jaeger {
    async fn empty(config: Config) -> Self {
        let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
        Self(Fixture::new(Options { config, querier, ..Options::default() }).await)
    }

    /// The cart is in a block, the order in the log.
    async fn new(config: Config) -> Self {
        let jaeger = Self::empty(config).await;
        jaeger.store(CART, cart()).await;
        jaeger.send(ORDER, order()).await;
        jaeger
    }

    async fn store(&self, trace: u128, resource_spans: Vec<ResourceSpans>) -> vivace_ledger::BlockMeta {
        self.send(trace, Vec::new()).await;
        let partition = partition_of(&trace.to_be_bytes(), PARTITIONS);
        let block = self.0.ingest(partition, 1, &TracesData { resource_spans }).await;
        self.0.refresh().await;
        block
    }

    async fn send(&self, trace: u128, resource_spans: Vec<ResourceSpans>) {
        self.0.append(partition_of(&trace.to_be_bytes(), PARTITIONS), &[TracesData { resource_spans }]).await;
    }

    /// Status and body.
    async fn ask(&self, path: &str) -> (u16, Json) {
        let answer = self.0.get(&format!("/jaeger/api/{path}"), &[]).await;
        (answer.status.as_u16(), answer.json())
    }

    async fn get(&self, path: &str) -> Json {
        let (status, answer) = self.ask(path).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    /// The ids of the traces that a search finds.
    async fn found(&self, parameters: &str) -> Vec<String> {
        let answer = self.get(&format!("traces?{parameters}")).await;
        answer["data"]
            .as_array()
            .unwrap()
            .iter()
            .map(|trace| trace["traceID"].as_str().unwrap().into())
            .collect()
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
