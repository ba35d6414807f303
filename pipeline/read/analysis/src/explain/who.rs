//! Finds the value of an attribute that accounts for a finding.
//! Owns: which calls are compared, and which attributes a call has. Does not own: their ranking (`differences`).

use std::collections::{BTreeMap, HashSet};

use vivace_api::differences::{Comparison, Sides, ValueCount};
use vivace_model::schema::AttributeScope;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::candidate::Cohorts;
use super::requests::Requests;
use super::statistics::{Observation, first_per_request, ratio, total_weight};
use crate::differences::{AttributeCounts, SpanWeights, rank};

/// The requests of a cohort whose attributes are counted.
const REQUESTS_MAX: usize = 300;
/// Fewer unaffected calls of the window are no cohort to compare with.
const UNAFFECTED_MIN: usize = 10;
/// A longer value is a payload, not a name.
const VALUE_BYTES_MAX: usize = 200;
/// A value is ranked if its weighted number of calls rounds to two or more.
const VALUE_CALLS_MIN: f64 = 1.5;
/// A value accounts for a finding if this share of the affected calls have it, and fewer of the others by this gap.
const SHARE_MIN: f64 = 0.6;
const GAP_MIN: f64 = 0.45;
/// The multiplier of Fibonacci hashing: 2 to the power of 64, divided by the golden ratio.
const FIBONACCI_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// Attributes that begin so say how a call ended, which is never the cause.
const OUTCOME_PREFIXES: [&str; 5] = ["error", "exception.", "otel.status", "http.status", "http.error"];

/// The value of an attribute that accounts for a finding.
pub(super) struct Attribution {
    /// The name, with its scope.
    pub(super) attribute: String,
    /// The value for display.
    pub(super) value: String,
    /// The value in TraceQL.
    pub(super) literal: String,
    /// The share of the affected calls that have it.
    pub(super) affected_share: f64,
    /// The share of the control group that has it.
    pub(super) control_share: f64,
    pub(super) control: Control,
}

/// The calls that the affected ones are compared with.
#[derive(Clone, Copy)]
pub(super) enum Control {
    Unaffected,
    Baseline,
}

type Key<'a> = (AttributeScope, &'a str);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scalar<'a> {
    Text(&'a str),
    Int(i64),
    Bool(bool),
}

/// Weighted numbers of calls.
#[derive(Clone, Copy, Default)]
struct Tally {
    affected: f64,
    control: f64,
}

/// Compares the affected calls with the others of the window, and if that names nobody, with the baseline.
pub(super) fn who(
    requests: &Requests<'_>,
    cohorts: &Cohorts,
    selected_by: &FieldExpr,
) -> (Option<Attribution>, Comparison) {
    if cohorts.unaffected.len() >= UNAFFECTED_MIN {
        let comparison = compare(requests, &cohorts.affected, &cohorts.unaffected, selected_by);
        let attribution = attribution(&comparison, Control::Unaffected);
        if attribution.is_some() || cohorts.baseline.is_empty() {
            return (attribution, comparison);
        }
    }

    let comparison = compare(requests, &cohorts.affected, &cohorts.baseline, selected_by);
    (attribution(&comparison, Control::Baseline), comparison)
}

/// The highest value in the ranking that most affected calls have, and few others.
fn attribution(comparison: &Comparison, control: Control) -> Option<Attribution> {
    comparison.differences.iter().find_map(|difference| {
        let value = difference.values.first()?;
        let affected_share = ratio(value.spans.selected as f64, comparison.spans.selected as f64);
        let control_share = ratio(value.spans.others as f64, comparison.spans.others as f64);
        if affected_share < SHARE_MIN || affected_share - control_share < GAP_MIN {
            return None;
        }

        Some(Attribution {
            attribute: difference.attribute.clone(),
            value: value.text.clone(),
            literal: value.literal.clone()?,
            affected_share,
            control_share,
            control,
        })
    })
}

/// Ranks the attributes by how well they tell the affected calls from the control group.
fn compare(
    requests: &Requests<'_>,
    affected: &[Observation],
    control: &[Observation],
    selected_by: &FieldExpr,
) -> Comparison {
    // Servers count only if all calls have one, or else a caller's pod would be set against a callee's.
    let with_servers =
        affected.iter().chain(control).all(|observed| requests.site_of(observed.call).is_between_services());
    let affected = subsample(affected);
    let control = subsample(control);

    let mut tallies = BTreeMap::<Key<'_>, BTreeMap<Scalar<'_>, Tally>>::new();
    for observation in &affected {
        for (key, value) in attributes(requests, observation.call, with_servers) {
            tallies.entry(key).or_default().entry(value).or_default().affected += observation.weight;
        }
    }
    for observation in &control {
        for (key, value) in attributes(requests, observation.call, with_servers) {
            tallies.entry(key).or_default().entry(value).or_default().control += observation.weight;
        }
    }

    let mut counts = BTreeMap::new();
    for ((scope, key), values) in tallies {
        counts.insert(Target::Scoped(scope, key.into()).to_string(), attribute_counts(values));
    }

    // The ranking leaves out what these conditions name: the finding has the service, and a status is no cause.
    let known =
        [selected_by.clone(), Intrinsic::Status.equals(Status::Error), Attribute::service().is_present()];
    let spans = Sides { selected: affected.len() as u64, others: control.len() as u64 };
    let differences = rank(counts, spans, SpanWeights::EXACT, FieldExpr::all(known));
    Comparison { spans, differences, ..Comparison::default() }
}

