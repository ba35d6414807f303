//! Facts about all values of a column chunk, from its dictionary or bloom filter.
//! Owns: locating, decoding and caching them. Does not own: the conclusions.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, StringArray};
use bytes::Bytes;
use parquet::basic::Type;
use vivace_model::indexed_keys;
use vivace_model::schema::FOLDED_KEY;
use vivace_parquet::{BloomFilter, BloomKey, Decoded, Fetched, dictionary_strings};

use super::group::Group;
use crate::BlockError;
use crate::reader::file_source::blocking;

/// The member of an attribute with its key.
pub(super) const KEY: &str = "key";

/// Identifies a fact by column chunk and kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::reader) struct FactKey {
    pub(super) group: usize,
    pub(super) leaf: usize,
    pub(super) kind: FactKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::reader) enum FactKind {
    Bloom,
    Dictionary,
}

/// A fact about a chunk's values.
#[derive(Debug)]
pub(in crate::reader) enum Fact {
    /// Rules out strings that are not among the values.
    Bloom(BloomFilter),
    /// Includes all values, and possibly more.
    Dictionary(StringArray),
}

/// Facts by key.
pub(super) type Facts = HashMap<FactKey, Arc<Fact>>;

impl Fact {
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Bloom(bloom) => bloom.memory_bytes(),
            Self::Dictionary(values) => values.get_array_memory_size(),
        }
    }

    /// Bytes that [`Self::may_have`] goes through, about.
    pub(super) fn tested_bytes(&self) -> usize {
        match self {
            Self::Bloom(_) => 0,
            Self::Dictionary(_) => self.memory_bytes(),
        }
    }

    /// Whether the values may include the string.
    pub(super) fn may_have(&self, text: &str) -> bool {
        match self {
            Self::Bloom(bloom) => bloom.may_have(BloomKey::new(text.as_bytes())),
            Self::Dictionary(values) => values.iter().flatten().any(|value| value == text),
        }
    }

    /// Whether a list whose keys these are may include the attribute, by itself or in a folded item.
    pub(super) fn may_have_key(&self, key: &str) -> bool {
        match self {
            _ if !indexed_keys::has_wildcard(key) => self.may_have(key) || self.may_have(FOLDED_KEY),
            Self::Bloom(_) => true,
            Self::Dictionary(keys) => {
                keys.iter().flatten().any(|own| own == FOLDED_KEY || indexed_keys::matches(key, own))
            }
        }
    }
}

impl Group {
    /// The dictionary of a string chunk, if it includes all values.
    pub(super) fn dictionary(&self, leaf: usize) -> Decoded<Option<FactKey>> {
        let index = self.index.leaf(leaf)?;
        let found = index.chunk.all_in_dictionary && !index.dictionary().is_empty();
        let found = found && index.column.physical_type() == Type::BYTE_ARRAY;
        Ok(found.then_some(FactKey { group: self.number, leaf, kind: FactKind::Dictionary }))
    }

    /// The bloom filter of a string chunk, if it has one.
    pub(super) fn bloom(&self, leaf: usize) -> Decoded<Option<FactKey>> {
        let index = self.index.leaf(leaf)?;
        let found = !index.chunk.filter.is_empty() && index.column.physical_type() == Type::BYTE_ARRAY;
        Ok(found.then_some(FactKey { group: self.number, leaf, kind: FactKind::Bloom }))
    }

    /// The facts, from the cache or else from the file.
    pub(super) async fn facts(self: &Arc<Self>, keys: &[FactKey]) -> Result<Facts, BlockError> {
        let (mut facts, missing, fetched) = self.recall(keys).await?;
        if missing.is_empty() {
            return Ok(facts);
        }
        let bytes = fetched.bytes();
        let (own, fetched) = (Arc::clone(self), Arc::new(fetched));
        let work =
            move || missing.into_iter().map(|key| Ok((key, Arc::new(own.fact(key, &fetched)?)))).collect();
        let learnt: Facts = blocking(&self.block.source(), bytes, work).await?;
        facts.extend(learnt.iter().map(|(key, fact)| (*key, Arc::clone(fact))));
        self.remember(learnt).await;
        Ok(facts)
    }

    /// Cached facts, and the file ranges from which the missing ones are decoded.
    pub(super) async fn recall(
        &self,
        keys: &[FactKey],
    ) -> Result<(Facts, Vec<FactKey>, Fetched), BlockError> {
        let (mut known, mut missing, mut ranges) = (Facts::new(), Vec::new(), Vec::new());
        for &key in keys {
            if known.contains_key(&key) || missing.contains(&key) {
                continue;
            }
            if let Some(fact) = self.block.cache.fact(&self.block.path, key).await {
                known.insert(key, fact);
                continue;
            }
            missing.push(key);
            ranges.push(self.checked(|| self.range_of(key))?);
        }
        let fetched =
            if ranges.is_empty() { Fetched::default() } else { self.block.source().ranges(ranges).await? };
        Ok((known, missing, fetched))
    }

    fn range_of(&self, key: FactKey) -> Decoded<Range<u64>> {
        let index = self.index.leaf(key.leaf)?;
        Ok(match key.kind {
            FactKind::Bloom => index.chunk.filter.clone(),
            FactKind::Dictionary => index.dictionary().clone(),
        })
    }

    /// Decodes a fact.
    pub(super) fn fact(&self, key: FactKey, fetched: &Arc<Fetched>) -> Decoded<Fact> {
        Ok(match key.kind {
            FactKind::Bloom => {
                let stored = fetched.get(self.range_of(key)?).ok_or("its filter was not read")?;
                // It may be a part of a cached file.
                Fact::Bloom(BloomFilter::new(&Bytes::copy_from_slice(&stored))?)
            }
            FactKind::Dictionary => {
                Fact::Dictionary(dictionary_strings(fetched, self.index.leaf(key.leaf)?)?)
            }
        })
    }

    /// Caches facts.
    pub(super) async fn remember(&self, facts: Facts) {
        for (key, fact) in facts {
            self.block.cache.learn(&self.block.path, key, fact).await;
        }
    }
}
