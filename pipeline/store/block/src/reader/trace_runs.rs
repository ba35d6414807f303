//! Finds the traces of some rows in their column of trace ids.

use arrow::array::{Array, AsArray};
use vivace_model::scan::TraceRuns;
use vivace_parquet::{Column, Decoded};

/// The traces and their rows. Dictionary-encoded ids are not expanded.
pub(super) fn trace_runs(column: &Column) -> Decoded<TraceRuns> {
    let runs = match column {
        Column::Array(array) => TraceRuns::new(ids(array)?),
        Column::Encoded(encoded) => {
            let ids = ids(encoded.values())?;
            let runs = encoded.numbers().chunk_by(|a, b| a == b);
            TraceRuns::of_runs(runs.map(|run| (&ids[run[0] as usize], run.len())))
        }
    };
    if !runs.ids().is_sorted() || runs.rows() != column.rows() {
        return Err("its rows are not sorted by trace id".into());
    }
    Ok(runs)
}

/// The values of a column of ids without nulls.
pub(super) fn ids<const N: usize>(array: &dyn Array) -> Decoded<&[[u8; N]]> {
    let ids = array.as_fixed_size_binary_opt();
    let ids = ids.filter(|ids| ids.null_count() == 0 && usize::try_from(ids.value_length()) == Ok(N));
    Ok(ids.ok_or("ids are of another type")?.value_data().as_chunks().0)
}
