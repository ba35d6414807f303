//! Finds the slowest traces that may match a search, and bounds of the others, in pages of durations.
//! Owns: which tuples may meet a condition, and how many traces and hours are named.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use vivace_block::merge_ranges;
use vivace_model::nanos;
use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{AttributeScope, KIND, NAME, NESTED_SET_PARENT, STATUS_CODE};
use vivace_model::time_units::HOUR;
use vivace_proto::internal::{BoundedTime, BoundedTrace, DurationBounds};

use super::page::{
    MICROSECOND, NAME_POSITION, NO_TEXT, RESOURCE_KEYS, SlowTrace, StoredPage, StoredTuple, UNKNOWN_TEXT,
};
use crate::calls::hour::SLACK;
use crate::calls::message_page;

/// It keeps this many bounds, or more for a high limit. A search needs more than its limit if some traces do not match.
const BOUNDS_MIN: usize = 128;
const BOUNDS_PER_TRACE: usize = 4;
/// A longer gap than so many hours is divided into this many parts.
const GAP_PARTS_MAX: u64 = 128;

/// Collects the bounds of one job.
#[derive(Debug)]
pub struct DurationCollector {
    /// Each matching span meets it.
    condition: Condition,
    /// The range of the search. All times and durations are nanoseconds.
    range: Range<u64>,
    /// The range with its slack: a span near the range may make a trace of the range longer.
    near: Range<u64>,
    bounds_max: usize,
    traces: BTreeMap<[u8; 16], SlowTrace>,
    /// The bounds of the traces that hours do not name.
    hours: Vec<BoundedTime>,
    /// The greatest bound that was dropped from `traces` or `hours`.
    rest_max: Option<u64>,
    /// The times without valid counts, ascending.
    gaps: Vec<Range<u64>>,
    /// The end of the last hour that was added.
    end: u64,
}

/// What a tuple knows of a column.
enum Dimension {
    /// Its string at this position.
    Text(usize),
    Kind,
    Status,
    Parent,
}

impl DurationCollector {
    /// For the `limit` slowest traces that ran during `range`, and have a span that meets the condition.
    #[must_use]
    pub fn new(condition: Condition, range: Range<u64>, limit: usize) -> Self {
        let near = range.start.saturating_sub(nanos(SLACK))..range.end.saturating_add(nanos(SLACK));
        Self {
            condition,
            range,
            end: near.start,
            near,
            bounds_max: limit.saturating_mul(BOUNDS_PER_TRACE).max(BOUNDS_MIN),
            traces: BTreeMap::new(),
            hours: Vec::new(),
            rest_max: None,
            gaps: Vec::new(),
        }
    }

    /// Adds the page of a counted time, which begins with an hour. Its bounds do not hold for the traces of its `stale`
    /// periods. Times must ascend. False if the page is invalid.
    pub fn add(&mut self, time: &Range<u64>, stale: &[Range<u64>], page: &[u8]) -> bool {
        let Some(page) = message_page::decode::<StoredPage>(page) else { return false };

        let mut rest = None;
        let mut positions: Vec<u32> = Vec::new();
        for tuple in page.tuples.iter().filter(|tuple| may_meet(&page, tuple, &self.condition)) {
            rest = rest.max(tuple.rest);
            positions.extend(&tuple.traces);
        }
        let traces: Option<Vec<_>> = positions.into_iter().map(|position| page.trace(position)).collect();
        let Some(traces) = traces else { return false };

        self.add_gap(&(self.end..time.start));
        for period in stale {
            self.add_gap(period);
        }
        self.end = self.end.max(time.end);
        if let Some(rest) = rest {
            self.add_hour(time, rest);
        }

        // The scan of the hour comes before a trace with a lower bound, and finds it.
        for trace in traces.iter().filter(|trace| Some(trace.duration) > rest) {
            self.add_trace(trace);
        }

        if self.traces.len() + self.hours.len() > 2 * self.bounds_max {
            self.keep_greatest();
        }
        true
    }

    fn add_hour(&mut self, time: &Range<u64>, microseconds: u64) {
        let start = time.start.max(self.near.start);
        let end = time.end.min(self.near.end);
        if start < end {
            let duration_max = Some(microseconds.saturating_mul(MICROSECOND));
            self.hours.push(BoundedTime { start, end, duration_max });
        }
    }

