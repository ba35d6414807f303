//! Rollups: the count and the durations of spans, pre-aggregated by some dimensions and by period.
//!
//! ```text
//! spans ─► fingerprints ─► builder ─► Rollup ─► merge: longer periods ─► collector ─► series or tables
//!    └─► encoding: new tuples ─┘        └─ limit: rare values become unknown └─ filter, pipeline, output
//! ```
//!
//! Does not own: the choice of dimensions and periods, and storing rollups (vivace-rollups).
//! Guarantee: the series of a period are those of its spans, or the collector says that it cannot know them.

mod bins;
mod builder;
mod collector;
mod cuts;
mod encoding;
mod filter;
mod fingerprints;
mod limit;
mod merge;
mod output;
mod pipeline;
mod sketch_sum;
mod split_keys;
mod tuples;
mod value;

use std::ops::Range;

pub use self::builder::{RollupBuilder, RowTuples};
pub use self::collector::RollupCollector;
pub use self::cuts::Cuts;
pub use self::fingerprints::fingerprints;
pub use self::split_keys::with_split_keys;
pub use self::tuples::{Column, Tuples};
pub use self::value::TupleValue;

/// Some spans, by tuple and period.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rollup {
    /// The combinations of values that occur.
    pub tuples: Tuples,
    /// The length of a period in nanoseconds; at least 15 seconds.
    pub period: u64,
    /// Sorted by tuple and period.
    pub cells: Vec<Cell>,
    /// One for each cell; empty if the rollup only counts.
    pub durations: Vec<Durations>,
    /// The encoded sketches of the durations, in their order.
    pub sketches: Vec<u8>,
    /// A few of the spans.
    pub exemplars: Vec<TupleExemplar>,
}

/// What a rollup keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The length of a period in nanoseconds.
    pub period: u64,
    /// With more tuples, or too large a share of them in one service, rare values become unknown.
    pub tuples_max: usize,
}

/// How much is needed of a cell. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// The number of spans.
    Counts,
    /// The sums and bounds of their durations.
    Durations,
    /// The sketches of their durations.
    Sketches,
}

/// The spans of one tuple and period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// An index in [`Rollup::tuples`].
    pub tuple: u32,
    /// The number of the period since 1970.
    pub period: u32,
    /// The number of spans.
    pub count: u64,
}

/// The durations of the spans of a cell, in nanoseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct Durations {
    /// Their sum.
    pub sum: f64,
    /// The sum of their self times.
    pub self_sum: f64,
    /// The shortest.
    pub min: i64,
    /// The longest.
    pub max: i64,
    /// Its bytes in [`Rollup::sketches`]. It is empty unless the cell [has a sketch](Cell::has_sketch).
    pub sketch: Range<u32>,
}

/// A span as an example of its tuple.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TupleExemplar {
    /// An index in [`Rollup::tuples`].
    pub tuple: u32,
    /// The id of its trace.
    pub trace_id: [u8; 16],
    /// Its id.
    pub span_id: [u8; 8],
    /// Unix nanoseconds.
    pub start: u64,
    /// Nanoseconds.
    pub duration: i64,
}

impl Rollup {
    /// The time of the period with this number.
    #[must_use]
    pub const fn time_of(&self, period: u32) -> Range<u64> {
        let start = self.period.saturating_mul(period as u64);
        start..start.saturating_add(self.period)
    }

    /// The number of its spans.
    #[must_use]
    pub fn spans(&self) -> u64 {
        self.cells.iter().map(|cell| cell.count).sum()
    }

    /// The number of the period that contains a time.
    #[must_use]
    pub const fn period_at(&self, time: u64) -> u32 {
        (time / self.period) as u32
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.tuples.bytes()
            + self.cells.capacity() * size_of::<Cell>()
            + self.durations.capacity() * size_of::<Durations>()
            + self.sketches.capacity()
            + self.exemplars.capacity() * size_of::<TupleExemplar>()
    }

    /// The encoded sketch of one of its cells.
    fn sketch(&self, durations: &Durations) -> &[u8] {
        &self.sketches[durations.sketch.start as usize..durations.sketch.end as usize]
    }
}

impl Cell {
    /// One or two spans need no sketch: their durations are the shortest and the longest.
    #[must_use]
    pub const fn has_sketch(&self) -> bool {
        self.count > 2
    }
}

impl Durations {
    /// Those of no span.
    const NONE: Self = Self { sum: 0.0, self_sum: 0.0, min: i64::MAX, max: i64::MIN, sketch: 0..0 };

    const fn of_span(duration: i64, self_time: i64) -> Self {
        Self { sum: duration as f64, self_sum: self_time as f64, min: duration, max: duration, sketch: 0..0 }
    }

    /// Adds the sums and the bounds of further spans.
    #[inline]
    fn include(&mut self, other: &Self) {
        self.sum += other.sum;
        self.self_sum += other.self_sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }
}
