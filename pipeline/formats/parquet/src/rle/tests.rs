//! Compares encoder and decoder with plain ones, and with each other.

use arrow::buffer::BooleanBuffer;
use proptest::prelude::*;

use super::*;
use crate::varint::put_varint;

/// Reads `count` numbers back, as the format's description says.
fn read(bytes: &[u8], width: u32, count: usize) -> Vec<u32> {
    let mut numbers = Vec::new();
    let mut at = 0;
    while numbers.len() < count {
        let (mut header, mut shift) = (0_usize, 0);
        loop {
            header |= usize::from(bytes[at] & 0x7f) << shift;
            shift += 7;
            at += 1;
            if bytes[at - 1] < 0x80 {
                break;
            }
        }
        let bit = |start: usize, bit: usize| u32::from(bytes[start + bit / 8] >> (bit % 8) & 1);
        let number = |start, first| (0..width as usize).map(|i| bit(start, first + i) << i).sum::<u32>();
        if header & 1 == 1 {
            let values = (header >> 1) * GROUP;
            numbers.extend((0..values).map(|index| number(at, index * width as usize)));
            at += (header >> 1) * width as usize;
        } else {
            numbers.extend(std::iter::repeat_n(number(at, 0), header >> 1));
            at += width.div_ceil(8) as usize;
        }
    }
    assert_eq!(at, bytes.len(), "nothing follows");
    numbers.truncate(count);
    numbers
}

/// Numbers in runs of various lengths.
fn runs(max: u32) -> impl Strategy<Value = Vec<u32>> {
    let run = (0..=max, prop_oneof![24 => Just(1_usize), 8 => 1..40_usize, 1 => 1..1500_usize]);
    prop::collection::vec(run, 0..60)
        .prop_map(|runs| runs.into_iter().flat_map(|(number, count)| vec![number; count]).collect())
}

/// Encodes numbers in runs of both kinds, as the format's description says: long ones repeat.
pub(crate) fn encode(numbers: &[u32], width: usize) -> Vec<u8> {
    let mut out = Vec::new();
    let mut rest = numbers;
    while let Some(&number) = rest.first() {
        let run = rest.iter().take_while(|&&other| other == number).count();
        if run >= 8 || rest.len() < 8 {
            put_varint(&mut out, (run as u64) << 1);
            out.extend(&number.to_le_bytes()[..width.div_ceil(8)]);
            rest = &rest[run..];
        } else {
            put_varint(&mut out, 1 << 1 | 1);
            let mut bits = vec![0_u8; width];
            for (index, number) in rest[..8].iter().enumerate() {
                for bit in (0..width).filter(|bit| number >> bit & 1 == 1) {
                    bits[(index * width + bit) / 8] |= 1 << ((index * width + bit) % 8);
                }
            }
            out.extend(bits);
            rest = &rest[8..];
        }
    }
    out
}

