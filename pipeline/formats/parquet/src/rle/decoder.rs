//! Decodes runs of numbers, with skipping.

use std::array::from_fn;
use std::ops::Range;

use arrow::buffer::{BooleanBuffer, Buffer};

use super::GROUP;
use crate::varint::take_varint;

/// Maximum bits of a number.
const WIDTH_MAX: usize = 32;

/// An integer type for decoded numbers.
pub(crate) trait DecodedNumber: Copy {
    /// Truncates to the low bits, which fit any number of the expected width.
    fn of(number: u32) -> Self;
}

impl DecodedNumber for i32 {
    fn of(number: u32) -> Self {
        number.cast_signed()
    }
}

impl DecodedNumber for u8 {
    fn of(number: u32) -> Self {
        number as Self
    }
}

/// Returns the numbers in order, and `None` if the data is truncated.
#[derive(Debug)]
pub(crate) struct RleDecoder<'a> {
    rest: &'a [u8],
    width: usize,
    /// Remaining numbers of the current run.
    left: usize,
    run: CurrentRun<'a>,
}

#[derive(Clone, Copy, Debug)]
enum CurrentRun<'a> {
    /// A repeated number.
    Repeat(u32),
    /// Packed numbers, and how many were consumed. The bytes go on behind the run, so that whole words can be read.
    Packed(&'a [u8], usize),
}

impl<'a> RleDecoder<'a> {
    /// None if `width` is too large.
    pub(crate) fn new(bytes: &'a [u8], width: usize) -> Option<Self> {
        (width <= WIDTH_MAX).then_some(Self { rest: bytes, width, left: 0, run: CurrentRun::Repeat(0) })
    }

    pub(crate) fn skip(&mut self, mut count: usize) -> Option<()> {
        while count > 0 {
            let step = self.step(count)?;
            self.advance(step);
            count -= step;
        }
        Some(())
    }

    /// Appends the next numbers.
    pub(crate) fn take<N: DecodedNumber>(&mut self, count: usize, out: &mut Vec<N>) -> Option<()> {
        let start = out.len();
        out.resize(start + count, N::of(0));
        let mut rest = &mut out[start..];
        while !rest.is_empty() {
            let step = self.step(rest.len())?;
            let (here, later) = rest.split_at_mut(step);
            match self.run {
                CurrentRun::Repeat(0) => {}
                CurrentRun::Repeat(number) => here.fill(N::of(number)),
                CurrentRun::Packed(bytes, read) => unpack(bytes, self.width, read, here),
            }
            self.advance(step);
            rest = later;
        }
        Some(())
    }

    /// Appends the numbers at these places, which ascend and count from the next number.
    pub(crate) fn pick(mut self, mut places: &[usize], out: &mut Vec<i32>) -> Option<()> {
        let mut start = 0_usize;
        while !places.is_empty() {
            let end = start.checked_add(self.step(usize::MAX)?)?;
            let (here, later) = places.split_at(places.partition_point(|place| *place < end));
            match self.run {
                CurrentRun::Repeat(number) => out.resize(out.len() + here.len(), number.cast_signed()),
                CurrentRun::Packed(bytes, read) => {
                    out.extend(
                        here.iter().map(|place| single::<i32>(bytes, self.width, read + place - start)),
                    );
                }
            }
            (self.left, start, places) = (0, end, later);
        }
        Some(())
    }

    /// The next numbers, of one bit each.
    pub(crate) fn bits(mut self, count: usize) -> Option<BooleanBuffer> {
        let (mut bits, mut done) = (vec![0; count.div_ceil(8)], 0);
        while done < count {
            let step = self.step(count - done)?;
            match self.run {
                CurrentRun::Repeat(1) => set_all(&mut bits, done..done + step),
                CurrentRun::Repeat(_) => {}
                // The fast path for aligned runs, which are all that our encoder writes.
                CurrentRun::Packed(bytes, 0) if done % 8 == 0 => {
                    let length = step.div_ceil(8);
                    bits[done / 8..][..length].copy_from_slice(bytes.get(..length)?);
                }
                CurrentRun::Packed(bytes, read) => {
                    let set = (0..step).filter(|index| single::<u8>(bytes, 1, read + index) == 1);
                    set.for_each(|index| set_bit(&mut bits, done + index));
                }
            }
            self.advance(step);
            done += step;
        }
        Some(BooleanBuffer::new(Buffer::from_vec(bits), 0, count))
    }

