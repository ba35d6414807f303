//! Adds up the sketches of one series from several jobs, and finds their quantiles.

use vivace_proto::internal::{Moments, PartialSeries};

use super::steps::Steps;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::sketch::{Cell, quantile};
use crate::{EvalError, Grid};

/// A sketch for each interval.
#[derive(Debug, Default)]
pub(super) struct Sketches(Steps<Cell>);

impl Sketches {
    /// Bytes of memory.
    pub(super) const fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.bytes()
    }

    /// Adds the cells of a job.
    pub(super) fn add(&mut self, series: &PartialSeries, grid: &Grid) -> Result<(), EvalError> {
        let PartialSeries { intervals, values, counts, moments, .. } = series;
        let cells = intervals.iter().zip(values).map(|(interval, value)| Cell::new(*interval, *value));
        let cells: Vec<Cell> = cells.collect();
        let fits = cells.len() == counts.len()
            && cells.is_sorted_by(|before, after| before < after)
            && cells.last().is_none_or(|last| last.interval() < grid.intervals);
        if !fits {
            return Err(EvalError::Batch("a sketch does not fit the query's intervals".into()));
        }
        self.0.add_with_moments(&cells, counts, &[], moments, Fold::Count);
        Ok(())
    }

    /// Interval, count and value of each cell, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u64, Option<f64>)> {
        self.0.iter().map(|(cell, count, _)| (cell.interval(), count, Some(cell.value())))
    }

    /// The moments of each cell of [`Self::iter`].
    pub(super) fn moments(&self) -> impl Iterator<Item = Moments> {
        self.0.moments()
    }

    /// The variance of the count of all cells.
    pub(super) fn count_variance(&self) -> f64 {
        self.0.count_variance()
    }

    /// The quantile of each interval; NaN for those without spans.
    pub(super) fn quantiles(&self, q: f64, grid: &Grid) -> Vec<f64> {
        let mut samples = vec![f64::NAN; grid.intervals as usize];
        let (cells, mut counts) = self.0.counts();
        for cells in cells.chunk_by(|a, b| a.interval() == b.interval()) {
            let own;
            (own, counts) = counts.split_at(cells.len());
            let values = cells.iter().map(|cell| cell.value());
            samples[cells[0].interval() as usize] = quantile(q, values.zip(own.iter().copied()));
        }
        samples
    }
}
