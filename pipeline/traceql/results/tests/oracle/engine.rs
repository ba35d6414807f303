//! Runs the engine on blocks, with the same steps as a querier.

use std::ops::Range;

use arrow::array::{AsArray, RecordBatch, RecordBatchOptions, UInt32Array};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::TRACE_ID;
use vivace_proto::internal::search_job_part::Found;
use vivace_spans::{ASSEMBLE_COLUMNS, OpenBlock, SealedBlock, assemble};
use vivace_traceql_evaluation::{EvalError, ScanPlan, Selected, Spans};
use vivace_traceql_results::{Batch, Collector};

/// A block, open or sealed.
#[allow(clippy::large_enum_variant, reason = "there are a few")]
pub(crate) enum Block {
    Open(OpenBlock),
    Sealed(SealedBlock),
}

impl Block {
    fn scan(&self, projection: &Projection) -> Vec<RecordBatch> {
        match self {
            Self::Open(block) => block.scan(projection, None).into_iter().collect(),
            Self::Sealed(block) => block.scan(projection, None),
        }
    }
}

/// A batch of a block, and the selection from it.
pub(crate) struct SearchedBatch {
    pub(crate) runs: TraceRuns,
    pub(crate) selected: Vec<Selected>,
}

/// Searches the blocks, and reads only the columns of the plan.
pub(crate) fn collect(plan: &ScanPlan, blocks: &[Block]) -> Result<(Found, Vec<SearchedBatch>), EvalError> {
    let mut collector = Collector::new(plan);
    let mut searched = Vec::new();
    for block in blocks {
        let ids = block.scan(&Projection { fixed: [TRACE_ID].into(), ..Projection::default() });
        let output = plan.output_columns_to_read().map(|columns| block.scan(&columns));
        for (number, (ids, filter)) in ids.iter().zip(block.scan(plan.filter_columns())).enumerate() {
            let runs = runs(ids);
            let spans = Spans::new(&filter, &runs);
            let selected = plan.select(&spans)?;
            let rows = collector.needed_rows(selected.clone(), &spans)?;
            let read = output.as_ref().map(|output| take(&output[number], rows.numbers()));
            collector.add(&Batch::new(&spans, &rows, plan.output_columns(), read.as_ref())?)?;
            collector.defer_exemplars(searched.len());
            searched.push(SearchedBatch { runs, selected });
        }
    }
    for (batch, rows) in collector.exemplar_rows() {
        let ids = blocks.iter().flat_map(|block| block.scan(plan.exemplar_columns())).nth(batch).unwrap();
        collector.add_exemplars(batch, &rows, &take(&ids, &rows))?;
    }
    Ok((collector.finish(), searched))
}

/// Assembles the fragments of each trace, and searches full traces.
pub(crate) fn collect_full_traces(plan: &ScanPlan, blocks: &[Block]) -> Result<Found, EvalError> {
    let mut columns = plan.columns();
    columns.fixed.extend(ASSEMBLE_COLUMNS);
    let batches: Vec<RecordBatch> = blocks.iter().flat_map(|block| block.scan(&columns)).collect();
    let rows: Vec<Range<usize>> = batches.iter().map(|batch| 0..batch.num_rows()).collect();
    let fragments = batches.iter().zip(&rows).map(|(batch, rows)| (batch, std::slice::from_ref(rows)));
    let (batch, runs) = assemble(&fragments.collect::<Vec<_>>()).unwrap();
    let mut collector = Collector::new(plan);
    collector.search(plan, &Spans::new(&batch, &runs))?;
    Ok(collector.finish())
}

fn runs(batch: &RecordBatch) -> TraceRuns {
    let ids = batch.column_by_name(TRACE_ID).expect("asked for").as_fixed_size_binary();
    let ids: Vec<[u8; 16]> = ids.iter().map(|id| id.unwrap().try_into().unwrap()).collect();
    TraceRuns::new(&ids)
}

fn take(batch: &RecordBatch, rows: &[u32]) -> RecordBatch {
    let indices = UInt32Array::from(rows.to_vec());
    let columns = batch.columns().iter().map(|column| arrow::compute::take(column, &indices, None).unwrap());
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    RecordBatch::try_new_with_options(batch.schema(), columns.collect(), &options).unwrap()
}
