//! Thrift's protocols, and the calls to Jaeger's agent.

use serde_json::json;

use super::encode::T;
use super::{assert_has, jaeger, refusal, spans, translate};
use crate::foreign::Foreign::{JaegerAgentBinary, JaegerAgentCompact, JaegerThrift, ZipkinV1Thrift};

fn batch_of(span: T) -> T {
    T::Struct(vec![(2, T::List(vec![span]))])
}

#[test]
fn unknown_fields_of_all_types_are_skipped() {
    let T::Struct(known) = jaeger::span("get").thrift(0) else { unreachable!() };
    let unknown = [
        T::Bool(true),
        T::List(vec![T::Bool(false), T::Bool(true)]),
        T::Byte(-1),
        T::I16(-300),
        T::I32(i32::MIN),
        T::I64(i64::MIN),
        T::Double(0.5),
        T::text("text"),
        T::List(vec![T::I64(1 << 40); 20]),
        T::Map(Vec::new()),
        T::Map(vec![(T::text("key"), T::Struct(vec![(1, T::Bool(false))])); 2]),
    ];
    let span = T::Struct((100..).zip(unknown).chain(known).collect());
    for format in [JaegerAgentCompact, JaegerAgentBinary] {
        let body = batch_of(span.clone()).call("emitBatch", format, true);
        assert_has(&spans(format, &body)[0], &json!({"name": "get", "id": "202020202020202"}));
    }
}

#[test]
fn old_calls_and_padded_packets_are_read() {
    let mut body = jaeger::of_client().thrift().call("emitBatch", JaegerAgentBinary, false);
    body.extend([0; 9]);
    assert_eq!(spans(JaegerAgentBinary, &body).len(), 1);
}

#[test]
fn the_process_may_come_after_the_spans() {
    let T::Struct(mut fields) = jaeger::of_client().thrift() else { unreachable!() };
    fields.reverse();
    assert_eq!(spans(JaegerThrift, &T::Struct(fields).binary())[0]["resource"]["service.name"], "shop");
}

#[test]
fn other_packets_are_refused_with_the_reason() {
    let call = |method, format| jaeger::of_client().thrift().call(method, format, true);
    for (format, body, reason) in [
        (JaegerAgentCompact, call("emitBatch", JaegerAgentBinary), "it is binary: send it to the port"),
        (JaegerAgentBinary, call("emitBatch", JaegerAgentCompact), "it is compact: send it to the port"),
        (JaegerAgentCompact, call("submit", JaegerAgentCompact), "the method cannot be \"submit\""),
        (JaegerAgentCompact, call("emitZipkinBatch", JaegerAgentCompact), "the argument is no batch"),
        (JaegerAgentCompact, b"requests:1|c".to_vec(), "there is no call at byte 0"),
        (JaegerThrift, Vec::new(), "the bytes end too early at byte 0"),
        (JaegerThrift, vec![0; 20], "the batch ends without a list of spans"),
        (JaegerThrift, b"{\"spans\": []}".to_vec(), "there is no type of Thrift"),
        (ZipkinV1Thrift, b"\x0c\x7f\xff\xff\xff\0".to_vec(), "longer than what follows at byte 5"),
        (ZipkinV1Thrift, b"\x0c\xff\xff\xff\xff\0".to_vec(), "longer than what follows at byte 5"),
        (ZipkinV1Thrift, T::List(vec![T::I64(1)]).binary(), "there is no list of structs"),
    ] {
        let refusal = refusal(format, &body);
        assert!(refusal.starts_with(&format!("malformed {}: ", format.name())), "{refusal}");
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn nesting_is_limited() {
    let nested =
        |depth| [b"\x0c\0\0\0\x01".to_vec(), b"\x0c\0\x63".repeat(depth), vec![0; depth + 1]].concat();
    assert!(translate(ZipkinV1Thrift, &nested(60)).is_ok());
    assert!(refusal(ZipkinV1Thrift, &nested(100_000)).contains("nested too deeply"));
}
