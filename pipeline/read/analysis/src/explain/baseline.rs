//! What the names of baselines mean, for page, terminal and agents alike.
//! Owns: the baseline that suits a query, and which spans are the requests when two groups are compared.

use std::time::Duration;

use vivace_api::explain::Baseline;
use vivace_model::schema::AttributeScope;
use vivace_query::QueryError;
use vivace_traceql::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, MetricsExpr, Pipeline, Query,
    SpansetExpr, SpansetOp, Stage, Status, Target,
};

use super::question::{Question, filter_of, roots};
use crate::latency::{latency_of, rounded_down};
use crate::scope::ENVIRONMENT_KEYS;
use crate::services::is_request;
use crate::{Latency, Scope};

const VERSION_KEY: &str = "service.version";
/// How far a quantile may be from the exact value, in percent of it.
const QUANTILE_ERROR_PERCENT: u64 = 2;
/// People read the duration at which slow requests begin.
const THRESHOLD_DIGITS: u32 = 3;

/// Turns names into the fields of the question. Returns the name of the baseline that it has then.
pub(super) async fn apply(
    scope: &Scope,
    question: &mut Question,
    baselines: &[Baseline],
) -> Result<String, QueryError> {
    let mut applied = None;

    for baseline in baselines {
        let baseline = match baseline {
            Baseline::Auto if question.compares_groups() || question.baseline_range.is_some() => continue,
            Baseline::Auto => suited_to(question.requests.as_ref()),
            named => named.clone(),
        };
        check_conflicts(question, &baseline)?;

        match &baseline {
            Baseline::Auto | Baseline::None => {}
            Baseline::Before => go_back(question, question.range.end.since(question.range.start)),
            Baseline::Yesterday => go_back(question, Duration::from_hours(24)),
            Baseline::LastWeek => go_back(question, Duration::from_hours(7 * 24)),
            Baseline::Version(version) => divide_by_version(question, version),
            Baseline::Usual => divide_by_duration(scope, question).await?,
            Baseline::Succeeded => divide_by_status(question),
        }
        applied = Some(baseline);
    }

    Ok(match applied {
        Some(group) if group.is_group() => group.to_string(),
        _ if question.durations.is_some() => "box".to_owned(),
        _ if question.baseline_requests.is_some() => "others".to_owned(),
        Some(time) => time.to_string(),
        None if question.baseline_range.is_some() => "time".to_owned(),
        None => Baseline::None.to_string(),
    })
}

/// As [`filter_of`], but groups are also made of a query with several filters: of the one that its results meet.
pub fn requests_of(query: &Query, baselines: &[Baseline]) -> Result<Option<FieldExpr>, QueryError> {
    filter_of(query).or_else(|error| {
        let filter = filter_of_results(query);
        let is_group = |baseline: &Baseline| match baseline {
            Baseline::Auto => suited_to(filter).is_group(),
            named => named.is_group(),
        };
        if baselines.iter().any(is_group) { Ok(filter.cloned()) } else { Err(error) }
    })
}

/// Somebody who looks at failed or slow requests wants to know what sets them apart from the others.
fn suited_to(requests: Option<&FieldExpr>) -> Baseline {
    let conditions = conditions(requests);

    if conditions.iter().any(is_failure) {
        Baseline::Succeeded
    } else if conditions.iter().any(|condition| threshold(condition).is_some()) {
        Baseline::Usual
    } else {
        Baseline::Before
    }
}

fn check_conflicts(question: &Question, baseline: &Baseline) -> Result<(), QueryError> {
    if baseline.is_group() && question.baseline_requests.is_some() {
        let advice =
            format!("the baseline {baseline} chooses other requests itself: leave out the other group");
        return Err(QueryError::Invalid(advice));
    }
    if !baseline.is_group() && question.baseline_range.is_some() {
        return Err(QueryError::Invalid(
            "give either baseline, or both baselineStart and baselineEnd".into(),
        ));
    }
    Ok(())
}

fn go_back(question: &mut Question, offset: Duration) {
    question.baseline_range = Some(question.range.start.before(offset)..question.range.end.before(offset));
}

fn divide_by_version(question: &mut Question, version: &str) {
    let attribute = Attribute::resource(VERSION_KEY);
    let is_version = |other: &Attribute| {
        other.target == attribute.target || other.target == Target::Unscoped(VERSION_KEY.into())
    };

    let mut these = with_any_outcome(question);
    if these.iter().all(|condition| is_only_about(condition, &is_environment)) {
        these.insert(0, roots());
    }
    let mut others = these.clone();
    others.retain(|condition| !is_only_about(condition, &is_version));

    these.push(attribute.op(BinaryOp::NotEqual, version));
    others.push(attribute.equals(version));
    question.requests = Some(FieldExpr::all(these));
    question.baseline_requests = Some(FieldExpr::all(others));

    // After a deploy, the earlier version may have no requests in the window.
    let window = &question.range;
    let start = window.start.before(window.end.since(window.start));
    question.baseline_range.get_or_insert(start..window.end);
}

async fn divide_by_duration(scope: &Scope, question: &mut Question) -> Result<(), QueryError> {
    let written = conditions(question.requests.as_ref()).iter().find_map(threshold);
    let requests = FieldExpr::all(as_requests(with_any_outcome(question)));

    if question.durations.is_none() {
        let slow_from = match written {
            Some(nanos) => nanos,
            None => slow_from(&latency_of(scope, Pipeline::filter([requests.clone()])).await?),
        };
        question.durations = Some(slow_from..u64::MAX);
    }

    question.requests = Some(requests);
    Ok(())
}

