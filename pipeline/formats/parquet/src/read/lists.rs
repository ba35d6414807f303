//! Decodes list columns: nullable lists of structs, which may contain such lists again. The Parquet library is slower,
//! because it visits each row for each leaf, and most rows have no list.
//! Owns: which rows and elements have a value, and assembling the leaves. Does not own: the values (`page_values`).
//! Guarantee: a damaged page gives an error, never other rows.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use arrow::array::{ArrayRef, ListArray, StructArray, UInt32Array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use parquet::column::page::Page;

use super::Decoded;
use super::kept_elements::renumber;
use super::page_rows::PageRows;
use super::page_values::{DecodedValues, PageValues};
use super::row_starts::{RowStarts, count_of};
use super::support::{PageEncoding, SupportedLeaf};
use crate::column::{Column, packed};
use crate::rle::{RleDecoder, bit_width, prefixed};

/// Definition levels per list: null, empty, with an element.
const LEVELS: i32 = 2;

/// Encoded levels, the maximum level, and their number.
type EncodedLevels<'a> = (&'a [u8], u8, usize);

/// Decoded levels. They are cached, because the leaves of a list mostly have the same.
#[derive(Debug, Default)]
pub(super) struct KnownLevels<'a>(HashMap<EncodedLevels<'a>, Rc<Vec<u8>>>);

impl<'a> KnownLevels<'a> {
    /// Decodes `count` levels. None if the bytes are truncated.
    fn get(&mut self, bytes: &'a [u8], max: u8, count: usize) -> Option<Rc<Vec<u8>>> {
        let place = match self.0.entry((bytes, max, count)) {
            Entry::Occupied(known) => return Some(Rc::clone(known.get())),
            Entry::Vacant(place) => place,
        };
        let mut levels = Vec::new();
        RleDecoder::new(bytes, bit_width(usize::from(max) + 1) as usize)?.take(count, &mut levels)?;
        Some(Rc::clone(place.insert(Rc::new(levels))))
    }
}

/// The selected rows of a leaf.
#[derive(Debug)]
pub(super) struct DecodedLeaf {
    /// Repetition and definition levels, of equal number. Only the first leaf of a list needs them.
    reps: Vec<u8>,
    defs: Vec<u8>,
    /// One entry per element of the innermost list around the leaf.
    pub(super) values: Column,
    /// The elements of that list that are kept, if this leaf decides.
    pub(super) kept: Option<UInt32Array>,
}

/// Decodes the selected rows of a leaf.
pub(super) fn leaf<'a>(
    leaf: &SupportedLeaf<'a>,
    levels: &mut KnownLevels<'a>,
    keeps_levels: bool,
) -> Decoded<DecodedLeaf> {
    let mut found = LeafRows {
        keeps_levels,
        max_rep: u8::try_from(leaf.column.max_rep_level())?,
        max_def: u8::try_from(leaf.column.max_def_level())?,
        reps: Vec::new(),
        defs: Vec::new(),
        valid: Vec::new(),
        decoded: DecodedValues::new(leaf.encoding, 0),
    };
    for (rows, page) in leaf.pages.pages().filter(|(rows, _)| rows.count > 0) {
        found.page(page, leaf.encoding, rows, levels).ok_or("a page is cut off")?;
    }
    let LeafRows { reps, defs, valid, decoded, .. } = found;
    let values = decoded.into_column(leaf, Some(packed(&valid, |valid| valid)))?;
    Ok(DecodedLeaf { reps, defs, values, kept: None })
}

/// Assembles a column with `rows` rows from its leaves with values, given by their numbers in the column.
pub(super) fn column(
    column: &Field,
    mut leaves: BTreeMap<usize, DecodedLeaf>,
    rows: usize,
) -> Decoded<ArrayRef> {
    let DataType::List(item) = column.data_type() else { return Err("a column is no list".into()) };
    let array = list(item, 1, &mut 0, &mut leaves)?.ok_or("a list has no leaf")?;
    if array.len() != rows {
        return Err("fewer rows than selected".into());
    }
    Ok(array)
}

/// The selected rows of a leaf that were decoded so far.
#[derive(Debug)]
struct LeafRows {
    keeps_levels: bool,
    max_rep: u8,
    max_def: u8,
    reps: Vec<u8>,
    defs: Vec<u8>,
    /// Which elements have a value.
    valid: Vec<bool>,
    decoded: DecodedValues,
}

