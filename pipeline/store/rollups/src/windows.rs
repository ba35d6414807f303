//! Windows, the catalog's unit of time: single ones, sets, and maps from windows to numbers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::UnixNanos;

/// The length of a [`Window`].
pub const WINDOW: Duration = Duration::from_mins(5);
const WINDOW_NANOS: u64 = WINDOW.as_nanos() as u64;
const WINDOWS_PER_HOUR: u32 = 12;
const WINDOWS_PER_DAY: u32 = 24 * WINDOWS_PER_HOUR;

/// Five minutes, numbered from 1970. A span belongs to the window in which it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Window(pub u32);

impl Window {
    /// The window that contains a time.
    #[must_use]
    pub const fn of(time: UnixNanos) -> Self {
        Self((time.0 / WINDOW_NANOS) as u32)
    }

    /// Its time.
    #[must_use]
    pub const fn range(self) -> Range<UnixNanos> {
        start_of(self.0)..start_of(self.0.saturating_add(1))
    }

    /// Its UTC day since 1970.
    #[must_use]
    pub const fn day(self) -> u32 {
        self.0 / WINDOWS_PER_DAY
    }

    pub(crate) const fn hour(self) -> u32 {
        self.0 / WINDOWS_PER_HOUR
    }
}

const fn start_of(window: u32) -> UnixNanos {
    UnixNanos((window as u64).saturating_mul(WINDOW_NANOS))
}

/// A set of windows. It consists of sorted ranges that do not touch, so decades take no more memory than minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Windows(Vec<Range<u32>>);

impl Windows {
    fn of_ranges(ranges: impl IntoIterator<Item = Range<u32>>) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, previous| {
            let touches = next.start <= previous.end;
            if touches {
                previous.end = previous.end.max(next.end);
            }
            touches
        });
        ranges.shrink_to_fit();
        Self(ranges)
    }

    fn of_range(range: Range<u32>) -> Self {
        Self::of_ranges(std::iter::once(range))
    }

    /// The windows that overlap a time.
    #[must_use]
    pub fn covering(time: &Range<UnixNanos>) -> Self {
        if time.is_empty() {
            return Self::default();
        }
        Self::between(time.start, UnixNanos(time.end.0 - 1))
    }

    /// The windows of two times, and all between them.
    pub(crate) fn between(first: UnixNanos, last: UnixNanos) -> Self {
        Self::of_range(Window::of(first).0..Window::of(last).0 + 1)
    }

    /// The windows of a UTC day.
    #[must_use]
    pub fn of_day(day: u32) -> Self {
        let start = day.saturating_mul(WINDOWS_PER_DAY);
        Self::of_range(start..start.saturating_add(WINDOWS_PER_DAY))
    }

    pub(crate) fn before_day(day: u32) -> Self {
        Self::of_range(0..day.saturating_mul(WINDOWS_PER_DAY))
    }

    /// Whether it has no window.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of windows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().map(ExactSizeIterator::len).sum()
    }

    /// Whether it has this window.
    #[must_use]
    pub fn contains(&self, window: Window) -> bool {
        self.ending_after(window.0).first().is_some_and(|range| range.start <= window.0)
    }

    /// Whether one of its windows overlaps a time.
    #[must_use]
    pub fn overlaps(&self, time: &Range<UnixNanos>) -> bool {
        let next = self.ending_after(Window::of(time.start).0).first();
        !time.is_empty() && next.is_some_and(|range| start_of(range.start) < time.end)
    }

    pub(crate) fn intersects(&self, other: &Self) -> bool {
        self.ranges().any(|time| other.overlaps(&time))
    }

    fn ending_after(&self, window: u32) -> &[Range<u32>] {
        &self.0[self.0.partition_point(|range| range.end <= window)..]
    }

    /// The times of consecutive windows, in order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<UnixNanos>> {
        self.0.iter().map(|range| start_of(range.start)..start_of(range.end))
    }

    /// The windows, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Window> {
        self.0.iter().cloned().flatten().map(Window)
    }

    /// The days of the windows, the newest first.
    pub(crate) fn days(&self) -> Vec<u32> {
        let mut days: Vec<u32> = self.iter().rev().map(Window::day).collect();
        days.dedup();
        days
    }

    /// These windows and their neighbours.
    pub(crate) fn widened(&self) -> Self {
        Self::of_ranges(self.0.iter().map(|range| range.start.saturating_sub(1)..range.end.saturating_add(1)))
    }

    /// All windows of the hours that have one of these.
    pub(crate) fn whole_hours(&self) -> Self {
        let hours = |range: &Range<u32>| {
            range.start / WINDOWS_PER_HOUR * WINDOWS_PER_HOUR..range.end.next_multiple_of(WINDOWS_PER_HOUR)
        };
        Self::of_ranges(self.0.iter().map(hours))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        *self = self.union(other);
    }

    /// The windows of either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::of_ranges(self.0.iter().chain(&other.0).cloned())
    }

    /// The windows of both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// The windows that the other set lacks.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut left = Vec::new();
        for range in &self.0 {
            let mut start = range.start;
            for hole in other.ending_after(start).iter().take_while(|hole| hole.start < range.end) {
                left.push(start..hole.start);
                start = hole.end;
            }
            left.push(start..range.end);
        }
        Self::of_ranges(left)
    }
}

