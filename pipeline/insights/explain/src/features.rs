//! What may tell affected calls from others: the attributes and events of a call, of its server and of all above it.
//! Owns: which of them cannot be a cause, because they tell how a call ended.

use std::collections::HashSet;

use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_summaries::plain::text;
use vivace_trace::roles::keys::{HTTP_STATUS, RPC_STATUS};
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Target};

use super::outlined_trace::Source;
use super::requests::Requests;

/// A longer value is a payload, not a name.
const VALUE_BYTES_MAX: usize = 200;
/// The events of a span that are read.
const EVENTS_MAX: usize = 32;

const FLAG_KEY: &str = "feature_flag.key";
/// The first of these that an evaluation has is its result.
const FLAG_RESULT_KEYS: [&str; 3] =
    ["feature_flag.result.variant", "feature_flag.variant", "feature_flag.result.value"];

/// Attributes that begin so say how a call ended.
const OUTCOME_PREFIXES: [&str; 3] = ["error", "otel.status", "http.status"];
/// So do those whose key has one of these words, and those that have one as their value.
const OUTCOME_WORDS: [&str; 17] = [
    "aborted",
    "canceled",
    "cancelled",
    "error",
    "errored",
    "exception",
    "fail",
    "failed",
    "failure",
    "ok",
    "outcome",
    "reason",
    "rejected",
    "response",
    "retry",
    "succeeded",
    "success",
];

/// A client takes the attributes that begin so from its response. Without one, it reports what it has asked for.
const NEGOTIATED_PREFIXES: [&str; 3] = ["network.protocol.", "net.protocol.", "http.flavor"];

/// An attribute, or the name of events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key<'a> {
    Span(&'a str),
    Resource(&'a str),
    Event(&'a str),
    EventName,
}

/// A key with one of its values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Feature<'a> {
    pub(super) key: Key<'a>,
    pub(super) owner: Owner<'a>,
    pub(super) value: Scalar<'a>,
}

/// Whose value it is. A call may have several values of one key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Owner<'a> {
    /// The call itself, or the nearest span that has the key.
    Call,
    /// The resource of a service above the call.
    Caller(&'a str),
    /// The evaluation of the feature flag with this name.
    Flag(&'a str),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Scalar<'a> {
    Text(&'a str),
    Int(i64),
    Bool(bool),
}

/// Which spans and resources count for a call.
#[derive(Clone, Copy)]
pub(super) struct Reach {
    /// The server that answers the call.
    pub(super) server: bool,
    /// The spans above the request, up to the root of the trace.
    pub(super) whole_trace: bool,
    pub(super) own_resource: bool,
    pub(super) resources_of_callers: bool,
}

/// The features of one call so far.
#[derive(Default)]
struct Collected<'a> {
    features: Vec<Feature<'a>>,
    /// Of each attribute of spans, and of each flag, the nearest value counts.
    seen: HashSet<(Key<'a>, Owner<'a>)>,
    services: Vec<&'a str>,
}

/// The distinct features of a call. Often only the first span of a trace knows the customer or the flag.
/// `own_keys` are those that the compared calls have themselves.
pub(super) fn features<'a>(
    requests: &Requests<'a>,
    call: usize,
    reach: Reach,
    own_keys: &HashSet<&'a str>,
) -> Vec<Feature<'a>> {
    let spans_of = |call: usize| {
        let service = requests.site_of(call).service;
        requests.calls[call].spans().map(move |source| (service, source))
    };

    let mut collected = Collected::default();
    let server = requests.server_of(call).filter(|_| reach.server);
    for (service, source) in server.into_iter().chain([call]).flat_map(spans_of) {
        collected.add_span(service, source, reach);
    }

    // A call that fails may lack the address of its peer. The same key above it is that of another peer.
    collected.seen.extend(own_keys.iter().map(|key| (Key::Span(key), Owner::Call)));

    let above_request = requests.request_of(call).callers().filter(|_| reach.whole_trace);
    for (service, source) in requests.with_ancestors(call).skip(1).flat_map(spans_of).chain(above_request) {
        collected.add_span(service, source, reach);
    }

    // The outcome of a lookup in a cache decides what its caller does next. Other attributes below are only effects.
    let children = requests.first_children(call).filter_map(|child| requests.calls[child].source);
    for attribute in children.flat_map(|child| &child.span.attributes) {
        if is_of_cache(&attribute.key) {
            collected.add_attributes(std::slice::from_ref(attribute), Key::Span, Owner::Call);
        }
    }

    let mut features = collected.features;
    features.sort_unstable();
    features.dedup();
    features
}

/// The keys of the attributes that some of these calls have on their own spans.
pub(super) fn own_keys<'a>(requests: &Requests<'a>, calls: impl Iterator<Item = usize>) -> HashSet<&'a str> {
    let attributes =
        calls.flat_map(|call| requests.calls[call].spans()).flat_map(|source| &source.span.attributes);
    attributes.map(|attribute| attribute.key.as_str()).collect()
}

impl<'a> Collected<'a> {
    fn add_span(&mut self, service: &'a str, source: Source<'a>, reach: Reach) {
        let may_lack_response = source.role.call.is_some() && source.has_failed();
        for attribute in &source.span.attributes {
            if !(may_lack_response && is_negotiated(&attribute.key)) {
                self.add_attributes(std::slice::from_ref(attribute), Key::Span, Owner::Call);
            }
        }
        self.add_events(source);
        self.add_resource(service, source, reach);
    }

