//! Finds lost context where the address of a call names no service: on the local host, and over queues.
//!
//! Both sides record the port or the queue, which counts lack. So the sample says how much was sent over each such
//! *channel*, and how much of what a service received there has continued a trace.

use std::collections::{BTreeMap, BTreeSet};

use vivace_api::checkup::CheckupFinding;
use vivace_api::explain::Example;
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::conventions::spellings::QUEUE;
use vivace_model::quantity::percent;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{ResourceSpans, Span};
use vivace_query::{Sample, SampledTrace};
use vivace_trace::roles::{self, Call, Outcome, Role, keys, peer_name};
use vivace_trace::shared_ids::id_number;
use vivace_traceql_syntax::ast::Kind;

use super::finding::{AFFECTED_MIN, is_standing, subject};
use super::sampled::{example, service_of};
use crate::addresses::is_local;
use crate::namesakes::{Namesakes, ServiceKey};
use crate::plain::{attributes_of, spans_of, text};

/// The host by which a server was addressed, perhaps with its port or within a URL.
const HOST_KEYS: [&str; 4] = ["url.full", "http.url", "http.host", "server.address"];

/// What carries calls or messages from one service to another.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Channel<'a> {
    /// Each pod has a local host of its own.
    LocalPort {
        pod: Option<&'a str>,
        port: u16,
    },
    Queue {
        system: Option<&'a str>,
        name: &'a str,
    },
}

/// The sampled traffic of each environment and channel.
#[derive(Default)]
struct Channels<'a>(BTreeMap<(Option<&'a str>, Channel<'a>), Traffic>);

/// Its numbers are weighted, so they stand for all traces.
#[derive(Default)]
struct Traffic {
    /// The successful calls or messages. A failed one may never have arrived.
    sent: f64,
    /// Those of them that no span of their trace has answered, by their sender.
    unanswered: BTreeMap<ServiceKey, f64>,
    received: BTreeMap<ServiceKey, Received>,
}

#[derive(Default)]
struct Received {
    /// The calls or messages that a parent or a link ties to their sender.
    continued: f64,
    /// The requests that begin a trace.
    begun: f64,
    /// The same without weights. One rare trace may stand for many.
    sampled_begun: f64,
    example: Option<Example>,
}

pub(super) fn lost_context(sample: &Sample, namesakes: &Namesakes) -> Vec<CheckupFinding> {
    let mut channels = Channels::default();
    for trace in &sample.traces {
        channels.add_trace(trace, namesakes);
    }

    let mut findings = Vec::new();
    for ((_, channel), traffic) in &channels.0 {
        findings.extend(traffic.received.keys().filter_map(|receiver| traffic.finding(channel, receiver)));
    }
    findings
}

impl<'a> Channels<'a> {
    fn add_trace(&mut self, trace: &'a SampledTrace, namesakes: &Namesakes) {
        let resources = &trace.spans.resource_spans;
        let roles = roles::of_spans(resources);
        let spans =
            resources.iter().flat_map(|resource| spans_of(resource).map(move |span| (resource, span)));
        let spans: Vec<_> = spans.zip(&roles).collect();
        let matched: BTreeSet<u64> = trace.matched.iter().copied().collect();

        // Some SDKs put a consumer below its poll, and the links on either of them.
        let has_links = spans.iter().any(|((_, span), _)| !span.links.is_empty());
        let root_poll =
            spans.iter().find(|((_, span), role)| is_root(span) && role.call == Some(Call::Receive));
        let root_poll = root_poll.map(|((_, span), _)| &span.span_id);

        for &((resource, span), role) in &spans {
            if role.is_health_check || !matched.contains(&id_number(&span.span_id)) {
                continue;
            }
            let Some(channel) = Channel::of(resource, span, role) else { continue };
            let environment = ENVIRONMENT_KEYS.iter().find_map(|key| text(attributes_of(resource), key));
            let traffic = self.0.entry((environment, channel)).or_default();
            let service = namesakes.shortest(service_of(resource));

            if matches!(role.call, Some(Call::Queue | Call::Remote)) {
                traffic.add_sent(service, role, trace.weight);
                continue;
            }

            let received = traffic.received.entry(service).or_default();
            if !has_links && (is_root(span) || root_poll == Some(&span.parent_span_id)) {
                received.begun += trace.weight;
                received.sampled_begun += 1.0;
                received.example.get_or_insert_with(|| example(trace, span));
            } else {
                received.continued += trace.weight * span.links.len().max(1) as f64;
            }
        }
    }
}

