//! The parser's state: what the rules have understood so far, and how that becomes one search.

use std::mem::take;

use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Visit};

use super::conditions::mentions;
use super::grouping::{GroupBy, GroupTerm, Measure};
use super::known::{KnownNames, Names};
use super::negation::{complement, is_about_each_span, not};
use super::time_range::NamedRange;
use super::values::{is_value, joined_value, value_or_text};
use super::{Words, WordsError};

/// Maximum number of unknown words that are searched in any order. More are a pasted message, and share one pattern.
const UNORDERED_WORDS_MAX: usize = 6;
/// Maximum number of unknown words that are sought among values. Each costs a search, and more are likely a message.
const VALUE_WORDS_MAX: usize = 3;

/// What a rule has read.
#[derive(Clone)]
pub(super) enum Term {
    Condition(FieldExpr),
    /// The span meets all of them.
    Conditions(Vec<FieldExpr>),
    /// The span belongs to one of these, or of the services of other terms.
    Services(Vec<String>),
    /// An HTTP status code below 400: a condition for each attribute that may have it.
    Success(Vec<FieldExpr>),
    /// A word that names nothing, and is searched as a value or as text.
    Unknown(String),
    Groups(GroupTerm),
    Slowest,
    Range(NamedRange),
    /// It says what holds anyway.
    And,
    /// A word that chooses no spans.
    Filler,
}

impl Term {
    pub(super) const fn is_condition(&self) -> bool {
        !matches!(self, Self::Groups(_) | Self::Slowest | Self::Range(_) | Self::And | Self::Filler)
    }

    pub(super) const fn is_text(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Whether it is text that no attribute has as its value.
    pub(super) fn is_only_text(&self, names: &Names<'_>) -> bool {
        matches!(self, Self::Unknown(word) if !is_value(word, names))
    }

    /// Whether both could stand in one list, as two paths or two services can.
    pub(super) fn is_like(&self, other: &Self, names: &Names<'_>) -> bool {
        self.is_text() == other.is_text() && self.subject(names) == other.subject(names)
    }

    /// Whether it is a service or an outcome, which people negate more often than they quote it from a message.
    pub(super) fn is_usually_negated(&self, names: &Names<'_>) -> bool {
        matches!(self, Self::Services(_) | Self::Success(_))
            || self.subject(names) == Some(Intrinsic::Status.into())
    }

    /// The first attribute that it compares.
    fn subject(&self, names: &Names<'_>) -> Option<Attribute> {
        if self.is_text() {
            return Some(Intrinsic::Name.into());
        }

        self.condition(names)?.attributes().next().cloned()
    }

    /// What it asks of a span by itself.
    pub(super) fn condition(&self, names: &Names<'_>) -> Option<FieldExpr> {
        Some(match self {
            Self::Condition(condition) => condition.clone(),
            Self::Conditions(all) => FieldExpr::all(all.iter().cloned()),
            Self::Services(services) => in_services(services),
            Self::Success(alternatives) => FieldExpr::any(alternatives.iter().cloned()),
            Self::Unknown(word) => value_or_text(word, names),
            Self::Groups(_) | Self::Slowest | Self::Range(_) | Self::And | Self::Filler => return None,
        })
    }
}

fn in_services(services: &[String]) -> FieldExpr {
    FieldExpr::any(services.iter().map(|name| Attribute::service().equals(name.as_str())))
}

/// The state between two rules.
pub(super) struct Reading<'a> {
    pub(super) names: Names<'a>,
    pub(super) unknown_words: Vec<String>,
    pub(super) notes: Vec<String>,
    /// Whether the last term, fillers aside, was plain text.
    pub(super) follows_text: bool,
    pub(super) follows_filler: bool,
    /// Whether the last term, fillers aside, was `and`.
    follows_and: bool,
    pub(super) first_condition: Option<Term>,
    /// The finished sides of an `or` between whole searches.
    alternatives: Vec<FieldExpr>,
    has_unknown_words: bool,
    services: Vec<String>,
    conditions: Vec<FieldExpr>,
    exclusions: Vec<FieldExpr>,
    pub(super) slowest: bool,
    groups: Option<GroupBy>,
    range: Option<NamedRange>,
}

impl<'a> Reading<'a> {
    pub(super) const fn new(known: &'a KnownNames) -> Self {
        Self {
            names: Names::new(known),
            unknown_words: Vec::new(),
            notes: Vec::new(),
            follows_text: false,
            follows_filler: false,
            follows_and: false,
            first_condition: None,
            alternatives: Vec::new(),
            has_unknown_words: false,
            services: Vec::new(),
            conditions: Vec::new(),
            exclusions: Vec::new(),
            slowest: false,
            groups: None,
            range: None,
        }
    }

    /// Whether the words so far may be the start of a pasted message.
    pub(super) const fn may_be_message(&self) -> bool {
        !self.unknown_words.is_empty()
    }

