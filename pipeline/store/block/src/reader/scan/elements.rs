//! Reads events and links in part, for projections that name the attribute keys they need.
//! Owns: which leaves and attributes are left out, and what stands in for them.
//! Guarantee: every event and link is there, with its name and all values of these keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatch, StructArray, make_array, new_null_array,
};
use arrow::datatypes::{DataType, Field, FieldRef, Int8Type};
use vivace_model::indexed_keys::is_among;
use vivace_model::scan::Projection;
use vivace_model::schema::{EVENTS, FLAGS, LARGE, LINKS, NAME, item, value_type};
use vivace_parquet::Decoded;

use super::Block;
use super::column_filter::KEY;
use super::group::Group;
use crate::BlockError;

/// The lists, each with the member that is always read: it tells how many elements a row has.
const LISTS: [(&str, &str); 2] = [(EVENTS, NAME), (LINKS, FLAGS)];

/// Leaves of events and links that a projection does not need.
#[derive(Clone, Debug, Default)]
pub(super) struct Unneeded {
    /// These are certainly not needed.
    pub(super) leaves: Vec<usize>,
    /// Large values, such as stack traces. They are needed only if [`lacks_large`] says so.
    pub(super) large: Vec<usize>,
}

pub(super) async fn unneeded(group: &Arc<Group>, projection: &Projection) -> Result<Unneeded, BlockError> {
    let (block, mut unneeded) = (&group.block, Unneeded::default());
    let Some(keys) = &projection.element_keys else { return Ok(unneeded) };
    for (list, kept) in LISTS.into_iter().filter(|(list, _)| projection.fixed.contains(list)) {
        let (Some(column), Some(key_leaf)) = (block.column(list), block.member(list, KEY)) else { continue };
        let has_key = match group.checked(|| group.dictionary(key_leaf))? {
            _ if keys.is_empty() => false,
            Some(filter) => {
                let filters = group.filters(&[filter]).await?;
                filters.values().any(|known| keys.iter().any(|key| known.may_have_key(key)))
            }
            None => true,
        };
        for leaf in block.leaves(column) {
            let described = &group.index.file().schema().columns()[leaf];
            let needed = if described.max_rep_level() > 1 { has_key } else { described.name() == kept };
            if !needed {
                unneeded.leaves.push(leaf);
            } else if described.name() == LARGE && group.checked(|| group.has_value(leaf))? {
                unneeded.large.push(leaf);
            }
        }
    }
    Ok(unneeded)
}

/// The leaves with the attribute keys of events and links.
pub(super) fn key_leaves(block: &Block) -> Vec<usize> {
    LISTS.iter().filter_map(|(list, _)| block.member(list, KEY)).collect()
}

/// Whether a value of these keys is large, in a batch that was read without large values.
pub(super) fn lacks_large(batch: &RecordBatch, keys: &BTreeSet<String>) -> bool {
    let lacks = |list: &ArrayRef| {
        let items = elements(elements(list)?.column_by_name("attributes")?)?;
        let (strings, bytes) = (items.column_by_name("string")?, items.column_by_name("bytes")?);
        let kinds = items.column_by_name("type")?.as_primitive_opt::<Int8Type>()?;
        let names = items.column_by_name(KEY)?.as_string_opt::<i32>()?;
        let is_large = |item: &usize| match kinds.value(*item) {
            value_type::STRING => strings.is_null(*item),
            kind => kind >= value_type::ARRAY && bytes.is_null(*item),
        };
        let is_named = |item| is_among(names.value(item), keys);
        Some((0..items.len()).filter(is_large).any(is_named))
    };
    LISTS.iter().filter_map(|(list, _)| batch.column_by_name(list)).any(|list| lacks(list) != Some(false))
}

fn elements(list: &ArrayRef) -> Option<&StructArray> {
    list.as_list_opt::<i32>()?.values().as_struct_opt()
}

/// A list that was read in part, with zeros and empty values for the members that were left out but cannot be null.
pub(super) fn with_blanks(list: &ArrayRef, target: &Field) -> Decoded<ArrayRef> {
    let (DataType::List(element), Some(found)) = (target.data_type(), elements(list)) else {
        return Err("a list is not of structs".into());
    };
    let DataType::Struct(members) = element.data_type() else {
        return Err("a list is not of structs".into());
    };
    let mut fields: Vec<FieldRef> = found.fields().to_vec();
    let mut arrays = found.columns().to_vec();
    for member in members.iter().filter(|it| !it.is_nullable() && found.column_by_name(it.name()).is_none()) {
        let nulls = new_null_array(member.data_type(), found.len());
        arrays.push(make_array(nulls.to_data().into_builder().nulls(None).build()?));
        fields.push(Arc::clone(member));
    }
    let (list, filled) = (list.as_list::<i32>(), StructArray::try_new(fields.into(), arrays, None)?);
    let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
    Ok(Arc::new(ListArray::try_new(item(filled.fields().clone()), offsets, Arc::new(filled), nulls)?))
}
