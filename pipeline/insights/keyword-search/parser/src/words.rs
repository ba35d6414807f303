//! The rule-based parser of keyword searches, such as `checkout slow`: a pure function of the words and of the names
//! that spans have.
//!
//! ```text
//! words ─► rules ─► terms ─► clauses: `or`, `not` ─► reading ─► conditions, exclusions, an order, a time range
//!            │                                          └─ negation
//!            ├─ single_word, values, grouping, time_range ─► matching ─► known names
//!            └─ comparison ─► operators, operand
//!                     ▲
//! invalid TraceQL ─► correction
//! ```
//!
//! Does not own: looking up names. A reading says which it has missed, and the caller reads again with those.
//! Guarantee: conditions are built as trees, so a word or a name stays a string whatever characters it has.
//! Each word takes effect, is named in a note, or makes the reading fail.

pub(crate) mod clauses;
mod comparison;
mod conditions;
mod correction;
mod grouping;
mod known;
mod matching;
mod negation;
mod operand;
mod operators;
mod reading;
mod rules;
mod single_word;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;
mod time_range;
mod values;

use std::fmt;

use vivace_input::TimeError;
use vivace_model::time_units::{MILLISECOND, MINUTE};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, FieldExpr, Literal};

pub use self::conditions::escaped;
pub use self::grouping::{GroupBy, GroupKey, Measure};
pub use self::known::{HeldValue, KnownNames, Lookup};
use self::negation::complement;
pub use self::operand::{in_status_class, with_wildcards};
pub use self::operators::read_operator;
use self::reading::Reading;
pub use self::syntax::{leading_phrase, read_constant, unquoted};
pub use self::time_range::{NamedRange, TimeRange};

/// Each word is compared with all known names, so these two limits bound the work.
const WORDS_MAX: usize = 128;
const BYTES_MAX: usize = 4 << 10;

/// What some words ask for. It prints as TraceQL.
#[derive(Clone, Debug, Default)]
pub struct Words {
    /// The conditions that one span has to meet.
    pub conditions: Vec<FieldExpr>,
    /// The conditions that no span of its trace may meet.
    pub exclusions: Vec<FieldExpr>,
    /// The conditions that some span of its trace has to meet. Only a look at the data moves them here.
    pub elsewhere: Vec<FieldExpr>,
    /// For the user: which words were ignored, and how ambiguous ones were read.
    pub notes: Vec<String>,
    /// Whether some word names nothing, so that it is searched as text.
    pub has_unknown_words: bool,
    /// Whether the slowest come first.
    pub slowest: bool,
    /// The table that they ask for in place of traces.
    pub groups: Option<GroupBy>,
    /// The time range, if they name it.
    pub range: Option<NamedRange>,
    /// The first names that the rules asked for and did not get. With those, the words may mean something else.
    pub missing: Option<Lookup>,
}

/// Why words are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    /// There are too many.
    #[error("a search takes at most {WORDS_MAX} words and {BYTES_MAX} bytes: give a part of the message")]
    TooMany,
    /// This word negates nothing, an order, a time range, or brackets.
    #[error(
        "\"{0}\" needs one condition after it, as in \"not /healthz\" or \"not > 1s\". Quote it to search for text"
    )]
    Negation(String),
    /// A side of `or` is missing, negated, an order or a time range.
    #[error(
        "\"or\" needs a plain condition on each side, as in \"errors or > 1s\". Quote it to search for text"
    )]
    Alternative,
    /// They name different time ranges.
    #[error("the words name two time ranges: leave one out")]
    TwoRanges,
    /// This time does not exist in the time zone, or the zone is unknown.
    #[error("\"{0}\" {1}")]
    Time(String, TimeError),
    /// This time range is in the future, or ends before it begins.
    #[error(
        "\"{0}\" must begin in the past, and before it ends: name the day, as in \"since yesterday 14:05\". \
         Quote it to search for text"
    )]
    EmptyRange(String),
}

