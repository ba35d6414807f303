//! `span:selfTime` and `span:criticalTime`.
//! Does not own: their rules. They come from the outline that the trace view shows (vivace-trace).

use vivace_model::schema;
use vivace_trace::outline::{Outline, OutlineBuilder, WaitRows};
use vivace_trace::shared_ids::id_number;
use vivace_trace::span_tree::TreeSpan;

use super::{Spans, Value, Values};
use crate::ast::{Attribute, Intrinsic};
use crate::{EvalError, Lists};

impl<'a> Spans<'a> {
    /// One of the two for each span. Of the copies of a span only one has a value, so that sums are right.
    pub(super) fn outline_times(&self, intrinsic: Intrinsic) -> Result<Values<'a>, EvalError> {
        let (Some(runs), Some(starts), Some(durations), Some(kinds), Some(statuses)) = (
            self.runs,
            self.starts()?,
            self.ints(schema::DURATION_NANOS)?,
            self.smalls(schema::KIND)?,
            self.smalls(schema::STATUS_CODE)?,
        ) else {
            return Ok(Values::none());
        };
        let of = |attribute: Attribute| self.with_lists(Lists::Whole).values(&attribute);
        let (ids, parents) = (of(Intrinsic::SpanId.into())?, of(Intrinsic::ParentId.into())?);
        let (names, services) = (of(Intrinsic::Name.into())?, of(Attribute::service())?);
        let mut values = Vec::with_capacity(self.rows());
        for rows in (0..runs.len()).map(|trace| runs.rows_of(trace)) {
            self.check()?;
            let mut spans = OutlineBuilder::default();
            for row in rows.clone() {
                let start = starts.value(row).cast_unsigned();
                let end = start.saturating_add(durations.value(row).max(0).cast_unsigned());
                let (id, parent_id) = (number(ids.first(row)), number(parents.first(row)));
                let kind = u8::try_from(kinds.value(row)).unwrap_or(0);
                let span = TreeSpan { id, parent_id, start, end, kind, data: () };
                spans.add_bare(span, text(services.first(row)), text(names.first(row)), statuses.value(row));
            }
            let (outline, first) = (Outline::new(spans, usize::MAX, WaitRows::Included), values.len());
            values.extend(times(&outline, intrinsic).into_iter().enumerate().filter_map(|(row, time)| {
                Some((
                    (rows.start + outline.sources(row).next()?) as u32,
                    Value::Duration(time.cast_signed()),
                ))
            }));
            values[first..].sort_unstable_by_key(|(row, _)| *row);
        }
        Ok(Values::sparse(values))
    }
}

/// Nanoseconds for each row of the outline.
fn times(outline: &Outline, intrinsic: Intrinsic) -> Vec<u64> {
    let rows = outline.tree.spans().len();
    if intrinsic == Intrinsic::SelfTime {
        return (0..rows).map(|row| outline.tree.self_time(row)).collect();
    }
    let mut times = vec![0; rows];
    outline
        .critical_path
        .iter()
        .for_each(|section| times[section.row as usize] += section.end - section.start);
    times
}

fn number(value: Option<Value<'_>>) -> u64 {
    if let Some(Value::Id(id)) = value { id_number(id) } else { 0 }
}

const fn text(value: Option<Value<'_>>) -> &str {
    if let Some(Value::Text(text)) = value { text } else { "" }
}
