//! Requests between services, which Grafana draws as a graph.
//! Owns: the metrics `traces_service_graph_*` and their labels.
//! Does not own: finding the two sides of a request (`requests`), what is read of a span (`sides`).

mod requests;
mod sides;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{GeneratorSettings, Processor, UnixNanos};

use crate::counter::Counter;
use crate::histogram::{Histogram, HistogramLayout};
use crate::labels::{Labels, label_name};
use crate::limiter::Limiter;
use crate::registry::{EntityMetrics, Family};
use crate::series::{Metric, MetricType, SeriesSink};
use crate::spans::{SpanView, kind};
use crate::tick::Tick;
use crate::weight::Weight;
use requests::{Connection, Edge, Requests};
use sides::{Side, SideReader, linked_producers};

static REQUESTS: Metric<'static> = Metric {
    name: "traces_service_graph_request_total",
    metric_type: MetricType::Counter,
    help: "Number of requests between two services.",
};
static FAILED: Metric<'static> = Metric {
    name: "traces_service_graph_request_failed_total",
    metric_type: MetricType::Counter,
    help: "Number of requests between two services that failed.",
};
static SERVER: Metric<'static> = Metric {
    name: "traces_service_graph_request_server_seconds",
    metric_type: MetricType::Histogram,
    help: "Duration of requests between two services in seconds, as the server sees it.",
};
static CLIENT: Metric<'static> = Metric {
    name: "traces_service_graph_request_client_seconds",
    metric_type: MetricType::Histogram,
    help: "Duration of requests between two services in seconds, as the client sees it.",
};
static MESSAGING: Metric<'static> = Metric {
    name: "traces_service_graph_request_messaging_system_seconds",
    metric_type: MetricType::Histogram,
    help: "Time in seconds that messages spend between producer and consumer.",
};
static CONNECTION: Metric<'static> = Metric {
    name: "traces_service_graph_connection_info",
    metric_type: MetricType::Gauge,
    help: "Services that are connected.",
};

/// Labels that no attribute may have, because metrics have them already.
const RESERVED: [&str; 7] =
    ["client", "server", "connection_type", "virtual_node", "le", "__name__", "__metrics_gen_instance"];

/// The service graph of a tenant.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceGraph {
    family: Family<EdgeMetrics>,
    requests: Requests,
    #[serde(skip)]
    sides: SideReader,
    /// What the settings ask for.
    #[serde(skip)]
    plan: Plan,
    /// Kept for its memory.
    #[serde(skip)]
    labels: Labels,
}

/// What is counted of requests with equal labels.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EdgeMetrics {
    requests: Counter,
    failed: Counter,
    server: Histogram,
    client: Histogram,
    messaging: Histogram,
    has_info: bool,
}

#[derive(Debug, Default)]
struct Plan {
    has_requests: bool,
    has_latency: bool,
    has_messaging: bool,
    has_info: bool,
    has_virtual_node: bool,
    dimensions: Vec<Dimension>,
    layout: HistogramLayout,
    /// How long a span waits for the other side of its request.
    wait: Duration,
    /// Most spans that wait.
    waiting_max: usize,
}

/// Labels that are made of an attribute.
#[derive(Debug)]
struct Dimension {
    /// Attributes whose keys lead to this label. The first that a span has gives the value.
    keys: Vec<String>,
    label: DimensionLabel,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DimensionLabel {
    /// One label for both sides.
    Shared(String),
    /// One label for the client's attribute, one for the server's.
    Prefixed { client: String, server: String },
}

impl ServiceGraph {
    /// To be called after creation and loading, and with each change of settings.
    pub(crate) fn prepare(&mut self, settings: &GeneratorSettings, limiter: &mut Limiter) {
        self.plan = Plan::new(settings);
        self.sides = SideReader::new(&settings.processor.service_graphs);
        self.family.prepare(self.plan.series(), limiter);
        if !self.plan.is_on() {
            self.family.end_all();
            self.requests = Requests::default();
        }
    }

