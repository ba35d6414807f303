//! How far back a search for the newest traces has looked for certain. Pure.
//! Guarantee: a search that ends at that time finds all traces that this one has not returned. It repeats one only if
//! that trace ran through all the time that was searched, as far as whole units tell.

use std::ops::Range;

use vivace_model::UnixNanos;

/// A trace that a search has found.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundTime {
    /// The first start and the last end of its known spans.
    pub(super) start: u64,
    pub(super) end: u64,
    /// Whether all its spans are known. If not, it may have begun at any time.
    pub(super) is_whole: bool,
}

/// The time from which the traces are final: a multiple of `unit` within the range, or none if there is no such time.
/// Jobs may still find spans that start until `unread`.
pub(super) fn searched_since(
    unread: u64,
    mut found: Vec<FoundTime>,
    range: &Range<u64>,
    unit: u64,
) -> Option<UnixNanos> {
    let after = |time: u64| (time / unit).saturating_add(1).saturating_mul(unit);
    let mut since = after(unread.max(range.start));

    // Behind a trace that lasts until the end, no time is left. Repeating that one is better than never getting on.
    found.retain(|trace| after(trace.end) < range.end);

    // Any other that runs across the time would be found from both sides, so the time moves behind it.
    found.sort_by_key(|trace| (trace.is_whole, trace.start));
    for trace in found {
        if !trace.is_whole || trace.start < since {
            since = since.max(after(trace.end));
        }
    }

    (since < range.end).then_some(UnixNanos(since))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(unread: u64, traces: &[(u64, u64, bool)]) -> Option<u64> {
        let found = traces.iter().map(|&(start, end, is_whole)| FoundTime { start, end, is_whole });
        searched_since(unread, found.collect(), &(100..1000), 10).map(|time| time.0)
    }

    #[test]
    fn the_time_is_round_and_after_all_that_is_unread() {
        assert_eq!(since(499, &[]), Some(500));
        assert_eq!(since(500, &[]), Some(510));
        assert_eq!(since(0, &[]), Some(110), "the rest of the range is never empty");
        assert_eq!([995, u64::MAX].map(|unread| since(unread, &[])), [None, None]);
    }

    #[test]
    fn no_found_trace_runs_across_it() {
        assert_eq!(since(499, &[(300, 499, true), (500, 900, true)]), Some(500));
        assert_eq!(since(499, &[(700, 720, true), (605, 650, true), (400, 600, true)]), Some(660));
        assert_eq!(since(499, &[(600, 750, true), (700, 720, false)]), Some(760));
    }

    #[test]
    fn a_trace_that_runs_through_all_of_it_does_not_hold_the_search_back() {
        assert_eq!(since(499, &[(400, 2000, true)]), Some(500));
    }

    #[test]
    fn beside_such_a_trace_no_short_one_repeats() {
        assert_eq!(since(499, &[(400, 2000, true), (495, 505, true)]), Some(510));
        assert_eq!(since(499, &[(495, 705, true), (700, 2000, true)]), Some(710));
    }
}
