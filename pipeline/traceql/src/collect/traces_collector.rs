//! Collects the newest or slowest matching traces, with their first matching spans.
//! Memory: the requested number of traces and spans, and the rows of one batch whose traces are among them.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{Int32Type, TimestampNanosecondType};
use vivace_model::UnixNanos;
use vivace_model::schema::{NESTED_SET_LEFT, START_TIME};
use vivace_proto::internal::{FoundSpan, FoundSpanset, FoundTrace, FoundTraces, Label};

use super::labels::LabelKey;
use super::output_rows::{OutputProperty, OutputRows, PrimitiveColumn};
use super::span_times::{SpanTimes, numbers};
use super::summaries_collector::SummaryColumns;
use crate::ast::{Attribute, Literal};
use crate::merge::TopTraces;
use crate::select::Selector;
use crate::spans::RecordKind;
use crate::{EvalError, Selected, Spans, TraceOrder};

/// Collects the first traces of an order.
#[derive(Debug)]
pub(super) struct TracesCollector {
    order: TraceOrder,
    limit: usize,
    spans_max: usize,
    attributes: Vec<OutputAttribute>,
    selectors: Arc<[Selector]>,
    top: TopTraces,
    more: bool,
    /// Traces of the current batch whose rows were requested.
    pending: Vec<CandidateTrace>,
}

/// An attribute that is returned with each span.
#[derive(Debug)]
struct OutputAttribute {
    name: String,
    attribute: Attribute,
}

/// A trace of the current batch that is among the first so far.
#[derive(Debug)]
struct CandidateTrace {
    rank: u64,
    id: [u8; 16],
    /// Its rows in the batch.
    rows: Range<usize>,
    /// Indexes of its spansets in the selection.
    spansets: Range<usize>,
}

impl TracesCollector {
    pub(super) fn new(
        order: TraceOrder,
        limit: usize,
        spans_max: usize,
        attributes: &[Attribute],
        selectors: &Arc<[Selector]>,
    ) -> Self {
        let attributes = attributes.iter().map(|attribute| OutputAttribute {
            name: attribute.answer_key().to_owned(),
            attribute: attribute.clone(),
        });
        Self {
            order,
            limit,
            spans_max,
            attributes: attributes.collect(),
            selectors: Arc::clone(selectors),
            top: TopTraces::new(order, limit, spans_max),
            more: false,
            pending: Vec::new(),
        }
    }

    /// All rows of the traces that may be among the first: a summary covers all spans.
    pub(super) fn rows_needing_output(
        &mut self,
        selected: &[Selected],
        filter_batch: &Spans<'_>,
    ) -> Result<Vec<u32>, EvalError> {
        self.pending.clear();
        let Some(selected) = selected.first().filter(|selected| !selected.spansets.is_empty()) else {
            return Ok(Vec::new());
        };
        let (mut known, mut fresh) = (Vec::new(), Vec::new());
        for pending in candidates(self.order, selected, filter_batch)? {
            if self.top.contains(&pending.id) { known.push(pending) } else { fresh.push(pending) }
        }
        fresh.sort_unstable_by_key(|pending| Reverse((pending.rank, pending.id)));
        let kept = self.places(&fresh);
        self.more |= kept < fresh.len();
        fresh.truncate(kept);
        self.pending = known;
        self.pending.append(&mut fresh);
        self.pending.sort_unstable_by_key(|pending| pending.rows.start);
        Ok(self.pending.iter().flat_map(|pending| pending.rows.clone()).map(|row| row as u32).collect())
    }

    /// How many of these traces, which are in order, are among the first if added to those collected so far.
    fn places(&self, fresh: &[CandidateTrace]) -> usize {
        let mut here = self.top.keys().peekable();
        let (mut before, mut kept) = (0, 0);
        for pending in fresh {
            while here.next_if(|key| *key > (pending.rank, pending.id.as_slice())).is_some() {
                before += 1;
            }
            if before + kept >= self.limit {
                break;
            }
            kept += 1;
        }
        kept
    }