/// The requests that take as long as the p95 are slow, unless most requests do.
fn slow_from(latency: &Latency) -> u64 {
    let error = |nanos: u64| nanos / 100 * QUANTILE_ERROR_PERCENT;
    let below_p95 = latency.p95 - error(latency.p95);
    let above_median = latency.p50.saturating_add(error(latency.p50));
    rounded_down(below_p95.max(above_median), THRESHOLD_DIGITS)
}

fn divide_by_status(question: &mut Question) {
    let is_status = |attribute: &Attribute| attribute.target == Target::Intrinsic(Intrinsic::Status);
    let mut conditions = with_any_outcome(question);
    conditions.retain(|condition| !is_only_about(condition, &is_status));

    let requests = FieldExpr::all(as_requests(conditions));
    let side = |op| Some(FieldExpr::all([requests.clone(), Intrinsic::Status.op(op, Status::Error)]));
    question.requests = side(BinaryOp::Equal);
    question.baseline_requests = side(BinaryOp::NotEqual);
}

/// Why requests fail or are slow cannot be told from those requests alone.
fn with_any_outcome(question: &Question) -> Vec<FieldExpr> {
    let mut conditions = conditions(question.requests.as_ref());
    conditions.retain(|condition| !is_failure(condition) && threshold(condition).is_none());
    conditions
}

/// Conditions on a service also match the calls within a request, which would count as requests of the other side.
fn as_requests(mut conditions: Vec<FieldExpr>) -> Vec<FieldExpr> {
    let is_of_resource =
        |attribute: &Attribute| matches!(attribute.target, Target::Scoped(AttributeScope::Resource, _));

    if conditions.iter().all(|condition| is_only_about(condition, &is_environment)) {
        conditions.insert(0, roots());
    } else if conditions.iter().all(|condition| is_only_about(condition, &is_of_resource)) {
        conditions.push(is_request());
    }
    conditions
}

/// The parts between `&&`.
fn conditions(filter: Option<&FieldExpr>) -> Vec<FieldExpr> {
    match filter {
        None | Some(FieldExpr::Literal(Literal::Bool(true))) => Vec::new(),
        Some(FieldExpr::Binary { op: BinaryOp::And, left, right }) => {
            [conditions(Some(left)), conditions(Some(right))].concat()
        }
        Some(condition) => vec![condition.clone()],
    }
}

fn is_failure(condition: &FieldExpr) -> bool {
    matches!(
        comparison(condition),
        Some((Intrinsic::Status, BinaryOp::Equal, Literal::Status(Status::Error)))
    )
}

/// The nanoseconds of `duration > 1s`.
fn threshold(condition: &FieldExpr) -> Option<u64> {
    match comparison(condition)? {
        (Intrinsic::Duration, BinaryOp::Greater | BinaryOp::GreaterOrEqual, Literal::Duration(nanos)) => {
            u64::try_from(*nanos).ok()
        }
        _ => None,
    }
}

/// An intrinsic of the span itself, compared with a constant.
fn comparison(condition: &FieldExpr) -> Option<(Intrinsic, BinaryOp, &Literal)> {
    let FieldExpr::Binary { op, left, right } = condition else { return None };
    match (&**left, &**right) {
        (
            FieldExpr::Attribute(Attribute { parent: false, target: Target::Intrinsic(intrinsic), .. }),
            FieldExpr::Literal(value),
        ) => Some((*intrinsic, *op, value)),
        _ => None,
    }
}

/// Whether all attributes of a condition are such ones, and of the span itself.
fn is_only_about(condition: &FieldExpr, is_such: &dyn Fn(&Attribute) -> bool) -> bool {
    match condition {
        FieldExpr::Literal(_) => true,
        FieldExpr::Attribute(attribute) => !attribute.parent && is_such(attribute),
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => is_only_about(operand, is_such),
        FieldExpr::Binary { left, right, .. } => {
            is_only_about(left, is_such) && is_only_about(right, is_such)
        }
    }
}

fn is_environment(attribute: &Attribute) -> bool {
    matches!(&attribute.target, Target::Scoped(AttributeScope::Resource, key) if ENVIRONMENT_KEYS.contains(&&**key))
}

/// The filter that all spans of a result meet. After `count() > 2` or `{ } && { }` there is none.
fn filter_of_results(query: &Query) -> Option<&FieldExpr> {
    let spans = match &query.body {
        Body::Spans(spans) => spans,
        Body::Metrics(series) => spans_of(series)?,
    };

    let passes_all = |stage: &&Stage| matches!(stage, Stage::Select(_) | Stage::By(_) | Stage::Coalesce);
    match spans.stages.iter().rfind(|stage| !passes_all(stage))? {
        Stage::Spansets(spansets) => rightmost_filter(spansets),
        _ => None,
    }
}

fn spans_of(series: &MetricsExpr) -> Option<&Pipeline> {
    match series {
        MetricsExpr::Pipeline { spans, .. } => Some(spans),
        MetricsExpr::Stage { input, .. } => spans_of(input),
        MetricsExpr::Number(_) | MetricsExpr::Binary { .. } => None,
    }
}

fn rightmost_filter(spansets: &SpansetExpr) -> Option<&FieldExpr> {
    match spansets {
        SpansetExpr::Filter(filter) => Some(filter),
        SpansetExpr::Binary { op: SpansetOp::Structural { union: false, .. }, right, .. } => {
            rightmost_filter(right)
        }
        SpansetExpr::Binary { .. } | SpansetExpr::Pipeline(_) => None,
    }
}
