//! Runs CPU-heavy steps of jobs, and estimates their size. Fixes the error type, which `?` cannot infer.

use arrow::array::{Array, RecordBatch};
use vivace_compute::ANY_SIZE;
use vivace_model::WorkBudget;

use crate::JobError;

/// Approximate overhead of evaluating a query on one value, in bytes.
const VALUE_BYTES: usize = 8;

/// Runs CPU-heavy work off the async threads and charges it to the job. A panic continues in the caller and ends the
/// job.
pub(crate) async fn compute<T: Send + 'static>(
    budget: &WorkBudget,
    work: impl FnOnce() -> Result<T, JobError> + Send + 'static,
) -> Result<T, JobError> {
    compute_over(budget, ANY_SIZE, work).await
}

/// As [`compute`], for work on about `bytes` bytes. Small steps run inline.
pub(crate) async fn compute_over<T: Send + 'static>(
    budget: &WorkBudget,
    bytes: usize,
    work: impl FnOnce() -> Result<T, JobError> + Send + 'static,
) -> Result<T, JobError> {
    budget.run(bytes, work).await
}

/// Approximate bytes that a query processes in a batch. Dictionaries count in full: a filter may test each
/// of their strings, however few rows there are.
pub(crate) fn bytes_of(batch: &RecordBatch) -> usize {
    // Rows cost something even if the batch has no column.
    let values = batch.num_rows() * (batch.num_columns() + 1);

    let mut bytes = values * VALUE_BYTES;
    for column in batch.columns() {
        let column_bytes = column.to_data().get_slice_memory_size().unwrap_or(ANY_SIZE);
        bytes = bytes.saturating_add(column_bytes);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, DictionaryArray, Int32Array, StringArray};
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn a_batch_with_few_rows_may_be_large() {
        let bytes = |strings: Vec<String>| {
            let strings: ArrayRef = Arc::new(StringArray::from(strings));
            let column = DictionaryArray::<Int32Type>::new(Int32Array::from(vec![0]), strings);
            bytes_of(&RecordBatch::try_from_iter([("name", Arc::new(column) as ArrayRef)]).unwrap())
        };

        assert!(bytes(vec!["a".into()]) < 100);
        assert!(bytes(vec!["a".into(); 10_000]) > 10_000, "a filter tests all strings");
        assert!(bytes(vec!["a".repeat(100_000)]) > 100_000);
    }
}
