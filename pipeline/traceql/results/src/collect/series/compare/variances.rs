//! Finds what the traces of a sample add to the variances of an attribute's counts.
//! Owns: the running count of the current trace for each value. A variance has the square of that count, so it grows
//! with each span by the difference of two squares, and nothing has to be done when a trace ends.

use super::groups::Cell;
use crate::collect::series::weights::SampledTrace;

/// Some spans of one trace, as they are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct TraceTally {
    /// What they add to a count.
    pub(super) count: u64,
    /// The spans that they stand for.
    pub(super) spans: f64,
    /// The default unless the job reads a sample.
    pub(super) trace: SampledTrace,
}

/// The running counts of a value, in the baseline and in the selection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RunningCounts([RunningCount; 2]);

/// The spans that the last trace has in its last interval.
#[derive(Clone, Copy, Debug, Default)]
struct RunningCount {
    trace: SampledTrace,
    interval: u32,
    spans: f64,
}

impl TraceTally {
    /// A span that counts once.
    pub(super) fn single() -> Self {
        Self { count: 1, spans: 1.0, trace: SampledTrace::default() }
    }

    /// The same for `rows` equal rows.
    pub(super) fn times(self, rows: u32) -> Self {
        Self { count: self.count.saturating_mul(rows.into()), spans: self.spans * f64::from(rows), ..self }
    }
}

impl RunningCounts {
    /// Adds spans, which come by trace and start. Returns by how much the variance of their cell grows.
    pub(super) fn add(&mut self, cell: Cell, tally: TraceTally) -> f64 {
        let running = &mut self.0[cell.part() as usize];
        if running.trace != tally.trace || running.interval != cell.interval() {
            *running = RunningCount { trace: tally.trace, interval: cell.interval(), spans: 0.0 };
        }

        let before = running.spans;
        running.spans += tally.spans;
        tally.trace.variance_factor() * (running.spans * running.spans - before * before)
    }
}