impl Traffic {
    fn add_sent(&mut self, sender: ServiceKey, role: &Role, weight: f64) {
        if role.outcome != Outcome::Ok {
            return;
        }

        self.sent += weight;
        *self.unanswered.entry(sender).or_default() += if role.callee.is_none() { weight } else { 0.0 };
    }

    fn finding(&self, channel: &Channel<'_>, receiver: &ServiceKey) -> Option<CheckupFinding> {
        let received = self.received.get(receiver)?;
        let (sender, _) = self.unanswered.iter().max_by(|(_, one), (_, other)| one.total_cmp(other))?;

        // Browsers and other systems begin traces, too. So only what was sent here, and is missing there, is lost.
        let lost = received.begun.min(self.sent - received.continued);
        let all = lost + received.continued;
        if received.sampled_begun < AFFECTED_MIN || !is_standing(lost, all) {
            return None;
        }

        let from = subject(sender);
        let to = subject(receiver);
        let share = percent(lost / all);
        let summary = match channel {
            Channel::LocalPort { port, .. } => {
                format!(
                    "{from} calls {to} at localhost:{port}, which begins a new trace for {share} of these calls."
                )
            }
            Channel::Queue { name, .. } => {
                format!(
                    "{from} sends messages over {name} to {to}, which begins a new trace without a link for {share} of them."
                )
            }
        };
        Some(CheckupFinding {
            service: sender.text.clone(),
            summary,
            spans: lost.round() as u64,
            example: received.example.clone(),
            ..CheckupFinding::default()
        })
    }
}

impl<'a> Channel<'a> {
    /// None unless the span sends over a channel, or is a request that came over one.
    fn of(resource: &'a ResourceSpans, span: &'a Span, role: &Role) -> Option<Self> {
        let request = role.is_request.then(|| Kind::from_number(span.kind));
        let port = match (role.call, request) {
            (Some(Call::Queue), _) | (_, Some(Kind::Consumer)) => {
                let name = QUEUE.iter().find_map(|key| text(&span.attributes, key))?;
                return Some(Self::Queue { system: text(&span.attributes, keys::MESSAGING_SYSTEM), name });
            }
            (Some(Call::Remote), _) => local_port(span, "net.peer.name", "net.peer.port")?,
            (_, Some(Kind::Server)) => local_port(span, "net.host.name", "net.host.port")?,
            _ => return None,
        };
        Some(Self::LocalPort { pod: text(attributes_of(resource), "k8s.pod.name"), port })
    }
}

/// The port of the server, if that was addressed as the local host. Older conventions name it differently on each side.
fn local_port(span: &Span, older_host_key: &str, older_port_key: &str) -> Option<u16> {
    let address =
        HOST_KEYS.into_iter().chain([older_host_key]).find_map(|key| text(&span.attributes, key))?;
    let without_scheme = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = without_scheme.split(['/', '?']).next()?;
    let host = peer_name(authority);
    if !is_local(&host) {
        return None;
    }

    match authority.rsplit_once(':').filter(|_| host != authority) {
        Some((_, port)) => port.parse().ok(),
        None => port_in(span, "server.port").or_else(|| port_in(span, older_port_key)),
    }
}

fn port_in(span: &Span, key: &str) -> Option<u16> {
    let attribute = span.attributes.iter().find(|attribute| attribute.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::IntValue(port) => u16::try_from(*port).ok(),
        Value::StringValue(port) => port.parse().ok(),
        _ => None,
    }
}

fn is_root(span: &Span) -> bool {
    span.parent_span_id.iter().all(|byte| *byte == 0)
}
