//! Reads ids as numbers, which pads short ones with zeros on the left. An empty id is zero.

use super::fault::{Fault, Outcome};

/// An id of at most as many bytes as `T` has.
pub(super) fn from_bytes<T: TryFrom<u128>>(name: &str, bytes: &[u8]) -> Outcome<T> {
    let max = size_of::<T>();
    let id = (bytes.len() <= max).then(|| bytes.iter().fold(0, |id, byte| id << 8 | u128::from(*byte)));
    id.and_then(|id| id.try_into().ok())
        .ok_or_else(|| Fault::Wrong(format!("{name} has {} bytes, more than {max}", bytes.len())))
}

/// An id of at most twice as many hexadecimal digits as `T` has bytes.
pub(super) fn from_hex<T: TryFrom<u128>>(name: &str, text: &[u8]) -> Outcome<T> {
    // Digits and letters alternate at random, so a branch on them would be mispredicted.
    let (id, all) = text.iter().fold((0_u128, 0), |(id, all), byte| {
        let digit = DIGITS[usize::from(*byte)];
        (id << 4 | u128::from(digit), all | digit)
    });
    let is_valid = all < 16 && text.len() <= 2 * size_of::<T>();
    id.try_into().ok().filter(|_| is_valid).ok_or_else(|| Fault::cannot_be(name, text))
}

/// The value of each byte as a hexadecimal digit; 255 if it is none.
static DIGITS: [u8; 256] = {
    let mut digits = [u8::MAX; 256];
    let mut byte = 0;
    while byte < digits.len() {
        if let Some(digit) = (byte as u8 as char).to_digit(16) {
            digits[byte] = digit as u8;
        }
        byte += 1;
    }
    digits
};
