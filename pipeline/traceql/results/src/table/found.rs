//! The message in which a job returns a table.
//! Owns: its columns, and dividing a large table among several messages.

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_proto::internal::{Exemplar, FoundTable};
use vivace_proto::parts::PART_BYTES_MAX;
use vivace_traceql_evaluation::LabelKey;

use super::stats::Stats;
use crate::PackedSketch;

/// The encoded size of a row at most, without its sketch.
const ROW_BYTES_MAX: usize = 64;

/// Writes the groups of one grouping.
#[derive(Debug)]
pub(crate) struct TableWriter {
    grouping: u32,
    is_coarse: bool,
    tables: Vec<FoundTable>,
    /// The dictionary, the number of groups and about the encoded size of the last table.
    codes: HashMap<LabelKey, u32, RandomState>,
    groups: usize,
    bytes: usize,
}

impl TableWriter {
    /// It `is_coarse` if its rows have sketches with one value for each power of two.
    pub(crate) fn new(grouping: usize, is_coarse: bool) -> Self {
        Self {
            grouping: grouping as u32,
            is_coarse,
            tables: Vec::new(),
            codes: HashMap::default(),
            groups: 0,
            bytes: 0,
        }
    }

    /// Adds a group, with a row for each of its intervals.
    pub(crate) fn add_group<'a>(
        &mut self,
        labels: impl ExactSizeIterator<Item = &'a LabelKey>,
        exemplar: Option<Exemplar>,
        rows: impl IntoIterator<Item = (u32, Stats)>,
    ) {
        if self.tables.is_empty() || self.bytes > PART_BYTES_MAX {
            self.begin_table(labels.len());
        }
        let table = self.tables.last_mut().expect("a table was begun");

        for label in labels {
            let code = self.codes.get(label).copied().unwrap_or_else(|| {
                let code = table.values.len() as u32;
                table.values.push(label.message().unwrap_or_default());
                self.codes.insert(label.clone(), code);
                self.bytes += size_of::<LabelKey>() + label.bytes();
                code
            });
            table.keys.push(code);
            self.bytes += size_of_val(&code);
        }

        self.bytes += exemplar.as_ref().map_or(0, size_of_val);
        put(&mut table.exemplars, self.groups, exemplar, Exemplar::default());
        for (interval, stats) in rows {
            self.bytes += ROW_BYTES_MAX + stats.sketch.bytes();
            push_row(table, self.groups, interval, stats);
        }
        self.groups += 1;
    }

    fn begin_table(&mut self, labels: usize) {
        self.tables.push(FoundTable {
            grouping: self.grouping,
            is_coarse: self.is_coarse,
            labels: labels as u32,
            ..FoundTable::default()
        });
        self.codes.clear();
        self.groups = 0;
        self.bytes = 0;
    }

    /// The tables; none if there was no group.
    pub(crate) fn finish(self) -> Vec<FoundTable> {
        self.tables
    }
}

fn push_row(table: &mut FoundTable, group: usize, interval: u32, stats: Stats) {
    let row = table.groups.len();
    table.groups.push(group as u32);
    table.intervals.push(interval);
    table.counts.push(stats.count);

    let unless_zero = |number: f64| (number != 0.0).then_some(number);
    put(&mut table.sums, row, unless_zero(stats.sum), 0.0);
    put(&mut table.minima, row, stats.min, f64::NAN);
    put(&mut table.maxima, row, stats.max, f64::NAN);
    put(&mut table.variances, row, unless_zero(stats.variance), 0.0);
    put(&mut table.extrapolated, row, unless_zero(stats.extrapolated), 0.0);

    let sketch = Some(stats.sketch.into_bytes()).filter(|bytes| !bytes.is_empty());
    put(&mut table.sketches, row, sketch, Vec::new());
}

/// Appends the value at a position, if there is one. The positions that were skipped get `absent`.
fn put<T: Clone>(column: &mut Vec<T>, position: usize, value: Option<T>, absent: T) {
    if let Some(value) = value {
        column.resize(position, absent);
        column.push(value);
    }
}

/// The interval and the measures of a row, whose sketch leaves the table. None if the table has no such row.
pub(crate) fn take_row(table: &mut FoundTable, row: usize) -> Option<(u32, Stats)> {
    let number = |column: &[f64]| column.get(row).copied().filter(|number| !number.is_nan());
    let sketch = table.sketches.get_mut(row).map(std::mem::take).unwrap_or_default();

    let stats = Stats {
        count: *table.counts.get(row)?,
        sum: number(&table.sums).unwrap_or_default(),
        min: number(&table.minima),
        max: number(&table.maxima),
        variance: number(&table.variances).unwrap_or_default(),
        extrapolated: number(&table.extrapolated).unwrap_or_default(),
        sketch: PackedSketch::from_bytes(sketch),
        ..Stats::default()
    };
    Some((*table.intervals.get(row)?, stats))
}

/// Removes the rows of earlier intervals.
pub fn drop_rows_before(table: &mut FoundTable, interval: u32) {
    let kept: Vec<bool> = table.intervals.iter().map(|own| *own >= interval).collect();

    retain(&mut table.groups, &kept);
    retain(&mut table.intervals, &kept);
    retain(&mut table.counts, &kept);
    retain(&mut table.sketches, &kept);
    let FoundTable { sums, minima, maxima, variances, extrapolated, .. } = table;
    for column in [sums, minima, maxima, variances, extrapolated] {
        retain(column, &kept);
    }
}

fn retain<T>(column: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    column.retain(|_| kept.next() == Some(&true));
}
