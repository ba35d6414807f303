//! Collects trace summaries: start, end, root, longest server and services.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use arrow::array::{Array, AsArray, FixedSizeBinaryArray, StringArray, TypedDictionaryArray};
use arrow::datatypes::{Int32Type, Int64Type};
use hashbrown::HashMap;
use vivace_model::schema::{AttributeScope, DURATION_NANOS, KIND, NAME, PARENT_SPAN_ID, SPAN_ID};
use vivace_model::span_time::{is_timed, timed_range};
use vivace_proto::internal::{FoundRoot, FoundTrace, FoundTraces, ServiceStats, TraceSummary};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::{EvalError, Lists, Value, Values, outcomes};
use vivace_traceql_syntax::ast::{Attribute, Kind, Relative, Target};

use super::batch::{Batch, column, numbers};
use crate::merge::merge_summary;

/// The columns of a batch that summaries are made of.
#[derive(Debug)]
pub(super) struct SummaryColumns<'a> {
    starts: &'a [i64],
    durations: &'a [i64],
    kinds: &'a [i32],
    has_failed: Vec<bool>,
    span_ids: &'a FixedSizeBinaryArray,
    parent_ids: &'a FixedSizeBinaryArray,
    names: TypedDictionaryArray<'a, Int32Type, StringArray>,
    services: Values<'a>,
}

impl<'a> SummaryColumns<'a> {
    pub(super) fn new(batch: &'a Batch<'_>) -> Result<Self, EvalError> {
        let service = Target::Scoped(AttributeScope::Resource, "service.name".into());
        let service =
            Attribute { of: Relative::Own, target: service, written: "resource.service.name".into() };
        let columns = batch.columns();
        let ids = |name| column(columns, name, |ids| ids.as_fixed_size_binary_opt());
        Ok(Self {
            starts: batch.starts()?,
            durations: numbers::<Int64Type>(columns, DURATION_NANOS)?,
            kinds: numbers::<Int32Type>(columns, KIND)?,
            has_failed: failures(batch)?,
            span_ids: ids(SPAN_ID)?,
            parent_ids: ids(PARENT_SPAN_ID)?,
            names: column(columns, NAME, |names| names.as_dictionary_opt::<Int32Type>()?.downcast_dict())?,
            services: batch.values(&service, Lists::Whole)?,
        })
    }

    /// Unix nanoseconds.
    pub(super) const fn start(&self, row: usize) -> u64 {
        self.starts[row].cast_unsigned()
    }

    /// Nanoseconds. Old blocks have negative durations for spans that end before they start.
    pub(super) fn duration(&self, row: usize) -> u64 {
        self.durations[row].max(0).cast_unsigned()
    }

