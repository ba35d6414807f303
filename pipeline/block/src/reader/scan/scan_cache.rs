//! Caches facts about row groups between scans.
//! Owns: the limits of the caches. Does not own: the facts, and how they are read.

use std::sync::Arc;

use futures::TryFutureExt;
use object_store::path::Path;
use vivace_memory::{CountedCache, Governor};
use vivace_model::reach::Extent;
use vivace_model::scan::TraceRuns;

use super::facts::{Fact, FactKey};
use crate::metrics::CacheLabel;
use crate::reader::ReaderConfig;
use crate::reader::description_cache::count;
use crate::{BlockError, Metrics};

const RUNS: CacheLabel = CacheLabel { cache: "runs" };
const FACTS: CacheLabel = CacheLabel { cache: "facts" };

/// Both caches. Block files never change, so entries never become stale.
#[derive(Debug)]
pub(in crate::reader) struct ScanCache {
    traces: CountedCache<TracesKey, Traces>,
    facts: CountedCache<(Path, FactKey), Arc<Fact>>,
    metrics: Metrics,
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
    pub(in crate::reader) fn new(config: &ReaderConfig, memory: &Arc<Governor>, metrics: Metrics) -> Self {
        let (runs_max, facts_max) = (config.runs_cache_bytes.as_u64(), config.facts_cache_bytes.as_u64());
        let traces = CountedCache::new(memory, runs_max, |key: &TracesKey, traces: &Traces| {
            let bytes = match traces {
                Traces::Runs(runs) => runs.memory_bytes(),
                Traces::Extents(extents) => size_of_val(&**extents),
            };
            key.0.as_ref().len() + 64 + bytes
        });
        let facts = CountedCache::new(memory, facts_max, |key: &(Path, FactKey), fact: &Arc<Fact>| {
            key.0.as_ref().len() + 64 + fact.memory_bytes()
        });
        Self { traces, facts, metrics }
    }

    /// The traces of a row group, loaded only once for concurrent callers.
    pub(super) async fn runs(
        &self,
        path: &Path,
        group: usize,
        load: impl Future<Output = Result<Arc<TraceRuns>, BlockError>> + Send + Unpin,
    ) -> Result<Arc<TraceRuns>, BlockError> {
        match self.traces((path.clone(), group, TracesKind::Runs), load.map_ok(Traces::Runs)).await? {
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
        match self.traces((path.clone(), group, TracesKind::Extents), load.map_ok(Traces::Extents)).await? {
            Traces::Extents(extents) => Ok(extents),
            Traces::Runs(_) => unreachable!("the key has the kind"),
        }
    }

    async fn traces(
        &self,
        key: TracesKey,
        load: impl Future<Output = Result<Traces, BlockError>> + Send,
    ) -> Result<Traces, BlockError> {
        let mut missed = false;
        let load = async {
            missed = true;
            load.await
        };
        let traces = self.traces.load(&key, load).await;
        count(&self.metrics, RUNS, missed, self.traces.bytes());
        traces
    }

    pub(super) async fn fact(&self, path: &Path, key: FactKey) -> Option<Arc<Fact>> {
        let fact = self.facts.get(&(path.clone(), key)).await;
        count(&self.metrics, FACTS, fact.is_none(), self.facts.bytes());
        fact
    }

    pub(super) async fn learn(&self, path: &Path, key: FactKey, fact: Arc<Fact>) {
        self.facts.insert((path.clone(), key), fact).await;
    }
}
