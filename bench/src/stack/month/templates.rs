//! Some thousand traces that are generated and encoded once. All others are copies with their own ids and times,
//! which cost little more than copying their bytes.

use std::collections::HashMap;

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use vivace_model::{Partition, partition_of};
use vivace_proto::otlp::common::InstrumentationScope;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{ScopeSpans, Span};
use vivace_sample::{Options, Shop};

use super::team::{PARTITIONS, Shape, Team};
use super::untidy::{self, MESSAGE_NUMBER, ORDER_ID, REQUEST_ID, SESSION_ID, Sent, Spreader, USER_ID};
use crate::stack::dice::Dice;

/// Several times the traces of a row group, so that it compresses like one of different traces.
const TEMPLATES_MAX: u64 = 8000;
const TEMPLATES_MIN: u64 = 400;
/// How many templates each rare kind of trace has.
const RARE_TEMPLATES: usize = 8;

const FAILED_ONE_IN: u64 = 100;
const LIST_ONE_IN: u64 = 20_000;
const RARE_ERROR_ONE_IN: u64 = 100_000;
const LONG_NAME_ONE_IN: u64 = 100_000;
const USERS: u64 = 200_000;

/// The ids that differ by trace, in the order of [`Ids::strings`].
const STRING_IDS: [&str; 4] = [REQUEST_ID, SESSION_ID, USER_ID, ORDER_ID];
/// Stands for the time of an event.
const EVENT_TIME: [u8; 8] = *b"evt-time";

/// The numbers of fields in OTLP's `Span`.
const TRACE_ID_FIELD: u32 = 1;
const SPAN_ID_FIELD: u32 = 2;
const PARENT_SPAN_ID_FIELD: u32 = 4;
const START_FIELD: u32 = 7;
const END_FIELD: u32 = 8;

/// All templates of a team.
#[derive(Debug)]
pub(super) struct Templates {
    usual: Vec<Template>,
    /// The other kinds, each for one trace in so many.
    unusual: [(u64, Vec<Template>); 4],
    /// Encoded `ScopeSpans` without spans.
    pub(super) scopes: Vec<Vec<u8>>,
}

/// A trace without its ids.
#[derive(Debug)]
pub(super) struct Template {
    pub(super) spans: Vec<TemplateSpan>,
    /// Nanoseconds from its first start to its last end.
    pub(super) duration: u64,
}

/// A span of a [`Template`].
#[derive(Debug)]
pub(super) struct TemplateSpan {
    pub(super) service: usize,
    /// An index in [`Templates::scopes`].
    pub(super) scope: usize,
    /// Nanoseconds since the start of the trace.
    pub(super) start: u64,
    pub(super) end: u64,
    /// Whether it is a consumer, or below one.
    pub(super) is_consumed: bool,
    id: u64,
    parent: Option<u64>,
    /// All other fields, encoded.
    body: Vec<u8>,
    /// The places in the body that each copy overwrites.
    holes: Vec<(usize, Hole)>,
}

#[derive(Clone, Copy, Debug)]
enum Hole {
    /// An index in [`STRING_IDS`].
    StringId(usize),
    MessageNumber,
    EventTime,
}

/// The ids of one trace.
#[derive(Debug)]
pub(super) struct Ids {
    pub(super) trace: [u8; 16],
    /// Makes span ids of those of the template.
    span_mask: u64,
    strings: [String; 4],
}

