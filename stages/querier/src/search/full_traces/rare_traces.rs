//! Searches for full traces whose condition few rows meet. They begin at these rows, and open only the blocks that have
//! their traces.
//! Guarantee: each trace that matches has a row that meets the condition, so no other trace has to be read.

use std::sync::Arc;

use parking_lot::Mutex;
use vivace_block::BlockReader;
use vivace_memory::Governor;
use vivace_model::scan::Projection;
use vivace_proto::internal::{self, ScanBlock, SearchJobMetrics};

use super::indexed_unit::{Ids, IndexedUnit, may_match, sorted};
use super::matching_fragments;
use crate::search::evaluation::{Evaluation, concurrently};
use crate::search::scan_units::{Block, OutOfRangeBlocks, ScanUnit};
use crate::{Config, JobError};

/// With more traces, looking for each of them would read most blocks anyway.
const TRACES_MAX: usize = 1024;

/// The blocks of a job, which are opened only as far as they are needed.
pub(crate) struct RareTraces {
    /// Finds the row groups of a few traces in the blocks.
    by_trace: OutOfRangeBlocks,
    /// The same blocks, for when the traces are too many.
    all: Vec<ScanBlock>,
    reader: Arc<BlockReader>,
    memory: Arc<Governor>,
    /// Those of `all` that were opened.
    opened: Mutex<Vec<Arc<Block>>>,
}

impl RareTraces {
    /// Takes the `blocks` of the job, and leaves the row groups that may meet the condition in their place.
    pub(crate) fn new(
        rare: internal::RareTraces,
        blocks: &mut Vec<ScanBlock>,
        reader: &Arc<BlockReader>,
        memory: &Arc<Governor>,
        config: &Config,
    ) -> Self {
        Self {
            by_trace: OutOfRangeBlocks::new(
                rare.blocks.unwrap_or_default(),
                reader,
                memory,
                config.blocks_concurrent_max,
            ),
            all: std::mem::replace(blocks, rare.matching),
            reader: Arc::clone(reader),
            memory: Arc::clone(memory),
            opened: Mutex::default(),
        }
    }

    /// From recent data and the row groups that may meet the condition: the units to search, and the only traces
    /// that can match, if these are few.
    pub(super) async fn units(
        &self,
        evaluation: &Evaluation,
        mut units: Vec<ScanUnit>,
    ) -> Result<(Vec<ScanUnit>, Option<Ids>), JobError> {
        let ids = matching_traces(evaluation, &units).await?;

        units.retain(ScanUnit::is_recent);
        match &ids {
            Some(ids) if ids.is_empty() => {}
            Some(ids) => {
                let ids = ids.iter().map(|id| id.to_be_bytes()).collect();
                units.extend(self.by_trace.units(&ids, None).await?);
            }
            None => {
                let open = |block| Block::open(Arc::clone(&self.reader), Arc::clone(&self.memory), block);
                let blocks = concurrently(evaluation, self.all.clone(), open).await?;
                units.extend(blocks.iter().flat_map(Block::units));
                self.opened.lock().extend(blocks);
            }
        }
        Ok((units, ids))
    }

    /// Adds what was read to the metrics.
    pub(crate) fn count(&self, metrics: &mut SearchJobMetrics) {
        self.by_trace.count(metrics);
        for block in &*self.opened.lock() {
            block.count(metrics);
        }
    }
}

/// The traces with a row in these units that may meet the condition; none if there are many.
async fn matching_traces(evaluation: &Evaluation, units: &[ScanUnit]) -> Result<Option<Ids>, JobError> {
    let Some(columns) = &evaluation.plan().condition_columns() else { return Ok(None) };

    // It goes chunk by chunk, so that it stops reading once the traces are too many.
    let mut ids = Vec::new();
    for units in units.chunks(evaluation.concurrent.max(1)) {
        let of_unit = |unit| matching_traces_of(evaluation, unit, columns);
        ids.extend(concurrently(evaluation, units.to_vec(), of_unit).await?.concat());
        if ids.len() > TRACES_MAX {
            return Ok(None);
        }
    }
    Ok(Some(Arc::new(sorted(ids))))
}

async fn matching_traces_of(
    evaluation: &Evaluation,
    unit: ScanUnit,
    columns: &Projection,
) -> Result<Vec<u128>, JobError> {
    if !may_match(evaluation, &unit).await? {
        return Ok(Vec::new());
    }

    let indexed = IndexedUnit::new(evaluation, unit).await?;
    let matching = matching_fragments::filter(evaluation, indexed.clone(), columns).await?;
    Ok(indexed.ids_of(matching).collect())
}
