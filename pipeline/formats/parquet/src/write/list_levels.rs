//! Levels of list columns. The Parquet library is slower, because it visits each row for each leaf, and most rows have
//! no list.
//! Owns: the levels of nullable lists of structs, which may contain such lists again.
//! Does not own: encoding values (`encoder`).

use std::cell::OnceCell;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::DataType;
use parquet::file::metadata::LevelHistogram;
use parquet::schema::types::ColumnDescPtr;

use super::chunk::{EncodedChunk, PageCounts, PageLevels};
use super::encoder::{EncodeError, Encoder, LeafValues};
use crate::rle::{bit_width, put_numbers, put_prefixed};

/// Definition levels per list: null, empty, with an element.
const LEVELS: u8 = 2;
/// Approximate bytes of an element in a leaf, with the levels that it adds. All leaves of a list have the same pages.
const ELEMENT_BYTES: usize = 8;

/// Levels of a page that all leaves of a list share, in row order.
#[derive(Debug, Default)]
struct ListLevels {
    rows: usize,
    reps: Vec<u8>,
    /// Definition levels. A nullable leaf adds one if it has a value.
    defs: Vec<u8>,
    /// (level index, element number) of each level that belongs to an element. Most levels belong to null or empty
    /// lists.
    elements: Vec<(usize, usize)>,
}

/// What is computed of a page's levels once, for all leaves.
#[derive(Debug)]
struct SharedPage<'a> {
    levels: &'a ListLevels,
    /// Encoded repetition levels.
    reps: Vec<u8>,
    /// Encoded definition levels of most leaves: those that are not nullable, have only nulls, or have no null.
    required_defs: OnceCell<Vec<u8>>,
    null_defs: OnceCell<Vec<u8>>,
    valid_defs: OnceCell<Vec<u8>>,
    /// Histograms of the levels.
    rep_counts: Vec<i64>,
    def_counts: Vec<i64>,
}

/// A leaf that is being encoded.
struct ListLeaf<'a> {
    pages: &'a [SharedPage<'a>],
    values: &'a dyn Array,
    nullable: bool,
    max_def: u8,
}

/// A page of a leaf.
struct ListPage<'a> {
    leaf: &'a ListLeaf<'a>,
    shared: &'a SharedPage<'a>,
    values: usize,
}

/// Number of leaf columns of a type.
pub(super) fn leaf_count(data_type: &DataType) -> usize {
    match data_type {
        DataType::List(item) => leaf_count(item.data_type()),
        DataType::Struct(fields) => fields.iter().map(|field| leaf_count(field.data_type())).sum(),
        _ => 1,
    }
}

/// Encodes all leaves of a column.
pub(super) fn encode(
    encoder: &mut Encoder,
    leaves: &[ColumnDescPtr],
    array: &ArrayRef,
) -> Result<Vec<EncodedChunk>, EncodeError> {
    let list = array.as_list_opt::<i32>().ok_or(EncodeError::Unsupported)?;
    let leaf = leaves.first().ok_or(EncodeError::Unsupported)?;
    let elements = list.values().len();
    let page_rows = encoder.page_size(leaf).rows_for(list.len(), elements, elements * ELEMENT_BYTES);
    let page =
        |first: usize| ListLevels::of_rows(&list.slice(first, page_rows.min(list.len() - first)), first);
    let rows: Vec<_> = (0..list.len()).step_by(page_rows).map(page).collect();
    let mut chunks = Vec::with_capacity(leaves.len());
    below(encoder, &mut leaves.iter(), &rows, list, 1, &mut chunks)?;
    Ok(chunks)
}

/// Encodes the leaves of a list.
fn below<'a>(
    encoder: &mut Encoder,
    leaves: &mut impl Iterator<Item = &'a ColumnDescPtr>,
    outer: &[ListLevels],
    list: &ListArray,
    depth: u8,
    chunks: &mut Vec<EncodedChunk>,
) -> Result<(), EncodeError> {
    let items = list.values().as_struct_opt().filter(|items| items.null_count() == 0);
    let items = items.ok_or(EncodeError::Unsupported)?;
    let elements: Vec<_> = outer.iter().map(|page| page.of(list, depth)).collect();
    let pages: Vec<_> = elements.iter().map(|page| SharedPage::new(page, depth)).collect();
    for (field, member) in items.fields().iter().zip(items.columns()) {
        if let Some(list) = member.as_list_opt::<i32>() {
            below(encoder, leaves, &elements, list, depth + 1, chunks)?;
            continue;
        }
        let nullable = field.is_nullable();
        let max_def = LEVELS * depth + u8::from(nullable);
        let leaf = leaves.next().filter(|leaf| leaf.max_def_level() == i16::from(max_def));
        let leaf = leaf.ok_or(EncodeError::Unsupported)?;
        let cells = ListLeaf { pages: &pages, values: member, nullable, max_def };
        chunks.push(encoder.encode(leaf, member, &cells)?);
    }
    Ok(())
}

