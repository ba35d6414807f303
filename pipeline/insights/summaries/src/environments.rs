//! The deployment environments that send spans, and what a scope hides.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use vivace_api::environments::{Environment, Environments, HiddenByScope};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::IndirectSort;
use vivace_query::{Group, Groups, QueryError};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, Intrinsic, Pipeline};

use crate::Scope;
use crate::roles::is_request;
use crate::scope::is_in_environment;
use crate::services::service_of;

/// Lists all environments, also those outside the scope.
pub async fn environments(scope: Scope) -> Result<Environments, QueryError> {
    let mut hidden = None;
    if !scope.resources.is_everything() {
        hidden = scope.optional("what the scope hides is not known", Box::pin(hidden_by(&scope))).await;
    }

    let scope = scope.in_environment(None);
    let attributes = ENVIRONMENT_KEYS.map(Attribute::resource);
    let mut aggregate = scope.aggregate();
    let all_spans = aggregate.count(Pipeline::filter([]), &attributes);

    let read = move |groups: &Groups| {
        let mut environments = Vec::new();
        for (name, stats) in groups.totals_by(all_spans, |group| environment_of(group, &attributes)) {
            let condition = format!("({})", is_in_environment(&name));
            environments.push(Environment { name, spans: stats.count, condition });
        }

        environments.indirect_sort_by_key(|environment| Reverse(environment.spans));
        Environments { environments, hidden }
    };
    scope.read(aggregate, read).await
}

async fn hidden_by(scope: &Scope) -> Result<HiddenByScope, QueryError> {
    let inside = scope.clone().with_health_checks().narrow(Pipeline::filter([]));
    let everything = scope.clone().in_environment(None).estimating(true);

    let mut aggregate = everything.aggregate();
    let by_service = [Pipeline::filter([]), scope.resources.candidates(), inside.clone()]
        .map(|spans| aggregate.count(spans, &[Attribute::service()]));
    let health_checks = inside.and(is_request()).and(Intrinsic::HealthCheck.expr());
    let health_checks = scope.resources.hides_health_checks.then(|| aggregate.count(health_checks, &[]));

    let read = move |groups: &Groups| {
        let [all, candidates, shown] =
            by_service.map(|grouping| groups.of(grouping).map(service_of).collect::<BTreeSet<_>>());
        HiddenByScope {
            services: all.difference(&shown).count(),
            unlabelled: candidates.difference(&shown).map(|name| name.text.clone()).collect(),
            health_checks: health_checks.map_or(0, |grouping| groups.total(grouping).count),
        }
    };
    everything.read(aggregate, read).await
}

/// The first of the attributes that has a name, for spans that were grouped by them.
pub fn environment_of(group: Group<'_>, attributes: &[Attribute]) -> Option<String> {
    attributes.iter().find_map(|attribute| match group.label(attribute) {
        LabelKey::Text(name) if !name.is_empty() => Some(name.to_string()),
        _ => None,
    })
}
