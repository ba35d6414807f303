//! Reads the ids of exemplars. They are the largest columns, so a job reads them at its end, for the few rows that have
//! remained exemplars.

use std::ops::Range;

use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_traceql_results::Collector;

use super::Evaluation;
use super::filter_batch::{FilterBatch, rows_in_unit};
use crate::JobError;
use crate::search::scan_units::ScanUnit;

/// Where the rows of a filter batch came from.
#[derive(Debug)]
pub(super) struct ExemplarBatch {
    unit: ScanUnit,
    read: Option<Vec<Range<usize>>>,
}

impl Evaluation {
    /// Remembers the batch that was collected last, if it has exemplars without ids.
    pub(super) fn defer_exemplars(&self, collector: &mut Collector, filter: &FilterBatch) {
        let batches = &mut self.state.lock().exemplar_batches;
        if collector.defer_exemplars(batches.len()) {
            batches.push(ExemplarBatch { unit: filter.unit.clone(), read: filter.read.clone() });
        }
    }

    pub(super) async fn complete_exemplars(&self, mut collector: Collector) -> Result<Collector, JobError> {
        let batches = &std::mem::take(&mut self.state.lock().exemplar_batches);
        let reads = stream::iter(collector.exemplar_rows()).map(|(batch, rows)| async move {
            let ids = self.read_ids(&batches[batch], &rows).await?;
            Ok::<_, JobError>((batch, rows, ids))
        });

        let mut reads = reads.buffered(self.concurrent).boxed();
        while let Some((batch, rows, ids)) = reads.try_next().await? {
            collector.add_exemplars(batch, &rows, &ids)?;
        }
        Ok(collector)
    }

    async fn read_ids(&self, batch: &ExemplarBatch, rows: &[u32]) -> Result<RecordBatch, JobError> {
        let columns = self.plan.exemplar_columns();
        let bytes = batch.unit.read_bytes(columns, None).await?;
        let permit = self.permit(bytes.estimated).await?;

        let rows = rows_in_unit(rows, batch.read.as_deref());
        batch.unit.read(columns, Some(&rows), &permit).await
    }
}
