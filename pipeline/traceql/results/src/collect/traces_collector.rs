//! Collects the newest or slowest matching traces, with their first matching spans.
//! Memory: the requested number of traces and spans, and the rows of one batch whose traces are among them.

use std::cmp::Reverse;
use std::sync::Arc;

use arrow::datatypes::{Int32Type, TimestampNanosecondType};
use vivace_model::UnixNanos;
use vivace_model::schema::{NESTED_SET_LEFT, START_TIME};
use vivace_proto::internal::{FoundSpan, FoundSpanset, FoundTrace, FoundTraces, Label};
use vivace_traceql_evaluation::{
    EvalError, LabelKey, Lists, ScanPlan, Selected, Selector, Spans, TraceOrder, Values,
};
use vivace_traceql_syntax::ast::{Attribute, Literal};

use super::batch::{Batch, numbers};
use super::span_times::SpanTimes;
use super::summaries_collector::SummaryColumns;
use crate::merge::TopTraces;

/// Collects the first traces of an order.
#[derive(Debug)]
pub(super) struct TracesCollector {
    order: TraceOrder,
    limit: usize,
    spans_max: usize,
    /// Returned with each span.
    attributes: Vec<Attribute>,
    /// Their names in results.
    keys: Vec<String>,
    selectors: Arc<[Selector]>,
    top: TopTraces,
    more: bool,
}

/// A trace with selected spans.
#[derive(Debug)]
struct CandidateTrace {
    rank: u64,
    id: [u8; 16],
    /// The trace's number in the batch.
    number: u32,
}

impl TracesCollector {
    pub(super) fn new(
        order: TraceOrder,
        limit: usize,
        spans_max: usize,
        attributes: &[Attribute],
        plan: &ScanPlan,
    ) -> Self {
        let keys = attributes.iter().map(|attribute| {
            if plan.hints().columns { attribute.column_key() } else { attribute.answer_key().to_owned() }
        });
        Self {
            order,
            limit,
            spans_max,
            attributes: attributes.to_vec(),
            keys: keys.collect(),
            selectors: Arc::clone(plan.selectors()),
            top: TopTraces::new(order, limit, spans_max),
            more: false,
        }
    }

    /// Keeps the spansets of the traces that may be among the first, so that nothing is read of the others.
    pub(super) fn keep_first(&mut self, selected: &mut Selected, spans: &Spans<'_>) -> Result<(), EvalError> {
        if selected.spansets.is_empty() {
            return Ok(());
        }
        let (known, mut fresh): (Vec<_>, Vec<_>) =
            candidates(self.order, selected, spans)?.partition(|trace| self.top.contains(&trace.id));
        fresh.sort_unstable_by_key(|trace| Reverse((trace.rank, trace.id)));
        let places = self.places(&fresh);
        self.more |= places < fresh.len();
        let mut kept: Vec<u32> = known.iter().chain(&fresh[..places]).map(|trace| trace.number).collect();
        kept.sort_unstable();
        selected.keep_traces(&kept);
        Ok(())
    }

