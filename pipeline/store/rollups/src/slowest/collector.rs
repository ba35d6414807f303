//! Finds the slowest traces that may match a search, and bounds of the others, in rollup files.
//! Owns: how many traces and times are named, and when shorter periods are worth reading.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use prost::Message;
use vivace_proto::internal::{BoundedTime, BoundedTrace, DurationBounds};
use vivace_traceql_evaluation::{PlanKind, ScanPlan};
use vivace_traceql_syntax::ast::Attribute;

use super::page::{SlowTrace, StoredPage, StoredPeriod, StoredRanking};
use super::tuples::{Tuple, dimensions};
use crate::dictionary::Decoder;
use crate::reading::{Need, Page, PageCollector, ReadError};
use crate::table::{Table, resource_dimensions};
use crate::times::Times;

/// Minimum number of bounds that a search keeps. It needs more than its limit if some traces do not match.
const BOUNDS_MIN: usize = 128;
/// Number of bounds for each trace of a high limit.
const BOUNDS_PER_TRACE: usize = 4;

/// Collects the bounds of one job. Times and durations are nanoseconds.
#[derive(Debug)]
pub struct SlowestCollector {
    plan: Arc<ScanPlan>,
    limit: usize,
    dimensions: [Vec<Attribute>; 4],
    traces: BTreeMap<[u8; 16], SlowTrace>,
    /// The greatest duration that was dropped from `traces`.
    dropped_max: Option<u64>,
    /// Periods, each with the bound for the traces that it does not name.
    rests: Vec<(Range<u64>, u64)>,
    /// The periods that name too few traces, so that shorter ones are read in their place.
    too_long: Vec<Range<u64>>,
}

impl SlowestCollector {
    /// None if the plan is no search for traces.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, attributes: &[String]) -> Option<Self> {
        let PlanKind::Traces { limit, .. } = plan.kind() else { return None };
        Some(Self {
            plan: Arc::clone(plan),
            limit: *limit,
            dimensions: dimensions(&resource_dimensions(attributes)),
            traces: BTreeMap::new(),
            dropped_max: None,
            rests: Vec::new(),
            too_long: Vec::new(),
        })
    }

    /// Adds the ranking of the spans that started in a time.
    pub(super) fn add_period(&mut self, time: &Range<u64>, ranking: &StoredRanking) {
        let decoder = Decoder::new(ranking.entries());
        let rows = Vec::from_iter(ranking.rows().filter(|row| self.may_match(&decoder, row.tuple)));

        let rest = rows.iter().filter_map(|row| row.rest).max();
        if let Some(rest) = rest.filter(|rest| !self.within_reach(time, *rest).is_empty()) {
            self.rests.push((time.clone(), rest));
        }

        // A scan with a greater bound comes before a trace, and finds it.
        let bound = rest.max(self.dropped_max);
        for row in &rows {
            let traces = row.positions.iter().map(|position| ranking.trace(*position));
            for trace in traces.take_while(|trace| Some(trace.duration) > bound) {
                if !self.within_reach(&trace.time(), 0).is_empty() {
                    self.traces.entry(trace.id).or_insert(trace).merge(&trace);
                }
            }
        }

        if let Some(dropped) = self.duration_at(bounds_max(self.limit)) {
            self.dropped_max = Some(dropped);
            self.traces.retain(|_, trace| trace.duration > dropped);
        }
    }

    fn may_match(&self, decoder: &Decoder<'_>, tuple: Tuple) -> bool {
        let verdict = self.plan.selects(&|attribute| {
            let mut parts = self.dimensions.iter().zip(tuple);
            parts.find_map(|(dimensions, entry)| decoder.value(entry, attribute.position_in(dimensions)?))
        });
        verdict != Some(false)
    }

    /// The part of a time in which a trace of this duration may have a span, if it ran during the range of the search.
    fn within_reach(&self, time: &Range<u64>, duration: u64) -> Range<u64> {
        let range = self.plan.range();
        time.start.max(range.start.0.saturating_sub(duration))
            ..time.end.min(range.end.0.saturating_add(duration))
    }

    /// The duration of the named trace with this rank. The slowest has rank 0.
    fn duration_at(&self, rank: usize) -> Option<u64> {
        nth_greatest(self.traces.values().map(|trace| trace.duration).collect(), rank)
    }

    /// Whether the files should be read once more, because a long period would have to be scanned. Its shorter periods
    /// name more traces, and leave less to scan. The collector is then empty again.
    pub fn refine(&mut self) -> bool {
        let last_result = self.duration_at(self.limit.saturating_sub(1)).max(self.dropped_max);
        let shortest = Table::Slowest.shortest_period();

        let known = self.too_long.len();
        for (time, rest) in &self.rests {
            if Some(*rest) >= last_result && time.end - time.start > shortest && !self.too_long.contains(time)
            {
                self.too_long.push(time.clone());
            }
        }

        let is_refined = self.too_long.len() > known;
        if is_refined {
            self.clear();
        }
        is_refined
    }

    /// Estimated bytes of the result.
    #[must_use]
    pub fn bytes(&self) -> usize {
        2 * self.traces.len() * size_of::<SlowTrace>() + size_of_val(self.rests.as_slice())
    }

    /// The traces and times with the greatest bounds, and the gaps, which have none.
    #[must_use]
    pub fn finish(self, gaps: &Times) -> DurationBounds {
        let mut bounds = DurationBounds { rest_max: self.dropped_max, ..DurationBounds::default() };

        for trace in self.traces.values() {
            let Range { start, end } = trace.time();
            bounds.traces.push(BoundedTrace {
                trace_id: trace.id.to_vec(),
                start,
                end,
                duration_max: trace.duration,
                partition: trace.partition.map(|partition| partition.0),
            });
        }
        for (time, rest) in &self.rests {
            let Range { start, end } = self.within_reach(time, *rest);
            bounds.times.push(BoundedTime { start, end, duration_max: Some(*rest) });
        }
        for &Range { start, end } in gaps.ranges() {
            bounds.times.push(BoundedTime { start, end, duration_max: None });
        }

        keep_greatest(&mut bounds, self.limit);
        bounds
    }
}