impl Words {
    /// Reads a string that is [`Typed::Words`](crate::Typed::Words). What no rule knows is searched as text.
    ///
    /// # Errors
    /// If the string is too long, or a word cannot take effect.
    pub fn read(text: &str, known: &KnownNames) -> Result<Self, WordsError> {
        if text.len() > BYTES_MAX || text.split_whitespace().count() > WORDS_MAX {
            return Err(WordsError::TooMany);
        }

        let mut reading = Reading::new(known);
        clauses::read(text, &mut reading)?;
        Ok(reading.finish())
    }

    /// The search for a string whose id no trace has. Not every line of a log is a valid search.
    #[must_use]
    pub fn in_place_of_id(text: &str) -> Option<Self> {
        let mut words = Self::read(text, &KnownNames::default()).ok()?;

        // The time of a line is in the zone of its program, which is unknown.
        if words.range.as_ref().is_some_and(NamedRange::has_times) {
            words.ignore_range();
        }
        vivace_traceql_syntax::parse(&words.to_string()).is_ok().then_some(words)
    }

    /// All notes in one line.
    #[must_use]
    pub fn note(&self) -> Option<String> {
        (!self.notes.is_empty()).then(|| self.notes.join("; "))
    }

    /// Gives up the time range of the words, because the search has its own.
    pub fn ignore_range(&mut self) {
        if let Some(range) = self.range.take() {
            self.notes.retain(|note| range.note().as_ref() != Some(note));
            self.notes.push(format!("ignored \"{range}\", as the search has its own time range"));
        }
    }

    /// The service, if the only condition is that a span belongs to it.
    #[must_use]
    pub fn only_service(&self) -> Option<&str> {
        let [FieldExpr::Binary { op: BinaryOp::Equal, left, right }] = &self.conditions[..] else {
            return None;
        };
        match (&**left, &**right) {
            (FieldExpr::Attribute(attribute), FieldExpr::Literal(Literal::Text(name))) => {
                (*attribute == Attribute::service()).then_some(name)
            }
            _ => None,
        }
    }
}

/// People learn TraceQL from this line and edit it, so it is easier to read than the canonical form of the same tree.
impl fmt::Display for Words {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.exclusions.is_empty() {
            // TraceQL has no "no span matches". This takes the traces whose top span neither matches nor is above a
            // match. The top is the span below no other, as the root may be missing, or hidden from the caller.
            let excluded = FieldExpr::any(self.exclusions.iter().cloned());
            let others = complement(&excluded);
            write!(f, "({{ {excluded} }} !<< ({{ }} !>> {{ {others} }})) && {{ }} | ")?;
        }
        for condition in &self.elsewhere {
            write!(f, "{{ {condition} }} && {{ }} | ")?;
        }

        f.write_str("{")?;

        let conditions = self.conditions.iter().flat_map(|condition| condition.operands(BinaryOp::And));
        for (index, condition) in conditions.enumerate() {
            f.write_str(if index == 0 { " " } else { " && " })?;
            match condition {
                // `||` binds like `&&` in TraceQL, which few readers expect.
                FieldExpr::Binary { op: BinaryOp::Or, .. } => write!(f, "({condition})")?,
                FieldExpr::Binary { op, left, right } => match decimal_duration(right) {
                    Some(duration) => write!(f, "{left} {op} {duration}")?,
                    None => condition.fmt(f)?,
                },
                _ => condition.fmt(f)?,
            }
        }

        f.write_str(" }")
    }
}

/// `1.5s` in place of `1s500ms`.
fn decimal_duration(value: &FieldExpr) -> Option<String> {
    let FieldExpr::Literal(duration @ Literal::Duration(nanos)) = value else { return None };
    (MILLISECOND..MINUTE).contains(&nanos.cast_unsigned()).then(|| duration.plain().into_owned())
}
