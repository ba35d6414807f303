//! Decodes runs of numbers, with skipping.

use std::array::from_fn;
use std::ops::Range;

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;
use arrow::util::bit_chunk_iterator::UnalignedBitChunk;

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
    /// Bytes of packed numbers, and how many were consumed.
    Packed(&'a [u8], usize),
}

impl<'a> RleDecoder<'a> {
    /// None if `width` is too large.
    pub(crate) fn new(bytes: &'a [u8], width: usize) -> Option<Self> {
        (width <= WIDTH_MAX).then_some(Self { rest: bytes, width, left: 0, run: CurrentRun::Repeat(0) })
    }

    /// The next number, and how often it repeats at least. Does not advance.
    pub(crate) fn peek(&mut self) -> Option<(u32, usize)> {
        self.step(1)?;
        Some(match self.run {
            CurrentRun::Repeat(number) => (number, self.left),
            CurrentRun::Packed(bytes, read) => (single::<i32>(bytes, self.width, read).cast_unsigned(), 1),
        })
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
    pub(crate) fn take<N: DecodedNumber>(&mut self, mut count: usize, out: &mut Vec<N>) -> Option<()> {
        while count > 0 {
            let step = self.step(count)?;
            match self.run {
                CurrentRun::Repeat(number) => out.resize(out.len() + step, N::of(number)),
                CurrentRun::Packed(bytes, read) => unpack(bytes, self.width, read..read + step, out),
            }
            self.advance(step);
            count -= step;
        }
        Some(())
    }

    /// Appends the numbers at these places, which ascend and count from the next number.
    pub(crate) fn pick(mut self, mut places: &[usize], out: &mut Vec<i32>) -> Option<()> {
        let mut start = 0_usize;
        while !places.is_empty() {
            let end = start.checked_add(self.step(usize::MAX)?)?;
            let (here, later) = places.split_at(places.iter().take_while(|place| **place < end).count());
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
    pub(crate) fn bits(&mut self, count: usize) -> Option<BooleanBuffer> {
        let mut bits = BooleanBufferBuilder::new(count);
        self.put_bits(count, &mut bits)?;
        Some(bits.finish())
    }

    /// Appends the next numbers, of one bit each, and returns how many are set.
    pub(crate) fn put_bits(&mut self, mut count: usize, out: &mut BooleanBufferBuilder) -> Option<usize> {
        let mut set = 0;
        while count > 0 {
            let step = self.step(count)?;
            match self.run {
                CurrentRun::Repeat(number) => out.append_n(step, number == 1),
                CurrentRun::Packed(bytes, read) => out.append_packed_range(read..read + step, bytes),
            }
            set += self.set(step);
            self.advance(step);
            count -= step;
        }
        Some(set)
    }

    /// Skips numbers of one bit each, and returns how many are set.
    pub(crate) fn skip_bits(&mut self, mut count: usize) -> Option<usize> {
        let mut set = 0;
        while count > 0 {
            let step = self.step(count)?;
            set += self.set(step);
            self.advance(step);
            count -= step;
        }
        Some(set)
    }

    /// How many of the next numbers of the current run, of one bit each, are set.
    fn set(&self, count: usize) -> usize {
        match self.run {
            CurrentRun::Repeat(number) => {
                if number == 1 {
                    count
                } else {
                    0
                }
            }
            CurrentRun::Packed(bytes, read) => UnalignedBitChunk::new(bytes, read, count).count_ones(),
        }
    }

    /// How many of the next `count` numbers are in the current run.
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

    fn next_run(&mut self) -> Option<()> {
        let header = take_varint(&mut self.rest)?;
        let count = usize::try_from(header >> 1).ok()?;
        if header & 1 == 1 {
            let (bytes, rest) = self.rest.split_at_checked(count.checked_mul(self.width)?)?;
            self.rest = rest;
            (self.left, self.run) = (count.checked_mul(GROUP)?, CurrentRun::Packed(bytes, 0));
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

/// Appends packed numbers by their indices, lowest bits first.
fn unpack<N: DecodedNumber>(bytes: &[u8], width: usize, indices: Range<usize>, out: &mut Vec<N>) {
    out.reserve(indices.len());
    let single = |index: usize| single::<N>(bytes, width, index);
    // Each group of eight numbers starts at a byte.
    let aligned = indices.start.next_multiple_of(GROUP).min(indices.end);
    let groups = (aligned..indices.end).step_by(GROUP).take((indices.end - aligned) / GROUP);
    let rest = aligned + groups.len() * GROUP;
    out.extend((indices.start..aligned).map(single));
    match width {
        0 => out.resize(out.len() + rest - aligned, N::of(0)),
        1..=8 => groups.for_each(|first| {
            let numbers = spread(word(bytes, first * width / 8), width);
            out.extend_from_slice(&numbers.map(|number| N::of(number.into())));
        }),
        9..=16 => groups.for_each(|first| {
            let (byte, half) = (first * width / 8, GROUP / 2 * width);
            let words = [word(bytes, byte), word(bytes, byte + half / 8) >> (half % 8)];
            out.extend_from_slice(&from_fn::<N, GROUP, _>(|index| {
                number(words[index / (GROUP / 2)], index % (GROUP / 2) * width, width)
            }));
        }),
        _ => out.extend((aligned..rest).map(single)),
    }
    out.extend((rest..indices.end).map(single));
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
