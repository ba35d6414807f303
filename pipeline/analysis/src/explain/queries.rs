//! Writes the TraceQL that finds the spans of a finding.
//! Guarantee: each condition on names and messages holds for all the sampled spans that it was made from.

use std::collections::BTreeSet;

use vivace_api::explain::NodeKind;
use vivace_model::conventions::attribute_keys;
use vivace_proto::otlp::trace::Span;
use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline, Relation, Target,
};

use super::candidate::Candidate;
use super::requests::Requests;
use crate::pattern::escaped;
use crate::plain::{status_of, text};

/// Most characters that a condition quotes from either end of a string.
const CHARS_MAX: usize = 200;

/// The spans of a candidate, within the requests that `scope` selects. None if it is about all requests.
pub(super) fn spans(
    requests: &Requests<'_>,
    candidate: &Candidate,
    scope: Option<FieldExpr>,
) -> Option<Pipeline> {
    let calls = &candidate.calls;
    let first = &requests.calls[*calls.first()?];
    let (place, target) = (requests.places[first.place], requests.places[first.target]);
    let spans = sources(requests, calls);
    let services = calls.iter().map(|call| Some(requests.place_of(*call).service));
    let mut conditions = Vec::from_iter(common(Attribute::service(), services));
    conditions.extend(Kind::ALL.get(usize::from(place.span_kind)).map(|kind| Intrinsic::Kind.equals(*kind)));
    conditions.extend(common(Intrinsic::Name, spans.iter().map(|span| Some(&*span.name))));
    // A label comes from the first of these attributes.
    let labelled = spans.first().filter(|span| span.name != first.label);
    if let Some(key) =
        labelled.and_then(|span| attribute_keys().find(|key| text(&span.attributes, key).is_some()))
    {
        conditions.extend(common(Attribute::span(key), spans.iter().map(|span| text(&span.attributes, key))));
    }
    conditions.extend(candidate.conditions.iter().cloned());
    let is_request =
        |call: &usize| requests.calls[requests.request_of(*call).calls.start].id == requests.calls[*call].id;
    let are_requests = 2 * calls.iter().filter(|call| is_request(call)).count() > calls.len();
    conditions.extend(scope.clone().filter(|scope| are_requests && !conditions.contains(scope)));
    let (found, servers) =
        (Pipeline::filter(conditions), Pipeline::filter([Attribute::service().equals(target.peer)]));
    let found = match calls.iter().filter(|call| requests.calls[**call].lacks_server()).count() {
        0 if target.kind == NodeKind::Between && !target.peer.is_empty() => {
            found.that_are(Relation::Parent, &servers)
        }
        count if count == calls.len() => found.that_are_not(Relation::Parent, &servers),
        _ => found,
    };
    Some(match scope {
        Some(scope) if !are_requests => found.that_are(Relation::Descendant, &Pipeline::filter([scope])),
        _ => found,
    })
}

/// A condition for the error message that these calls share.
pub(super) fn message_of(requests: &Requests<'_>, calls: &[usize]) -> Option<FieldExpr> {
    let (spans, key) = (sources(requests, calls), "exception.message");
    let exceptions =
        spans.iter().map(|span| span.events.iter().rev().find_map(|it| text(&it.attributes, key)));
    common(Intrinsic::StatusMessage, spans.iter().map(|span| Some(status_of(span).1)))
        .or_else(|| common(Attribute::new(Target::Event(key.into())), exceptions))
}

fn sources<'a>(requests: &Requests<'a>, calls: &[usize]) -> Vec<&'a Span> {
    calls.iter().filter_map(|call| Some(requests.calls[*call].source?.0)).collect()
}

/// The one value, or else the words with which all values begin and end: spans outside the sample have other ids.
fn common<'a>(field: impl Field, values: impl Iterator<Item = Option<&'a str>>) -> Option<FieldExpr> {
    let values: BTreeSet<&str> = values.collect::<Option<_>>()?;
    let first = *values.first().filter(|it| !it.is_empty())?;
    if values.len() == 1 && first.len() <= 2 * CHARS_MAX {
        return Some(field.equals(first));
    }
    let start = values.iter().map(|it| shared_bytes(first.chars(), it.chars())).min()?;
    let end = values
        .iter()
        .map(|it| shared_bytes(first[start..].chars().rev(), it[start..].chars().rev()))
        .min()?;
    let start = escaped(first[..start].trim_end_matches(char::is_alphanumeric));
    let end = escaped(first[first.len() - end..].trim_start_matches(char::is_alphanumeric));
    let flags = if values.iter().any(|it| it.contains('\n')) { "(?s)" } else { "" };
    (start.len() + end.len() > 0).then(|| field.op(BinaryOp::Matches, &*format!("{flags}{start}.*{end}")))
}

fn shared_bytes(a: impl Iterator<Item = char>, b: impl Iterator<Item = char>) -> usize {
    a.zip(b).take(CHARS_MAX).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum()
}
