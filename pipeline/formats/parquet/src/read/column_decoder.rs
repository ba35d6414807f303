//! Decodes selected rows of a row group column by column.
//! Owns: choosing the decoder of a column, and calling the Parquet library.

use std::collections::BTreeMap;
use std::mem::replace;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::DataType;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowSelection};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use parquet::basic::Type;

use super::fetched::Fetched;
use super::kept_elements::{ElementFilter, TextTest};
use super::lists::KnownLevels;
use super::pages::{LeafCache, Pages};
use super::row_group::RowGroup;
use super::support::{SupportedLeaf, Unsupported, leaf_types};
use super::{Decoded, flat, lists};
use crate::column::Column;

/// Rows that are decoded at once, so that they stay in the processor's cache until they are copied.
const DECODE_ROWS_MAX: usize = 32_768;

/// Decodes columns for the same selected rows.
#[derive(Debug)]
pub struct ColumnDecoder<'a> {
    group: &'a RowGroup,
    /// Has the pages of the columns and rows that are read.
    fetched: &'a Arc<Fetched>,
    rows: Vec<Range<usize>>,
    /// Number of selected rows.
    count: usize,
    /// The state of each leaf that is cached.
    kept: &'a [Option<LeafCache>],
    /// Leaves that are not decoded.
    left_out: &'a [usize],
    filter: Option<ElementFilter<'a>>,
    pub(super) pages: Pages<'a>,
}

/// A decoded column.
#[derive(Debug)]
pub struct DecodedColumn {
    /// Its selected rows.
    pub column: Column,
    /// Why the Parquet library decoded it; none if our decoders did.
    pub unsupported: Option<Unsupported>,
}

