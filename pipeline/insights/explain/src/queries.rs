//! Writes the TraceQL that finds the spans of a finding.
//! Guarantee: each condition on names and messages holds for all the sampled spans that it was made from.

use std::collections::BTreeSet;

use vivace_keyword_parser::escaped;
use vivace_model::conventions::attribute_keys;
use vivace_proto::otlp::trace::Span;
use vivace_summaries::plain::{status_of, text};
use vivace_trace::roles::keys::{HTTP_STATUS, RPC_STATUS};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline, Relation, Target,
};

use super::candidate::Candidate;
use super::features::Scalar;
use super::request_query::RequestQuery;
use super::requests::Requests;

/// Most characters that a condition quotes from either end of a string.
const CHARS_MAX: usize = 200;
const EXCEPTION_MESSAGE: &str = "exception.message";

/// The spans of a candidate, within the requests that `scope` selects. None if it is about all requests.
pub(super) fn spans(
    requests: &Requests<'_>,
    candidate: &Candidate<'_>,
    scope: Option<&RequestQuery>,
) -> Option<Pipeline> {
    let calls = &candidate.calls;
    if calls.is_empty() {
        return None;
    }

    let mut conditions = call_site_conditions(requests, calls);
    conditions.extend(candidate.conditions.iter().cloned());

    // A span is not its own descendant, so requests must meet the scope themselves.
    match scope {
        Some(scope) if are_mostly_requests(requests, calls) => {
            for condition in &scope.conditions {
                if !conditions.contains(condition) {
                    conditions.push(condition.clone());
                }
            }
            Some(with_or_without_servers(requests, calls, scope.with(conditions).spans()))
        }
        Some(scope) => {
            let spans = with_or_without_servers(requests, calls, Pipeline::filter(conditions));
            Some(spans.that_are(Relation::Descendant, &scope.spans()))
        }
        None => Some(with_or_without_servers(requests, calls, Pipeline::filter(conditions))),
    }
}

/// Conditions for the service, the kind, the name and the label that these calls share. There is at least one call.
fn call_site_conditions(requests: &Requests<'_>, calls: &[usize]) -> Vec<FieldExpr> {
    let first_call = &requests.calls[calls[0]];
    let spans = visible_spans(requests, calls);
    let mut conditions = Vec::new();

    let services = calls.iter().map(|call| Some(requests.site_of(*call).service));
    conditions.extend(shared_value(Attribute::service(), services));

    // A part in which an error began may have another kind than its call.
    let span_kind = requests.sites[first_call.site].span_kind;
    if let Some(kind) = Kind::ALL.get(usize::from(span_kind))
        && spans.iter().all(|span| span.kind == i32::from(span_kind))
    {
        conditions.push(Intrinsic::Kind.equals(*kind));
    }

    // Names may differ by their ids, or lack the route, the class of a job or the unit of work.
    let sources = calls.iter().filter_map(|call| requests.calls[*call].source);
    if sources.clone().any(|source| source.operation != source.span.name) {
        conditions.extend(shared_value(Intrinsic::Operation, sources.map(|source| Some(&*source.operation))));
    } else {
        conditions.extend(shared_value(Intrinsic::Name, spans.iter().map(|span| Some(span.name.as_str()))));
    }

    // A label that is not the operation comes from the first of these attributes.
    if let Some(first) = first_call.source
        && first.operation != first_call.label
        && let Some(key) = attribute_keys().find(|key| text(&first.span.attributes, key).is_some())
    {
        let values = spans.iter().map(|span| text(&span.attributes, key));
        conditions.extend(shared_value(Attribute::span(key), values));
    }
    conditions
}

/// Whether most of the calls have the span of their request.
fn are_mostly_requests(requests: &Requests<'_>, calls: &[usize]) -> bool {
    let is_request = |call: usize| {
        let root = requests.request_of(call).calls.start;
        requests.calls[root].span_id == requests.calls[call].span_id
    };
    2 * calls.iter().filter(|call| is_request(**call)).count() > calls.len()
}

