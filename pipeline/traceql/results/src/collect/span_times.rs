//! When the spans of a batch ran.

use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_model::span_time::timed_range;
use vivace_traceql_evaluation::EvalError;

use super::batch::numbers;

/// The starts and durations of a batch.
#[derive(Clone, Copy, Debug)]
pub struct SpanTimes<'a> {
    starts: &'a [i64],
    durations: &'a [i64],
}

impl<'a> SpanTimes<'a> {
    /// The columns that the batch must have.
    pub const COLUMNS: [&'static str; 2] = [START_TIME, DURATION_NANOS];

    /// Finds the columns.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch without them.
    pub fn new(batch: &'a RecordBatch) -> Result<Self, EvalError> {
        Ok(Self {
            starts: numbers::<TimestampNanosecondType>(batch, START_TIME)?,
            durations: numbers::<Int64Type>(batch, DURATION_NANOS)?,
        })
    }

    /// The first start and the last end of the timed spans among these rows, as a summary has them.
    #[must_use]
    pub fn of(&self, rows: Range<usize>) -> (u64, u64) {
        // Old blocks have negative durations for spans that end before they start.
        timed_range(
            rows.map(|row| (self.starts[row].cast_unsigned(), self.durations[row].max(0).cast_unsigned())),
        )
    }
}
