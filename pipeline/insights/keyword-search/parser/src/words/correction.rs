//! Reads the conditions and names of invalid TraceQL by the rules of words.
//! Does not own: braces, brackets, `and`, `or` and stages, which the repair of a query takes apart first.
//! Guarantee: the meaning stays. If a word would be lost, or only be searched as text, there is no condition.

use std::sync::LazyLock;

use regex::Regex;
use vivace_input::NamedTrace;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, IntrinsicType, Literal, Target,
};

use super::Words;
use super::comparison::Comparison;
use super::known::{KnownNames, Names};
use super::matching::{attribute_guessed, attribute_like, attribute_written, is_service};
use super::negation::{complement, not};
use super::operand::{Operand, Purpose};
use super::syntax::{PHRASE, regex};

static WORD: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"{PHRASE}|\S+")));
static NOT: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^(?:not\s+|!\s*)"));
/// A value with a bracket before it or an operator in it is a list, a range or arithmetic that was not understood.
static BEYOND_VALUE: LazyLock<Regex> = LazyLock::new(|| regex(r"^[(\[{=!<>~]|\s(?:[-+*](?:\s|$)|[=!<>~])"));

impl KnownNames {
    /// Reads comparisons and words that all must hold, such as `errors service:cart duration > 1 s`.
    #[must_use]
    pub fn read_conditions(&self, text: &str) -> Option<FieldExpr> {
        let names = Names::new(self);
        let mut rest = text.trim();
        if let Some(condition) = role(rest, &names).or_else(|| span_name(rest, &names)) {
            return Some(condition);
        }

        let mut conditions = Vec::new();
        while !rest.is_empty() {
            let (words, after) = split_at_comparison(rest, &names);
            if !words.is_empty() {
                conditions.extend(self.read_words(words)?);
            }
            if after.is_empty() {
                break;
            }

            let (condition, after) = comparison(after, &names)?;
            conditions.push(condition);
            rest = after;
        }

        // One chain needs no brackets.
        let chain = conditions.iter().flat_map(|condition| condition.operands(BinaryOp::And)).cloned();
        (!conditions.is_empty()).then(|| FieldExpr::all(chain))
    }

    /// The attribute for a name in invalid TraceQL, such as `http.method` or `service name`. A valid name stays.
    #[must_use]
    pub fn read_attribute(&self, name: &str) -> Option<Attribute> {
        attribute_written(name, &Names::new(self))
    }

    /// The known attribute or intrinsic that a name stands for, whatever its spelling, scope and version.
    #[must_use]
    pub fn attribute_like(&self, name: &str) -> Option<Attribute> {
        let names = Names::new(self);
        attribute_like(name, &names).or_else(|| attribute_guessed(name, &names))
    }

    /// The condition that somebody means who compares the attribute with a constant that may be of another type.
    #[must_use]
    pub fn compare(&self, attribute: &Attribute, op: BinaryOp, value: &Literal) -> Option<FieldExpr> {
        let operand =
            Operand { text: value.plain().into_owned(), is_quoted: matches!(value, Literal::Text(_)) };
        operand.compared(attribute, op, Purpose::Correction, &Names::new(self))
    }

    /// Words without an operator: `checkout`, `failed checkout requests`, the id of a trace.
    fn read_words(&self, text: &str) -> Option<Vec<FieldExpr>> {
        if let Some(trace) = NamedTrace::in_search(text).filter(|_| !text.contains(' ')) {
            return Some(vec![NamedTrace::any_of(&[trace])]);
        }

        let words = Words::read(text, self).ok()?;
        let is_filter =
            words.exclusions.is_empty() && !words.slowest && words.groups.is_none() && words.range.is_none();
        (is_filter && !words.conditions.iter().any(searches_text)).then_some(words.conditions)
    }
}

/// A part of the role that is true or false, such as the misspelt `span:requests`.
fn role(text: &str, names: &Names<'_>) -> Option<FieldExpr> {
    if !text.strip_prefix("span:")?.chars().all(char::is_alphabetic) {
        return None;
    }

    let Target::Intrinsic(intrinsic) = attribute_like(text, names)?.target else { return None };
    (intrinsic.value_type() == IntrinsicType::Bool).then(|| intrinsic.expr())
}

/// As a word, the name of a span would also find the other names that contain it.
fn span_name(text: &str, names: &Names<'_>) -> Option<FieldExpr> {
    let is_name = names.values(&Intrinsic::Name.into()).iter().any(|name| name.text == text);
    (is_name && !is_service(text, names)).then(|| Intrinsic::Name.equals(text))
}

/// The words before the first comparison or negation, and the rest.
fn split_at_comparison<'a>(text: &'a str, names: &Names<'_>) -> (&'a str, &'a str) {
    let begins_comparison = |start: &usize| {
        let rest = &text[*start..];
        let unsigned = rest.strip_prefix('-').unwrap_or(rest);
        NOT.is_match(rest) || Comparison::read(unsigned, Purpose::Correction, names).is_some()
    };

    let start = WORD.find_iter(text).map(|word| word.start()).find(begins_comparison);
    let (words, rest) = text.split_at(start.unwrap_or(text.len()));
    (words.trim_end(), rest)
}

/// The condition of the comparison that a text begins with, and the rest.
fn comparison<'a>(text: &'a str, names: &Names<'_>) -> Option<(FieldExpr, &'a str)> {
    if let Some(negation) = NOT.find(text) {
        // `not a b` may negate one condition or both.
        let (condition, "") = plain_comparison(&text[negation.end()..], names)? else { return None };
        return Some((not(condition), ""));
    }

    // Lucene's minus keeps the spans that lack the attribute, which TraceQL's `!` would lose.
    match text.strip_prefix('-') {
        Some(text) => plain_comparison(text, names).map(|(condition, rest)| (complement(&condition), rest)),
        None => plain_comparison(text, names),
    }
}

/// A value without quotes goes on until the next comparison begins, as in `name = GET /cart`.
fn plain_comparison<'a>(text: &'a str, names: &Names<'_>) -> Option<(FieldExpr, &'a str)> {
    let mut comparison = Comparison::read(text, Purpose::Correction, names)?;
    let mut rest = comparison.rest;

    if let Some(value) = comparison.bare_value() {
        let (more, after) = split_at_comparison(rest, names);
        if !more.is_empty() {
            value.push(' ');
            value.push_str(more);
        }
        if BEYOND_VALUE.is_match(value) {
            return None;
        }
        rest = after;
    }
    Some((comparison.condition(names)?, rest))
}

/// Every search for text matches the name of the span with a pattern.
fn searches_text(condition: &FieldExpr) -> bool {
    match condition {
        FieldExpr::Binary { op: BinaryOp::Matches, left, .. } => **left == Intrinsic::Name.expr(),
        FieldExpr::Binary { left, right, .. } => searches_text(left) || searches_text(right),
        _ => false,
    }
}
