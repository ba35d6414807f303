//! Seals an open block: all rows with all columns, as one batch per row group. It is the last step before writing.

use vivace_model::block::BlockStats;

use super::OpenBlock;
use super::attributes::AttributeValues;
use super::order::{places, sorted};
use super::promote::BatchColumns;
use super::row_groups::row_groups;
use super::sealed_block::{HighCardinalityColumn, SealedBlock};
use super::selection::Selection;
use crate::Footprint;

/// A string column with at least this many distinct values, and one per [`HIGH_CARDINALITY_SHARE`] rows, gets a bloom
/// filter.
const HIGH_CARDINALITY_MIN: usize = 1024;
const HIGH_CARDINALITY_SHARE: usize = 16;

impl OpenBlock {
    /// Sorts the spans, computes nested sets and root spans, and chooses the columns. CPU-bound: about 0.4 s per
    /// million spans.
    ///
    /// # Panics
    /// If the block is empty.
    #[must_use]
    pub fn seal(mut self) -> SealedBlock {
        let (start_min, end_max) = self.time_bounds().expect("an empty block is never sealed");
        let rows = sorted(&self.spans, (0..self.rows() as u32).collect());
        let places = places(&self.spans, &rows);
        let columns =
            BatchColumns::choose(&Selection::new(&self, &rows, &places), None, self.promote_rows_min());
        let high_cardinality = self.high_cardinality(&columns);
        let groups = row_groups(&self, &rows, &places, &columns);
        self.share_strings(&columns);
        let (mut batches, mut footprint) = (Vec::with_capacity(groups.len()), Footprint::default());
        for group in groups {
            let (rows, places): (Vec<_>, Vec<_>) = group.into_iter().map(|at| (rows[at], places[at])).unzip();
            let batch = Selection::new(&self, &rows, &places).batch(&columns);
            batch.columns.iter().for_each(|column| footprint.add_column(column));
            batches.push(batch);
        }
        // The nested sets of each trace are numbered from 1.
        let traces = places.iter().filter(|place| place.left == 1).count() as u64;
        let stats = BlockStats { rows: rows.len() as u64, traces, start_min, end_max };
        SealedBlock { groups: batches, stats, high_cardinality, memory_bytes: footprint.bytes() }
    }

    fn high_cardinality(&self, columns: &BatchColumns<'_>) -> Vec<HighCardinalityColumn> {
        let found = columns.of_spans().filter_map(|promoted| {
            let column = &self.attributes.columns[promoted.column];
            let AttributeValues::Strings(_, interner) = &column.values else {
                return None;
            };
            HighCardinalityColumn::qualifies(interner.len(), column.rows.len()).then(|| {
                HighCardinalityColumn {
                    name: promoted.name(),
                    distinct: interner.len() as u64,
                    plain: !interner.is_distinct(),
                }
            })
        });
        found.collect()
    }

    /// Lets the batches share the strings of their dictionary columns. The block cannot grow afterwards.
    fn share_strings(&mut self, columns: &BatchColumns<'_>) {
        self.names.share();
        self.texts.share();
        for promoted in columns.of_spans() {
            if let AttributeValues::Strings(_, interner) =
                &mut self.attributes.columns[promoted.column].values
            {
                interner.share();
            }
        }
    }
}

impl HighCardinalityColumn {
    /// Whether a column with `distinct` values in `rows` rows gets a Bloom filter.
    #[must_use]
    pub const fn qualifies(distinct: usize, rows: usize) -> bool {
        distinct >= HIGH_CARDINALITY_MIN && distinct * HIGH_CARDINALITY_SHARE >= rows
    }
}
