//! Checks the structure of OTLP messages (lengths, wire types, nesting), whether strings are UTF-8, and how long those
//! of attributes are.

use vivace_model::{LongAttributes, UnixNanos};

use crate::rejected::SpanError;
use crate::schema::{MessageKind, Shape};
use crate::value::{short_number, short_text};
use crate::wire::{Field, Fields, WireError};

/// Maximum nesting of messages below a span, resource or scope. With the levels above it stays below 100, the common
/// limit of protobuf decoders, so that all consumers can decode the records.
pub const NESTING_MAX: u32 = 64;

/// Limits of the spans of a request. By default there are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanLimits {
    /// Maximum bytes of a key or string of an attribute, also within lists and maps. Binary values may be longer.
    pub attribute_bytes_max: usize,
    /// What happens to attributes above the size limit.
    pub long_attributes: LongAttributes,
    /// Maximum bytes of a span, without its resource and scope.
    pub span_bytes_max: usize,
    /// Maximum memory of a span once it is decoded.
    pub decoded_bytes_max: usize,
    /// A span that is too large for a usual record gets one of its own, of up to this many bytes.
    pub own_record_bytes_max: usize,
    /// Spans that end before this time are accepted, and counted as expired.
    pub expired_before: UnixNanos,
    /// Maximum memory of the plan. For tiny spans it is several times that of the request.
    pub plan_bytes_max: usize,
}

impl Default for SpanLimits {
    fn default() -> Self {
        let long_attributes = LongAttributes::default();
        Self {
            attribute_bytes_max: usize::MAX,
            long_attributes,
            span_bytes_max: usize::MAX,
            decoded_bytes_max: usize::MAX,
            own_record_bytes_max: 0,
            expired_before: UnixNanos(0),
            plan_bytes_max: usize::MAX,
        }
    }
}

impl MessageKind {
    pub(crate) const fn malformed(self, source: WireError) -> SpanError {
        SpanError::Malformed { message: self.name(), source }
    }
}

/// Checks messages.
#[derive(Debug, Default)]
pub(crate) struct Check {
    pub(crate) limits: SpanLimits,
    /// Upper bound of the bytes by which repairing strings makes the request larger; 0 if none has to be repaired or
    /// cut.
    pub(crate) growth: usize,
}

impl Check {
    /// Checks a message and all messages in it.
    #[inline(always)]
    pub(crate) fn message(&mut self, message: &[u8], kind: MessageKind) -> Result<(), SpanError> {
        self.fields(message, kind, NESTING_MAX)
    }

    /// Checks a well-formed field and all messages in it.
    #[inline(always)]
    pub(crate) fn field(&mut self, field: &Field<'_>, kind: MessageKind) -> Result<(), SpanError> {
        self.nested_field(field, kind, NESTING_MAX)
    }

    /// Checks whether a string is UTF-8.
    #[inline]
    pub(crate) fn text(&mut self, text: &[u8]) {
        if !is_ascii(text) {
            self.unusual_text(text);
        }
    }

    fn unusual_text(&mut self, text: &[u8]) {
        if std::str::from_utf8(text).is_err() {
            let damaged = text.utf8_chunks().filter(|chunk| !chunk.invalid().is_empty()).count();
            // U+FFFD takes three bytes instead of at least one, and lengths may grow too.
            self.growth += 2 * damaged + 8;
        }
    }

    /// Checks the length of a string, if it is of an attribute.
    #[inline]
    fn length(&mut self, text: &[u8], kind: MessageKind) -> Result<(), SpanError> {
        let max = self.limits.attribute_bytes_max;
        if text.len() <= max || !kind.is_of_attribute() {
            return Ok(());
        }
        match self.limits.long_attributes {
            // Cutting makes the request smaller, but it has to be copied for that.
            LongAttributes::Cut => self.growth += 1,
            LongAttributes::Refuse => return Err(SpanError::LongAttribute { bytes: text.len(), max }),
        }
        Ok(())
    }

    /// Attributes get code of their own, in which the shapes of fields are constants.
    fn nested(&mut self, message: &[u8], kind: MessageKind, levels: u32) -> Result<(), SpanError> {
        if kind == MessageKind::KeyValue {
            self.fields(message, MessageKind::KeyValue, levels)
        } else if kind == MessageKind::AnyValue {
            self.fields(message, MessageKind::AnyValue, levels)
        } else {
            self.fields(message, kind, levels)
        }
    }

    #[inline(always)]
    fn fields(&mut self, message: &[u8], kind: MessageKind, levels: u32) -> Result<(), SpanError> {
        for field in Fields::new(message) {
            self.nested_field(&field.map_err(|error| kind.malformed(error))?, kind, levels)?;
        }
        Ok(())
    }

