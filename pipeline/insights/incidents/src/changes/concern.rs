//! Which incidents concern a scope. Records lack attributes such as `team`, so the spans of their services decide.

use std::collections::BTreeSet;

use vivace_api::changes::NOTHING_COMPARED;
use vivace_detector::{Incident, Minute};
use vivace_model::UnixNanos;
use vivace_query::{Groups, QueryError};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::{FieldExpr, Pipeline};

use super::counting::{Sender, nanos_of};

/// The minutes before an incident whose spans count, too. A silent service has no later ones.
const LOOKBACK: Minute = 5;

/// Removes the incidents that have neither a culprit nor a victim in the scope. In doubt, an incident stays.
pub(super) async fn retain(scope: &Scope, incidents: &mut Vec<Incident>) {
    if !scope.resources.has_attributes() {
        return;
    }

    let mut foreign = BTreeSet::new();
    let judge = async {
        for incident in incidents.iter() {
            if is_foreign(scope, incident).await? {
                foreign.insert(incident.id.clone());
            }
        }
        Ok(())
    };
    scope.optional("some incidents may be outside the scope", Box::pin(judge)).await;

    incidents.retain(|incident| !foreign.contains(&incident.id));
}

/// Makes the answer say if no span of its range is in the scope, which is then probably misspelt.
pub(super) async fn check_attributes(scope: &Scope) {
    if !scope.resources.has_attributes() {
        return;
    }

    let has_spans = scope.optional("the scope is not checked", Box::pin(has_spans(scope))).await;
    if has_spans == Some(false) {
        scope.note_unsent(format!(
            "{NOTHING_COMPARED}: no span of this time is in the scope {}",
            scope.resources
        ));
    }
}

async fn has_spans(scope: &Scope) -> Result<bool, QueryError> {
    // The last minutes mostly tell, and spare a scan of the range.
    let end = scope.range.end;
    for start in [UnixNanos(end.0.saturating_sub(nanos_of(LOOKBACK))), scope.range.start] {
        let part = scope.part().during(start..end).with_health_checks().estimating(true);
        let mut aggregate = part.aggregate();
        let all = aggregate.count(Pipeline::filter([]), &[]);
        if part.read(aggregate, move |groups: &Groups| groups.total(all).count > 0).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn is_foreign(scope: &Scope, incident: &Incident) -> Result<bool, QueryError> {
    // An incident of no service, such as a silence of all, concerns everybody.
    if incident.service().is_none() {
        return Ok(false);
    }

    let mut services: BTreeSet<_> = incident.symptoms().map(|symptom| symptom.key.service.clone()).collect();
    services.extend(incident.cause.culprits.iter().map(|culprit| culprit.service().clone()));
    let senders = services
        .into_iter()
        .map(|service| Sender { environment: incident.environment.clone(), service }.condition());
    let spans = Pipeline::filter([FieldExpr::any(senders)]);

    let start = UnixNanos(nanos_of(incident.since.saturating_sub(LOOKBACK)));
    let end = UnixNanos(nanos_of(incident.opened_at.max(incident.since + 1)));
    let question = format!("foreign {spans} {} {}", start.0, end.0);

    let onset = scope.during(start..end).with_health_checks().extrapolating(false);
    onset.remembering(&question, |part| are_all_outside(part, spans)).await
}

async fn are_all_outside(scope: Scope, spans: Pipeline) -> Result<bool, QueryError> {
    let mut aggregate = scope.aggregate();
    let inside = aggregate.count(spans.clone(), &[]);
    aggregate.within = None;
    let all = aggregate.count(spans, &[]);

    scope
        .read(aggregate, move |groups: &Groups| {
            groups.total(all).count > 0 && groups.total(inside).count == 0
        })
        .await
}
