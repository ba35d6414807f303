//! Reads tokens or a cost from the value of an attribute: a number, a number as text, or a JSON object.

use serde_json::{Map, Value};
use vivace_traceql_syntax::ast::Literal;

use super::mapping::Meaning;

/// The amount of this meaning; none if the value has no valid one.
pub(super) fn amount_of(meaning: Meaning, value: &Literal) -> Option<f64> {
    let text = value.plain();
    let amount = match text.trim().parse() {
        Ok(number) => number,
        Err(_) => of_details(meaning, &serde_json::from_str(&text).ok()?)?,
    };
    (0.0..f64::INFINITY).contains(&amount).then_some(amount)
}

/// Langfuse's details have a key for each kind of token, such as `input` and `input_cached_tokens`, and count no token
/// twice. They may also be OpenAI's usage, whose inner objects have parts of the outer numbers.
fn of_details(meaning: Meaning, details: &Map<String, Value>) -> Option<f64> {
    let exactly = |key: &str| details.get(key).and_then(Value::as_f64);
    let inner_entries = details.values().filter_map(Value::as_object).flatten();
    let with_inner = details.iter().chain(inner_entries);

    match meaning {
        Meaning::InputTokens => exactly("prompt_tokens").or_else(|| sum(details, &["input", "cache"])),
        Meaning::CachedInputTokens => sum(with_inner, &["cached", "cache_read"]),
        Meaning::CacheWriteTokens => sum(with_inner, &["cache_creation", "cache_write"]),
        Meaning::OutputTokens => exactly("completion_tokens").or_else(|| sum(details, &["output"])),
        // Every key contains the empty word.
        _ => exactly("total").or_else(|| sum(details, &[""])),
    }
}

/// The sum of the numbers whose key has one of these words; none if there is no such number.
fn sum<'a>(entries: impl IntoIterator<Item = (&'a String, &'a Value)>, words: &[&str]) -> Option<f64> {
    let named = entries.into_iter().filter(|(key, _)| words.iter().any(|word| key.contains(word)));
    named.filter_map(|(_, value)| value.as_f64()).reduce(|sum, number| sum + number)
}
