//! Rewrites traces of the sample shop to be as untidy as those of real SDKs.
//! Owns: names and attributes. Does not own: times, ids, and which spans arrive when (`arrivals`).

use std::collections::HashMap;

use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{InstrumentationScope, KeyValue};
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_testkit::{array_value, attribute};

use super::pods::SHOP_SERVICES;
use crate::stack::dice::Dice;

/// Each trace gets its own ids in place of these, and of all strings that look like them.
pub(super) const REQUEST_ID: &str = "req-0000000000000000";
pub(super) const SESSION_ID: &str = "ses-0000000000000000";
pub(super) const USER_ID: &str = "user-000000";
pub(super) const ORDER_ID: &str = "ord-0000000000";
/// Each span gets its own `message.number` in place of this one.
pub(super) const MESSAGE_NUMBER: u64 = (1 << 42) - 1;

const HTTP_SERVICES: [&str; 3] = ["cart", "inventory", "shipping"];
const OLD_SERVICES: [&str; 4] = ["cart", "checkout", "shipping", "email"];
/// Names of today's semantic conventions, and those that the libraries of [`OLD_SERVICES`] send.
const OLD_NAMES: [(&str, &str); 7] = [
    ("db.system.name", "db.system"),
    ("db.namespace", "db.name"),
    ("db.query.text", "db.statement"),
    ("http.request.method", "http.method"),
    ("http.response.status_code", "http.status_code"),
    ("server.address", "net.peer.name"),
    ("url.full", "http.url"),
];
/// Each page of the shop has a route for each of these.
const STORES: [&str; 6] = ["", "/de", "/fr", "/outlet", "/business", "/m"];
const CUSTOMERS: u64 = 40;
/// The service that sends one span in four, and says so.
const SAMPLED_SERVICE: &str = "recommendation";

const WIDE_SERVICES: u64 = 300;
/// The operations of each service of the wide shape: those of its server spans, and the others.
const WIDE_ROUTES: usize = 60;
const WIDE_TASKS: usize = 40;

/// A span and its sender.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) service: usize,
    pub(super) scope: InstrumentationScope,
    pub(super) span: Span,
}

/// Spreads traces over the services and operations of the wide shape.
#[derive(Debug, Default)]
pub(super) struct Spreader {
    /// The spans so far, by service and whether they are server spans. They take the operations in turn.
    spans: HashMap<(usize, bool), usize>,
}

impl Spreader {
    pub(super) fn spread(&mut self, trace: &mut [Sent], dice: &mut Dice) {
        let first_service = dice.below(WIDE_SERVICES) as usize;

        for Sent { service, span, .. } in trace {
            *service = (first_service + *service) % WIDE_SERVICES as usize;

            let is_server = span.kind() == SpanKind::Server;
            let count = self.spans.entry((*service, is_server)).or_default();
            *count += 1;

            if is_server {
                let route = format!("/api/v1/resource-{:02}", *count % WIDE_ROUTES);
                span.name = format!("GET {route}");
                set(span, attribute("http.route", route));
            } else {
                span.name = format!("task-{:02}", *count % WIDE_TASKS);
            }
        }
    }
}

/// The spans of a trace of the shop, rewritten.
pub(super) fn rewritten(trace: TracesData, dice: &mut Dice) -> Vec<Sent> {
    let mut spans = Vec::new();

    for resource_spans in trace.resource_spans {
        let resource = resource_spans.resource.unwrap_or_default();
        let name = string(&resource.attributes, "service.name").unwrap_or_default();
        let service = SHOP_SERVICES.iter().position(|known| *known == name).unwrap_or_default();

        for scope_spans in resource_spans.scope_spans {
            let scope = scope_spans.scope.unwrap_or_default();
            for mut span in scope_spans.spans {
                rewrite(&mut span, &name, dice);
                spans.push(Sent { service, scope: scope.clone(), span });
            }
        }
    }
    spans
}

fn rewrite(span: &mut Span, service: &str, dice: &mut Dice) {
    if let Some(route) = string(&span.attributes, "http.route") {
        rewrite_page(span, &route, dice);
    }
    use_http(span, service);
    add_id_to_errors(span);

    if matches!(span.kind(), SpanKind::Server | SpanKind::Consumer) {
        span.attributes.push(attribute("message.number", MESSAGE_NUMBER as i64));
    }

    // This client names its spans by their paths.
    if service == "shipping" && string(&span.attributes, "url.full").is_some() {
        span.name = format!("GET /v2/quotes/{REQUEST_ID}");
    }

    if OLD_SERVICES.contains(&service) {
        for attribute in &mut span.attributes {
            if let Some((_, old_name)) = OLD_NAMES.iter().find(|(name, _)| *name == attribute.key) {
                attribute.key = (*old_name).to_owned();
            }
        }
    }
}