    /// How many of these traces, which are in order, are among the first if added to those collected so far.
    fn places(&self, fresh: &[CandidateTrace]) -> usize {
        let mut here = self.top.keys().peekable();
        let (mut before, mut kept) = (0, 0);
        for trace in fresh {
            while here.next_if(|key| *key > (trace.rank, trace.id.as_slice())).is_some() {
                before += 1;
            }
            if before + kept >= self.limit {
                break;
            }
            kept += 1;
        }
        kept
    }

    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        let matching = batch.matching(&self.selectors[0], self.attributes.iter())?;
        let attributes = self
            .attributes
            .iter()
            .zip(&self.keys)
            .map(|(attribute, key)| Ok((key.as_str(), matching.values(attribute, Lists::Whole)?)));
        let columns = TraceColumns {
            summary: SummaryColumns::new(batch)?,
            lefts: numbers::<Int32Type>(batch.columns(), NESTED_SET_LEFT)?,
            attributes: attributes.collect::<Result<_, EvalError>>()?,
        };
        for trace in batch.traces() {
            let spansets = trace.spansets.into_iter();
            let spansets =
                spansets.map(|(spanset, rows)| columns.spanset(rows, &spanset.attributes, self.spans_max));
            let mut summary = columns.summary.summarise(trace.rows);
            // Traces were left out because of the start that was known, so it stays. Summaries tell the true one.
            if self.more && self.order == TraceOrder::Newest {
                summary.start =
                    self.top.start_of(&trace.id[..]).map_or(summary.start, |known| known.max(summary.start));
            }
            self.more |= self.top.insert(FoundTrace {
                trace_id: trace.id.to_vec(),
                summary: Some(summary),
                spansets: spansets.collect(),
            });
        }
        Ok(())
    }

    /// The start of the last of the newest traces, once there are as many as requested.
    pub(super) fn horizon(&self) -> Option<UnixNanos> {
        let (start, _) = self.last_rank().filter(|_| self.order == TraceOrder::Newest)?;
        Some(UnixNanos(start))
    }

    /// Rank and id of the last trace, once there are as many as requested.
    pub(super) fn last_rank(&self) -> Option<(u64, u128)> {
        let (rank, id) = self.top.key_of(self.limit)?;
        Some((rank, u128::from_be_bytes(id.try_into().ok()?)))
    }

    pub(super) const fn bytes(&self) -> usize {
        self.top.bytes()
    }

    pub(super) fn finish(self) -> FoundTraces {
        FoundTraces { traces: self.top.into_sorted(self.limit), more: self.more }
    }
}

/// The traces of a selection.
fn candidates(
    order: TraceOrder,
    selected: &Selected,
    spans: &Spans<'_>,
) -> Result<impl Iterator<Item = CandidateTrace>, EvalError> {
    let starts = numbers::<TimestampNanosecondType>(spans.batch(), START_TIME)?;
    let times = (order == TraceOrder::Slowest).then(|| SpanTimes::new(spans.batch())).transpose()?;
    let runs = spans.runs();
    Ok(selected.spansets.chunk_by(|a, b| a.trace == b.trace).map(move |spansets| {
        let number = spansets[0].trace;
        let rows = runs.rows_of(number as usize);
        // Rows are sorted by start within a trace.
        let first = starts[rows.start].cast_unsigned();
        let (start, end) = times.map_or((first, first), |times| times.of(rows));
        CandidateTrace { rank: order.rank(start, end), id: runs.ids()[number as usize], number }
    }))
}

/// The columns of a batch that returned traces are made of.
struct TraceColumns<'a> {
    summary: SummaryColumns<'a>,
    lefts: &'a [i32],
    /// The returned attributes, with their names in results.
    attributes: Vec<(&'a str, Values<'a>)>,
}

impl TraceColumns<'_> {
    fn spanset(
        &self,
        mut rows: Vec<usize>,
        attributes: &[(Arc<str>, Literal)],
        spans_max: usize,
    ) -> FoundSpanset {
        let matched = u32::try_from(rows.len()).unwrap_or(u32::MAX);
        // Ancestors come before descendants that start at the same time.
        rows.sort_by_key(|&at| (self.summary.start(at), self.lefts[at]));
        rows.truncate(spans_max);
        FoundSpanset {
            matched,
            spans: rows.into_iter().map(|at| self.span(at)).collect(),
            attributes: attributes
                .iter()
                .map(|(name, value)| Label {
                    name: name.to_string(),
                    value: LabelKey::of_literal(value).message(),
                })
                .collect(),
        }
    }

    fn span(&self, at: usize) -> FoundSpan {
        let mut attributes: Vec<Label> = Vec::new();
        for (name, values) in &self.attributes {
            let Some(value) = values.first(at) else { continue };
            let label = Label { name: (*name).to_owned(), value: LabelKey::shortened(value).message() };
            // `span.a` and `resource.a` have the same name: return both if they differ.
            if !attributes.contains(&label) {
                attributes.push(label);
            }
        }
        FoundSpan {
            span_id: self.summary.span_id(at).to_vec(),
            name: self.summary.name(at).to_owned(),
            start: self.summary.start(at),
            duration: self.summary.duration(at),
            attributes,
            nested_set_left: self.lefts[at],
        }
    }
}
