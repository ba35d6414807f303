//! Joins ranges, and combines sets of rows: ranges that ascend and do not touch.

use std::ops::Range;

/// Some rows of a row group; none stands for all.
pub(super) type Rows = Option<Vec<Range<usize>>>;

/// No row.
pub(super) const NO_ROWS: Rows = Some(Vec::new());

/// Joins ranges that touch or overlap, and drops empty ones. Their starts must ascend.
pub fn merge_ranges<T: Ord + Copy>(ranges: impl IntoIterator<Item = Range<T>>) -> Vec<Range<T>> {
    merge_ranges_if(ranges, |last, next| next.start <= last.end)
}

/// As [`merge_ranges`], but `joins` decides whether a range is joined to the previous one.
pub(super) fn merge_ranges_if<T: Ord + Copy>(
    ranges: impl IntoIterator<Item = Range<T>>,
    joins: impl Fn(&Range<T>, &Range<T>) -> bool,
) -> Vec<Range<T>> {
    let mut merged: Vec<Range<T>> = Vec::new();
    for next in ranges.into_iter().filter(|range| !range.is_empty()) {
        match merged.last_mut() {
            Some(last) if joins(last, &next) => last.end = last.end.max(next.end),
            _ => merged.push(next),
        }
    }
    merged
}

/// The rows that are in either.
pub(super) fn union(a: Rows, b: Rows) -> Rows {
    let mut ranges = [a?, b?].concat();
    ranges.sort_unstable_by_key(|range| range.start);
    Some(merge_ranges(ranges))
}

/// The rows that are in both.
pub(super) fn intersection(a: Rows, b: Rows) -> Rows {
    let (Some(left), Some(right)) = (&a, &b) else { return a.or(b) };
    let within = |own: &Range<usize>| {
        let (Range { start, end }, first) =
            (own.clone(), right.partition_point(|other| other.end <= own.start));
        let others = right[first..].iter().take_while(move |other| other.start < end);
        others.map(move |other| other.start.max(start)..other.end.min(end))
    };
    Some(left.iter().flat_map(within).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ROWS: usize = 32;

    /// The rows whose bits are set.
    fn rows(bits: u32) -> Rows {
        Some(merge_ranges((0..ROWS).filter(|row| bits >> row & 1 == 1).map(|row| row..row + 1)))
    }

    proptest! {
        #[test]
        fn ranges_combine_as_bits_do(a: u32, b: u32) {
            prop_assert_eq!(union(rows(a), rows(b)), rows(a | b));
            prop_assert_eq!(intersection(rows(a), rows(b)), rows(a & b));
            prop_assert_eq!((union(rows(a), None), intersection(None, rows(b))), (None, rows(b)));
        }
    }
}
