//! An optimisation of filters on `span:healthCheck`: where no span is a probe, they need no roles.
//! Owns: the stored values that show a probe, and the query for spans that have none.

use std::sync::Arc;

use arrow::array::AsArray;
use vivace_model::conventions::spellings::{PROBERS, is_named};
use vivace_model::conventions::{bare_method, is_health_check, path_of};
use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{AttributeScope, NAME};
use vivace_proto::internal::Search;
use vivace_trace::roles::{keys, plain_name, without_ids};
use vivace_traceql_syntax::ast::{FieldExpr, Intrinsic, Literal, TreeNodeMut, Visit};
use vivace_traceql_syntax::parse;

use crate::{EvalError, PlanKind, ScanPlan, Spans};

/// A condition that each probe meets. Dictionaries can test it.
#[must_use]
pub fn probe_condition() -> Condition {
    let matches = |column, test: fn(&str) -> bool| Condition::Leaf(column, Test::TextMatches(Arc::new(test)));
    let attribute = |key: &str| ScanColumn::Attribute(AttributeScope::Span, key.to_owned());

    let routes = keys::ROUTE.into_iter().chain(keys::WORK).map(|key| matches(attribute(key), is_probed));
    let paths = keys::PATH.map(|key| matches(attribute(key), |url| is_probed(path_of(url))));
    let mut signs = vec![
        matches(ScanColumn::Fixed(NAME), |name| is_health_check(&plain_name(name))),
        Condition::All(vec![
            matches(ScanColumn::Fixed(NAME), |name| bare_method(name).is_some()),
            Condition::Any(routes.chain(paths).collect()),
        ]),
    ];
    signs.extend(keys::USER_AGENT.map(|key| matches(attribute(key), |agent| is_named(agent, &PROBERS))));
    Condition::Any(signs)
}

fn is_probed(route: &str) -> bool {
    is_health_check(&format!("GET {}", without_ids(route)))
}

impl ScanPlan {
    /// The plan of the same metrics query for spans of which none is a health check. None unless that needs no full
    /// traces, while this plan does.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn without_health_checks(&self, search: &Search) -> Result<Option<Self>, EvalError> {
        // A query with further roles nearly always needs full traces for those, so it is not parsed again.
        let is_for_series = matches!(self.kind(), PlanKind::Series { .. });
        if !is_for_series || !self.needs_full_trace() || !self.is_only_role_of_trace(Intrinsic::HealthCheck) {
            return Ok(None);
        }

        let mut query = parse(&search.query)?;
        for filter in query.filters_mut() {
            filter.visit_mut(deny_health_check);
        }

        match Self::with_budget(&Search { query: query.to_string(), ..search.clone() }, self.budget()) {
            // A constant may not stand everywhere that the field may, as in a comparison with `nil`.
            Err(EvalError::Query(_)) => Ok(None),
            plan => Ok(Some(plan?).filter(|plan| !plan.needs_full_trace())),
        }
    }

    /// Whether some of these spans are health checks by themselves. The plan must name that field.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub fn has_health_checks(&self, spans: &Spans<'_>) -> Result<bool, EvalError> {
        let derived = self.with_derived(spans)?;
        let column = derived.as_ref().unwrap_or(spans.batch()).column_by_name(Intrinsic::HealthCheck.name());
        Ok(column.and_then(|flags| flags.as_boolean_opt()).is_none_or(|flags| flags.true_count() > 0))
    }
}

fn deny_health_check(node: &mut TreeNodeMut<'_>) {
    if let TreeNodeMut::Field(expr) = node
        && matches!(expr, FieldExpr::Attribute(attribute) if attribute.is_same_as(&Intrinsic::HealthCheck.into()))
    {
        **expr = FieldExpr::Literal(Literal::Bool(false));
    }
}
