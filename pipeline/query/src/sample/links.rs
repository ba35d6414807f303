//! Finds when messages were sent whose consumers link to their producers, as those that begin a new trace do.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use vivace_model::{TraceId, UnixNanos};
use vivace_proto::internal::DrawnTrace;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_trace::shared_ids::id_number;
use vivace_traceql::ast::Pipeline;

use super::draw::{Drawn, Population};
use super::{Sample, SampledTrace};
use crate::answer::Reply;
use crate::search::series::is_too_large;
use crate::{Answer, Caller, Engine, compute};

/// Each link that is followed costs a whole trace.
const LINKS_MAX: usize = 100;
/// A producer is looked for this long before its consumer, besides the slack of all samples.
const LOOKBACK: Duration = Duration::from_secs(20 * 60);

/// The first link of a consumer. In a batch, that is usually the oldest message.
struct Link {
    consumer: (TraceId, u64),
    producer: (TraceId, u64),
    start: UnixNanos,
}

impl Engine {
    /// Sets [`Sample::sent`], from producers that the caller may see.
    pub fn follow_links<'a>(&'a self, caller: &'a Caller, sample: Sample) -> Reply<'a, Sample> {
        self.as_one_query(caller, "links", move |caller| async move {
            let (all, mut sample) =
                compute(move || Ok((Vec::from_iter(sample.traces.iter().flat_map(links_of)), sample)))
                    .await?;
            let Some(first) = all.iter().map(|it| it.start).min() else { return Ok(Answer::new(sample)) };
            let last = all.iter().map(|it| it.start).fold(first, Ord::max);
            let (count, range) = (all.len(), first.before(2 * LOOKBACK)..last.after(LOOKBACK));
            let links: Vec<_> = all.into_iter().step_by(count.div_ceil(LINKS_MAX)).collect();
            sample.link_weight = count as f64 / links.len() as f64;
            let population =
                Population { caller: caller.without_remote(), spans: Pipeline::filter([]), range };
            let mut answer = Answer::new(sample);
            let producers = match self.spans_of(&population, &producers_of(&links)).await {
                Err(error) if is_too_large(&error) => {
                    answer.warnings.truncated =
                        Some("linked traces are too large, so waits in queues are missing".into());
                    return Ok(answer);
                }
                found => answer.absorb(found?),
            };
            compute(move || {
                let spans = producers.iter().flat_map(|trace| trace.visible().map(|span| (trace.id, span)));
                let ends: HashMap<_, _> = spans
                    .map(|(trace, span)| ((trace, id_number(&span.span_id)), span.end_time_unix_nano))
                    .collect();
                for Link { consumer: (trace, id), producer, .. } in links {
                    answer
                        .value
                        .sent
                        .entry(trace)
                        .or_default()
                        .extend(ends.get(&producer).map(|end| (id, *end)));
                }
                Ok(answer)
            })
            .await
        })
    }
}

/// The links of those consumers whose parent is no producer.
fn links_of(trace: &SampledTrace) -> impl Iterator<Item = Link> {
    let of_kind = move |kind| trace.visible().filter(move |span| span.kind() == kind);
    let producers: HashSet<_> = of_kind(SpanKind::Producer).map(|span| &span.span_id).collect();
    of_kind(SpanKind::Consumer).filter_map(move |span| {
        let link = span.links.first().filter(|_| !producers.contains(&span.parent_span_id))?;
        Some(Link {
            consumer: (trace.id, id_number(&span.span_id)),
            producer: (TraceId::from_bytes(link.trace_id[..].try_into().ok()?), id_number(&link.span_id)),
            start: UnixNanos(span.start_time_unix_nano),
        })
    })
}

fn producers_of(links: &[Link]) -> Drawn {
    let starts: BTreeMap<_, _> = links.iter().map(|it| (*it.producer.0.as_bytes(), it.start)).collect();
    let traces = starts.into_iter().map(|(id, start)| DrawnTrace {
        id_high: id_number(&id[..8]),
        id_low: id_number(&id[8..]),
        start: start.before(LOOKBACK).0,
        duration: vivace_model::nanos(LOOKBACK),
        ..DrawnTrace::default()
    });
    Drawn { traces: traces.collect(), ..Drawn::default() }
}
