//! Reads all attributes of an overflow list.

use arrow::array::ListArray;
use vivace_traceql_evaluation::{EvalError, Items, Value};

/// Calls `take` for each attribute of the rows, with the row, the key and the whole value. Large and empty values are
/// left out.
pub(crate) fn each<'a>(
    list: &'a ListArray,
    rows: &[u32],
    mut take: impl FnMut(u32, &'a str, Value<'a>),
) -> Result<(), EvalError> {
    let Some(items) = Items::without_large(list)? else { return Ok(()) };
    for row in rows {
        items.each_of(*row as usize, |key, value| take(*row, key, value))?;
    }
    Ok(())
}
