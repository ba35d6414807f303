//! Finds when messages were sent whose consumers link to their producers, as those that begin a new trace do.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use vivace_model::{TraceId, UnixNanos, nanos};
use vivace_proto::internal::DrawnTrace;
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_trace::shared_ids::id_number;
use vivace_traceql_syntax::ast::Pipeline;

use super::draw::{Drawn, Population};
use super::{Coverage, SHRINK_FACTOR, Sample, SampledTrace};
use crate::query_result::Reply;
use crate::search::series::is_too_large;
use crate::{Caller, Engine, QueryResult, compute};

/// Each link that is followed costs a whole trace.
const LINKS_MAX: usize = 100;

/// The first link of a consumer. In a batch, that is usually the oldest message.
#[derive(Clone, Copy)]
struct Link {
    consumer: LinkEnd,
    producer: LinkEnd,
    consumer_start: UnixNanos,
}

/// The span at one end of a link.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct LinkEnd {
    trace_id: TraceId,
    /// As a big-endian number.
    span_id: u64,
}

impl Engine {
    /// Sets [`Sample::sent`] and [`Sample::unfound_producers`], from producers that the caller may see.
    pub fn follow_links<'a>(&'a self, caller: &'a Caller, sample: Sample) -> Reply<'a, Sample> {
        self.as_one_query(caller, "links", move |caller| async move {
            let (all_links, sample) = compute(move || {
                let links: Vec<Link> = sample.traces.iter().flat_map(links_of).collect();
                Ok((links, sample))
            })
            .await?;
            let Some(range) = range_of_producers(&all_links) else { return Ok(QueryResult::new(sample)) };

            let mut answer = QueryResult::new(sample);
            let population = Population {
                caller: caller.without_remote(),
                spans: Pipeline::filter([]),
                range,
                coverage: Coverage::Even,
            };

            let mut links_max = LINKS_MAX;
            let (links, producers) = loop {
                let links: Vec<Link> =
                    all_links.iter().copied().step_by(all_links.len().div_ceil(links_max)).collect();
                let drawn = producers_of(&links);
                match self.spans_of(&population, &drawn).await {
                    Ok(producers) => break (links, answer.absorb(producers)),
                    Err(error) if !is_too_large(&error) => return Err(error),
                    // The sample counts these producers as not found.
                    Err(_) if links.len() < SHRINK_FACTOR => break (links, Vec::new()),
                    Err(_) => links_max = links.len() / SHRINK_FACTOR,
                }
            };
            answer.value.link_weight = all_links.len() as f64 / links.len() as f64;

            compute(move || {
                add_send_times(&mut answer.value, &links, &producers);
                Ok(answer)
            })
            .await
        })
    }
}

/// The links of those consumers whose parent is no producer.
fn links_of(trace: &SampledTrace) -> impl Iterator<Item = Link> {
    let spans_of_kind = move |kind| trace.visible_spans().filter(move |span| span.kind() == kind);
    let producer_ids: HashSet<_> = spans_of_kind(SpanKind::Producer).map(|span| &span.span_id).collect();

    spans_of_kind(SpanKind::Consumer)
        .filter(move |consumer| !producer_ids.contains(&consumer.parent_span_id))
        .filter_map(|consumer| first_link(trace.id, consumer))
}

fn first_link(trace_id: TraceId, consumer: &Span) -> Option<Link> {
    let link = consumer.links.first()?;
    let producer_trace_id = TraceId::from_bytes(link.trace_id[..].try_into().ok()?);

    Some(Link {
        consumer: LinkEnd { trace_id, span_id: id_number(&consumer.span_id) },
        producer: LinkEnd { trace_id: producer_trace_id, span_id: id_number(&link.span_id) },
        consumer_start: UnixNanos(consumer.start_time_unix_nano),
    })
}

/// A time range in which all producers that are looked for have started; none without links.
fn range_of_producers(links: &[Link]) -> Option<Range<UnixNanos>> {
    let first = links.iter().map(|link| link.consumer_start).min()?;
    let last = links.iter().map(|link| link.consumer_start).max()?;
    Some(first.before(2 * Sample::LINK_LOOKBACK)..last.after(Sample::LINK_LOOKBACK))
}

/// The traces of the producers. Their times are unknown, so each is taken to fill the lookback before its consumer.
fn producers_of(links: &[Link]) -> Drawn {
    let consumer_starts: BTreeMap<_, _> =
        links.iter().map(|link| (*link.producer.trace_id.as_bytes(), link.consumer_start)).collect();

    let traces = consumer_starts.into_iter().map(|(trace_id, consumer_start)| {
        let (high, low) = trace_id.split_at(size_of::<u64>());
        DrawnTrace {
            id_high: id_number(high),
            id_low: id_number(low),
            start: consumer_start.before(Sample::LINK_LOOKBACK).0,
            duration: nanos(Sample::LINK_LOOKBACK),
            ..DrawnTrace::default()
        }
    });

    Drawn { traces: traces.collect(), ..Drawn::default() }
}

/// A message counts as sent when the span of its producer ended.
fn add_send_times(sample: &mut Sample, links: &[Link], producers: &[SampledTrace]) {
    let mut span_ends = HashMap::new();
    for trace in producers {
        for span in trace.visible_spans() {
            let producer = LinkEnd { trace_id: trace.id, span_id: id_number(&span.span_id) };
            span_ends.insert(producer, span.end_time_unix_nano);
        }
    }

    for link in links {
        let send_times = sample.sent.entry(link.consumer.trace_id).or_default();
        if let Some(end) = span_ends.get(&link.producer) {
            send_times.insert(link.consumer.span_id, *end);
        } else {
            sample.unfound_producers += 1;
        }
    }
}