impl Templates {
    pub(super) fn new(team: Team) -> Self {
        let mut shop = Shop::new(Options::default());
        let mut dice = Dice::of(&[]);
        let mut spreader = Spreader::default();

        let mut healthy = Vec::new();
        let mut failed = Vec::new();
        while (healthy.len() as u64) < (40 * team.rate).clamp(TEMPLATES_MIN, TEMPLATES_MAX) {
            let mut trace = untidy::rewritten(shop.next_trace(), &mut dice);
            if team.shape == Shape::Wide {
                spreader.spread(&mut trace, &mut dice);
            }
            untidy::set_weights(&mut trace);

            if trace.iter().any(|sent| untidy::has_failed(&sent.span)) {
                failed.push(trace);
            } else {
                healthy.push(trace);
            }
        }

        let rare = |traces: &[Vec<Sent>], change: fn(Vec<Sent>) -> Vec<Sent>| -> Vec<_> {
            traces.iter().take(RARE_TEMPLATES).cloned().map(change).collect()
        };
        let unusual = [
            (RARE_ERROR_ONE_IN, rare(&failed, untidy::with_rare_error)),
            (LONG_NAME_ONE_IN, rare(&healthy, untidy::with_long_name)),
            (LIST_ONE_IN, rare(&healthy, untidy::with_list)),
            (FAILED_ONE_IN, failed),
        ];

        let mut scopes = Vec::new();
        let mut encode = |traces: Vec<Vec<Sent>>| -> Vec<_> {
            traces.into_iter().map(|trace| Template::new(trace, &mut scopes)).collect()
        };
        let usual = encode(healthy);
        let unusual = unusual.map(|(one_in, traces)| (one_in, encode(traces)));

        let header = |scope| ScopeSpans { scope: Some(scope), ..ScopeSpans::default() }.encode_to_vec();
        Self { usual, unusual, scopes: scopes.into_iter().map(header).collect() }
    }

    pub(super) fn pick(&self, dice: &mut Dice) -> &Template {
        let unusual = self.unusual.iter().find(|(one_in, _)| dice.one_in(*one_in));
        dice.pick(unusual.map_or(&self.usual, |(_, templates)| templates))
    }

    /// The mean, apart from the few unusual traces.
    pub(super) fn spans_per_trace(&self) -> f64 {
        let spans: usize = self.usual.iter().map(|template| template.spans.len()).sum();
        spans as f64 / self.usual.len() as f64
    }
}

impl Template {
    /// Adds the scopes that are new to `scopes`.
    fn new(trace: Vec<Sent>, scopes: &mut Vec<InstrumentationScope>) -> Self {
        let first_start = trace.iter().map(|sent| sent.span.start_time_unix_nano).min().unwrap_or_default();
        let consumed = consumed(&trace);

        let mut spans = Vec::new();
        for (Sent { service, scope, span }, is_consumed) in trace.into_iter().zip(consumed) {
            let scope = scopes.iter().position(|known| *known == scope).unwrap_or_else(|| {
                scopes.push(scope);
                scopes.len() - 1
            });

            let start = span.start_time_unix_nano - first_start;
            let end = span.end_time_unix_nano - first_start;
            let id = number_of(&span.span_id).unwrap_or_default();
            let parent = number_of(&span.parent_span_id);

            let body = body_of(span);
            let holes = holes_in(&body);
            spans.push(TemplateSpan { service, scope, start, end, is_consumed, id, parent, body, holes });
        }

        let duration = spans.iter().map(|span| span.end).max().unwrap_or_default();
        Self { spans, duration }
    }
}

impl TemplateSpan {
    pub(super) const fn is_root(&self) -> bool {
        self.parent.is_none()
    }

    /// Replaces the content of `encoded` by a copy of the span.
    pub(super) fn encode(&self, ids: &Ids, start: u64, end: u64, encoded: &mut Vec<u8>) {
        let id = self.id ^ ids.span_mask;

        encoded.clear();
        encoded.extend_from_slice(&self.body);
        for &(position, hole) in &self.holes {
            let mut fill = |bytes: &[u8]| encoded[position..position + bytes.len()].copy_from_slice(bytes);
            match hole {
                Hole::StringId(index) => fill(ids.strings[index].as_bytes()),
                Hole::MessageNumber => fill(&message_number(id)),
                Hole::EventTime => fill(&end.to_le_bytes()),
            }
        }

        put_field(encoded, TRACE_ID_FIELD, &[&ids.trace]);
        put_field(encoded, SPAN_ID_FIELD, &[&id.to_be_bytes()]);
        if let Some(parent) = self.parent {
            put_field(encoded, PARENT_SPAN_ID_FIELD, &[&(parent ^ ids.span_mask).to_be_bytes()]);
        }
        prost::encoding::fixed64::encode(START_FIELD, &start, encoded);
        prost::encoding::fixed64::encode(END_FIELD, &end, encoded);
    }
}

