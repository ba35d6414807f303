//! Reserves memory for values that are taken out of events, links and lists.
//! The size of a batch does not tell how many there are: an event may have no bytes, and rows share a list.

use vivace_model::{NoScratch, reserve_scratch};

use super::Value;
use crate::EvalError;

/// A row group may have a value for each row. The reservation of its read covers that.
const UNRESERVED_VALUES_MAX: usize = 1 << 17;
/// A value with its row, and the numbers that select it.
const VALUE_BYTES: usize = size_of::<(u32, Value<'_>)>() + 3 * size_of::<u32>();

/// Fails unless the running step has memory for this many values at once.
#[inline]
pub(crate) fn reserve_values(count: usize) -> Result<(), EvalError> {
    if count <= UNRESERVED_VALUES_MAX {
        return Ok(());
    }

    reserve_scratch(count.saturating_mul(VALUE_BYTES)).map_err(|short| match short {
        NoScratch::Busy => EvalError::Busy,
        NoScratch::TooLarge => EvalError::TooLarge(format!(
            "the query has to look at {count} events, links or list values at once, more than memory allows: \
             leave these out of it, or raise VIVACE_MEMORY_LIMIT"
        )),
    })
}
