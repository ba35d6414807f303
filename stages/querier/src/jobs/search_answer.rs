//! The result of a search job, and how it is streamed in messages of bounded size.

use std::sync::Arc;

use futures::{StreamExt, stream};
use prost::Message;
use tonic::Status;
use vivace_job::JobOutcome;
use vivace_model::Offset;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    DrawnTraces, FoundRows, FoundSeries, FoundSpans, FoundTagScope, FoundTags, FoundTraces, PartStream,
    SearchJobMetrics, SearchJobPart, Subjobs,
};
use vivace_proto::parts;

use crate::job_memory::JobMemory;

/// Size limit of a message; a larger single trace or series gets a message of its own.
const PART_BYTES_MAX: usize = 2 << 20;
/// Tag and length of an item.
const ITEM_FRAME_BYTES: usize = 8;

/// The result of a search job.
#[derive(Debug)]
pub(crate) struct SearchAnswer {
    pub(super) outcome: JobOutcome,
    /// For recent data: complete for all records below this offset.
    pub(super) through: Offset,
    pub(crate) metrics: SearchJobMetrics,
    /// It stays reserved until the answer was sent.
    pub(super) memory: Arc<JobMemory>,
}

impl SearchAnswer {
    /// The answer of a job that has searched no recent data.
    pub(super) const fn new(outcome: JobOutcome, metrics: SearchJobMetrics, memory: Arc<JobMemory>) -> Self {
        Self { outcome, through: Offset::ZERO, metrics, memory }
    }

    /// The answer as messages; `permit` is dropped with the stream.
    pub(crate) fn into_stream(self, permit: impl Send + 'static) -> PartStream<SearchJobPart> {
        let Self { outcome, through, mut metrics, memory } = self;
        metrics.processors = u32::try_from(*vivace_compute::PROCESSORS).unwrap_or(u32::MAX);
        let permits = (permit, memory);

        let mut bounded = Vec::new();
        for found in outcome.into_parts() {
            bounded.extend(split(found, PART_BYTES_MAX));
        }

        let last = bounded.len().checked_sub(1).expect("an outcome has results or a follow-up");
        let parts = bounded.into_iter().enumerate().map(move |(index, found)| SearchJobPart {
            found: Some(found),
            through_offset: through.0,
            metrics: (index == last).then_some(metrics),
        });
        let stream = stream::iter(parts).map(move |part| {
            let _permits = &permits;
            Ok::<_, Status>(part)
        });
        stream.boxed()
    }
}

/// Returns at least one part.
fn split(found: Found, bytes_max: usize) -> Vec<Found> {
    if found.encoded_len() <= bytes_max {
        return vec![found];
    }

    match found {
        Found::Traces(traces) => split_traces(traces, bytes_max),
        Found::Tags(tags) => split_tags(tags, bytes_max),
        Found::Series(found) if found.error_table.is_none() => split_series(found, bytes_max),
        Found::Drawn(DrawnTraces { traces }) => {
            split_list(traces, bytes_max, |traces| Found::Drawn(DrawnTraces { traces }))
        }
        Found::Rows(FoundRows { rows }) => {
            split_list(rows, bytes_max, |rows| Found::Rows(FoundRows { rows }))
        }
        Found::Spans(FoundSpans { streams }) => {
            split_list(streams, bytes_max, |streams| Found::Spans(FoundSpans { streams }))
        }
        Found::Subjobs(Subjobs { jobs }) => {
            split_list(jobs, bytes_max, |jobs| Found::Subjobs(Subjobs { jobs }))
        }
        // The query-frontend expects these in one part.
        Found::Series(_)
        | Found::Gaps(_)
        | Found::LookedUp(_)
        | Found::Declined(_)
        | Found::DurationBounds(_) => vec![found],
    }
}

fn split_traces(found: FoundTraces, bytes_max: usize) -> Vec<Found> {
    let mut parts =
        split_list(found.traces, bytes_max, |traces| Found::Traces(FoundTraces { traces, more: false }));

    // The results are cut after the last trace of a part that says there are more.
    if let Some(Found::Traces(last)) = parts.last_mut() {
        last.more = found.more;
    }
    parts
}

