//! Groups the rows of a batch that count alike, so that a value is looked up and counted once per group.
//! Owns: comparing values as they are stored: a text by its key in the column's dictionary, a number by its bits.
//! Guarantee: groups are in the order of their first rows. So values meet the limits of a job in the order of the rows.

use std::mem::take;

use arrow::array::{Array, BooleanBufferBuilder};
use arrow::buffer::{BooleanBuffer, NullBuffer};

use crate::{ColumnVector, Value, Values};

/// The hash table has 2 to the power of this many slots.
const SLOT_BITS: u32 = 14;
/// Spreads neighbouring numbers over the upper bits: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// Where a span is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cell(u64);

impl Cell {
    pub(super) fn new(part: u32, interval: u32) -> Self {
        Self((u64::from(part) << 32) | u64::from(interval))
    }

    /// [`BASELINE`](super::BASELINE) or [`SELECTION`](super::SELECTION).
    pub(super) const fn part(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub(super) const fn interval(self) -> u32 {
        self.0 as u32
    }
}

/// Rows with the same value and cell.
#[derive(Debug)]
pub(super) struct Group {
    key: u64,
    pub(super) cell: Cell,
    pub(super) first_row: u32,
    pub(super) rows: u32,
}

/// Groups the rows of one batch, by one property after the other.
#[derive(Debug)]
pub(super) struct Grouper {
    /// The rows that are counted.
    counted: BooleanBuffer,
    /// For each row of the batch.
    cells: Vec<Cell>,
    /// By hash: the index of the last group that had it. A collision only splits a group in two, which add up. An
    /// index is checked against its group, so slots need no clearing.
    slots: Box<[u32; 1 << SLOT_BITS]>,
    groups: Vec<Group>,
}

impl Grouper {
    /// Groups only these rows; `cells` has one for each row of the batch.
    pub(super) fn new(rows: &[u32], cells: Vec<Cell>) -> Self {
        let mut counted = BooleanBufferBuilder::new(cells.len());
        counted.append_n(cells.len(), false);
        rows.iter().for_each(|row| counted.set_bit(*row as usize, true));
        Self { counted: counted.finish(), cells, slots: Box::new([0; 1 << SLOT_BITS]), groups: Vec::new() }
    }

    pub(super) fn cell(&self, row: u32) -> Cell {
        self.cells[row as usize]
    }

    /// The groups of a property. Rows without a value may be left out.
    pub(super) fn group(&mut self, values: &Values<'_>) -> &[Group] {
        match (values.vectors.as_slice(), values.default_value) {
            ([], _) => self.by(None, |_| 0),
            ([ColumnVector::Text(texts)], Some(_)) if texts.null_count() > 0 => {
                self.by(None, |row| texts.key(row).map_or(u64::MAX, |key| key as u64))
            }
            ([ColumnVector::Text(texts)], _) => {
                let keys: &[i32] = texts.keys().values();
                self.by(texts.nulls(), move |row| keys[row] as u64)
            }
            ([ColumnVector::Status(numbers) | ColumnVector::Kind(numbers)], None) => {
                self.by(numbers.nulls(), |row| numbers.value(row) as u64)
            }
            ([ColumnVector::Int(numbers)], None) => self.by(numbers.nulls(), |row| numbers.value(row) as u64),
            ([ColumnVector::Float(numbers)], None) => {
                self.by(numbers.nulls(), |row| numbers.value(row).to_bits())
            }
            ([ColumnVector::Bool(flags)], None) => self.by(flags.nulls(), |row| flags.value(row).into()),
            // Counts of children are in no column. Any other row is a group of its own.
            _ => self.by(None, |row| match values.first(row) {
                Some(Value::Int(count @ 0..)) => count as u64,
                _ => !(row as u64),
            }),
        }
    }

