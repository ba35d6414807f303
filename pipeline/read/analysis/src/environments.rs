//! The deployment environments that send spans.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::{Group, Groups, QueryError};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Pipeline};

use crate::Scope;
use crate::scope::ENVIRONMENT_KEYS;
pub use crate::scope::is_in_environment as condition;

/// The environments of a time range.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Environments {
    /// Those with most spans come first.
    environments: Vec<Environment>,
}

/// A value of `deployment.environment.name` or `deployment.environment`.
#[derive(Debug, Serialize, JsonSchema)]
struct Environment {
    /// The value.
    name: String,
    /// The number of its spans.
    spans: u64,
    /// Its condition in TraceQL. It has parentheses, so that clients can join it with other conditions.
    condition: String,
}

/// Lists the environments.
pub async fn environments(scope: Scope) -> Result<Environments, QueryError> {
    let attributes = ENVIRONMENT_KEYS.map(Attribute::resource);
    let mut aggregate = scope.aggregate();
    let all_spans = aggregate.count(Pipeline::filter([]), &attributes);

    let read = move |groups: &Groups| {
        let mut environments = Vec::new();
        for (name, stats) in groups.totals_by(all_spans, |group| environment_of(group, &attributes)) {
            let condition = format!("({})", condition(&name));
            environments.push(Environment { name, spans: stats.count, condition });
        }

        environments.indirect_sort_by_key(|environment| Reverse(environment.spans));
        Environments { environments }
    };
    scope.read(aggregate, read).await
}

/// The first of the attributes that has a name, for spans that were grouped by them.
pub(crate) fn environment_of(group: Group<'_>, attributes: &[Attribute]) -> Option<String> {
    attributes.iter().find_map(|attribute| match group.label(attribute) {
        LabelKey::Text(name) if !name.is_empty() => Some(name.to_string()),
        _ => None,
    })
}
