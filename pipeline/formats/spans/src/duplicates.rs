//! Detects spans that a client sent again while the original is in an open or retained block.

mod fingerprints;

use std::collections::VecDeque;
use std::sync::Arc;

use vivace_model::TenantId;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_secret};

use self::fingerprints::Fingerprints;

/// The length of the hash's own default secret.
const SECRET_BYTES: usize = 192;
/// Spans that are looked up together.
const AHEAD: usize = 32;

/// Identifies a span: a keyed 128-bit hash over its bytes, its resource, scope and tenant. With a trillion spans and a
/// million remembered ones, the chance of one false match is 10^-20.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint([u8; 16]);

/// The hash of the tenant, resource or scope that spans belong to.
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
    seen: Fingerprints,
    /// How many were inserted in each generation before the current one, oldest first.
    earlier: VecDeque<usize>,
    /// A filter that is also consulted, but does not grow.
    below: Option<Arc<Self>>,
}

impl DuplicateFilter {
    /// An empty filter. The seed should be random, so that nobody can construct collisions.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let secret = std::array::from_fn(|at| xxh3_64_with_seed(&at.to_le_bytes(), seed) as u8);
        Self { seed, secret, seen: Fingerprints::default(), earlier: VecDeque::new(), below: None }
    }

    /// A filter that also knows the fingerprints of `below`, and stores new ones itself.
    #[must_use]
    pub fn above(below: &Arc<Self>) -> Self {
        Self { below: Some(Arc::clone(below)), ..Self::new(below.seed) }
    }

    /// Starts a new generation.
    pub fn next_generation(&mut self) {
        self.earlier.push_back(self.seen.len() - self.earlier.iter().sum::<usize>());
    }

    /// Forgets the oldest generation, unless it is the current one.
    pub fn forget_oldest(&mut self) {
        if let Some(count) = self.earlier.pop_front() {
            self.seen.drop_oldest(count);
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
        self.len() == 0
    }

    /// Approximate memory use in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.seen.memory_bytes()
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
        !self.below.as_ref().is_some_and(|below| below.seen.contains(fingerprint))
            && self.seen.insert(fingerprint)
    }

    /// Forgets the span that was just inserted, because it was not stored after all.
    pub(crate) fn remove_newest(&mut self) {
        self.seen.remove_newest();
    }
}

/// Gives the spans of a scope with their fingerprints, after preparing the filter for several at once.
pub(crate) struct LookAhead<'a, S> {
    scope: Context,
    spans: S,
    ahead: VecDeque<(&'a [u8], Fingerprint)>,
}

impl<'a, S: Iterator<Item = &'a [u8]>> LookAhead<'a, S> {
    pub(crate) fn new(scope: Context, spans: S) -> Self {
        Self { scope, spans, ahead: VecDeque::with_capacity(AHEAD) }
    }

    /// The next span and its fingerprint.
    pub(crate) fn next(&mut self, filter: &DuplicateFilter) -> Option<(&'a [u8], Fingerprint)> {
        if self.ahead.is_empty() {
            let spans = self.spans.by_ref().take(AHEAD);
            self.ahead.extend(spans.map(|span| (span, filter.fingerprint(self.scope, span))));
            filter.seen.prefetch(self.ahead.iter().map(|(_, fingerprint)| *fingerprint));
        }
        self.ahead.pop_front()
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
        let other = filter.fingerprint(context, b"other");
        assert!(filter.insert(other));
        filter.remove_newest();
        assert!(filter.insert(other) && !filter.insert(span));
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
