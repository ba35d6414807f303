//! Caches: memory that can be reclaimed at any time.
//! Owns: accounting for cache entries, and the order in which caches are shrunk.
//! Does not own: the caches, their limits and eviction policies.
//! A cache adds what it inserts, removes what it evicts, and shrinks when another part needs the memory.

use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{Governor, Part, Permit};

type Shrink = dyn Fn() + Send + Sync;

/// Callbacks that shrink the registered caches.
#[derive(Default)]
pub(super) struct Shrinkers(Mutex<Vec<(Weak<Entries>, Arc<Shrink>)>>);

impl fmt::Debug for Shrinkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shrinkers({})", self.0.lock().len())
    }
}

impl Shrinkers {
    /// Shrinks caches, the largest first, until they returned this many bytes. False if all were empty.
    pub(super) fn shrink(&self, bytes: usize) -> bool {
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
        let mut freed = 0;
        for (used, shrink) in &full {
            if freed >= bytes {
                break;
            }
            shrink();
            freed += used;
        }
        !full.is_empty()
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
    /// Creates an account for a cache.
    #[must_use]
    pub fn cache_account(self: &Arc<Self>) -> CacheAccount {
        CacheAccount(Arc::new(Entries(Mutex::new(self.empty(Part::Caches)))))
    }

    /// Registers `shrink`, which is called when other parts need the cache's memory. It must update the account before
    /// it returns, and must not reserve memory.
    #[must_use]
    pub fn register_cache(
        self: &Arc<Self>,
        account: &CacheAccount,
        shrink: impl Fn() + Send + Sync + 'static,
    ) -> Registration {
        self.shrinkers.0.lock().push((Arc::downgrade(&account.0), Arc::new(shrink)));
        Registration { governor: Arc::clone(self), account: account.clone() }
    }
}
