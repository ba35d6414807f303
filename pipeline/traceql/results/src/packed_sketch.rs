//! A sketch in few bytes. The quantiles of hundreds of series have millions of cells, most of them with a small count.
//!
//! The bytes are varints: for each rounded value its distance from the one before, and its count. A distance of 0 has
//! no count, and begins another ascending run. So adding only appends, and runs are joined once they have doubled.

use vivace_proto::internal::PartialSeries;

use crate::sketch::Cell;
use crate::varint::{push_varint, take_varint};

/// Runs are not joined for fewer bytes.
const JOIN_BYTES_MIN: usize = 32;
/// Maximum slots per cell for adding up cells in a dense array. Sparser cells are sorted instead.
const PLACES_PER_CELL_MAX: usize = 8;

/// How often each [rounded](crate::sketch) value occurs.
#[derive(Clone, Debug, Default)]
pub struct PackedSketch {
    bytes: Vec<u8>,
    /// The length before anything was added.
    joined_bytes: usize,
}

impl PackedSketch {
    /// The sketch of values and their counts. The values must be finite and not negative.
    pub fn of(counts: impl IntoIterator<Item = (f64, u64)>) -> Self {
        Self::from_bytes(encode(counts.into_iter().map(|(value, count)| (Cell::new(0, value).code(), count))))
    }

    /// What cannot be decoded does not count.
    pub const fn from_bytes(bytes: Vec<u8>) -> Self {
        Self { joined_bytes: bytes.len(), bytes }
    }

    /// Its bytes, with the runs that were added joined.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        if self.bytes.len() > self.joined_bytes { encode(self.joined()) } else { self.bytes }
    }

    /// Whether nothing was counted.
    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Adds the counts of another.
    pub fn add(&mut self, other: &Self) {
        if self.bytes.is_empty() {
            return self.clone_from(other);
        }
        if other.bytes.is_empty() {
            return;
        }

        let length = self.bytes.len() + 1 + other.bytes.len();
        let length_max = (2 * self.joined_bytes).max(JOIN_BYTES_MIN);
        self.bytes.reserve_exact(length.max(length_max) - self.bytes.len());
        self.bytes.push(0);
        self.bytes.extend(&other.bytes);

        if length > length_max {
            *self = Self::from_bytes(encode(self.joined()));
        }
    }

    /// The sum of many sketches. Unlike adding them one by one, it decodes each only once.
    pub(crate) fn sum_of(parts: &[&Self]) -> Self {
        let runs: Vec<&[u8]> = parts.iter().map(|part| part.bytes.as_slice()).collect();
        match parts {
            [only] => Self::clone(only),
            _ => Self::from_bytes(encode(Self::from_bytes(runs.join(&0)).joined())),
        }
    }

    /// The rounded values, ascending, each with its count.
    pub fn counts(&self) -> impl Iterator<Item = (f64, u64)> + Clone + use<> {
        self.joined().into_iter().map(|(code, count)| (Cell::value_of(code), count))
    }

    /// The bytes of memory beside its own size.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// The codes of all runs, ascending and distinct.
    fn joined(&self) -> Vec<(u16, u64)> {
        let mut cells = decode(&self.bytes);
        if cells.is_sorted_by(|(before, _), (after, _)| before < after) {
            return cells;
        }

        let codes = || cells.iter().map(|(code, _)| *code);
        let first = codes().min().unwrap_or_default();
        let places = usize::from(codes().max().unwrap_or_default() - first) + 1;
        if places > PLACES_PER_CELL_MAX * cells.len() {
            cells.sort_unstable();
            let total =
                |equal: &[(u16, u64)]| equal.iter().map(|(_, count)| *count).fold(0, u64::saturating_add);
            return cells
                .chunk_by(|(one, _), (next, _)| one == next)
                .map(|equal| (equal[0].0, total(equal)))
                .collect();
        }

        let mut totals = vec![0_u64; places];
        for &(code, count) in &cells {
            let total = &mut totals[usize::from(code - first)];
            *total = total.saturating_add(count);
        }

        cells.clear();
        let places = totals.into_iter().enumerate().filter(|(_, count)| *count > 0);
        cells.extend(places.map(|(place, count)| (first + place as u16, count)));
        cells
    }
}