    /// Takes note of a span. Most are counted at the next tick, with the other side of their request.
    pub(crate) fn fold(
        &mut self,
        span: &SpanView<'_>,
        appended: UnixNanos,
        weight: Weight,
        limiter: &mut Limiter,
    ) {
        let is_client = matches!(span.kind, kind::CLIENT | kind::PRODUCER);
        let is_server = matches!(span.kind, kind::SERVER | kind::CONSUMER);
        if !(is_client || is_server) || !self.plan.is_on() || span.resource.service_name.is_empty() {
            return;
        }
        let Self { family, requests, sides, plan, labels } = self;
        let side = sides.read(span, appended, weight);
        let mut count = |edge: &Edge<'_>| plan.count(edge, family, labels, limiter);
        // Databases send no spans.
        if span.kind == kind::CLIENT
            && let Some(database) = sides.database(span)
        {
            count(&Edge::to(&database, &side, Connection::Database));
            return;
        }
        let mut add = |side: Side| {
            if requests.len() >= plan.waiting_max {
                // Free half of the room, so that the next spans need not do this again.
                requests.make_room(appended, plan.wait, plan.waiting_max / 2, &mut count);
            }
            if is_client {
                requests.add_client(side);
            } else {
                requests.add_server(side);
            }
        };
        let producers = linked_producers(span);
        for &producer in &producers {
            add(side.link_to(producer));
        }
        // A root with links has no other client.
        if producers.is_empty() || side.parent_id != 0 {
            add(side);
        }
    }

    /// To be called at each tick, after the last span.
    pub(crate) fn advance(&mut self, tick: Tick, limiter: &mut Limiter) {
        let Self { family, requests, sides, plan, labels } = self;
        requests.flush_due(tick.at, plan.wait, &mut |edge| plan.count(edge, family, labels, limiter));
        sides.forget_names();
        family.advance(tick);
    }

    /// See [`Family::write`].
    pub(crate) fn write(&self, from: usize, sink: &mut dyn SeriesSink) -> Option<usize> {
        let plan = &self.plan;
        self.family.write(from, sink, |edge, writer| {
            let is_ended = writer.is_ended();
            if plan.has_requests || is_ended {
                writer.counter(&REQUESTS, &edge.requests);
                writer.counter(&FAILED, &edge.failed);
            }
            if plan.has_latency || is_ended {
                writer.histogram(&SERVER, &edge.server, &plan.layout);
                writer.histogram(&CLIENT, &edge.client, &plan.layout);
            }
            if plan.has_messaging || is_ended {
                writer.histogram(&MESSAGING, &edge.messaging, &plan.layout);
            }
            if edge.has_info && (plan.has_info || is_ended) {
                writer.info(&CONNECTION);
            }
        })
    }

    /// See [`Family::written`].
    pub(crate) fn written(&mut self, limiter: &mut Limiter) {
        self.family.written(limiter);
    }

    /// Whether spans wait for the other side of their request.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.requests.len() > 0
    }

    /// Spans since the process started whose other side neither came nor has a name, so that there is no edge.
    pub(crate) const fn unpaired(&self) -> u64 {
        self.requests.unpaired
    }

    /// Spans since the process started that did not wait for the whole time, because there were too many.
    pub(crate) const fn hurried(&self) -> u64 {
        self.requests.hurried
    }

    /// See [`Family::labels`].
    pub(crate) fn labels(&self) -> impl Iterator<Item = &Labels> {
        self.family.labels()
    }
}

impl Plan {
    fn new(settings: &GeneratorSettings) -> Self {
        let own = &settings.processor.service_graphs;
        let has_latency = settings.makes(Processor::ServiceGraphsLatency);
        let mut dimensions: Vec<Dimension> = Vec::new();
        for key in &own.dimensions {
            let dimension = Dimension::new(key, own.enable_client_server_prefix);
            // Receivers refuse labels that come twice.
            match dimensions.iter_mut().find(|other| other.label == dimension.label) {
                Some(other) => other.keys.extend(dimension.keys),
                None => dimensions.push(dimension),
            }
        }
        // Settings in another order lead to the same series.
        dimensions.sort_by(|one, other| one.label.cmp(&other.label));
        Self {
            has_requests: settings.makes(Processor::ServiceGraphsRequest),
            has_latency,
            has_messaging: has_latency && own.enable_messaging_system_latency_histogram,
            has_info: settings.makes(Processor::ServiceGraphsConnectionInfo),
            has_virtual_node: own.enable_virtual_node_label,
            dimensions,
            layout: HistogramLayout::of(settings, &own.histogram_buckets),
            wait: own.wait,
            waiting_max: if own.max_items == 0 { usize::MAX } else { own.max_items as usize },
        }
    }

