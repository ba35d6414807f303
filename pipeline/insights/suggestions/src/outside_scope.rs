//! Finds out whether a scope is the reason that a query has found nothing.

use vivace_api::OutsideScope;
use vivace_input::ResourceScope;
use vivace_traceql_syntax::ast::{BinaryOp, FieldExpr, Literal, Pipeline, Query, Visit};

use super::conditions::Condition;
use super::lookups::Lookups;
use super::names::is_service_name;
use super::reasons::Reason;

/// None if the query finds nothing anywhere, if it finds spans in the scope, or if that is not known.
pub(super) async fn explain(
    lookups: &mut Lookups<'_>,
    mut query: Query,
    scope: &ResourceScope,
) -> Option<OutsideScope> {
    let spans = query.pipelines_mut().into_iter().next()?.clone();
    if !lookups.finds(spans.clone()).await? || lookups.finds(scope.narrow(spans.clone())).await? {
        return None;
    }

    let mut resources = scope.clone();
    resources.hides_health_checks = false;
    if scope.hides_health_checks && lookups.finds(resources.narrow(spans.clone())).await? {
        return Some(OutsideScope { text: Reason::OnlyHealthChecks.to_string(), only_health_checks: true });
    }

    let service = service_outside(lookups, &spans, &resources).await;
    Some(OutsideScope { text: Reason::OutsideScope { service }.to_string(), only_health_checks: false })
}

/// The service that a search asks for, if none of its spans is in the scope.
async fn service_outside(
    lookups: &mut Lookups<'_>,
    spans: &Pipeline,
    scope: &ResourceScope,
) -> Option<Literal> {
    let (condition, service) = spans.as_filter()?.conjuncts().find_map(required_service)?;
    let is_in_scope = lookups.finds(scope.narrow(Pipeline::filter([condition.clone()]))).await?;
    (!is_in_scope).then_some(service)
}

fn required_service(condition: &FieldExpr) -> Option<(&FieldExpr, Literal)> {
    let Condition { attribute, op, value } = Condition::of(condition)?;
    (op == BinaryOp::Equal && is_service_name(&attribute)).then_some((condition, value))
}
