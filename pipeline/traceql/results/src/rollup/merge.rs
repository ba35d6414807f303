//! Adds up rollups, into longer periods if asked, and divides them.
//! Owns: which exemplars a rollup keeps.

use super::bins::{Bins, CellDurations};
use super::tuples::Tuples;
use super::{Cell, Durations, Rollup, Shape, TupleExemplar, limit};
use crate::collect::series::exemplars::rank_of;

/// Ids do not compress, so an exemplar takes more bytes than the rest of a small cell. This many tuples keep one.
const TUPLE_EXEMPLARS: usize = 256;
/// Of very many tuples, one in this many keeps an exemplar.
const TUPLES_PER_EXEMPLAR: usize = 16;
/// Further exemplars give each step of a graph some: one for this many cells, if they have this many spans.
const CELLS_PER_FURTHER_EXEMPLAR: usize = 4;
const SPANS_PER_FURTHER_EXEMPLAR: u64 = 4096;
const FURTHER_EXEMPLARS_MIN: usize = 32;

/// A cell of a part, and the cell of the sum to which it is added.
#[derive(Clone, Copy)]
struct Summand {
    /// The tuple and the period in the sum.
    target: (u32, u32),
    part: u32,
    cell: u32,
}

impl Rollup {
    /// Adds up rollups that have the same dimensions, and periods that divide the new one.
    #[must_use]
    pub fn merge(parts: &[Self], shape: Shape) -> Self {
        Self::add_up(parts, shape.period).limited(shape)
    }

    /// If a service has too many tuples, its rarest values become unknown.
    pub(super) fn limited(mut self, shape: Shape) -> Self {
        while let Some(tuples) = limit::without_rarest_values(&self, shape.tuples_max) {
            self = Self::add_up(&[Self { tuples, ..self }], shape.period);
        }

        self.thin_exemplars();
        self
    }

    /// The cells for whose tuple and period `is_kept` holds. Nothing remains of the values of the others.
    #[must_use]
    pub fn filter(&self, is_kept: impl Fn(u32, u32) -> bool) -> Self {
        let mut part = Self { period: self.period, ..Self::default() };

        let mut kept_tuples = Vec::new();
        for (index, cell) in self.cells.iter().enumerate() {
            if !is_kept(cell.tuple, cell.period) {
                continue;
            }
            if kept_tuples.last() != Some(&cell.tuple) {
                kept_tuples.push(cell.tuple);
            }

            part.cells.push(Cell { tuple: kept_tuples.len() as u32 - 1, ..*cell });
            if let Some(durations) = self.durations.get(index) {
                part.copy_durations(self, durations);
            }
        }

        for exemplar in &self.exemplars {
            if is_kept(exemplar.tuple, self.period_at(exemplar.start))
                && let Ok(tuple) = kept_tuples.binary_search(&exemplar.tuple)
            {
                part.exemplars.push(TupleExemplar { tuple: tuple as u32, ..*exemplar });
            }
        }

        part.tuples = self.tuples.select(&kept_tuples);
        part
    }

    fn add_up(parts: &[Self], period: u64) -> Self {
        let tuples_of_parts: Vec<&Tuples> = parts.iter().map(|part| &part.tuples).collect();
        let (tuples, new_tuples) = Tuples::concat(&tuples_of_parts).distinct();
        let mut sum = Self { tuples, period, ..Self::default() };

        let mut summands = Vec::with_capacity(parts.iter().map(|part| part.cells.len()).sum());
        let mut first_tuple = 0;
        for (number, part) in (0..).zip(parts) {
            let new_tuple = |tuple: u32| new_tuples[first_tuple + tuple as usize];
            let periods_per_period = (period / part.period) as u32;

            for (index, cell) in (0..).zip(&part.cells) {
                let target = (new_tuple(cell.tuple), cell.period / periods_per_period);
                summands.push(Summand { target, part: number, cell: index });
            }
            for exemplar in &part.exemplars {
                sum.exemplars.push(TupleExemplar { tuple: new_tuple(exemplar.tuple), ..*exemplar });
            }
            first_tuple += part.tuples.len();
        }

        // Each part is nearly sorted, which a stable sort makes use of.
        summands.sort_by_key(|summand| summand.target);

        let mut bins = Bins::new();
        for summands in summands.chunk_by(|one, next| one.target == next.target) {
            let (tuple, period) = summands[0].target;
            let counts = summands
                .iter()
                .map(|summand| parts[summand.part as usize].cells[summand.cell as usize].count);
            let cell = Cell { tuple, period, count: counts.sum() };

            sum.cells.push(cell);
            sum.add_up_durations(parts, summands, cell, &mut bins);
        }

        sum.cells.shrink_to_fit();
        sum.durations.shrink_to_fit();
        sum.sketches.shrink_to_fit();
        sum
    }

    /// Appends the durations of a cell.
    fn add_up_durations(&mut self, parts: &[Self], summands: &[Summand], cell: Cell, bins: &mut Bins) {
        if let [only] = summands {
            let part = &parts[only.part as usize];
            return self.copy_durations(part, &part.durations[only.cell as usize]);
        }

        let mut sum = Durations::NONE;
        for summand in summands {
            let part = &parts[summand.part as usize];
            let durations = &part.durations[summand.cell as usize];

            sum.include(durations);
            if cell.has_sketch() {
                bins.add_cell(&CellDurations::of(part, summand.cell as usize), 1);
            }
        }

        sum.sketch = bins.drain_cell_into(&sum, &mut self.sketches);
        self.durations.push(sum);
    }

    /// Appends the durations of a cell of another rollup.
    fn copy_durations(&mut self, source: &Self, durations: &Durations) {
        let start = self.sketches.len() as u32;
        self.sketches.extend_from_slice(source.sketch(durations));
        self.durations.push(Durations { sketch: start..self.sketches.len() as u32, ..*durations });
    }

    /// Keeps the exemplars that a scan would prefer: the first of each tuple, and a few more.
    fn thin_exemplars(&mut self) {
        let mut firsts_left = TUPLE_EXEMPLARS.max(self.tuples.len() / TUPLES_PER_EXEMPLAR);
        let further_by_spans = (self.spans() / SPANS_PER_FURTHER_EXEMPLAR) as usize;
        let mut further_left =
            further_by_spans.min(self.cells.len() / CELLS_PER_FURTHER_EXEMPLAR).max(FURTHER_EXEMPLARS_MIN);

        self.exemplars.sort_unstable_by_key(|exemplar| (rank_of(exemplar.start), exemplar.span_id));

        let mut was_seen = vec![false; self.tuples.len()];
        self.exemplars.retain(|exemplar| {
            let is_further = std::mem::replace(&mut was_seen[exemplar.tuple as usize], true);
            let left = if is_further { &mut further_left } else { &mut firsts_left };

            let is_kept = *left > 0;
            *left = left.saturating_sub(1);
            is_kept
        });
        self.exemplars.shrink_to_fit();
    }
}
