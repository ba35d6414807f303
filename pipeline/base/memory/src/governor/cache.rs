//! Caches: memory that can be reclaimed at any time.
//! Owns: accounting for cache entries, and the order in which caches are shrunk.
//! Does not own: the caches, their limits and eviction policies.
//! A cache adds what it inserts, removes what it evicts, and shrinks when another part needs the memory.

use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{Governor, Part, Permit};

/// A cache that makes room for an entry evicts this share of its bytes at once, because finding the oldest visits all.
const EVICTED_ONE_IN: usize = 8;

type Shrink = dyn Fn(usize) + Send + Sync;

/// Callbacks that shrink the registered caches.
#[derive(Default)]
pub(super) struct Shrinkers(Mutex<Vec<(Weak<Entries>, Arc<Shrink>)>>);

impl fmt::Debug for Shrinkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shrinkers({})", self.0.lock().len())
    }
}

impl Shrinkers {
    /// The caches that are not empty, with their bytes.
    fn largest_first(&self) -> Vec<(usize, Arc<Shrink>)> {
        let caches = self.0.lock();
        let mut full: Vec<_> = caches
            .iter()
            .filter_map(|(entries, shrink)| {
                let used = entries.upgrade()?.bytes();
                (used > 0).then(|| (used, Arc::clone(shrink)))
            })
            .collect();
        // The callbacks return memory, and may drop the last reference to a cache.
        drop(caches);
        full.sort_by_key(|(used, _)| std::cmp::Reverse(*used));
        full
    }
}

/// Memory of one cache's entries.
#[derive(Debug)]
struct Entries(Mutex<Permit>);

impl Entries {
    fn bytes(&self) -> usize {
        self.0.lock().bytes()
    }
}

/// The account of one cache, shared by its clones. It is closed when [`Registration`] and all clones are dropped.
#[derive(Clone, Debug)]
pub struct CacheAccount(Arc<Entries>);

impl CacheAccount {
    /// Adds an entry. False if there is no memory for it; then it should not be cached.
    #[must_use]
    pub fn try_add(&self, bytes: usize) -> bool {
        self.0.0.lock().grow(bytes).is_ok()
    }

    /// Adds an entry that is cached in any case, for caches that cannot reject what they loaded.
    pub fn add(&self, bytes: usize) {
        let mut permit = self.0.0.lock();
        let used = permit.bytes();
        permit.force_resize(used + bytes);
    }

    /// Removes an evicted entry.
    pub fn remove(&self, bytes: usize) {
        let mut permit = self.0.0.lock();
        let used = permit.bytes();
        permit.shrink_to(used.saturating_sub(bytes));
    }

    /// Bytes of all entries.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

/// While this exists, the cache is shrunk when memory runs out.
#[derive(Debug)]
pub struct Registration {
    governor: Arc<Governor>,
    account: CacheAccount,
}

impl Registration {
    /// Evicts from the largest cache, whichever needs the room. Otherwise the bytes that a scan reads once would take
    /// all that the other caches return, until those have no footer left.
    pub(crate) fn make_room(&self, bytes: usize) {
        if let Some((used, shrink)) = self.governor.shrinkers.largest_first().first() {
            shrink(bytes.max(used / EVICTED_ONE_IN));
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut caches = self.governor.shrinkers.0.lock();
        let gone: Vec<_> =
            caches.extract_if(.., |(entries, _)| entries.as_ptr() == Arc::as_ptr(&self.account.0)).collect();
        drop(caches);
        // The callback may own the last reference to the cache, whose entries are removed from the account when
        // dropped.
        drop(gone);
    }
}

impl Governor {
    /// Empties caches, the largest first, until they returned this many bytes. They keep their guaranteed share, which
    /// no other part could use. False if they had no more than that.
    pub(super) fn shrink_caches(&self, bytes: usize) -> bool {
        let spare = self.used(Part::Caches).saturating_sub(self.shares.of(Part::Caches).guaranteed);

        let mut freed = 0;
        for (used, shrink) in self.shrinkers.largest_first() {
            if freed >= bytes.min(spare) {
                break;
            }
            shrink(spare - freed);
            freed += used;
        }
        freed > 0
    }

    /// Creates an account for a cache.
    #[must_use]
    pub fn cache_account(self: &Arc<Self>) -> CacheAccount {
        CacheAccount(Arc::new(Entries(Mutex::new(self.empty(Part::Caches)))))
    }

    /// Registers `shrink`, which gets the bytes that the cache should evict. It must update the account before
    /// it returns, and must not reserve memory.
    #[must_use]
    pub fn register_cache(
        self: &Arc<Self>,
        account: &CacheAccount,
        shrink: impl Fn(usize) + Send + Sync + 'static,
    ) -> Registration {
        self.shrinkers.0.lock().push((Arc::downgrade(&account.0), Arc::new(shrink)));
        Registration { governor: Arc::clone(self), account: account.clone() }
    }
}
