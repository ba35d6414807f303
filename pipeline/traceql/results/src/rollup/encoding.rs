//! Encodes the dimensions of a batch of spans as columns.
//! Owns: which values of a span are unknown. It works on dictionary codes, and makes each distinct value once.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::Array;
use vivace_model::Weight;
use vivace_model::schema::LARGE_VALUE_BYTES;
use vivace_otlp::value::AnyValue;
use vivace_traceql_evaluation::{ColumnVector, EvalError, LabelKey, Lists, Spans, Value, Values};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::TupleValue;
use super::tuples::Column;
use crate::collect::series::dictionary::{DictionaryEncoder, NIL, ValueDictionary};

/// A row whose value is not its label. A filter tests each of several values, so no single one stands for them.
struct OddRow<'a> {
    row: u32,
    /// None if the value is unknown.
    list: Option<&'a [u8]>,
}

/// A column for each dimension, and one for the weights. Each has a code for each of the rows, which must ascend.
pub(super) fn encode_all(
    spans: &Spans<'_>,
    rows: &[u32],
    parents: &[Option<u32>],
    dimensions: &[Attribute],
) -> Result<Vec<Arc<Column>>, EvalError> {
    let spans = &spans.with_lists(Lists::Whole);

    let mut columns: Vec<Arc<Column>> = Vec::with_capacity(dimensions.len() + 1);
    for (position, attribute) in dimensions.iter().enumerate() {
        let column = match columns.last() {
            Some(last) if is_only_in_scope(spans, attribute, &dimensions[position - 1], last)? => {
                Arc::clone(last)
            }
            _ if !attribute.is_own() => Arc::new(encode_parents(spans, rows, parents, attribute)?),
            _ => Arc::new(encode(spans, rows, attribute)?),
        };
        columns.push(column);
    }
    columns.push(Arc::new(weights(spans, rows)?));
    Ok(columns)
}

/// The parent's own row has a dictionary code, which saves hashing a string for each span.
fn encode_parents(
    spans: &Spans<'_>,
    rows: &[u32],
    parents: &[Option<u32>],
    attribute: &Attribute,
) -> Result<Column, EvalError> {
    let parents = rows.iter().map(|row| parents[*row as usize]);
    let mut parent_rows = Vec::from_iter(parents.clone().flatten());
    parent_rows.sort_unstable();
    parent_rows.dedup();

    let of_parents = encode(spans, &parent_rows, &attribute.own())?;
    if of_parents.values() == [Some(TupleValue::NIL)] {
        return Ok(of_parents);
    }

    let mut values = of_parents.values().to_vec();
    let without_parent = values.len() as u32;
    values.push(Some(TupleValue::NIL));

    let positions = parents.map(|parent| parent_rows.binary_search(&parent?).ok());
    let codes = positions
        .map(|position| position.map_or(without_parent, |position| of_parents.code(position as u32)));
    Ok(Column::of_codes(values, codes.collect()))
}

/// Whether an unscoped attribute has the `column` of its `scoped` spelling. It is nearly always in one scope only.
fn is_only_in_scope(
    spans: &Spans<'_>,
    attribute: &Attribute,
    scoped: &Attribute,
    column: &Column,
) -> Result<bool, EvalError> {
    let has_same_key = matches!(
        (&attribute.target, &scoped.target),
        (Target::Unscoped(key), Target::Scoped(_, scoped_key)) if key == scoped_key
    );

    // Only the scoped spelling of the service is an empty string where it is missing.
    let is_plain = attribute.is_own() && scoped.is_own() && !scoped.target.always_text();
    let is_in_that_scope = column.values() != [Some(TupleValue::NIL)];
    Ok(has_same_key && is_plain && is_in_that_scope && spans.sources(&attribute.target)?.len() == 1)
}

