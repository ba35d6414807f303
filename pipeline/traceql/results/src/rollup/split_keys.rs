//! Finds the *split keys* of each span: the resource attributes in which the spans of its instance and trace differ, as
//! a sidecar and its application may. A mask on such a key hides spans that have decided the span's counted role.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use arrow::array::{ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray};
use arrow::datatypes::{Field, Schema};
use hashbrown::HashMap;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::AttributeScope;
use vivace_traceql_evaluation::{EvalError, RollupNeeds, Spans, instances};
use vivace_traceql_syntax::ast::Attribute;

use super::fingerprints::fingerprints;

/// The batch with a column for [`RollupNeeds::split_keys`], which compares these attributes of the resource.
///
/// # Errors
/// [`EvalError::Batch`] for a batch of another form.
pub fn with_split_keys(
    batch: &RecordBatch,
    runs: &TraceRuns,
    resource: &[Attribute],
) -> Result<RecordBatch, EvalError> {
    let column = split_keys(&Spans::new(batch, runs), runs, resource)?;
    let name = AttributeScope::Resource.column(RollupNeeds::split_keys().answer_key());

    // It comes first, so that it wins over an attribute that was sent with its name.
    let mut fields = batch.schema_ref().fields().to_vec();
    fields.insert(0, Arc::new(Field::new(name, column.data_type().clone(), true)));
    let mut columns = batch.columns().to_vec();
    columns.insert(0, column);

    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
        .map_err(|error| EvalError::Batch(error.to_string()))
}

/// Whether a value of that column has a key.
pub(super) fn has_key(split_keys: &str, key: &str) -> bool {
    !split_keys.is_empty() && split_keys.contains(&quoted(key))
}

fn quoted(key: &str) -> String {
    format!("\"{key}\"")
}

fn split_keys(spans: &Spans<'_>, runs: &TraceRuns, resource: &[Attribute]) -> Result<ArrayRef, EvalError> {
    let first_rows = first_rows(&instances(spans)?, runs);
    let mut texts = vec![String::new()];
    // For the first row of each instance, the position of its text.
    let mut codes = vec![0_i32; first_rows.len()];

    // Without sidecars, one pass shows that no attribute differs.
    if !split_instances(&fingerprints(spans, &[], resource)?, &first_rows).is_empty() {
        for attribute in resource {
            let values = fingerprints(spans, &[], std::slice::from_ref(attribute))?;

            let mut extended_codes = BTreeMap::new();
            for first_row in split_instances(&values, &first_rows) {
                let code = codes[first_row];
                codes[first_row] = *extended_codes.entry(code).or_insert_with(|| {
                    texts.push(format!("{}{}", texts[code as usize], quoted(attribute.answer_key())));
                    texts.len() as i32 - 1
                });
            }
        }
    }

    let keys = Int32Array::from_iter_values(first_rows.iter().map(|first_row| codes[*first_row]));
    Ok(Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(texts)))))
}

/// For each row, the first one of its trace that is in the same instance.
fn first_rows(instances: &[u64], runs: &TraceRuns) -> Vec<usize> {
    let mut by_instance: HashMap<u64, usize, RandomState> = HashMap::default();
    let mut first_rows = Vec::with_capacity(instances.len());

    for rows in (0..runs.len()).map(|trace| runs.rows_of(trace)) {
        for row in rows.clone() {
            let first_row = by_instance.entry(instances[row]).or_insert(row);
            if *first_row < rows.start {
                *first_row = row;
            }
            first_rows.push(*first_row);
        }
    }
    first_rows
}

/// The first rows of the instances that have several values, each once.
fn split_instances(values: &[u64], first_rows: &[usize]) -> Vec<usize> {
    let differing = first_rows.iter().zip(values).filter(|(first_row, value)| values[**first_row] != **value);

    let mut split: Vec<usize> = differing.map(|(first_row, _)| *first_row).collect();
    split.sort_unstable();
    split.dedup();
    split
}
