//! Decides which traces of a time are looked for beyond the slack: those that are long, or lack a parent.
//! Owns: what that may cost where roots are never sent. Does not own: finding their fragments (`fragments`).
//!
//! Looking up many traces reads all pages of the indexes of two days. So while an hour is young, a sample decides
//! whether that is worth it. If it is not, the hour is counted once more when no parent can be missing any longer.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::Int32Type;
use vivace_model::nanos;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{KIND, NESTED_SET_PARENT};
use vivace_spans::numbers;
use vivace_traceql::SpanTimes;
use vivace_traceql::ast::Kind;

use super::error::CountError;
use super::fragments::{FoundRowGroup, Fragments, GroupTraces, sorted};
use super::hour::SLACK;
use super::tenant_blocks::TenantBlocks;

/// The nested set parent of a span whose parent is missing.
pub(super) const MISSING_PARENT: i32 = 0;
/// A longer trace may reach beyond [`SLACK`].
pub const LONG_TRACE: Duration = Duration::from_secs(SLACK.as_secs() / 2);

/// With more traces that lack a parent, a sample of [`SAMPLED_TRACES`] is looked for first.
pub(super) const UNSAMPLED_TRACES_MAX: usize = 1024;
const SAMPLED_TRACES: usize = 64;
/// The memory of a trace that is looked for: its id in two lists, and its hash.
const FAR_TRACE_BYTES: usize = 48;

/// Whether a trace with this first start and last end, in Unix nanoseconds, may reach beyond [`SLACK`].
pub(super) fn is_long_trace((start, end): (u64, u64)) -> bool {
    end.saturating_sub(start) > nanos(LONG_TRACE)
}

/// The traces that may reach beyond the slack, judging by their near fragments.
#[derive(Debug, Default)]
pub(super) struct FarTraces {
    long: Vec<[u8; 16]>,
    /// A consumer lacks its parent. These are apart, so that a gateway's traces do not push them out of the sample.
    of_consumers: Vec<[u8; 16]>,
    /// Another span does.
    others: Vec<[u8; 16]>,
}

impl FarTraces {
    /// Those among the near fragments. `chunks` are their split traces.
    pub(super) async fn find(fragments: &Fragments, chunks: Vec<Vec<[u8; 16]>>) -> Result<Self, CountError> {
        let projection = Projection { fixed: [NESTED_SET_PARENT, KIND].into(), ..Projection::default() };
        let is_whole = |id: &[u8; 16]| !fragments.is_split(id) && !fragments.oversized_traces.contains(id);
        let mut far = Self::default();

        for FoundRowGroup { scan, number, traces, .. } in &fragments.groups {
            let GroupTraces::All(runs) = traces else { continue };
            let batch = scan.columns(*number, &projection, None).await?;

            // Times are read only if the statistics allow a long trace.
            let statistics = scan.start_bounds(*number).zip(scan.longest(*number));
            let is_short =
                statistics.is_some_and(|((first, last), longest)| last.since(first) + longest <= LONG_TRACE);
            let extents = if is_short { Arc::default() } else { scan.extents(*number, runs).await? };

            let is_long = |trace: usize| {
                let time = extents.get(trace).map(|extent| extent.range());
                time.is_some_and(|time| is_long_trace((time.start.0, time.end.0)))
            };
            far.add(&batch, runs, is_long, is_whole)?;
        }

        // Most fragments of a split trace lack a parent that is in another of them.
        for ids in chunks {
            let (batch, runs) = fragments.assemble(&ids, projection.clone()).await?;
            let times = SpanTimes::new(&batch)?;
            let is_long = |trace: usize| is_long_trace(times.of(runs.rows_of(trace)));
            far.add(&batch, &runs, is_long, |_| true)?;
        }
        Ok(far)
    }

    /// Adds those traces of a batch that have all their near spans in it.
    fn add(
        &mut self,
        batch: &RecordBatch,
        runs: &TraceRuns,
        is_long: impl Fn(usize) -> bool,
        is_whole: impl Fn(&[u8; 16]) -> bool,
    ) -> Result<(), CountError> {
        let parents = numbers::<Int32Type>(batch, NESTED_SET_PARENT)?;
        let kinds = numbers::<Int32Type>(batch, KIND)?;

        for (trace, id) in runs.ids().iter().enumerate() {
            let mut orphans = runs.rows_of(trace).filter(|row| parents[*row] == MISSING_PARENT).peekable();
            let list = if is_long(trace) {
                &mut self.long
            } else if orphans.peek().is_none() {
                continue;
            } else if orphans.any(|row| kinds[row] == Kind::Consumer as i32) {
                &mut self.of_consumers
            } else {
                &mut self.others
            };

            if is_whole(id) {
                list.push(*id);
            }
        }
        Ok(())
    }

    /// Adds their far fragments. If it `may_sample`, it may leave out some traces, and then returns false.
    pub(super) async fn follow(
        self,
        fragments: &mut Fragments,
        blocks: &TenantBlocks<'_>,
        may_sample: bool,
    ) -> Result<bool, CountError> {
        let Self { long: mut followed, of_consumers, others } = self;
        fragments.reserve(FAR_TRACE_BYTES * (followed.len() + of_consumers.len() + others.len()))?;

        let mut follows_all = true;
        for ids in [of_consumers, others] {
            if may_sample && ids.len() > UNSAMPLED_TRACES_MAX {
                let sample = ids.iter().step_by(ids.len() / SAMPLED_TRACES).copied().collect();
                if !fragments.follow(blocks, &sorted(sample)).await? {
                    follows_all = false;
                    continue;
                }
            }
            followed.extend(ids);
        }

        let followed = vivace_compute::run(move || sorted(followed)).await;
        fragments.follow(blocks, &followed).await?;
        Ok(follows_all)
    }
}
