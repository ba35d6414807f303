//! Finds the row groups of a digest in which a row may meet a condition.
//! Owns: which hashes a condition needs, and in which order they are read.
//! Guarantee: a row group that is ruled out has no such row.

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::scan::{Condition, ScanColumn, Test, is_id_key};
use vivace_model::schema::EVENTS;
use vivace_proto::internal::label_value::Value;
use vivace_traceql_evaluation::Lists;
use vivace_traceql_syntax::ast::{Intrinsic, Target};

use super::keys::{AttributeName, INTRINSIC_SCOPE, INTRINSICS, KeyHash, NOTHING_INDEXED, Omissions};
use super::names::{Page, page_of};
use crate::hash_index::Location;

/// A disjunction with more leaves is not looked up. An unscoped attribute has five, one for each scope.
const LEAVES_MAX: usize = 512;
/// If more values of a key pass a test, all row groups with the key are taken instead of looking up each value.
const PASSING_VALUES_MAX: usize = 4;

/// The part of a condition that the index of values can test.
#[derive(Clone, Debug)]
pub struct ValueLookup {
    root: Node,
}

#[derive(Clone, Debug)]
enum Node {
    /// A conjunction. It has at least one part.
    All(Vec<Self>),
    /// A disjunction.
    Any(Vec<Self>),
    Leaf(Leaf),
}

/// A test of one attribute.
#[derive(Clone, Debug)]
struct Leaf {
    name: AttributeName,
    test: Test,
}

/// How rare the matches of a condition probably are, from the most common to the rarest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rarity {
    /// A test other than equality, or a value that many spans share, like those of a resource.
    Common,
    /// A given value of a span, an event or a link.
    Unknown,
    /// A given value of a key that suggests ids.
    Id,
}

impl ValueLookup {
    /// None if the index can rule out nothing.
    #[must_use]
    pub fn of(condition: &Condition) -> Option<Self> {
        Node::of(condition).map(|root| Self { root })
    }

    /// Whether it asks for a given value of a key that suggests ids.
    #[must_use]
    pub fn is_for_id(&self) -> bool {
        self.root.rarity() == Rarity::Id
    }

    /// Splits it into lookups that must both hold. The first has the rarest values, and most often makes the second
    /// needless.
    pub(super) fn split_by_rarity(&self) -> (Self, Option<Self>) {
        let Node::All(parts) = &self.root else { return (self.clone(), None) };

        let rarity = self.root.rarity();
        let (rarest, others): (Vec<Node>, Vec<Node>) =
            parts.iter().cloned().partition(|part| part.rarity() == rarity);

        let first = Self { root: Node::All(rarest) };
        if others.is_empty() {
            return (first, None);
        }
        (first, Some(Self { root: Node::All(others) }))
    }

    /// The pages of names with the values that patterns and ranges are tested on.
    pub(super) fn pages(&self) -> BTreeSet<usize> {
        let leaves = self.root.leaves().into_iter().filter(|leaf| leaf.needs_stored_values());
        leaves.map(|leaf| page_of(&leaf.name.key)).collect()
    }

    /// For each leaf, the hashes of which a row group with a match has at least one.
    pub(super) fn hashes(&self, pages: &BTreeMap<usize, Page>, omissions: &Omissions) -> Vec<Vec<u64>> {
        self.root.leaves().into_iter().map(|leaf| leaf.hashes(pages, omissions)).collect()
    }

    /// The row groups of the lookup, from those of each leaf in the order of [`Self::hashes`].
    pub(super) fn combine(
        &self,
        mut by_leaf: impl Iterator<Item = BTreeSet<Location>>,
    ) -> BTreeSet<Location> {
        self.root.combine(&mut by_leaf)
    }
}

impl Node {
    /// None if the index can rule out nothing.
    fn of(condition: &Condition) -> Option<Self> {
        match condition {
            Condition::Always => None,
            Condition::All(parts) => {
                // Without one of its parts, a conjunction only rules out less.
                let parts: Vec<_> = parts.iter().filter_map(Self::of).collect();
                (!parts.is_empty()).then_some(Self::All(parts))
            }
            Condition::Any(parts) => {
                // A disjunction needs all its parts, because any of them may match.
                let any = Self::Any(parts.iter().map(Self::of).collect::<Option<_>>()?);
                (any.leaves().len() <= LEAVES_MAX).then_some(any)
            }
            Condition::Leaf(column, test) => {
                let target = target_of(column)?.with_common_name();
                Some(Self::Leaf(Leaf { name: AttributeName::of(&target)?, test: test.clone() }))
            }
        }
    }

