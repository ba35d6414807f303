//! Groups the rows of a batch that count alike, so that a value is looked up and counted once per group.
//! Owns: comparing values as they are stored: a string by its key in the column's dictionary, a number by its bits.
//! Guarantee: groups are in the order of their first rows. So values meet the limits of a job in the order of the rows.

use std::mem::take;
use std::ops::Range;

use arrow::array::{Array, BooleanBufferBuilder};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use vivace_traceql_evaluation::{ColumnVector, Value, Values};

use crate::collect::series::dictionary::SMALL;

/// The hash table has 2 to the power of this many slots.
const SLOT_BITS: u32 = 14;
/// Up to this many pairs of key and cell have a counter each, and need no hash.
const COUNTERS_MAX: usize = 1 << 16;
/// Part and interval take this many bits of a cell.
const WEIGHT_SHIFT: u32 = 33;
/// Spreads neighbouring numbers over the upper bits: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// Where a span is counted, and the number of its weight among those of the batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cell(u64);

impl Cell {
    pub(super) fn new(part: u32, interval: u32) -> Self {
        Self((u64::from(interval) << 1) | u64::from(part))
    }

    /// [`BASELINE`](super::BASELINE) or [`SELECTION`](super::SELECTION).
    pub(super) const fn part(self) -> u32 {
        (self.0 & 1) as u32
    }

    pub(super) const fn interval(self) -> u32 {
        (self.0 >> 1) as u32
    }

    pub(super) const fn with_weight(self, number: usize) -> Self {
        Self(self.0 | (number as u64) << WEIGHT_SHIFT)
    }

    pub(super) const fn weight(self) -> usize {
        (self.0 >> WEIGHT_SHIFT) as usize
    }
}

/// Rows with the same value and cell.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) key: u64,
    pub(super) cell: Cell,
    pub(super) first_row: u32,
    pub(super) rows: u32,
}

/// The groups of a property.
#[derive(Debug)]
pub(super) struct GroupList<'a> {
    pub(super) list: &'a [Group],
    /// Keys are below this if they are numbers in a dictionary; otherwise it is 0.
    pub(super) keys: usize,
}