    /// Groups the counted rows that are not null. Rows with the same key must have the same value.
    // Inlined into `group`, the loop runs out of registers.
    #[inline(never)]
    fn by(&mut self, nulls: Option<&NullBuffer>, key_of: impl Fn(usize) -> u64) -> &[Group] {
        let rows = nulls.map_or_else(|| self.counted.clone(), |nulls| nulls.inner() & &self.counted);
        let (cells, slots, mut groups) = (self.cells.as_slice(), &mut *self.slots, take(&mut self.groups));
        groups.clear();
        for row in rows.set_indices() {
            let (key, cell) = (key_of(row), cells[row]);
            let hash = (key ^ (cell.0 << 20)).wrapping_mul(SPREAD);
            let slot = &mut slots[(hash >> (u64::BITS - SLOT_BITS)) as usize];
            match groups.get_mut(*slot as usize) {
                Some(group) if group.key == key && group.cell == cell => group.rows += 1,
                _ => {
                    *slot = groups.len() as u32;
                    groups.push(Group { key, cell, first_row: row as u32, rows: 1 });
                }
            }
        }
        self.groups = groups;
        &self.groups
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{BooleanArray, DictionaryArray, Float64Array, Int32Array, Int64Array};
    use arrow::datatypes::Int32Type;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Adds up the rows of each value and cell, in the order in which they first occur.
    fn totals<'a>(
        values: &Values<'a>,
        groups: impl Iterator<Item = (u32, Cell, u32)>,
    ) -> Vec<((Value<'a>, Cell), u32)> {
        let mut totals = Vec::new();
        for (row, cell, rows) in groups {
            let Some(value) = values.first(row as usize) else { continue };
            match totals.iter_mut().find(|(other, _)| *other == (value, cell)) {
                Some((_, total)) => *total += rows,
                None => totals.push(((value, cell), rows)),
            }
        }
        totals
    }

    proptest! {
        #[test]
        fn groups_count_as_their_rows_do(
            // Of each span: its value, part and interval, and whether it is counted.
            spans in vec((proptest::option::of(-2i32..3), 0u32..2, 0u32..3, any::<bool>()), 1..150),
        ) {
            let numbers = || spans.iter().map(|span| span.0);
            let text = |number: i32| ["", "a", "b"][number.unsigned_abs() as usize];
            let texts: DictionaryArray<Int32Type> = numbers().map(|it| it.map(text)).collect();
            let kinds: Int32Array = numbers().collect();
            let ints: Int64Array = numbers().map(|it| it.map(i64::from)).collect();
            let floats: Float64Array = numbers().map(|it| it.map(f64::from)).collect();
            let flags: BooleanArray = numbers().map(|it| it.map(|number| number > 0)).collect();
            let sparse = || {
                let item = |(row, number): (u32, Option<i32>)| Some((row, Value::Int(number?.into())));
                ColumnVector::Sparse((0..).zip(numbers().rev()).filter_map(item).collect())
            };
            let rows: Vec<u32> = (0..).zip(&spans).filter(|(_, span)| span.3).map(|(row, _)| row).collect();
            let cells: Vec<_> = spans.iter().map(|span| Cell::new(span.1, span.2)).collect();
            let mut grouper = Grouper::new(&rows, cells.clone());
            for default_value in [None, Some(Value::Text(""))] {
                for vectors in [
                    vec![],
                    vec![ColumnVector::Text(&texts)],
                    vec![ColumnVector::Kind(&kinds)],
                    vec![ColumnVector::Int(&ints)],
                    vec![ColumnVector::Float(&floats)],
                    vec![ColumnVector::Bool(&flags)],
                    vec![sparse()],
                    vec![ColumnVector::Text(&texts), sparse()],
                ] {
                    let values = Values { vectors, default_value };
                    let groups = grouper.group(&values).iter().map(|it| (it.first_row, it.cell, it.rows));
                    let single = rows.iter().map(|row| (*row, cells[*row as usize], 1));
                    prop_assert_eq!(totals(&values, groups), totals(&values, single));
                }
            }
        }
    }

    #[test]
    fn collisions_lose_no_row() {
        // More values than slots, each in two rows that are far apart.
        let distinct = 2 << SLOT_BITS;
        let rows: Vec<u32> = (0..2 * distinct).collect();
        let ints: Int64Array = rows.iter().map(|row| i64::from(row % distinct)).collect();
        let mut grouper = Grouper::new(&rows, vec![Cell::default(); rows.len()]);
        let mut totals = vec![0; distinct as usize];
        for group in grouper.group(&Values { vectors: vec![ColumnVector::Int(&ints)], default_value: None }) {
            totals[(group.first_row % distinct) as usize] += group.rows;
        }
        assert_eq!(totals, vec![2; distinct as usize]);
    }

    #[test]
    fn repeated_values_are_one_group_and_nulls_are_none() {
        let texts: DictionaryArray<Int32Type> = [Some("a"), None, Some("b"), Some("a")].into_iter().collect();
        let mut grouper = Grouper::new(&[0, 1, 2, 3], vec![Cell::default(); 4]);
        let groups =
            grouper.group(&Values { vectors: vec![ColumnVector::Text(&texts)], default_value: None });
        assert_eq!(groups.iter().map(|it| (it.first_row, it.rows)).collect::<Vec<_>>(), [(0, 2), (2, 1)]);
    }
}
