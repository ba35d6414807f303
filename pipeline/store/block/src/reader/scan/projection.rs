//! Finds the columns of a row group that a projection needs.

use std::ops::Range;
use std::sync::Arc;

use vivace_model::indexed_keys;
use vivace_model::scan::Projection;
use vivace_model::schema::{AttributeScope, EVENTS, FOLDED_KEY, LINKS, value_type};
use vivace_parquet::Decoded;

use super::Block;
use super::column_filter::{ColumnFilter, FilterKey, KEY};
use super::group::Group;
use crate::BlockError;

/// Bytes of a value or dictionary key, with its validity.
pub(super) const VALUE_BYTES: usize = 8;

/// Numbers of the fixed columns and attribute columns of a projection.
pub(super) fn named_columns(block: &Block, projection: &Projection) -> Vec<usize> {
    fixed_columns(block, projection).chain(attribute_columns(block, projection)).collect()
}

fn fixed_columns(block: &Block, projection: &Projection) -> impl Iterator<Item = usize> {
    projection.fixed.iter().filter_map(|name| block.column(name))
}

fn attribute_columns(block: &Block, projection: &Projection) -> Vec<usize> {
    // Most projections name a few of a hundred columns, and a search asks several times for each row group.
    let has_wildcard = projection.attributes.iter().any(|(_, key)| indexed_keys::has_wildcard(key));
    if projection.scopes.is_empty() && !has_wildcard {
        return projection
            .attributes
            .iter()
            .filter_map(|(scope, key)| block.column(&scope.column(key)))
            .collect();
    }

    let included = block.attributes().filter(|(_, scope, key)| projection.includes(*scope, key));
    included.map(|(column, ..)| column).collect()
}

/// Numbers of the columns to read, ascending. Leaves out attributes without a value in the pages of these rows, and
/// overflow lists without any of the keys.
pub(super) async fn needed_columns(
    group: &Arc<Group>,
    projection: &Projection,
    rows: &[Range<usize>],
) -> Result<Vec<usize>, BlockError> {
    let block = &group.block;
    let any_value = |column: usize| group.checked(|| group.any_value(column, rows));
    let mut needed: Vec<usize> = fixed_columns(block, projection).collect();
    for column in attribute_columns(block, projection) {
        if any_value(column)? {
            needed.push(column);
        }
    }
    let mut lookups = Vec::new();
    for scope in AttributeScope::ALL.into_iter().filter(|scope| needs_overflow(projection, *scope)) {
        let Some(list) = block.column(scope.overflow()) else { continue };
        let mut may_have = projection.scopes.contains(&scope);
        for key in keys_of(projection, scope) {
            may_have |= group.checked(|| group.is_within_keys(scope.overflow(), key))?;
        }
        if !may_have || !any_value(list)? {
            continue;
        }
        match group.checked(|| keys(group, scope.overflow()))? {
            Some(filter) if !projection.scopes.contains(&scope) => lookups.push((list, scope, filter)),
            _ => needed.push(list),
        }
    }
    let filters = group.filters(&lookups.iter().map(|(.., filter)| *filter).collect::<Vec<_>>()).await?;
    for (list, scope, filter) in lookups {
        if filters
            .get(&filter)
            .is_none_or(|known| keys_of(projection, scope).any(|key| known.may_have_key(key)))
        {
            needed.push(list);
        }
    }
    needed.sort_unstable();
    needed.dedup();
    Ok(needed)
}

/// Numbers of the columns that may be needed, by their names alone.
pub(super) fn possible_columns(group: &Group, projection: &Projection) -> Vec<usize> {
    let scopes = AttributeScope::ALL.into_iter().filter(|scope| needs_overflow(projection, *scope));

    let mut columns = named_columns(&group.block, projection);
    columns.extend(scopes.filter_map(|scope| group.block.column(scope.overflow())));
    columns.sort_unstable();
    columns.dedup();
    columns
}

/// Approximate memory for reading the columns: fetched bytes, decompressed pages, and arrays with `value_bytes` for
/// each row. Lists of attributes count with all of their keys.
pub(super) fn bytes(group: &Group, projection: &Projection, value_bytes: usize) -> Decoded<usize> {
    let mut bytes = 0_usize;
    for leaf in possible_columns(group, projection).into_iter().flat_map(|column| group.block.leaves(column))
    {
        if group.has_value(leaf)? {
            let chunk = &group.index.leaf(leaf)?.chunk;
            let stored = usize::try_from(chunk.range.end - chunk.range.start + chunk.uncompressed_bytes)?;
            bytes =
                bytes.saturating_add(stored).saturating_add(group.index.rows().saturating_mul(value_bytes));
        }
    }
    Ok(bytes)
}

/// Attributes with a value in the row group, each with the overflow list of its scope; none if only reading the rows
/// can tell.
pub(super) async fn names(
    group: &Arc<Group>,
    projection: &Projection,
) -> Result<Option<Vec<(&'static str, String)>>, BlockError> {
    let (mut names, rows) = (Vec::new(), group.all_rows());
    for (column, scope, key) in group.block.attributes() {
        if projection.scopes.contains(&scope) && group.checked(|| group.any_value(column, &rows))? {
            names.push((scope.overflow(), key.to_owned()));
        }
    }
    let mut lookups = Vec::new();
    let nested = [EVENTS, LINKS].into_iter().filter(|list| projection.fixed.contains(list));
    for list in projection.scopes.iter().map(|scope| scope.overflow()).chain(nested) {
        let Some(leaf) = group.block.member(list, KEY) else { continue };
        if group.checked(|| group.has_value(leaf))? {
            // An attribute without a value is not listed, and only the rows tell which key that is.
            let Some(types) = group.block.member(list, "type") else { return Ok(None) };
            let types = group.checked(|| Ok(group.index.leaf(types)?.chunk.bounds(i32::from_le_bytes)))?;
            if types.is_some_and(|(least, _)| least == i32::from(value_type::EMPTY)) {
                return Ok(None);
            }
            let Some(filter) = group.checked(|| group.dictionary(leaf))? else { return Ok(None) };
            lookups.push((list, filter));
        }
    }
    let filters = group.filters(&lookups.iter().map(|(_, filter)| *filter).collect::<Vec<_>>()).await?;
    for (list, filter) in lookups {
        let Some(ColumnFilter::Dictionary(keys)) = filters.get(&filter).map(Arc::as_ref) else {
            return Ok(None);
        };
        if keys.iter().flatten().any(|key| key == FOLDED_KEY) {
            return Ok(None);
        }
        names.extend(keys.iter().flatten().map(|key| (list, key.to_owned())));
    }
    Ok(Some(names))
}

fn keys_of(projection: &Projection, scope: AttributeScope) -> impl Iterator<Item = &str> {
    projection.attributes.iter().filter(move |(of, _)| *of == scope).map(|(_, key)| key.as_str())
}

fn needs_overflow(projection: &Projection, scope: AttributeScope) -> bool {
    projection.scopes.contains(&scope) || keys_of(projection, scope).next().is_some()
}

/// The filter that has all attribute keys of a list.
fn keys(group: &Group, list: &str) -> Decoded<Option<FilterKey>> {
    group.block.member(list, KEY).map_or(Ok(None), |leaf| group.dictionary(leaf))
}