proptest! {
    #[test]
    fn numbers_come_back(width in 0..32_u32, numbers in runs(u32::MAX)) {
        let numbers: Vec<u32> = numbers.into_iter().map(|n| n & ((1 << width) - 1)).collect();
        let mut bytes = Vec::new();
        put_numbers(&mut bytes, &numbers, width);
        prop_assert_eq!(read(&bytes, width, numbers.len()), numbers);
    }

    #[test]
    fn levels_come_back(levels in runs(1), skip in 0..20_usize) {
        prop_assume!(skip < levels.len());
        let valid: BooleanBuffer = levels.iter().map(|level| *level == 1).collect();
        let valid = valid.slice(skip, levels.len() - skip);
        let mut bytes = Vec::new();
        put_levels(&mut bytes, &valid, valid.count_set_bits());
        prop_assert_eq!(read(&bytes, 1, levels.len() - skip), &levels[skip..]);
    }

    #[test]
    fn the_decoder_reads_what_the_encoder_writes(width in 0..32_u32, numbers in runs(u32::MAX)) {
        let numbers: Vec<u32> = numbers.into_iter().map(|n| n & ((1 << width) - 1)).collect();
        let mut bytes = Vec::new();
        put_numbers(&mut bytes, &numbers, width);
        let mut found: Vec<i32> = Vec::new();
        let mut decoder = RleDecoder::new(&bytes, width as usize).unwrap();
        decoder.take(numbers.len(), &mut found).unwrap();
        prop_assert_eq!(found.into_iter().map(i32::cast_unsigned).collect::<Vec<_>>(), &numbers[..]);
    }

    #[test]
    fn numbers_are_read_by_position(
        width in 1_usize..=32,
        runs in prop::collection::vec((any::<u32>(), 1_usize..20), 1..40),
        steps in prop::collection::vec((0_usize..30, 0_usize..30), 1..20),
    ) {
        let mask = u32::MAX >> (32 - width);
        let numbers: Vec<u32> = runs.iter().flat_map(|(number, run)| vec![number & mask; *run]).collect();
        let bytes = encode(&numbers, width);
        let mut decoder = RleDecoder::new(&bytes, width).unwrap();
        let mut rest = &numbers[..];
        for (skipped, taken) in steps {
            if skipped + taken > rest.len() {
                break;
            }
            decoder.skip(skipped).unwrap();
            let mut found: Vec<i32> = Vec::new();
            decoder.take(taken, &mut found).unwrap();
            let found: Vec<u32> = found.into_iter().map(i32::cast_unsigned).collect();
            prop_assert_eq!(&found[..], &rest[skipped..skipped + taken]);
            rest = &rest[skipped + taken..];
        }
    }

    #[test]
    fn bits_are_read_wherever_runs_begin(
        runs in prop::collection::vec((any::<bool>(), 1_usize..30), 1..40),
        bounds: [prop::sample::Index; 2],
    ) {
        let bits: Vec<bool> = runs.iter().flat_map(|(bit, run)| vec![*bit; *run]).collect();
        let bytes = encode(&bits.iter().map(|bit| u32::from(*bit)).collect::<Vec<_>>(), 1);
        let end = bounds[0].index(bits.len() + 1);
        for start in [0, bounds[1].index(end + 1)] {
            let mut decoder = RleDecoder::new(&bytes, 1).unwrap();
            decoder.skip(start).unwrap();
            prop_assert_eq!(decoder.bits(end - start).unwrap().iter().collect::<Vec<_>>(), &bits[start..end]);
        }
    }

    #[test]
    fn any_bytes_end(bytes: Vec<u8>, width in 0_usize..40, count in 0_usize..100_000) {
        if let Some(mut decoder) = RleDecoder::new(&bytes, width) {
            let mut found: Vec<u8> = Vec::new();
            let complete = decoder.take(count, &mut found).is_some();
            prop_assert!(!complete || found.len() == count);
        }
        let bits = RleDecoder::new(&bytes, 1).unwrap().bits(count);
        prop_assert!(bits.is_none_or(|bits| bits.len() == count));
    }
}

#[test]
fn only_long_runs_are_repeats() {
    let bytes = |run: usize| {
        let numbers = [vec![1_u32, 2, 3], vec![7; run], vec![1, 2, 3]].concat();
        let valid: BooleanBuffer = numbers.iter().map(|number| *number == 7).collect();
        let (mut of_numbers, mut of_levels) = (Vec::new(), Vec::new());
        put_numbers(&mut of_numbers, &numbers, 3);
        put_levels(&mut of_levels, &valid, run);
        [of_numbers.len(), of_levels.len()]
    };
    assert_eq!(bytes(90), [1 + 96 * 3 / 8, 1 + 96 / 8]);
    assert!(bytes(5000).iter().all(|bytes| *bytes < 24), "{:?}", bytes(5000));
}

#[test]
fn widths() {
    let widths = [0, 1, 2, 3, 4, 5, 256, 257].map(bit_width);
    assert_eq!(widths, [0, 0, 1, 2, 2, 3, 8, 9]);
}
