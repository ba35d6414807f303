//! The varints of sketches. Nearly all of them take one byte, and a call would cost more than reading or writing it.

use prost::encoding::{decode_varint, encode_varint};

/// Appends a number.
#[inline]
pub(crate) fn push_varint(number: u64, bytes: &mut Vec<u8>) {
    if number < 0x80 {
        bytes.push(number as u8);
    } else {
        encode_varint(number, bytes);
    }
}

/// Removes the first number; none if there is no valid one.
#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (&first, rest) = bytes.split_first()?;
    if first >= 0x80 {
        return decode_varint(bytes).ok();
    }
    *bytes = rest;
    Some(first.into())
}