/// One call each of a bounded number of requests. Their weights add up to their number.
fn subsample(cohort: &[Observation]) -> Vec<Observation> {
    let mut chosen: Vec<_> = first_per_request(cohort).collect();
    // Every n-th request could be that of one pod, behind a balancer that takes turns. So a hash chooses.
    chosen.sort_by_key(|observation| (observation.request as u64).wrapping_mul(FIBONACCI_MULTIPLIER));
    chosen.truncate(REQUESTS_MAX);

    let scale = ratio(chosen.len() as f64, total_weight(&chosen));
    for observation in &mut chosen {
        observation.weight *= scale;
    }
    chosen
}

fn attribute_counts(tallies: BTreeMap<Scalar<'_>, Tally>) -> AttributeCounts {
    let total = Tally {
        affected: tallies.values().map(|tally| tally.affected).sum(),
        control: tallies.values().map(|tally| tally.control).sum(),
    };

    let mut values = Vec::new();
    for (value, tally) in tallies {
        if tally.affected + tally.control >= VALUE_CALLS_MIN {
            let literal = value.literal();
            values.push(ValueCount {
                text: literal.plain().into_owned(),
                literal: Some(literal.to_string()),
                spans: tally.rounded(),
            });
        }
    }
    AttributeCounts { total: total.rounded(), values, truncated: false }
}

/// The attributes of a call, of its server, and of the calls above it: often only the first span knows the customer.
/// Of each key, the nearest value counts.
fn attributes<'a>(requests: &Requests<'a>, call: usize, with_server: bool) -> Vec<(Key<'a>, Scalar<'a>)> {
    let mut seen = HashSet::new();
    let mut found = Vec::new();

    let peer = requests.site_of(call).peer;
    let server = if with_server {
        requests.first_children(call).find(|child| requests.site_of(*child).service == peer)
    } else {
        None
    };
    let nearest_first = server.into_iter().chain(requests.with_ancestors(call));
    for source in nearest_first.filter_map(|call| requests.calls[call].source) {
        let of_span = source.span.attributes.iter().map(|attribute| (AttributeScope::Span, attribute));
        let of_resource = source.resource.iter().map(|attribute| (AttributeScope::Resource, attribute));
        for (scope, attribute) in of_span.chain(of_resource) {
            let key = (scope, attribute.key.as_str());
            if !is_outcome(&attribute.key)
                && seen.insert(key)
                && let Some(value) = Scalar::of(attribute)
            {
                found.push((key, value));
            }
        }
    }

    // The outcome of a lookup in a cache decides what its caller does next. Other attributes below are only effects.
    let children = requests.first_children(call).filter_map(|child| requests.calls[child].source);
    for attribute in children.flat_map(|child| &child.span.attributes) {
        let key = (AttributeScope::Span, attribute.key.as_str());
        if attribute.key.contains("cache")
            && let Some(value) = Scalar::of(attribute)
            && seen.insert(key)
        {
            found.push((key, value));
        }
    }
    found
}

fn is_outcome(key: &str) -> bool {
    OUTCOME_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

impl<'a> Scalar<'a> {
    /// The value of an attribute, if it can name somebody.
    fn of(attribute: &'a KeyValue) -> Option<Self> {
        match attribute.value.as_ref()?.value.as_ref()? {
            Value::StringValue(text) if text.len() <= VALUE_BYTES_MAX => Some(Self::Text(text)),
            Value::IntValue(number) => Some(Self::Int(*number)),
            Value::BoolValue(value) => Some(Self::Bool(*value)),
            _ => None,
        }
    }

    fn literal(self) -> Literal {
        match self {
            Self::Text(text) => Literal::Text(text.into()),
            Self::Int(number) => Literal::Int(number),
            Self::Bool(value) => Literal::Bool(value),
        }
    }
}

impl Tally {
    fn rounded(self) -> Sides {
        Sides { selected: self.affected.round() as u64, others: self.control.round() as u64 }
    }
}
