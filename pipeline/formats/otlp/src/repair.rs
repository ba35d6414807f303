//! Repairs strings that are not UTF-8, as protobuf requires: invalid parts become U+FFFD. Cuts strings of attributes
//! that are too long.
//! Some senders truncate text within a character, or use another encoding. Decoders reject the message with everything
//! around it.

use std::borrow::Cow;

use crate::check::NESTING_MAX;
use crate::schema::{MessageKind, Shape};
use crate::wire::{Fields, Value, begin_message, end_message, put_bytes};

/// The end of a string that was cut.
const CUT_MARK: &str = "…";

/// Levels of messages from a request to its resources, scopes and spans.
const ENVELOPE_LEVELS: u32 = 3;

/// A request whose strings are UTF-8, and those of attributes not too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The request. Everything except strings is unchanged.
    pub request: Vec<u8>,
    /// Number of strings that were not UTF-8.
    pub strings: usize,
    /// Number of strings that were cut.
    pub cut: usize,
}

/// Copies a request (`TracesData`) and repairs its strings. `growth` is the expected number of additional bytes.
#[must_use]
pub fn repair(request: &[u8], growth: usize) -> Repaired {
    repair_and_cut(request, growth, usize::MAX)
}

/// As [`repair`]; it also cuts the keys and strings of attributes to at most `attribute_bytes_max`. They then end with
/// `…`, and never within a character.
#[must_use]
pub fn repair_and_cut(request: &[u8], growth: usize, attribute_bytes_max: usize) -> Repaired {
    let mut repaired = Repaired { request: Vec::with_capacity(request.len() + growth), strings: 0, cut: 0 };
    let levels = ENVELOPE_LEVELS + NESTING_MAX;
    repaired.put_fields(request, MessageKind::TracesData, levels, attribute_bytes_max);
    repaired
}

/// Truncates a string to at most `max` bytes, including the ellipsis.
fn cut(text: &str, max: usize) -> String {
    let mark = if max < CUT_MARK.len() { "" } else { CUT_MARK };
    [&text[..text.floor_char_boundary(max - mark.len())], mark].concat()
}

impl Repaired {
    /// Copies the fields of a message. Malformed or too deeply nested parts are copied unchanged.
    fn put_fields(&mut self, message: &[u8], kind: MessageKind, levels: u32, attribute_bytes_max: usize) {
        let text_max = if kind.is_of_attribute() { attribute_bytes_max } else { usize::MAX };
        let mut fields = Fields::new(message);
        loop {
            let rest = fields.rest();
            let Some(Ok(field)) = fields.next() else {
                self.request.extend_from_slice(rest);
                return;
            };
            match (kind.shape(field.number), field.value) {
                (Some(Shape::Text), Value::Bytes(text))
                    if text.len() > text_max || std::str::from_utf8(text).is_err() =>
                {
                    let text = self.mended(text, text_max);
                    put_bytes(&mut self.request, field.number, text.as_bytes());
                }
                (Some(Shape::Message(inner)), Value::Bytes(message)) if levels > 0 => {
                    let start = begin_message(&mut self.request, field.number);
                    self.put_fields(message, inner, levels - 1, attribute_bytes_max);
                    end_message(&mut self.request, start);
                }
                _ => self.request.extend_from_slice(&rest[..rest.len() - fields.rest().len()]),
            }
        }
    }

    /// Repairs and truncates a string, and counts the repairs.
    fn mended<'a>(&mut self, text: &'a [u8], max: usize) -> Cow<'a, str> {
        let text = String::from_utf8_lossy(text);
        // Only a repaired string is owned.
        self.strings += usize::from(matches!(text, Cow::Owned(_)));
        if text.len() <= max {
            return text;
        }
        self.cut += 1;
        Cow::Owned(cut(&text, max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_cut_between_characters_and_marked() {
        for (text, max, expected) in [
            ("abcdefgh", 7, "abcd…"),
            ("abcdé", 5, "ab…"),
            ("aéééé", 6, "aé…"),
            ("日本語", 8, "日…"),
            ("日本語", 4, "…"),
            ("abcd", 2, "ab"),
            ("é", 1, ""),
            ("abc", 0, ""),
        ] {
            assert_eq!(cut(text, max), expected, "{text} to {max} bytes");
        }
    }
}
