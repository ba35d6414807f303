//! What the rules have understood so far, and how that becomes one search.

use std::time::Duration;

use vivace_traceql::ast::{Attribute, Field, FieldExpr};

use super::Words;
use super::conditions::mentions;
use super::known::{KnownNames, Names};

/// So many unknown words are searched in any order. More are a pasted message, and share one pattern.
const UNORDERED_WORDS_MAX: usize = 6;

/// What a rule has read.
pub(super) enum Term {
    Condition(FieldExpr),
    /// The span meets all of them.
    Conditions(Vec<FieldExpr>),
    /// The span belongs to one of these, or of the services of other terms.
    Services(Vec<String>),
    /// A word that names nothing, and is searched as text.
    Unknown(String),
    Slowest,
    Last(Duration),
    Filler,
}

/// The state between two rules.
pub(super) struct Reading<'a> {
    pub(super) names: Names<'a>,
    pub(super) unknown_words: Vec<String>,
    services: Vec<String>,
    conditions: Vec<FieldExpr>,
    slowest: bool,
    last: Option<Duration>,
}

impl<'a> Reading<'a> {
    pub(super) const fn new(known: &'a KnownNames) -> Self {
        Self {
            names: Names::new(known),
            unknown_words: Vec::new(),
            services: Vec::new(),
            conditions: Vec::new(),
            slowest: false,
            last: None,
        }
    }

    pub(super) fn add(&mut self, term: Term) {
        match term {
            Term::Condition(condition) => self.conditions.push(condition),
            Term::Conditions(conditions) => self.conditions.extend(conditions),
            Term::Services(services) => self.services.extend(services),
            Term::Unknown(word) => self.unknown_words.push(word),
            Term::Slowest => self.slowest = true,
            Term::Last(length) => self.last = Some(length),
            Term::Filler => {}
        }
    }

    /// The services come first, and the unknown words last.
    pub(super) fn finish(mut self) -> Words {
        let mut conditions = Vec::new();

        // They are alternatives, as a span has only one service.
        self.services.sort_unstable();
        self.services.dedup();
        if !self.services.is_empty() {
            let each = self.services.iter().map(|name| Attribute::service().equals(name.as_str()));
            conditions.push(FieldExpr::any(each));
        }

        let unknown_words: Vec<_> = self.unknown_words.iter().map(String::as_str).collect();
        if unknown_words.len() > UNORDERED_WORDS_MAX {
            self.conditions.push(mentions(&unknown_words, &self.names));
        } else {
            self.conditions.extend(unknown_words.iter().map(|word| mentions(&[word], &self.names)));
        }

        for condition in self.conditions {
            if !conditions.contains(&condition) {
                conditions.push(condition);
            }
        }

        Words {
            conditions,
            has_unknown_words: !self.unknown_words.is_empty(),
            slowest: self.slowest,
            last: self.last,
            missing: self.names.into_missing(),
        }
    }
}
