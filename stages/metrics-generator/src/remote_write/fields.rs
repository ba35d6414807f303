//! Writes single fields of protobuf messages.

use vivace_otlp::wire::{put_bytes_header, put_varint};

/// A field of type `double`.
pub(super) fn put_double(out: &mut Vec<u8>, field: u32, value: f64) {
    put_bits(out, field, value.to_bits());
}

/// A field of type `double`, by its bits: some of those that are not a number have a meaning.
pub(super) fn put_bits(out: &mut Vec<u8>, field: u32, bits: u64) {
    put_varint(out, u64::from(field << 3 | 1));
    out.extend(bits.to_le_bytes());
}

/// A field with a whole number that is not negative.
pub(super) fn put_int(out: &mut Vec<u8>, field: u32, value: u64) {
    put_varint(out, u64::from(field << 3));
    put_varint(out, value);
}

/// A field of type `sint32`.
pub(super) fn put_signed(out: &mut Vec<u8>, field: u32, value: i32) {
    put_int(out, field, zigzag(value.into()));
}

/// ZigZag encoding, as for `sint32` and `sint64`.
pub(super) const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// A field of type `string`.
pub(super) fn put_text(out: &mut Vec<u8>, field: u32, text: &str) {
    put_bytes_header(out, field, text.len());
    out.extend(text.as_bytes());
}