fn split_series(found: FoundSeries, bytes_max: usize) -> Vec<Found> {
    let FoundSeries { series, tables, truncated, lacks_rare_errors, .. } = found;
    let flags = || FoundSeries { truncated, lacks_rare_errors, ..FoundSeries::default() };

    let mut parts = split_list(series, bytes_max, |series| Found::Series(FoundSeries { series, ..flags() }));
    parts.extend(
        tables.into_iter().map(|table| Found::Series(FoundSeries { tables: vec![table], ..flags() })),
    );
    parts
}

fn split_tags(found: FoundTags, bytes_max: usize) -> Vec<Found> {
    let FoundTags { scopes, values, truncated } = found;
    let mut parts = split_list(values, bytes_max, |values| {
        Found::Tags(FoundTags { scopes: Vec::new(), values, truncated })
    });

    // Names are usually few, but clients can invent any number of them.
    for FoundTagScope { name, tags } in scopes {
        for tags in parts::chunks(tags, bytes_max, |tag| tag.len() + ITEM_FRAME_BYTES) {
            let scopes = vec![FoundTagScope { name: name.clone(), tags }];
            parts.push(Found::Tags(FoundTags { scopes, values: Vec::new(), truncated }));
        }
    }
    parts
}

/// Makes a part of each chunk of the items. Returns at least one.
fn split_list<T: Message>(items: Vec<T>, bytes_max: usize, part: impl Fn(Vec<T>) -> Found) -> Vec<Found> {
    let chunks = parts::chunks(items, bytes_max, |item| item.encoded_len() + ITEM_FRAME_BYTES);
    chunks.into_iter().map(part).collect()
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use vivace_memory::Governor;
    use vivace_proto::internal::{FoundTrace, LabelValue};

    use super::*;

    fn trace(number: u8) -> FoundTrace {
        FoundTrace { trace_id: vec![number; 16], ..FoundTrace::default() }
    }

    #[test]
    fn traces_go_in_order_and_in_bounded_parts() {
        let traces: Vec<_> = (0..10).map(trace).collect();
        for (bytes_max, count) in [(1, 10), (60, 5), (1000, 1)] {
            let parts = split(Found::Traces(FoundTraces { traces: traces.clone(), more: true }), bytes_max);
            assert_eq!(parts.len(), count);

            let together = parts.into_iter().enumerate().flat_map(|(index, part)| match part {
                Found::Traces(FoundTraces { traces, more }) if more == (index + 1 == count) => traces,
                other => panic!("{other:?}"),
            });
            assert_eq!(together.collect::<Vec<_>>(), traces);
        }
    }

    #[test]
    fn tags_are_split_by_scope() {
        let scope = |name: &str| FoundTagScope {
            name: name.into(),
            tags: (0..3).map(|number| format!("tag {number}")).collect(),
        };
        let found = FoundTags {
            scopes: vec![scope("span"), scope("resource")],
            values: vec![LabelValue::default(); 2],
            truncated: false,
        };

        assert_eq!(split(Found::Tags(found.clone()), 1000).len(), 1);
        assert_eq!(split(Found::Tags(found), 1).len(), 8);
    }

    #[tokio::test]
    async fn only_the_last_part_has_metrics() {
        let memory = Governor::unlimited();
        for count in [0, 1, 200_000_u32] {
            let traces = (0..count).map(|number| trace(number as u8)).collect();
            let answer = SearchAnswer {
                outcome: JobOutcome::complete(Found::Traces(FoundTraces { traces, more: false })),
                through: Offset(7),
                metrics: SearchJobMetrics::default(),
                memory: JobMemory::new(&memory, &crate::job_memory::GroupBudget::new(0)),
            };

            let parts: Vec<_> = answer.into_stream(()).try_collect().await.unwrap();
            assert_eq!(parts.len() > 1, count > 1);
            let (last, others) = parts.split_last().unwrap();
            assert!(last.metrics.is_some() && others.iter().all(|part| part.metrics.is_none()));
            assert!(parts.iter().all(|part| part.through_offset == 7 && part.found.is_some()));
        }
    }
}
