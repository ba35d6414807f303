//! Probes the Bloom filters of trace ids in blocks.
//! Owns: counting what that reads. Does not own: which blocks are asked, and for which traces.

use std::sync::Arc;

use object_store::path::Path;
use parking_lot::Mutex;
use vivace_block::{BlockReader, Probed};
use vivace_proto::internal::{BlockRef, JobCosts, SearchJobMetrics};

use crate::panics::catch_panics;
use crate::{JobError, costs};

/// Trace ids, ascending.
pub(crate) type TraceIds = Arc<[[u8; 16]]>;

/// Access to the filters of any block.
#[derive(Debug)]
pub(crate) struct TraceFilters {
    reader: Arc<BlockReader>,
    reads: Mutex<Reads>,
}

#[derive(Debug, Default)]
struct Reads {
    bytes: u64,
    costs: Option<JobCosts>,
}

impl TraceFilters {
    pub(crate) fn new(reader: Arc<BlockReader>) -> Self {
        Self { reader, reads: Mutex::default() }
    }

    /// The row groups of a block that may contain any of the traces.
    pub(crate) async fn probe(&self, block: &BlockRef, ids: &TraceIds) -> Result<Vec<usize>, JobError> {
        let probe = async {
            let probed = self.reader.probe(&path_of(block)?, block.bytes, ids).await;
            probed.map_err(|error| JobError::of_block(&block.path, error))
        };
        let Probed { row_groups, stats } = catch_panics(|| block.path.clone(), Box::pin(probe)).await?;

        let mut reads = self.reads.lock();
        reads.bytes += stats.bytes;
        JobCosts::add(&mut reads.costs, costs::of_block(stats));
        Ok(row_groups)
    }

    /// Adds what was read to the metrics.
    pub(crate) fn count(&self, metrics: &mut SearchJobMetrics) {
        let reads = self.reads.lock();
        metrics.bytes_read += reads.bytes;
        JobCosts::add(&mut metrics.costs, reads.costs);
    }
}

/// Where the file of a block is.
pub(crate) fn path_of(block: &BlockRef) -> Result<Path, JobError> {
    Path::parse(&block.path)
        .map_err(|error| JobError::Invalid(format!("block path {:?}: {error}", block.path)))
}
