//! Formats parts of responses for the terminal.

use serde_json::Value;
use vivace_api::KeyValue;

use super::terminal::is_acted_on;

/// The response, with line breaks. Characters that a terminal would act on are escaped, which keeps their meaning.
pub(super) fn json(response: &Value) -> String {
    let mut text = String::new();
    for c in format!("{response:#}\n").chars() {
        // Line breaks within strings are escaped already.
        if c != '\n' && is_acted_on(c) { text += &format!("\\u{:04x}", u32::from(c)) } else { text.push(c) }
    }
    text
}

/// `name=value` of each label, separated by spaces.
pub(super) fn attributes(labels: &[KeyValue]) -> String {
    labels.iter().map(KeyValue::to_string).collect::<Vec<_>>().join(" ")
}

/// A message from its JSON.
#[cfg(test)]
pub(super) fn message<T: serde::de::DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}
