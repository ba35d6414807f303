//! Adds up one measure of some spans, by slot and interval.

use vivace_proto::internal::PartialSeries;

use super::interval_table::{Fold, IntervalTable};
use super::partial;
use super::sketch_table::SketchTable;
use super::weights::RowWeights;

/// Maximum number of cells of a measure: 128 MiB, or twice that with values.
const CELLS_MAX: usize = 1 << 24;

/// Counts, combined values or sketches.
#[derive(Debug)]
pub(super) struct Accumulator {
    pub(super) table: IntervalTable,
    /// Quantile sketches, which replace the table.
    pub(super) sketches: Option<SketchTable>,
}

/// Some rows of a batch that count. The other lists have an item for each.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk<'a> {
    pub(super) rows: &'a [u32],
    pub(super) slots: &'a [u32],
    pub(super) intervals: &'a [u32],
    /// Empty if spans are only counted.
    pub(super) values: &'a [f64],
    /// The interval of all rows, if they share one.
    pub(super) interval: Option<u32>,
    /// None if each row counts once.
    pub(super) weights: Option<&'a RowWeights>,
}

impl Accumulator {
    pub(super) fn new(fold: Fold, intervals: u32) -> Self {
        Self { table: IntervalTable::new(fold, intervals, CELLS_MAX), sketches: None }
    }

    pub(super) fn add(&mut self, chunk: Chunk<'_>) {
        let Chunk { rows, slots, intervals, values, interval, weights } = chunk;
        let Self { table, sketches } = self;

        match (sketches, weights) {
            (Some(sketches), Some(weights)) => {
                sketches.count(slots, intervals, values, weights.counts_of(rows))
            }
            (Some(sketches), None) => match interval {
                Some(interval) => sketches.count_in_interval(slots, interval, values),
                None => sketches.count(slots, intervals, values, std::iter::repeat(1)),
            },
            (None, Some(weights)) => {
                table.weigh(slots, intervals, values, weights.counts_of(rows), weights.unit)
            }
            (None, None) if table.has_values() => table.fold(slots, intervals, values),
            (None, None) => table.count(slots, intervals),
        }
    }

    /// Estimated bytes of memory; `usize::MAX` if something was left out for lack of memory.
    pub(super) fn bytes(&self) -> usize {
        self.sketches.as_ref().map_or(self.table.bytes(), SketchTable::bytes)
    }

    /// Whether something was left out.
    pub(super) fn is_full(&self) -> bool {
        self.sketches.as_ref().map_or(self.table.full, |sketches| sketches.full)
    }

    /// The slots that have anything, ascending, each with its series. These have no labels.
    pub(super) fn into_series(self) -> impl Iterator<Item = (u32, PartialSeries)> {
        let Self { table, sketches } = self;
        let counted =
            (0..table.slots()).filter_map(move |slot| Some((slot, partial(0, Vec::new(), &table, slot)?)));
        counted.chain(sketches.into_iter().flat_map(SketchTable::finish))
    }
}
