//! Limits the memory of a query's groups (series, tags and traces), as a guard against high cardinality.
//! Owns: the limit and its error message. Does not own: counting bytes (each collector and merger does). The limit is
//! checked while groups are collected, so that a query fails before it uses too much memory.

use std::cell::Cell;

use vivace_traceql_evaluation::EvalError;

/// Memory limit for the groups of one query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLimit {
    /// In bytes.
    pub bytes_max: usize,
    /// The name of the setting.
    pub setting: &'static str,
}

impl Default for GroupLimit {
    /// No limit.
    fn default() -> Self {
        Self { bytes_max: usize::MAX, setting: "" }
    }
}

impl GroupLimit {
    /// Fails if groups exceed the limit.
    ///
    /// # Errors
    /// [`EvalError::TooLarge`] if the bytes exceed the limit.
    pub fn check(&self, bytes: usize) -> Result<(), EvalError> {
        let advice = "group by fewer values, or ask about a shorter time or with a longer step";
        self.check_all(bytes, "groups", advice)
    }

    /// Fails if traces exceed the limit.
    ///
    /// # Errors
    /// [`EvalError::TooLarge`] says what to do.
    pub fn check_traces(&self, bytes: usize) -> Result<(), EvalError> {
        self.check_all(bytes, "traces", "ask for fewer traces (limit) or fewer spans of each (spss)")
    }

    pub(crate) fn check_rows(&self, bytes: usize) -> Result<(), EvalError> {
        self.check_all(bytes, "rows", "ask for fewer rows (limit) or fewer columns")
    }

    fn check_all(&self, bytes: usize, what: &str, advice: &str) -> Result<(), EvalError> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let Self { bytes_max, setting } = self;
        Err(EvalError::TooLarge(format!(
            "the {what} of the query need more than {bytes_max} bytes ({setting}): {advice}"
        )))
    }
}

/// Memory for finished series, which have a number for each step.
#[derive(Debug)]
pub(crate) struct SeriesMemory {
    limit: GroupLimit,
    used: Cell<usize>,
    step_bytes: usize,
}

/// Bytes of a series and its labels, besides the numbers.
const SERIES_BYTES: usize = 256;

impl SeriesMemory {
    /// Each step of a series takes `step_bytes`.
    pub(crate) const fn new(limit: GroupLimit, used: usize, step_bytes: usize) -> Self {
        Self { limit, used: Cell::new(used), step_bytes }
    }

    /// Estimated bytes of `series` series with `steps` steps.
    pub(crate) const fn bytes_of(&self, series: usize, steps: u32) -> usize {
        series.saturating_mul(SERIES_BYTES + steps as usize * self.step_bytes)
    }

    /// Reserves memory for `series` series with `steps` steps.
    pub(crate) fn reserve(&self, series: usize, steps: u32) -> Result<(), EvalError> {
        let used = self.used.get().saturating_add(self.bytes_of(series, steps));
        self.limit.check(used)?;
        self.used.set(used);
        Ok(())
    }
}