impl ListLevels {
    /// The levels of the rows from `first` on, whose lists these are.
    fn of_rows(lists: &ListArray, first: usize) -> Self {
        let (rows, element) = (lists.len(), |row| (row, first + row));
        let elements = match lists.nulls() {
            Some(nulls) => nulls.valid_indices().map(element).collect(),
            None => (0..rows).map(element).collect(),
        };
        Self { rows, reps: vec![0; rows], defs: vec![0; rows], elements }
    }

    /// The levels of inner lists, one per element here.
    fn of(&self, list: &ListArray, depth: u8) -> Self {
        let mut below = Self { rows: self.rows, ..Self::default() };
        below.reps.reserve(self.reps.len());
        below.defs.reserve(self.defs.len());
        let offsets = list.value_offsets();
        let mut passed = 0;
        // Most levels belong to no list and stay as they are.
        for &(level, number) in self.elements.iter().filter(|(_, number)| list.is_valid(*number)) {
            below.reps.extend_from_slice(&self.reps[passed..=level]);
            below.defs.extend_from_slice(&self.defs[passed..level]);
            passed = level + 1;
            let own = offsets[number] as usize..offsets[number + 1] as usize;
            if own.is_empty() {
                below.defs.push(self.defs[level] + 1);
                continue;
            }
            let first = below.defs.len();
            below.reps.extend(std::iter::repeat_n(depth, own.len() - 1));
            below.defs.extend(std::iter::repeat_n(self.defs[level] + LEVELS, own.len()));
            below.elements.extend((first..).zip(own));
        }
        below.reps.extend_from_slice(&self.reps[passed..]);
        below.defs.extend_from_slice(&self.defs[passed..]);
        below
    }
}

impl<'a> SharedPage<'a> {
    fn new(levels: &'a ListLevels, depth: u8) -> Self {
        Self {
            levels,
            reps: encoded(&levels.reps, depth),
            required_defs: OnceCell::new(),
            null_defs: OnceCell::new(),
            valid_defs: OnceCell::new(),
            rep_counts: histogram(&levels.reps, depth),
            def_counts: histogram(&levels.defs, LEVELS * depth),
        }
    }
}

/// The elements for which a leaf has a value.
fn with_value<'a>(
    elements: &'a [(usize, usize)],
    values: &'a dyn Array,
) -> impl Iterator<Item = (usize, usize)> + 'a {
    let all = values.null_count() == 0;
    let none = values.null_count() == values.len();
    let elements = if none { &[] } else { elements };
    elements.iter().copied().filter(move |(_, number)| all || values.is_valid(*number))
}

fn encoded(levels: &[u8], max: u8) -> Vec<u8> {
    let mut out = Vec::new();
    put_prefixed(&mut out, |out| put_numbers(out, levels, bit_width(usize::from(max) + 1)));
    out
}

/// Counts each level separately and in bytes, so that the loop is vectorized.
fn histogram(levels: &[u8], max: u8) -> Vec<i64> {
    let count = |chunk: &[u8], level: u8| chunk.iter().map(|other| u8::from(*other == level)).sum::<u8>();
    (0..=max).map(|level| levels.chunks(128).map(|chunk| i64::from(count(chunk, level))).sum()).collect()
}

impl LeafValues for ListLeaf<'_> {
    fn map_into<T>(&self, out: &mut Vec<T>, mut map: impl FnMut(usize) -> T) {
        out.clear();
        for page in self.pages {
            out.extend(with_value(&page.levels.elements, self.values).map(|(_, number)| map(number)));
        }
    }

    fn pages(&self, _: Option<usize>) -> impl Iterator<Item = impl PageLevels> {
        self.pages.iter().map(|shared| {
            let values = with_value(&shared.levels.elements, self.values).count();
            ListPage { leaf: self, shared, values }
        })
    }
}

impl ListPage<'_> {
    fn encoded_defs(&self) -> Vec<u8> {
        let mut defs = self.shared.levels.defs.clone();
        if self.leaf.nullable {
            with_value(&self.shared.levels.elements, self.leaf.values)
                .for_each(|(level, _)| defs[level] += 1);
        }
        encoded(&defs, self.leaf.max_def)
    }
}

impl PageLevels for ListPage<'_> {
    fn put(&self, out: &mut Vec<u8>) {
        let shared = self.shared;
        out.extend_from_slice(&shared.reps);
        let defs = match self.values {
            _ if !self.leaf.nullable => &shared.required_defs,
            0 => &shared.null_defs,
            values if values == shared.levels.elements.len() => &shared.valid_defs,
            _ => &OnceCell::new(),
        };
        out.extend_from_slice(defs.get_or_init(|| self.encoded_defs()));
    }

    fn counts(&self) -> PageCounts {
        let levels = self.shared.levels;
        PageCounts { rows: levels.rows, levels: levels.defs.len(), values: self.values }
    }

    fn histograms(&self) -> [Option<LevelHistogram>; 2] {
        let mut defs = self.shared.def_counts.clone();
        if self.leaf.nullable {
            let values = self.values as i64;
            *defs.last_mut().expect("a list has levels") -= values;
            defs.push(values);
        }
        [Some(self.shared.rep_counts.clone().into()), Some(defs.into())]
    }
}