impl FromIterator<Window> for Windows {
    fn from_iter<I: IntoIterator<Item = Window>>(windows: I) -> Self {
        Self::of_ranges(windows.into_iter().map(|window| window.0..window.0.saturating_add(1)))
    }
}

impl From<&BTreeSet<Window>> for Windows {
    fn from(windows: &BTreeSet<Window>) -> Self {
        windows.iter().copied().collect()
    }
}

/// The union of sets.
impl FromIterator<Self> for Windows {
    fn from_iter<I: IntoIterator<Item = Self>>(sets: I) -> Self {
        Self::of_ranges(sets.into_iter().flat_map(|set| set.0))
    }
}

/// A wrapping sum for each of some windows, in order. Its stored form has the distances of the windows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u32, u32)>", into = "Vec<(u32, u32)>")]
pub(crate) struct WindowSums(Vec<(Window, u32)>);

impl WindowSums {
    /// The same number in each window.
    pub(crate) fn filled(windows: &Windows, number: u32) -> Self {
        windows.iter().map(|window| (window, number)).collect()
    }

    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, window: Window) -> Option<u32> {
        let position = self.0.binary_search_by_key(&window, |(window, _)| *window).ok()?;
        Some(self.0[position].1)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (Window, u32)> {
        self.0.iter().copied()
    }

    pub(crate) fn windows(&self) -> Windows {
        self.iter().map(|(window, _)| window).collect()
    }

    pub(crate) fn total(&self) -> u64 {
        self.iter().map(|(_, sum)| u64::from(sum)).sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        *self = self.iter().chain(other.iter()).collect();
    }

    pub(crate) fn within(&self, windows: &Windows) -> Self {
        Self(self.iter().filter(|(window, _)| windows.contains(*window)).collect())
    }

    pub(crate) fn remove(&mut self, windows: &Windows) {
        self.0.retain(|(window, _)| !windows.contains(*window));
    }

    /// The windows that have different sums, or only one.
    pub(crate) fn differences(&self, other: &Self) -> Windows {
        let windows = self.iter().chain(other.iter()).map(|(window, _)| window);
        windows.filter(|window| self.get(*window) != other.get(*window)).collect()
    }
}

impl FromIterator<(Window, u32)> for WindowSums {
    fn from_iter<I: IntoIterator<Item = (Window, u32)>>(numbers: I) -> Self {
        let mut sums = Vec::from_iter(numbers);
        sums.sort_by_key(|(window, _)| *window);
        sums.dedup_by(|next, previous| {
            let is_same = next.0 == previous.0;
            if is_same {
                previous.1 = previous.1.wrapping_add(next.1);
            }
            is_same
        });
        sums.shrink_to_fit();
        Self(sums)
    }
}

impl From<Vec<(u32, u32)>> for WindowSums {
    fn from(stored: Vec<(u32, u32)>) -> Self {
        let sums = stored.into_iter().scan(0_u32, |window, (distance, sum)| {
            *window = window.saturating_add(distance);
            Some((Window(*window), sum))
        });
        sums.collect()
    }
}

impl From<WindowSums> for Vec<(u32, u32)> {
    fn from(sums: WindowSums) -> Self {
        let mut previous = 0;
        sums.iter()
            .map(|(window, sum)| (window.0 - std::mem::replace(&mut previous, window.0), sum))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(bits: u32) -> Windows {
        (0..8).filter(|bit| (bits >> bit) & 1 == 1).map(Window).collect()
    }

    #[test]
    fn sets_behave_like_bit_masks() {
        for first in 0..64 {
            assert_eq!(set(first).widened(), set(first | (first << 1) | (first >> 1)));

            for second in 0..64 {
                assert_eq!(set(first).union(&set(second)), set(first | second));
                assert_eq!(set(first).intersection(&set(second)), set(first & second));
                assert_eq!(set(first).difference(&set(second)), set(first & !second));
                assert_eq!(set(first).intersects(&set(second)), first & second != 0);
            }
        }
    }

    #[test]
    fn times_are_half_open_up_to_the_last_nanosecond() {
        assert_eq!(Windows::covering(&Window(2).range()), set(0b100));

        let all = UnixNanos(0)..UnixNanos(u64::MAX);
        assert_eq!(Windows::covering(&all).ranges().next(), Some(all));
    }
}
