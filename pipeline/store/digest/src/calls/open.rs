//! The open traces of hours: those in which a span that starts far from a period can change what it has counted.
//! Later spans are compared with them by trace id. Does not own: which traces are open (`tally`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan};
use vivace_model::nanos;
use vivace_model::time_units::HOUR;

use super::far_traces::LONG_TRACE;
use super::hour::Hour;
use super::period::{PERIODS_PER_HOUR, Period};
use crate::trace_ids;

/// An hour keeps this many open traces. It has more if, for example, the roots of traces are never sent.
const KEPT_MAX: usize = 4096;
/// The trace ids of this many row groups are read at once.
const CONCURRENT_READS_MAX: usize = 4;
/// An entry of a page has a bit for each period in which its trace is open, and these for its [`Reach`].
const HOUR_BIT: u64 = 1 << PERIODS_PER_HOUR;
const COUNT_BIT: u64 = 2 * HOUR_BIT;
/// The key lies above these.
const KEY_BITS: u64 = !(2 * COUNT_BIT - 1);

/// The longest time in which a trace is open.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reach {
    Period,
    /// The part of its hour that was counted so far.
    Count,
    Hour,
}

/// The leading bits of the hash of a trace id. A collision only makes a period stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceKey(u64);

impl TraceKey {
    /// The key of a trace id.
    #[must_use]
    pub fn of(id: &[u8; 16]) -> Self {
        Self(trace_ids::hash(id) & KEY_BITS)
    }
}

/// The open traces of several hours.
#[derive(Debug)]
pub struct OpenTraces {
    /// Each trace with a period in which it is open, ascending.
    entries: Vec<(TraceKey, Period)>,
}

impl OpenTraces {
    /// Decodes pages, each given with its hour since 1970.
    pub fn new(pages: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let mut entries = Vec::new();
        for (hour, page) in pages {
            for (key, bits) in entries_of(&page) {
                let periods = Period::all_of(hour).filter(|period| bits & bit_of(*period) != 0);
                entries.extend(periods.map(|period| (key, period)));
            }
        }

        entries.sort();
        Self { entries }
    }

    /// Whether a page of this size may lack some open traces.
    #[must_use]
    pub const fn is_sample(page_bytes: u64) -> bool {
        page_bytes >= (KEPT_MAX * size_of::<TraceKey>()) as u64
    }

    /// The periods in which a trace is open.
    pub fn periods_of(&self, trace: TraceKey) -> impl Iterator<Item = Period> {
        let first = self.entries.partition_point(|(key, _)| *key < trace);
        let of_trace = self.entries[first..].iter().take_while(move |(key, _)| *key == trace);
        of_trace.map(|(_, period)| *period)
    }

    /// The periods in which any trace of a block is open.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub async fn periods_in(&self, scan: &BlockScan) -> Result<BTreeSet<Period>, BlockError> {
        let reads: Vec<_> = (0..scan.row_groups()).map(|group| scan.runs(group)).collect();
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS_MAX).boxed();

        let mut periods = BTreeSet::new();
        while let Some(runs) = reads.try_next().await? {
            for id in runs.ids() {
                periods.extend(self.periods_of(TraceKey::of(id)));
            }
        }
        Ok(periods)
    }
}

/// Collects the open traces of one hour. If there are too many, it first drops those that reach only beyond their
/// periods, and not beyond the counted time. Of the others it keeps those with the smallest keys as a sample, which
/// still shows that a consumer catches up.
#[derive(Debug)]
pub(super) struct OpenTracesBuilder {
    /// The bits of each trace.
    traces: BTreeMap<TraceKey, u64>,
    /// A trace that was open at the end of a count may still be if it has one of these periods.
    recent_bits: u64,
    /// Whether it has dropped the others.
    is_reduced: bool,
}

