//! The names that spans have, as far as they were looked up.
//! Guarantee: rules get names only through [`Names`], which notes what they miss. So no other names are looked up.

use std::cell::OnceCell;
use std::collections::HashMap;

use vivace_traceql_syntax::ast::{Attribute, Literal, Target};

/// Longer values are left out, which bounds the work of comparing words with them.
const VALUE_BYTES_MAX: usize = 1 << 10;
/// Maximum length of a word that is sought among values. Its lookup repeats it for each attribute.
const SOUGHT_BYTES_MAX: usize = 100;

/// Names that words may need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The names of attributes.
    Attributes,
    /// The strings among the values of an attribute.
    Values(Attribute),
    /// The attributes that have this word as their value.
    Holders(String),
}

/// A value that a word spells, and an attribute that has it.
#[derive(Clone, Debug, PartialEq)]
pub struct HeldValue {
    /// The attribute.
    pub attribute: Attribute,
    /// The value, in the case and the type of the spans.
    pub value: Literal,
}

/// The answers to lookups.
#[derive(Debug, Default)]
pub struct KnownNames {
    attributes: Option<Vec<Attribute>>,
    /// Whether no span of the search has another attribute.
    has_all_attributes: bool,
    values: HashMap<Attribute, Vec<Value>>,
    holders: HashMap<String, Vec<HeldValue>>,
}

/// A string that some span has.
#[derive(Debug)]
pub(super) struct Value {
    pub(super) text: String,
    pub(super) lower_case: String,
}

/// The known names during one reading.
pub(super) struct Names<'a> {
    known: &'a KnownNames,
    missing: OnceCell<Lookup>,
}

impl KnownNames {
    /// Answers [`Lookup::Attributes`]. Of two that fit a word, the first is taken. Unless they are all that the search
    /// can meet, conditions also try the attributes that are not among them.
    pub fn set_attributes(&mut self, attributes: Vec<Attribute>, are_all: bool) {
        self.attributes = Some(attributes);
        self.has_all_attributes = are_all;
    }

    /// Answers [`Lookup::Values`].
    pub fn set_values(&mut self, attribute: Attribute, values: impl IntoIterator<Item = String>) {
        let usable = values.into_iter().filter(|text| (1..=VALUE_BYTES_MAX).contains(&text.len()));
        let values = usable.map(|text| Value { lower_case: text.to_lowercase(), text });
        self.values.insert(attribute, values.collect());
    }

    /// Answers [`Lookup::Holders`].
    pub fn set_holders(&mut self, word: String, holders: Vec<HeldValue>) {
        self.holders.insert(word, holders);
    }

    /// The answer to [`Lookup::Attributes`], which words ask for before any holders.
    #[must_use]
    pub fn attributes(&self) -> &[Attribute] {
        self.attributes.as_deref().unwrap_or_default()
    }
}

impl<'a> Names<'a> {
    pub(super) const fn new(known: &'a KnownNames) -> Self {
        Self { known, missing: OnceCell::new() }
    }

    /// The first lookup that was asked for and has no answer.
    pub(super) fn into_missing(self) -> Option<Lookup> {
        self.missing.into_inner()
    }

    pub(super) fn attributes(&self) -> &'a [Attribute] {
        self.or_missing(self.known.attributes.as_deref(), || Lookup::Attributes)
    }

    /// Whether spans may have attributes that are not known.
    pub(super) const fn may_lack_attributes(&self) -> bool {
        !self.known.has_all_attributes
    }

    /// Those of the attributes that a span may have.
    pub(super) fn possible(&self, attributes: impl IntoIterator<Item = Attribute>) -> Vec<Attribute> {
        attributes.into_iter().filter(|attribute| self.has(attribute) || self.may_lack_attributes()).collect()
    }

    pub(super) fn values(&self, attribute: &Attribute) -> &'a [Value] {
        if !self.has(attribute) {
            return &[];
        }

        let values = self.known.values.get(attribute).map(Vec::as_slice);
        self.or_missing(values, || Lookup::Values(attribute.clone()))
    }

    pub(super) fn holders(&self, word: &str) -> &'a [HeldValue] {
        if word.len() > SOUGHT_BYTES_MAX || self.attributes().is_empty() {
            return &[];
        }

        let holders = self.known.holders.get(word).map(Vec::as_slice);
        self.or_missing(holders, || Lookup::Holders(word.to_owned()))
    }

    fn has(&self, attribute: &Attribute) -> bool {
        let is_built_in =
            matches!(attribute.target, Target::Intrinsic(_)) || *attribute == Attribute::service();
        is_built_in || self.attributes().contains(attribute)
    }

    fn or_missing<T>(&self, answer: Option<&'a [T]>, lookup: impl FnOnce() -> Lookup) -> &'a [T] {
        if answer.is_none() {
            self.missing.get_or_init(lookup);
        }
        answer.unwrap_or_default()
    }
}
