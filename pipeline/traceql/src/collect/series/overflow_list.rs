//! Reads all attributes of an overflow list.

use arrow::array::ListArray;

use crate::spans::Items;
use crate::{EvalError, Value};

/// Calls `take` for each attribute of the rows, with the position of the row in `rows`, the key and the whole value.
/// Large and empty values are left out.
pub(crate) fn each<'a>(
    list: &'a ListArray,
    rows: &[u32],
    mut take: impl FnMut(usize, &'a str, Value<'a>),
) -> Result<(), EvalError> {
    let Some(items) = Items::without_large(list)? else { return Ok(()) };
    for (at, row) in rows.iter().enumerate() {
        items.each_of(*row as usize, |key, value| take(at, key, value))?;
    }
    Ok(())
}
