//! The table that words such as `p95 by customer.id` ask for, and whether it counts requests or all spans.

use vivace_api::resolve::Grouping;
use vivace_keyword_parser::{GroupBy, GroupKey, Measure, Words};
use vivace_proto::internal::label_value::Value;
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_summaries::roles::is_request;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Stage};

use super::newest::newest_spans;

/// The parameters of the table.
pub(super) fn grouping(groups: &GroupBy) -> Grouping {
    let measure = groups.measure.as_ref().unwrap_or(&Measure::Count);
    let sort = match measure {
        Measure::Count => "count",
        Measure::Errors => "errors",
        Measure::ErrorRate => "errorRate",
        Measure::Mean => "mean",
        Measure::P50 => "p50",
        Measure::P90 => "p90",
        Measure::P95 => "p95",
        Measure::P99 => "p99",
        Measure::Max => "max",
        Measure::TotalTime => "total",
        Measure::Cost => "cost",
        Measure::Tokens => "tokens",
        Measure::Sum(attribute) => &attribute.to_string(),
    };
    let is_sum = matches!(measure, Measure::Cost | Measure::Tokens | Measure::Sum(_));

    Grouping {
        by: groups.keys.iter().map(ToString::to_string).collect(),
        sort: sort.to_owned(),
        sums: if is_sum { vec![sort.to_owned()] } else { Vec::new() },
    }
}

/// The p95 of a service is that of its requests. But `postgres p95 by service` and `count by db.name` are about calls,
/// so this narrows only if requests are among the spans that have the keys and match the client's `filter`.
pub(super) async fn narrow_to_requests(
    scope: &Scope,
    words: &mut Words,
    filter: Option<FieldExpr>,
) -> Result<(), QueryError> {
    let Some(groups) = words.groups.as_ref().filter(|groups| !groups.of_all_spans) else { return Ok(()) };

    let conditions: Vec<_> = words.conditions.iter().cloned().chain(filter).collect();
    let mut with_keys = conditions.clone();
    for key in &groups.keys {
        if let GroupKey::Attribute(attribute) = key
            && attribute.is_own()
        {
            with_keys.push(attribute.is_present());
        }
    }
    if let Some(Measure::Sum(attribute)) = &groups.measure {
        with_keys.push(attribute.is_present());
    }

    let mut is_about_requests = has_request(scope, with_keys).await?;
    if is_about_requests.is_none() {
        // The table takes the keys from the root then.
        is_about_requests = has_request(scope, conditions).await?;
    }
    if is_about_requests == Some(true) {
        words.conditions.push(is_request());
    }
    Ok(())
}

/// Whether a request is among the newest matches; none if nothing matches.
async fn has_request(scope: &Scope, conditions: Vec<FieldExpr>) -> Result<Option<bool>, QueryError> {
    let role = Attribute::from(Intrinsic::Request);
    let mut query = scope.narrow(Pipeline::filter(conditions));
    query.stages.push(Stage::Select(vec![role.clone()]));

    let spans = newest_spans(&scope.without_remote(), query, Some(scope.range.clone())).await?;
    let labels =
        spans.iter().flat_map(|span| &span.attributes).filter(|label| label.name == role.answer_key());
    let mut values = labels.filter_map(|label| label.value.as_ref()?.value.as_ref());
    Ok((!spans.is_empty()).then(|| values.any(|value| *value == Value::Bool(true))))
}
