//! What changed: errors, latency, traffic, queues, versions and silent services, each once, at its source.
//!
//! ```text
//! survey: series by operation ─► shifts, presence, queues: symptoms ─► calls: a sample of traces ─► sources
//!                                                                           ─► incidents ─► wording ─► report
//! ```
//!
//! Does not own: why it changed (`explain`). Guarantee: it reads only consumers' traces unless something has changed.

mod calls;
mod incident;
mod operations;
pub(crate) mod phrase;
pub(crate) mod presence;
mod question;
mod queues;
mod report;
pub(crate) mod series;
pub(crate) mod shifts;
mod sources;
mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod wording;

use std::collections::BTreeMap;

use vivace_api::changes::Overview;
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, SECOND};
use vivace_query::{Group, Groups, QueryError, compute};
use vivace_traceql::ast::{Attribute, Field, Pipeline};

use self::calls::Calls;
use self::report::{NOT_ALL_LISTED, Report};
use self::survey::{Survey, Symptom};
use crate::Scope;
use crate::name::Name;
use crate::services::service_of;
use crate::timeline::Axis;

/// The worst so many symptoms are traced to their sources.
const SYMPTOMS_MAX: usize = 150;
/// Data that fills fewer steps is searched in shorter ones, down to [`STEP_MIN`].
const YOUNG_DATA_STEPS: usize = 30;
const STEP_MIN: u64 = 15 * SECOND;

/// The changes and the state of all services, or of one.
pub async fn changes(scope: Scope, service: Option<&str>) -> Result<Overview, QueryError> {
    let step_min = 0;
    let has_rollups = true;
    let axis = series::axis(&scope, step_min, has_rollups);
    let day_before =
        scope.optional("services without recent spans are missing", last_seen(&scope, axis, service));
    let (shown, last_seen) = tokio::join!(Box::pin(Survey::of(&scope, axis, service)), day_before);
    let shown = shown?;

    // Curves have the steps of the range. Young data is searched in the finer steps of a survey of its own.
    let mut finer: Option<Survey> = None;
    while let Some((scope, axis)) = finer_steps(&scope, finer.as_ref().unwrap_or(&shown)) {
        finer = Some(Box::pin(Survey::of(&scope, axis, service)).await?);
    }

    let backlogs = Box::pin(queues::backlogs(&scope, finer.as_ref().unwrap_or(&shown)));
    let mut symptoms = scope.optional("waits in queues are not compared", backlogs).await.unwrap_or_default();
    let search = move || {
        symptoms.extend(finer.as_ref().unwrap_or(&shown).symptoms());
        sort_worst_first(&mut symptoms);
        Ok((symptoms, shown, finer))
    };
    let (mut symptoms, shown, finer) = compute(search).await?;
    if symptoms.len() > SYMPTOMS_MAX {
        symptoms.truncate(SYMPTOMS_MAX);
        scope.note_omission(NOT_ALL_LISTED, format!("over {SYMPTOMS_MAX} operations have changed"));
    }

    let calls = scope.optional("changes are not traced to their source", Calls::of(&scope, &symptoms)).await;
    compute(move || {
        let report = Report {
            scope: &scope,
            shown: &shown,
            searched: finer.as_ref().unwrap_or(&shown),
            symptoms: &symptoms,
            calls: &calls.unwrap_or_default(),
        };
        Ok(report.overview(last_seen.unwrap_or_default()))
    })
    .await
}

/// The time since the first data in shorter steps, if the data is young.
fn finer_steps(scope: &Scope, survey: &Survey) -> Option<(Scope, Axis)> {
    let frame = &survey.frame;
    let first_step = frame.active.start;
    let is_young = first_step > frame.axis.earlier && frame.axis.len() - first_step < YOUNG_DATA_STEPS;

    let range = UnixNanos(frame.axis.time(first_step))..scope.range.end;
    let axis = Axis::new(&range, STEP_MIN);
    (is_young && axis.step < frame.axis.step).then(|| (scope.during(range), axis))
}

/// Those that go on come first, then the worse kinds, then the larger ones.
fn sort_worst_first(symptoms: &mut [Symptom]) {
    symptoms.sort_by(|Symptom { shift: left, .. }, Symptom { shift: right, .. }| {
        left.is_over
            .cmp(&right.is_over)
            .then(left.kind.cmp(&right.kind))
            .then(right.excess.total_cmp(&left.excess))
    });
}

/// When each service last had spans in the part of the last day that lies before the steps.
async fn last_seen(scope: &Scope, axis: Axis, only: Option<&str>) -> Result<BTreeMap<Name, u64>, QueryError> {
    let day_start = scope.range.end.0.saturating_sub(DAY.min(scope.nanos_max()));
    let day = Axis::new(&(UnixNanos(day_start)..scope.range.end), 0);
    let steps_start = axis.time(0);

    // Whole steps need no spans beside the rollups. Most masks rule rollups out.
    let start = day.time(1);
    let end = steps_start.div_ceil(day.step).saturating_mul(day.step).min(scope.range.end.0);
    if start >= end || scope.caller.is_masked() {
        return Ok(BTreeMap::new());
    }

    let mut aggregate = scope.during(UnixNanos(start)..UnixNanos(end)).aggregate();
    aggregate.grid = Some(day.grid());
    let service = Attribute::service();
    let by_service = aggregate.count(Pipeline::filter(only.map(|name| service.equals(name))), &[service]);
    let answer = scope.engine.aggregate(&scope.caller.without_remote(), aggregate).await?;

    let last_seen_of = move |group: Group<'_>| {
        let (last_step, _) = group.intervals.last()?;
        let end_of_step = day.time(*last_step as usize + 1);
        Some((service_of(group), end_of_step.min(steps_start)))
    };
    scope
        .read_answer(answer, move |groups: &Groups| groups.of(by_service).filter_map(last_seen_of).collect())
        .await
}