    /// How many of the next `count` numbers are in the current run.
    #[inline]
    fn step(&mut self, count: usize) -> Option<usize> {
        while self.left == 0 {
            self.next_run()?;
        }
        Some(count.min(self.left))
    }

    fn advance(&mut self, count: usize) {
        self.left -= count;
        if let CurrentRun::Packed(_, read) = &mut self.run {
            *read += count;
        }
    }

    #[inline]
    fn next_run(&mut self) -> Option<()> {
        let header = take_varint(&mut self.rest)?;
        let count = usize::try_from(header >> 1).ok()?;
        if header & 1 == 1 {
            (self.left, self.run) = (count.checked_mul(GROUP)?, CurrentRun::Packed(self.rest, 0));
            self.rest = self.rest.get(count.checked_mul(self.width)?..)?;
        } else {
            let (bytes, rest) = self.rest.split_at_checked(self.width.div_ceil(8))?;
            self.rest = rest;
            let number = bytes.iter().rev().fold(0, |number, byte| number << 8 | u32::from(*byte));
            (self.left, self.run) = (count, CurrentRun::Repeat(number));
        }
        Some(())
    }
}

/// Eight bytes, with zeros beyond the end.
#[inline]
fn word(bytes: &[u8], at: usize) -> u64 {
    match bytes.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        Some(word) => u64::from_le_bytes(*word),
        None => {
            let mut word = [0; 8];
            let rest = bytes.get(at..).unwrap_or_default();
            word[..rest.len()].copy_from_slice(rest);
            u64::from_le_bytes(word)
        }
    }
}

fn set_bit(bits: &mut [u8], bit: usize) {
    bits[bit / 8] |= 1 << (bit % 8);
}

/// Sets a range of bits.
fn set_all(bits: &mut [u8], range: Range<usize>) {
    let first = range.start.next_multiple_of(8).min(range.end);
    let last = first.max(range.end - range.end % 8);
    bits[first / 8..last / 8].fill(u8::MAX);
    (range.start..first).chain(last..range.end).for_each(|bit| set_bit(bits, bit));
}

/// Fills `out` with the packed numbers from an index on, lowest bits first.
#[inline]
fn unpack<N: DecodedNumber>(bytes: &[u8], width: usize, first: usize, out: &mut [N]) {
    let singly = |out: &mut [N], first: usize| {
        out.iter_mut().zip(first..).for_each(|(number, index)| *number = single(bytes, width, index));
    };
    if width > 16 {
        return singly(out, first);
    }
    // Each group of eight numbers starts at a byte.
    let aligned = first.next_multiple_of(GROUP);
    let (before, out) = out.split_at_mut((aligned - first).min(out.len()));
    let (groups, after) = out.as_chunks_mut::<GROUP>();
    singly(before, first);
    singly(after, aligned + groups.len() * GROUP);
    for (group, number_of_group) in groups.iter_mut().zip(aligned / GROUP..) {
        let (byte, half) = (number_of_group * width, GROUP / 2 * width);
        *group = if width <= 8 {
            spread(word(bytes, byte), width).map(|number| N::of(number.into()))
        } else {
            let words = [word(bytes, byte), word(bytes, byte + half / 8) >> (half % 8)];
            from_fn(|index| number(words[index / (GROUP / 2)], index % (GROUP / 2) * width, width))
        };
    }
}

/// The first eight numbers of a word, of up to eight bits each. They are moved apart in halves, then in quarters and
/// eighths.
const fn spread(word: u64, width: usize) -> [u8; GROUP] {
    let (four, two, one) = ((1 << (4 * width)) - 1, (1 << (2 * width)) - 1, (1 << width) - 1);
    let (two, one) = (two * 0x1_0000_0001, one * 0x1_0001_0001_0001);
    let halves = word & four | (word >> (4 * width) & four) << 32;
    let quarters = halves & two | (halves >> (2 * width) & two) << 16;
    (quarters & one | (quarters >> width & one) << 8).to_le_bytes()
}

/// The packed number at an index.
fn single<N: DecodedNumber>(bytes: &[u8], width: usize, index: usize) -> N {
    number(word(bytes, index * width / 8), index * width % 8, width)
}

/// The number that starts at a bit of a word.
fn number<N: DecodedNumber>(word: u64, bit: usize, width: usize) -> N {
    N::of((word >> bit & ((1 << width) - 1)) as u32)
}
