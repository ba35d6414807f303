//! Reads OTLP's `KeyValue` and `AnyValue` from the wire without copying.
//! Owns: which values are valid, and their text wherever one is shown, compared or made a label.

mod json;

use std::borrow::Cow;
use std::str::Utf8Error;

use crate::schema::{any_value, array_value, key_value, key_value_list};
use crate::wire::{Fields, Parts, WireError, repeated};

/// Maximum nesting of messages below a value. The distributor allows less (64 below a span). prost refuses traces that
/// are nested deeper than 100 messages, so stored values must stay below that.
pub const LEVELS_MAX: usize = 72;
/// Messages from an array to the value of an item: `ArrayValue`, `AnyValue`.
const ARRAY_LEVELS: usize = 2;
/// Messages from a map to the value of an item: `KeyValueList`, `KeyValue`, `AnyValue`.
const MAP_LEVELS: usize = 3;

/// Why a value is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value is not valid protobuf.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// A string or a key is not valid UTF-8.
    #[error("a string is not valid UTF-8")]
    Utf8,
    /// The value is nested deeper than [`LEVELS_MAX`].
    #[error("attribute values are nested deeper than {LEVELS_MAX} messages")]
    Depth,
}

impl From<Utf8Error> for ValueError {
    fn from(_: Utf8Error) -> Self {
        Self::Utf8
    }
}

/// A value. Strings, arrays and maps are unchecked bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
// All variants start at one offset, as those of `wire::Value`.
#[repr(u64)]
pub enum AnyValue<'a> {
    /// No value.
    Empty,
    /// Text.
    String(&'a [u8]),
    /// True or false.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A number with a fraction.
    Double(f64),
    /// A list, as an `ArrayValue`.
    Array(&'a [u8]),
    /// A map, as a `KeyValueList`.
    KvList(&'a [u8]),
    /// Bytes.
    Bytes(&'a [u8]),
}

impl<'a> AnyValue<'a> {
    /// Reads an `AnyValue`, but nothing that is nested in it.
    ///
    /// # Errors
    /// [`WireError`] if it is no such message.
    #[inline]
    pub fn parse(message: &'a [u8]) -> Result<Self, WireError> {
        let mut found = Self::Empty;
        for field in Fields::new(message) {
            let field = field?;
            found = match (field.number, found) {
                // The last value counts, but two arrays or two maps in a row are parts of one.
                (any_value::ARRAY, Self::Array(before)) => Self::Array(field.message(before, Parts::Refuse)?),
                (any_value::KVLIST, Self::KvList(before)) => {
                    Self::KvList(field.message(before, Parts::Refuse)?)
                }
                (any_value::STRING, _) => Self::String(field.bytes()?),
                (any_value::BOOL, _) => Self::Bool(field.varint()? != 0),
                (any_value::INT, _) => Self::Int(field.varint()? as i64),
                (any_value::DOUBLE, _) => Self::Double(f64::from_bits(field.fixed64()?)),
                (any_value::ARRAY, _) => Self::Array(field.bytes()?),
                (any_value::KVLIST, _) => Self::KvList(field.bytes()?),
                (any_value::BYTES, _) => Self::Bytes(field.bytes()?),
                _ => continue,
            };
        }
        Ok(found)
    }

    /// Checks the wire format and UTF-8 of everything nested in an array or a map.
    ///
    /// # Errors
    /// [`ValueError`] for the first thing that is invalid.
    #[inline]
    pub fn check_nested(&self) -> Result<(), ValueError> {
        self.check(0)
    }

    /// The value as labels have it; none if it is empty. See [`Nested::text`] for lists, maps and bytes.
    ///
    /// # Errors
    /// [`ValueError`] if it is invalid.
    pub fn text(self) -> Result<Option<Cow<'a, str>>, ValueError> {
        Ok(match self {
            Self::Empty => None,
            Self::String(text) => Some(Cow::Borrowed(std::str::from_utf8(text)?)),
            Self::Bool(value) => Some(Cow::Borrowed(if value { "true" } else { "false" })),
            Self::Int(value) => Some(Cow::Owned(value.to_string())),
            Self::Double(value) => Some(Cow::Owned(value.to_string())),
            Self::Array(_) | Self::KvList(_) | Self::Bytes(_) => {
                Nested::new(self)?.map(|it| it.text().into())
            }
        })
    }

    fn check(&self, level: usize) -> Result<(), ValueError> {
        if level > LEVELS_MAX {
            return Err(ValueError::Depth);
        }
        match *self {
            Self::String(text) => {
                std::str::from_utf8(text)?;
            }
            Self::Array(message) => {
                for item in items(message) {
                    item?.check(level + ARRAY_LEVELS)?;
                }
            }
            Self::KvList(message) => {
                for entry in entries(message) {
                    let (key, value) = entry?;
                    std::str::from_utf8(key)?;
                    value.check(level + MAP_LEVELS)?;
                }
            }
            Self::Empty | Self::Bool(_) | Self::Int(_) | Self::Double(_) | Self::Bytes(_) => {}
        }
        Ok(())
    }
}

/// A list, a map or bytes, which was checked: its text cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Nested<'a> {
    kind: NestedKind,
    bytes: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum NestedKind {
    List,
    Map,
    Bytes,
}

impl<'a> Nested<'a> {
    /// None if the value is of another type.
    ///
    /// # Errors
    /// [`ValueError`] if anything within it is invalid.
    pub fn new(value: AnyValue<'a>) -> Result<Option<Self>, ValueError> {
        let (kind, bytes) = match value {
            AnyValue::Array(bytes) => (NestedKind::List, bytes),
            AnyValue::KvList(bytes) => (NestedKind::Map, bytes),
            AnyValue::Bytes(bytes) => (NestedKind::Bytes, bytes),
            AnyValue::Empty
            | AnyValue::String(_)
            | AnyValue::Bool(_)
            | AnyValue::Int(_)
            | AnyValue::Double(_) => {
                return Ok(None);
            }
        };
        value.check_nested()?;
        Ok(Some(Self { kind, bytes }))
    }

    /// The value that it was made of.
    #[must_use]
    pub const fn value(self) -> AnyValue<'a> {
        match self.kind {
            NestedKind::List => AnyValue::Array(self.bytes),
            NestedKind::Map => AnyValue::KvList(self.bytes),
            NestedKind::Bytes => AnyValue::Bytes(self.bytes),
        }
    }

    /// Lists and maps as JSON, bytes as hexadecimal digits.
    #[must_use]
    pub fn text(self) -> String {
        match self.kind {
            NestedKind::List | NestedKind::Map => self.value().json().expect("`new` has checked it"),
            NestedKind::Bytes => hex::encode(self.bytes),
        }
    }
}

/// The items of a list (`ArrayValue`).
#[inline]
pub fn items(list: &[u8]) -> impl Iterator<Item = Result<AnyValue<'_>, WireError>> {
    repeated(list, array_value::VALUES).map(|item| AnyValue::parse(item?))
}

