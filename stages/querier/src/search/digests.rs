//! The tasks that read digests in place of spans: `lookup` asks indexes, `rollups` and `calls` add up counts.
//! Guarantee: a digest that cannot be used fails no job. The outcome says what has to be scanned instead.

mod calls;
mod lookup;
mod rollups;

use std::ops::Range;

use vivace_digest::{DigestError, SectionReader};
use vivace_job::{FollowUp, Outcome};
use vivace_model::UnixNanos;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::rollup::RollupCollector;

pub(crate) use self::calls::RecentSpans;

/// None for an error, which is counted and logged.
fn reported<T>(section: &SectionReader, result: Result<T, DigestError>) -> Option<T> {
    result.inspect_err(|error| section.report_fallback(error)).ok()
}

/// The series that were counted, and the times whose spans they lack. CPU-bound.
fn counted(collector: RollupCollector) -> Outcome {
    let (series, gaps) = collector.finish();
    with_gaps(Found::Series(series), gaps)
}

fn with_gaps(found: Found, gaps: Vec<Range<u64>>) -> Outcome {
    let gaps = gaps.into_iter().map(|gap| UnixNanos(gap.start)..UnixNanos(gap.end)).collect();
    Outcome { results: vec![found], follow_up: Some(FollowUp::Gaps(gaps)) }
}
