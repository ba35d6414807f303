//! Chooses exemplars.
//! Owns: a choice that is distributed over the time of the query and does not depend on how the query was split into
//! jobs: for each stretch of intervals, the spans whose start times have the least hashes.

use vivace_proto::internal::Exemplar;
use vivace_traceql_evaluation::{COMMON_TRACES, EXEMPLAR_PER_SERIES, EvalError};

use crate::Batch;

/// Maximum number of exemplars of a stretch of intervals.
const STRETCH_MAX: usize = 2;

/// Divides the intervals into stretches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stretches {
    /// Stretches per interval, times 2^32, to avoid a division per span.
    per_interval: u64,
    each_max: usize,
}

/// Exemplars of one metrics pipeline.
#[derive(Clone, Debug)]
pub(crate) struct Exemplars {
    stretches: Stretches,
    /// Whether each series takes the place of a stretch.
    per_series: bool,
    /// Whether another job gives the exemplars of common matches.
    pub(super) rare_only: bool,
    kept: Vec<Vec<RankedExemplar>>,
    /// For each stretch: only ranks below this can be accepted.
    limits: Vec<u64>,
}

/// An exemplar and its series or slot.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RankedExemplar {
    rank: u64,
    pub(crate) slot: u32,
    pub(crate) interval: u32,
    pub(crate) exemplar: Exemplar,
    /// The row of the span in its filter batch, until its ids are known.
    pub(super) row_without_id: Option<u32>,
    /// The caller's number of that batch; none while it is the last one.
    pub(super) batch: Option<usize>,
}

impl Exemplars {
    pub(crate) fn new(intervals: u32, exemplars_max: usize) -> Self {
        let per_series = exemplars_max == EXEMPLAR_PER_SERIES as usize;
        let exemplars_max = if per_series { 1 } else { exemplars_max };
        let each_max = exemplars_max.min(STRETCH_MAX);
        let count = exemplars_max.checked_div(each_max).unwrap_or(0).min(intervals.max(1) as usize);
        let per_interval = ((count as u64) << 32) / u64::from(intervals.max(1));
        let stretches = Stretches { per_interval, each_max };
        Self {
            stretches,
            per_series,
            rare_only: false,
            kept: vec![Vec::new(); count],
            limits: vec![u64::MAX; count],
        }
    }

    /// Estimated bytes of memory that grow with the number of series: two exemplars each, and their ids and lists.
    pub(crate) const fn bytes(&self) -> usize {
        if self.per_series { self.kept.len() * 3 * size_of::<RankedExemplar>() } else { 0 }
    }

    /// Whether exemplars are switched off.
    pub(crate) const fn is_off(&self) -> bool {
        self.kept.is_empty()
    }

    /// Whether the batch of these counted rows gives no exemplars. Rows are sorted by trace and start, so one that
    /// starts before its predecessor begins another trace.
    pub(super) fn skips(&self, starts: &[i64], rows: &[u32]) -> bool {
        let mut traces = rows.windows(2).filter(|pair| starts[pair[1] as usize] < starts[pair[0] as usize]);
        self.rare_only && traces.nth(COMMON_TRACES - 2).is_some()
    }

    /// Whether a span may be accepted.
    #[inline]
    pub(crate) fn may_accept(&self, interval: u32, time: u64) -> bool {
        rank_of(time) < self.limits[self.stretches.of(interval)]
    }

    /// The position of the first of these rows that may be accepted. `starts` are those of all rows of the batch.
    // Few are, and on its own the loop stays in registers.
    #[inline(never)]
    pub(crate) fn next_candidate(
        &self,
        starts: &[i64],
        rows: &[u32],
        intervals: &[u32],
        slots: &[u32],
    ) -> Option<usize> {
        if self.is_off() {
            return None;
        }
        if self.per_series {
            let limit = |slot: &u32| self.limits.get(*slot as usize).copied().unwrap_or(u64::MAX);
            let mut spans = rows.iter().zip(slots);
            return spans
                .position(|(row, slot)| rank_of(starts[*row as usize].cast_unsigned()) < limit(slot));
        }
        let mut spans = rows.iter().zip(intervals);
        spans.position(|(row, interval)| self.may_accept(*interval, starts[*row as usize].cast_unsigned()))
    }

