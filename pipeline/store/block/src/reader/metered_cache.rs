//! A cache of the reader that reports its hits, misses and size.

use std::hash::Hash;

use vivace_memory::CountedCache;

use crate::metrics::CacheLabel;
use crate::{BlockError, Metrics};

/// Block files never change, so entries never become stale.
#[derive(Debug)]
pub(super) struct MeteredCache<K, V> {
    /// Direct access is not counted.
    pub(super) entries: CountedCache<K, V>,
    label: CacheLabel,
    metrics: Metrics,
}

impl<K: Hash + Eq + Clone + Send + Sync + 'static, V: Clone + Send + Sync + 'static> MeteredCache<K, V> {
    pub(super) fn new(cache: &'static str, entries: CountedCache<K, V>, metrics: &Metrics) -> Self {
        Self { entries, label: CacheLabel { cache }, metrics: metrics.clone() }
    }

    /// The entry, loaded only once for concurrent callers.
    pub(super) async fn load(
        &self,
        key: &K,
        load: impl Future<Output = Result<V, BlockError>> + Send + Unpin,
    ) -> Result<V, BlockError> {
        let mut missed = false;
        let load = async {
            missed = true;
            load.await
        };
        let entry = self.entries.load(key, load).await;
        self.count(missed);
        entry
    }

    /// Counts a lookup, and updates the cache's size.
    pub(super) fn count(&self, missed: bool) {
        let lookups = if missed { &self.metrics.cache_misses } else { &self.metrics.cache_hits };
        lookups.get_or_create(&self.label).inc();
        let bytes = i64::try_from(self.entries.bytes()).unwrap_or(i64::MAX);
        self.metrics.cache_bytes.get_or_create(&self.label).set(bytes);
    }
}