/// Of clients, it keeps those with a span of their server if all calls have one, and those without if none has.
fn with_or_without_servers(requests: &Requests<'_>, calls: &[usize], spans: Pipeline) -> Pipeline {
    let target = requests.sites[requests.calls[calls[0]].target];
    let servers = Pipeline::filter([Attribute::service().equals(target.peer)]);

    let without_server = calls.iter().filter(|call| requests.calls[**call].lacks_server()).count();
    if without_server == 0 && target.is_between_services() && !target.peer.is_empty() {
        spans.that_are(Relation::Parent, &servers)
    } else if without_server == calls.len() {
        spans.that_are_not(Relation::Parent, &servers)
    } else {
        spans
    }
}

/// A condition for the error message that these calls share: that of their status, or else of their last exception.
pub(super) fn shared_error_message(requests: &Requests<'_>, calls: &[usize]) -> Option<FieldExpr> {
    let spans = visible_spans(requests, calls);

    let status_messages = spans.iter().map(|span| {
        let (_, message) = status_of(span);
        Some(message)
    });
    if let Some(condition) = shared_value(Intrinsic::StatusMessage, status_messages) {
        return Some(condition);
    }

    let exception_messages = spans
        .iter()
        .map(|span| span.events.iter().rev().find_map(|event| text(&event.attributes, EXCEPTION_MESSAGE)));
    shared_value(Attribute::new(Target::Event(EXCEPTION_MESSAGE.into())), exception_messages)
}

/// A condition for the status codes of these calls, in whichever attribute and type each has its code.
pub(super) fn shared_status_code(requests: &Requests<'_>, calls: &[usize]) -> Option<FieldExpr> {
    let keys = RPC_STATUS.into_iter().chain(HTTP_STATUS);
    let code_of = |span: &'_ Span| {
        let attribute =
            keys.clone().find_map(|key| span.attributes.iter().find(|attribute| attribute.key == key))?;
        Some(Attribute::span(&attribute.key).equals(Scalar::of(attribute)?.literal()))
    };

    let mut conditions = Vec::new();
    for span in visible_spans(requests, calls) {
        let condition = code_of(span)?;
        if !conditions.contains(&condition) {
            conditions.push(condition);
        }
    }
    (!conditions.is_empty()).then(|| FieldExpr::any(conditions))
}

fn visible_spans<'a>(requests: &Requests<'a>, calls: &[usize]) -> Vec<&'a Span> {
    calls.iter().filter_map(|call| requests.calls[*call].source).map(|source| source.span).collect()
}

/// A condition for the one value, or else for the words with which all values begin and end. None if one is absent.
fn shared_value<'a>(field: impl Field, values: impl Iterator<Item = Option<&'a str>>) -> Option<FieldExpr> {
    let values: BTreeSet<&str> = values.collect::<Option<_>>()?;
    let first = *values.first().filter(|value| !value.is_empty())?;
    if values.len() == 1 && first.len() <= 2 * CHARS_MAX {
        return Some(field.equals(first));
    }

    let prefix_bytes = values.iter().map(|value| shared_bytes(first.chars(), value.chars())).min()?;
    let backwards_to_prefix = |value: &'a str| value[prefix_bytes..].chars().rev();
    let suffix_bytes = values
        .iter()
        .map(|value| shared_bytes(backwards_to_prefix(first), backwards_to_prefix(value)))
        .min()?;

    // A word that the values share only in part may be an id, and spans outside the sample have other ids.
    let prefix = escaped(first[..prefix_bytes].trim_end_matches(char::is_alphanumeric));
    let suffix = escaped(first[first.len() - suffix_bytes..].trim_start_matches(char::is_alphanumeric));
    if prefix.is_empty() && suffix.is_empty() {
        return None;
    }

    let flags = if values.iter().any(|value| value.contains('\n')) { "(?s)" } else { "" };
    let pattern = format!("{flags}{prefix}.*{suffix}");
    Some(field.op(BinaryOp::Matches, pattern.as_str()))
}

/// The bytes of the first characters that two strings share.
fn shared_bytes(left: impl Iterator<Item = char>, right: impl Iterator<Item = char>) -> usize {
    let shared = left.zip(right).take(CHARS_MAX).take_while(|(left, right)| left == right);
    shared.map(|(letter, _)| letter.len_utf8()).sum()
}