    /// Accepts an exemplar if it ranks before one that is there.
    pub(crate) fn offer(&mut self, slot: u32, interval: u32, exemplar: Exemplar) {
        self.insert(slot, interval, exemplar, None);
    }

    /// Offers a span of a batch, with the value that was measured.
    pub(crate) fn offer_span(
        &mut self,
        slot: u32,
        interval: u32,
        batch: &Batch<'_>,
        row: usize,
        value: f64,
    ) -> Result<(), EvalError> {
        let (trace_id, span_id) = (batch.trace_id(row), batch.span_id(row)?);
        let exemplar = Exemplar {
            trace_id: trace_id.unwrap_or_default().to_vec(),
            span_id: span_id.unwrap_or_default().to_vec(),
            time: batch.starts()?[row].cast_unsigned(),
            value,
        };
        self.insert(slot, interval, exemplar, trace_id.and(span_id).is_none().then(|| batch.filter_row(row)));
        Ok(())
    }

    fn insert(&mut self, slot: u32, interval: u32, exemplar: Exemplar, row_without_id: Option<u32>) {
        if self.is_off() {
            return;
        }
        let stretch = if self.per_series { slot as usize } else { self.stretches.of(interval) };
        if stretch >= self.kept.len() {
            self.kept.resize_with(stretch + 1, || Vec::with_capacity(STRETCH_MAX));
            self.limits.resize(stretch + 1, u64::MAX);
        }
        let kept = &mut self.kept[stretch];
        let offered = RankedExemplar {
            rank: rank_of(exemplar.time),
            slot,
            interval,
            exemplar,
            row_without_id,
            batch: None,
        };
        let at = kept.partition_point(|other| other.order() < offered.order());
        if at >= self.stretches.each_max {
            return;
        }
        kept.insert(at, offered);
        kept.truncate(self.stretches.each_max);
        if kept.len() == self.stretches.each_max {
            // Ids decide between equal ranks, so accept one more than the last rank.
            self.limits[stretch] = kept.last().map_or(u64::MAX, |last| last.rank.saturating_add(1));
        }
    }

    /// All exemplars, to give them their ids.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut RankedExemplar> {
        self.kept.iter_mut().flatten()
    }

    /// All exemplars, ordered by time.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &RankedExemplar> {
        self.kept.iter().flatten()
    }
}

impl RankedExemplar {
    fn order(&self) -> (u64, &[u8], &[u8], u64) {
        (self.rank, &self.exemplar.trace_id, &self.exemplar.span_id, self.exemplar.value.to_bits())
    }
}

impl Stretches {
    const fn of(&self, interval: u32) -> usize {
        ((interval as u64 * self.per_interval) >> 32) as usize
    }
}

/// A hash whose high bits depend on all bits of the time. Start times are nanoseconds, so few are equal.
pub(crate) const fn rank_of(time: u64) -> u64 {
    time.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn exemplar(time: u64) -> Exemplar {
        Exemplar { trace_id: time.to_be_bytes().to_vec(), span_id: Vec::new(), time, value: 0.0 }
    }

    #[test]
    fn they_are_bounded_and_spread() {
        for (intervals, exemplars_max, expected) in
            [(240, 100, 100), (10, 100, 20), (7, 1, 1), (5, 0, 0), (3, 3, 2)]
        {
            let mut exemplars = Exemplars::new(intervals, exemplars_max);
            for time in 0..10_000 {
                exemplars.offer(0, time % intervals, exemplar(u64::from(time)));
            }
            assert_eq!(exemplars.iter().count(), expected, "{intervals} {exemplars_max}");
        }
    }

    proptest! {
        #[test]
        fn jobs_do_not_matter(times in proptest::collection::vec((0u64..1000, 0usize..3), 0..200)) {
            let new = || Exemplars::new(20, 14);
            let mut single_job = new();
            let mut jobs = [new(), new(), new()];
            for (time, job) in times {
                single_job.offer(0, time as u32 / 50, exemplar(time));
                if jobs[job].may_accept(time as u32 / 50, time) {
                    jobs[job].offer(0, time as u32 / 50, exemplar(time));
                }
            }
            let mut merged = new();
            for kept in jobs.iter().flat_map(Exemplars::iter) {
                merged.offer(kept.slot, kept.interval, kept.exemplar.clone());
            }
            prop_assert!(merged.iter().eq(single_job.iter()));
        }
    }
}
