//! Caches the traces and column filters of row groups between scans.
//! Owns: the limits of the caches. Does not own: how their entries are read.

use std::sync::Arc;

use futures::TryFutureExt;
use object_store::path::Path;
use vivace_memory::{CountedCache, Governor};
use vivace_model::reach::Extent;
use vivace_model::scan::TraceRuns;

use super::column_filter::{ColumnFilter, FilterKey};
use crate::reader::ReaderConfig;
use crate::reader::metered_cache::MeteredCache;
use crate::{BlockError, Metrics};

/// The caches of traces and of column filters.
#[derive(Debug)]
pub(in crate::reader) struct ScanCache {
    traces: MeteredCache<TracesKey, Traces>,
    pub(super) filters: MeteredCache<(Path, FilterKey), Arc<ColumnFilter>>,
}

/// A file, its row group, and what is cached of the traces there.
type TracesKey = (Path, usize, TracesKind);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum TracesKind {
    Runs,
    Extents,
}

#[derive(Clone, Debug)]
enum Traces {
    Runs(Arc<TraceRuns>),
    Extents(Arc<[Extent]>),
}

impl ScanCache {
    pub(in crate::reader) fn new(config: &ReaderConfig, memory: &Arc<Governor>, metrics: &Metrics) -> Self {
        let (runs_max, filters_max) = (config.runs_cache_bytes.as_u64(), config.facts_cache_bytes.as_u64());
        let traces = CountedCache::new(memory, runs_max, |key: &TracesKey, traces: &Traces| {
            let bytes = match traces {
                Traces::Runs(runs) => runs.memory_bytes(),
                Traces::Extents(extents) => size_of_val(&**extents),
            };
            key.0.as_ref().len() + 64 + bytes
        });
        let filters =
            CountedCache::new(memory, filters_max, |key: &(Path, FilterKey), filter: &Arc<ColumnFilter>| {
                key.0.as_ref().len() + 64 + filter.memory_bytes()
            });
        let filters = MeteredCache::new("facts", filters, metrics);
        Self { traces: MeteredCache::new("runs", traces, metrics), filters }
    }

    /// The traces of a row group, loaded only once for concurrent callers.
    pub(super) async fn runs(
        &self,
        path: &Path,
        group: usize,
        load: impl Future<Output = Result<Arc<TraceRuns>, BlockError>> + Send + Unpin,
    ) -> Result<Arc<TraceRuns>, BlockError> {
        let key = (path.clone(), group, TracesKind::Runs);
        match self.traces.load(&key, load.map_ok(Traces::Runs)).await? {
            Traces::Runs(runs) => Ok(runs),
            Traces::Extents(_) => unreachable!("the key has the kind"),
        }
    }

    /// As [`Self::runs`], for the extents of the traces.
    pub(super) async fn extents(
        &self,
        path: &Path,
        group: usize,
        load: impl Future<Output = Result<Arc<[Extent]>, BlockError>> + Send + Unpin,
    ) -> Result<Arc<[Extent]>, BlockError> {
        let key = (path.clone(), group, TracesKind::Extents);
        match self.traces.load(&key, load.map_ok(Traces::Extents)).await? {
            Traces::Extents(extents) => Ok(extents),
            Traces::Runs(_) => unreachable!("the key has the kind"),
        }
    }
}
