//! Runs an aggregate part by part of its time range, for groupings with more groups than a job returns.
//! Owns: where the range is divided. A pass over full traces also reads the time around it, so there must be few
//! passes: each takes as many parts as its groups have room for.

use std::ops::Range;

use tonic::Code;
use vivace_traceql::Grid;
use vivace_traceql::ast::Pipeline;

use super::groups::Groups;
use super::request::Aggregate;
use crate::request::check_metrics_range;
use crate::{Answer, Caller, Engine, QueryError, compute};

/// Spans are counted in up to this many slices of a time at once.
const SLICES: u32 = 256;
/// A pass takes at most this many times the parts of the one before, and a job returns the groups of as many parts.
const GROWTH: usize = 10;

impl Engine {
    /// Runs an aggregate in which each of `spans` may be a group of its own. `fold` adds the groups of each part of the
    /// time range to `state`, off the async threads.
    pub async fn aggregate_in_parts<S: Send + 'static>(
        &self,
        caller: &Caller,
        mut aggregate: Aggregate,
        spans: Pipeline,
        mut state: S,
        fold: impl Fn(&mut S, &Groups) -> Result<(), QueryError> + Clone + Send + 'static,
    ) -> Result<Answer<S>, QueryError> {
        check_metrics_range(&aggregate.range, &self.settings_for(caller))?;
        aggregate.job_groups_max = Some(self.config.series_max.saturating_mul(GROWTH));
        // Later parts may have more groups than earlier ones.
        let room = self.config.group_bytes_max.as_usize() / 2;
        let run = |caller| async move {
            let mut answer = Answer::new(());
            let parts = answer.absorb(self.parts(&caller, spans, &aggregate).await?);
            let mut count = if aggregate.expects_few_groups { usize::MAX } else { 1 };
            let (mut rest, mut count_max) = (&parts[..], usize::MAX);
            while let (taken @ [first, ..], later) = rest.split_at(count.min(rest.len())) {
                let (time, is_single) = (first.start..taken.last().unwrap_or(first).end, taken.len() == 1);
                match self.groups_of(&caller, aggregate.during(time, aggregate.grid)).await {
                    Ok(part) if is_single || part.warnings.truncated.is_none() => {
                        let (groups, fold) = (answer.absorb(part), fold.clone());
                        let fitting = room.saturating_mul(taken.len()) / groups.series_bytes.max(1);
                        (rest, count) = (later, fitting.clamp(1, count_max.min(taken.len() * GROWTH)));
                        state = compute(move || fold(&mut state, &groups).map(|()| state)).await?;
                    }
                    Err(error) if is_single || !lacks_room(&error) => return Err(error),
                    // These parts have too many groups for one pass.
                    failed => {
                        failed.iter().for_each(|part| answer.totals.add(&part.totals));
                        count_max = taken.len() / 2;
                        count = if count == usize::MAX { 1 } else { count_max };
                    }
                }
            }
            Ok(answer.map(|()| state))
        };
        self.as_one_query(caller, "aggregate", run).await
    }

    /// Divides the time of the aggregate so that no part has more of these spans than an answer has series, the
    /// earliest first. Times without any are left out.
    async fn parts(
        &self,
        caller: &Caller,
        spans: Pipeline,
        aggregate: &Aggregate,
    ) -> Result<Answer<Vec<Range<u64>>>, QueryError> {
        let (spans_max, mut counting) =
            (self.config.series_max as u64, Aggregate::new(aggregate.range.clone()));
        let all = counting.count(spans, &[]);
        let (mut answer, mut parts, mut undivided) = (Answer::new(()), Vec::new(), vec![aggregate.time()]);
        while let Some(range) = undivided.pop() {
            // Slices keep their places while the range moves, so the counts of blocks stay cached.
            let step = (range.end - range.start).div_ceil(SLICES.into()).next_power_of_two();
            let first = range.start / step * step;
            let grid = Some(Grid { start: first, step, intervals: SLICES + 1 });
            let groups = answer.absorb(self.groups_of(caller, counting.during(range.clone(), grid)).await?);
            // The last part, and its spans.
            let mut open: Option<(Range<u64>, u64)> = None;
            for (slice, stats) in groups.of(all).flat_map(|group| group.intervals) {
                let (start, count) = (first + u64::from(*slice) * step, stats.count);
                let slice = start.max(range.start)..range.end.min(start.saturating_add(step));
                parts.extend(open.take_if(|(_, spans)| *spans + count > spans_max).map(|(part, _)| part));
                if count > spans_max && step > 1 {
                    undivided.extend((!slice.is_empty()).then_some(slice));
                } else {
                    let (part, spans) = open.get_or_insert((slice.clone(), 0));
                    (part.end, *spans) = (slice.end, *spans + count);
                }
            }
            parts.extend(open.map(|(part, _)| part));
        }
        parts.sort_unstable_by_key(|part| part.start);
        Ok(answer.map(|()| parts))
    }
}

/// Whether a smaller pass may succeed.
fn lacks_room(error: &QueryError) -> bool {
    match error {
        QueryError::Job(status) => status.code() == Code::ResourceExhausted,
        QueryError::TooLarge(_) | QueryError::OutOfTime(_) | QueryError::Memory(_) | QueryError::Busy(_) => {
            true
        }
        _ => false,
    }
}
