//! Encodes integers by their differences.

use crate::varint::{put_varint, zigzag};

/// Differences that have one width.
const MINIBLOCK: usize = 64;
/// Miniblocks whose differences count from their common least one.
const MINIBLOCKS: usize = 4;
const BLOCK: usize = MINIBLOCK * MINIBLOCKS;

/// Appends the integers of a page.
pub(crate) fn put_deltas(integers: &[i64], out: &mut Vec<u8>) {
    for number in [BLOCK, MINIBLOCKS, integers.len()] {
        put_varint(out, number as u64);
    }
    let (first, rest) = integers.split_first().unwrap_or((&0, &[]));
    put_varint(out, zigzag(*first));
    for (block, before) in rest.chunks(BLOCK).zip(integers.chunks(BLOCK)) {
        let deltas = || block.iter().zip(before).map(|(integer, before)| integer.wrapping_sub(*before));
        let least = deltas().min().unwrap_or(0);
        put_varint(out, zigzag(least));
        // The last miniblock is filled with zeros, which take no width.
        let mut numbers = [0; BLOCK];
        for (number, delta) in numbers.iter_mut().zip(deltas()) {
            *number = delta.wrapping_sub(least).cast_unsigned();
        }
        let (miniblocks, _) = numbers.as_chunks::<MINIBLOCK>();
        let width =
            |at: usize| u64::BITS - miniblocks[at].iter().fold(0, |all, one| all | one).leading_zeros();
        let widths: [u32; MINIBLOCKS] = std::array::from_fn(width);
        out.extend(widths.map(|width| width as u8));
        miniblocks.iter().zip(widths).for_each(|(numbers, width)| pack(numbers, width, out));
    }
}

/// Packs numbers, lowest bits first. They fill as many words as each has bits.
fn pack(numbers: &[u64; MINIBLOCK], width: u32, out: &mut Vec<u8>) {
    let (mut bits, mut filled) = (0_u128, 0);
    for number in numbers {
        bits |= u128::from(*number) << filled;
        filled += width;
        if filled >= u64::BITS {
            out.extend_from_slice(&(bits as u64).to_le_bytes());
            (bits, filled) = (bits >> u64::BITS, filled - u64::BITS);
        }
    }
}
