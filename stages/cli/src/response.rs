//! Reads the JSON of responses, which is that of protobuf messages.

use serde_json::Value;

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

/// `name=value` of each, one after the other.
pub(super) fn attributes(labels: &[Value]) -> String {
    let one = |label: &Value| {
        let key = label["key"].as_str().unwrap_or_default();
        let value = label["value"].as_object().and_then(|value| value.values().next());
        match value {
            Some(Value::String(text)) if text.is_empty() => format!("{key}=\"\""),
            Some(Value::String(text)) => format!("{key}={text}"),
            Some(other) => format!("{key}={other}"),
            None => format!("{key}=nil"),
        }
    };
    labels.iter().map(one).collect::<Vec<_>>().join(" ")
}

/// An integer, which JSON writes as a string where it has 64 bits.
pub(super) fn integer(value: &Value) -> u64 {
    value.as_str().map_or_else(|| value.as_u64(), |text| text.parse().ok()).unwrap_or_default()
}

/// A number, which JSON writes as a string where it is infinite or none.
pub(super) fn number(value: &Value) -> Option<f64> {
    value.as_str().map_or_else(|| value.as_f64(), |text| text.parse().ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_of_all_types_are_shown() {
        let labels = [
            json!({"key": "a", "value": {"stringValue": "x y"}}),
            json!({"key": "b", "value": {"stringValue": ""}}),
            json!({"key": "c", "value": {"intValue": "7"}}),
            json!({"key": "d", "value": {"boolValue": true}}),
            json!({"key": "e", "value": {}}),
        ];
        assert_eq!(attributes(&labels), "a=x y b=\"\" c=7 d=true e=nil");
    }
}
