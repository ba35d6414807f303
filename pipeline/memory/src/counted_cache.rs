//! A cache whose entries count as memory of the process, and which is emptied when other parts need the memory.
//! Owns: accounting for entries. Does not own: what is cached.

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use ahash::RandomState;
use futures::FutureExt;

use crate::{CacheAccount, Governor, Registration};

/// A lookup by id hashes hundreds of keys, several times each: the standard hasher took a tenth of its time.
type Cache<K, V> = moka::future::Cache<K, V, RandomState>;

/// Upper bound of the steps in which the cache evicts its entries.
const STEPS_MAX: usize = 10_000;

/// A cache with a size limit in bytes.
pub struct CountedCache<K, V> {
    cache: Cache<K, V>,
    weigh: fn(&K, &V) -> usize,
    account: CacheAccount,
    /// Dropped before the cache.
    _registration: Registration,
}

impl<K, V> fmt::Debug for CountedCache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CountedCache({} bytes)", self.account.bytes())
    }
}

impl<K, V> CountedCache<K, V>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Creates a cache. `weigh` returns the size of an entry in bytes.
    #[must_use]
    pub fn new(memory: &Arc<Governor>, bytes_max: u64, weigh: fn(&K, &V) -> usize) -> Self {
        let account = memory.cache_account();
        let evicted = account.clone();
        let cache: Cache<K, V> = moka::future::Cache::builder()
            .max_capacity(bytes_max)
            .weigher(move |key, value| u32::try_from(weigh(key, value)).unwrap_or(u32::MAX))
            .eviction_listener(move |key, value, _| evicted.remove(weigh(&key, &value)))
            .build_with_hasher(RandomState::new());
        let (own, held) = (cache.clone(), account.clone());
        let registration = memory.register_cache(&account, move || evict_all(&own, &held));
        Self { cache, weigh, account, _registration: registration }
    }

    /// The entry, loaded only once for concurrent callers.
    ///
    /// # Errors
    /// The error of `load`. The next call loads again.
    pub async fn load<E: Clone + Send + Sync + 'static>(
        &self,
        key: &K,
        load: impl Future<Output = Result<V, E>>,
    ) -> Result<V, E> {
        let counted = async {
            let value = load.await?;
            self.count(key, &value);
            Ok::<_, E>(value)
        };
        // Boxed: loading is rare and its state is large.
        let value = self.cache.try_get_with_by_ref(key, Box::pin(counted)).await;
        value.map_err(|error| E::clone(&error))
    }

    /// The entry, if it is cached.
    pub async fn get(&self, key: &K) -> Option<V> {
        self.cache.get(key).await
    }

    /// Whether the entry is cached. Does not count as a use.
    #[must_use]
    pub fn contains(&self, key: &K) -> bool {
        self.cache.contains_key(key)
    }

    /// Inserts an entry.
    pub async fn insert(&self, key: K, value: V) {
        self.count(&key, &value);
        self.cache.insert(key, value).await;
    }

    /// Bytes of all entries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.account.bytes() as u64
    }

    /// Adds an entry to the account. If there is no memory for it, evicts all others.
    fn count(&self, key: &K, value: &V) {
        let bytes = (self.weigh)(key, value);
        if !self.account.try_add(bytes) {
            evict_all(&self.cache, &self.account);
            self.account.add(bytes);
        }
    }
}

/// Evicts all current entries. Entries that are inserted meanwhile stay.
fn evict_all<K, V>(cache: &Cache<K, V>, account: &CacheAccount)
where
    K: Hash + Eq + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    cache.invalidate_all();
    for _ in 0..STEPS_MAX {
        let before = account.bytes();
        // Pending while another thread does the same.
        if cache.run_pending_tasks().now_or_never().is_none() || account.bytes() >= before {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Part, Shares};
    use bytes::Bytes;

    fn memory() -> Arc<Governor> {
        Governor::new(Shares::exact(10_000, &[(Part::Caches, 10_000, 0), (Part::Answers, 10_000, 0)]))
    }

    fn cache(memory: &Arc<Governor>, bytes_max: u64) -> CountedCache<u32, Bytes> {
        CountedCache::new(memory, bytes_max, |_, value| value.len())
    }

    async fn fill(cache: &CountedCache<u32, Bytes>, keys: std::ops::Range<u32>) {
        for key in keys {
            let loaded = cache.load(&key, async { Ok::<_, ()>(Bytes::from(vec![0; 10])) }).await;
            assert_eq!(loaded.unwrap().len(), 10);
        }
    }

    #[tokio::test]
    async fn entries_count_while_they_are_kept() {
        let memory = memory();
        let cache = cache(&memory, 500);
        fill(&cache, 0..30).await;
        fill(&cache, 0..30).await;
        assert_eq!((memory.used(Part::Caches), cache.bytes()), (300, 300));
        fill(&cache, 100..300).await;
        cache.cache.run_pending_tasks().await;
        assert!(memory.used(Part::Caches) <= 500, "{} bytes", memory.used(Part::Caches));
        cache.insert(0, Bytes::from_static(b"another")).await;
        cache.cache.run_pending_tasks().await;
        assert_eq!(memory.used(Part::Caches) as u64, cache.cache.weighted_size());
        drop(cache);
        assert_eq!(memory.total(), 0);
    }

    #[tokio::test]
    async fn others_get_all_of_it() {
        let memory = memory();
        let cache = cache(&memory, 10_000);
        fill(&cache, 0..1000).await;
        let answers = memory.reserve(Part::Answers, 9_990).expect("the cache gives way");
        assert_eq!(cache.bytes(), 0);
        assert!(cache.get(&7).await.is_none());
        fill(&cache, 0..3).await;
        assert!(cache.bytes() <= 10, "there is room for one entry only: {} bytes", cache.bytes());
        drop(answers);
        fill(&cache, 10..20).await;
        assert!(cache.get(&15).await.is_some());
    }
}
