//! The protobuf message of a native histogram, which is the same in both versions but for its times.

use vivace_otlp::wire::{begin_message, end_message, put_varint};

use super::fields::{put_double, put_int, put_signed, zigzag};
use crate::histogram::NativeHistogram;

/// Fields of the message `Histogram`. Numbers of spans are whole, or floats if sampled spans stand for a fraction.
const COUNT_INT: u32 = 1;
const COUNT_FLOAT: u32 = 2;
const SUM: u32 = 3;
const SCHEMA: u32 = 4;
const ZERO_THRESHOLD: u32 = 5;
const ZERO_COUNT_INT: u32 = 6;
const ZERO_COUNT_FLOAT: u32 = 7;
const POSITIVE_SPANS: u32 = 11;
const POSITIVE_DELTAS: u32 = 12;
const POSITIVE_COUNTS: u32 = 13;
/// Fields of the message `BucketSpan`.
const SPAN_OFFSET: u32 = 1;
const SPAN_LENGTH: u32 = 2;

/// The fields of a histogram, without its times.
pub(super) fn encode_histogram(histogram: &NativeHistogram) -> Vec<u8> {
    let mut out = encode_layout(histogram);
    put_double(&mut out, SUM, histogram.sum());
    put_spans(&mut out, histogram);
    let whole: Option<Vec<u64>> = histogram.buckets().map(|(_, count)| count.as_whole()).collect();
    match (histogram.count().as_whole(), histogram.zero_count().as_whole(), whole) {
        (Some(count), Some(zero_count), Some(buckets)) => {
            put_int(&mut out, COUNT_INT, count);
            put_int(&mut out, ZERO_COUNT_INT, zero_count);
            let deltas = begin_message(&mut out, POSITIVE_DELTAS);
            let mut before = 0;
            for count in buckets {
                put_varint(&mut out, zigzag(count.wrapping_sub(before).cast_signed()));
                before = count;
            }
            end_message(&mut out, deltas);
        }
        _ => {
            put_double(&mut out, COUNT_FLOAT, histogram.count().as_f64());
            put_double(&mut out, ZERO_COUNT_FLOAT, histogram.zero_count().as_f64());
            let counts = begin_message(&mut out, POSITIVE_COUNTS);
            for (_, count) in histogram.buckets() {
                out.extend(count.as_f64().to_le_bytes());
            }
            end_message(&mut out, counts);
        }
    }
    out
}

/// As [`encode_histogram`], before anything was counted.
pub(super) fn encode_empty_histogram(like: &NativeHistogram) -> Vec<u8> {
    let mut out = encode_layout(like);
    put_double(&mut out, SUM, 0.0);
    put_int(&mut out, COUNT_INT, 0);
    put_int(&mut out, ZERO_COUNT_INT, 0);
    out
}

fn encode_layout(histogram: &NativeHistogram) -> Vec<u8> {
    let mut out = Vec::new();
    put_signed(&mut out, SCHEMA, histogram.schema());
    put_double(&mut out, ZERO_THRESHOLD, histogram.zero_threshold());
    out
}

/// Writes the bucket spans: each run of adjacent buckets, with its offset from the previous run.
fn put_spans(out: &mut Vec<u8>, histogram: &NativeHistogram) {
    let mut spans: Vec<(i32, u64)> = Vec::new();
    let mut next = 0;
    for (bucket, _) in histogram.buckets() {
        match spans.last_mut() {
            Some((_, length)) if bucket == next => *length += 1,
            _ => spans.push((bucket - next, 1)),
        }
        next = bucket + 1;
    }
    for (offset, length) in spans {
        let span = begin_message(out, POSITIVE_SPANS);
        put_signed(out, SPAN_OFFSET, offset);
        put_int(out, SPAN_LENGTH, length);
        end_message(out, span);
    }
}
