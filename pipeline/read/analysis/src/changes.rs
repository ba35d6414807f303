//! What changed: errors, refusals, latency, traffic, queues, versions, silent services and stopped jobs, each once, at
//! its source. A change that does harm is an incident, and lasts until it is over or has become the norm.
//!
//! ```text
//! history ─► counts ─► survey: symptoms, by shifts, presence, jobs and queues ─► findings: those worth telling
//!                        ─► calls, culprits: samples of their traces ─► sources ─► incidents ─► wording ─► report
//! ```
//!
//! Does not own: why it changed (`explain`), telling anybody (the query-frontend).
//! Guarantee: it keeps no state, and reads only consumers' traces unless something has changed.

mod calls;
mod consumers;
mod counts;
mod culprits;
mod findings;
mod glance;
mod history;
mod incident;
mod incident_id;
mod jobs;
mod moves;
mod operations;
mod overview;
pub(crate) mod phrase;
pub(crate) mod presence;
mod question;
mod queues;
#[cfg(test)]
mod rates;
mod refusals;
mod renames;
mod report;
pub(crate) mod series;
pub(crate) mod shifts;
mod sources;
pub(crate) mod steps;
mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod wording;

use std::time::Duration;

use vivace_api::changes::{Change, IncidentState, Incidents, NOTHING_COMPARED, Overview};
use vivace_model::time_units::DAY;
use vivace_query::{QueryError, compute};

use self::findings::Findings;
pub use self::glance::glance;
pub use self::incident_id::IncidentId;
use self::overview::Shown;
use self::report::Report;
pub use self::shifts::pause_max;
use crate::Scope;
use crate::timeline::Axis;

/// An incident is looked for in the time around its start, and then in the time up to now.
const AROUND_START: Duration = Duration::from_mins(30);

/// The changes and the state of all services, or of one. It also has the incidents that are open at the end of the
/// range, and those that ended in the day before.
pub async fn changes(scope: Scope, service: Option<&str>) -> Result<Overview, QueryError> {
    let (shown, findings) =
        tokio::try_join!(Box::pin(Shown::of(&scope, service)), Box::pin(Findings::of(&scope, service, DAY)))?;
    compute(move || Ok(shown.overview(&Report { scope: &scope, findings: &findings, axis: shown.axis })))
        .await
}

/// The incidents that are open at the end of the range, and those that ended in it.
pub async fn incidents(scope: Scope) -> Result<Incidents, QueryError> {
    incidents_of(scope, None).await
}

/// The same for all services, or for one.
pub(crate) async fn incidents_of(scope: Scope, service: Option<&str>) -> Result<Incidents, QueryError> {
    let findings = Box::pin(Findings::of(&scope, service, 0)).await?;
    let axis = Axis::new(&scope.range, 0);
    if let Some(name) = scope.environment_name.as_ref().filter(|_| findings.survey.counts.spans.is_empty()) {
        scope.note_unsent(format!("{NOTHING_COMPARED}: no span has the environment {name:?}"));
    }

    compute(move || {
        let mut incidents = Report { scope: &scope, findings: &findings, axis }.changes();
        incidents.retain(|change| change.id.is_some());
        Ok(Incidents { timeline: axis.timeline(), incidents, message: None })
    })
    .await
}

/// The incident with an id, if its spans are still there. The range of the scope does not matter.
pub async fn incident(scope: Scope, id: &IncidentId) -> Result<Incidents, QueryError> {
    let now = scope.now();

    // The shortest steps are those at the end of a history, so it reaches no further than the incident.
    let mut length = 2 * AROUND_START;
    let mut ended_other = None;
    loop {
        let end = id.start.after(length).min(now);
        let all = Box::pin(incidents(scope.during(id.range_until(end)))).await?;
        let change = id.select(all.incidents);

        let is_alike = change.as_ref().is_some_and(|change| id.is_alike(change));
        let is_over = change.as_ref().is_some_and(|change| change.state != Some(IncidentState::Open));
        let incidents =
            Vec::from_iter(change.map(|change| Change { id: Some(id.as_str().to_owned()), ..change }));
        let found = Incidents { incidents, ..all };

        let is_last = end == now || length.as_nanos() > shifts::NORM_AFTER_MAX.into();
        if is_alike && (is_over || is_last) {
            return Ok(found);
        } else if is_last {
            return Ok(ended_other.unwrap_or(found));
        }

        // A stopped job shows only after some of its runs, so another incident stands in only if none follows.
        ended_other = ended_other.or(is_over.then_some(found));
        length *= 16;
    }
}