impl PageCollector for SlowestCollector {
    fn needs(&self) -> Vec<Need> {
        vec![Need::all_of(Table::Slowest)]
    }

    fn can_use(&self, time: &Range<u64>) -> bool {
        !self.too_long.iter().any(|long| time.start <= long.start && long.end <= time.end)
    }

    fn add(&mut self, page: &Page<'_>) -> Result<Times, ReadError> {
        let stored = StoredPage::decode(page.content()?).map_err(|_| page.damaged())?;
        for StoredPeriod { time, ranking } in stored.periods {
            if let Some(time) = page.used(time) {
                self.add_period(time, &StoredRanking::parse(ranking).ok_or_else(|| page.damaged())?);
            }
        }
        Ok(Times::default())
    }

    fn clear(&mut self) {
        self.traces.clear();
        self.dropped_max = None;
        self.rests.clear();
    }
}

/// Keeps the greatest bounds, as many as a search with this limit may need. `rest_max` stands for the others.
pub fn keep_greatest(bounds: &mut DurationBounds, limit: usize) {
    let of_traces = bounds.traces.iter().map(|trace| trace.duration_max);
    let of_times = bounds.times.iter().filter_map(|time| time.duration_max);
    let rest_max = nth_greatest(of_traces.chain(of_times).collect(), bounds_max(limit)).max(bounds.rest_max);

    bounds.rest_max = rest_max;
    bounds.traces.retain(|trace| Some(trace.duration_max) > rest_max);
    bounds.times.retain(|time| time.duration_max.is_none() || time.duration_max > rest_max);
}

fn bounds_max(limit: usize) -> usize {
    limit.saturating_mul(BOUNDS_PER_TRACE).max(BOUNDS_MIN)
}

fn nth_greatest(mut durations: Vec<u64>, rank: usize) -> Option<u64> {
    durations.sort_unstable_by_key(|duration| Reverse(*duration));
    durations.get(rank).copied()
}