/// The column of an attribute of the span itself.
fn encode(spans: &Spans<'_>, rows: &[u32], attribute: &Attribute) -> Result<Column, EvalError> {
    let values = spans.values(attribute)?;
    if attribute.target == Target::Intrinsic(Intrinsic::NestedSetParent) {
        return Ok(encode_signs(&values, rows));
    }
    if let [ColumnVector::Bool(flags)] = values.vectors.as_slice()
        && flags.null_count() == 0
    {
        let codes = rows.iter().map(|row| u32::from(flags.value(*row as usize)));
        return Ok(Column::of_codes(known([false, true].map(LabelKey::Bool)), codes.collect()));
    }

    // A service decides the shard of its tuples, so it cannot be a list.
    let keeps_lists = !attribute.target.always_text();
    let odd_rows = odd_rows(&values, keeps_lists);
    if values.vectors.is_empty() {
        let key = values.default_value.map_or(LabelKey::Nil, LabelKey::of);
        return Ok(Column::constant(Some(TupleValue::Plain(key))));
    }

    let (mut keys, mut codes) = dictionary_encode(values, rows)?;
    let mut odd_codes = HashMap::new();
    for OddRow { row, list } in odd_rows {
        let Ok(position) = rows.binary_search(&row) else { continue };
        codes[position] = *odd_codes.entry(list).or_insert_with(|| {
            keys.push(list.and_then(TupleValue::list));
            keys.len() as u32 - 1
        });
    }
    Ok(Column::of_codes(keys, codes))
}

/// Negative integers become -1, and the others 0.
fn encode_signs(numbers: &Values<'_>, rows: &[u32]) -> Column {
    let codes = rows.iter().map(|row| match numbers.first(*row as usize) {
        Some(Value::Int(0..)) => 2,
        Some(Value::Int(_)) => 1,
        _ => 0,
    });
    Column::of_codes(known([LabelKey::Nil, LabelKey::Int(-1), LabelKey::Int(0)]), codes.collect())
}

fn known(values: impl IntoIterator<Item = LabelKey>) -> Vec<Option<TupleValue>> {
    values.into_iter().map(|value| Some(TupleValue::Plain(value))).collect()
}

/// The weight of each span, in millionths.
pub(super) fn weights(spans: &Spans<'_>, rows: &[u32]) -> Result<Column, EvalError> {
    let mut states = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut codes = Vec::new();
    DictionaryEncoder::new(spans.trace_states()?)?.fill(&mut states, rows, &mut codes);

    // Many trace states have the same weight.
    let mut weights = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut weight_of_state = Vec::new();
    for code in 0..=highest(&codes) {
        let state = if let LabelKey::Text(state) = states.key(code) { &**state } else { "" };
        let millionths = Weight::of_span(state, || None).millionths();
        weight_of_state.push(weights.key_code(LabelKey::Int(millionths.cast_signed())));
    }

    let value = |code| Some(TupleValue::Plain(weights.key(code).clone()));
    let values = (0..=highest(&weight_of_state)).map(value).collect();
    Ok(Column::of_codes(values, codes.iter().map(|code| weight_of_state[*code as usize]).collect()))
}

/// The distinct values, and the code of each row's first value. Large strings are unknown.
fn dictionary_encode(
    values: Values<'_>,
    rows: &[u32],
) -> Result<(Vec<Option<TupleValue>>, Vec<u32>), EvalError> {
    let mut dictionary = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut codes = Vec::new();
    DictionaryEncoder::new(values)?.fill(&mut dictionary, rows, &mut codes);

    let key = |code| match dictionary.key(code) {
        LabelKey::Text(text) if text.len() >= LARGE_VALUE_BYTES => None,
        key => Some(TupleValue::Plain(key.clone())),
    };
    Ok(((0..=highest(&codes)).map(key).collect(), codes))
}

fn highest(codes: &[u32]) -> u32 {
    codes.iter().copied().fold(NIL, u32::max)
}

/// The rows that have a list, a map or bytes, or the attribute more than once. A row's last entry holds.
fn odd_rows<'a>(values: &Values<'a>, keeps_lists: bool) -> Vec<OddRow<'a>> {
    let mut rows = Vec::new();
    for (position, vector) in values.vectors.iter().enumerate() {
        let ColumnVector::Sparse(items) = vector else { continue };
        let earlier_vectors = &values.vectors[..position];

        for items_of_row in items.chunk_by(|one, next| one.0 == next.0) {
            let (row, value) = items_of_row[0];
            let has_earlier = earlier_vectors.iter().any(|earlier| earlier.first(row as usize).is_some());

            if items_of_row.len() > 1 || has_earlier {
                rows.push(OddRow { row, list: None });
            } else if let Value::Nested(nested) = value {
                let list = match nested.value() {
                    AnyValue::Array(list) if keeps_lists && list.len() < LARGE_VALUE_BYTES => Some(list),
                    _ => None,
                };
                rows.push(OddRow { row, list });
            }
        }
    }
    rows
}
