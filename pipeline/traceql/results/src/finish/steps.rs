//! Adds up the steps of one series from several jobs.
//! Owns: keeping only steps with data, in order. A query with many groups has few steps in each series.

use vivace_proto::internal::Moments;

use crate::collect::series::interval_table::Fold;

/// Counts and combined values by interval, or by a part of one, ascending.
#[derive(Clone, Debug, Default)]
pub(super) struct Steps<K = u32> {
    intervals: Vec<K>,
    counts: Vec<u64>,
    /// Empty if spans are only counted.
    values: Vec<f64>,
    /// Empty unless some steps come from a sample.
    moments: Vec<Moments>,
}

impl<K: Copy + Default + Ord> Steps<K> {
    /// Exact counts of ascending intervals.
    pub(super) fn of_counts(steps: impl Iterator<Item = (K, u64)>) -> Self {
        let (intervals, counts) = steps.unzip();
        Self { intervals, counts, ..Self::default() }
    }

    /// Bytes of memory.
    pub(super) const fn bytes(&self) -> usize {
        self.intervals.capacity() * size_of::<K>()
            + self.counts.capacity() * size_of::<u64>()
            + self.values.capacity() * size_of::<f64>()
            + self.moments.capacity() * size_of::<Moments>()
    }

    /// Adds counts and values of ascending intervals. `values` is ignored if spans are only counted.
    fn add(&mut self, intervals: &[K], counts: &[u64], values: &[f64], fold: Fold) {
        let new = self.make_room(intervals, fold);
        let (mut from, mut to, mut more) =
            (self.intervals.len() - new, self.intervals.len(), intervals.len());
        // Merge from the end, so that each step moves at most once. Steps that remain are already in place.
        while more > 0 {
            let interval = intervals[more - 1];
            let old = from.checked_sub(1).map(|last| self.intervals[last]);
            to -= 1;
            if let Some(old) = old.filter(|old| *old >= interval) {
                from -= 1;
                self.intervals[to] = old;
                self.counts[to] = self.counts[from];
                if fold != Fold::Count {
                    self.values[to] = self.values[from];
                }
                if old > interval {
                    continue;
                }
            } else {
                self.intervals[to] = interval;
                self.counts[to] = 0;
                if fold != Fold::Count {
                    self.values[to] = fold.start();
                }
            }
            more -= 1;
            self.counts[to] = self.counts[to].saturating_add(counts[more]);
            if fold != Fold::Count {
                fold.fold(&mut self.values[to], values[more]);
            }
        }
    }

    /// As [`Self::add`], for a part that may have moments, one for each interval. An exact part has none.
    pub(super) fn add_with_moments(
        &mut self,
        intervals: &[K],
        counts: &[u64],
        values: &[f64],
        moments: &[Moments],
        fold: Fold,
    ) {
        if !moments.is_empty() || !self.moments.is_empty() {
            self.merge_moments(intervals, moments);
        }
        self.add(intervals, counts, values, fold);
    }

    /// Gives the moments the order that the steps will have once these intervals are added.
    fn merge_moments(&mut self, intervals: &[K], moments: &[Moments]) {
        self.moments.resize(self.intervals.len(), Moments::default());

        // A job covers a short time, so most steps come before its first, and stay where they are.
        let start = intervals.first().map_or(0, |first| self.intervals.partition_point(|old| old < first));
        let mut known = self.intervals[start..].iter().zip(self.moments.split_off(start)).peekable();

        for (item, interval) in intervals.iter().enumerate() {
            while let Some((_, earlier)) = known.next_if(|(old, _)| *old < interval) {
                self.moments.push(earlier);
            }

            let mut sum = known.next_if(|(old, _)| *old == interval).map(|(_, old)| old).unwrap_or_default();
            sum += moments.get(item).copied().unwrap_or_default();
            self.moments.push(sum);
        }
        self.moments.extend(known.map(|(_, later)| later));
    }

    /// Makes room for intervals that are not here yet. Returns their number.
    fn make_room(&mut self, intervals: &[K], fold: Fold) -> usize {
        let start = intervals.first().map_or(0, |first| self.intervals.partition_point(|old| old < first));
        let mut known = self.intervals[start..].iter().peekable();
        let missing = |interval: &&K| {
            while known.next_if(|old| old < interval).is_some() {}
            known.next_if(|old| old == interval).is_none()
        };
        let new = intervals.iter().filter(missing).count();
        if self.intervals.is_empty() {
            // With many groups, most of them are in a single job.
            self.intervals.reserve_exact(new);
            self.counts.reserve_exact(new);
            self.values.reserve_exact(if fold == Fold::Count { 0 } else { new });
        }
        let len = self.intervals.len() + new;
        self.intervals.resize(len, K::default());
        self.counts.resize(len, 0);
        if fold != Fold::Count {
            self.values.resize(len, fold.start());
        }
        new
    }

