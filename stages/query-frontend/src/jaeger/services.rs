//! Services, their operations, and which of them call each other.

use std::collections::BTreeSet;
use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_proto::internal::label_value::Value;
use vivace_query::{QueryError, Reports, Tags, TagsRequest};
use vivace_summaries::service_map::{self, Edge};
use vivace_summaries::services::operation_names;
use vivace_traceql_syntax::ast::{Attribute, Kind, Pipeline};

use super::context::Context;
use super::failure::invalid;
use super::filter;
use super::messages::{Dependency, Operation};

/// Time range of dependencies without one.
const DEPENDENCIES_LOOKBACK: Duration = Duration::from_hours(24);

/// The services that had spans within the look-back, by name.
pub(super) async fn services(context: &Context) -> Result<Vec<String>, QueryError> {
    let range = Some(context.look_back(context.api.now()));
    let request = TagsRequest { tags: Tags::Values(Attribute::service()), filter: None, range, limit: 0 };
    let mut found = context.api.engine.tags(&context.caller, request, Reports::none()).await?;
    let too_many = "there are too many services to list all (VIVACE_QUERY_FRONTEND_TAGS_MAX)";
    found.warnings.truncated = found.value.truncated.then(|| too_many.into());
    let names = context.accept_list(found)?.values.into_iter().filter_map(|name| match name.value? {
        Value::Text(name) => (!name.is_empty()).then_some(name),
        Value::Int(name) => Some(name.to_string()),
        _ => None,
    });
    Ok(names.collect::<BTreeSet<_>>().into_iter().collect())
}

/// The operations that the service had within the look-back, by name. An empty kind stands for all.
pub(super) async fn operations(
    context: &Context,
    service: &str,
    kind: &str,
) -> Result<Vec<Operation>, QueryError> {
    if service.is_empty() {
        return Err(invalid("service is missing"));
    }
    let mut conditions = vec![filter::of_services([service])];
    if !kind.is_empty() {
        conditions.push(filter::of_kinds(&[filter::kind(kind)?]));
    }
    let scope = context.scope(context.look_back(context.api.now())).listing();
    let found = scope.run("operations", |scope| operation_names(scope, Pipeline::filter(conditions))).await?;
    let operations =
        context.accept_list(found)?.into_iter().filter(|(name, _)| !name.is_empty()).map(|(name, kind)| {
            // Jaeger UI refuses an empty kind.
            let kind = if kind == Kind::Unspecified { Kind::Internal } else { kind };
            Operation { name, span_kind: kind.name().into() }
        });
    Ok(operations.collect::<BTreeSet<_>>().into_iter().collect())
}

/// Spans whose parent is of another service, counted by both services; most first.
pub(super) async fn dependencies(
    context: &Context,
    end: UnixNanos,
    lookback: Option<Duration>,
) -> Result<Vec<Dependency>, QueryError> {
    let scope = context.scope(context.metrics_range(end, lookback.unwrap_or(DEPENDENCIES_LOOKBACK))?);
    let edges = context.accept_list(scope.run("dependencies", service_map::dependencies).await?)?;
    let dependency = |it: Edge| Dependency { parent: it.from, child: it.to, call_count: it.latency.requests };
    Ok(edges.into_iter().map(dependency).collect())
}
