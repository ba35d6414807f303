//! Makes a query with `compare()` of the option `--compare`.

use std::ops::Range;

use anyhow::{Result, bail};
use vivace_api::messages::MetricsResponse;
use vivace_model::UnixNanos;
use vivace_traceql::ast::{BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, Pipeline, Query};

use crate::api::Api;
use crate::meaning::{Meaning, Search};
use crate::period::parameters;

/// The query that compares some spans of a search with its others. `selection` is words or a span filter.
pub(super) async fn query(
    api: &Api,
    search: &str,
    selection: &str,
    range: &Range<UnixNanos>,
    environment: Option<&str>,
) -> Result<String> {
    let Query { body: Body::Spans(spans), hints } = vivace_traceql::parse(search)? else {
        bail!("--compare needs a search, but this query returns series: leave it out")
    };

    let within = Search { range: Some(range.clone()), keeps_range: true, environment };
    let meaning = Meaning::read(api, selection, within).await?;
    let mut selection = Pipeline::filter([meaning.condition()?]);
    if meaning.slowest {
        selection = selection.and(is_slow(api, &spans, range).await?);
    }

    let comparison = vivace_traceql::parse(&format!("{spans} | compare({selection})"))?;
    Ok(Query { hints, ..comparison }.to_string())
}

/// Slow is what reaches the p95 of the requests among the spans, or of all spans if none is a request.
async fn is_slow(api: &Api, spans: &Pipeline, range: &Range<UnixNanos>) -> Result<FieldExpr> {
    let mut p95 = None;
    for spans in [&spans.then(&Pipeline::filter([FieldExpr::is_request()])), spans] {
        let mut parameters = parameters(Some(range));
        parameters.push(("q", format!("{spans} | quantile_over_time(duration, .95)")));
        let answer: MetricsResponse = api.json(&["api", "metrics", "query"], &parameters).await?;
        p95 = answer.series.first().map(|it| it.value.0).filter(|seconds| *seconds > 0.0);
        if p95.is_some() {
            break;
        }
    }
    // Two digits, rounded down: the quantile is only within 2 %, and may lie above all durations.
    let nanos = (p95.unwrap_or(0.0) * 0.98e9) as i64;
    let step = 10_i64.pow(nanos.checked_ilog10().unwrap_or(0).saturating_sub(1));
    Ok(Intrinsic::Duration.op(BinaryOp::Greater, Literal::Duration(nanos / step * step)))
}