    fn add_attributes(
        &mut self,
        attributes: &'a [KeyValue],
        key_of: fn(&'a str) -> Key<'a>,
        owner: Owner<'a>,
    ) {
        for attribute in attributes {
            let key = key_of(&attribute.key);
            if let Some(value) = Scalar::of_cause(attribute)
                && self.seen.insert((key, owner))
            {
                self.features.push(Feature { key, owner, value });
            }
        }
    }

    fn add_resource(&mut self, service: &'a str, source: Source<'a>, reach: Reach) {
        if self.services.contains(&service) {
            return;
        }
        let is_own = self.services.is_empty();
        self.services.push(service);

        if is_own && reach.own_resource {
            self.add_attributes(source.resource, Key::Resource, Owner::Call);
        } else if !is_own && reach.resources_of_callers {
            self.add_attributes(source.resource, Key::Resource, Owner::Caller(service));
        }
    }

    fn add_events(&mut self, source: Source<'a>) {
        // The events of a span that has failed describe the failure.
        let has_failed = source.has_failed();

        for event in source.span.events.iter().take(EVENTS_MAX) {
            if let Some(flag) = text(&event.attributes, FLAG_KEY) {
                self.add_flag(flag, &event.attributes);
            } else if !has_failed && !is_outcome_word(&event.name) && event.name.len() <= VALUE_BYTES_MAX {
                let value = Scalar::Text(&event.name);
                self.features.push(Feature { key: Key::EventName, owner: Owner::Call, value });
                self.add_attributes(&event.attributes, Key::Event, Owner::Call);
            }
        }
    }

    fn add_flag(&mut self, flag: &'a str, evaluation: &'a [KeyValue]) {
        let attribute = |key: &str| evaluation.iter().find(|attribute| attribute.key == key);
        if let Some(result) = FLAG_RESULT_KEYS.into_iter().find_map(attribute)
            && flag.len() <= VALUE_BYTES_MAX
        {
            self.add_attributes(std::slice::from_ref(result), Key::Event, Owner::Flag(flag));
        }
    }
}

fn is_of_cache(key: &str) -> bool {
    key.contains("cache")
}

fn is_negotiated(key: &str) -> bool {
    NEGOTIATED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

fn is_outcome_word(word: &str) -> bool {
    OUTCOME_WORDS.iter().any(|outcome| outcome.eq_ignore_ascii_case(word))
}

impl Key<'_> {
    pub(super) fn attribute(self) -> Attribute {
        match self {
            Self::Span(key) => Attribute::span(key),
            Self::Resource(key) => Attribute::resource(key),
            Self::Event(key) => Attribute::new(Target::Event(key.into())),
            Self::EventName => Intrinsic::EventName.into(),
        }
    }

    /// The name in TraceQL, with its scope.
    pub(super) fn name(self) -> String {
        self.attribute().target.to_string()
    }
}

impl Feature<'_> {
    /// The condition for the spans that have it.
    pub(super) fn condition(self) -> FieldExpr {
        let of_owner = match self.owner {
            Owner::Call => None,
            Owner::Caller(service) => Some(Attribute::service().equals(service)),
            Owner::Flag(flag) => Some(Key::Event(FLAG_KEY).attribute().equals(flag)),
        };
        FieldExpr::all(of_owner.into_iter().chain([self.key.attribute().equals(self.value.literal())]))
    }

    /// The value for display. No other feature of its key has the same.
    pub(super) fn text(self) -> String {
        let literal = self.value.literal();
        match self.owner {
            Owner::Call => literal.plain().into_owned(),
            Owner::Caller(service) => format!("{} in {service}", literal.plain()),
            Owner::Flag(flag) => format!("{flag} = {}", literal.plain()),
        }
    }
}

impl<'a> Scalar<'a> {
    /// The value of an attribute, if it can name somebody.
    pub(super) fn of(attribute: &'a KeyValue) -> Option<Self> {
        match attribute.value.as_ref()?.value.as_ref()? {
            Value::StringValue(text) if text.len() <= VALUE_BYTES_MAX => Some(Self::Text(text)),
            Value::IntValue(number) => Some(Self::Int(*number)),
            Value::BoolValue(value) => Some(Self::Bool(*value)),
            _ => None,
        }
    }

    /// The same, unless it is empty or tells how a call ended.
    fn of_cause(attribute: &'a KeyValue) -> Option<Self> {
        let key = attribute.key.as_str();
        let value = Self::of(attribute).filter(|value| *value != Self::Text(""))?;

        let is_outcome = OUTCOME_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            || HTTP_STATUS.iter().chain(&RPC_STATUS).any(|code| *code == key)
            || key.split(['.', '_']).any(is_outcome_word)
            || matches!(value, Self::Text(text) if is_outcome_word(text));
        (!is_outcome || is_of_cache(key)).then_some(value)
    }

    pub(super) fn literal(self) -> Literal {
        match self {
            Self::Text(text) => Literal::Text(text.into()),
            Self::Int(number) => Literal::Int(number),
            Self::Bool(value) => Literal::Bool(value),
        }
    }
}
