//! The curve of each change: the mean duration, a share of the requests, or their rate.

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::MINUTE;
use vivace_query::{GroupingId, Groups, Measures, QueryError};
use vivace_summaries::Scope;
use vivace_summaries::dependencies::text_of;
use vivace_summaries::roles::latency_flags;
use vivace_summaries::timeline::Axis;
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Pipeline};

use super::series::{Frame, Series, rounded};
use super::steps::Steps;

/// The number of curves that share a pass over the data.
const CURVES_PER_QUERY: usize = 16;

/// A value for each step of the range; none where it is unknown.
type Curve = Vec<Option<f64>>;

/// A curve for each kind of change of some spans.
pub(super) async fn curves(scope: &Scope, axis: Axis, wanted: &[(FieldExpr, ChangeKind)]) -> Vec<Curve> {
    let mut curves = Vec::new();
    let count_all = async {
        for some in wanted.chunks(CURVES_PER_QUERY) {
            curves.extend(count(scope, axis, some).await?);
        }
        Ok(())
    };
    scope.optional("some changes lack their curve", Box::pin(count_all)).await;

    curves.resize(wanted.len(), vec![None; axis.shown().len()]);
    curves
}

async fn count(
    scope: &Scope,
    shown: Axis,
    wanted: &[(FieldExpr, ChangeKind)],
) -> Result<Vec<Curve>, QueryError> {
    // Operations are counted by the minute. One step before the range tells that its first is not the first with data.
    let time = shown.times(&shown.shown());
    let step = shown.step.max(MINUTE);
    let axis = Axis::with_step(time.start.saturating_sub(step)..time.end, step);

    let by: Vec<_> = latency_flags().into_iter().chain([Intrinsic::Outcome.into()]).collect();
    let measures = Measures { sum: Some(Intrinsic::Duration.into()), ..Measures::COUNT };
    let mut aggregate = scope.aggregate_of(axis);
    aggregate.needs_rollups = true;

    let mut groupings = Vec::new();
    for (spans, kind) in wanted {
        groupings.push((aggregate.group(Pipeline::filter([spans.clone()]), &by, measures.clone()), *kind));
    }

    let own_scope = scope.clone();
    let read = move |groups: &Groups| {
        let curves = groupings.into_iter().map(|(grouping, kind)| {
            let (all, bad) = series_of(groups, grouping, kind);
            draw(&own_scope, shown, axis, kind, &all, &bad)
        });
        curves.collect()
    };
    scope.read(aggregate, read).await
}

/// The curve of a deploy, from the requests of its service in the steps of the axis.
pub(super) fn curve_of_deploy(scope: &Scope, axis: Axis, requests: &Series) -> Curve {
    draw(scope, axis, axis, ChangeKind::Version, requests, &Series::default())
}

/// The series have the steps of `counted`.
fn draw(scope: &Scope, shown: Axis, counted: Axis, kind: ChangeKind, all: &Series, bad: &Series) -> Curve {
    // What retention has left of older steps would look like an outage.
    let complete_since = scope.complete_time(&shown.times(&shown.shown())).since.0;

    let frame = Frame::new(scope, Steps::of(&[counted]), [all].into_iter());
    let value_at = |time: u64| {
        value(kind, frame.steps.step_of(time), all, bad, &frame).filter(|_| time >= complete_since)
    };
    shown.shown().map(|step| value_at(shown.time(step))).collect()
}

/// All spans of a grouping, and those with the outcome that the change is about.
fn series_of(groups: &Groups, grouping: GroupingId, kind: ChangeKind) -> (Series, Series) {
    let outcome = Attribute::from(Intrinsic::Outcome);
    let bad_outcome = if kind == ChangeKind::Refusals { Outcome::Refused } else { Outcome::Failed };

    let mut all = Series::default();
    let mut bad = Series::default();
    for group in groups.of(grouping) {
        all.add_requests(group);
        if text_of(group, &outcome) == Some(bad_outcome.name()) {
            bad.add_from(0, group);
        }
    }
    (all, bad)
}

fn value(kind: ChangeKind, step: usize, all: &Series, bad: &Series, frame: &Frame) -> Option<f64> {
    match kind {
        ChangeKind::Queue => None,
        ChangeKind::Slower | ChangeKind::Version => {
            all.timed().drawable(step, frame).map(|stats| (stats.sum / stats.count as f64).round())
        }
        ChangeKind::Errors | ChangeKind::Refusals => all
            .drawable(step, frame)
            .map(|stats| rounded(bad.count(step..step + 1) as f64 / stats.count as f64)),
        _ => all.rate(step, frame).map(rounded),
    }
}