/// Gives the request of a browser more routes and outcomes, and says whose it is.
fn rewrite_page(span: &mut Span, route: &str, dice: &mut Dice) {
    let method = string(&span.attributes, "http.request.method").unwrap_or_default();
    let route = format!("{}{route}", dice.pick(&STORES));
    span.name = format!("{method} {route}");

    set(span, attribute("http.route", route));
    set(span, attribute("session.id", SESSION_ID));
    set(span, attribute("user.id", USER_ID));
    set(span, attribute("user.email", format!("{USER_ID}@shop.example")));
    set(span, attribute("customer.id", format!("c{}", dice.below(CUSTOMERS))));

    if !has_failed(span) && dice.one_in(20) {
        set(span, attribute("http.response.status_code", *dice.pick(&[302_i64, 304, 401, 404, 429])));
    }
}

/// Turns either side of a gRPC call to one of [`HTTP_SERVICES`] into that of an HTTP request.
fn use_http(span: &mut Span, service: &str) {
    let Some(operation) = string(&span.attributes, "rpc.method") else { return };
    let callee = string(&span.attributes, "peer.service").unwrap_or_else(|| service.to_owned());
    if !HTTP_SERVICES.contains(&callee.as_str()) {
        return;
    }

    let method = if operation.starts_with("Get") { "GET" } else { "POST" };
    let path = format!("/api/v1/{callee}/{}", operation.to_lowercase());
    let status: i64 = match value(&span.attributes, "rpc.grpc.status_code") {
        Some(Value::IntValue(0)) => 200,
        Some(Value::IntValue(4)) => 504,
        Some(Value::IntValue(14)) => 503,
        _ => 500,
    };

    span.attributes.retain(|attribute| !attribute.key.starts_with("rpc."));
    span.attributes.push(attribute("http.request.method", method));
    span.attributes.push(attribute("http.response.status_code", status));

    if span.kind() == SpanKind::Server {
        span.name = format!("{method} {path}/{{id}}");
        span.attributes.push(attribute("http.route", format!("{path}/{{id}}")));
    } else {
        span.name = method.to_owned();
        let url = format!("http://{callee}.shop.svc.cluster.local:8080{path}/{USER_ID}");
        span.attributes.push(attribute("url.full", url));
    }
}

fn add_id_to_errors(span: &mut Span) {
    let Some(status) = span.status.as_mut().filter(|status| !status.message.is_empty()) else { return };
    status.message = format!("{} (request {REQUEST_ID})", status.message);

    let attributes = span.events.iter_mut().flat_map(|event| &mut event.attributes);
    for message in attributes.filter(|attribute| attribute.key == "exception.message") {
        *message = attribute("exception.message", status.message.as_str());
    }
}

/// Lets only one service have sampling weights.
pub(super) fn set_weights(trace: &mut [Sent]) {
    for Sent { service, span, .. } in trace {
        let is_sampled = SHOP_SERVICES.get(*service) == Some(&SAMPLED_SERVICE);
        span.trace_state = if is_sampled { "ot=th:c".to_owned() } else { String::new() };
    }
}

/// Gives a failed trace a kind of error that no other has.
pub(super) fn with_rare_error(mut trace: Vec<Sent>) -> Vec<Sent> {
    let message = format!("checksum mismatch in {ORDER_ID}");

    for Sent { span, .. } in trace.iter_mut().filter(|sent| has_failed(&sent.span)) {
        span.status.get_or_insert_default().message.clone_from(&message);
        for event in span.events.iter_mut().filter(|event| event.name == "exception") {
            event.attributes = vec![
                attribute("exception.type", "ChecksumMismatch"),
                attribute("exception.message", message.as_str()),
            ];
        }
    }
    trace
}

/// Names a client span by a statement of over a kilobyte.
pub(super) fn with_long_name(mut trace: Vec<Sent>) -> Vec<Sent> {
    if let Some(client) = trace.iter_mut().find(|sent| sent.span.kind() == SpanKind::Client) {
        client.span.name = format!("SELECT * FROM products WHERE id IN ({}?)", "?, ".repeat(400));
    }
    trace
}

/// Gives a server span a list of routes.
pub(super) fn with_list(mut trace: Vec<Sent>) -> Vec<Sent> {
    if let Some(server) = trace.iter_mut().find(|sent| sent.span.kind() == SpanKind::Server) {
        set(&mut server.span, attribute("http.route", array_value(["/cart", "/basket"])));
    }
    trace
}

pub(super) fn has_failed(span: &Span) -> bool {
    span.status.as_ref().is_some_and(|status| status.code() == StatusCode::Error)
}

fn set(span: &mut Span, new: KeyValue) {
    span.attributes.retain(|attribute| attribute.key != new.key);
    span.attributes.push(new);
}

pub(super) fn value<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a Value> {
    attributes.iter().find(|attribute| attribute.key == key)?.value.as_ref()?.value.as_ref()
}

pub(super) fn string(attributes: &[KeyValue], key: &str) -> Option<String> {
    match value(attributes, key)? {
        Value::StringValue(string) => Some(string.clone()),
        _ => None,
    }
}
