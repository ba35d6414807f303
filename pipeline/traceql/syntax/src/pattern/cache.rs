//! Caches compiled patterns for the process, so that the jobs of a query share them.
//! Owns: the size of the cache. Does not own: compiling patterns.
//! Guarantee: if several threads need the same pattern at the same time, one of them compiles it.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::{DFA_BYTES_MAX, Pattern};

/// Maximum bytes of all cached patterns, each with one DFA cache.
const BYTES_MAX: usize = 64 << 20;

/// The cache of the process.
pub(super) static PATTERNS: PatternCache = PatternCache::new(BYTES_MAX);

/// The result of compiling a text.
type Slot = Arc<OnceLock<Result<Pattern, Arc<str>>>>;

/// Patterns by their text; the least recently used ones are dropped first.
#[derive(Debug)]
pub(super) struct PatternCache {
    bytes_max: usize,
    cached: Mutex<Option<CachedPatterns>>,
}

#[derive(Debug, Default)]
struct CachedPatterns {
    by_text: HashMap<Arc<str>, Entry>,
    bytes: usize,
    uses: u64,
}

#[derive(Debug)]
struct Entry {
    slot: Slot,
    /// Counted among [`CachedPatterns::bytes`]; 0 until it is compiled.
    bytes: usize,
    used: u64,
}

impl PatternCache {
    const fn new(bytes_max: usize) -> Self {
        Self { bytes_max, cached: Mutex::new(None) }
    }

    /// Returns the pattern of a text. Compiles it if it is not cached.
    pub(super) fn get(
        &self,
        text: &str,
        compile: impl FnOnce(&str) -> Result<Pattern, String>,
    ) -> Result<Pattern, Arc<str>> {
        let slot = self.slot(text);
        let mut fresh = false;
        let compiled = slot.get_or_init(|| {
            fresh = true;
            compile(text).map_err(Arc::from)
        });
        if fresh {
            self.count(text, compiled.as_ref().map_or(0, Pattern::bytes));
        }
        compiled.clone()
    }

    fn slot(&self, text: &str) -> Slot {
        let mut cached = self.cached.lock();
        let cached = cached.get_or_insert_default();
        cached.uses += 1;
        let used = cached.uses;
        if let Some(entry) = cached.by_text.get_mut(text) {
            entry.used = used;
            return Arc::clone(&entry.slot);
        }
        let slot = Slot::default();
        cached.by_text.insert(text.into(), Entry { slot: Arc::clone(&slot), bytes: 0, used });
        slot
    }

    /// Counts the bytes of a compiled pattern, and drops others if the cache is full.
    fn count(&self, text: &str, compiled: usize) {
        let mut cached = self.cached.lock();
        let cached = cached.get_or_insert_default();
        let bytes = compiled + DFA_BYTES_MAX + text.len();
        if let Some(entry) = cached.by_text.get_mut(text) {
            cached.bytes = cached.bytes - entry.bytes + bytes;
            entry.bytes = bytes;
        }
        while cached.bytes > self.bytes_max {
            // There are a few hundred entries at most. Patterns that are still being compiled are not counted yet, and
            // stay.
            let counted = cached.by_text.iter().filter(|(_, entry)| entry.bytes > 0);
            let Some((oldest, _)) = counted.min_by_key(|(_, entry)| entry.used) else { break };
            let oldest = Arc::clone(oldest);
            if let Some(entry) = cached.by_text.remove(&oldest) {
                cached.bytes -= entry.bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::pattern;

    #[test]
    fn threads_that_ask_at_the_same_time_share_one_compilation() {
        let patterns = PatternCache::new(BYTES_MAX);
        let (compiled, barrier) = (AtomicUsize::new(0), Barrier::new(4));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    barrier.wait();
                    let found = patterns.get("a+", |text| {
                        compiled.fetch_add(1, Ordering::Relaxed);
                        pattern::compile(text)
                    });
                    assert!(found.unwrap().is_match("aa"));
                });
            }
        });
        assert_eq!(compiled.into_inner(), 1);
    }

    #[test]
    fn what_was_used_longest_ago_is_dropped_first() {
        let patterns = PatternCache::new(3 * (DFA_BYTES_MAX + (32 << 10)));
        let compiled = |text: &str| {
            let mut fresh = false;
            let found = patterns.get(text, |text| {
                fresh = true;
                pattern::compile(text)
            });
            assert!(found.is_ok());
            fresh
        };
        assert!(compiled("a") && compiled("b") && compiled("c"));
        assert!(!compiled("a"), "it is kept");
        assert!(compiled("d"));
        assert!(!compiled("a") && compiled("b"), "b was used longest ago");
        let refused = |text: &str| patterns.get(text, pattern::compile).map(drop).unwrap_err();
        assert_eq!(refused("("), refused("("), "what is no pattern is kept as such");
        let bytes = patterns.cached.lock().as_ref().map_or(0, |cached| cached.bytes);
        assert!(bytes <= patterns.bytes_max, "{bytes}");
    }
}