    /// Its leaves, from left to right.
    fn leaves(&self) -> Vec<&Leaf> {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::leaves).collect(),
            Self::Leaf(leaf) => vec![leaf],
        }
    }

    /// The rarity of its rarest leaf.
    fn rarity(&self) -> Rarity {
        self.leaves().into_iter().map(Leaf::rarity).max().unwrap_or(Rarity::Common)
    }

    /// Takes the row groups of each of its leaves from `by_leaf`, and combines them.
    fn combine(&self, by_leaf: &mut impl Iterator<Item = BTreeSet<Location>>) -> BTreeSet<Location> {
        let combined = match self {
            Self::All(parts) => {
                let by_part = parts.iter().map(|part| part.combine(by_leaf));
                by_part.reduce(|intersection, row_groups| &intersection & &row_groups)
            }
            Self::Any(parts) => {
                let by_part = parts.iter().map(|part| part.combine(by_leaf));
                by_part.reduce(|union, row_groups| &union | &row_groups)
            }
            Self::Leaf(_) => by_leaf.next(),
        };
        combined.unwrap_or_default()
    }
}

impl Leaf {
    fn rarity(&self) -> Rarity {
        if !self.test.is_equality() {
            return Rarity::Common;
        }
        if is_id_key(&self.name.key) {
            return Rarity::Id;
        }
        match &*self.name.scope {
            "resource" | "instrumentation" | INTRINSIC_SCOPE => Rarity::Common,
            _ => Rarity::Unknown,
        }
    }

    /// Whether it is a pattern or a range. These have no hash, so they are tested on the values that the section of
    /// names has.
    fn needs_stored_values(&self) -> bool {
        !self.test.is_equality() && !matches!(self.test, Test::Exists)
    }

    /// The hashes of which a row group with a match has at least one.
    fn hashes(&self, pages: &BTreeMap<usize, Page>, omissions: &Omissions) -> Vec<u64> {
        let key = KeyHash::of(&self.name.key);
        let value_hashes = self.value_hashes(key, pages);
        let knows_values = value_hashes.is_some();

        // If the matching values are unknown, every row group with the key may have a match.
        let mut hashes = value_hashes.unwrap_or_else(|| vec![key.present()]);
        if hashes.is_empty() {
            // The names have all values of the key, indexed or not, and none of them matches.
            return hashes;
        }

        // A match may also be among the values that are not indexed.
        if omissions.may_have(NOTHING_INDEXED) {
            hashes.push(NOTHING_INDEXED);
        }
        if knows_values && omissions.may_have(key.not_indexed()) {
            hashes.push(key.not_indexed());
        }
        hashes
    }

    /// The hashes of the values that pass the test. None if these are unknown, or many.
    fn value_hashes(&self, key: KeyHash, pages: &BTreeMap<usize, Page>) -> Option<Vec<u64>> {
        if self.needs_stored_values() {
            let page = pages.get(&page_of(&self.name.key))?;
            return self.passing_stored_values(key, page);
        }

        match &self.test {
            // The index has the elements of a list, and not its JSON.
            Test::Text(text) if Lists::equal_to(text) != Lists::Elements => None,
            Test::Text(text) => Some(vec![key.with_text(text)]),
            // This is an equality: a large integer lies between two neighbouring floats.
            Test::Between(least, most) => Some(vec![key.with_number(*least), key.with_number(*most)]),
            Test::Bool(flag) => Some(vec![key.with_bool(*flag)]),
            Test::Exists | Test::TextMatches(_) => None,
        }
    }

    /// As [`Self::value_hashes`], for a pattern or a range.
    fn passing_stored_values(&self, key: KeyHash, page: &Page) -> Option<Vec<u64>> {
        let AttributeName { scope, key: key_name } = &self.name;
        let stored = page.attributes.iter().find(|stored| stored.key == *key_name && stored.scope == *scope);
        let Some(stored) = stored else { return Some(Vec::new()) };
        let values = stored.decode_values().ok().flatten()?;

        let mut hashes = Vec::new();
        for value in values.into_iter().filter_map(|(value, _)| value.value) {
            let Some(hash) = self.hash_if_passing(key, &value) else { continue };
            hashes.push(hash);
            if hashes.len() > PASSING_VALUES_MAX {
                return None;
            }
        }
        Some(hashes)
    }

    fn hash_if_passing(&self, key: KeyHash, value: &Value) -> Option<u64> {
        let hash_if_in_range = |number: f64| match self.test {
            Test::Between(least, most) if (least..=most).contains(&number) => Some(key.with_number(number)),
            _ => None,
        };

        match (value, &self.test) {
            (Value::Text(text), Test::TextMatches(matches)) if matches(text) => Some(key.with_text(text)),
            (Value::Int(number), _) => hash_if_in_range(*number as f64),
            (Value::Float(number), _) => hash_if_in_range(*number),
            _ => None,
        }
    }
}

/// The attribute that a column of a condition has; none for a fixed column that is not indexed.
fn target_of(column: &ScanColumn) -> Option<Target> {
    let target = match column {
        ScanColumn::Fixed(name) => {
            let (intrinsic, _) = INTRINSICS.into_iter().find(|(_, column)| column == name)?;
            Target::Intrinsic(intrinsic)
        }
        ScanColumn::EventName => Target::Intrinsic(Intrinsic::EventName),
        ScanColumn::Attribute(scope, key) => Target::Scoped(*scope, key.as_str().into()),
        ScanColumn::ElementAttribute(EVENTS, key) => Target::Event(key.as_str().into()),
        ScanColumn::ElementAttribute(_, key) => Target::Link(key.as_str().into()),
    };
    Some(target)
}
