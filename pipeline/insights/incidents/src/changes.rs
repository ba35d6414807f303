//! Change detection: feeds the rollups to `vivace-detector`, and makes the API's changes of its incidents.
//! `overview` joins them with each service's numbers, which is the table of the start page.
//!
//! ```text
//! totals ─► survey ─► points ─► reader: advances checkpoints ─┬─► watch ─► records ─┬─► findings ─► report ─► overview
//!                                                             └─► replay ───────────┘
//! ```
//!
//! `messages` makes the points of queues, and `details` adds the version and the pod to an incident.
//! Does not own: the method (vivace-detector), why it changed (vivace-explain), storing and sending (`watcher`).

mod concern;
pub(crate) mod counting;
mod curves;
mod details;
mod error_counts;
mod error_groups;
pub mod findings;
mod ignored_kinds;
mod ignores;
mod incident_id;
mod lateness;
mod messages;
mod new_errors;
mod overview;
mod points;
pub(crate) mod presence;
pub(crate) mod question;
mod reader;
mod replay;
pub mod report;
pub(crate) mod series;
pub(crate) mod steps;
mod survey;
mod totals;
mod upgrade;
mod versions;
mod watch;
pub mod wording;

use vivace_api::changes::{Incidents, Overview};
use vivace_model::UnixNanos;
use vivace_query::QueryError;
use vivace_summaries::Scope;

use self::counting::nanos_of;
pub use self::details::resource_attributes;
pub use self::error_groups::{ErrorsRequest, error_groups};
pub use self::findings::FilledGap;
use self::findings::{Findings, Replaying};
pub use self::ignores::error_levels;
pub use self::incident_id::IncidentId;
pub use self::report::change_of;
pub use self::watch::{Progress, Round, Watch};
pub use crate::records::{Recorded, Records, Stall, StallCause, Watched};

/// The changes and the state of all services, or of one. It also has the incidents that are open at the end of the
/// range, and those that ended in the day before.
pub async fn changes(scope: Scope, service: Option<&str>) -> Result<Overview, QueryError> {
    Box::pin(overview::overview(scope, service)).await
}

/// The incidents that are open at the end of the range, and those that ended in it.
pub async fn incidents(scope: Scope) -> Result<Incidents, QueryError> {
    let found = Box::pin(findings::findings_in(&scope, None, 0, Replaying::All)).await?;
    if found.incidents.is_empty() {
        Box::pin(findings::check_environment(&scope)).await;
        Box::pin(concern::check_attributes(&scope)).await;
    }
    Box::pin(report::listed(&scope, found)).await
}

/// The incident with an id, if it is recorded or its spans are still there. The range of the scope does not matter.
pub async fn incident(scope: Scope, id: &IncidentId) -> Result<Incidents, QueryError> {
    if let Some(stall) = findings::find_stall(&scope, id).await {
        let found = Findings { stalls: vec![stall], ..Findings::default() };
        return Box::pin(report::listed(&scope.during(id.range_until(scope.now())), found)).await;
    }

    if let Some(alert) = findings::find_alert(&scope, id).await {
        let found = Findings { alerts: vec![alert], ..Findings::default() };
        return Box::pin(report::listed(&scope.during(id.range_until(scope.now())), found)).await;
    }

    let found = Box::pin(findings::find(&scope, id)).await?;

    let closed_at = found.incidents.first().and_then(|incident| incident.closed_at);
    let end = closed_at.map_or(scope.now(), |minute| UnixNanos(nanos_of(minute)));
    Box::pin(report::listed(&scope.during(id.range_until(end)), found)).await
}
