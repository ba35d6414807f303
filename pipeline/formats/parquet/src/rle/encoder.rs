//! Encodes numbers and validity bits in runs.

use std::array::from_fn;

use arrow::buffer::BooleanBuffer;

use super::GROUP;
use crate::varint::put_varint;

/// Equal numbers make a run if they would take this many bits when packed. Shorter runs are left to zstd, which makes
/// them as small: each run costs a branch misprediction when it is written and when it is read.
const RUN_BITS_MIN: usize = 1024;
/// The same for validity bits, in words.
const LEVEL_WORDS_MIN: usize = RUN_BITS_MIN / u64::BITS as usize;
/// Number of values that are compared at once.
const BLOCK: usize = 32;

/// A level or a dictionary key.
pub(crate) trait EncodableNumber: Copy + PartialEq + Into<u32> {}

impl<N: Copy + PartialEq + Into<u32>> EncodableNumber for N {}

/// Appends numbers of `width` bits. Bit-packed runs start and end at multiples of eight numbers, so runs of equal
/// numbers are searched only there.
pub(crate) fn put_numbers<N: EncodableNumber>(out: &mut Vec<u8>, numbers: &[N], width: u32) {
    let groups_min = RUN_BITS_MIN.div_ceil(GROUP * width.max(1) as usize);
    let mut rest = numbers;
    while let Some(&first) = rest.first() {
        let equal = equal(rest, first);
        if equal >= groups_min * GROUP || equal == rest.len() {
            put_run(out, equal, first.into(), width);
            rest = &rest[equal..];
            continue;
        }
        let (packed, more) = rest.split_at(before_run(rest, groups_min));
        put_varint(out, (packed.len().div_ceil(GROUP) as u64) << 1 | 1);
        pack(out, packed, width);
        rest = more;
    }
}

/// How many numbers come before the first `groups_min` groups of equal ones; all if there are none.
fn before_run<N: EncodableNumber>(numbers: &[N], groups_min: usize) -> usize {
    let (mut last, mut equal_groups) = (numbers[0], 0);
    // Without branches on the numbers: short runs begin and end unpredictably.
    for (group, end) in numbers.as_chunks::<GROUP>().0.iter().zip(1..) {
        let is_run = group.iter().fold(true, |is_run, number| is_run & (*number == group[0]));
        equal_groups = (equal_groups * usize::from(group[0] == last) + 1) * usize::from(is_run);
        last = group[0];
        if equal_groups == groups_min {
            return (end - groups_min) * GROUP;
        }
    }
    numbers.len()
}

/// How many numbers at the start equal `same`.
fn equal<N: EncodableNumber>(numbers: &[N], same: N) -> usize {
    let (blocks, _) = numbers.as_chunks::<BLOCK>();
    let differs =
        |block: &[N; BLOCK]| block.iter().fold(false, |differs, number| differs | (*number != same));
    let full = BLOCK * blocks.iter().take_while(|block| !differs(block)).count();
    full + numbers[full..].iter().take_while(|number| **number == same).count()
}

/// Appends definition levels of 0 (null) and 1 (value), of which `set` are 1. Validity bits are already in the format
/// of bit-packed levels.
pub(crate) fn put_levels(out: &mut Vec<u8>, valid: &BooleanBuffer, set: usize) {
    if set == 0 || set == valid.len() {
        return put_run(out, valid.len(), u32::from(set > 0), 1);
    }
    let chunks = valid.bit_chunks();
    let (words, mut packed) = (chunks.iter().collect::<Vec<u64>>(), Vec::new());
    for same in words.chunk_by(|a, b| a == b) {
        if same.len() >= LEVEL_WORDS_MIN && matches!(same[0], 0 | u64::MAX) {
            put_packed_levels(out, &mut packed);
            put_run(out, same.len() * u64::BITS as usize, (same[0] & 1) as u32, 1);
        } else {
            same.iter().for_each(|word| packed.extend_from_slice(&word.to_le_bytes()));
        }
    }
    packed.extend_from_slice(&chunks.remainder_bits().to_le_bytes()[..chunks.remainder_len().div_ceil(8)]);
    put_packed_levels(out, &mut packed);
}

/// Moves bit-packed levels to `out`, if there are any.
fn put_packed_levels(out: &mut Vec<u8>, packed: &mut Vec<u8>) {
    if !packed.is_empty() {
        put_varint(out, (packed.len() as u64) << 1 | 1);
        out.append(packed);
    }
}

pub(crate) fn put_run(out: &mut Vec<u8>, count: usize, number: u32, width: u32) {
    put_varint(out, (count as u64) << 1);
    out.extend_from_slice(&number.to_le_bytes()[..width.div_ceil(8) as usize]);
}

/// Packs numbers, lowest bits first. The last group is padded with zeros.
fn pack<N: EncodableNumber>(out: &mut Vec<u8>, numbers: &[N], width: u32) {
    if width > 16 {
        return numbers.chunks(GROUP).for_each(|group| pack_wide(out, group, width));
    }
    let (groups, rest) = numbers.as_chunks::<GROUP>();
    let last = (!rest.is_empty()).then(|| from_fn(|at| rest.get(at).map_or(0, |number| (*number).into())));
    let (start, bytes) = (out.len(), width as usize);
    let end = start + numbers.len().div_ceil(GROUP) * bytes;
    // Each group writes two whole words, and the next one writes over their end.
    out.resize(end + size_of::<u128>(), 0);
    let mut at = start;
    groups.iter().map(|group| group.map(Into::into)).chain(last).for_each(|group: [u32; GROUP]| {
        let two = |at: usize| u64::from(group[at] | group[at + 1] << width);
        let four = |at: usize| u128::from(two(at) | two(at + 2) << (2 * width));
        out[at..at + size_of::<u128>()].copy_from_slice(&(four(0) | four(4) << (4 * width)).to_le_bytes());
        at += bytes;
    });
    out.truncate(end);
}

fn pack_wide<N: EncodableNumber>(out: &mut Vec<u8>, group: &[N], width: u32) {
    let end = out.len() + width as usize;
    let (mut bits, mut filled) = (0_u64, 0);
    for &number in group {
        bits |= u64::from(number.into()) << filled;
        filled += width;
        if filled >= 32 {
            out.extend_from_slice(&(bits as u32).to_le_bytes());
            bits >>= 32;
            filled -= 32;
        }
    }
    out.extend_from_slice(&(bits as u32).to_le_bytes());
    out.resize(end, 0);
}