    pub(super) fn add(&mut self, term: Term) -> Result<(), WordsError> {
        if let Term::Services(services) = &term
            && self.follows_and
        {
            self.note_either_service(services);
        }

        self.follows_filler = matches!(term, Term::Filler);
        if !self.follows_filler {
            self.follows_and = matches!(term, Term::And);
            self.follows_text = term.is_text();
        }
        if term.is_condition() && self.first_condition.is_none() {
            self.first_condition = Some(term.clone());
        }

        match term {
            Term::Condition(condition) => self.conditions.push(condition),
            Term::Conditions(conditions) => self.conditions.extend(conditions),
            Term::Services(services) => self.services.extend(services),
            Term::Success(alternatives) => self.conditions.push(FieldExpr::any(alternatives)),
            Term::Unknown(word) => self.unknown_words.push(word),
            Term::Groups(GroupTerm { groups, notes }) => {
                self.groups.get_or_insert_default().merge(groups);
                self.notes.extend(notes);
            }
            Term::Slowest => self.slowest = true,
            Term::Range(range) if self.range.as_ref().is_some_and(|other| other.extent != range.extent) => {
                return Err(WordsError::TwoRanges);
            }
            Term::Range(range) => {
                self.notes.extend(range.note());
                self.range = Some(range);
            }
            Term::And | Term::Filler => {}
        }
        Ok(())
    }

    /// `errors in cart and payment` means either, but `cart and payment` may ask for the traces that pass through both.
    fn note_either_service(&mut self, later: &[String]) {
        if self.services.is_empty() || later.iter().all(|service| self.services.contains(service)) {
            return;
        }

        let both = format!("{{ {} }} && {{ {} }}", in_services(&self.services), in_services(later));
        self.notes.push(format!(
            "\"and\" between services was read as \"or\", as a span has only one. Traces with both are {both}"
        ));
    }

    /// Adds the opposite of a term that is a condition.
    pub(super) fn add_negated(&mut self, term: &Term) {
        self.follows_text = false;
        self.follows_and = false;
        self.follows_filler = false;

        // Most failed requests also have a call that succeeded, so `not 200` must not exclude their traces.
        if let Term::Success(alternatives) = term {
            self.conditions.push(FieldExpr::any(alternatives.iter().cloned().map(not)));
            return;
        }

        let condition = term.condition(&self.names).expect("only conditions are operands");
        if is_about_each_span(&condition, &self.names) {
            self.conditions.push(complement(&condition));
        } else {
            self.exclusions.push(condition);
        }
    }

    /// Adds words such as `not found`, and says that they negate or join nothing.
    pub(super) fn add_operator_as_text(&mut self, words: &str) {
        self.notes.push(format!("\"{words}\" was searched as the text of a message"));
        self.unknown_words.push(words.to_owned());
        self.follows_text = true;
        self.follows_filler = false;
    }

    /// Whether the term is like the first of this search, and so may begin a parallel one.
    pub(super) fn begins_like(&self, term: &Term) -> bool {
        self.first_condition
            .as_ref()
            .is_some_and(|first| !first.is_text() && first.is_like(term, &self.names))
    }

    /// Makes the conditions so far one side of an `or`.
    pub(super) fn end_alternative(&mut self) {
        let conditions = self.take_conditions();
        self.alternatives.push(FieldExpr::all(conditions));
    }

    pub(super) fn finish(mut self) -> Words {
        let mut conditions = self.take_conditions();
        if !self.alternatives.is_empty() {
            self.alternatives.push(FieldExpr::all(conditions));
            conditions = vec![FieldExpr::any(self.alternatives)];
        }

        // `slow` then orders the groups.
        if let Some(groups) = &mut self.groups
            && take(&mut self.slowest)
        {
            groups.measure.get_or_insert(Measure::P95);
        }

        Words {
            conditions,
            exclusions: self.exclusions,
            elsewhere: Vec::new(),
            notes: self.notes,
            has_unknown_words: self.has_unknown_words,
            slowest: self.slowest,
            groups: self.groups,
            range: self.range,
            missing: self.names.into_missing(),
        }
    }

    /// The services come first, and the unknown words last.
    fn take_conditions(&mut self) -> Vec<FieldExpr> {
        let mut conditions = Vec::new();

        // They are alternatives, as a span has only one service.
        let mut services = take(&mut self.services);
        services.sort_unstable();
        services.dedup();
        if !services.is_empty() {
            conditions.push(in_services(&services));
        }

        let unknown_words = take(&mut self.unknown_words);
        let unknown_words: Vec<_> = unknown_words.iter().map(String::as_str).collect();
        self.has_unknown_words |= !unknown_words.is_empty();
        if unknown_words.len() > UNORDERED_WORDS_MAX {
            self.conditions.push(mentions(&unknown_words, &self.names));
        } else if unknown_words.len() > VALUE_WORDS_MAX {
            self.conditions.extend(unknown_words.iter().map(|word| mentions(&[word], &self.names)));
        } else if let Some(value) = joined_value(&unknown_words, &self.names) {
            self.conditions.push(value_or_text(&value, &self.names));
        } else {
            self.conditions.extend(unknown_words.iter().map(|word| value_or_text(word, &self.names)));
        }

        for condition in take(&mut self.conditions) {
            if !conditions.contains(&condition) {
                conditions.push(condition);
            }
        }
        conditions
    }
}
