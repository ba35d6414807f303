//! Stores and counts the entries of a cache, whatever their types.
//! The cache is not generic and its futures are boxed, so `moka` is compiled once. Otherwise each crate that uses a
//! cache compiles it again for each type of entry.

use std::any::Any;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};

use crate::{CacheAccount, Governor, Registration};

/// A lookup by id hashes hundreds of keys, several times each: the standard hasher took a tenth of its time.
type Entries = moka::future::Cache<Box<dyn AnyKey>, Entry, RandomState>;

/// Upper bound of the steps in which the cache evicts its entries.
const STEPS_MAX: usize = 10_000;

pub(super) struct UntypedCache {
    pub(super) entries: Entries,
    account: CacheAccount,
    /// The number of the next entry.
    next: AtomicU64,
    registration: Registration,
}

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) value: AnyValue,
    bytes: usize,
    number: u64,
}

impl UntypedCache {
    pub(super) fn new(memory: &Arc<Governor>, bytes_max: u64) -> Self {
        let account = memory.cache_account();
        let evicted = account.clone();
        let entries: Entries = moka::future::Cache::builder()
            .max_capacity(bytes_max)
            .weigher(|_, entry: &Entry| u32::try_from(entry.bytes).unwrap_or(u32::MAX))
            .eviction_listener(move |_, entry, _| evicted.remove(entry.bytes))
            .build_with_hasher(RandomState::new());
        let (own, held) = (entries.clone(), account.clone());
        let registration = memory.register_cache(&account, move |bytes| {
            if bytes < held.bytes() { evict_oldest(&own, bytes) } else { evict_all(&own, &held) }
        });
        Self { entries, account, next: 0.into(), registration }
    }

    pub(super) fn entry(&self, bytes: usize, value: AnyValue) -> Entry {
        Entry { value, bytes, number: self.next.fetch_add(1, Ordering::Relaxed) }
    }

    pub(super) fn load<'a>(
        &'a self,
        key: &'a dyn AnyKey,
        load: BoxFuture<'a, Result<Entry, AnyValue>>,
    ) -> BoxFuture<'a, Result<Entry, Arc<AnyValue>>> {
        self.entries.try_get_with_by_ref(key, load.inspect_ok(|entry| self.count(entry))).boxed()
    }

    pub(super) fn get<'a>(&'a self, key: &'a dyn AnyKey) -> BoxFuture<'a, Option<Entry>> {
        self.entries.get(key).boxed()
    }

    pub(super) fn contains(&self, key: &dyn AnyKey) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn insert(&self, key: Box<dyn AnyKey>, entry: Entry) -> BoxFuture<'_, ()> {
        self.count(&entry);
        self.entries.insert(key, entry).boxed()
    }

    pub(super) fn bytes(&self) -> usize {
        self.account.bytes()
    }

    /// Adds an entry to the account. If there is no memory for it, evicts old entries of any cache.
    fn count(&self, entry: &Entry) {
        if !self.account.try_add(entry.bytes) {
            self.registration.make_room(entry.bytes);
            self.account.add(entry.bytes);
        }
    }
}

fn evict_oldest(entries: &Entries, mut bytes: usize) {
    let mut all: Vec<_> = entries.iter().map(|(key, entry)| (entry.number, key)).collect();
    all.sort_unstable_by_key(|(number, _)| *number);
    for (_, key) in all {
        // Pending while another thread changes the same entry.
        let removed = entries.remove::<dyn AnyKey>(&**key).now_or_never().flatten();
        bytes = bytes.saturating_sub(removed.map_or(0, |entry| entry.bytes));
        if bytes == 0 {
            break;
        }
    }
    entries.run_pending_tasks().now_or_never();
}

/// Evicts all current entries. Entries that are inserted meanwhile stay.
fn evict_all(entries: &Entries, account: &CacheAccount) {
    entries.invalidate_all();
    for _ in 0..STEPS_MAX {
        let before = account.bytes();
        // Pending while another thread does the same.
        if entries.run_pending_tasks().now_or_never().is_none() || account.bytes() >= before {
            return;
        }
    }
}

/// A value, or the error of loading one.
#[derive(Clone)]
pub(super) struct AnyValue(Arc<dyn Any + Send + Sync>);

impl AnyValue {
    pub(super) fn new(value: impl Any + Send + Sync) -> Self {
        Self(Arc::new(value))
    }

    pub(super) fn to<T: Any + Clone>(&self) -> T {
        self.0.downcast_ref::<T>().expect("a key has one type of value and one of error").clone()
    }
}

/// `Hash`, `Eq` and `Clone` for a trait object.
pub(super) trait AnyKey: Any + Send + Sync {
    fn hash_into(&self, hasher: &mut dyn Hasher);
    fn equals(&self, other: &dyn Any) -> bool;
    fn to_box(&self) -> Box<dyn AnyKey>;
}

impl<K: Any + Hash + Eq + Clone + Send + Sync> AnyKey for K {
    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        self.hash(&mut hasher);
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }

    fn to_box(&self) -> Box<dyn AnyKey> {
        Box::new(self.clone())
    }
}

impl Hash for dyn AnyKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash_into(hasher);
    }
}

impl PartialEq for dyn AnyKey {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl Eq for dyn AnyKey {}

impl ToOwned for dyn AnyKey {
    type Owned = Box<Self>;

    fn to_owned(&self) -> Box<Self> {
        self.to_box()
    }
}