impl Ids {
    /// New ids, of a trace that hashes to this partition.
    pub(super) fn new(seed: u64, partition: Partition) -> Self {
        let mut dice = Dice::of(&[seed]);
        let trace = loop {
            let id = (u128::from(dice.number()) << 64 | u128::from(dice.number())).to_be_bytes();
            if partition_of(&id, PARTITIONS) == partition {
                break id;
            }
        };

        let strings = [
            format!("req-{:016x}", dice.number()),
            format!("ses-{:016x}", dice.number()),
            format!("user-{:06}", dice.below(USERS)),
            format!("ord-{:010x}", dice.below(1 << 40)),
        ];
        Self { trace, span_mask: dice.number(), strings }
    }
}

/// Appends a field of a protobuf message whose value is these parts.
pub(super) fn put_field(message: &mut Vec<u8>, number: u32, parts: &[&[u8]]) {
    encode_key(number, WireType::LengthDelimited, message);
    encode_varint(parts.iter().map(|part| part.len() as u64).sum(), message);
    for part in parts {
        message.extend_from_slice(part);
    }
}

/// For each span, whether it is a consumer or below one.
fn consumed(trace: &[Sent]) -> Vec<bool> {
    let by_id: HashMap<_, _> = trace.iter().map(|sent| (&sent.span.span_id, &sent.span)).collect();
    let is_consumed = |sent: &Sent| {
        let mut lineage =
            std::iter::successors(Some(&sent.span), |span| by_id.get(&span.parent_span_id).copied());
        lineage.any(|span| span.kind() == SpanKind::Consumer)
    };
    trace.iter().map(is_consumed).collect()
}

fn number_of(span_id: &[u8]) -> Option<u64> {
    span_id.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// Encodes a span without its ids and times.
fn body_of(mut span: Span) -> Vec<u8> {
    span.trace_id.clear();
    span.span_id.clear();
    span.parent_span_id.clear();
    span.start_time_unix_nano = 0;
    span.end_time_unix_nano = 0;

    for event in &mut span.events {
        event.time_unix_nano = u64::from_le_bytes(EVENT_TIME);
    }
    span.encode_to_vec()
}

fn holes_in(body: &[u8]) -> Vec<(usize, Hole)> {
    let number = message_number(MESSAGE_NUMBER);
    let hole_at = |rest: &[u8]| {
        if rest.starts_with(&EVENT_TIME) {
            return Some(Hole::EventTime);
        }
        if rest.starts_with(&number) {
            return Some(Hole::MessageNumber);
        }
        STRING_IDS.iter().position(|id| starts_like(rest, id)).map(Hole::StringId)
    };
    (0..body.len()).filter_map(|position| Some((position, hole_at(&body[position..])?))).collect()
}

/// Whether the bytes begin with this id, if each of its zeros stands for any digit.
fn starts_like(bytes: &[u8], id: &str) -> bool {
    let fits =
        |(byte, expected): (&u8, u8)| *byte == expected || (expected == b'0' && byte.is_ascii_hexdigit());
    bytes.len() >= id.len() && bytes.iter().zip(id.bytes()).all(fits)
}

/// The low 42 bits as a varint. Its highest bit is set, so that all have the same length.
fn message_number(bits: u64) -> [u8; 6] {
    let mut varint: [u8; 6] = std::array::from_fn(|index| (bits >> (7 * index)) as u8 | 0x80);
    varint[5] = varint[5] & 0x7f | 0x40;
    varint
}
