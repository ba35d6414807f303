//! Finds the times in which the slowest traces of a search ran, from pages of durations.
//! Owns: which tuples may meet a condition, and how many times are named.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{AttributeScope, KIND, NAME, NESTED_SET_PARENT, STATUS_CODE};
use vivace_model::time_units::{HOUR, SECOND};
use vivace_proto::internal::{BoundedTime, DurationBounds};

use super::page::{
    MICROSECOND, NAME_POSITION, NO_TEXT, RESOURCE_KEYS, StoredPage, StoredTuple, UNKNOWN_TEXT,
};
use crate::calls::message_page;

/// It names at least this many times. Most searches need fewer than their limit, but equal durations need one each.
const TIMES_MIN: usize = 128;
const TIMES_PER_TRACE: usize = 4;

/// Collects the bounds of one job.
#[derive(Debug)]
pub struct DurationCollector {
    /// Each matching span meets it.
    condition: Condition,
    /// Only this time matters. All times are Unix nanoseconds.
    range: Range<u64>,
    times_max: usize,
    bounded: Vec<BoundedTime>,
    /// The greatest bound that was dropped from `bounded`.
    rest_max: Option<u64>,
    /// The times without counts, each at most an hour long.
    gaps: Vec<BoundedTime>,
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
        Self {
            condition,
            end: range.start,
            range,
            times_max: limit.saturating_mul(TIMES_PER_TRACE).max(TIMES_MIN),
            bounded: Vec::new(),
            rest_max: None,
            gaps: Vec::new(),
        }
    }

    /// Adds the page of a counted time, which begins with an hour. Times must ascend. False if the page is invalid.
    pub fn add(&mut self, time: &Range<u64>, page: &[u8]) -> bool {
        let Some(page) = message_page::decode::<StoredPage>(page) else { return false };
        self.add_gap_until(time.start);
        self.end = self.end.max(time.end);

        let mut by_seconds = BTreeMap::<(u32, u32), u64>::new();
        let mut rest = None;
        for tuple in page.tuples.iter().filter(|tuple| may_meet(&page, tuple, &self.condition)) {
            rest = rest.max(tuple.rest);
            for named in tuple.times() {
                let longest = by_seconds.entry((named.first, named.last)).or_default();
                *longest = named.duration.max(*longest);
            }
        }

        if let Some(rest) = rest {
            self.add_bound(time.clone(), rest);
        }
        // The scan of the whole hour comes before that of a second with a lower bound, and includes it.
        for ((first, last), duration) in by_seconds.into_iter().filter(|(_, duration)| Some(*duration) > rest)
        {
            let start = time.start.saturating_add(u64::from(first) * SECOND);
            let end = time.start.saturating_add((u64::from(last) + 1) * SECOND);
            self.add_bound(start..end, duration);
        }

        if self.bounded.len() > 2 * self.times_max {
            self.keep_greatest();
        }
        true
    }

    fn add_bound(&mut self, time: Range<u64>, microseconds: u64) {
        let start = time.start.max(self.range.start);
        let end = time.end.min(self.range.end);
        if start < end {
            self.bounded.push(BoundedTime {
                start,
                end,
                duration_max: Some(microseconds.saturating_mul(MICROSECOND)),
            });
        }
    }

    /// A job scans each gap, so a long one is divided.
    fn add_gap_until(&mut self, end: u64) {
        let end = end.min(self.range.end);
        if end <= self.end {
            return;
        }

        let length = (end - self.end).div_ceil(TIMES_MIN as u64).max(HOUR);
        for start in (self.end..end).step_by(length as usize) {
            self.gaps.push(BoundedTime {
                start,
                end: end.min(start.saturating_add(length)),
                duration_max: None,
            });
        }
    }

    fn keep_greatest(&mut self) {
        self.bounded.sort_by_key(|time| Reverse(time.duration_max));
        let first_dropped = self.bounded.get(self.times_max).and_then(|time| time.duration_max);
        self.rest_max = self.rest_max.max(first_dropped);
        self.bounded.truncate(self.times_max);
    }

    /// The times without counts, and those with the greatest bounds.
    #[must_use]
    pub fn finish(mut self) -> DurationBounds {
        self.add_gap_until(self.range.end);
        self.keep_greatest();

        self.gaps.append(&mut self.bounded);
        DurationBounds { times: self.gaps, rest_max: self.rest_max }
    }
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
