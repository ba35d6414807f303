//! Adds up the sketches of one series from several jobs, and finds their quantiles.

use std::borrow::Cow;

use vivace_proto::internal::{Moments, PartialSeries};
use vivace_traceql_evaluation::{EvalError, Grid};

use super::steps::Steps;
use crate::collect::series::interval_table::Fold;
use crate::packed_sketch::{PackedSketch, pack, unpack};
use crate::sketch::{Cell, quantile};

/// A sketch for each interval.
#[derive(Debug)]
pub(super) enum Sketches {
    /// All counts are exact.
    Packed {
        /// Ascending.
        intervals: Vec<(u32, PackedSketch)>,
        /// The memory of the sketches.
        bytes: usize,
    },
    /// Some come from a sample, so each cell has its moments.
    Sampled(Steps<Cell>),
}

impl Default for Sketches {
    fn default() -> Self {
        Self::Packed { intervals: Vec::new(), bytes: 0 }
    }
}

impl Sketches {
    /// Bytes of memory.
    pub(super) const fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Packed { intervals, bytes } => {
                    intervals.capacity() * size_of::<(u32, PackedSketch)>() + *bytes
                }
                Self::Sampled(steps) => steps.bytes(),
            }
    }

    /// Adds the sketches of a job, and takes them if they are packed.
    pub(super) fn add(&mut self, series: &mut PartialSeries, grid: &Grid) -> Result<(), EvalError> {
        if !fits(series, grid) {
            return Err(EvalError::Batch("a sketch does not fit the query's intervals".into()));
        }

        match self {
            Self::Packed { intervals, bytes } if series.moments.is_empty() => {
                pack(series);
                if intervals.is_empty() {
                    // Each of very many groups may have a single interval.
                    intervals.reserve_exact(series.intervals.len());
                }

                for (interval, added) in series.intervals.iter().zip(std::mem::take(&mut series.sketches)) {
                    let position = intervals.binary_search_by_key(interval, |(known, _)| *known);
                    let position = position.unwrap_or_else(|position| {
                        intervals.insert(position, (*interval, PackedSketch::default()));
                        position
                    });

                    let (_, sum) = &mut intervals[position];
                    *bytes -= sum.bytes();
                    sum.add(&PackedSketch::from_bytes(added));
                    *bytes += sum.bytes();
                }
            }
            Self::Packed { .. } => {
                *self = Self::Sampled(self.steps().into_owned());
                return self.add(series, grid);
            }
            Self::Sampled(steps) => {
                unpack(series);
                let cells: Vec<Cell> = cells_of(series).collect();
                steps.add_with_moments(&cells, &series.counts, &[], &series.moments, Fold::Count);
            }
        }
        Ok(())
    }

    fn steps(&self) -> Cow<'_, Steps<Cell>> {
        match self {
            Self::Sampled(steps) => Cow::Borrowed(steps),
            Self::Packed { intervals, .. } => {
                let cells = intervals.iter().flat_map(|(interval, sketch)| {
                    sketch.counts().map(|(value, count)| (Cell::new(*interval, value), count))
                });
                Cow::Owned(Steps::of_counts(cells))
            }
        }
    }

    /// Interval, count and value of each cell, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u64, Option<f64>)> {
        let steps = self.steps();
        let cells = steps.iter().map(|(cell, count, _)| (cell.interval(), count, Some(cell.value())));
        cells.collect::<Vec<_>>().into_iter()
    }

    /// The moments of each cell of [`Self::iter`], and further ones without a variance.
    pub(super) fn moments(&self) -> impl Iterator<Item = Moments> {
        self.sampled().into_iter().flat_map(Steps::moments).chain(std::iter::repeat(Moments::default()))
    }

    const fn sampled(&self) -> Option<&Steps<Cell>> {
        match self {
            Self::Sampled(steps) => Some(steps),
            Self::Packed { .. } => None,
        }
    }

    /// The quantile of each interval; NaN for those without spans.
    pub(super) fn quantiles(&self, q: f64, grid: &Grid) -> Vec<f64> {
        let mut samples = vec![f64::NAN; grid.intervals as usize];
        let steps = match self {
            Self::Sampled(steps) => steps,
            Self::Packed { intervals, .. } => {
                for (interval, sketch) in intervals {
                    samples[*interval as usize] = quantile(q, sketch.counts());
                }
                return samples;
            }
        };

        let (cells, mut counts) = steps.counts();
        for cells in cells.chunk_by(|a, b| a.interval() == b.interval()) {
            let own;
            (own, counts) = counts.split_at(cells.len());
            let values = cells.iter().map(|cell| cell.value());
            samples[cells[0].interval() as usize] = quantile(q, values.zip(own.iter().copied()));
        }
        samples
    }
}

fn fits(series: &PartialSeries, grid: &Grid) -> bool {
    let PartialSeries { intervals, values, counts, moments, sketches, .. } = series;
    let is_whole = if sketches.is_empty() {
        [values.len(), counts.len()] == [intervals.len(); 2]
            && cells_of(series).is_sorted_by(|before, after| before < after)
    } else {
        sketches.len() == intervals.len()
            && moments.is_empty()
            && intervals.is_sorted_by(|before, after| before < after)
    };
    is_whole && intervals.last().is_none_or(|last| *last < grid.intervals)
}

fn cells_of(series: &PartialSeries) -> impl Iterator<Item = Cell> {
    series.intervals.iter().zip(&series.values).map(|(interval, value)| Cell::new(*interval, *value))
}
