//! Detects spans that a client sent again while the original is in an open or retained block.

use std::collections::VecDeque;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;

use hashbrown::HashMap;
use vivace_model::TenantId;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_secret};

/// The length of the hash's own default secret.
const SECRET_BYTES: usize = 192;
/// Spans that are looked up together.
const AHEAD: usize = 32;

/// Identifies a span: a keyed 128-bit hash over its bytes, its resource, scope and tenant. With a trillion spans and a
/// million remembered ones, the chance of one false match is 10^-20.
///
/// It is kept as bytes, because the alignment of an integer would pad a slot of the table from 20 bytes to 32.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint([u8; 16]);

impl Hash for Fingerprint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(u128::from_le_bytes(self.0));
    }
}

/// The hash of what spans are within: a tenant, its resource, or their scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Context(u128);

/// Remembers the fingerprints of the spans in one partition's open and retained blocks.
///
/// Each set of sealed blocks has a generation: call [`Self::next_generation`] when blocks are sealed, and
/// [`Self::forget_oldest`] when the oldest are dropped.
#[derive(Debug)]
pub struct DuplicateFilter {
    seed: u64,
    /// The key of all hashes. Given only the seed, the hash would derive it again for each span.
    secret: [u8; SECRET_BYTES],
    seen: HashMap<Fingerprint, u32, BuildHasherDefault<TakeBits>>,
    generation: u32,
    oldest: u32,
    /// A filter that is also consulted, but does not grow.
    below: Option<Arc<Self>>,
}

impl DuplicateFilter {
    /// An empty filter. The seed should be random, so that nobody can construct collisions.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let secret = std::array::from_fn(|at| xxh3_64_with_seed(&at.to_le_bytes(), seed) as u8);
        Self { seed, secret, seen: HashMap::default(), generation: 0, oldest: 0, below: None }
    }

    /// A filter that also knows the fingerprints of `below`, and stores new ones itself.
    #[must_use]
    pub fn above(below: &Arc<Self>) -> Self {
        Self { below: Some(Arc::clone(below)), ..Self::new(below.seed) }
    }

    /// Starts a new generation.
    pub const fn next_generation(&mut self) {
        self.generation += 1;
    }

    /// Forgets the oldest generation, unless it is the current one.
    pub fn forget_oldest(&mut self) {
        if self.oldest < self.generation {
            let oldest = self.oldest;
            self.seen.retain(|_, generation| *generation > oldest);
            self.oldest += 1;
            // The table does not shrink on its own.
            if self.seen.len() < self.seen.capacity() / 4 {
                self.seen.shrink_to(self.seen.len() * 2);
            }
        }
    }

    /// Number of remembered fingerprints.
    #[must_use]
    pub fn len(&self) -> usize {
        self.seen.len()
    }

    /// Whether there are no fingerprints.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// Approximate memory use in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        // At most seven of eight slots are filled. A slot has its entry and one byte of the hash.
        self.seen.capacity() / 7 * 8 * (size_of::<(Fingerprint, u32)>() + 1)
    }

    /// The context of all spans of a tenant.
    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> Context {
        Context(self.hash(tenant.as_str().as_bytes()))
    }

    /// The context of a resource or scope, given as its message and schema URL.
    pub(crate) fn within(&self, outer: Context, [origin, schema_url]: [&[u8]; 2]) -> Context {
        let hashes = [outer.0, self.hash(origin), self.hash(schema_url)].map(u128::to_le_bytes);
        Context(self.hash(hashes.as_flattened()))
    }

    /// The fingerprint of an encoded span, which includes its ids and kind.
    pub(crate) fn fingerprint(&self, scope: Context, span: &[u8]) -> Fingerprint {
        Fingerprint((self.hash(span) ^ scope.0).to_le_bytes())
    }

    fn hash(&self, bytes: &[u8]) -> u128 {
        xxh3_128_with_secret(bytes, &self.secret)
    }

    /// Remembers a span; false if it was known already.
    pub(crate) fn insert(&mut self, fingerprint: Fingerprint) -> bool {
        if self.below.as_ref().is_some_and(|below| below.seen.contains_key(&fingerprint)) {
            return false;
        }
        let generation = self.generation;
        let mut new = false;
        self.seen.entry(fingerprint).or_insert_with(|| {
            new = true;
            generation
        });
        new
    }

    /// Forgets a span that was not stored after all.
    pub(crate) fn remove(&mut self, fingerprint: Fingerprint) {
        self.seen.remove(&fingerprint);
    }
}

/// Gives the spans of a scope with their fingerprints. Nearly each lookup of one waits for memory. Several in a row
/// wait together, and leave in the processor's cache what [`DuplicateFilter::insert`] needs.
pub(crate) struct LookAhead<'a, S> {
    scope: Context,
    spans: S,
    ahead: VecDeque<(&'a [u8], Fingerprint, bool)>,
}

impl<'a, S: Iterator<Item = &'a [u8]>> LookAhead<'a, S> {
    pub(crate) fn new(scope: Context, spans: S) -> Self {
        Self { scope, spans, ahead: VecDeque::with_capacity(AHEAD) }
    }

    /// The next span, its fingerprint, and whether that was known some spans ago.
    pub(crate) fn next(&mut self, filter: &DuplicateFilter) -> Option<(&'a [u8], Fingerprint, bool)> {
        if self.ahead.is_empty() {
            let spans = self.spans.by_ref().take(AHEAD);
            self.ahead.extend(spans.map(|span| (span, filter.fingerprint(self.scope, span), false)));
            for (_, fingerprint, is_known) in &mut self.ahead {
                *is_known = filter.seen.contains_key(fingerprint);
            }
        }
        self.ahead.pop_front()
    }
}

/// Uses 64 bits of the fingerprint, which is a hash already.
#[derive(Debug, Default)]
pub(crate) struct TakeBits(u64);

impl Hasher for TakeBits {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }
    fn write_u128(&mut self, bits: u128) {
        self.0 = (bits >> 64) as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembers_until_its_generation_is_forgotten() {
        let mut filter = DuplicateFilter::new(7);
        let context = filter.of_tenant(&TenantId::default());
        let span = filter.fingerprint(context, b"span");
        assert!(filter.insert(span));
        filter.next_generation();
        assert!(!filter.insert(span));
        filter.forget_oldest();
        assert!(filter.insert(span));
        filter.forget_oldest();
        assert!(!filter.insert(span), "the present generation is never forgotten");
        filter.remove(span);
        assert!(filter.insert(span));
    }

    #[test]
    fn context_separates_its_parts() {
        let filter = DuplicateFilter::new(7);
        let tenant = filter.of_tenant(&TenantId::default());
        let span = |resource, scope| {
            filter.fingerprint(filter.within(filter.within(tenant, resource), scope), b"span")
        };
        let a = span([b"ab", b"c"], [b"", b""]);
        assert_eq!(a, span([b"ab", b"c"], [b"", b""]));
        assert_ne!(a, span([b"a", b"bc"], [b"", b""]));
        assert_ne!(a, span([b"c", b"ab"], [b"", b""]));
        assert_ne!(a, span([b"", b""], [b"ab", b"c"]));
    }

    #[test]
    fn the_seed_is_the_key_and_a_filter_above_has_the_same() {
        let span =
            |filter: &DuplicateFilter| filter.fingerprint(filter.of_tenant(&TenantId::default()), &[1; 300]);
        let below = Arc::new(DuplicateFilter::new(7));
        assert_eq!(span(&DuplicateFilter::above(&below)), span(&below));
        assert_ne!(span(&DuplicateFilter::new(8)), span(&below));
    }
}
