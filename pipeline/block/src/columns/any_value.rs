//! Values of attributes on their way into columns: why one cannot be stored, and how folded ones are encoded.

use std::str::Utf8Error;

use vivace_otlp::value::{LEVELS_MAX, ValueError};
use vivace_otlp::wire::{WireError, put_bytes_header, put_varint};

pub(crate) use vivace_otlp::value::{AnyValue, key_value};

/// Why a span cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("a string is not valid UTF-8")]
    Utf8,
    #[error("{0} id has {1} bytes")]
    IdLength(&'static str, usize),
    #[error("{0} id is all zero")]
    IdZero(&'static str),
    #[error("attribute values are nested deeper than {LEVELS_MAX} messages")]
    Depth,
}

impl From<ValueError> for DecodeError {
    fn from(error: ValueError) -> Self {
        match error {
            ValueError::Wire(error) => Self::Wire(error),
            ValueError::Utf8 => Self::Utf8,
            ValueError::Depth => Self::Depth,
        }
    }
}

impl From<Utf8Error> for DecodeError {
    fn from(_: Utf8Error) -> Self {
        Self::Utf8
    }
}

/// Appends field 1 of a `KeyValueList`: one `KeyValue`.
pub(crate) fn put_key_value(out: &mut Vec<u8>, key: &str, value: &AnyValue<'_>) {
    let mut message = Vec::new();
    match *value {
        AnyValue::Empty => {}
        AnyValue::String(bytes) => put_bytes(&mut message, 1, bytes),
        AnyValue::Bool(value) => put_number(&mut message, 2, u64::from(value)),
        AnyValue::Int(value) => put_number(&mut message, 3, value.cast_unsigned()),
        AnyValue::Double(value) => {
            put_varint(&mut message, 4 << 3 | FIXED64);
            message.extend_from_slice(&value.to_bits().to_le_bytes());
        }
        AnyValue::Array(bytes) => put_bytes(&mut message, 5, bytes),
        AnyValue::KvList(bytes) => put_bytes(&mut message, 6, bytes),
        AnyValue::Bytes(bytes) => put_bytes(&mut message, 7, bytes),
    }
    let mut pair = Vec::with_capacity(message.len() + key.len() + 16);
    put_bytes(&mut pair, 1, key.as_bytes());
    put_bytes(&mut pair, 2, &message);
    put_bytes(out, 1, &pair);
}

/// Wire type of 64-bit values.
const FIXED64: u64 = 1;

fn put_bytes(out: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    put_bytes_header(out, field, bytes.len());
    out.extend_from_slice(bytes);
}

fn put_number(out: &mut Vec<u8>, field: u64, number: u64) {
    put_varint(out, field << 3);
    put_varint(out, number);
}