/// How our decoders read a column.
#[derive(Debug)]
pub(super) enum Plan<'a> {
    Flat(SupportedLeaf<'a>),
    /// The leaves with values, by their number in the column.
    Lists(Vec<(usize, SupportedLeaf<'a>)>),
}

impl<'a> ColumnDecoder<'a> {
    /// Selects rows by ascending ranges. If the row group is read in parts, `kept` has the state of its leaves.
    #[must_use]
    pub fn new(
        group: &'a RowGroup,
        fetched: &'a Arc<Fetched>,
        rows: Vec<Range<usize>>,
        kept: &'a [Option<LeafCache>],
    ) -> Self {
        let count = rows.iter().map(Range::len).sum();
        Self { group, fetched, rows, count, kept, left_out: &[], filter: None, pages: Pages::new(group) }
    }

    /// Leaves out these leaves, as if they had no value.
    #[must_use]
    pub fn without(self, left_out: &'a [usize]) -> Self {
        Self { left_out, ..self }
    }

    /// Allows dropping list elements whose string in one of these leaves fails the test.
    #[must_use]
    pub fn keeping(self, leaves: &'a [usize], test: TextTest<'a>) -> Self {
        Self { filter: Some(ElementFilter { leaves, test }), ..self }
    }

    /// Number of selected rows.
    #[must_use]
    pub const fn rows(&self) -> usize {
        self.count
    }

    /// The column with this number; none if it has no value.
    ///
    /// # Errors
    /// If its pages are damaged, or were not fetched.
    pub fn column(&mut self, column: usize) -> Decoded<Option<DecodedColumn>> {
        let present = self.read_leaves(column)?;
        if present.is_empty() {
            return Ok(None);
        }
        let found = match self.plan(column, &present) {
            Ok(plan) => DecodedColumn { column: self.decode(column, &plan)?, unsupported: None },
            Err(reason) => {
                let array = self.decode_by_library(&present)?;
                DecodedColumn { column: Column::Array(array), unsupported: Some(reason) }
            }
        };
        present.iter().for_each(|leaf| self.pages.remove(*leaf));
        Ok(Some(found))
    }

    /// Reads the pages of a column, and returns its leaves with values.
    pub(super) fn read_leaves(&mut self, column: usize) -> Decoded<Vec<usize>> {
        let mut present = Vec::new();
        for leaf in self.group.file().leaves[column].clone() {
            if !self.left_out.contains(&leaf) && self.read(leaf, self.cache(leaf))? {
                present.push(leaf);
            }
        }
        Ok(present)
    }

    /// Reads the pages of a leaf; false if it has no value.
    fn read(&mut self, leaf: usize, kept: Option<&LeafCache>) -> Decoded<bool> {
        Ok(self.pages.add(self.fetched, leaf, &self.rows, kept)?)
    }

    /// Decides who decodes a column: our decoders by this plan, or else the Parquet library.
    pub(super) fn plan(&self, column: usize, present: &[usize]) -> Result<Plan<'_>, Unsupported> {
        let (field, first) = (&self.group.file().fields[column], self.group.file().leaves[column].start);
        if !field.data_type().is_nested() {
            let leaf = self.supported(first, field.data_type())?;
            let is_flat = leaf.column.max_rep_level() == 0 && leaf.column.max_def_level() <= 1;
            return if is_flat { Ok(Plan::Flat(leaf)) } else { Err(Unsupported::Structure) };
        }
        let types = leaf_types(field)?;
        let leaves = present.iter().map(|&leaf| {
            let number = leaf - first;
            let data_type = types.get(number).ok_or(Unsupported::Structure)?;
            Ok((number, self.supported(leaf, data_type)?))
        });
        leaves.collect::<Result<_, _>>().map(Plan::Lists)
    }

    fn supported<'b>(
        &'b self,
        leaf: usize,
        data_type: &'b DataType,
    ) -> Result<SupportedLeaf<'b>, Unsupported> {
        let column = &self.group.file().schema().columns()[leaf];
        let pages = self.pages.chunk(leaf).ok_or(Unsupported::Structure)?;
        SupportedLeaf::new(column, data_type, pages, self.known(leaf))
    }

    /// Where the values of a leaf's dictionary are kept.
    fn known(&self, leaf: usize) -> Option<&'a OnceLock<ArrayRef>> {
        self.cache(leaf).map(|cache| &cache.values)
    }

    fn cache(&self, leaf: usize) -> Option<&'a LeafCache> {
        self.kept.get(leaf)?.as_ref()
    }

    pub(super) fn decode(&self, column: usize, plan: &Plan<'_>) -> Decoded<Column> {
        let leaves = match plan {
            Plan::Flat(leaf) => return flat::column(leaf, self.count),
            Plan::Lists(leaves) => leaves,
        };
        let (mut levels, mut decoded, mut previous_list) = (KnownLevels::default(), BTreeMap::new(), None);
        for (number, leaf) in leaves {
            let list = leaf.column.path().parts().split_last().map(|(_, list)| list);
            let mut found = lists::leaf(leaf, &mut levels, replace(&mut previous_list, list) != list)?;
            let in_file = self.group.file().leaves[column].start + number;
            if let Some(filter) = self.filter.filter(|filter| filter.leaves.contains(&in_file)) {
                found.kept = Some(filter.passing(&found.values)?);
            }
            decoded.insert(*number, found);
        }
        lists::column(&self.group.file().fields[column], decoded, self.count).map(Column::Array)
    }

    fn decode_by_library(&mut self, present: &[usize]) -> Decoded<ArrayRef> {
        // If their values are kept, the dictionaries were not read.
        for &leaf in present {
            if self.known(leaf).is_some_and(|values| values.get().is_some()) {
                self.read(leaf, None)?;
            }
        }
        let Self { group, pages, rows, count, .. } = self;
        let descriptor = group.file().schema();
        // Unless all pages are dictionary-encoded, building a dictionary would hash every value.
        let fields = group.file().fields.iter().zip(&group.file().leaves).map(|(field, leaves)| {
            let plain = matches!(field.data_type(), DataType::Dictionary(..))
                && present.binary_search(&leaves.start).is_ok()
                && !pages.all_dictionary(leaves.start);
            if plain {
                Arc::new(field.as_ref().clone().with_data_type(DataType::Utf8))
            } else {
                Arc::clone(field)
            }
        });
        let mask = ProjectionMask::leaves(descriptor, present.iter().copied());
        let levels = parquet_to_arrow_field_levels(descriptor, mask, Some(&fields.collect()))?;
        let total = group.rows();
        // For many short ranges the Parquet library builds a mask and reads all rows between them, including pages that
        // were not fetched. It does not if the ranges are few compared to all rows, so claim more rows.
        let claimed = if pages.has_gap() { usize::MAX / 2 } else { total };
        let selection =
            (*count < total).then(|| RowSelection::from_consecutive_ranges(rows.iter().cloned(), claimed));
        // Columns of a fixed width are decoded in one step.
        let fixed = |leaf: &usize| {
            let column = descriptor.column(*leaf);
            column.max_rep_level() == 0 && column.physical_type() != Type::BYTE_ARRAY
        };
        let size = if present.iter().all(fixed) { *count } else { (*count).min(DECODE_ROWS_MAX) };
        let reader = ParquetRecordBatchReader::try_new_with_row_groups(&levels, &*pages, size, selection)?;
        let batches: Vec<RecordBatch> = reader.collect::<Result<_, _>>()?;
        let Some(first) = batches.first() else {
            return Err("fewer rows than selected".into());
        };
        // The batches share the row group's dictionary, so only keys are concatenated.
        let batch =
            if batches.len() == 1 { first.clone() } else { concat_batches(first.schema_ref(), &batches)? };
        if batch.num_rows() != *count {
            return Err("fewer rows than selected".into());
        }
        Ok(Arc::clone(batch.column(0)))
    }
}
