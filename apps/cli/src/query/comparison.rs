//! Makes a query with `compare()` of the option `--compare`.

use std::ops::Range;

use anyhow::{Result, bail};
use vivace_api::messages::InstantResponse;
use vivace_input::{ResourceScope, SimpleSearch};
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, Pipeline, Query};

use crate::api::Api;
use crate::meaning::{Meaning, Search};
use crate::period::parameters;

/// The query that compares some spans of a search with its others. `selection` is words or a span filter.
pub(super) async fn query(
    api: &Api,
    search: &str,
    selection: &str,
    range: &Range<UnixNanos>,
    scope: &ResourceScope,
) -> Result<String> {
    let Query { body: Body::Spans(spans), hints } = vivace_traceql_syntax::parse(search)? else {
        bail!("--compare needs a search, but this query returns series: leave it out")
    };

    let within =
        Search { range: Some(range.clone()), keeps_range: true, scope, options: SimpleSearch::default() };
    let meaning = Meaning::read(api, selection, within).await?;
    let mut selection = Pipeline::filter([meaning.condition()?]);
    if meaning.slowest {
        selection = selection.and(is_slow(api, &spans, range).await?);
    }

    let comparison = vivace_traceql_syntax::parse(&format!("{spans} | compare({selection})"))?;
    Ok(Query { hints, ..comparison }.to_string())
}

/// Slow is what reaches the p95 of the requests among the spans, or of all spans if none is a request.
async fn is_slow(api: &Api, spans: &Pipeline, range: &Range<UnixNanos>) -> Result<FieldExpr> {
    let untimed = FieldExpr::any([Intrinsic::HealthCheck.expr(), Intrinsic::Connection.expr()]);
    let requests = Pipeline::filter([Intrinsic::Request.expr(), FieldExpr::Not(Box::new(untimed))]);

    let mut p95 = match p95_of(api, &spans.then(&requests), range).await {
        Ok(p95) => p95,
        // Tempo refuses roles. Any other failure is reported when it repeats.
        Err(_) => p95_of(api, &spans.then(&Pipeline::filter([FieldExpr::is_request()])), range).await?,
    };
    if p95.is_none() {
        p95 = p95_of(api, spans, range).await?;
    }

    // Two digits, rounded down: the quantile is only within 2 %, and may lie above all durations.
    let nanos = (p95.unwrap_or(0.0) * 0.98e9) as i64;
    let step = 10_i64.pow(nanos.checked_ilog10().unwrap_or(0).saturating_sub(1));
    Ok(Intrinsic::Duration.op(BinaryOp::Greater, Literal::Duration(nanos / step * step)))
}

/// In seconds; none without spans.
async fn p95_of(api: &Api, spans: &Pipeline, range: &Range<UnixNanos>) -> Result<Option<f64>> {
    let mut parameters = parameters(Some(range));
    parameters.push(("q", format!("{spans} | quantile_over_time(duration, .95)")));

    let answer: InstantResponse = api.json(&["api", "metrics", "query"], &parameters).await?;
    Ok(answer.series.first().map(|series| series.value.0).filter(|seconds| *seconds > 0.0))
}
