//! What changed: errors, latency, traffic, queues, versions and silent services, each once, at its source.
//!
//! ```text
//! survey: series by operation ─► shifts, presence, queues: symptoms ─► calls: a sample of traces ─► sources ─► report
//! ```
//!
//! Does not own: why it changed (`explain`). Guarantee: it reads only consumers' traces unless something has changed.

mod calls;
pub(crate) mod presence;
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
use vivace_query::{Group, Groups, QueryError, compute};
use vivace_traceql::ast::{Attribute, Field, Pipeline};

use self::calls::Calls;
use self::report::Report;
use self::survey::{Survey, Symptom};
use crate::Scope;
use crate::name::Name;
use crate::services::service_of;
use crate::timeline::{Axis, DAY, SECOND};

/// The worst so many symptoms are traced to their sources.
const SYMPTOMS_MAX: usize = 150;
/// Data that fills fewer steps is searched in shorter ones, down to [`STEP_MIN`].
const YOUNG_STEPS: usize = 30;
const STEP_MIN: u64 = 15 * SECOND;

/// The changes and the state of all services, or of one.
pub async fn changes(scope: Scope, service: Option<&str>) -> Result<Overview, QueryError> {
    let axis = series::axis(&scope, 0, true);
    let day_before =
        scope.optional("services without recent spans are missing", last_seen(&scope, axis, service));
    let (shown, last_seen) = tokio::join!(Box::pin(Survey::of(&scope, axis, service)), day_before);
    let (shown, mut closer) = (shown?, None::<Survey>);
    while let Some((scope, axis)) = zoomed(&scope, closer.as_ref().unwrap_or(&shown)) {
        closer = Some(Box::pin(Survey::of(&scope, axis, service)).await?);
    }
    let backlogs = Box::pin(queues::backlogs(&scope, closer.as_ref().unwrap_or(&shown)));
    let mut symptoms = scope.optional("waits in queues are not compared", backlogs).await.unwrap_or_default();
    let search = move || {
        symptoms.extend(closer.as_ref().unwrap_or(&shown).symptoms());
        Ok((worst_first(symptoms), shown, closer))
    };
    let (mut symptoms, shown, closer) = compute(search).await?;
    if symptoms.len() > SYMPTOMS_MAX {
        symptoms.truncate(SYMPTOMS_MAX);
        scope.note_truncated();
    }
    let calls = scope.optional("changes are not traced to their source", Calls::of(&scope, &symptoms)).await;
    compute(move || {
        let (searched, calls) = (closer.as_ref().unwrap_or(&shown), &calls.unwrap_or_default());
        let report = Report { scope: &scope, shown: &shown, searched, symptoms: &symptoms, calls };
        Ok(report.overview(last_seen.unwrap_or_default()))
    })
    .await
}

/// The time since the first data in shorter steps, if the data is young.
fn zoomed(scope: &Scope, Survey { frame, .. }: &Survey) -> Option<(Scope, Axis)> {
    let range = UnixNanos(frame.axis.time(frame.active.start))..scope.range.end;
    let axis = Axis::new(&range, STEP_MIN);
    let is_young =
        frame.active.start > frame.axis.earlier && frame.axis.len() - frame.active.start < YOUNG_STEPS;
    (is_young && axis.step < frame.axis.step).then(|| (scope.during(range), axis))
}

fn worst_first(mut symptoms: Vec<Symptom>) -> Vec<Symptom> {
    symptoms.sort_by(|Symptom { shift: a, .. }, Symptom { shift: b, .. }| {
        (a.is_over, a.kind).cmp(&(b.is_over, b.kind)).then(b.excess.total_cmp(&a.excess))
    });
    symptoms
}

/// When each service last had spans in the part of the last day that lies before the steps.
async fn last_seen(scope: &Scope, axis: Axis, only: Option<&str>) -> Result<BTreeMap<Name, u64>, QueryError> {
    let start = scope.range.end.0.saturating_sub(DAY.min(scope.nanos_max()));
    let day = Axis::new(&(UnixNanos(start)..scope.range.end), 0);
    // Whole steps need no spans beside the rollups. Most masks rule rollups out.
    let range = day.time(1)..axis.time(0).div_ceil(day.step).saturating_mul(day.step).min(scope.range.end.0);
    if range.is_empty() || scope.caller.is_masked() {
        return Ok(BTreeMap::new());
    }
    let mut aggregate = scope.during(UnixNanos(range.start)..UnixNanos(range.end)).aggregate();
    aggregate.grid = Some(day.grid());
    let service = Attribute::service();
    let all = aggregate.count(Pipeline::filter(only.map(|it| service.equals(it))), &[service]);
    let seen = move |group: Group<'_>| {
        let (last, _) = group.intervals.last()?;
        Some((service_of(group), day.time(*last as usize + 1).min(axis.time(0))))
    };
    let answer = scope.engine.aggregate(&scope.caller.without_remote(), aggregate).await?;
    scope.read_answer(answer, move |groups: &Groups| groups.of(all).filter_map(seen).collect()).await
}
