//! Numbers as a stream of bits, least significant first: with a fixed width, or in an exponential Golomb code.

/// The greatest width of a number. With the bits before it in its first byte, it fits into one word.
pub(super) const WIDTH_MAX: u32 = 56;

/// Appends numbers.
#[derive(Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// The last bits. They move to `bytes` as soon as they fill a word.
    pending: u128,
    pending_bits: u32,
}

impl BitWriter {
    /// Appends the lowest `width` bits of a value.
    pub(super) fn write_fixed(&mut self, value: u64, width: u32) {
        self.pending |= u128::from(value & mask(width)) << self.pending_bits;
        self.pending_bits += width;

        if self.pending_bits >= u64::BITS {
            self.bytes.extend_from_slice(&(self.pending as u64).to_le_bytes());
            self.pending >>= u64::BITS;
            self.pending_bits -= u64::BITS;
        }
    }

    /// Appends a value in the exponential Golomb code of this order. A value below `2^order` takes `order + 1` bits,
    /// and each doubling takes two more.
    pub(super) fn write_golomb(&mut self, value: u64, order: u32) {
        let biased = value + (1 << order);
        let zeros = biased.ilog2() - order;

        // The zeros and a one give the width of the number. Its leading bit is always set, and is left out.
        self.write_fixed(1 << zeros, zeros + 1);
        self.write_fixed(biased, order + zeros);
    }

    /// The bytes so far, including an incomplete last one.
    pub(super) const fn len(&self) -> usize {
        self.bytes.len() + self.pending_bytes()
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        let pending_bytes = self.pending_bytes();
        self.bytes.extend_from_slice(&self.pending.to_le_bytes()[..pending_bytes]);
        self.bytes
    }

    const fn pending_bytes(&self) -> usize {
        self.pending_bits.div_ceil(8) as usize
    }
}

/// Reads numbers. Each method returns none if the bytes end within the number.
#[derive(Debug)]
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    /// The number of bits that were read.
    position: usize,
}

impl<'a> BitReader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    pub(super) fn read_fixed(&mut self, width: u32) -> Option<u64> {
        let end = self.position + width as usize;
        if width > WIDTH_MAX || end > self.bytes.len() * 8 {
            return None;
        }

        let value = self.peek() & mask(width);
        self.position = end;
        Some(value)
    }

    /// The inverse of [`BitWriter::write_golomb`].
    pub(super) fn read_golomb(&mut self, order: u32) -> Option<u64> {
        let zeros = self.peek().trailing_zeros();
        self.read_fixed(zeros + 1)?;
        let lower_bits = self.read_fixed(order + zeros)?;

        // This is the leading bit, `2^(order + zeros)`, less the bias of `2^order`.
        let smallest_value_of_width = mask(zeros) << order;
        Some(smallest_value_of_width + lower_bits)
    }

    /// At least the next [`WIDTH_MAX`] bits. Those behind the last byte are zero.
    fn peek(&self) -> u64 {
        let rest = &self.bytes[self.position / 8..];
        let word = match rest.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)),
        };
        word >> (self.position % 8)
    }
}

/// A number whose lowest `width` bits are set.
const fn mask(width: u32) -> u64 {
    (1 << width) - 1
}
