//! Damaged requests: every acknowledged span can be stored, and the response names all others.

use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use reqwest::Client;
use vivace_log::NewRecord;
use vivace_model::TenantId;
use vivace_sample::{Options, Shop};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};

use crate::support::Stage;

/// Requests of each test.
const REQUESTS: u64 = 2000;
const SPANS: usize = 12;
/// Stands where bytes that are no UTF-8 are put in once the request is encoded.
const MARK: &str = "%MARK%";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Grpc,
    Protobuf,
    Json,
}

/// A stage, and senders in every way.
struct Rig {
    stage: Stage,
    http: Client,
    grpc: Client,
    requests: Vec<ExportTraceServiceRequest>,
}

/// What became of a request.
#[derive(Debug)]
struct Outcome {
    /// Spans that the answer says are rejected; none if it refuses the request.
    rejected: Option<usize>,
    /// Spans that the distributor saw.
    received: usize,
    /// Spans that an ingester stores.
    stored: usize,
}

impl Rig {
    async fn start() -> Self {
        let options = Options {
            trace_interval: Duration::from_millis(5),
            traces_in_flight: 20,
            spans_per_request: SPANS,
            ..Options::default()
        };
        let mut shop = Shop::new(options);
        Self {
            stage: Stage::start().await,
            http: Client::new(),
            grpc: Client::builder().http2_prior_knowledge().build().unwrap(),
            requests: (0..50).map(|_| shop.next_request()).collect(),
        }
    }

    fn request(&self, number: u64) -> ExportTraceServiceRequest {
        self.requests[number as usize % self.requests.len()].clone()
    }

    async fn send(&self, way: Way, body: Vec<u8>) -> Outcome {
        let before = self.stage.metric("spans_received_total");
        let rejected = match way {
            Way::Grpc => self.send_grpc(&body).await,
            Way::Protobuf | Way::Json => self.send_http(way, body).await,
        };
        let received = (self.stage.metric("spans_received_total") - before) as usize;
        Outcome { rejected, received, stored: stored(&self.stage.log.take_records().await) }
    }

    async fn send_http(&self, way: Way, body: Vec<u8>) -> Option<usize> {
        let content_type = if way == Way::Json { "application/json" } else { "application/x-protobuf" };
        let request = self.http.post(format!("http://{}/v1/traces", self.stage.http)).body(body);
        let response = request.header("content-type", content_type).send().await.unwrap();
        if response.status() == 400 {
            return None;
        }
        assert_eq!(response.status(), 200);
        let body = response.bytes().await.unwrap();
        if way == Way::Protobuf {
            return Some(rejected(&body));
        }
        let answer: serde_json::Value = serde_json::from_slice(&body).unwrap();
        Some(answer["partialSuccess"]["rejectedSpans"].as_str().map_or(0, |count| count.parse().unwrap()))
    }

    async fn send_grpc(&self, message: &[u8]) -> Option<usize> {
        let export = "opentelemetry.proto.collector.trace.v1.TraceService/Export";
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let request = self.grpc.post(format!("http://{}/{export}", self.stage.grpc));
        let request = request.body([&[0][..], &length, message].concat());
        let response = request.header("content-type", "application/grpc").send().await.unwrap();
        if let Some(status) = response.headers().get("grpc-status") {
            assert_eq!(status, "3", "an invalid argument");
            return None;
        }
        Some(rejected(&response.bytes().await.unwrap()[5..]))
    }
}

fn rejected(answer: &[u8]) -> usize {
    let partial = ExportTraceServiceResponse::decode(answer).unwrap().partial_success.unwrap_or_default();
    partial.rejected_spans.try_into().unwrap()
}

/// Spans of the records that an ingester takes: it must take all.
fn stored(records: &[NewRecord]) -> usize {
    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    let mut seen = DuplicateFilter::new(1);
    let mut spans = 0;
    for record in records {
        TracesData::decode(record.value.clone()).expect("any decoder can read a record");
        let appended = block.append(&record.value, &mut seen);
        assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
        spans += appended.spans + appended.duplicates;
    }
    if !block.is_empty() {
        let rows = block.rows() as u64;
        assert_eq!(block.seal().stats.rows, rows);
    }
    spans
}

fn encode(request: &ExportTraceServiceRequest, way: Way) -> Vec<u8> {
    if way == Way::Json { serde_json::to_vec(request).unwrap() } else { request.encode_to_vec() }
}