/// The keys and values of a map (`KeyValueList`).
#[inline]
pub fn entries(map: &[u8]) -> impl Iterator<Item = Result<(&[u8], AnyValue<'_>), WireError>> {
    repeated(map, key_value_list::VALUES).map(|entry| key_value(entry?))
}

/// An attribute whose value is not read yet, for callers that need few of the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyValue<'a> {
    /// Unchecked bytes.
    pub key: &'a [u8],
    value: &'a [u8],
}

impl<'a> KeyValue<'a> {
    /// Reads a `KeyValue`.
    ///
    /// # Errors
    /// [`WireError`] if it is no such message.
    #[inline]
    pub fn read(message: &'a [u8], parts: Parts) -> Result<Self, WireError> {
        let mut read = Self { key: &[], value: &[] };
        for field in Fields::new(message) {
            let field = field?;
            match field.number {
                key_value::KEY => read.key = field.bytes()?,
                key_value::VALUE => read.value = field.message(read.value, parts)?,
                _ => {}
            }
        }
        Ok(read)
    }

    /// Reads the value.
    ///
    /// # Errors
    /// [`WireError`] if it is no `AnyValue`.
    #[inline]
    pub fn value(self) -> Result<AnyValue<'a>, WireError> {
        AnyValue::parse(self.value)
    }
}

/// Key and value of a `KeyValue`.
///
/// # Errors
/// [`WireError`] if it is no such message, or if its value comes in parts.
#[inline(always)]
pub fn key_value(message: &[u8]) -> Result<(&[u8], AnyValue<'_>), WireError> {
    match short_text(message) {
        Some((key, text)) => Ok((key, AnyValue::String(text))),
        None => short_number(message).map_or_else(|| any_key_value(message), Ok),
    }
}

/// Fast path for nearly all attributes: a key and a string, with lengths of one byte each. Takes a fifth of the time
/// of reading the fields.
#[inline(always)]
pub(crate) fn short_text(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key, rest) = short_key(message)?;
    let [0x12, value_len @ 2..0x80, 0x0a, text_len, text @ ..] = rest else { return None };
    let right = *text_len == *value_len - 2 && text.len() == usize::from(*text_len);
    right.then_some((key, text))
}