    pub(super) fn add(&mut self, selected: &[Selected], output: &OutputRows<'_>) -> Result<(), EvalError> {
        let Some(selected) = selected.first().filter(|_| output.len() > 0) else {
            return Ok(());
        };
        let is_output =
            |kind: RecordKind| self.attributes.iter().any(|attribute| kind.has(&attribute.attribute));
        let selector = self.selectors.first();
        let matching = match selector {
            Some(selector) => selector.matching_records(
                is_output,
                &output.filter_batch,
                output.rows,
                output.output_batch.batch(),
            )?,
            None => None,
        };
        let output_batch =
            matching.as_ref().map_or(output.output_batch, |batch| output.output_batch.on(batch));
        let output = OutputRows { output_batch, ..*output };
        let columns = TraceColumns::new(&output, selector, &self.attributes)?;
        let mut at = 0;
        for pending in self.pending.drain(..) {
            let found = FoundTrace {
                trace_id: pending.id.to_vec(),
                summary: Some(columns.summary.summarise(at..at + pending.rows.len())),
                spansets: pending
                    .spansets
                    .map(|number| {
                        let rows = spanset_rows(selected, number);
                        let positions = rows.iter().map(|row| *row as usize - pending.rows.start + at);
                        let attributes = &selected.spansets[number].attributes;
                        columns.spanset(positions.collect(), attributes, self.spans_max)
                    })
                    .collect(),
            };
            at += pending.rows.len();
            self.more |= self.top.insert(found);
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
    filter_batch: &Spans<'_>,
) -> Result<Vec<CandidateTrace>, EvalError> {
    let starts = numbers::<TimestampNanosecondType>(filter_batch.batch(), START_TIME)?;
    let times = (order == TraceOrder::Slowest).then(|| SpanTimes::new(filter_batch.batch())).transpose()?;
    let runs = filter_batch.runs();
    let mut begin = 0;
    let of_trace = selected.spansets.chunk_by(|a, b| a.trace == b.trace);
    let pending = of_trace.map(|spansets| {
        let trace = spansets[0].trace as usize;
        let rows = runs.rows_of(trace);
        let spansets = begin..begin + spansets.len();
        begin = spansets.end;
        // Rows are sorted by start within a trace.
        let first = starts[rows.start].cast_unsigned();
        let (start, end) = times.map_or((first, first), |times| times.of(rows.clone()));
        CandidateTrace { rank: order.rank(start, end), id: runs.ids()[trace], rows, spansets }
    });
    Ok(pending.collect())
}

fn spanset_rows(selected: &Selected, number: usize) -> &[u32] {
    let begin = number.checked_sub(1).map_or(0, |before| selected.spansets[before].end);
    &selected.rows[begin as usize..selected.spansets[number].end as usize]
}

/// Columns of the returned traces, for some rows of a batch.
struct TraceColumns<'a> {
    summary: SummaryColumns<'a>,
    left: PrimitiveColumn<'a, Int32Type>,
    attributes: Vec<(&'a OutputAttribute, OutputProperty<'a>)>,
}

impl<'a> TraceColumns<'a> {
    fn new(
        output: &OutputRows<'a>,
        selector: Option<&'a Selector>,
        attributes: &'a [OutputAttribute],
    ) -> Result<Self, EvalError> {
        let matching = selector.map_or(*output, |selector| OutputRows {
            filter_batch: output.filter_batch.matching(selector),
            output_batch: output.output_batch.matching(selector),
            ..*output
        });
        let attributes =
            attributes.iter().map(|attribute| Ok((attribute, matching.property(&attribute.attribute)?)));
        Ok(Self {
            summary: SummaryColumns::new(output)?,
            left: output.column(NESTED_SET_LEFT)?.numbers(NESTED_SET_LEFT)?,
            attributes: attributes.collect::<Result<_, EvalError>>()?,
        })
    }

    fn spanset(
        &self,
        mut positions: Vec<usize>,
        attributes: &[(Arc<str>, Literal)],
        spans_max: usize,
    ) -> FoundSpanset {
        let matched = u32::try_from(positions.len()).unwrap_or(u32::MAX);
        // Ancestors come before descendants that start at the same time.
        positions.sort_by_key(|&at| (self.summary.start(at), self.left.at(at)));
        positions.truncate(spans_max);
        FoundSpanset {
            matched,
            spans: positions.into_iter().map(|at| self.span(at)).collect(),
            attributes: attributes
                .iter()
                .map(|(name, value)| Label {
                    name: name.to_string(),
                    value: value.value().and_then(|value| LabelKey::of(value).message()),
                })
                .collect(),
        }
    }

    fn span(&self, at: usize) -> FoundSpan {
        let mut attributes: Vec<Label> = Vec::new();
        for (attribute, property) in &self.attributes {
            let Some(value) = property.at(at) else { continue };
            let label = Label { name: attribute.name.clone(), value: LabelKey::of(value).message() };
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
            nested_set_left: self.left.at(at),
        }
    }
}
