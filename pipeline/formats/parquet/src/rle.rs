//! Parquet's RLE/bit-packing hybrid encoding, for levels and dictionary keys: runs of one number alternate with numbers
//! that are packed bit by bit.
//! Source: <https://parquet.apache.org/docs/file-format/data-pages/encodings/#RLE>.

mod decoder;
mod encoder;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::decoder::RleDecoder;
pub(crate) use self::encoder::{put_levels, put_numbers, put_run};

/// Packed numbers come in groups of this many.
const GROUP: usize = 8;

/// Number of bits for numbers below `count`.
pub(crate) const fn bit_width(count: usize) -> u32 {
    usize::BITS - count.saturating_sub(1).leading_zeros()
}

/// Appends the output of `put`, prefixed by its length.
pub(crate) fn put_prefixed(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    put(out);
    let length = u32::try_from(out.len() - start - 4).expect("levels of a page are few bytes");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Splits off bytes that are prefixed by their length.
pub(crate) fn prefixed(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
