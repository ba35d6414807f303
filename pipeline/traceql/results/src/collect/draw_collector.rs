//! Collects the traces from which a sample is taken.
//! Does not own: which of too many stay (`draw`).

use arrow::datatypes::{Int32Type, Int64Type};
use vivace_model::schema::{DURATION_NANOS, STATUS_CODE, TRACE_ID};
use vivace_proto::internal::{DrawnTrace, DrawnTraces};
use vivace_traceql_evaluation::{EvalError, Lists, Value};
use vivace_traceql_syntax::ast::{Intrinsic, Status};

use super::batch::{Batch, missing, numbers};
use crate::draw::thin;

/// Traces that a job returns, at most. They fit into one message.
const TRACES_MAX: usize = 8192;
/// Traces that a job holds between two batches, at most.
const HELD_MAX: usize = 8 * TRACES_MAX;

#[derive(Debug, Default)]
pub(super) struct DrawCollector {
    traces: Vec<DrawnTrace>,
}

impl DrawCollector {
    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        let (runs, starts) = (batch.filter_runs().ok_or_else(|| missing(TRACE_ID))?, batch.starts()?);
        let durations = numbers::<Int64Type>(batch.columns(), DURATION_NANOS)?;
        let statuses = numbers::<Int32Type>(batch.columns(), STATUS_CODE)?;
        let names = batch.values(&Intrinsic::Name.into(), Lists::Whole)?;
        let mut first = 0;
        while first < batch.rows() {
            let trace = runs.trace_of(batch.filter_row(first) as usize);
            let (id, all) = (u128::from_be_bytes(runs.ids()[trace]), runs.rows_of(trace));
            let end = (first..batch.rows()).find(|row| batch.filter_row(*row) as usize >= all.end);
            let rows = first..end.unwrap_or(batch.rows());
            let longest = rows.clone().max_by_key(|row| durations[*row]).unwrap_or(first);
            first = rows.end;
            self.traces.push(DrawnTrace {
                id_high: (id >> 64) as u64,
                id_low: id as u64,
                weight: 1.0,
                spans: all.len() as u32,
                matches: rows.len() as u32,
                failed: statuses[rows].contains(&(Status::Error as i32)),
                start: starts[longest].cast_unsigned(),
                duration: durations[longest].max(0).cast_unsigned(),
                operation: match names.first(longest) {
                    Some(Value::Text(name)) => xxhash_rust::xxh3::xxh3_64(name.as_bytes()) as u32,
                    _ => 0,
                },
            });
        }
        if self.traces.len() > HELD_MAX {
            thin(&mut self.traces, TRACES_MAX, |_| 1);
        }
        Ok(())
    }

    pub(super) const fn bytes(&self) -> usize {
        self.traces.capacity() * size_of::<DrawnTrace>()
    }

    pub(super) fn finish(mut self) -> DrawnTraces {
        thin(&mut self.traces, TRACES_MAX, |_| 1);
        DrawnTraces { traces: self.traces }
    }
}
