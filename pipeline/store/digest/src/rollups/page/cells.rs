//! The periods, cells, exemplars and durations of a page. Each conversion from a stored form returns none if that is
//! invalid. The numbers of the fields are those of `rollups/1`, which has them all in one message.

use prost::Message;
use vivace_traceql::rollup::{Cell, Durations, Rollup, TupleExemplar, Tuples};

/// The bytes of a trace id and a span id.
const EXEMPLAR_ID_BYTES: usize = 16 + 8;

#[derive(Message)]
pub(super) struct StoredCells {
    /// The start and the end of each period, each as the difference to the one before.
    #[prost(uint64, repeated, tag = "3")]
    times: Vec<u64>,
    /// `tuple * periods + period` of each cell, as the difference to the one before.
    #[prost(uint64, repeated, tag = "4")]
    positions: Vec<u64>,
    /// The number of spans of each cell.
    #[prost(uint64, repeated, tag = "5")]
    counts: Vec<u64>,
    /// For each exemplar: its cell, its start within the cell's period, and its duration.
    #[prost(uint64, repeated, tag = "9")]
    exemplars: Vec<u64>,
    /// For each exemplar: the ids of its trace and span.
    #[prost(bytes = "vec", tag = "10")]
    ids: Vec<u8>,
}

#[derive(Message)]
pub(super) struct StoredDurations {
    /// The minimum of each cell, and its maximum if it has several spans.
    #[prost(int64, repeated, tag = "6")]
    bounds: Vec<i64>,
    /// The sum of each cell that has a sketch. The bounds of another cell are all of its durations.
    #[prost(double, repeated, tag = "7")]
    sums: Vec<f64>,
    /// The size of each sketch.
    #[prost(uint32, repeated, tag = "8")]
    sketch_bytes: Vec<u32>,
}

impl StoredCells {
    pub(super) fn of(rollup: &Rollup) -> Self {
        let period_count = rollup.periods.len() as u64;
        let position_of = |cell: &Cell| u64::from(cell.tuple) * period_count + u64::from(cell.period);

        let mut stored = Self {
            times: differences(rollup.periods.iter().flat_map(|period| [period.start, period.end])),
            positions: differences(rollup.cells.iter().map(position_of)),
            counts: rollup.cells.iter().map(|cell| cell.count).collect(),
            ..Self::default()
        };

        for exemplar in &rollup.exemplars {
            let period = rollup.period_at(exemplar.start);
            let cell =
                rollup.cells.partition_point(|cell| (cell.tuple, cell.period) < (exemplar.tuple, period));
            let start_in_period = exemplar.start.wrapping_sub(rollup.periods[period as usize].start);

            stored.exemplars.extend([cell as u64, start_in_period, exemplar.duration.cast_unsigned()]);
            stored.ids.extend_from_slice(&exemplar.trace_id);
            stored.ids.extend_from_slice(&exemplar.span_id);
        }
        stored
    }

    /// A rollup that only counts.
    pub(super) fn to_rollup(&self, tuples: Tuples) -> Option<Rollup> {
        // Each tuple has a cell. That bounds their number, although constant columns take no bytes for them.
        if tuples.len() > self.counts.len() {
            return None;
        }

        let times: Vec<u64> = running_sums(&self.times).collect();
        let (pairs, _) = times.as_chunks();
        let periods = pairs.iter().map(|&[start, end]| start..end).collect();

        let mut rollup = Rollup { tuples, periods, ..Rollup::default() };
        rollup.cells = self.cells(&rollup)?;
        rollup.exemplars = self.exemplars(&rollup)?;
        Some(rollup)
    }

    fn cells(&self, rollup: &Rollup) -> Option<Vec<Cell>> {
        let period_count = rollup.periods.len() as u64;

        let mut cells = Vec::with_capacity(self.counts.len());
        for (position, &count) in running_sums(&self.positions).zip(&self.counts) {
            let tuple =
                position.checked_div(period_count).filter(|tuple| *tuple < rollup.tuples.len() as u64)?;
            cells.push(Cell { tuple: tuple as u32, period: (position % period_count) as u32, count });
        }
        Some(cells)
    }

    fn exemplars(&self, rollup: &Rollup) -> Option<Vec<TupleExemplar>> {
        let (numbers, _) = self.exemplars.as_chunks();
        let (all_ids, _) = self.ids.as_chunks::<EXEMPLAR_ID_BYTES>();

        let mut exemplars = Vec::with_capacity(numbers.len());
        for (&[cell, start_in_period, duration], ids) in numbers.iter().zip(all_ids) {
            let cell: &Cell = rollup.cells.get(cell as usize)?;
            exemplars.push(TupleExemplar {
                tuple: cell.tuple,
                trace_id: *ids.first_chunk()?,
                span_id: *ids.last_chunk()?,
                start: rollup.periods[cell.period as usize].start.wrapping_add(start_in_period),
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
                stored.bounds.push(durations.max);
            }
            if cell.has_sketch() {
                stored.sums.push(durations.sum);
                stored.sketch_bytes.push(durations.sketch.len() as u32);
            }
        }
        stored
    }

    pub(super) fn to_durations(&self, cells: &[Cell]) -> Option<Vec<Durations>> {
        let mut bounds = self.bounds.iter().copied();
        let mut sums = self.sums.iter().copied();
        let mut sketch_sizes = self.sketch_bytes.iter().copied();

        let mut all = Vec::with_capacity(cells.len());
        let mut sketch_start = 0_u32;
        for cell in cells {
            let min = bounds.next()?;
            let max = if cell.count > 1 { bounds.next()? } else { min };
            let (sum, sketch_bytes) = match cell.count {
                _ if cell.has_sketch() => (sums.next()?, sketch_sizes.next()?),
                2 => (min as f64 + max as f64, 0),
                _ => (min as f64, 0),
            };

            let sketch = sketch_start..sketch_start.checked_add(sketch_bytes)?;
            sketch_start = sketch.end;
            all.push(Durations { sum, min, max, sketch });
        }
        Some(all)
    }
}

/// Each number as the difference to the one before. Small numbers take fewer bytes.
fn differences(ascending: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut differences = Vec::new();
    let mut previous = 0;
    for number in ascending {
        differences.push(number - previous);
        previous = number;
    }
    differences
}

/// The inverse of [`differences`].
fn running_sums(differences: &[u64]) -> impl Iterator<Item = u64> {
    differences.iter().scan(0_u64, |sum, difference| {
        *sum = sum.saturating_add(*difference);
        Some(*sum)
    })
}
