//! The cells, exemplars and durations of a page. Each conversion from a stored form returns none if that is invalid.

use prost::Message;
use vivace_traceql_results::rollup::{Cell, Durations, Rollup, TupleExemplar, Tuples};

/// The bytes of a trace id and a span id.
const EXEMPLAR_ID_BYTES: usize = 16 + 8;
/// Stands for a sum that does not fit into an integer.
const LARGE_SUM: i64 = i64::MAX;

#[derive(Message)]
pub(super) struct StoredCells {
    #[prost(uint32, tag = "1")]
    first_period: u32,
    /// The number of periods from the first to the last.
    #[prost(uint32, tag = "2")]
    periods: u32,
    /// `tuple * periods + period - first_period` of each cell, as the difference to the one before.
    #[prost(uint64, repeated, tag = "3")]
    positions: Vec<u64>,
    /// The number of spans of each cell.
    #[prost(uint64, repeated, tag = "4")]
    counts: Vec<u64>,
    /// For each exemplar: its tuple, its start since the first period, and its duration.
    #[prost(uint64, repeated, tag = "5")]
    exemplars: Vec<u64>,
    /// For each exemplar: the ids of its trace and span.
    #[prost(bytes = "vec", tag = "6")]
    ids: Vec<u8>,
}

#[derive(Message)]
pub(super) struct StoredDurations {
    /// The minimum of each cell, and the distance to its maximum if it has several spans.
    #[prost(int64, repeated, tag = "1")]
    bounds: Vec<i64>,
    /// The sum of each cell that has a sketch. The bounds of another cell are all of its durations.
    #[prost(int64, repeated, tag = "2")]
    sums: Vec<i64>,
    /// The sum of each cell less that of its self times. It is 0 for spans without children.
    #[prost(int64, repeated, tag = "3")]
    waits: Vec<i64>,
    /// The value of each [`LARGE_SUM`], cell by cell.
    #[prost(double, repeated, tag = "4")]
    large_sums: Vec<f64>,
    /// The size of each sketch.
    #[prost(uint32, repeated, tag = "5")]
    sketch_bytes: Vec<u32>,
}

impl StoredCells {
    /// None if the rollup has no cells.
    pub(super) fn of(rollup: &Rollup) -> Option<Self> {
        let first_period = rollup.cells.iter().map(|cell| cell.period).min()?;
        let periods = rollup.cells.iter().map(|cell| cell.period - first_period + 1).max()?;
        let position_of =
            |cell: &Cell| u64::from(cell.tuple) * u64::from(periods) + u64::from(cell.period - first_period);

        let mut stored = Self {
            first_period,
            periods,
            positions: differences(rollup.cells.iter().map(position_of)),
            counts: rollup.cells.iter().map(|cell| cell.count).collect(),
            ..Self::default()
        };

        for exemplar in &rollup.exemplars {
            let delay = exemplar.start.wrapping_sub(rollup.time_of(first_period).start);
            stored.exemplars.extend([exemplar.tuple.into(), delay, exemplar.duration.cast_unsigned()]);
            stored.ids.extend_from_slice(&exemplar.trace_id);
            stored.ids.extend_from_slice(&exemplar.span_id);
        }
        Some(stored)
    }

    /// A rollup that only counts.
    pub(super) fn to_rollup(&self, tuples: Tuples, period: u64) -> Option<Rollup> {
        // Each tuple has a cell. That bounds their number, although constant columns take no bytes for them.
        if tuples.len() > self.counts.len() {
            return None;
        }

        let mut rollup =
            Rollup { cells: self.cells(tuples.len() as u64)?, tuples, period, ..Rollup::default() };
        rollup.exemplars = self.exemplars(&rollup)?;
        Some(rollup)
    }

    fn cells(&self, tuples: u64) -> Option<Vec<Cell>> {
        let periods = u64::from(self.periods);

        let mut cells = Vec::with_capacity(self.counts.len());
        for (position, &count) in running_sums(&self.positions).zip(&self.counts) {
            let tuple = position.checked_div(periods).filter(|tuple| *tuple < tuples)?;
            let period = self.first_period.checked_add((position % periods) as u32)?;
            cells.push(Cell { tuple: tuple as u32, period, count });
        }
        Some(cells)
    }