/// Fast path for most other attributes: a key and an integer, a double or a boolean.
#[inline(always)]
pub(crate) fn short_number(message: &[u8]) -> Option<(&[u8], AnyValue<'_>)> {
    let (key, rest) = short_key(message)?;
    let value = match rest {
        [0x12, 2, 0x10, bool @ ..0x80] => AnyValue::Bool(*bool != 0),
        [0x12, 9, 0x21, bits @ ..] => AnyValue::Double(f64::from_le_bytes(bits.try_into().ok()?)),
        [0x12, length @ ..=10, 0x18, low @ .., high @ ..0x80]
            if usize::from(*length) == low.len() + 2 && low.iter().all(|byte| *byte >= 0x80) =>
        {
            AnyValue::Int(low.iter().rfold(i64::from(*high), |int, byte| int << 7 | i64::from(byte & 0x7f)))
        }
        _ => return None,
    };
    Some((key, value))
}

/// The key with which a `KeyValue` starts, if its length takes one byte, and the bytes after it.
#[inline(always)]
fn short_key(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let [0x0a, length @ 0..0x80, rest @ ..] = message else { return None };
    rest.split_at_checked(usize::from(*length))
}

fn any_key_value(message: &[u8]) -> Result<(&[u8], AnyValue<'_>), WireError> {
    let attribute = KeyValue::read(message, Parts::Refuse)?;
    Ok((attribute.key, attribute.value()?))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn short_numbers_are_read_as_by_their_fields(bits: u64, shift in 1..64_u32, change: (usize, u8)) {
            let mut values = [vec![0x10, bits as u8 & 1], vec![0x18], vec![0x21]];
            crate::wire::put_varint(&mut values[1], bits >> shift);
            values[2].extend((bits >> shift).to_le_bytes());
            for value in values {
                let mut message = [&[0x0a, 1, b'k', 0x12, value.len() as u8], &value[..]].concat();
                prop_assert_eq!(short_number(&message), Some(any_key_value(&message).unwrap()));
                let at = change.0 % message.len();
                message[at] = change.1;
                if let Some(short) = short_number(&message) {
                    // As text, a NaN equals itself.
                    prop_assert_eq!(format!("{short:?}"), format!("{:?}", any_key_value(&message).unwrap()));
                }
            }
        }

        #[test]
        fn short_texts_are_read_as_all_others(
            key in 0_u8..4, value in 0_u8..7, text in 0_u8..5, more in vec(any::<u8>(), 0..6), change: (u8, u8),
        ) {
            let mut message = [&[0x0a, key], &[b'k'; 3][..key.into()], &[0x12, value, 0x0a, text], &more].concat();
            if let (at, Some(byte)) = (change.0, message.get_mut(usize::from(change.0 % 16))) && at < 128 {
                *byte = change.1;
            }
            prop_assert_eq!(key_value(&message), any_key_value(&message));
        }
    }

    #[test]
    fn values_of_all_types_have_a_text() {
        let text = |value: AnyValue<'_>| value.text().map(|text| text.map(Cow::into_owned));
        for (value, expected) in [
            (AnyValue::String(b"a\"b"), "a\"b"),
            (AnyValue::Bool(true), "true"),
            (AnyValue::Double(1.0), "1"),
            (AnyValue::Bytes(&[0, 0xaf]), "00af"),
            (AnyValue::Array(b""), "[]"),
            (AnyValue::KvList(b""), "{}"),
            (AnyValue::Array(b"\x0a\x03\x0a\x01a"), "[\"a\"]"),
        ] {
            assert_eq!(text(value), Ok(Some(expected.to_owned())));
        }
        assert_eq!(text(AnyValue::Empty), Ok(None));
        assert_eq!(text(AnyValue::Array(b"\x0a\x03\x0a\x01\xff")), Err(ValueError::Utf8));
    }

    #[test]
    fn a_short_text_is_recognised() {
        assert_eq!(short_text(b"\x0a\x01k\x12\x04\x0a\x02ab"), Some((&b"k"[..], &b"ab"[..])));
        assert!(short_text(b"\x0a\x00\x12\x02\x0a\x00").is_some(), "empty key, empty value");
        for other in [
            &b"\x0a\x01k\x12\x04\x0a\x02abc"[..],
            b"\x0a\x01k\x12\x04\x0a\x02a",
            b"\x0a\x01k\x12\x05\x0a\x02abc",
            b"\x0a\x01k\x12\x02\x18\x05",
            b"\x0a\x7fk",
            b"\x0a\xffk",
            b"\x0a\x01k\x12\x80\x0a\xff",
            b"",
        ] {
            assert_eq!(short_text(other), None, "{other:?}");
        }
    }
}
