//! Rollups: the count and the durations of spans, by a few dimensions and by period.
//!
//! ```text
//! spans ─► grouping ─► Rollup ─► merge: longer periods, fewer dimensions ─► collector ─► series, and gaps
//! ```
//!
//! A period is from a minute to an hour long. No rollup has spans of two hours.
//! Does not own: the choice of dimensions and periods, and storing rollups (vivace-digest).
//! Guarantee: the series of a rollup, together with those of the spans in its gaps, are the series of all its spans.

mod bins;
mod collector;
mod cuts;
mod grouping;
mod merge;
mod pipeline;

use std::ops::Range;
use std::sync::Arc;

pub use self::collector::RollupCollector;
pub use self::cuts::Cuts;
pub use self::merge::Shape;
use crate::LabelKey;

/// A service keeps at most this many values of a dimension in a rollup.
const VALUES_MAX: usize = 2000;

/// The value of each dimension, the service first, and then the weight of a span in millionths. None is an unknown
/// value: a list, a long string, or one of too many.
pub type Tuple = Arc<[Option<LabelKey>]>;

/// The spans that started in one hour.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rollup {
    /// The combinations of values that occur.
    pub tuples: Vec<Tuple>,
    /// For each period that has spans, ascending: the shortest range that contains their starts, in Unix nanoseconds.
    pub periods: Vec<Range<u64>>,
    /// Sorted by tuple and period.
    pub cells: Vec<Cell>,
    /// The encoded sketches of the cells, in their order.
    pub sketches: Vec<u8>,
}

/// The spans of one tuple and period. Durations are nanoseconds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cell {
    /// An index in [`Rollup::tuples`].
    pub tuple: u32,
    /// An index in [`Rollup::periods`].
    pub period: u32,
    /// The number of spans.
    pub count: u64,
    /// The sum of their durations.
    pub sum: f64,
    /// The shortest duration.
    pub min: i64,
    /// The longest duration.
    pub max: i64,
    /// Its bytes in [`Rollup::sketches`]. It is empty for up to two spans, whose durations are `min` and `max`.
    pub sketch: Range<u32>,
    /// One of the spans.
    pub exemplar: Option<Box<CellExemplar>>,
}

/// A span as an example of its cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CellExemplar {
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
        self.periods.first().zip(self.periods.last()).map_or(0..0, |(first, last)| first.start..last.end)
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let values = self.tuples.iter().flat_map(|tuple| tuple.iter());
        let values = values.map(|value| size_of_val(value) + value.as_ref().map_or(0, LabelKey::bytes));
        let exemplars = self.cells.iter().filter(|cell| cell.exemplar.is_some()).count();
        values.sum::<usize>()
            + self.cells.capacity() * size_of::<Cell>()
            + exemplars * size_of::<CellExemplar>()
            + self.sketches.capacity()
    }
}
