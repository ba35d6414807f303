//! Chooses the values of a row group that the index gets.
//! Guarantee: for each attribute, the index has all values of the row group, or says that it does not.
//!
//! Each distinct value takes an entry, and the budgets of entries grow with the rows of a row group. Each key that
//! suggests ids has its own, up to a bound for all of them. The other keys share a smaller one. If the values of an
//! attribute exceed what is left, they are not indexed.

use vivace_model::IndirectSort;
use vivace_model::scan::is_id_key;

use super::distinct::{Attributes, DistinctValues, Scalar};
use super::keys::{AttributeName, KeyHash, NOTHING_INDEXED, Omissions};

/// The budget of a key of ids is one entry for each row. All such keys together get this many.
const ID_ENTRIES_PER_ROW_MAX: usize = 3;
/// The general budget is one entry for this many rows.
const ROWS_PER_GENERAL_ENTRY: usize = 4;
/// A smaller row group gets the budgets of one with this many rows.
const ROWS_MIN: usize = 2048;
/// Numbers with more values than this are measurements, unless their key suggests ids. Ids with up to this many values
/// use the general budget while it lasts.
const FEW_VALUES: usize = 256;

/// The hashes that the index gets for a row group; `attributes` is none if they are unknown. Hashes that stand for
/// values which are not indexed are also added to `omissions`.
pub(super) fn hashes(
    attributes: Option<&Attributes<'_>>,
    rows: usize,
    omissions: &mut Omissions,
) -> Vec<u64> {
    let rows = rows.max(ROWS_MIN);
    let mut id_budget = rows * ID_ENTRIES_PER_ROW_MAX;
    let mut general_budget = rows / ROWS_PER_GENERAL_ENTRY;

    // Each key takes an entry, too, so a row group with too many keys is not indexed at all.
    let Some(attributes) = attributes.filter(|attributes| attributes.len() <= general_budget) else {
        omissions.insert(NOTHING_INDEXED);
        return vec![NOTHING_INDEXED];
    };

    let mut hashes = Vec::new();
    for (name, distinct) in by_priority(attributes) {
        let key = KeyHash::of(&name.key);
        hashes.push(key.present());

        let value_count = distinct.values.len();
        let has_few_values = value_count <= FEW_VALUES.min(general_budget);
        let budget =
            if !has_few_values && is_id_key(&name.key) { &mut id_budget } else { &mut general_budget };

        if distinct.left_out.is_some() || value_count > rows.min(*budget) {
            omissions.insert(key.not_indexed());
            hashes.push(key.not_indexed());
        } else {
            *budget -= value_count;
            hashes.extend(distinct.values.iter().map(|(value, _)| hash_of(key, value)));
        }
    }
    hashes
}

/// The attributes in the order in which they use the budgets: those with fewer values first, and measurements last.
fn by_priority<'a, 'b>(attributes: &'a Attributes<'b>) -> Vec<(AttributeName, &'a DistinctValues<'b>)> {
    let mut named = Vec::new();
    for (target, distinct) in attributes {
        if let Some(name) = AttributeName::of(target) {
            named.push((name, distinct));
        }
    }

    named.indirect_sort_by_key(|(name, distinct)| (is_measurement(name, distinct), distinct.values.len()));
    named
}

fn is_measurement(name: &AttributeName, distinct: &DistinctValues<'_>) -> bool {
    if is_id_key(&name.key) || distinct.values.len() <= FEW_VALUES {
        return false;
    }
    distinct.values.iter().all(|(value, _)| !matches!(value, Scalar::Text(_)))
}

fn hash_of(key: KeyHash, value: &Scalar<'_>) -> u64 {
    match value {
        Scalar::Bool(flag) => key.with_bool(*flag),
        Scalar::Int(number) => key.with_number(*number as f64),
        Scalar::Float(bits) => key.with_number(f64::from_bits(*bits)),
        Scalar::Text(text) => key.with_text(text),
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::schema::AttributeScope;
    use vivace_traceql_syntax::ast::Target;

    use super::*;
    use crate::attributes::time_bounds::TimeBounds;

    const ROWS: i64 = 4096;

    /// Adds an attribute of spans with the values from 0 to `value_count - 1`.
    fn add(attributes: &mut Attributes<'_>, key: &str, value_count: i64) {
        let values = (0..value_count).map(|value| (Scalar::Int(value), TimeBounds::EMPTY)).collect();
        let target = Target::Scoped(AttributeScope::Span, key.into());
        attributes.insert(target, DistinctValues { values, ..DistinctValues::default() });
    }

    #[test]
    fn ids_of_a_small_row_group_are_indexed_when_other_keys_have_used_their_entries() {
        let mut attributes = Attributes::new();
        for number in 0..20 {
            add(&mut attributes, &format!("size{number}"), 50);
        }
        add(&mut attributes, "order.id", 100);

        let indexed = hashes(Some(&attributes), 1500, &mut Omissions::default());

        let key = KeyHash::of("order.id");
        assert!(indexed.contains(&key.with_number(99.0)));
        assert!(!indexed.contains(&key.not_indexed()));
    }

    /// The keys whose values are indexed in a row group of `ROWS` rows, and the entries of all.
    fn indexed_keys<'a>(value_counts: &[(&'a str, i64)]) -> (Vec<&'a str>, usize) {
        let mut attributes = Attributes::new();
        for (key, value_count) in value_counts {
            add(&mut attributes, key, *value_count);
        }

        let entries = hashes(Some(&attributes), ROWS as usize, &mut Omissions::default());
        let keys = value_counts.iter().map(|(key, _)| *key);
        (keys.filter(|key| !entries.contains(&KeyHash::of(key).not_indexed())).collect(), entries.len())
    }

    #[test]
    fn an_id_on_every_span_is_indexed_beside_other_ids() {
        let (keys, _) = indexed_keys(&[("message.id", ROWS), ("user.id", 500), ("order.number", ROWS)]);
        assert_eq!(keys, ["message.id", "user.id", "order.number"]);
    }

    #[test]
    fn measurements_and_long_lists_of_ids_are_not_indexed() {
        let (keys, _) = indexed_keys(&[("body.size", ROWS), ("item.ids", 2 * ROWS), ("orderNumber", ROWS)]);
        assert_eq!(keys, ["orderNumber"]);
    }

    #[test]
    fn all_ids_together_have_a_bound() {
        let value_counts = ["a.id", "b.id", "c.id", "d.id", "e.id"].map(|key| (key, ROWS));

        let (keys, entries) = indexed_keys(&value_counts);

        assert_eq!(keys, ["a.id", "b.id", "c.id"]);
        assert!(entries <= ID_ENTRIES_PER_ROW_MAX * ROWS as usize + 2 * value_counts.len(), "{entries}");
    }
}