/// Replaces the values and counts of a sketch by a packed one for each interval.
pub(crate) fn pack(series: &mut PartialSeries) {
    if !series.sketches.is_empty() {
        return;
    }

    let mut cells = std::mem::take(&mut series.values).into_iter().zip(std::mem::take(&mut series.counts));
    for equal in std::mem::take(&mut series.intervals).chunk_by(|one, next| one == next) {
        series.intervals.push(equal[0]);
        series.sketches.push(PackedSketch::of(cells.by_ref().take(equal.len())).into_bytes());
    }
}

/// The opposite of [`pack`].
pub(crate) fn unpack(series: &mut PartialSeries) {
    if series.sketches.is_empty() {
        return;
    }

    let packed = std::mem::take(&mut series.intervals).into_iter().zip(std::mem::take(&mut series.sketches));
    for (interval, sketch) in packed {
        for (value, count) in PackedSketch::from_bytes(sketch).counts() {
            series.intervals.push(interval);
            series.values.push(value);
            series.counts.push(count);
        }
    }
}

fn encode(cells: impl IntoIterator<Item = (u16, u64)>) -> Vec<u8> {
    let cells = cells.into_iter();
    let mut bytes = Vec::with_capacity((3 * cells.size_hint().0).max(JOIN_BYTES_MIN));
    let mut cells = cells.filter(|(_, count)| *count > 0).peekable();

    // One more than the code before, so that no distance is 0.
    let mut position = 0;
    while let Some((code, mut count)) = cells.next() {
        while let Some((_, more)) = cells.next_if(|(next, _)| *next == code) {
            count = count.saturating_add(more);
        }

        let next = u64::from(code) + 1;
        if next <= position {
            bytes.push(0);
            position = 0;
        }

        push_varint(next - position, &mut bytes);
        push_varint(count, &mut bytes);
        position = next;
    }

    if bytes.capacity() > JOIN_BYTES_MIN {
        bytes.shrink_to_fit();
    }
    bytes
}

fn decode(mut bytes: &[u8]) -> Vec<(u16, u64)> {
    let mut cells = Vec::with_capacity(bytes.len() / 2);

    let mut position = 0_u64;
    while let Some(distance) = take_varint(&mut bytes) {
        if distance == 0 {
            position = 0;
            continue;
        }

        position = position.saturating_add(distance);
        let (Ok(code), Some(count)) = (u16::try_from(position - 1), take_varint(&mut bytes)) else { break };
        cells.push((code, count));
    }
    cells
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_cell_of_few_spans_takes_a_few_bytes_however_often_it_is_added_to() {
        let part = PackedSketch::of((0..200).map(|step| (1e6 * 1.03_f64.powi(step), 1)));
        let mut sum = PackedSketch::default();
        for _ in 0..100 {
            sum.add(&part);
            assert!(sum.bytes() <= 5 * 200, "{}", sum.bytes());
        }
        assert!(sum.counts().all(|(_, count)| count == 100));
    }

    proptest! {
        #[test]
        fn parts_add_up_in_any_order(
            parts in prop::collection::vec(prop::collection::vec((0.0..1.0_f64, 0..1_u64 << 40), 0..30), 0..12),
            exponents in prop::sample::select(vec![1.0, 30.0, 1000.0]),
        ) {
            let mut expected = BTreeMap::<Cell, u64>::new();
            let mut sum = PackedSketch::default();
            let mut sketches = Vec::new();
            for part in parts {
                let counts = part.into_iter().map(|(share, count)| ((share * exponents).exp2() - 1.0, count));
                for (value, count) in counts.clone().filter(|(_, count)| *count > 0) {
                    *expected.entry(Cell::new(0, value)).or_default() += count;
                }
                let sketch = PackedSketch::from_bytes(PackedSketch::of(counts).into_bytes());
                sum.add(&sketch);
                sketches.push(sketch);
            }

            let expected: Vec<_> = expected.into_iter().map(|(cell, count)| (cell.value(), count)).collect();
            for sum in [sum, PackedSketch::sum_of(&Vec::from_iter(&sketches))] {
                prop_assert_eq!(&sum.counts().collect::<Vec<_>>(), &expected);
            }
        }

        #[test]
        fn any_bytes_give_ascending_values(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let values = PackedSketch::from_bytes(bytes).counts().map(|(value, _)| value.to_bits());
            prop_assert!(values.is_sorted());
        }
    }
}
