//! Compares a condition with the values that its attribute has.

use vivace_keyword_parser::{escaped, in_status_class, read_constant, with_wildcards};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Literal};

use super::conditions::Condition;
use super::findings::Finding;
use super::names::similar;
use super::reasons::Reason;

/// A suggestion lists at most so many values.
const EXAMPLES_MAX: usize = 8;
/// Longer strings are no examples.
const EXAMPLE_BYTES_MAX: usize = 60;
/// Shorter strings are in too many others.
pub(super) const PART_BYTES_MIN: usize = 3;

/// Values that an attribute has in a sample of the spans.
#[derive(Debug, Default)]
pub(super) struct Values {
    pub(super) all: Vec<Literal>,
    /// The sample has no others.
    pub(super) complete: bool,
}

impl Values {
    /// Those that are strings.
    pub(super) fn texts(&self) -> Vec<&str> {
        self.all.iter().filter_map(text_of).collect()
    }

    /// Whether there are some, and all pass the test.
    fn all_are(&self, test: impl Fn(&Literal) -> bool) -> bool {
        !self.all.is_empty() && self.all.iter().all(test)
    }

    pub(super) fn are_strings(&self) -> bool {
        self.all_are(|value| text_of(value).is_some())
    }

    /// What is wrong with the value of a condition, if these show it.
    pub(super) fn check(&self, condition: &Condition) -> Option<Finding> {
        let Condition { attribute, op, value } = condition;
        let has_no_strings = self.all_are(|known| text_of(known).is_none());

        match value {
            Literal::Text(text) if has_no_strings => Some(self.needless_quotes(condition, text)),
            Literal::Text(text) if *op == BinaryOp::Equal && !self.all.contains(value) => {
                self.unknown_text(attribute, text)
            }
            Literal::Text(_) | Literal::Nil => None,
            _ if self.are_strings() => Some(Finding {
                reason: Reason::NeedsQuotes(attribute.clone()),
                better: Some(attribute.op(*op, &*value.plain())),
            }),
            _ => None,
        }
    }

    /// The finding for a string that is compared with numbers or booleans.
    fn needless_quotes(&self, condition: &Condition, text: &str) -> Finding {
        let attribute = &condition.attribute;
        let reason = if self.all_are(Literal::is_number) {
            Reason::IsNumber(attribute.clone())
        } else {
            Reason::IsBoolean(attribute.clone())
        };

        let op = match condition.op {
            BinaryOp::Matches => BinaryOp::Equal,
            BinaryOp::NotMatches => BinaryOp::NotEqual,
            other => other,
        };
        let unquoted = || Some(attribute.op(op, read_constant(text)?));
        Finding { reason, better: in_status_class(attribute, op, text).or_else(unquoted) }
    }

    /// The finding for a string that is none of these, if it resembles some.
    fn unknown_text(&self, attribute: &Attribute, text: &str) -> Option<Finding> {
        let wildcard =
            ['*', '%'].into_iter().find(|wildcard| text.starts_with(*wildcard) || text.ends_with(*wildcard));
        if let Some(wildcard) = wildcard {
            let better = with_wildcards(attribute, BinaryOp::Equal, &text.replace(".*", "*"), wildcard);
            return Some(Finding { reason: Reason::WildcardInEquality, better });
        }

        let better = self.resembling(attribute, text)?;
        Some(Finding { reason: Reason::Unmatched(attribute.equals(text)), better: Some(better) })
    }

    /// The condition for the values of which the string is a typo or a part, or for one that is a word of it.
    fn resembling(&self, attribute: &Attribute, text: &str) -> Option<FieldExpr> {
        let known = self.texts();
        if let Some(meant) = similar(text, &known) {
            return Some(attribute.equals(meant));
        }

        let lower = text.to_lowercase();
        let contains_it =
            |value: &&str| text.len() >= PART_BYTES_MIN && value.to_lowercase().contains(&lower);
        let containing: Vec<&str> = known.iter().copied().filter(contains_it).collect();

        match containing[..] {
            [] => {
                // `checkout` for `checkout-service`.
                let is_word = |value: &str| lower.split(['-', '_', '.', ' ']).any(|word| word == value);
                let word = known.into_iter().find(|value| value.len() >= PART_BYTES_MIN && is_word(value))?;
                Some(attribute.equals(word))
            }
            [only] if self.complete && only.len() <= EXAMPLE_BYTES_MAX => Some(attribute.equals(only)),
            _ => {
                let has_same_case = containing.iter().any(|value| value.contains(text));
                let flags = if has_same_case { "" } else { "(?i)" };
                let pattern = format!("{flags}.*{}.*", escaped(text));
                Some(attribute.op(BinaryOp::Matches, pattern.as_str()))
            }
        }
    }

    /// The reason that shows some of them; none if all are too long.
    pub(super) fn examples(&self, attribute: &Attribute) -> Option<Reason> {
        let mut short: Vec<_> =
            self.all.iter().filter(|value| value.plain().len() <= EXAMPLE_BYTES_MAX).collect();
        short.sort_by(|left, right| number_of(left).total_cmp(&number_of(right)));
        let lowest = *short.first()?;
        let highest = *short.last()?;

        if short.len() > EXAMPLES_MAX && self.complete && self.all_are(Literal::is_number) {
            return Some(Reason::RecentRange { lowest: lowest.clone(), highest: highest.clone() });
        }

        let values: Vec<_> = short.into_iter().take(EXAMPLES_MAX).cloned().collect();
        let has_more = !self.complete || values.len() < self.all.len();
        Some(Reason::RecentValues { attribute: attribute.clone(), values, has_more })
    }
}

fn text_of(value: &Literal) -> Option<&str> {
    match value {
        Literal::Text(text) => Some(text),
        _ => None,
    }
}

/// Strings are all equal in this, so they stay in their order.
const fn number_of(value: &Literal) -> f64 {
    match value {
        Literal::Int(value) | Literal::Duration(value) => *value as f64,
        Literal::Float(value) => *value,
        _ => 0.0,
    }
}
