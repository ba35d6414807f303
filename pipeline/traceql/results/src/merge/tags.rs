//! Merges names and values of attributes, up to a limit.

use std::borrow::{Borrow, Cow};
use std::collections::BTreeSet;

use vivace_model::indexed_keys;
use vivace_proto::internal::{FoundTagScope, FoundTags};
use vivace_traceql_evaluation::{EvalError, LabelKey, RETURNED_BYTES_MAX};

use crate::GroupLimit;

/// Scopes of names, in the order of results.
pub(crate) const TAG_SCOPES: [&str; 5] = ["resource", "span", "event", "link", "instrumentation"];

/// The tags of several jobs.
#[derive(Debug)]
pub struct TagsMerger {
    sets: TagSets,
    groups: GroupLimit,
}

impl TagsMerger {
    /// An empty merger for at most `names_max` names in each scope and `values_max` values.
    #[must_use]
    pub fn new(names_max: usize, values_max: usize) -> Self {
        Self { sets: TagSets::new(names_max, values_max), groups: GroupLimit::default() }
    }

    /// Limits the memory.
    #[must_use]
    pub const fn with_limit(mut self, groups: GroupLimit) -> Self {
        self.groups = groups;
        self
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.sets.bytes()
    }

    /// Adds the results of a job.
    ///
    /// # Errors
    /// [`EvalError::TooLarge`] if names and values take more memory than they may.
    pub fn add(&mut self, found: FoundTags) -> Result<(), EvalError> {
        self.sets.truncated |= found.truncated;
        for scope in found.scopes {
            let Some(number) = TAG_SCOPES.iter().position(|name| *name == scope.name) else { continue };
            for tag in scope.tags {
                self.sets.insert_name(number, &tag);
            }
        }
        for value in found.values {
            self.sets.insert_value(LabelKey::of_message(Some(value)));
        }
        self.groups.check(self.bytes())
    }

    /// The tags so far: sorted, without empty scopes.
    #[must_use]
    pub fn best(&self) -> FoundTags {
        self.sets.clone().into_found()
    }

    /// The tags.
    #[must_use]
    pub fn finish(self) -> FoundTags {
        self.sets.into_found()
    }
}

/// Names by scope, and values.
#[derive(Clone, Debug)]
pub(crate) struct TagSets {
    names: [LeastSet<String>; TAG_SCOPES.len()],
    values: LeastSet<LabelKey>,
    truncated: bool,
}

impl TagSets {
    pub(crate) fn new(names_max: usize, values_max: usize) -> Self {
        Self {
            names: std::array::from_fn(|_| LeastSet::new(names_max)),
            values: LeastSet::new(values_max),
            truncated: false,
        }
    }

    /// Adds a name to the scope with this index in [`TAG_SCOPES`]. Keys that differ only in indexes have one name.
    pub(crate) fn insert_name(&mut self, scope: usize, key: &str) {
        let name = match TAG_SCOPES[scope] {
            "span" | "event" | "link" => indexed_keys::common_name(key),
            _ => Cow::Borrowed(key),
        };
        if !self.names[scope].contains(&*name) {
            self.names[scope].insert(name.into_owned());
        }
    }

    /// Adds a value, unless it is nil or too long to be suggested.
    pub(crate) fn insert_value(&mut self, value: LabelKey) {
        match value {
            LabelKey::Nil => {}
            LabelKey::Text(text) if text.len() > RETURNED_BYTES_MAX => self.values.truncated = true,
            value => self.values.insert(value),
        }
    }

    /// Adds a string. Copies it only if it is within the limit.
    pub(crate) fn insert_text(&mut self, text: &str) {
        match self.values.bar() {
            _ if text.len() > RETURNED_BYTES_MAX => self.values.truncated = true,
            // Texts sort after all other types.
            Some(LabelKey::Text(last)) if text <= &**last => self.insert_value(LabelKey::text(text)),
            None => self.insert_value(LabelKey::text(text)),
            Some(_) => self.values.truncated = true,
        }
    }

    /// Estimated bytes of memory.
    pub(crate) const fn bytes(&self) -> usize {
        let (mut bytes, mut scope) = (self.values.bytes, 0);
        while scope < self.names.len() {
            bytes += self.names[scope].bytes;
            scope += 1;
        }
        bytes
    }

    pub(crate) fn into_found(self) -> FoundTags {
        let truncated =
            self.truncated || self.values.truncated || self.names.iter().any(|names| names.truncated);
        let scopes = TAG_SCOPES.iter().zip(self.names).filter(|(_, names)| !names.items.is_empty());
        FoundTags {
            scopes: scopes
                .map(|(scope, names)| FoundTagScope {
                    name: (*scope).to_owned(),
                    tags: names.items.into_iter().collect(),
                })
                .collect(),
            values: self.values.items.iter().filter_map(LabelKey::message).collect(),
            truncated,
        }
    }
}

/// Keeps the least items, so that the result does not depend on the order in which items are added.
#[derive(Clone, Debug)]
struct LeastSet<T> {
    items: BTreeSet<T>,
    max: usize,
    /// Memory of the items.
    bytes: usize,
    truncated: bool,
}

/// An item with text on the heap.
trait TextBytes {
    fn text_bytes(&self) -> usize;
}

impl TextBytes for String {
    fn text_bytes(&self) -> usize {
        self.len()
    }
}

impl TextBytes for LabelKey {
    fn text_bytes(&self) -> usize {
        self.bytes()
    }
}

impl<T: Ord + TextBytes> LeastSet<T> {
    const fn new(max: usize) -> Self {
        Self { items: BTreeSet::new(), max, bytes: 0, truncated: false }
    }

    fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.items.contains(item)
    }

    /// If the set is full: a new item must be less than this one.
    fn bar(&self) -> Option<&T> {
        if self.items.len() < self.max { None } else { self.items.last() }
    }

    fn insert(&mut self, item: T) {
        let bytes = Self::bytes_of(&item);
        if !self.items.insert(item) {
            return;
        }
        self.bytes += bytes;
        if self.items.len() > self.max
            && let Some(last) = self.items.pop_last()
        {
            self.bytes -= Self::bytes_of(&last);
            self.truncated = true;
        }
    }

    fn bytes_of(item: &T) -> usize {
        // Tree nodes are at least half full.
        2 * size_of::<T>() + item.text_bytes()
    }
}
