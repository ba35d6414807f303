//! `span:selfTime` and `span:criticalTime`.
//! Does not own: their rules. They come from the outline that the trace view shows (vivace-trace).

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::Int64Type;
use vivace_model::conventions::CLIENT;
use vivace_model::conventions::spellings::{LISTENERS, is_named};
use vivace_model::schema::{PARENT_SPAN_ID, SPAN_ID};
use vivace_trace::outline::{BareSpan, OutlineTimes};
use vivace_trace::roles::{Field, Outcome, SpanTable, Statements, fingerprints, keys};
use vivace_trace::shared_ids::id_number;
use vivace_trace::span_tree::TreeSpan;
use vivace_traceql_syntax::ast::Intrinsic;

use super::span_columns::{SpanColumns, numbers, required};
use crate::EvalError;

/// Units of work to place a span in its outline.
const UNITS_PER_SPAN: usize = 64;

/// One of the two for each span.
pub(super) fn column(
    table: &SpanColumns<'_>,
    stated: &Statements<'_>,
    field: Intrinsic,
) -> Result<ArrayRef, EvalError> {
    let traces = table.traces()?;
    let ids = required(table.spans.ids(SPAN_ID)?, SPAN_ID)?;
    let parents = table.spans.ids(PARENT_SPAN_ID)?;
    let services = fingerprints(table, &[&[Field::Resource(keys::SERVICE)]])?;
    let names = fingerprints(table, &[&[Field::Name]])?;
    let listeners =
        table.first(&[Field::Name], |name| is_named(&name.to_text(), &LISTENERS).then_some(()))?;

    let mut times = vec![None; table.spans.rows()];
    for rows in (0..traces.runs.len()).map(|trace| traces.runs.rows_of(trace)) {
        table.spans.tick(rows.len() * UNITS_PER_SPAN)?;
        let outline = OutlineTimes::new(rows.clone().map(|row| TreeSpan {
            id: id_number(ids.value(row)),
            parent_id: parents.filter(|ids| ids.is_valid(row)).map_or(0, |ids| id_number(ids.value(row))),
            start: traces.start(row),
            end: traces.end(row),
            kind: table.kinds()[row],
            data: BareSpan {
                service: services[row] as u32,
                name: names[row] as u32,
                has_failed: stated.endings[row].outcome == Outcome::Failed,
                is_answered: table.kinds()[row] == CLIENT && stated.endings[row].has_code(),
                may_listen: listeners[row].is_some(),
                endpoint: stated.endpoints[row],
            },
        }));

        if field == Intrinsic::SelfTime {
            outline.write_self_times(&mut times[rows]);
        } else {
            outline.write_critical_times(&mut times[rows]);
        }
    }
    Ok(Arc::new(numbers::<Int64Type, _>(&times, |time| time.map(u64::cast_signed))))
}