impl LeafRows {
    /// Adds the selected rows of a page. None if the page is truncated or its levels are invalid.
    fn page<'a>(
        &mut self,
        page: &'a Page,
        encoding: PageEncoding,
        rows: &PageRows,
        levels: &mut KnownLevels<'a>,
    ) -> Option<()> {
        let count = page.num_values() as usize;
        let (reps, rest) = prefixed(page.buffer())?;
        let (defs, rest) = prefixed(rest)?;
        let (reps, defs) = (levels.get(reps, self.max_rep, count)?, levels.get(defs, self.max_def, count)?);
        let mut values = PageValues::new(encoding, rest)?;
        let (max_def, element) = (self.max_def, u8::try_from(LEVELS * i32::from(self.max_rep)).ok()?);
        let mut starts = RowStarts::new(&reps, rows);
        let mut at = 0;
        for range in &rows.ranges {
            let (start, end) = (starts.of(range.start)?, starts.of(range.end)?);
            let selected = &defs[start..end];
            if self.keeps_levels {
                self.reps.extend_from_slice(&reps[start..end]);
                self.defs.extend_from_slice(selected);
            }
            let (before, elements) = (self.valid.len(), count_of(selected, |def| def >= element));
            if elements == 0 {
                continue;
            }
            let values_there = count_of(selected, |def| def == max_def);
            values.skip(count_of(&defs[at..start], |def| def == max_def))?;
            values.take(values_there, &mut self.decoded)?;
            // One spare entry, which rows without a list write to.
            self.valid.resize(before + elements + 1, values_there > 0);
            if (1..elements).contains(&values_there) {
                // Without branches: rows with and without a list alternate unpredictably.
                let (valid, mut next) = (&mut self.valid[before..], 0);
                for def in selected {
                    valid[next] = *def == max_def;
                    next += usize::from(*def >= element);
                }
            }
            self.valid.pop();
            at = end;
        }
        Some(())
    }
}

/// Assembles the lists at a depth (1 is the outermost). `next` is the number of the first leaf, and is advanced past
/// the last one. None if no leaf has values.
fn list(
    of: &FieldRef,
    depth: i32,
    next: &mut usize,
    leaves: &mut BTreeMap<usize, DecodedLeaf>,
) -> Decoded<Option<ArrayRef>> {
    let DataType::Struct(fields) = of.data_type() else { return Err("a list is not of structs".into()) };
    // If the list has no leaf with values, this is one of a later list, and is not used.
    let lists = leaves.range(*next..).next().map(|(_, first)| first.lists(depth));
    let (mut members, mut kept) = (Vec::with_capacity(fields.len()), None);
    for field in fields {
        if let DataType::List(of) = field.data_type() {
            members.extend(list(of, depth + 1, next, leaves)?.map(|member| (field, Column::Array(member))));
            continue;
        }
        if let Some(leaf) = leaves.remove(next) {
            members.push((field, leaf.values));
            kept = kept.or(leaf.kept);
        }
        *next += 1;
    }
    if members.is_empty() {
        return Ok(None);
    }
    let (mut offsets, lists) = lists.flatten().ok_or("levels are none of lists")?;
    let elements = |offsets: &[i32]| offsets.last().map_or(0, |end| *end as usize);
    if members.iter().any(|(_, member)| member.rows() != elements(&offsets)) {
        return Err("leaves of a list have different elements".into());
    }
    if let Some(kept) = &kept {
        renumber(&mut offsets, kept);
    }
    let (mut fields, mut arrays) = (Vec::with_capacity(members.len()), Vec::with_capacity(members.len()));
    for (field, member) in members {
        let array = match &kept {
            Some(kept) => member.take(kept)?,
            None => member.into_array()?,
        };
        fields.push(field.as_ref().clone().with_data_type(array.data_type().clone()));
        arrays.push(array);
    }
    let fields = Fields::from(fields);
    let elements = StructArray::try_new_with_length(fields.clone(), arrays, None, elements(&offsets))?;
    let offsets = OffsetBuffer::new(offsets.into());
    let nulls = Some(lists).filter(|lists| lists.null_count() > 0);
    let item = Field::new("element", DataType::Struct(fields), false);
    Ok(Some(Arc::new(ListArray::try_new(Arc::new(item), offsets, Arc::new(elements), nulls)?)))
}

impl DecodedLeaf {
    /// The offsets of the lists at a depth, and which lists are not null. None if the levels are invalid.
    fn lists(&self, depth: i32) -> Option<(Vec<i32>, NullBuffer)> {
        // Levels of an element of the outer list, and of this list.
        let (outer, inner) = (LEVELS * (depth - 1), LEVELS * depth);
        // If the number of levels fits, the number of elements does, too.
        i32::try_from(self.reps.len()).ok()?;
        let (mut offsets, mut valid) = (vec![0_i32; self.reps.len() + 1], vec![false; self.reps.len()]);
        let (mut lists, mut elements) = (0, 0);
        // Without branches: each level is written as the next list, and counts if it begins one.
        for (rep, def) in self.reps.iter().zip(&self.defs) {
            let (rep, def) = (i32::from(*rep), i32::from(*def));
            (offsets[lists], valid[lists]) = (elements, def > outer);
            lists += usize::from((rep < depth) & (def >= outer));
            elements += i32::from((rep <= depth) & (def >= inner));
        }
        offsets[lists] = elements;
        offsets.truncate(lists + 1);
        offsets.shrink_to_fit();
        // Elements before the first list are invalid.
        (offsets[0] == 0).then(|| (offsets, NullBuffer::new(packed(&valid[..lists], |valid| valid))))
    }
}
