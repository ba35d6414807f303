//! When the spans with a name or a value ran, so that a digest also answers for a time range that cuts it.

use vivace_model::scan::TimeRange;

/// The first and the last nanosecond in which any of some spans ran.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Seen {
    #[prost(fixed64, tag = "1")]
    first: u64,
    #[prost(fixed64, tag = "2")]
    last: u64,
}

impl Seen {
    pub(super) const NEVER: Self = Self { first: u64::MAX, last: 0 };

    pub(super) fn of_span(start: u64, duration: i64) -> Self {
        Self { first: start, last: start.saturating_add(duration.max(1) as u64 - 1) }
    }

    #[inline]
    pub(super) fn add(&mut self, other: Self) {
        // Few rows change it. Without the test, each would wait for the store of the row before.
        if other.first < self.first || other.last > self.last {
            (self.first, self.last) = (self.first.min(other.first), self.last.max(other.last));
        }
    }

    /// Whether any of the spans ran during the range. None if only their rows tell: some ran before it, and some after.
    pub(super) fn during(self, range: &TimeRange) -> Option<bool> {
        let (start, end) = (range.start.0, range.end.0);
        if (start, end) == (0, u64::MAX) {
            return Some(true);
        }
        if self.last < start || self.first >= end {
            return Some(false);
        }
        (self.first >= start || self.last < end).then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::UnixNanos;
    use vivace_model::scan::ran_during;

    use super::*;

    #[test]
    fn an_answer_is_that_of_the_rows() {
        let pairs = || (1..7_u64).flat_map(|start| (start..7).map(move |end| (start, end)));
        for spans in pairs().flat_map(|first| pairs().map(move |second| [first, second])) {
            let mut seen = Seen::NEVER;
            spans.iter().for_each(|(start, end)| seen.add(Seen::of_span(*start, (end - start) as i64)));
            for range in pairs().map(|(start, last)| UnixNanos(start)..UnixNanos(last + 1)) {
                let ran =
                    spans.iter().any(|(start, end)| ran_during(&range, UnixNanos(*start), UnixNanos(*end)));
                match seen.during(&range) {
                    Some(answer) => assert_eq!(answer, ran, "{spans:?} {range:?}"),
                    None => assert!(range.start.0 > 1 && range.end.0 < 7, "{spans:?} {range:?}"),
                }
            }
        }
    }
}
