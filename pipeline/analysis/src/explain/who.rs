//! Finds the value of an attribute that accounts for a finding.
//! Owns: which calls are compared, and which attributes a call has. Does not own: their ranking (`differences`).

use std::collections::{BTreeMap, HashSet};

use vivace_api::differences::{Comparison, Sides, ValueCount};
use vivace_api::explain::{NodeKind, Who};
use vivace_model::schema::AttributeScope;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::candidate::Groups;
use super::requests::Requests;
use super::statistics::{Observation, ratio, weight};
use super::words::percent;
use crate::differences::{AttributeCounts, rank};

/// The requests of a group whose attributes are counted.
const REQUESTS_MAX: usize = 300;
/// Fewer calls of the window that are not affected are no group to compare with.
const SPARED_MIN: usize = 10;
/// A longer value is a payload, not a name.
const VALUE_BYTES_MAX: usize = 200;
/// A value accounts for a finding if this share of the affected calls have it, and fewer of the others by this gap.
const SHARE_MIN: f64 = 0.6;
const GAP_MIN: f64 = 0.45;

type Key<'a> = (AttributeScope, &'a str);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scalar<'a> {
    Text(&'a str),
    Int(i64),
    Bool(bool),
}

/// Compares the affected calls with the others of the window, and if that names nobody, with the baseline.
pub(super) fn who(
    requests: &Requests<'_>,
    groups: &Groups,
    selected_by: &FieldExpr,
) -> (Option<Who>, Comparison) {
    let against = |others: &[Observation], name: &str| {
        let comparison = compare(requests, [&groups.affected, others], selected_by);
        (accounting(&comparison, name), comparison)
    };
    let within = (groups.spared.len() >= SPARED_MIN).then(|| against(&groups.spared, "of the others"));
    within
        .filter(|(who, _)| who.is_some() || groups.baseline.is_empty())
        .unwrap_or_else(|| against(&groups.baseline, "in the baseline"))
}

fn accounting(comparison: &Comparison, others_name: &str) -> Option<Who> {
    comparison.differences.iter().find_map(|difference| {
        let (attribute, ValueCount { text, literal, spans }) =
            (&difference.attribute, difference.values.first()?);
        let these = ratio(spans.selected as f64, comparison.spans.selected as f64);
        let others = ratio(spans.others as f64, comparison.spans.others as f64);
        let literal = literal.as_ref().filter(|_| these >= SHARE_MIN && these - others >= GAP_MIN)?;
        let (how, key) = (if these >= 0.98 { "Only" } else { "Mostly" }, key_of(attribute));
        Some(Who {
            attribute: attribute.clone(),
            value: text.clone(),
            condition: format!("{attribute} = {literal}"),
            summary: format!(
                "{how} with {key} = {text}: {} of these, {} {others_name}.",
                percent(these),
                percent(others)
            ),
        })
    })
}

/// The name of an attribute without its scope.
pub(super) fn key_of(attribute: &str) -> &str {
    attribute.split_once('.').map_or(attribute, |(_, key)| key)
}

fn compare(requests: &Requests<'_>, groups: [&[Observation]; 2], selected_by: &FieldExpr) -> Comparison {
    let mut counts = BTreeMap::<Key<'_>, BTreeMap<Scalar<'_>, [f64; 2]>>::new();
    // Servers count only if all calls have one, or else a caller's pod would be set against a callee's.
    let with_servers =
        groups.into_iter().flatten().all(|it| requests.place_of(it.call).kind == NodeKind::Between);
    let mut sizes = [0.0; 2];
    for (side, group) in groups.into_iter().enumerate() {
        let mut chosen: Vec<_> = group.chunk_by(|a, b| a.request == b.request).map(|it| it[0]).collect();
        // Every n-th request could be that of one pod, behind a balancer that takes turns.
        chosen.sort_by_key(|it| (it.request as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        chosen.truncate(REQUESTS_MAX);
        sizes[side] = chosen.len() as f64;
        let scale = ratio(sizes[side], weight(&chosen));
        for it in chosen {
            for (key, value) in attributes(requests, it.call, with_servers) {
                counts.entry(key).or_default().entry(value).or_default()[side] += it.weight * scale;
            }
        }
    }
    let sides = |[selected, others]: [f64; 2]| Sides {
        selected: selected.round() as u64,
        others: others.round() as u64,
    };
    let counted = counts.into_iter().map(|((scope, key), values)| {
        let total = sides([0, 1].map(|side| values.values().map(|it| it[side]).sum()));
        let values = values.into_iter().filter(|(_, [a, b])| a + b >= 1.5).map(|(value, spans)| {
            let literal = match value {
                Scalar::Text(text) => Literal::Text(text.into()),
                Scalar::Int(number) => Literal::Int(number),
                Scalar::Bool(value) => Literal::Bool(value),
            };
            ValueCount {
                text: literal.plain().into_owned(),
                literal: Some(literal.to_string()),
                spans: sides(spans),
            }
        });
        let counts = AttributeCounts { total, values: values.collect(), truncated: false };
        (Target::Scoped(scope, key.into()).to_string(), counts)
    });
    // The finding names the service, and how a call ended is never why.
    let known =
        [selected_by.clone(), Intrinsic::Status.equals(Status::Error), Attribute::service().is_present()];
    let differences = rank(counted.collect(), sides(sizes), FieldExpr::all(known));
    Comparison { spans: sides(sizes), differences, ..Comparison::default() }
}

/// The attributes of a call, of its server, and of the calls above it: often only the first span knows the customer.
/// Of each key, the nearest value counts.
fn attributes<'a>(requests: &Requests<'a>, call: usize, with_server: bool) -> Vec<(Key<'a>, Scalar<'a>)> {
    let is_server =
        |it: &usize| with_server && requests.place_of(*it).service == requests.place_of(call).peer;
    let server = requests.first_children(call).find(is_server);
    let (mut seen, mut found) = (HashSet::new(), Vec::new());
    for (span, resource) in
        server.into_iter().chain(requests.upwards(call)).filter_map(|it| requests.calls[it].source)
    {
        for (scope, attributes) in
            [(AttributeScope::Span, &*span.attributes), (AttributeScope::Resource, resource)]
        {
            let new = attributes.iter().filter(|it| !is_outcome(&it.key) && seen.insert((scope, &*it.key)));
            found.extend(new.filter_map(|it| Some(((scope, &*it.key), scalar(it)?))));
        }
    }
    // The outcome of a lookup in a cache decides what its caller does next. Other attributes below are only effects.
    let below = requests.first_children(call).filter_map(|it| requests.calls[it].source);
    for it in below.flat_map(|(span, _)| &span.attributes).filter(|it| it.key.contains("cache")) {
        let key = (AttributeScope::Span, &*it.key);
        found.extend(scalar(it).filter(|_| seen.insert(key)).map(|value| (key, value)));
    }
    found
}

fn is_outcome(key: &str) -> bool {
    ["error", "exception.", "otel.status", "http.status", "http.error"]
        .iter()
        .any(|start| key.starts_with(start))
}

fn scalar(attribute: &KeyValue) -> Option<Scalar<'_>> {
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) if text.len() <= VALUE_BYTES_MAX => Some(Scalar::Text(text)),
        Value::IntValue(number) => Some(Scalar::Int(*number)),
        Value::BoolValue(value) => Some(Scalar::Bool(*value)),
        _ => None,
    }
}
