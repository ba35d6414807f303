//! How phrases, durations and constants are written among words.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use vivace_model::duration_text::read_duration;
use vivace_traceql_syntax::ast::Literal;

/// A string in any kind of quotes. Word processors and chats replace them, and not always in pairs.
pub(crate) const PHRASE: &str = concat!(
    r#"(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|'[^']*'|`[^`]*`|“[^”]*”"#,
    r#"|["“”„][^"“”]*["“”]|['‘’‚][^'‘’]*['‘’]|[«»][^«»]*[«»])"#
);
/// The name of an attribute. It begins with a digit only if it has several parts, so that it is no number.
pub(super) const KEY: &str = r"(?:[\p{L}_.]|[0-9][a-z0-9]*[._][a-z])[\p{L}0-9_.:-]*";
/// A number and its unit. A comma before three digits separates thousands in some countries and decimals in others, so
/// `1,5s` is a duration, and `1,500s` is none.
pub(super) const DURATION: &str = concat!(
    r"(?:(?:[0-9]*\.?[0-9]+|[0-9]+,[0-9]{1,2})\s*",
    r"(?:[nuµμm]?s|(?:nano|micro|milli)(?:second)?s?|m?secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?))"
);
/// What follows the words of a term. `errors>1s` needs no blank; the group `next` belongs to the next term.
pub(super) const END: &str = r"[,;:?!.]*(?:\s+|$|(?<next>[<>]=?\s*[0-9]))";

static LEADING_PHRASE: LazyLock<Regex> = LazyLock::new(|| regex(&format!("^{PHRASE}")));
static WHOLE_PHRASE: LazyLock<Regex> = LazyLock::new(|| regex(&format!("^{PHRASE}$")));
static ESCAPE: LazyLock<Regex> = LazyLock::new(|| regex(r#"\\(["\\])"#));
static DECIMAL: LazyLock<Regex> = LazyLock::new(|| regex(r"^-?[0-9]{0,18}\.[0-9]+$"));

/// Compiles a pattern of our own.
pub(crate) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests use every pattern")
}

/// The number of bytes that a pattern has taken which ends with [`END`].
pub(super) fn taken_bytes(groups: &Captures<'_>) -> usize {
    groups.name("next").map_or(groups[0].len(), |next| next.start())
}

/// The string in quotes that a text begins with, including them.
#[must_use]
pub fn leading_phrase(text: &str) -> Option<&str> {
    LEADING_PHRASE.find(text).map(|phrase| phrase.as_str())
}

/// A phrase without its quotes; any other value as it is. A backslash stays, unless it escapes the quote, or
/// within double quotes another backslash.
#[must_use]
pub fn unquoted(value: &str) -> String {
    if !WHOLE_PHRASE.is_match(value) {
        return value.to_owned();
    }

    let mut inner = value.chars();
    let quote = inner.next();
    inner.next_back();

    match quote {
        Some('`') => inner.as_str().to_owned(),
        Some('\'') => inner.as_str().replace(r"\'", "'"),
        _ => ESCAPE.replace_all(inner.as_str(), "$1").into_owned(),
    }
}

/// Such as `1.5 seconds` or `1,5s`. A number alone is milliseconds.
pub(super) fn duration(text: &str) -> Option<Literal> {
    let unit = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.' || char == ',');
    let number = &text[..text.len() - unit.len()];
    if number.split_once(',').is_some_and(|(_, decimals)| decimals.len() > 2) {
        return None;
    }

    let unit = if unit.trim().is_empty() { "ms" } else { unit };
    let nanos = read_duration(&format!("{}{unit}", number.replace(',', "."))).ok()?.as_nanos();
    nanos.try_into().ok().map(Literal::Duration)
}

/// A number, a duration with its unit, `true` or `false`.
#[must_use]
pub fn read_constant(text: &str) -> Option<Literal> {
    number_or_bool(&text.to_lowercase())
        .or_else(|| duration(text).filter(|_| text.ends_with(char::is_alphabetic)))
}

/// The constants that a value may be, the likeliest first. Programs send `17` and `true` as strings, too.
pub(super) fn literals(value: &str) -> Vec<Literal> {
    number_or_bool(value).into_iter().chain([Literal::Text(value.into())]).collect()
}

fn number_or_bool(text: &str) -> Option<Literal> {
    if DECIMAL.is_match(text) {
        return text.parse().map(Literal::Float).ok();
    }
    text.parse().map(Literal::Int).or_else(|_| text.parse().map(Literal::Bool)).ok()
}
