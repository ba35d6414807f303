//! The conditions that options make: of a span filter, of an environment, and for requests.

use std::ops::Range;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use vivace_model::UnixNanos;
use vivace_traceql::ast::{Body, FieldExpr, SpansetExpr, Stage};
use vivace_traceql::parse;

use super::api::Api;
use super::period::parameters;
use crate::times::during;

#[derive(Deserialize)]
struct Environments {
    environments: Vec<Environment>,
}

#[derive(Deserialize)]
struct Environment {
    name: String,
    condition: String,
}

/// The condition of a query that is one span filter.
pub(super) fn single(query: &str) -> Result<FieldExpr> {
    if let Body::Spans(spans) = parse(query)?.body
        && let [Stage::Spansets(SpansetExpr::Filter(condition))] = &spans.stages[..]
    {
        return Ok(condition.clone());
    }
    bail!("{query:?} must be a single span filter, such as {{ status = error }}")
}

/// The condition for `--environment`. The server knows which attributes name one.
pub(super) async fn environment(
    api: &Api,
    name: Option<&str>,
    range: &Range<UnixNanos>,
) -> Result<Option<FieldExpr>> {
    let Some(name) = name else { return Ok(None) };
    let Environments { environments } =
        api.json(&["api", "metrics", "environments"], &parameters(Some(range))).await?;
    let found = environments.iter().find(|it| it.name == name).with_context(|| {
        let names: Vec<_> = environments.iter().map(|it| format!("{:?}", it.name)).collect();
        let others =
            if names.is_empty() { "none has".into() } else { format!("these have: {}", names.join(", ")) };
        format!("the environment {name:?} has no spans {}; {others}", during(range))
    })?;
    single(&format!("{{ {} }}", found.condition)).map(Some)
}