impl OpenTracesBuilder {
    /// Goes on with the traces of a page, which may be empty. The hour will be counted until `counted_end`, in Unix
    /// nanoseconds.
    pub(super) fn new(hour: &Hour, page: &[u8], counted_end: u64) -> Self {
        let is_whole_hour = counted_end / HOUR > hour.number;
        let is_recent = |period: &Period| {
            !is_whole_hour && period.time().end > counted_end.saturating_sub(nanos(LONG_TRACE))
        };
        let recent_bits: u64 = Period::all_of(hour.number).filter(is_recent).map(bit_of).sum();

        let mut builder = Self { traces: entries_of(page).collect(), recent_bits, is_reduced: false };
        // A sample has to stay full: only that shows it to be one.
        if OpenTraces::is_sample(page.len() as u64) {
            builder.is_reduced = true;
        } else if hour.is_stale_as_whole {
            builder.reduce();
        }
        builder
    }

    /// Adds a trace that is open in these periods.
    pub(super) fn add(&mut self, id: &[u8; 16], periods: &[Period], reach: Reach) {
        let reach_bit = match reach {
            Reach::Period => 0,
            Reach::Count => COUNT_BIT,
            Reach::Hour => HOUR_BIT,
        };
        let bits = periods.iter().fold(reach_bit, |bits, period| bits | bit_of(*period));
        if self.is_reduced && !reaches_beyond_count(bits, self.recent_bits) {
            return;
        }

        *self.traces.entry(TraceKey::of(id)).or_default() |= bits;
        if self.traces.len() >= KEPT_MAX && !self.is_reduced {
            self.reduce();
        }
        if self.traces.len() > KEPT_MAX {
            self.traces.pop_last();
        }
    }

    fn reduce(&mut self) {
        self.traces.retain(|_, bits| reaches_beyond_count(*bits, self.recent_bits));
        self.is_reduced = true;
    }

    /// Whether it lacks traces that reach beyond their periods.
    pub(super) const fn is_reduced(&self) -> bool {
        self.is_reduced
    }

    /// The page that [`OpenTraces::new`] decodes.
    pub(super) fn encode(&self) -> Bytes {
        self.traces.iter().flat_map(|(key, bits)| (key.0 | bits).to_be_bytes()).collect()
    }
}

const fn reaches_beyond_count(bits: u64, recent_bits: u64) -> bool {
    bits & HOUR_BIT != 0 || (bits & COUNT_BIT != 0 && bits & recent_bits != 0)
}

/// The traces of a page, with their bits.
fn entries_of(page: &[u8]) -> impl Iterator<Item = (TraceKey, u64)> {
    let (entries, _) = page.as_chunks();
    let entries = entries.iter().copied().map(u64::from_be_bytes);
    entries.map(|entry| (TraceKey(entry & KEY_BITS), entry & !KEY_BITS))
}

const fn bit_of(period: Period) -> u64 {
    1 << period.position_in_hour()
}

#[cfg(test)]
mod tests {
    use vivace_model::time_units::MINUTE;

    use super::*;

    fn id(number: u128) -> [u8; 16] {
        number.to_be_bytes()
    }

    #[test]
    fn of_too_many_traces_those_stay_that_may_reach_beyond_the_counted_time() {
        let period = |minute: u64| [Period::at(minute * MINUTE)];
        let is_listed = |builder: &OpenTracesBuilder, number: u128| {
            OpenTraces::new([(0, builder.encode())]).periods_of(TraceKey::of(&id(number))).count() == 1
        };

        let mut hour = Hour::default();
        let mut first_part = OpenTracesBuilder::new(&hour, &[], 30 * MINUTE);
        first_part.add(&id(0), &period(0), Reach::Hour);
        first_part.add(&id(1), &period(20), Reach::Count);
        for number in 2..9000 {
            first_part.add(&id(number), &period(20), Reach::Period);
        }
        assert_eq!([0, 1, 2, 8999].map(|number| is_listed(&first_part, number)), [true, true, false, false]);

        hour.is_stale_as_whole = first_part.is_reduced();
        let whole = OpenTracesBuilder::new(&hour, &first_part.encode(), HOUR);
        assert_eq!([0, 1].map(|number| is_listed(&whole, number)), [true, false]);
        assert!(whole.is_reduced());
    }
}