    /// Empty if there is none.
    pub(super) fn name(&self, row: usize) -> &'a str {
        let keys = self.names.keys();
        if keys.is_valid(row) { self.names.values().value(keys.value(row) as usize) } else { "" }
    }

    pub(super) fn span_id(&self, row: usize) -> &'a [u8] {
        self.span_ids.value(row)
    }

    /// An id of zeros means no parent.
    fn is_root(&self, row: usize) -> bool {
        self.parent_ids.is_null(row) || self.parent_ids.value(row).iter().all(|byte| *byte == 0)
    }

    fn timed_duration(&self, row: usize) -> Option<u64> {
        Some(self.duration(row)).filter(|duration| is_timed(self.start(row), *duration))
    }

    fn found(&self, row: usize) -> FoundRoot {
        FoundRoot {
            service: self.services.first(row).map(text).unwrap_or_default().into_owned(),
            name: self.name(row).to_owned(),
            start: self.start(row),
            span_id: self.span_id(row).to_vec(),
            duration: self.timed_duration(row),
            failed: Some(self.has_failed[row]),
            parent_id: if self.is_root(row) { Vec::new() } else { self.parent_ids.value(row).to_vec() },
        }
    }

    /// Summarises the spans of one trace in these rows.
    pub(super) fn summarise(&self, rows: Range<usize>) -> TraceSummary {
        let names: Vec<_> = rows.clone().map(|at| self.services.first(at).map(text)).collect();
        let mut services: HashMap<&str, (u32, u32), ahash::RandomState> = HashMap::default();
        let mut summary = TraceSummary { start: u64::MAX, ..TraceSummary::default() };
        let mut root = None;
        let mut server = None;
        for (at, service) in rows.clone().zip(&names) {
            let start = self.start(at);
            summary.start = summary.start.min(start);
            summary.end = summary.end.max(start.saturating_add(self.duration(at)));
            let (spans, errors) = services.entry(service.as_deref().unwrap_or_default()).or_default();
            *spans += 1;
            *errors += u32::from(self.has_failed[at]);

            // Both orders are those of `merge_summary`.
            let is_ok = !self.has_failed[at];
            if self.is_root(at) {
                let candidate = (start, self.span_id(at), is_ok, Reverse(self.timed_duration(at)), at);
                root = Some(root.map_or(candidate, |root| candidate.min(root)));
            } else if self.kinds[at] == Kind::Server as i32 {
                let candidate = (Reverse(self.timed_duration(at)), start, self.span_id(at), is_ok, at);
                server = Some(server.map_or(candidate, |server| candidate.min(server)));
            }
        }
        summary.set_timed_range(timed_range(rows.clone().map(|at| (self.start(at), self.duration(at)))));
        summary.root = root.map(|(.., at)| self.found(at));
        summary.server = server.map(|(.., at)| self.found(at));
        let services = services.into_iter().map(|(service, (spans, errors))| ServiceStats {
            service: service.to_owned(),
            spans,
            errors,
        });
        summary.services = services.collect();
        summary.services.sort_by(|a, b| a.service.cmp(&b.service));
        summary
    }
}

/// Whether each span has failed, as `span:outcome` defines it.
fn failures(batch: &Batch<'_>) -> Result<Vec<bool>, EvalError> {
    let outcomes = outcomes(&batch.spans())?;
    Ok(outcomes.into_iter().map(|outcome| outcome == Outcome::Failed).collect())
}

/// A value as text, for names.
fn text(value: Value<'_>) -> Cow<'_, str> {
    match value {
        Value::Text(text) => Cow::Borrowed(text),
        Value::Id(id) => Cow::Owned(hex::encode(id)),
        Value::Nested(nested) => Cow::Owned(nested.text()),
        Value::Bool(value) => Cow::Owned(value.to_string()),
        Value::Int(value) | Value::Duration(value) => Cow::Owned(value.to_string()),
        Value::Float(value) => Cow::Owned(value.to_string()),
        Value::Status(status) => Cow::Owned((status as u32).to_string()),
        Value::Kind(kind) => Cow::Owned((kind as u32).to_string()),
    }
}

/// Collects summaries of the selected traces.
#[derive(Debug, Default)]
pub(super) struct SummariesCollector {
    found: BTreeMap<[u8; 16], TraceSummary>,
}

impl SummariesCollector {
    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        let columns = SummaryColumns::new(batch)?;
        for trace in batch.traces() {
            merge_summary(self.found.entry(trace.id).or_default(), columns.summarise(trace.rows));
        }
        Ok(())
    }

    pub(super) fn finish(self) -> FoundTraces {
        let mut traces: Vec<FoundTrace> = self
            .found
            .into_iter()
            .map(|(id, summary)| FoundTrace {
                trace_id: id.to_vec(),
                spansets: Vec::new(),
                summary: Some(summary),
            })
            .collect();
        let start = |trace: &FoundTrace| trace.summary.as_ref().map_or(0, |summary| summary.start);
        traces.sort_by(|a, b| (start(b), &b.trace_id).cmp(&(start(a), &a.trace_id)));
        FoundTraces { traces, more: false }
    }
}