    fn add_trace(&mut self, trace: &SlowTrace) {
        let time = trace.time();
        if time.start < self.range.end && self.range.start < time.end {
            self.traces.entry(trace.id).or_insert(*trace).merge(trace);
        }
    }

    fn add_gap(&mut self, time: &Range<u64>) {
        self.gaps.push(time.start.max(self.near.start)..time.end.min(self.near.end));
    }

    fn keep_greatest(&mut self) {
        let mut bounds: Vec<u64> = self.traces.values().map(SlowTrace::duration_max).collect();
        bounds.extend(self.hours.iter().filter_map(|hour| hour.duration_max));
        bounds.sort_unstable_by_key(|bound| Reverse(*bound));
        let Some(&first_dropped) = bounds.get(self.bounds_max) else { return };

        self.rest_max = self.rest_max.max(Some(first_dropped));
        self.traces.retain(|_, trace| trace.duration_max() > first_dropped);
        self.hours.retain(|hour| hour.duration_max > Some(first_dropped));
    }

    /// The times without counts, and the traces and hours with the greatest bounds.
    #[must_use]
    pub fn finish(mut self) -> DurationBounds {
        self.add_gap(&(self.end..self.near.end));
        self.keep_greatest();

        let bounded = |trace: &SlowTrace| {
            let Range { start, end } = trace.time();
            BoundedTrace { trace_id: trace.id.to_vec(), start, end, duration_max: trace.duration_max() }
        };
        let traces = self.traces.values().map(bounded).collect();

        let times = merge_ranges(self.gaps).into_iter().flat_map(parts_of_gap).chain(self.hours).collect();
        DurationBounds { times, traces, rest_max: self.rest_max }
    }
}

/// A job scans each gap, so a long one is divided.
fn parts_of_gap(gap: Range<u64>) -> impl Iterator<Item = BoundedTime> {
    let length = (gap.end - gap.start).div_ceil(GAP_PARTS_MAX).max(HOUR);
    let end = gap.end;

    gap.step_by(length as usize).map(move |start| BoundedTime {
        start,
        end: end.min(start.saturating_add(length)),
        duration_max: None,
    })
}

/// Whether pages of durations can decide all of a condition.
#[must_use]
pub fn tests_only_dimensions(condition: &Condition) -> bool {
    match condition {
        Condition::Always => true,
        Condition::All(parts) | Condition::Any(parts) => parts.iter().all(tests_only_dimensions),
        Condition::Leaf(column, _) => Dimension::of(column).is_some(),
    }
}

impl Dimension {
    fn of(column: &ScanColumn) -> Option<Self> {
        match column {
            ScanColumn::Fixed(NAME) => Some(Self::Text(NAME_POSITION)),
            ScanColumn::Fixed(KIND) => Some(Self::Kind),
            ScanColumn::Fixed(STATUS_CODE) => Some(Self::Status),
            ScanColumn::Fixed(NESTED_SET_PARENT) => Some(Self::Parent),
            ScanColumn::Attribute(AttributeScope::Resource, key) => {
                RESOURCE_KEYS.iter().position(|own| own == key).map(Self::Text)
            }
            _ => None,
        }
    }
}

/// False only if no span of the tuple meets the condition.
fn may_meet(page: &StoredPage, tuple: &StoredTuple, condition: &Condition) -> bool {
    let (column, test) = match condition {
        Condition::Always => return true,
        Condition::All(parts) => return parts.iter().all(|part| may_meet(page, tuple, part)),
        Condition::Any(parts) => return parts.iter().any(|part| may_meet(page, tuple, part)),
        Condition::Leaf(column, test) => (column, test),
    };

    match (Dimension::of(column), test) {
        (Some(Dimension::Text(position)), _) => {
            let number = tuple.texts.get(position).copied().unwrap_or(UNKNOWN_TEXT);
            match (number, page.texts.get(number as usize), test) {
                (NO_TEXT, ..) => false,
                (UNKNOWN_TEXT, ..) => true,
                (_, Some(text), Test::Text(expected)) => text == expected,
                (_, Some(text), Test::TextMatches(matches)) => matches(text),
                _ => true,
            }
        }
        (Some(Dimension::Kind), Test::Between(least, most)) => (*least..=*most).contains(&tuple.kind.into()),
        (Some(Dimension::Status), Test::Between(least, most)) => {
            (*least..=*most).contains(&tuple.status.into())
        }
        (Some(Dimension::Parent), Test::Between(_, most)) => tuple.is_root || *most >= 0.0,
        _ => true,
    }
}
