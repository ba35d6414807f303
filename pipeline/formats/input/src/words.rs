//! Searches in words, such as `checkout slow`: a pure function of the words and of the names that spans have.
//!
//! ```text
//! words ─► rules, from left to right ─► terms ─► reading ─► conditions on one span, an order, a time range
//!            └─ single_word, comparison ─► matching ─► known names
//! ```
//!
//! Does not own: looking up names. A reading says which it has missed, and the caller reads again with those.
//! Guarantee: conditions are built as trees, so a word or a name stays a string whatever characters it has.

mod comparison;
mod conditions;
mod known;
mod matching;
mod reading;
mod rules;
mod single_word;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use vivace_model::time_units::{MILLISECOND, MINUTE};
use vivace_traceql::ast::{Attribute, BinaryOp, FieldExpr, Literal};

pub use self::known::{KnownNames, Lookup};
use self::reading::Reading;

/// Each word is compared with all known names, so these two limits bound the work.
const WORDS_MAX: usize = 128;
const BYTES_MAX: usize = 4 << 10;

/// What some words ask for. It prints as TraceQL.
#[derive(Clone, Debug, Default)]
pub struct Words {
    /// The conditions that one span has to meet.
    pub conditions: Vec<FieldExpr>,
    /// Whether some word names nothing, so that it is searched as text.
    pub has_unknown_words: bool,
    /// Whether the slowest come first.
    pub slowest: bool,
    /// The length of the time range, if they name it.
    pub last: Option<Duration>,
    /// The first names that the rules asked for and did not get. With those, the words may mean something else.
    pub missing: Option<Lookup>,
}

/// There are too many words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a search takes at most {WORDS_MAX} words and {BYTES_MAX} bytes: give a part of the message")]
pub struct TooManyWords;

impl Words {
    /// Reads a string that is [`Typed::Words`](crate::Typed::Words). What no rule knows is searched as text.
    ///
    /// # Errors
    /// If the string is too long.
    pub fn read(text: &str, known: &KnownNames) -> Result<Self, TooManyWords> {
        if text.len() > BYTES_MAX || text.split_whitespace().count() > WORDS_MAX {
            return Err(TooManyWords);
        }

        let mut reading = Reading::new(known);
        rules::apply(text, &mut reading);
        Ok(reading.finish())
    }

    /// The search for a string whose id no trace has. Not every line of a log is a valid search.
    #[must_use]
    pub fn in_place_of_id(text: &str) -> Option<Self> {
        let words = Self::read(text, &KnownNames::default()).ok()?;
        vivace_traceql::parse(&words.to_string()).is_ok().then_some(words)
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
        f.write_str("{")?;

        for (index, condition) in self.conditions.iter().enumerate() {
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
