//! Probes the Bloom filters of trace ids in blocks.
//! Owns: reserving and counting what that reads. Does not own: which blocks are asked, and for which traces.

use std::sync::Arc;

use object_store::path::Path;
use parking_lot::Mutex;
use vivace_block::{BlockReader, Probed};
use vivace_memory::Governor;
use vivace_proto::internal::{BlockRef, JobCosts, SearchJobMetrics};

use crate::job_memory::reserve_read;
use crate::panics::catch_panics;
use crate::{JobError, costs};

/// About the memory of a block's filters for each span, if traces have four spans or more. The minimum of a read covers
/// the end of the file.
const FILTER_BYTES_PER_ROW: u64 = 1;

/// Trace ids, ascending.
pub(crate) type TraceIds = Arc<[[u8; 16]]>;

/// Access to the filters of any block.
#[derive(Debug)]
pub(crate) struct TraceFilters {
    reader: Arc<BlockReader>,
    memory: Arc<Governor>,
    reads: Mutex<Reads>,
}

#[derive(Debug, Default)]
struct Reads {
    bytes: u64,
    costs: Option<JobCosts>,
}

impl TraceFilters {
    pub(crate) fn new(reader: Arc<BlockReader>, memory: Arc<Governor>) -> Self {
        Self { reader, memory, reads: Mutex::default() }
    }

    /// The row groups of a block that may contain any of the traces.
    pub(crate) async fn probe(&self, block: &BlockRef, ids: &TraceIds) -> Result<Vec<usize>, JobError> {
        let probe = async {
            let path = path_of(block)?;
            let _filters = if self.reader.has_filters(&path).await {
                None
            } else {
                let bytes = block.rows.saturating_mul(FILTER_BYTES_PER_ROW);
                Some(reserve_read(&self.memory, bytes as usize).await?)
            };

            let probed = self.reader.probe(&path, block.bytes, ids).await;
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

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use object_store::memory::InMemory;
    use tokio::time::timeout;
    use vivace_memory::{Part, Shares};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn filters_are_read_only_once_there_is_memory_for_them() {
        let memory = Governor::new(Shares::exact(1 << 20, &[(Part::Decode, 1 << 20, 0)]));
        let reader = BlockReader::new(Arc::new(InMemory::new()), Default::default(), Default::default());
        let filters = TraceFilters::new(Arc::new(reader), Arc::clone(&memory));
        let block = BlockRef { path: "missing".into(), bytes: 5_000_000, rows: 100_000 };
        let ids: TraceIds = Arc::new([[1; 16]]);

        let taken = memory.reserve(Part::Decode, 1 << 20).unwrap();
        let mut probe = pin!(filters.probe(&block, &ids));
        assert!(timeout(Duration::from_secs(1), &mut probe).await.is_err(), "it waits");

        drop(taken);
        let error = probe.await.unwrap_err().to_string();
        assert!(error.contains("missing"), "{error}");
    }
}
