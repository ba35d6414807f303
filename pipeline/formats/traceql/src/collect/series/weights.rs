//! Reads how many spans each span of a batch stands for.
//! Does not own: the rule ([`Weight::of_span`]).

use vivace_model::Weight;
use vivace_model::schema::TRACE_STATE;

use crate::ast::Attribute;
use crate::{Batch, ColumnVector, EvalError, Lists, Spans, Value};

/// The weight of each row. `ratios` are the attributes that may have the sampling ratio.
pub(super) fn of_batch(batch: &Batch<'_>, ratios: &[Attribute]) -> Result<Vec<Weight>, EvalError> {
    let states = Spans::without_traces(batch.columns()).texts(TRACE_STATE)?.map(ColumnVector::Text);
    let ratios = ratios.iter().map(|ratio| batch.values(ratio, Lists::Whole));
    let ratios = ratios.collect::<Result<Vec<_>, _>>()?;
    // The spans of a trace follow each other, and mostly have the same state: it is parsed once for them.
    let (mut last, mut weight) = (("", None), Weight::ONE);
    let of_row = |row: usize| {
        let state = match states.as_ref().and_then(|states| states.first(row)) {
            Some(Value::Text(state)) => state,
            _ => "",
        };
        let ratio = match ratios.iter().find_map(|values| values.first(row)) {
            Some(Value::Float(number)) => Some(number),
            Some(Value::Int(number)) => Some(number as f64),
            _ => None,
        };
        if state.is_empty() && ratio.is_none() {
            return Weight::ONE;
        }
        if last != (state, ratio) {
            (last, weight) = ((state, ratio), Weight::of_span(state, || ratio));
        }
        weight
    };
    Ok((0..batch.rows()).map(of_row).collect())
}
