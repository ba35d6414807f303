//! Compares a condition with the values that its attribute has.

use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Target};

use super::conditions::Condition;
use super::findings::Finding;
use super::names::{key, similar};
use super::written::{constant, in_hundred, matching};
use crate::pattern::escaped;

/// Values that a suggestion lists.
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
    pub(super) fn texts(&self) -> Vec<&str> {
        self.all.iter().filter_map(text_of).collect()
    }

    fn all_are(&self, is: impl Fn(&Literal) -> bool) -> bool {
        !self.all.is_empty() && self.all.iter().all(is)
    }

    pub(super) fn are_strings(&self) -> bool {
        self.all_are(|value| text_of(value).is_some())
    }

    /// What is wrong with the value of a condition, if these show it.
    pub(super) fn check(&self, condition: &Condition) -> Option<Finding> {
        let Condition { attribute, op, value } = condition;
        match value {
            Literal::Nil => None,
            Literal::Text(text) if self.all_are(|own| text_of(own).is_none()) => {
                Some(self.no_text(condition, text))
            }
            Literal::Text(text) if *op == BinaryOp::Equal && !self.all.contains(value) => {
                self.other_text(attribute, text)
            }
            Literal::Text(_) => None,
            _ => self.are_strings().then(|| Finding {
                reason: format!("`{attribute}` is a string, so its value needs quotes."),
                better: Some(attribute.op(*op, Literal::Text(value.plain().into()))),
            }),
        }
    }

    fn no_text(&self, Condition { attribute, op, .. }: &Condition, text: &str) -> Finding {
        let what = if self.all_are(Literal::is_number) { "a number" } else { "true or false" };
        let op = match op {
            BinaryOp::Matches => BinaryOp::Equal,
            BinaryOp::NotMatches => BinaryOp::NotEqual,
            other => *other,
        };
        let plain = || Some(attribute.op(op, constant(&text.to_lowercase())?));
        let better = in_hundred(attribute, op, text).or_else(plain);
        Finding { reason: format!("`{attribute}` is {what}, not a string."), better }
    }

    fn other_text(&self, attribute: &Attribute, text: &str) -> Option<Finding> {
        let wildcard = ['*', '%'].into_iter().find(|it| text.starts_with(*it) || text.ends_with(*it));
        if let Some(wildcard) = wildcard {
            let better = matching(attribute, BinaryOp::Equal, &text.replace(".*", "*"), wildcard);
            return Some(Finding {
                reason: "`=` knows no wildcards; `=~` takes a regular expression.".into(),
                better,
            });
        }
        let (texts, lower) = (self.texts(), text.to_lowercase());
        let is = |other: &str| attribute.equals(other);
        let having =
            texts.iter().filter(|own| text.len() >= PART_BYTES_MIN && own.to_lowercase().contains(&lower));
        let having: Vec<_> = having.collect();
        // `checkout` for `checkout-service`.
        let is_word_of_it = |own: &&&str| lower.split(['-', '_', '.', ' ']).any(|word| word == **own);
        let better = match (similar(text, &texts), &having[..]) {
            (Some(own), _) => is(own),
            (None, [own]) if self.complete && own.len() <= EXAMPLE_BYTES_MAX => is(own),
            (None, [_, ..]) => {
                let case = if having.iter().any(|own| own.contains(text)) { "" } else { "(?i)" };
                let pattern = format!("{case}.*{}.*", escaped(text));
                attribute.op(BinaryOp::Matches, Literal::Text(pattern.into()))
            }
            (None, []) => is(texts.iter().filter(|own| own.len() >= PART_BYTES_MIN).find(is_word_of_it)?),
        };
        Some(Finding { reason: unmatched(&is(text)), better: Some(better) })
    }

    /// A sentence that shows some of them.
    pub(super) fn examples(&self, attribute: &Attribute) -> Option<String> {
        let mut shown: Vec<_> = self.all.iter().filter(|it| it.plain().len() <= EXAMPLE_BYTES_MAX).collect();
        shown.sort_by(|a, b| number_of(a).total_cmp(&number_of(b)));
        let (first, last) = (shown.first()?, shown.last()?);
        if shown.len() > EXAMPLES_MAX && self.complete && self.all_are(Literal::is_number) {
            return Some(format!("Recent values are from {first} to {last}."));
        }
        let what = match (&attribute.target, key(attribute)) {
            (Target::Intrinsic(Intrinsic::Name), _) => "names",
            (Target::Intrinsic(Intrinsic::RootServiceName), _) | (_, "service.name") => "services",
            _ => "values",
        };
        let listed: Vec<_> = shown.iter().take(EXAMPLES_MAX).map(ToString::to_string).collect();
        let more = if self.complete && listed.len() == self.all.len() { "" } else { " and more" };
        Some(format!("Recent {what} are {}{more}.", listed.join(", ")))
    }
}

/// The sentence for a condition that no span meets.
pub(super) fn unmatched(expr: &FieldExpr) -> String {
    match Condition::of(expr) {
        Some(Condition { attribute, op: BinaryOp::Equal, value }) if key(&attribute) == "service.name" => {
            format!("No spans come from the service {value}.")
        }
        _ => format!("No span matches `{expr}`."),
    }
}

fn text_of(value: &Literal) -> Option<&str> {
    if let Literal::Text(text) = value { Some(text) } else { None }
}

/// Strings are all equal in this, so they stay in their order.
const fn number_of(value: &Literal) -> f64 {
    match value {
        Literal::Int(value) | Literal::Duration(value) => *value as f64,
        Literal::Float(value) => *value,
        _ => 0.0,
    }
}