    fn exemplars(&self, rollup: &Rollup) -> Option<Vec<TupleExemplar>> {
        let (numbers, _) = self.exemplars.as_chunks();
        let (all_ids, _) = self.ids.as_chunks::<EXEMPLAR_ID_BYTES>();

        let mut exemplars = Vec::with_capacity(numbers.len());
        for (&[tuple, delay, duration], ids) in numbers.iter().zip(all_ids) {
            exemplars.push(TupleExemplar {
                tuple: (tuple < rollup.tuples.len() as u64).then_some(tuple as u32)?,
                trace_id: *ids.first_chunk()?,
                span_id: *ids.last_chunk()?,
                start: rollup.time_of(self.first_period).start.wrapping_add(delay),
                duration: duration.cast_signed(),
            });
        }
        Some(exemplars)
    }
}

impl StoredDurations {
    pub(super) fn of(rollup: &Rollup) -> Self {
        let mut stored = Self::default();
        for (cell, durations) in rollup.cells.iter().zip(&rollup.durations) {
            stored.bounds.push(durations.min);
            if cell.count > 1 {
                stored.bounds.push(durations.max.wrapping_sub(durations.min));
            }
            if cell.has_sketch() {
                stored.sums.push(to_integer(durations.sum, &mut stored.large_sums));
                stored.sketch_bytes.push(durations.sketch.len() as u32);
            }
            stored.waits.push(to_integer(durations.sum - durations.self_sum, &mut stored.large_sums));
        }
        stored
    }

    pub(super) fn to_durations(&self, cells: &[Cell]) -> Option<Vec<Durations>> {
        let mut bounds = self.bounds.iter().copied();
        let mut sums = self.sums.iter().copied();
        let mut waits = self.waits.iter().copied();
        let mut large_sums = self.large_sums.iter().copied();
        let mut sketch_sizes = self.sketch_bytes.iter().copied();

        let mut all = Vec::with_capacity(cells.len());
        let mut sketch_start = 0_u32;
        for cell in cells {
            let min = bounds.next()?;
            let max = if cell.count > 1 { min.wrapping_add(bounds.next()?) } else { min };
            let (sum, sketch_bytes) = match cell.count {
                _ if cell.has_sketch() => (to_sum(sums.next()?, &mut large_sums)?, sketch_sizes.next()?),
                2 => (min as f64 + max as f64, 0),
                _ => (min as f64, 0),
            };
            let self_sum = sum - to_sum(waits.next()?, &mut large_sums)?;

            let sketch = sketch_start..sketch_start.checked_add(sketch_bytes)?;
            sketch_start = sketch.end;
            all.push(Durations { sum, self_sum, min, max, sketch });
        }
        Some(all)
    }
}

/// A sum of nanoseconds is whole, so a varint has it exactly, and in fewer bytes.
fn to_integer(sum: f64, large_sums: &mut Vec<f64>) -> i64 {
    if sum.abs() < LARGE_SUM as f64 {
        return sum as i64;
    }
    large_sums.push(sum);
    LARGE_SUM
}

/// The inverse of [`to_integer`].
fn to_sum(integer: i64, large_sums: &mut impl Iterator<Item = f64>) -> Option<f64> {
    if integer == LARGE_SUM { large_sums.next() } else { Some(integer as f64) }
}

/// Each number as the difference to the one before. Small numbers take fewer bytes.
pub(crate) fn differences(ascending: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut differences = Vec::new();
    let mut previous = 0;
    for number in ascending {
        differences.push(number - previous);
        previous = number;
    }
    differences
}

/// The inverse of [`differences`].
pub(crate) fn running_sums(differences: &[u64]) -> impl Iterator<Item = u64> {
    differences.iter().scan(0_u64, |sum, difference| {
        *sum = sum.saturating_add(*difference);
        Some(*sum)
    })
}
