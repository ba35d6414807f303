//! A baseline within an incident is as bad as the window. The answer then names the incident.

use std::collections::BTreeSet;
use std::time::Duration;

use vivace_api::explain::{Explanation, Verdict};
use vivace_detector::Incident;
use vivace_incidents::changes::findings::incidents_in;
use vivace_incidents::changes::report::{change_of, sort};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::{BinaryOp, FieldExpr};

use super::{RequestQuery, wording};

/// An explanation does not wait longer for incidents.
const PATIENCE: Duration = Duration::from_secs(10);

/// Replaces the headline that nothing has changed, if the services of the requests have an open incident.
pub(super) async fn name_if_unchanged(scope: &Scope, requests: &RequestQuery, explanation: &mut Explanation) {
    if explanation.verdict != Verdict::Unchanged {
        return;
    }

    let roots = explanation.tree.iter().filter(|row| row.depth == 0 && !row.service.is_empty());
    let services: BTreeSet<_> = roots.map(|root| root.service.as_str()).collect();
    let only = services.first().copied().filter(|_| services.len() == 1);

    let end = scope.range.end;
    let scope = scope.apart(end.before(Duration::from_mins(1))..end).estimating(false).extrapolating(true);
    let patience = PATIENCE.min(scope.engine.time_left(&scope.caller) / 2);
    let mut incidents = match tokio::time::timeout(patience, incidents_in(&scope, only)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return explanation.notes.push(wording::incidents_unknown(&error)),
        Err(elapsed) => return explanation.notes.push(wording::incidents_unknown(&elapsed)),
    };

    incidents.retain(|incident| concerns(incident, &services, requests));
    sort(&mut incidents);
    if let Some(incident) = incidents.first().map(change_of) {
        let headline = wording::unchanged_during(&incident);
        explanation.culprits = incident.culprits;
        explanation.summary = headline.text();
        explanation.summary_parts = headline.into_parts();
    }
}

/// Whether it is open in one of the services. An incident of staging is none of production.
fn concerns(incident: &Incident, services: &BTreeSet<&str>, requests: &RequestQuery) -> bool {
    let selects = |keys: &[&str], value: Option<&str>| {
        value.is_none_or(|value| requests.conditions.iter().all(|condition| allows(condition, keys, value)))
    };

    let mut involved = incident.affected().into_iter().chain(incident.service());
    incident.ending.is_none()
        && !incident.is_harmless()
        && selects(&ENVIRONMENT_KEYS, incident.environment.as_deref())
        && involved.any(|service| {
            services.contains(service.name.as_str())
                && selects(&["service.namespace"], service.namespace.as_deref())
        })
}

/// False if a condition plainly rules out this value of the attributes, in any scope.
fn allows(condition: &FieldExpr, keys: &[&str], value: &str) -> bool {
    let FieldExpr::Binary { op, left, right } = condition else { return true };
    match (op, &**left, &**right) {
        (BinaryOp::And, ..) => allows(left, keys, value) && allows(right, keys, value),
        (BinaryOp::Or, ..) => allows(left, keys, value) || allows(right, keys, value),
        (
            BinaryOp::Equal | BinaryOp::NotEqual,
            FieldExpr::Attribute(attribute),
            FieldExpr::Literal(literal),
        ) if keys.iter().any(|key| attribute.written.ends_with(key)) => {
            (literal.plain() == value) == (*op == BinaryOp::Equal)
        }
        _ => true,
    }
}
