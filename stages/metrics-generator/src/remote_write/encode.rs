//! The body of a request: a protobuf message, compressed as one block of Snappy.
//! Owns: the messages `prometheus.WriteRequest` (1.0) and `io.prometheus.write.v2.Request` (2.0).

use vivace_otlp::wire::{begin_message, end_message, put_varint};

use super::batch::{Batch, Sample, Symbol, TraceExemplar, Value};
use super::fields::{put_bits, put_double, put_int, put_text};
use super::protocol::Protocol;
use crate::series::MetricType;

/// A value that is not a number and says that the series ended.
pub(super) const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;

/// A body with some samples of a batch.
pub(super) fn encode(batch: &Batch, samples: &[Sample], protocol: Protocol) -> Vec<u8> {
    let message = match protocol {
        Protocol::V1 => encode_v1(batch, samples),
        Protocol::V2 => encode_v2(batch, samples),
    };
    snap::raw::Encoder::new().compress_vec(&message).expect("a batch is far smaller than 4 GiB")
}

fn encode_v1(batch: &Batch, samples: &[Sample]) -> Vec<u8> {
    const SERIES: u32 = 1;
    const LABELS: u32 = 1;
    const EXEMPLARS: u32 = 3;
    const HISTOGRAMS: u32 = 4;
    let put_label = |out: &mut Vec<u8>, (name, value): (Symbol, Symbol)| {
        let label = begin_message(out, LABELS);
        put_text(out, 1, batch.text(name));
        put_text(out, 2, batch.text(value));
        end_message(out, label);
    };
    let mut out = Vec::new();
    for sample in samples {
        let series = begin_message(&mut out, SERIES);
        for label in batch.labels(sample) {
            put_label(&mut out, *label);
        }
        put_value(&mut out, sample, HISTOGRAMS, false);
        if let Some(exemplar) = &sample.exemplar {
            let message = begin_message(&mut out, EXEMPLARS);
            put_label(&mut out, exemplar.trace_id);
            put_exemplar_value(&mut out, exemplar);
            end_message(&mut out, message);
        }
        end_message(&mut out, series);
    }
    out
}

fn encode_v2(batch: &Batch, samples: &[Sample]) -> Vec<u8> {
    const SERIES: u32 = 5;
    const LABELS: u32 = 1;
    const HISTOGRAMS: u32 = 3;
    const EXEMPLARS: u32 = 4;
    const METADATA: u32 = 5;
    const METADATA_TYPE: u32 = 1;
    const METADATA_HELP: u32 = 3;
    let mut references = References::new(batch);
    let mut out = Vec::new();
    for sample in samples {
        let series = begin_message(&mut out, SERIES);
        let labels = begin_message(&mut out, LABELS);
        for (name, value) in batch.labels(sample) {
            put_varint(&mut out, references.of(*name));
            put_varint(&mut out, references.of(*value));
        }
        end_message(&mut out, labels);
        put_value(&mut out, sample, HISTOGRAMS, true);
        if let Some(exemplar) = &sample.exemplar {
            let (name, value) = exemplar.trace_id;
            let message = begin_message(&mut out, EXEMPLARS);
            let labels = begin_message(&mut out, LABELS);
            put_varint(&mut out, references.of(name));
            put_varint(&mut out, references.of(value));
            end_message(&mut out, labels);
            put_exemplar_value(&mut out, exemplar);
            end_message(&mut out, message);
        }
        let metadata = begin_message(&mut out, METADATA);
        let metric_type = match sample.metric_type {
            MetricType::Counter => 1,
            MetricType::Gauge => 2,
            MetricType::Histogram => 3,
        };
        put_int(&mut out, METADATA_TYPE, metric_type);
        put_int(&mut out, METADATA_HELP, references.of(sample.help));
        end_message(&mut out, metadata);
        end_message(&mut out, series);
    }
    references.symbols.extend(out);
    references.symbols
}

/// A sample or histogram with its times.
fn put_value(out: &mut Vec<u8>, sample: &Sample, histograms: u32, with_start: bool) {
    const SAMPLES: u32 = 2;
    let (message, time, start) = match &sample.value {
        Value::Number(number) => {
            let message = begin_message(out, SAMPLES);
            put_double(out, 1, *number);
            (message, 2, 3)
        }
        Value::Stale => {
            let message = begin_message(out, SAMPLES);
            put_bits(out, 1, STALE_BITS);
            (message, 2, 3)
        }
        Value::Histogram(fields) => {
            let message = begin_message(out, histograms);
            out.extend(fields);
            (message, 15, 17)
        }
    };
    put_int(out, time, sample.at.as_millis());
    if let Some(started) = sample.started.filter(|_| with_start) {
        put_int(out, start, started.as_millis());
    }
    end_message(out, message);
}

/// Value and time of an exemplar, which are the same in both versions.
fn put_exemplar_value(out: &mut Vec<u8>, exemplar: &TraceExemplar) {
    put_double(out, 2, exemplar.value);
    put_int(out, 3, exemplar.at.as_millis());
}

/// Texts of a request of version 2.0: each is sent once, and referred to by its place.
struct References<'a> {
    batch: &'a Batch,
    /// The place of each text of the batch; 0 if it has none yet. There is always the empty text.
    places: Vec<u64>,
    next: u64,
    /// The symbol table so far, encoded.
    symbols: Vec<u8>,
}

impl<'a> References<'a> {
    const SYMBOLS: u32 = 4;

    fn new(batch: &'a Batch) -> Self {
        let mut symbols = Vec::new();
        put_text(&mut symbols, Self::SYMBOLS, "");
        Self { batch, places: vec![0; batch.symbols()], next: 1, symbols }
    }

    fn of(&mut self, symbol: Symbol) -> u64 {
        let place = &mut self.places[symbol as usize];
        let text = self.batch.text(symbol);
        if *place == 0 && !text.is_empty() {
            *place = self.next;
            self.next += 1;
            put_text(&mut self.symbols, Self::SYMBOLS, text);
        }
        *place
    }
}
