//! The routes of changes and incidents. They give each incident the id that the watch has recorded for it.

use std::time::Duration;

use vivace_analysis::Scope;
use vivace_analysis::changes::{self, IncidentId};
use vivace_api::changes::{Change, Incidents, Overview};
use vivace_query::QueryError;

use super::{ENVIRONMENT, EXTRAPOLATE, Summary, invalid, respond_from_counts};
use crate::openapi::{Operation, Parameter};
use crate::request::ApiRequest;
use crate::request::max_age::MAX_AGE;
use crate::request::params::{END, SINCE, SINCE_OR_HOUR, START};

/// Without a range, the incidents that ended within this time are listed.
const TODAY: Duration = Duration::from_hours(24);

pub(super) const CHANGES: Operation = Operation {
    path: "/api/changes",
    summary: "What changed, and how each service is doing",
    description: "Times are Unix milliseconds.",
    parameters: &[
        START,
        END,
        SINCE_OR_HOUR,
        MAX_AGE,
        ENVIRONMENT,
        EXTRAPOLATE,
        Parameter::text("service", "Only this service and its changes."),
    ],
    ..Operation::GET
};

pub(super) async fn changes(request: ApiRequest) -> Summary<Overview> {
    let extrapolate = request.params.flag("extrapolate")?;
    let service = request.params.get("service");

    let analysis = async |scope: Scope| {
        let scope = request.api.with_backlogs(&request.caller, scope);
        let mut overview = changes::changes(scope.extrapolating(extrapolate), service).await?;
        identify(&request, &mut overview.changes);
        Ok(overview)
    };
    respond_from_counts(&request, "changes", analysis).await
}

pub(super) const INCIDENTS: Operation = Operation {
    path: "/api/incidents",
    summary: "The incidents that are open, and those that have ended",
    description: "The default range is the last day. Sampled spans are extrapolated. Times are Unix milliseconds.",
    parameters: &[
        START,
        END,
        SINCE,
        MAX_AGE,
        ENVIRONMENT,
        Parameter::text(
            "id",
            "Only the incident with this id, at any time. The list is empty if it is not found.",
        ),
    ],
    ..Operation::GET
};

pub(super) async fn incidents(request: ApiRequest) -> Summary<Incidents> {
    let now = request.api.now();
    let range = request.params.range_or_since(now)?.unwrap_or(now.before(TODAY)..now);
    let parse = |text: &str| {
        IncidentId::parse(text)
            .ok_or_else(|| invalid("id must be that of an incident, such as 20260301-1405-1f3a9c".into()))
    };
    let id = request.params.get("id").map(parse).transpose()?;

    let analysis = async |scope: Scope| {
        let scope = request.api.with_backlogs(&request.caller, scope.during(range).extrapolating(true));
        if let Some(id) = &id {
            return match open_incident(&request, &scope, id).await? {
                Some(found) => Ok(found),
                None => changes::incident(scope, id).await,
            };
        }

        let mut found = changes::incidents(scope).await?;
        identify(&request, &mut found.incidents);
        Ok(found)
    };
    respond_from_counts(&request, "incidents", analysis).await
}

/// The incident with this id, if it is still open. It may have paused, or have moved to another service.
async fn open_incident(
    request: &ApiRequest,
    scope: &Scope,
    id: &IncidentId,
) -> Result<Option<Incidents>, QueryError> {
    let range = id.range_until(request.api.now());
    let is_followed = request.api.incidents.lock().is_open(request.caller.tenants(), id.as_str());
    if !is_followed && range.end.since(range.start) > TODAY {
        return Ok(None);
    }

    let mut found = Box::pin(changes::incidents(scope.during(range))).await?;
    identify(request, &mut found.incidents);

    let own = found.incidents.into_iter().find(|incident| incident.id.as_deref() == Some(id.as_str()));
    let own = own.filter(|incident| is_followed || incident.trouble);
    Ok(own.map(|incident| Incidents { incidents: vec![incident], ..found }))
}

fn identify(ApiRequest { api, caller, params, .. }: &ApiRequest, changes: &mut [Change]) {
    api.identify(caller, params.get("environment"), changes);
}
