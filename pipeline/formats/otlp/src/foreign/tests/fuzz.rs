//! Any bytes end without a panic, within the bound of memory, and in a request that `split` takes.
//! A long run: `PROPTEST_CASES=10000 cargo test -p vivace-otlp foreign::tests::fuzz`.

use opentelemetry_proto::tonic::trace::v1::TracesData;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message as _;
use serde_json::json;

use super::encode::*;
use super::properties::{JAEGER, batch, zipkin_spans};
use super::{jaeger, refusal, split_up, translate, zipkin_v1, zipkin_v2};
use crate::foreign::{Foreign, TranslateError};

/// Returns the bytes that were reserved.
fn check(format: Foreign, body: &[u8]) -> usize {
    let mut reserved = 0;
    let translated = format.to_otlp(body, super::ARRIVAL, &mut |bytes| {
        reserved += bytes;
        true
    });
    assert!(reserved <= Foreign::bytes_max(body.len()));
    let converted = match translated {
        Ok(converted) => converted,
        Err(TranslateError::Malformed(_)) => return reserved,
        Err(TranslateError::Memory) => panic!("no memory was refused"),
    };
    assert!(converted.protobuf.capacity() <= reserved);
    let split = split_up(&converted);
    for record in &split.records {
        TracesData::decode(&record.value[..]).unwrap();
    }
    // Nothing is malformed but what was noted as unreadable.
    let malformed = split.rejected.named.iter().filter(|span| span.error.reason().name() == "malformed");
    assert!(malformed.count() == 0 || !converted.unreadable.is_empty(), "{split:?}");
    for unreadable in &converted.unreadable {
        let index = unreadable.spans.clone().unwrap().start;
        assert!(split.rejected.count() > 100 || split.rejected.named.iter().any(|span| span.index == index));
    }
    reserved
}

/// Random spans, and examples that have the tags with a meaning.
fn bodies(batch: &Batch, list: &ZipkinSpans) -> Vec<(Foreign, Vec<u8>)> {
    let mut bodies = vec![
        (Foreign::ZipkinV2Json, json!([zipkin_v2::of_collector()]).to_string().into()),
        (Foreign::ZipkinV1Json, json!([zipkin_v1::of_both_sides()]).to_string().into()),
    ];
    for format in JAEGER {
        bodies.extend([batch, &jaeger::of_client()].map(|batch| (format, batch.bodies(format).remove(0))));
    }
    let zipkin = Foreign::ALL[..4].iter().chain([&Foreign::JaegerAgentCompact]);
    bodies.extend(zipkin.map(|format| (*format, list.body(*format))));
    bodies
}

fn damage(body: &mut Vec<u8>, (how, at, other, byte): (u8, Index, Index, u8)) {
    const MARKS: &[u8] = b"\x00\x01\x0b\x0c\x0f\x19\x7f\x80\xfc\xff{}[]\"\\,|-9e";
    if body.is_empty() {
        return;
    }
    let (at, other) = (at.index(body.len()), other.index(body.len()));
    let part = at..body.len().min(at + usize::from(byte % 64));
    match how {
        0 => body.truncate(at),
        1 => body.insert(at, byte),
        2 => drop(body.drain(part)),
        3 => drop(body.splice(other..other, body[part].to_vec())),
        4 | 5 => body[at] = MARKS[usize::from(byte) % MARKS.len()],
        6 | 7 => body[at] ^= 1 << (byte % 8),
        _ => body[at] = byte,
    }
}

proptest! {
    #[test]
    fn damaged_bodies_are_translated_or_refused(
        batch in batch(), list in zipkin_spans(),
        rounds in vec(vec((0..10_u8, any::<Index>(), any::<Index>(), any::<u8>()), 1..4), 3),
    ) {
        for (format, body) in bodies(&batch, &list) {
            for damages in &rounds {
                let mut body = body.clone();
                damages.iter().for_each(|how| damage(&mut body, *how));
                check(format, &body);
            }
        }
    }

    #[test]
    fn random_bytes_are_translated_or_refused(body in vec(prop_oneof![any::<u8>(), 0..16_u8], 0..200)) {
        for format in Foreign::ALL {
            check(format, &body);
        }
    }
}

/// Bodies of many spans in each format.
fn large_bodies(spans: usize) -> Vec<(Foreign, Vec<u8>)> {
    let mut batch = jaeger::of_client();
    batch.spans = vec![batch.spans.remove(0); spans];
    let span = |number: usize| ZipkinSpan {
        trace_id: vec![1; 16],
        id: vec![2; 8],
        kind: 1,
        local: Some(Endpoint { service: format!("service-{}", number % (spans / 2)), ..Endpoint::default() }),
        ..ZipkinSpan::default()
    };
    bodies(&batch, &ZipkinSpans { spans: (0..spans).map(span).collect() })
}

#[test]
fn each_part_of_a_body_is_translated_or_refused() {
    for (format, body) in large_bodies(2) {
        for length in 0..body.len() {
            check(format, &body[..length]);
        }
    }
}

#[test]
fn small_spans_and_many_services_stay_far_below_the_bound() {
    for (format, body) in large_bodies(3000) {
        assert!(split_up(&translate(format, &body).unwrap()).rejected.count() == 0, "{format:?}");
        assert!(check(format, &body) < Foreign::bytes_max(body.len()) / 2, "{format:?}");
    }
}

#[test]
fn each_refusal_of_memory_ends_the_translation() {
    for (format, body) in large_bodies(200) {
        for granted in 0.. {
            let mut calls = 0;
            let translated = format.to_otlp(&body, super::ARRIVAL, &mut |_| {
                calls += 1;
                calls <= granted
            });
            if calls <= granted {
                assert!(granted > 0 && translated.is_ok());
                break;
            }
            assert_eq!((translated.unwrap_err(), calls), (TranslateError::Memory, granted + 1));
        }
    }
}

#[test]
fn a_body_of_empty_parts_is_refused_at_the_bound() {
    let empty = T::List(vec![T::Struct(Vec::new()); 100_000]);
    let in_span = |id| T::List(vec![T::Struct(vec![(id, empty.clone())])]);
    for spans in [empty.clone(), in_span(6), in_span(10)] {
        let body = T::Struct(vec![(2, spans)]).binary();
        check(Foreign::JaegerThrift, &body);
        assert!(refusal(Foreign::JaegerThrift, &body).contains("its translation takes more than"));
    }
}

#[test]
fn a_large_process_is_not_copied_for_each_scope() {
    let span = |number: usize| JaegerSpan {
        tags: Tag::all(&json!({"otel.scope.name": number.to_string()})),
        process: number.is_multiple_of(2).then(Process::default),
        ..jaeger::span("get")
    };
    let process = Some(Process { service: "x".repeat(100_000), tags: Vec::new() });
    let body = Batch { spans: (0..1000).map(span).collect(), process }.bodies(Foreign::JaegerGrpc).remove(0);
    assert!(translate(Foreign::JaegerGrpc, &body).unwrap().protobuf.len() < 2 * body.len());
}
