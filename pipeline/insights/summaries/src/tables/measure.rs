//! The columns that measure a group: their values, and the TraceQL that computes each.

use std::time::Duration;

use vivace_api::table::{Column, ColumnKind};
use vivace_query::Stats;
use vivace_trace::roles::Outcome;
use vivace_traceql_results::quantile;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, MetricsExpr, MetricsFunction, Pipeline,
};

use super::cells::column;
use super::request::TableRequest;
use crate::by::By;
use crate::outcome::has_outcome;

/// A sketch changes a duration by at most this share.
const SKETCH_ERROR: f64 = 1.0 / 64.0;

#[derive(Clone, Copy)]
pub(super) enum Measure<'a> {
    Count,
    Errors,
    ErrorRate,
    Mean,
    Percentile(u8),
    Max,
    TotalTime,
    /// The share of the spans that have met a target.
    Good(Duration),
    /// The sum of the chosen column with this index.
    Sum(usize, &'a By),
}

/// What was counted of a group.
#[derive(Default)]
pub(super) struct Totals {
    /// Their count, sketch and sum; their maximum if the table has it.
    pub(super) durations: Stats,
    pub(super) errors: u64,
    pub(super) missed_target: u64,
    /// For each chosen column; none if no span has a number in it.
    pub(super) sums: Vec<Option<f64>>,
}

impl<'a> Measure<'a> {
    /// The measures of a table, from left to right.
    pub(super) fn all(request: &'a TableRequest) -> Vec<Self> {
        let mut measures = vec![Self::Count, Self::Errors, Self::ErrorRate];
        measures.extend(request.has_measure("mean").then_some(Self::Mean));
        measures.push(Self::Percentile(50));
        measures.extend(request.has_measure("p90").then_some(Self::Percentile(90)));
        measures.extend([95, 99].map(Self::Percentile));
        measures.extend(request.has_measure("max").then_some(Self::Max));
        measures.push(Self::TotalTime);
        measures.extend(request.target.map(Self::Good));
        measures.extend(request.columns.iter().enumerate().map(|(index, column)| Self::Sum(index, column)));
        measures
    }

    pub(super) fn column(self) -> Column {
        match self {
            Self::Count => column("count", ColumnKind::Number),
            Self::Errors => column("errors", ColumnKind::Number),
            Self::ErrorRate => column("errorRate", ColumnKind::Share),
            Self::Percentile(percent) => column(&format!("p{percent}"), ColumnKind::Duration),
            Self::Mean => column("mean", ColumnKind::Duration),
            Self::Max => column("max", ColumnKind::Duration),
            Self::TotalTime => column("total", ColumnKind::Duration),
            Self::Good(_) => column("good", ColumnKind::Share),
            Self::Sum(_, summed) => {
                let kind = if summed.attributes[0].is_duration() {
                    ColumnKind::Duration
                } else {
                    ColumnKind::Number
                };
                column(&format!("sum({})", summed.name), kind)
            }
        }
    }

    pub(super) fn of(self, totals: &Totals) -> Option<f64> {
        let count = totals.durations.count as f64;
        // Estimates are rounded one by one, so a part may exceed the whole.
        let share = |spans: u64| (spans as f64 / count).min(1.0);

        Some(match self {
            Self::Count => count,
            Self::Errors => totals.errors as f64,
            Self::ErrorRate => share(totals.errors),
            Self::Percentile(percent) => totals.percentile(percent).round(),
            Self::Mean => totals.mean().round(),
            Self::Max => totals.durations.max?.round(),
            Self::TotalTime => totals.durations.sum.round(),
            Self::Good(_) => 1.0 - share(totals.missed_target),
            Self::Sum(index, _) => (*totals.sums.get(index)?)?,
        })
    }

    /// Its series for some spans.
    pub(super) fn series(self, spans: &Pipeline, by: &[Attribute]) -> MetricsExpr {
        let of_all = |function| MetricsExpr::Pipeline { spans: spans.clone(), function, by: by.to_vec() };
        let count_of = |condition| Self::Count.series(&spans.clone().and(condition), by);
        let share_of = |condition| MetricsExpr::Binary {
            op: BinaryOp::Divide,
            left: Box::new(count_of(condition)),
            right: Box::new(of_all(MetricsFunction::CountOverTime)),
        };

        let duration = Intrinsic::Duration.into();
        match self {
            Self::Count => of_all(MetricsFunction::CountOverTime),
            Self::Errors => count_of(has_outcome(Outcome::Failed)),
            Self::ErrorRate => share_of(has_outcome(Outcome::Failed)),
            Self::Percentile(percent) => {
                of_all(MetricsFunction::QuantileOverTime(duration, vec![f64::from(percent) / 100.0]))
            }
            Self::Mean => of_all(MetricsFunction::AvgOverTime(duration)),
            Self::Max => of_all(MetricsFunction::MaxOverTime(duration)),
            Self::TotalTime => of_all(MetricsFunction::SumOverTime(duration)),
            Self::Good(target) => share_of(FieldExpr::Not(Box::new(misses_target(target)))),
            Self::Sum(_, summed) => of_all(MetricsFunction::SumOverTime(summed.attributes[0].clone())),
        }
    }
}

impl Totals {
    pub(super) fn mean(&self) -> f64 {
        self.durations.sum / self.durations.count as f64
    }

    fn percentile(&self, percent: u8) -> f64 {
        let mut sketch = self.durations.sketch().map(|(nanos, count)| (nanos as f64, count));
        let rounded = quantile(f64::from(percent) / 100.0, sketch.clone());

        // If all durations are rounded alike, their mean is closer. For a single span, it is exact.
        let are_alike = sketch.nth(1).is_none() && (self.mean() - rounded).abs() <= SKETCH_ERROR * rounded;
        let closest = if are_alike { self.mean() } else { rounded };

        // A sketch also rounds up, but no percentile may exceed the maximum beside it.
        self.durations.max.map_or(closest, |max| closest.min(max))
    }
}

/// It is a condition, because the rounding of a sketch would move spans across the target.
pub(super) fn misses_target(target: Duration) -> FieldExpr {
    let nanos = i64::try_from(target.as_nanos()).unwrap_or(i64::MAX);
    FieldExpr::any([
        Intrinsic::Duration.op(BinaryOp::Greater, Literal::Duration(nanos)),
        has_outcome(Outcome::Failed),
    ])
}