/// Groups the rows of one batch, by one property after the other.
#[derive(Debug)]
pub(super) struct Grouper {
    /// The rows that are counted.
    counted: BooleanBuffer,
    /// The cell of each row of the batch.
    cells: Vec<Cell>,
    /// The cells of the counted rows lie in this range. It is short unless their weights differ.
    used: Range<u64>,
    /// By key and cell; zero between properties.
    counters: Vec<u32>,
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
        let of_rows = || rows.iter().map(|row| cells[*row as usize].0);
        let used = of_rows().min().unwrap_or(0)..of_rows().max().unwrap_or(0) + 1;
        let (counted, slots) = (counted.finish(), Box::new([0; 1 << SLOT_BITS]));
        Self { counted, cells, used, counters: Vec::new(), slots, groups: Vec::new() }
    }

    pub(super) fn cell(&self, row: u32) -> Cell {
        self.cells[row as usize]
    }

    /// The groups of a property. Rows without a value may be left out.
    pub(super) fn group(&mut self, values: &Values<'_>) -> GroupList<'_> {
        match (values.vectors.as_slice(), values.default_value) {
            ([], _) => self.by_number(None, 1, |_| 0),
            ([ColumnVector::Text(texts)], Some(_)) if texts.null_count() > 0 => {
                let null = texts.values().len();
                self.by_number(None, null + 1, |row| texts.key(row).unwrap_or(null))
            }
            ([ColumnVector::Text(texts)], _) => {
                let keys: &[i32] = texts.keys().values();
                self.by_number(texts.nulls(), texts.values().len(), move |row| keys[row] as usize)
            }
            ([ColumnVector::Status(array) | ColumnVector::Kind(array)], None) => {
                let numbers: &[i32] = array.values();
                // All unknown numbers are one value.
                self.by_number(array.nulls(), SMALL, move |row| (numbers[row] as usize).min(SMALL - 1))
            }
            ([ColumnVector::Int(numbers)], None) => self.by(numbers.nulls(), |row| numbers.value(row) as u64),
            ([ColumnVector::Float(numbers)], None) => {
                self.by(numbers.nulls(), |row| numbers.value(row).to_bits())
            }
            ([ColumnVector::Bool(flags)], None) => {
                self.by_number(flags.nulls(), 2, |row| flags.value(row).into())
            }
            // Counts of children are in no column. Any other row is a group of its own.
            _ => self.by(None, |row| match values.first(row) {
                Some(Value::Int(count @ 0..)) => count as u64,
                _ => !(row as u64),
            }),
        }
    }

    /// Groups the counted rows that are not null by their cells alone.
    pub(super) fn group_by_cell(&mut self, nulls: Option<&NullBuffer>) -> GroupList<'_> {
        self.by_number(nulls, 1, |_| 0)
    }

    /// The counted rows that are not null.
    fn rows(&self, nulls: Option<&NullBuffer>) -> BooleanBuffer {
        nulls.map_or_else(|| self.counted.clone(), |nulls| nulls.inner() & &self.counted)
    }

    /// As [`Self::by`], for keys below `keys`.
    #[inline(never)]
    fn by_number(
        &mut self,
        nulls: Option<&NullBuffer>,
        keys: usize,
        key_of: impl Fn(usize) -> usize,
    ) -> GroupList<'_> {
        let (first, width) = (self.used.start, (self.used.end - self.used.start) as usize);
        let needed = keys.saturating_mul(width);
        if needed > COUNTERS_MAX {
            return GroupList { keys, ..self.by(nulls, |row| key_of(row) as u64) };
        }
        let rows = self.rows(nulls);
        self.counters.resize(self.counters.len().max(needed), 0);
        let (cells, counters, groups) =
            (self.cells.as_slice(), self.counters.as_mut_slice(), &mut self.groups);
        let index = |key: usize, cell: Cell| key * width + (cell.0 - first) as usize;
        groups.clear();
        let mut count = |row: usize, cell: Cell| {
            let key = key_of(row);
            let counter = &mut counters[index(key, cell)];
            if *counter == 0 {
                groups.push(Group { key: key as u64, cell, first_row: row as u32, rows: 0 });
            }
            *counter += 1;
        };
        if rows.count_set_bits() == cells.len() {
            cells.iter().enumerate().for_each(|(row, cell)| count(row, *cell));
        } else {
            rows.set_indices().for_each(|row| count(row, cells[row]));
        }
        for group in groups.iter_mut() {
            group.rows = take(&mut counters[index(group.key as usize, group.cell)]);
        }
        GroupList { list: groups, keys }
    }

    /// Groups the counted rows that are not null. Rows with the same key must have the same value.
    // Inlined into `group`, the loop runs out of registers.
    #[inline(never)]
    fn by(&mut self, nulls: Option<&NullBuffer>, key_of: impl Fn(usize) -> u64) -> GroupList<'_> {
        let rows = self.rows(nulls);
        let (cells, slots, mut groups) = (self.cells.as_slice(), &mut *self.slots, take(&mut self.groups));
        groups.clear();
        for row in rows.set_indices() {
            let (key, cell) = (key_of(row), cells[row]);
            let hash = (key ^ cell.0.rotate_left(32)).wrapping_mul(SPREAD);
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
        GroupList { list: &self.groups, keys: 0 }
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
            // Intervals that are far apart take too many counters.
            apart in prop_oneof![Just(1), Just(COUNTERS_MAX as u32)],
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
            let cells: Vec<_> = spans.iter().map(|span| Cell::new(span.1, 7 + span.2 * apart)).collect();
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
                    let groups = grouper.group(&values).list.iter().map(|it| (it.first_row, it.cell, it.rows));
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
        let values = Values { vectors: vec![ColumnVector::Int(&ints)], default_value: None };
        for group in grouper.group(&values).list {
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
        assert_eq!(
            groups.list.iter().map(|it| (it.first_row, it.rows)).collect::<Vec<_>>(),
            [(0, 2), (2, 1)]
        );
    }
}
