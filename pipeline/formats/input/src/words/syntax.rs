//! How phrases, durations and constants are written among words.

use std::sync::LazyLock;

use regex::Regex;
use vivace_traceql::ast::Literal;

use crate::read_duration;

/// A string in any kind of quotes.
pub(crate) const PHRASE: &str = r#"(?:"(?:[^"\\]|\\.)*"|'[^']*'|“[^”]*”|`[^`]*`)"#;
/// The name of an attribute. It begins with a digit only if it has several parts, so that it is no number.
pub(super) const KEY: &str = r"(?:[\p{L}_.]|[0-9][a-z0-9]*[._][a-z])[\p{L}0-9_.:-]*";
/// A number and its unit.
pub(super) const DURATION: &str =
    r"(?:[0-9]*\.?[0-9]+\s*(?:ns|[uµμ]s|ms|millis(?:econds?)?|s|secs?|seconds?|m|mins?|minutes?|h|hours?))";

static WHOLE_PHRASE: LazyLock<Regex> = LazyLock::new(|| regex(&format!("^{PHRASE}$")));
static ESCAPE: LazyLock<Regex> = LazyLock::new(|| regex(r#"\\(["\\])"#));
static DECIMAL: LazyLock<Regex> = LazyLock::new(|| regex(r"^-?[0-9]{1,18}\.[0-9]+$"));

/// Compiles a pattern of our own.
pub(crate) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests use every pattern")
}

/// A phrase without its quotes; any other value as it is.
pub(super) fn unquoted(value: &str) -> String {
    if !WHOLE_PHRASE.is_match(value) {
        return value.to_owned();
    }

    let mut inner = value.chars();
    let quote = inner.next();
    inner.next_back();

    match quote {
        Some('"') => ESCAPE.replace_all(inner.as_str(), "$1").into_owned(),
        _ => inner.as_str().to_owned(),
    }
}

/// Such as `1.5 seconds`. A number alone is milliseconds.
pub(super) fn duration(text: &str) -> Option<Literal> {
    let unit = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.');
    let number = &text[..text.len() - unit.len()];

    let short_unit = match unit.trim().to_lowercase().as_str() {
        "ns" => "ns",
        "us" | "µs" | "μs" => "us",
        "" | "ms" | "millis" | "millisecond" | "milliseconds" => "ms",
        "s" | "sec" | "secs" | "second" | "seconds" => "s",
        "m" | "min" | "mins" | "minute" | "minutes" => "m",
        "h" | "hour" | "hours" => "h",
        _ => return None,
    };

    let nanos = read_duration(&format!("{number}{short_unit}"))?.as_nanos();
    nanos.try_into().ok().map(Literal::Duration)
}

/// The constants that a value may be, the likeliest first. Programs send `17` and `true` as strings, too.
pub(super) fn literals(value: &str) -> Vec<Literal> {
    let typed = if DECIMAL.is_match(value) {
        value.parse().map(Literal::Float).ok()
    } else {
        value.parse().map(Literal::Int).or_else(|_| value.parse().map(Literal::Bool)).ok()
    };

    typed.into_iter().chain([Literal::Text(unquoted(value).into())]).collect()
}
