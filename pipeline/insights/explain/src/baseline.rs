//! What the names of baselines mean, for page, terminal and agents alike.
//! Owns: the baseline that suits a query, and which spans are the requests when two groups are compared.

use std::time::Duration;

use vivace_api::explain::Baseline;
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::schema::AttributeScope;
use vivace_query::QueryError;
use vivace_summaries::latency::{latency_of, rounded_down};
use vivace_summaries::roles::is_request;
use vivace_summaries::{Latency, Scope};
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::question::Question;
use super::request_query::RequestQuery;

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
            Baseline::Auto => suited_to(&question.requests.droppable_conditions()),
            named => named.clone(),
        };
        check_conflicts(question, &baseline)?;

        match &baseline {
            Baseline::Auto | Baseline::None => {}
            Baseline::Before => go_back(question, question.range.end.since(question.range.start)),
            Baseline::Yesterday => go_back(question, Duration::from_hours(24)),
            Baseline::LastWeek => go_back(question, Duration::from_hours(7 * 24)),
            Baseline::Version(version) => divide_by_version(question, version)?,
            Baseline::Usual => divide_by_duration(scope, question).await?,
            Baseline::Succeeded => divide_by_outcome(question)?,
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

/// Somebody who looks at failed or slow requests wants to know what sets them apart from the others.
fn suited_to(conditions: &[FieldExpr]) -> Baseline {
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

/// The service that the requests are of, unless they are of one version already.
pub(super) fn service_with_versions(requests: &RequestQuery) -> Option<String> {
    if requests.conditions.iter().any(|condition| condition.is_only_about(&is_version)) {
        return None;
    }
    service_of(requests)
}

fn service_of(requests: &RequestQuery) -> Option<String> {
    requests.conditions.iter().find_map(|condition| {
        let FieldExpr::Binary { op: BinaryOp::Equal, left, right } = condition else { return None };
        let FieldExpr::Literal(Literal::Text(name)) = &**right else { return None };
        (**left == Attribute::service().expr()).then(|| name.to_string())
    })
}

fn divide_by_version(question: &mut Question, version: &str) -> Result<(), QueryError> {
    let mut these = with_any_outcome(&question.requests);
    if has_only(&these, &is_environment) {
        these.conditions.insert(0, FieldExpr::is_root());
    }
    let others = of_both_groups(&these, &|condition| condition.is_only_about(&is_version))?;

    let attribute = Attribute::resource(VERSION_KEY);
    question.requests = these.and(attribute.op(BinaryOp::NotEqual, version));
    question.baseline_requests = Some(others.and(attribute.equals(version)));

    // After a deploy, the earlier version may have no requests in the window.
    let window = &question.range;
    let start = window.start.before(window.end.since(window.start));
    question.baseline_range.get_or_insert(start..window.end);
    Ok(())
}

async fn divide_by_duration(scope: &Scope, question: &mut Question) -> Result<(), QueryError> {
    let written = question.requests.droppable_conditions().iter().find_map(threshold);
    let requests = with_any_outcome(&question.requests);
    let requests = of_both_groups(&requests, &|condition| threshold(condition).is_some())?;
    let requests = as_requests(requests);

    if question.durations.is_none() {
        let slow_from = match written {
            Some(nanos) => nanos,
            None => slow_from(&latency_of(scope, requests.spans()).await?),
        };
        question.durations = Some(slow_from..u64::MAX);
    }

    question.requests = requests;
    Ok(())
}

/// The requests that take as long as the p95 are slow, unless most requests do.
fn slow_from(latency: &Latency) -> u64 {
    let error = |nanos: u64| nanos / 100 * QUANTILE_ERROR_PERCENT;
    let below_p95 = latency.p95 - error(latency.p95);
    let above_median = latency.p50.saturating_add(error(latency.p50));
    rounded_down(below_p95.max(above_median), THRESHOLD_DIGITS)
}

fn divide_by_outcome(question: &mut Question) -> Result<(), QueryError> {
    let is_outcome = |attribute: &Attribute| {
        matches!(attribute.target, Target::Intrinsic(Intrinsic::Status | Intrinsic::Outcome))
    };
    let requests = with_any_outcome(&question.requests);
    let requests = of_both_groups(&requests, &|condition| condition.is_only_about(&is_outcome))?;

    // Otherwise the calls that succeed within a failed request would be the topmost spans of the baseline.
    let has_requests = breadth(&requests).is_some() || names_its_requests(&requests);
    let requests = if has_requests { as_requests(requests) } else { requests.topmost() };

    let side = |op| requests.clone().and(Intrinsic::Outcome.op(op, Outcome::Failed.name()));
    question.requests = side(BinaryOp::Equal);
    question.baseline_requests = Some(side(BinaryOp::NotEqual));
    Ok(())
}

/// The requests without the conditions that would leave one of two groups empty.
fn of_both_groups(
    requests: &RequestQuery,
    chooses_group: &dyn Fn(&FieldExpr) -> bool,
) -> Result<RequestQuery, QueryError> {
    if let Some(condition) = requests.fixed_conditions().into_iter().find(chooses_group) {
        return Err(QueryError::Invalid(format!(
            "this baseline would drop `{condition}`, on which the rest of the query depends: leave that \
             condition out, or compare with another time"
        )));
    }
    Ok(requests.without(chooses_group))
}

/// The same requests, whether they have failed or were slow or not. Why they do cannot be told from those alone.
#[must_use]
pub fn with_any_outcome(requests: &RequestQuery) -> RequestQuery {
    requests.without(&|condition| is_failure(condition) || threshold(condition).is_some())
}

/// Conditions on a service also match the calls within a request, which would count as requests of the other side.
fn as_requests(mut query: RequestQuery) -> RequestQuery {
    if has_only(&query, &is_environment) {
        query.conditions.insert(0, FieldExpr::is_root());
    } else if has_only(&query, &is_of_resource) {
        query.conditions.push(is_request());
    }
    query
}

/// What a query selects that names no spans, but only where they are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Breadth {
    Traces,
    Services,
}

pub(super) fn breadth(query: &RequestQuery) -> Option<Breadth> {
    let is_root = |condition: &FieldExpr| *condition == FieldExpr::is_root();
    let is_broad = |condition: &FieldExpr| is_root(condition) || condition.is_only_about(&is_of_resource);
    if !query.is_filter() || !query.conditions.iter().all(is_broad) {
        return None;
    }

    let is_of_traces = query.conditions.iter().any(is_root) || has_only(query, &is_environment);
    Some(if is_of_traces { Breadth::Traces } else { Breadth::Services })
}

const fn is_of_resource(attribute: &Attribute) -> bool {
    matches!(attribute.target, Target::Scoped(AttributeScope::Resource, _))
}

/// Whether a query is a filter for requests, or for spans of one kind, name or route. These seldom nest.
fn names_its_requests(query: &RequestQuery) -> bool {
    let naming = [
        Intrinsic::Kind.into(),
        Intrinsic::Name.into(),
        Intrinsic::Operation.into(),
        Intrinsic::Request.into(),
        Attribute::span("http.route"),
    ];
    let is_naming =
        |side: &FieldExpr| matches!(side, FieldExpr::Attribute(own) if own.position_in(&naming).is_some());

    let names_them = |condition: &FieldExpr| {
        *condition == is_request()
            || *condition == FieldExpr::is_request()
            || *condition == FieldExpr::is_root()
            || matches!(condition, FieldExpr::Binary { op: BinaryOp::Equal, left, .. } if is_naming(left))
    };
    query.is_filter() && query.conditions.iter().any(names_them)
}

/// Whether a query is a filter by such attributes alone.
fn has_only(query: &RequestQuery, is_such: &dyn Fn(&Attribute) -> bool) -> bool {
    query.is_filter() && query.conditions.iter().all(|condition| condition.is_only_about(is_such))
}

fn is_failure(condition: &FieldExpr) -> bool {
    match comparison(condition) {
        Some((Intrinsic::Status, BinaryOp::Equal, Literal::Status(status))) => *status == Status::Error,
        Some((Intrinsic::Outcome, BinaryOp::Equal, Literal::Text(outcome))) => {
            **outcome == *Outcome::Failed.name()
        }
        _ => *condition == Intrinsic::Origin.expr(),
    }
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
    let (attribute, op, value) = condition.as_comparison()?;
    let Target::Intrinsic(intrinsic) = attribute.target else { return None };
    Some((intrinsic, op, value))
}

fn is_version(attribute: &Attribute) -> bool {
    matches!(
        &attribute.target,
        Target::Scoped(AttributeScope::Resource, key) | Target::Unscoped(key) if &**key == VERSION_KEY
    )
}

fn is_environment(attribute: &Attribute) -> bool {
    matches!(&attribute.target, Target::Scoped(AttributeScope::Resource, key) if ENVIRONMENT_KEYS.contains(&&**key))
}