    #[inline(always)]
    fn nested_field(&mut self, field: &Field<'_>, kind: MessageKind, levels: u32) -> Result<(), SpanError> {
        // An unknown field may have any well-formed value.
        let Some(shape) = kind.shape(field.number) else { return Ok(()) };
        let well_typed = match shape {
            Shape::Bool | Shape::Signed64 | Shape::Unsigned32 | Shape::Enum(_) | Shape::Index => {
                field.varint().map(drop)
            }
            Shape::Fixed32 => field.fixed32().map(drop),
            Shape::Fixed64 | Shape::Double => field.fixed64().map(drop),
            Shape::Hex | Shape::Base64 => field.bytes().map(drop),
            Shape::Text => {
                let text = field.bytes().map_err(|error| kind.malformed(error))?;
                self.text(text);
                return self.length(text, kind);
            }
            Shape::Message(inner) => {
                let message = field.bytes().map_err(|error| kind.malformed(error))?;
                if inner == MessageKind::KeyValue
                    && message.len() <= self.limits.attribute_bytes_max
                    && is_plain_attribute(message, levels)
                {
                    return Ok(());
                }
                let levels = levels.checked_sub(1).ok_or(SpanError::TooDeep { max: NESTING_MAX })?;
                return self.nested(message, inner, levels);
            }
        };
        well_typed.map_err(|error| kind.malformed(error))
    }
}

/// Whether a `KeyValue` is of the usual kinds and needs no further check. `levels` more messages may be nested.
#[inline(always)]
fn is_plain_attribute(message: &[u8], levels: u32) -> bool {
    // Tags and lengths of a short text are ASCII too, so one check is enough.
    (short_text(message).is_some() && is_ascii(message))
        || (levels >= 2 && short_number(message).is_some_and(|(key, _)| is_ascii(key)))
}

/// Whether all bytes are ASCII. Checks eight at a time, which suits short strings.
#[inline(always)]
fn is_ascii(bytes: &[u8]) -> bool {
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;
    let Some(last) = bytes.last_chunk::<8>() else {
        return bytes.iter().fold(0_u8, |all, byte| all | byte) < 0x80;
    };
    let (words, _) = bytes.as_chunks::<8>();
    let all = words.iter().fold(u64::from_ne_bytes(*last), |all, word| all | u64::from_ne_bytes(*word));
    all & HIGH_BITS == 0
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_short_text_is_well_formed(
            key in 0_u8..4, value in 0_u8..7, text in 0_u8..5, more in vec(any::<u8>(), 0..6), change: (u8, u8),
        ) {
            let mut message = [&[0x0a, key], &[b'k'; 3][..key.into()], &[0x12, value, 0x0a, text], &more].concat();
            if let (at, Some(byte)) = (change.0, message.get_mut(usize::from(change.0 % 16))) && at < 128 {
                *byte = change.1;
            }
            if short_text(&message).is_some() {
                prop_assert_eq!(Check::default().nested(&message, MessageKind::KeyValue, 1), Ok(()));
            }
        }

        #[test]
        fn ascii_is_detected_at_every_length(length in 0_usize..40, at in 0_usize..40) {
            let mut bytes = vec![0x7f; length];
            prop_assert!(is_ascii(&bytes));
            if let Some(byte) = bytes.get_mut(at) {
                *byte = 0x80;
                prop_assert!(!is_ascii(&bytes));
            }
        }
    }

    #[test]
    fn indexes_of_strings_are_numbers() {
        for (field, kind) in [(3, MessageKind::KeyValue), (8, MessageKind::AnyValue)] {
            let check = |wire_type: u8| Check::default().message(&[field << 3 | wire_type, 0], kind);
            assert_eq!(check(0), Ok(()));
            assert_eq!(check(2), Err(kind.malformed(WireError::Mismatch { field: field.into() })));
        }
    }

    #[test]
    fn invalid_utf8_is_found_in_every_string_field() {
        let growth = |message: &[u8], kind| {
            let mut check = Check::default();
            check.message(message, kind).unwrap();
            check.growth
        };
        assert_eq!(growth("\x0a\x02\u{e9}".as_bytes(), MessageKind::Scope), 0, "not ASCII, but UTF-8");
        for (message, kind) in [
            (&b"\x0a\x04caf\xe9"[..], MessageKind::Scope),
            (b"\x2a\x04caf\xe9", MessageKind::Span),
            (b"\x0a\x09\x0a\x01k\x12\x04\x0a\x02a\xe9", MessageKind::Resource),
            (b"\x0a\x09\x0a\x01\xe9\x12\x04\x0a\x02ab", MessageKind::Resource),
            (b"\x0a\x0b\x12\x09\x2a\x07\x0a\x05\x0a\x03ab\xe9", MessageKind::Resource),
            (b"\x7a\x03\x12\x01\xe9", MessageKind::Span),
        ] {
            assert!(growth(message, kind) > 0, "{message:?}");
        }
        assert_eq!(
            growth(b"\x0a\x07\x12\x05\x3a\x03ab\xe9", MessageKind::Resource),
            0,
            "bytes may be anything"
        );
    }
}
