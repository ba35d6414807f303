//! The conditions that several rules build, and the attributes in which they look.

use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Status, Target};

use super::known::Names;

/// The characters that have a meaning in a pattern. `regex::escape` also escapes `-`, which people would have to read.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

pub(super) fn exception_type() -> Attribute {
    Attribute::new(Target::Event("exception.type".into()))
}

pub(super) fn has_failed() -> FieldExpr {
    Intrinsic::Status.equals(Status::Error)
}

/// The name, the status or an exception of the span has these parts in this order.
pub(super) fn mentions(parts: &[&str], names: &Names<'_>) -> FieldExpr {
    contains(&text_attributes(names), parts)
}

/// Whether [`mentions`] would find a known value other than the one that a word is taken for.
pub(super) fn is_mentioned(word: &str, meant: Option<&str>, names: &Names<'_>) -> bool {
    let word = word.to_lowercase();
    let attributes = text_attributes(names);

    let mut values = attributes.iter().flat_map(|attribute| names.values(attribute));
    values.any(|value| value.lower_case.contains(&word) && meant != Some(&value.text))
}

/// Whether a known name or message has these whole words. `not authorized` does not have `not auth`.
pub(super) fn is_in_known_text(words: &str, names: &Names<'_>) -> bool {
    let words = words.to_lowercase();
    let attributes = text_attributes(names);

    let mut texts =
        attributes.iter().flat_map(|attribute| names.values(attribute)).map(|value| &value.lower_case);
    texts.any(|text| {
        text.match_indices(&words).any(|(start, _)| {
            !text[..start].ends_with(char::is_alphanumeric)
                && !text[start + words.len()..].starts_with(char::is_alphanumeric)
        })
    })
}

/// The attribute has the value that a word names. If other strings have the word, too, their spans are not lost.
pub(super) fn equals_or_mentions(
    attribute: &Attribute,
    value: &str,
    word: &str,
    names: &Names<'_>,
) -> FieldExpr {
    // Such a value is one of the strings that `mentions` matches.
    if is_mentioned(word, Some(value), names) { mentions(&[word], names) } else { attribute.equals(value) }
}

/// One of the attributes has these parts in this order, in any case and on any line.
pub(super) fn contains(attributes: &[Attribute], parts: &[&str]) -> FieldExpr {
    let pattern = format!("(?is).*{}.*", in_order(parts.iter().copied()));
    FieldExpr::any(attributes.iter().map(|attribute| attribute.op(BinaryOp::Matches, pattern.as_str())))
}

/// The pattern for these strings with anything between them.
pub(super) fn in_order<'a>(parts: impl Iterator<Item = &'a str>) -> String {
    parts.map(escaped).collect::<Vec<_>>().join(".*")
}

/// For `503` or `5xx`: a condition for each generation of the HTTP conventions. From Zipkin a code is a string.
pub(super) fn status_code(code: &str, names: &Names<'_>) -> Option<Vec<FieldExpr>> {
    let [current, older] = ["http.response.status_code", "http.status_code"].map(Attribute::span);
    let mut attributes = names.possible([current.clone(), older]);
    if attributes.is_empty() {
        attributes.push(current);
    }

    let class: i64 = code.get(..1)?.parse().ok()?;
    let alternatives = |attribute: &Attribute| match code.parse::<i64>() {
        Ok(number) => [attribute.equals(number), attribute.equals(code)],
        Err(_) => {
            let from = attribute.op(BinaryOp::GreaterOrEqual, class * 100);
            let below = attribute.op(BinaryOp::Less, (class + 1) * 100);
            [FieldExpr::all([from, below]), attribute.op(BinaryOp::Matches, format!("{class}..").as_str())]
        }
    };
    Some(attributes.iter().map(alternatives).map(FieldExpr::any).collect())
}

/// The attributes in which words are searched as text.
fn text_attributes(names: &Names<'_>) -> Vec<Attribute> {
    let exception_message = Attribute::new(Target::Event("exception.message".into()));
    names.possible([
        Intrinsic::Name.into(),
        Intrinsic::StatusMessage.into(),
        exception_type(),
        exception_message,
    ])
}

fn escaped(text: &str) -> String {
    let mut pattern = String::new();
    for char in text.chars() {
        if SPECIAL.contains(char) {
            pattern.push('\\');
        }
        pattern.push(char);
    }
    pattern
}
