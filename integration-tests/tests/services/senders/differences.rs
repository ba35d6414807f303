//! Where Vivace differs from the collector on purpose; docs/reference/formats/translations.md has the reasons.
//! In most, Vivace keeps something that the collector loses. A rule adds just that to the collector's span.

use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use serde_json::{Value, json};
use vivace_integration_tests::Canonical;

/// Formats that are translated alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Otlp,
    ZipkinV1,
    ZipkinV2,
    Jaeger,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Difference {
    /// The collector refuses the request.
    Refused,
    /// A trace by id has unique ids: a server's span that shares the id of its client's gets another.
    Shared,
    /// The collector does not know `otel.status_code` = `OK`.
    Status,
    /// It drops the text of the tag `error`.
    Error,
    /// It drops the endpoint of `sa`, `ca` and `ma`.
    Peer,
    /// It does not find the service of a span without a kind.
    Service,
}

impl Difference {
    /// What the page calls it.
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Changes the collector's span, given Vivace's.
type Rule = fn(&mut Value, &Value);

const RULES: [(Family, Difference, Rule); 5] = [
    (Family::ZipkinV2, Difference::Status, status),
    (Family::ZipkinV1, Difference::Status, status),
    (Family::ZipkinV1, Difference::Error, error),
    (Family::ZipkinV1, Difference::Peer, peer),
    (Family::ZipkinV1, Difference::Service, service),
];

/// Applies the rules to the collector's trace, and names those that have changed it.
pub(super) fn explain(family: Family, expected: &mut Canonical, found: &Canonical) -> Vec<Difference> {
    let mut applied = Vec::new();
    let of_server = |shared: &str| {
        let is_below = |span: &Value| is_server(span) && span["parent_span_id"] == shared;
        found.iter().find(|(_, spans)| spans.iter().any(is_below)).map(|(id, _)| id.clone())
    };
    applied.extend(separate_shared(expected, of_server));
    for (id, sharing) in expected {
        for span in &mut *sharing {
            let mut others = found.get(id).into_iter().flatten();
            let Some(other) = others.find(|other| other["kind"] == span["kind"]) else { continue };
            for (_, difference, rule) in RULES.iter().filter(|(of, ..)| *of == family) {
                let before = span.clone();
                rule(span, other);
                applied.extend((*span != before).then_some(*difference));
            }
            if matches!(family, Family::ZipkinV1 | Family::ZipkinV2) {
                message(span);
            }
        }
        sharing.sort_by_key(Value::to_string);
    }
    applied
}

/// Gives the server's span of each shared id a `new_id`, and puts it between the client's span and their children.
pub(super) fn separate_shared(
    trace: &mut Canonical,
    new_id: impl Fn(&str) -> Option<String>,
) -> Option<Difference> {
    let shared: Vec<_> =
        trace.iter().filter(|(_, spans)| spans.len() > 1).map(|(id, _)| id.clone()).collect();
    for old in &shared {
        let new = new_id(old)?;
        for child in trace.values_mut().flatten().filter(|span| span["parent_span_id"] == *old) {
            child["parent_span_id"] = json!(new);
        }
        let mut server = trace.get_mut(old)?.extract_if(.., |span| is_server(span)).next()?;
        (server["span_id"], server["parent_span_id"]) = (json!(new), json!(old));
        trace.insert(new, vec![server]);
    }
    (!shared.is_empty()).then_some(Difference::Shared)
}

fn is_server(span: &Value) -> bool {
    span["kind"] == SpanKind::Server as i32
}

fn status(span: &mut Value, found: &Value) {
    if has_status(span, StatusCode::Unset) && has_status(found, StatusCode::Ok) {
        span["status"]["code"] = json!(StatusCode::Ok as i32);
    }
}

fn error(span: &mut Value, found: &Value) {
    if has_status(span, StatusCode::Error) {
        add_attributes(span, found, &["error"]);
    }
}

/// The text of the tag `error` stands in for a missing message. That holds for all senders, so no table names it.
fn message(span: &mut Value) {
    let text = attribute(span, "error").and_then(|pair| pair[1].get("string")).cloned();
    if let Some(text) =
        text.filter(|_| has_status(span, StatusCode::Error) && span["status"]["message"] == "")
    {
        span["status"]["message"] = text;
    }
}

fn peer(span: &mut Value, found: &Value) {
    if ["sa", "ca", "ma"].iter().any(|key| attribute(span, key).is_some()) {
        add_attributes(span, found, &["service.peer.name", "network.peer.address", "net.peer.port"]);
    }
}

fn service(span: &mut Value, found: &Value) {
    let unknown = json!([["service.name", {"string": "unknown-service"}]]);
    if span["resource"]["attributes"] == unknown {
        span["resource"]["attributes"] =
            attribute(&found["resource"], "service.name").into_iter().cloned().collect();
    }
}

fn has_status(span: &Value, code: StatusCode) -> bool {
    span["status"]["code"] == code as i32
}

/// The pair of key and value.
fn attribute<'a>(of: &'a Value, key: &str) -> Option<&'a Value> {
    of["attributes"].as_array()?.iter().find(|pair| pair[0] == key)
}

fn add_attributes(span: &mut Value, found: &Value, keys: &[&str]) {
    let missing = keys.iter().filter(|key| attribute(span, key).is_none());
    let added: Vec<_> = missing.filter_map(|key| attribute(found, key)).cloned().collect();
    let attributes = span["attributes"].as_array_mut().expect("a list");
    attributes.extend(added);
    attributes.sort_by_key(Value::to_string);
}
