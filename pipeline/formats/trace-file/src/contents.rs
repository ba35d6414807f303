//! What a viewer needs of a file: a list of its first traces, and the spans if there is only one.

use indexmap::IndexMap;
use prost::bytes::Bytes;
use prost::{DecodeError, Message};
use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::TraceId;
use vivace_model::span_time::is_timed;
use vivace_otlp::decoded;
use vivace_otlp::value::{AnyValue, entries};
use vivace_proto::otlp::trace::TracesData;
use vivace_trace::roles::has_failed;

use crate::batch::{Batch, FileSpan};

/// Longest name in a list.
const NAME_BYTES_MAX: usize = 512;

/// Collects the spans of a file.
#[derive(Debug)]
pub struct Contents {
    traces_max: usize,
    traces: IndexMap<TraceId, TraceSummary>,
    /// The spans so far, while all have one trace id.
    pub only: Batch,
    /// Whether the file has more traces than are listed.
    pub has_more: bool,
}

/// The only trace of a file. Decoding it may take a hundred times its size, so callers check that first.
#[derive(Debug)]
pub struct EncodedTrace {
    /// Its id.
    pub id: TraceId,
    /// The number of its spans.
    pub spans: usize,
    /// `TracesData` in protobuf.
    pub protobuf: Bytes,
}

impl EncodedTrace {
    /// The memory of what [`Self::decode`] returns.
    pub fn decoded_bytes(&self) -> usize {
        decoded::of_traces(&self.protobuf)
    }

    /// Its spans as messages.
    pub fn decode(self) -> Result<TracesData, DecodeError> {
        TracesData::decode(self.protobuf)
    }
}

/// A trace in a list. Service and name are those of its root, or else of its earliest span.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "ListedTrace")]
pub struct TraceSummary {
    /// Its id, in hex.
    pub trace_id: String,
    /// The service of its root.
    pub service: String,
    /// The name of its root.
    pub name: String,
    /// The start of its earliest span.
    pub start_unix_nano: u64,
    /// The time from then until its last span ends.
    pub duration_nanos: u64,
    /// The number of its spans.
    pub spans: u32,
    /// The number of its failed spans.
    pub errors: u32,
    /// Of the span that gave the name: whether it has a parent, and its start.
    #[serde(skip)]
    rank: Option<(bool, u64)>,
}

impl Contents {
    /// It lists at most this many traces, which must be two or more.
    pub fn new(traces_max: usize) -> Self {
        Self { traces_max, traces: IndexMap::new(), only: Batch::default(), has_more: false }
    }

    /// Adds a span.
    pub fn add(&mut self, span: &FileSpan<'_>) {
        if self.traces.len() >= self.traces_max && !self.traces.contains_key(&span.trace_id) {
            self.has_more = true;
            return;
        }
        let new = |id: &TraceId| TraceSummary { trace_id: id.to_string(), ..TraceSummary::default() };
        self.traces.entry(span.trace_id).or_insert_with_key(new).add(span);
        if self.traces.len() == 1 { self.only.add(span) } else { self.only = Batch::default() }
    }

    /// The traces, in the order of the file.
    pub fn traces(&self) -> Vec<&TraceSummary> {
        self.traces.values().collect()
    }

    /// Takes the trace, if there is exactly one.
    pub fn take_only(&mut self) -> Option<EncodedTrace> {
        let id = *self.traces.keys().next().filter(|_| self.traces.len() == 1)?;
        let only = std::mem::take(&mut self.only);
        Some(EncodedTrace { id, spans: only.spans(), protobuf: only.finish() })
    }
}

impl TraceSummary {
    fn add(&mut self, span: &FileSpan<'_>) {
        let fields = &span.fields;
        self.spans = self.spans.saturating_add(1);
        let kind = u8::try_from(fields.kind).unwrap_or(0);
        self.errors = self.errors.saturating_add(has_failed(kind, fields.status_code, span).into());
        let is_timed = is_timed(fields.start, fields.end.saturating_sub(fields.start));
        if is_timed {
            let end = (self.start_unix_nano + self.duration_nanos).max(fields.end).max(fields.start);
            if self.start_unix_nano == 0 || fields.start < self.start_unix_nano {
                self.start_unix_nano = fields.start;
            }
            self.duration_nanos = end - self.start_unix_nano;
        }
        let has_parent = fields.parent_span_id.iter().any(|byte| *byte != 0);
        let rank = (has_parent, if is_timed { fields.start } else { u64::MAX });
        if self.rank.is_none_or(|best| rank < best) {
            // A resource has its attributes in the same field as a map.
            let service = entries(span.resource.origin).flatten().find_map(|entry| match entry {
                (b"service.name", AnyValue::String(name)) => Some(name),
                _ => None,
            });
            (self.rank, self.service, self.name) =
                (Some(rank), cut(service.unwrap_or_default()), cut(fields.name));
        }
    }
}

fn cut(name: &[u8]) -> String {
    String::from_utf8_lossy(name.get(..NAME_BYTES_MAX).unwrap_or(name)).into_owned()
}
