//! Counts long spans when they end, as the detector and alert rules need it. Rollups go by the start of a span, and
//! have the end of a long one as a dimension. So one pass counts the short spans of the time. Another one groups the
//! long spans of the days before by their end, which then gives each group its interval.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_model::span_time::LONG_SPAN_NANOS;
use vivace_model::time_units::{DAY, HOUR, MINUTE};
use vivace_traceql_evaluation::{Grid, LabelKey};
use vivace_traceql_syntax::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Literal};

use super::{Aggregate, Groups};
use crate::query_result::Reply;
use crate::{Caller, Engine};

/// The condition that a span is long, and ends in some whole minutes.
pub fn ends_within(time: &Range<u64>) -> FieldExpr {
    let minute = |nanos: u64| Literal::Int((nanos / MINUTE).cast_signed());
    FieldExpr::all([
        Intrinsic::EndMinute.op(BinaryOp::GreaterOrEqual, minute(time.start)),
        Intrinsic::EndMinute.op(BinaryOp::Less, minute(time.end)),
    ])
}

/// The spans that count in some whole minutes, among those that start before their end. It takes a scan.
pub fn counts_within(time: &Range<u64>) -> FieldExpr {
    let starts_within =
        Intrinsic::StartTime.op(BinaryOp::GreaterOrEqual, Literal::Int(time.start.cast_signed()));
    FieldExpr::any([ends_within(time), FieldExpr::all([is_short(), starts_within])])
}

fn is_short() -> FieldExpr {
    FieldExpr::Not(Box::new(Intrinsic::EndMinute.is_present()))
}

impl Engine {
    /// The time and the steps of the aggregate must be whole minutes.
    pub(super) fn groups_by_end<'a>(&'a self, caller: &'a Caller, aggregate: Aggregate) -> Reply<'a, Groups> {
        Box::pin(async move {
            let time = aggregate.time();
            let grid = aggregate.grid.unwrap_or(Grid::instant(time.start, time.end));

            // By the hour, a week has a sixtieth of the groups. Only its last hour may end early.
            let is_hourly = grid.start.is_multiple_of(HOUR) && grid.step.is_multiple_of(HOUR);
            let (end, unit) =
                if is_hourly { (Intrinsic::EndHour, HOUR) } else { (Intrinsic::EndMinute, MINUTE) };

            let first_start = time.start.saturating_sub(LONG_SPAN_NANOS.end) / DAY * DAY;
            let mut long = aggregate.during(first_start..time.end, None);
            long.ends_since = UnixNanos(time.start);
            for grouping in &mut long.groupings {
                grouping.spans = grouping.spans.clone().and(ends_within(&(time.start..time.end)));
                grouping.by.push(end.into());
            }

            let mut short = aggregate;
            for grouping in &mut short.groupings {
                grouping.spans = grouping.spans.clone().and(is_short());
            }

            let mut answer = self.groups_of(caller, short).await?;
            let long = answer.absorb(self.groups_of(&caller.without_remote(), long).await?);
            answer.value.add_long_spans(long, |end| match end {
                LabelKey::Int(end) => grid.interval(end.cast_unsigned().saturating_mul(unit)),
                _ => None,
            });
            Ok(answer)
        })
    }
}
