//! Rollups: the count and the durations of spans, by some dimensions and by period.
//!
//! ```text
//! spans ─► grouping ─► Rollup ─► merge: longer periods, fewer dimensions ─► collector ─► series, and gaps
//!                                  └─ limit: rare values become unknown       └─ filter, pipeline
//! ```
//!
//! A period is from 15 seconds to an hour long. No rollup has spans of two hours.
//! Does not own: the choice of dimensions and periods, and storing rollups (vivace-digest).
//! Guarantee: the series of a rollup, together with those of the spans in its gaps, are the series of all its spans.

mod bins;
mod collector;
mod cuts;
mod filter;
mod gaps;
mod grouping;
mod limit;
mod merge;
mod pipeline;
mod sketch_sum;
mod tuples;
mod value;

use std::ops::Range;

pub use self::collector::{RollupCollector, Selection};
pub use self::cuts::Cuts;
pub use self::grouping::EncodedSpans;
pub use self::tuples::{Column, Tuples};
pub use self::value::TupleValue;

/// The spans that started in one hour.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rollup {
    /// The combinations of values that occur.
    pub tuples: Tuples,
    /// For each period that has spans, ascending: the shortest range that contains their starts, in Unix nanoseconds.
    pub periods: Vec<Range<u64>>,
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
    /// It keeps this many of the first dimensions.
    pub dimensions: usize,
    /// The length of a period in nanoseconds. It divides an hour.
    pub period: u64,
    /// Whether it keeps durations, or only counts.
    pub durations: bool,
}

/// The spans of one tuple and period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// An index in [`Rollup::tuples`].
    pub tuple: u32,
    /// An index in [`Rollup::periods`].
    pub period: u32,
    /// The number of spans.
    pub count: u64,
}

/// The durations of the spans of a cell, in nanoseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct Durations {
    /// Their sum.
    pub sum: f64,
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
    /// The shortest range that contains the starts of its spans.
    #[must_use]
    pub fn time(&self) -> Range<u64> {
        match (self.periods.first(), self.periods.last()) {
            (Some(first), Some(last)) => first.start..last.end,
            _ => 0..0,
        }
    }

    /// The number of its spans.
    #[must_use]
    pub fn spans(&self) -> u64 {
        self.cells.iter().map(|cell| cell.count).sum()
    }

    /// The index of the period in which one of its spans started.
    #[must_use]
    pub fn period_at(&self, start: u64) -> u32 {
        let earlier_periods = self.periods.partition_point(|period| period.end <= start);
        earlier_periods.min(self.periods.len().saturating_sub(1)) as u32
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.tuples.bytes()
            + self.periods.capacity() * size_of::<Range<u64>>()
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

impl Shape {
    /// Whether rollups of the other shape can be made from those of this one.
    #[must_use]
    pub const fn covers(self, other: Self) -> bool {
        self.dimensions >= other.dimensions
            && other.period.is_multiple_of(self.period)
            && (self.durations || !other.durations)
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
    const NONE: Self = Self { sum: 0.0, min: i64::MAX, max: i64::MIN, sketch: 0..0 };

    /// Adds the sum and the bounds of further spans.
    fn include(&mut self, sum: f64, min: i64, max: i64) {
        self.sum += sum;
        self.min = self.min.min(min);
        self.max = self.max.max(max);
    }
}
