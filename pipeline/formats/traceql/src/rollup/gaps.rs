//! Collects the times that rollups leave to a scan.
//! Owns: joining neighbouring gaps, so that they take one job.

use std::ops::Range;

use vivace_model::IndirectSort;

/// Gaps and counted periods, in any order. Times are Unix nanoseconds.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    gaps: Vec<Range<u64>>,
    /// The starts of the periods that were counted.
    counted_starts: Vec<u64>,
}

impl Gaps {
    pub(super) fn add_gap(&mut self, time: Range<u64>) {
        self.gaps.push(time);
    }

    pub(super) fn add_counted(&mut self, period: &Range<u64>) {
        self.counted_starts.push(period.start);
    }

    /// The gaps, ascending. Two are joined unless a period between them was counted: no span started there.
    pub(super) fn finish(mut self) -> Vec<Range<u64>> {
        self.gaps.indirect_sort_by_key(|gap| gap.start);
        self.counted_starts.sort_unstable();
        let counted_before = |time: u64| self.counted_starts.partition_point(|start| *start < time);

        let mut joined: Vec<Range<u64>> = Vec::new();
        for gap in &self.gaps {
            match joined.last_mut() {
                Some(last) if counted_before(last.start) == counted_before(gap.start) => {
                    last.end = last.end.max(gap.end);
                }
                _ => joined.push(gap.clone()),
            }
        }
        joined
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_counted_period_keeps_gaps_apart() {
        let mut gaps = Gaps::default();
        gaps.add_gap(70..80);
        gaps.add_counted(&(50..60));
        gaps.add_gap(10..20);
        gaps.add_gap(40..50);
        gaps.add_counted(&(80..90));
        gaps.add_gap(60..65);

        assert_eq!(gaps.finish(), [10..50, 60..80]);
    }
}