    const fn is_on(&self) -> bool {
        self.has_requests || self.has_latency || self.has_info
    }

    /// How many series an edge has.
    fn series(&self) -> u32 {
        let histograms = 2 * u32::from(self.has_latency) + u32::from(self.has_messaging);
        2 * u32::from(self.has_requests) + histograms * self.layout.series() + u32::from(self.has_info)
    }

    /// Counts a request.
    fn count(
        &self,
        edge: &Edge<'_>,
        family: &mut Family<EdgeMetrics>,
        labels: &mut Labels,
        limiter: &mut Limiter,
    ) {
        labels.clear();
        self.add_labels(edge, labels);
        let (client, server) = (edge.client.span, edge.server.span);
        let metrics = family.entity(labels, client.appended.max(server.appended), limiter);
        // An edge is only seen if neither side was dropped by a sampler, so the rarer one tells how many there were.
        // Not so for a link: without its producer, it counts for the broker.
        let is_client_rarer = client.weight.millionths() > server.weight.millionths() && !server.is_link();
        let weight = if is_client_rarer { client.weight } else { server.weight };
        let observe = |histogram: &mut Histogram, nanos: u64, span: &Side| {
            histogram.observe(&self.layout, nanos, weight, span.trace_id(), span.end);
        };
        if self.has_requests {
            metrics.requests.add(weight);
            if client.has_failed || server.has_failed {
                metrics.failed.add(weight);
            }
        }
        if self.has_latency {
            observe(&mut metrics.server, server.nanos(), server);
            observe(&mut metrics.client, client.nanos(), client);
        }
        if self.has_messaging && edge.connection == Connection::Messaging {
            observe(&mut metrics.messaging, server.start.0.saturating_sub(client.end.0), server);
        }
        metrics.has_info |= self.has_info;
    }

    fn add_labels(&self, edge: &Edge<'_>, labels: &mut Labels) {
        labels.add("client", edge.client.name);
        labels.add("server", edge.server.name);
        labels.add("connection_type", edge.connection.name());
        if self.has_virtual_node && edge.connection == Connection::VirtualNode {
            labels.add("virtual_node", if edge.client.has_span { "server" } else { "client" });
        }
        for Dimension { keys, label } in &self.dimensions {
            let [of_client, of_server] = [edge.client, edge.server].map(|node| node.dimension(keys));
            match label {
                DimensionLabel::Shared(label) => {
                    labels.add(label, if of_server.is_empty() { of_client } else { of_server });
                }
                DimensionLabel::Prefixed { client, server } => {
                    labels.add(client, of_client);
                    labels.add(server, of_server);
                }
            }
        }
    }
}

impl Dimension {
    fn new(key: &str, is_prefixed: bool) -> Self {
        let label = if is_prefixed {
            DimensionLabel::Prefixed {
                client: label_name(&format!("client_{key}")),
                server: label_name(&format!("server_{key}")),
            }
        } else {
            let label = label_name(key);
            let is_reserved = RESERVED.contains(&label.as_str());
            DimensionLabel::Shared(if is_reserved { format!("__{label}") } else { label })
        };
        Self { keys: vec![key.to_owned()], label }
    }
}

impl EntityMetrics for EdgeMetrics {
    fn advance(&mut self, tick: Tick) {
        self.requests.advance(tick);
        self.failed.advance(tick);
        self.server.advance(tick);
        self.client.advance(tick);
        self.messaging.advance(tick);
    }

    fn written(&mut self) {
        self.requests.written();
        self.failed.written();
        self.server.written();
        self.client.written();
        self.messaging.written();
    }
}
