//! The conditions that several rules build, and the attributes in which they look.

use vivace_model::conventions::spellings::{EXCEPTION_MESSAGE, EXCEPTION_TYPE, HTTP_STATUS, LOG_LEVEL, URL};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Status, Target};

use super::known::Names;

/// The characters that have a meaning in a pattern. `regex::escape` also escapes `-`, which people would have to read.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

pub(super) fn exception_types() -> impl Iterator<Item = Attribute> {
    EXCEPTION_TYPE.into_iter().map(event)
}

fn event(key: &str) -> Attribute {
    Attribute::new(Target::Event(key.into()))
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

/// Whether a known name or message has all these words, so that a search for them as text finds it.
pub(super) fn are_in_one_text(words: &str, names: &Names<'_>) -> bool {
    let words = words.to_lowercase();
    let attributes = text_attributes(names);

    let mut values = attributes.iter().flat_map(|attribute| names.values(attribute));
    values.any(|value| words.split_whitespace().all(|word| value.lower_case.contains(word)))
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
fn contains(attributes: &[Attribute], parts: &[&str]) -> FieldExpr {
    let pattern = format!("(?is).*{}.*", in_order(parts.iter().copied()));
    FieldExpr::any(attributes.iter().map(|attribute| attribute.op(BinaryOp::Matches, pattern.as_str())))
}

/// The pattern for these strings with anything between them.
pub(super) fn in_order<'a>(parts: impl Iterator<Item = &'a str>) -> String {
    parts.map(escaped).collect::<Vec<_>>().join(".*")
}

/// The spellings of the HTTP status code that spans may have; at least one.
pub(super) fn status_code_attributes(names: &Names<'_>) -> Vec<Attribute> {
    let attributes = names.possible(HTTP_STATUS.map(Attribute::span));
    if attributes.is_empty() { vec![Attribute::span(HTTP_STATUS[0])] } else { attributes }
}

/// The attributes in which words are searched as text.
fn text_attributes(names: &Names<'_>) -> Vec<Attribute> {
    let mut attributes = vec![Intrinsic::Name.into(), Intrinsic::StatusMessage.into()];
    attributes.extend(exception_types());
    attributes.extend(EXCEPTION_MESSAGE.map(event));

    // Where events are the lines of a log, their names are messages.
    if LOG_LEVEL.map(event).iter().any(|level| names.attributes().contains(level)) {
        attributes.push(Intrinsic::EventName.into());
    }
    names.possible(attributes)
}

/// The name or the path of the span has these parts in this order.
pub(super) fn has_path(parts: &[&str], names: &Names<'_>) -> FieldExpr {
    let [_, former_url, paths @ ..] = URL.map(Attribute::span);
    let in_path = contains(&names.possible([Intrinsic::Name.into()].into_iter().chain(paths)), parts);
    if names.possible([former_url.clone()]).is_empty() {
        return in_path;
    }

    // Only the former conventions allow a server to have no path but in its URL. `/cart` is not `http://cart`.
    let pattern = format!("(?is)(.*[^/])?{}.*", in_order(parts.iter().copied()));
    let in_url = former_url.op(BinaryOp::Matches, pattern.as_str());
    FieldExpr::any([in_path, FieldExpr::all([Intrinsic::Kind.equals(Kind::Server), in_url])])
}

/// The name of the span begins with an HTTP method, perhaps after the protocol, as in `http get /cart`.
pub(super) fn has_method(method: &str, names: &Names<'_>) -> FieldExpr {
    let span_names = names.values(&Intrinsic::Name.into());
    let prefix =
        if span_names.iter().any(|name| name.lower_case.starts_with("http ")) { "(?i)(http )?" } else { "" };
    Intrinsic::Name.op(BinaryOp::Matches, format!("{prefix}{}.*", method.to_uppercase()).as_str())
}

/// The pattern for exactly this string.
#[must_use]
pub fn escaped(text: &str) -> String {
    let mut pattern = String::new();
    for char in text.chars() {
        if SPECIAL.contains(char) {
            pattern.push('\\');
        }
        pattern.push(char);
    }
    pattern
}