/// Changes, cuts and repeats some bytes.
fn damage_bytes(bytes: &mut Vec<u8>, rng: &mut ChaCha8Rng) {
    for _ in 0..rng.random_range(1..4) {
        let start = rng.random_range(0..bytes.len());
        let end = (start + rng.random_range(1..40)).min(bytes.len());
        match rng.random_range(0..5) {
            0 => bytes[start] = rng.random(),
            1 => bytes[start] ^= 1 << rng.random_range(0..8_u32),
            2 => bytes[start..end].fill(0xff),
            3 if end - start < bytes.len() => drop(bytes.drain(start..end)),
            _ => {
                let repeated = bytes[start..end].to_vec();
                bytes.splice(end..end, repeated);
            }
        }
    }
}

/// Damages one span, or the resource of some. Says whether that can be repaired.
fn damage_structure(request: &mut ExportTraceServiceRequest, rng: &mut ChaCha8Rng) -> bool {
    let resources = request.resource_spans.len();
    let resource = &mut request.resource_spans[rng.random_range(0..resources)];
    let mark = Some(AnyValue { value: Some(Value::StringValue(MARK.into())) });
    let attribute = |value| KeyValue { key: "damaged".into(), value, ..KeyValue::default() };
    let scope = resource.scope_spans.first_mut().unwrap();
    let spans = scope.spans.len();
    let span = &mut scope.spans[rng.random_range(0..spans)];
    let kind = rng.random_range(0..9);
    match kind {
        0 => span.name = MARK.into(),
        1 => span.trace_state = MARK.into(),
        2 => span.attributes.push(KeyValue { key: MARK.into(), ..KeyValue::default() }),
        3 => span.attributes.push(attribute(mark)),
        4 => resource.resource.get_or_insert_default().attributes.push(attribute(mark)),
        5 => span.trace_id.truncate(rng.random_range(0..16)),
        6 => span.span_id = vec![0; 8],
        7 => span.parent_span_id = vec![1; 3],
        _ => {
            let nest = |value, _| {
                let values = vec![AnyValue { value }];
                Some(Value::ArrayValue(ArrayValue { values }))
            };
            let value = (0..40).fold(Some(Value::BoolValue(true)), nest);
            span.attributes.push(attribute(Some(AnyValue { value })));
        }
    }
    kind < 5
}

fn way(rng: &mut ChaCha8Rng) -> Way {
    [Way::Grpc, Way::Protobuf, Way::Json][rng.random_range(0..3_usize)]
}

#[tokio::test]
async fn damaged_bytes_never_cost_an_acknowledged_span() {
    let rig = Rig::start().await;
    let (mut refused, mut partial) = (0, 0);
    for number in 0..REQUESTS {
        let mut rng = ChaCha8Rng::seed_from_u64(number);
        let way = way(&mut rng);
        let mut body = encode(&rig.request(number), way);
        damage_bytes(&mut body, &mut rng);
        let outcome = rig.send(way, body).await;
        let acknowledged = outcome.rejected.map_or(0, |rejected| outcome.received - rejected);
        assert_eq!(outcome.stored, acknowledged, "request {number}, {way:?}: {outcome:?}");
        refused += u64::from(outcome.rejected.is_none());
        partial += u64::from(outcome.rejected.is_some_and(|rejected| rejected > 0));
    }
    assert!(
        refused > 0 && partial > 0 && refused + partial < REQUESTS,
        "{refused} refused, {partial} partial"
    );
}

#[tokio::test]
async fn one_damaged_span_costs_no_other() {
    let rig = Rig::start().await;
    for number in 0..REQUESTS {
        let mut rng = ChaCha8Rng::seed_from_u64(number);
        let way = way(&mut rng);
        let mut request = rig.request(number);
        let is_repaired = damage_structure(&mut request, &mut rng);
        let mut body = encode(&request, way);
        while let Some(at) = body.windows(MARK.len()).position(|window| window == MARK.as_bytes()) {
            body[at..at + MARK.len()].copy_from_slice(b"caf\xe9 \xff");
        }
        let outcome = rig.send(way, body).await;
        let rejected = usize::from(!is_repaired);
        let expected = (Some(rejected), SPANS, SPANS - rejected);
        let actual = (outcome.rejected, outcome.received, outcome.stored);
        assert_eq!(actual, expected, "request {number}, {way:?}");
    }
}