    /// Intervals with their count and, if there is one, their combined value.
    pub(super) fn iter(&self) -> impl Iterator<Item = (K, u64, Option<f64>)> {
        let steps = self.intervals.iter().zip(&self.counts).enumerate();
        let steps = steps.filter(|(_, (_, count))| **count > 0);
        steps.map(|(at, (interval, count))| (*interval, *count, self.values.get(at).copied()))
    }

    /// The moments of each step of [`Self::iter`].
    pub(super) fn moments(&self) -> impl Iterator<Item = Moments> {
        let steps = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
        steps.map(|(at, _)| self.moments.get(at).copied().unwrap_or_default())
    }

    /// Intervals, and their counts.
    pub(super) fn counts(&self) -> (&[K], &[u64]) {
        (&self.intervals, &self.counts)
    }

    /// Count of all intervals.
    pub(super) fn total(&self) -> u64 {
        self.counts.iter().copied().fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(steps: &Steps) -> Vec<(u32, u64, Option<f64>)> {
        steps.iter().collect()
    }

    #[test]
    fn steps_add_up_in_whatever_order_they_come() {
        let parts: [&[u32]; 4] = [&[10, 11, 12], &[1, 11, 20], &[0, 1, 2], &[10, 12, 19, 21]];
        let orders = [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1]];
        let expected = [(0, 1), (1, 2), (2, 1), (10, 2), (11, 2), (12, 2), (19, 1), (20, 1), (21, 1)];
        for order in orders {
            let mut steps = Steps::default();
            for part in order {
                let intervals = parts[part];
                let values: Vec<f64> = intervals.iter().map(|interval| f64::from(*interval)).collect();
                steps.add(intervals, &vec![1; intervals.len()], &values, Fold::Sum);
            }
            let found: Vec<_> = steps.iter().map(|(interval, count, _)| (interval, count)).collect();
            assert_eq!(found, expected);
            assert!(
                steps.iter().all(|(interval, count, sum)| sum == Some((u64::from(interval) * count) as f64))
            );
            assert_eq!(steps.total(), 13);
        }
    }

    #[test]
    fn moments_stay_with_their_steps_among_exact_parts() {
        let parts: [(&[u32], bool); 4] =
            [(&[5, 9], false), (&[1, 5, 7], true), (&[0, 6, 7, 10], false), (&[7, 9], true)];
        let moments = Moments { count_variance: 2.0, ..Moments::default() };

        let mut steps = Steps::default();
        for (intervals, is_sampled) in parts {
            let moments = vec![moments; if is_sampled { intervals.len() } else { 0 }];
            steps.add_with_moments(intervals, &vec![1; intervals.len()], &[], &moments, Fold::Count);
        }

        let variances = steps.iter().zip(steps.moments());
        let variances: Vec<_> =
            variances.map(|((interval, ..), moments)| (interval, moments.count_variance)).collect();
        assert_eq!(variances, [(0, 0.0), (1, 2.0), (5, 2.0), (6, 0.0), (7, 4.0), (9, 2.0), (10, 0.0)]);
    }

    #[test]
    fn only_steps_that_have_anything_are_kept() {
        let mut steps = Steps::default();
        steps.add(&[0, 9_999], &[1, 1], &[], Fold::Count);
        assert_eq!(steps.bytes(), 2 * (4 + 8));
        assert_eq!(all(&steps), [(0, 1, None), (9_999, 1, None)]);
        steps.add(&[5], &[2], &[], Fold::Count);
        assert_eq!(all(&steps), [(0, 1, None), (5, 2, None), (9_999, 1, None)]);
    }

    #[test]
    fn folded_values_begin_where_folding_does() {
        let mut steps = Steps::default();
        steps.add(&[3], &[1], &[-7.0], Fold::Max);
        steps.add(&[2, 3, 4], &[1, 1, 0], &[-9.0, -8.0, -1.0], Fold::Max);
        assert_eq!(all(&steps), [(2, 1, Some(-9.0)), (3, 2, Some(-7.0))]);
    }
}
