//! How digests name attributes, and the hashes of the index of values. All of this is stored, and must not change.

use std::borrow::Cow;

use vivace_model::indexed_keys;
use vivace_model::schema::{self, AttributeScope};
use vivace_traceql_syntax::ast::{Intrinsic, Target};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The intrinsics that are treated as attributes, with their columns, which are also their keys.
pub(super) const INTRINSICS: [(Intrinsic, &str); 5] = [
    (Intrinsic::Name, schema::NAME),
    (Intrinsic::StatusMessage, schema::STATUS_MESSAGE),
    (Intrinsic::InstrumentationName, schema::SCOPE_NAME),
    (Intrinsic::InstrumentationVersion, schema::SCOPE_VERSION),
    (Intrinsic::EventName, schema::EVENTS),
];

/// The scope of [`INTRINSICS`].
pub(super) const INTRINSIC_SCOPE: &str = "intrinsic";

/// The hash of row groups of which nothing is indexed.
pub(super) const NOTHING_INDEXED: u64 = 0x9e37_79b9_7f4a_7c15;

/// Strings and numbers have different seeds, so that equal bytes give different hashes.
const TEXT_SEED: u64 = 1;
const NUMBER_SEED: u64 = 2;
/// This many leading bits of a value's hash do not depend on its key. Entries are sorted by hash, so one request finds
/// a value under any number of keys.
const VALUE_ONLY_BITS: u32 = 24;
/// A float is exact for all integers below this.
const EXACT_INTEGERS_END: u64 = 1 << f64::MANTISSA_DIGITS;

/// The scope and the key of an attribute, as digests store them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AttributeName {
    pub(super) scope: Cow<'static, str>,
    pub(super) key: String,
}

impl AttributeName {
    /// None if the attribute has no scope, or if digests do not have it.
    pub(super) fn of(target: &Target) -> Option<Self> {
        let name = |scope: &'static str, key: &str| Some(Self { scope: scope.into(), key: key.into() });
        match target {
            Target::Scoped(AttributeScope::Resource, key) => name("resource", key),
            Target::Scoped(AttributeScope::Span, key) => name("span", key),
            Target::Scoped(AttributeScope::Instrumentation, key) => name("instrumentation", key),
            Target::Event(key) => name("event", key),
            Target::Link(key) => name("link", key),
            Target::Intrinsic(intrinsic) => {
                let (_, column) = INTRINSICS.into_iter().find(|(candidate, _)| candidate == intrinsic)?;
                name(INTRINSIC_SCOPE, column)
            }
            Target::Unscoped(_) => None,
        }
    }
}

/// The hash of a key. It leaves out the scope, so that an unscoped attribute takes one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash(pub(super) u64);

impl KeyHash {
    pub(super) fn of(key: &str) -> Self {
        Self(xxh3_64(indexed_keys::common_name(key).as_bytes()))
    }

    /// The hash of row groups that have the key.
    pub(super) const fn present(self) -> u64 {
        self.0
    }

    /// The hash of row groups that have values of the key which are not indexed.
    pub(super) const fn not_indexed(self) -> u64 {
        !self.0
    }

    /// The hash of row groups in which the key has this string.
    pub(super) fn with_text(self, text: &str) -> u64 {
        // Programs send `17` as a string, too, and searches ask for both. So both have one hash.
        match text.parse::<i64>() {
            Ok(number) if number.unsigned_abs() < EXACT_INTEGERS_END => self.with_number(number as f64),
            _ => self.with_value_hash(xxh3_64_with_seed(text.as_bytes(), TEXT_SEED)),
        }
    }

    /// The hash of row groups in which the key has this number. Conditions have all numbers as floats.
    pub(super) fn with_number(self, number: f64) -> u64 {
        // Both zeros are equal, and the addition turns the negative one into the positive one.
        let normalized = number + 0.0;
        self.with_value_hash(xxh3_64_with_seed(&normalized.to_le_bytes(), NUMBER_SEED))
    }

    /// The hash of row groups in which the key has this boolean.
    pub(super) fn with_bool(self, flag: bool) -> u64 {
        self.with_text(if flag { "true" } else { "false" })
    }

    const fn with_value_hash(self, value_hash: u64) -> u64 {
        value_hash ^ (self.0 >> VALUE_ONLY_BITS)
    }
}

/// The size of [`Omissions`]. It has 256 bits, so one byte of a hash chooses one of them.
pub(super) const OMISSIONS_BYTES: usize = 32;

/// A Bloom filter of the hashes that stand for values which are not indexed. It is in the catalog, and saves the
/// request for such a hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Omissions(pub(super) [u8; OMISSIONS_BYTES]);

impl Omissions {
    const BITS_PER_HASH: usize = 4;

    pub(super) fn insert(&mut self, hash: u64) {
        for (index, mask) in Self::bits_of(hash) {
            self.0[index] |= mask;
        }
    }

    pub(super) fn may_have(&self, hash: u64) -> bool {
        Self::bits_of(hash).all(|(index, mask)| self.0[index] & mask != 0)
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (byte, other_byte) in self.0.iter_mut().zip(other.0) {
            *byte |= other_byte;
        }
    }

    /// The bits that a hash sets, each as the index of a byte and a mask.
    fn bits_of(hash: u64) -> impl Iterator<Item = (usize, u8)> {
        let bit_numbers = hash.to_le_bytes().into_iter().take(Self::BITS_PER_HASH);
        bit_numbers.map(|bit| (usize::from(bit / 8), 1 << (bit % 8)))
    }
}
