//! The conditions that options make: of a span filter, of a scope, of an operation and of errors.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use vivace_api::environments::Environments;
use vivace_api::messages::InstantResponse;
use vivace_api::resolve::Resolution;
use vivace_input::ResourceScope;
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{Body, Field, FieldExpr, Intrinsic, Pipeline, SpansetExpr, Stage, Status};
use vivace_traceql_syntax::parse;

use super::api::Api;
use super::period::parameters;
use crate::times::during;

/// Maximum wait for the number of spans that only a role finds. Counts answer at once, but a scan may not.
const ROLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The condition of a query that is one span filter.
pub(super) fn single(query: &str) -> Result<FieldExpr> {
    if let Body::Spans(spans) = parse(query)?.body
        && let [Stage::Spansets(SpansetExpr::Filter(condition))] = &spans.stages[..]
    {
        return Ok(condition.clone());
    }
    bail!("{query:?} must be a single span filter, such as {{ status = error }}")
}

/// The conditions of a scope. An environment without spans is probably misspelt, and is refused.
pub(super) async fn scope(
    api: &Api,
    scope: &ResourceScope,
    range: &Range<UnixNanos>,
) -> Result<Vec<FieldExpr>> {
    let Some(name) = scope.environment() else { return Ok(scope.conditions()) };
    let Environments { environments, .. } =
        api.json(&["api", "metrics", "environments"], &parameters(Some(range))).await?;
    environments.iter().find(|it| it.name == name).with_context(|| {
        let names: Vec<_> = environments.iter().map(|it| format!("{:?}", it.name)).collect();
        let others =
            if names.is_empty() { "none has".into() } else { format!("these have: {}", names.join(", ")) };
        format!("the environment {name:?} has no spans {}; {others}", during(range))
    })?;
    Ok(scope.conditions())
}

/// The condition for `--operation`: the name of spans, or an operation such as `GET /users/*` whose spans have others.
/// It takes the role only if that finds more: a name skips more data, and Tempo knows nothing else.
pub(super) async fn operation(api: &Api, name: &str, range: &Range<UnixNanos>) -> FieldExpr {
    let by_name = Intrinsic::Name.equals(name);
    let by_role = Intrinsic::Operation.equals(name);

    let missed = Pipeline::filter([by_role.clone(), FieldExpr::Not(Box::new(by_name.clone()))]);
    let mut parameters = parameters(Some(range));
    parameters.push(("q", format!("{missed} | count_over_time()")));

    let counting = api.optional_json::<InstantResponse>(&["api", "metrics", "query"], &parameters);
    match tokio::time::timeout(ROLE_TIMEOUT, Box::pin(counting)).await {
        Ok(Some(answer)) if answer.series.iter().any(|series| series.value.0 > 0.0) => by_role,
        _ => by_name,
    }
}

/// The condition for `--errors`: what the word `errors` means beside the query.
/// Tempo knows no words, and gets the status.
pub(super) async fn errors(api: &Api, query: &str, range: &Range<UnixNanos>, follows: bool) -> FieldExpr {
    let mut parameters = parameters(Some(range));
    parameters.push(("q", "errors".to_owned()));
    if single(query).is_ok() {
        parameters.push(("filter", query.to_owned()));
    }

    let resolving = api.optional_json::<Resolution>(&["api", "search", "resolve"], &parameters);
    let resolution = tokio::time::timeout(ROLE_TIMEOUT, Box::pin(resolving)).await.ok().flatten();
    let by_status = Intrinsic::Status.equals(Status::Error);
    match resolution.and_then(|resolution| single(&resolution.query).ok()) {
        // The status has found all failures so far, but may miss the next.
        Some(condition) if follows && condition == by_status => Intrinsic::Outcome.equals("failed"),
        condition => condition.unwrap_or(by_status),
    }
}
