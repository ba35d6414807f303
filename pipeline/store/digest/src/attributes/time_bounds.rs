//! When the spans with a name or a value ran, so that a digest also answers for a time range that cuts it.

use vivace_model::scan::TimeRange;

/// The first and the last nanosecond in which any of some spans ran.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct TimeBounds {
    #[prost(fixed64, tag = "1")]
    first: u64,
    #[prost(fixed64, tag = "2")]
    last: u64,
}

/// Whether any of some spans ran during a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overlap {
    Yes,
    No,
    /// Some spans ran before the range and some after it, so only their rows show whether any ran during it.
    Unknown,
}

impl TimeBounds {
    /// The bounds of no span.
    pub(super) const EMPTY: Self = Self { first: u64::MAX, last: 0 };

    /// A span without a duration counts as running for one nanosecond.
    pub(super) fn of_span(start: u64, duration: i64) -> Self {
        let nanos = duration.max(1) as u64;
        Self { first: start, last: start.saturating_add(nanos - 1) }
    }

    /// Widens the bounds so that they contain the others.
    #[inline]
    pub(super) fn include(&mut self, other: Self) {
        // Few rows change the bounds. Without this test, each row would wait for the store of the row before.
        if other.first < self.first || other.last > self.last {
            self.first = self.first.min(other.first);
            self.last = self.last.max(other.last);
        }
    }

    pub(super) const fn overlap(self, range: &TimeRange) -> Overlap {
        let start = range.start.0;
        let end = range.end.0;

        let is_all_time = start == 0 && end == u64::MAX;
        if is_all_time {
            return Overlap::Yes;
        }
        if self.last < start || self.first >= end {
            return Overlap::No;
        }

        // A span ran at each of the two bounds, but nothing is known of the time between them.
        let contains_a_bound = self.first >= start || self.last < end;
        if contains_a_bound { Overlap::Yes } else { Overlap::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::UnixNanos;
    use vivace_model::scan::ran_during;

    use super::*;

    /// All pairs of times from 1 to 6 in which the second is not before the first.
    fn time_pairs() -> impl Iterator<Item = (u64, u64)> {
        (1..7).flat_map(|start| (start..7).map(move |end| (start, end)))
    }

    /// Compares the bounds of these spans, each a start and an end, with the spans themselves in all ranges.
    fn assert_agree_with_rows(spans: [(u64, u64); 2]) {
        let mut bounds = TimeBounds::EMPTY;
        for (start, end) in spans {
            bounds.include(TimeBounds::of_span(start, (end - start) as i64));
        }

        for (first, last) in time_pairs() {
            let range = UnixNanos(first)..UnixNanos(last + 1);
            let any_ran =
                spans.iter().any(|&(start, end)| ran_during(&range, UnixNanos(start), UnixNanos(end)));
            match bounds.overlap(&range) {
                Overlap::Yes => assert!(any_ran, "{spans:?} {range:?}"),
                Overlap::No => assert!(!any_ran, "{spans:?} {range:?}"),
                Overlap::Unknown => assert!(range.start.0 > 1 && range.end.0 < 7, "{spans:?} {range:?}"),
            }
        }
    }

    #[test]
    fn an_answer_is_that_of_the_rows() {
        for first_span in time_pairs() {
            for second_span in time_pairs() {
                assert_agree_with_rows([first_span, second_span]);
            }
        }
    }
}
