//! Runs an aggregate part by part of its time range, for groupings with more groups than a job returns.
//! Owns: where the range is divided. A pass over full traces also reads the time around it, so there must be few
//! passes: each takes as many parts as the memory for groups allows.

use std::ops::Range;

use vivace_traceql_evaluation::Grid;
use vivace_traceql_results::table::Stats;
use vivace_traceql_syntax::ast::Pipeline;

use super::groups::Groups;
use super::request::Aggregate;
use crate::request::check_metrics_range;
use crate::{Caller, Engine, QueryError, QueryResult, compute};

/// Spans are counted in up to this many slices of a time at once.
const SLICES: u32 = 256;
/// A pass takes at most this many times the parts of the one before, and a job returns the groups of as many parts.
const GROWTH: usize = 10;

/// Decides how many parts the next pass takes, by how the earlier ones went.
struct PassSize {
    parts: usize,
    /// Half of what the last pass with too many groups took.
    parts_max: usize,
    /// The memory that the groups of a pass should take.
    bytes_target: usize,
}

/// A time range that is being divided into parts.
struct Division {
    /// The spans of a part at most.
    spans_max: u64,
    parts: Vec<Range<u64>>,
    /// The times whose spans still have to be counted in slices.
    undivided: Vec<Range<u64>>,
}

/// A part to which further slices may be added.
struct OpenPart {
    time: Range<u64>,
    spans: u64,
}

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
    ) -> Result<QueryResult<S>, QueryError> {
        check_metrics_range(&aggregate.range, &self.settings_for(caller))?;
        aggregate.job_groups_max = Some(self.config.series_max.saturating_mul(GROWTH));

        self.as_one_query(caller, "aggregate", move |caller| async move {
            let mut answer = QueryResult::new(());

            // Dividing the range takes a count of its own, which would also come before a refusal.
            if aggregate.expects_few_groups {
                let whole = self.try_pass(&caller, &aggregate, aggregate.time(), true, &mut answer).await?;
                if let Some(groups) = whole {
                    state = compute(move || fold(&mut state, &groups).map(|()| state)).await?;
                    return Ok(answer.map(|()| state));
                }
            }

            let mut parts = answer.absorb(self.divide_into_parts(&caller, spans, &aggregate).await?);

            // A dry run has not counted the spans that take a scan.
            if parts.is_empty() && caller.is_dry_run() {
                parts.push(aggregate.time());
            }

            let mut pass_size = PassSize::new(self.config.group_bytes_max.as_usize());
            let mut remaining = parts.as_slice();

            while !remaining.is_empty() {
                let (taken, later) = remaining.split_at(pass_size.parts.min(remaining.len()));

                let time = taken[0].start..taken[taken.len() - 1].end;
                let Some(groups) =
                    self.try_pass(&caller, &aggregate, time, taken.len() > 1, &mut answer).await?
                else {
                    pass_size.shrink(taken.len());
                    continue;
                };
                pass_size.adapt(taken.len(), groups.memory.bytes());
                remaining = later;

                let fold = fold.clone();
                state = compute(move || fold(&mut state, &groups).map(|()| state)).await?;
            }

            Ok(answer.map(|()| state))
        })
        .await
    }

    /// The groups of a time; none if it has too many for one pass, and the pass `can_shrink`. `answer` gets the costs.
    async fn try_pass(
        &self,
        caller: &Caller,
        aggregate: &Aggregate,
        time: Range<u64>,
        can_shrink: bool,
        answer: &mut QueryResult<()>,
    ) -> Result<Option<Groups>, QueryError> {
        match self.groups_of(caller, aggregate.during(time, aggregate.grid)).await {
            Ok(pass) if can_shrink && pass.warnings.truncated.is_some() => {
                answer.totals.add(&pass.totals);
                Ok(None)
            }
            Ok(pass) => Ok(Some(answer.absorb(pass))),
            Err(error) if can_shrink && smaller_pass_may_succeed(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Divides the time of the aggregate so that no part has more of these spans than an answer has series, the
    /// earliest first. Times without any are left out.
    async fn divide_into_parts(
        &self,
        caller: &Caller,
        spans: Pipeline,
        aggregate: &Aggregate,
    ) -> Result<QueryResult<Vec<Range<u64>>>, QueryError> {
        let mut counting = Aggregate::new(aggregate.range.clone());
        let all_spans = counting.count(spans, &[]);

        let mut answer = QueryResult::new(());
        let mut division = Division {
            spans_max: self.config.series_max as u64,
            parts: Vec::new(),
            undivided: vec![aggregate.time()],
        };

        while let Some(range) = division.undivided.pop() {
            let grid = slices_of(&range);
            let counts =
                answer.absorb(self.groups_of(caller, counting.during(range.clone(), Some(grid))).await?);
            division.add_slices(&range, grid, counts.of(all_spans).flat_map(|group| group.intervals));
        }

        division.parts.sort_unstable_by_key(|part| part.start);
        Ok(answer.map(|()| division.parts))
    }
}

impl PassSize {
    const fn new(group_bytes_max: usize) -> Self {
        Self {
            parts: 1,
            parts_max: usize::MAX,
            // Later parts may have more groups than earlier ones.
            bytes_target: group_bytes_max / 2,
        }
    }

    /// A pass over `taken` parts has succeeded, and its groups took this much memory.
    fn adapt(&mut self, taken: usize, group_bytes: usize) {
        let fitting = self.bytes_target.saturating_mul(taken) / group_bytes.max(1);
        self.parts = fitting.clamp(1, self.parts_max.min(taken * GROWTH));
    }

    /// A pass over `taken` parts had too many groups.
    const fn shrink(&mut self, taken: usize) {
        self.parts_max = taken / 2;
        self.parts = self.parts_max;
    }
}

impl Division {
    /// Joins consecutive slices of a range into parts. A slice that alone has too many spans is divided later.
    fn add_slices<'a>(
        &mut self,
        range: &Range<u64>,
        grid: Grid,
        counts: impl Iterator<Item = &'a (u32, Stats)>,
    ) {
        let mut open: Option<OpenPart> = None;

        for (interval, stats) in counts {
            let start = grid.start + u64::from(*interval) * grid.step;
            let slice = start.max(range.start)..range.end.min(start.saturating_add(grid.step));

            if let Some(full) = open.take_if(|part| part.spans + stats.count > self.spans_max) {
                self.parts.push(full.time);
            }

            let can_be_divided = grid.step > 1;
            if stats.count > self.spans_max && can_be_divided {
                if !slice.is_empty() {
                    self.undivided.push(slice);
                }
                continue;
            }

            let part = open.get_or_insert(OpenPart { time: slice.clone(), spans: 0 });
            part.time.end = slice.end;
            part.spans += stats.count;
        }

        if let Some(last) = open {
            self.parts.push(last.time);
        }
    }
}

/// Slices keep their borders while the range moves, so the counts of blocks stay cached.
fn slices_of(range: &Range<u64>) -> Grid {
    let step = (range.end - range.start).div_ceil(SLICES.into()).next_power_of_two();

    // The first slice may begin before the range, so it takes one more to cover it.
    Grid { start: range.start / step * step, step, intervals: SLICES + 1 }
}

fn smaller_pass_may_succeed(error: &QueryError) -> bool {
    error.lacks_memory()
        || matches!(error, QueryError::TooLarge(_) | QueryError::OutOfTime(_) | QueryError::Memory(_))
}
