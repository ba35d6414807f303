mod links;

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_model::{Random, ServiceGraphSettings};
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::attribute;

use super::*;
use crate::spans::read_record;
use crate::tenant_metrics::{Cursor, TenantMetrics};
use crate::testing::{Lines, record};

const TICK: u64 = 15;

/// The metrics of a tenant. A span waits for 10 s.
struct World {
    metrics: TenantMetrics,
    /// The newest tick, in seconds.
    now: u64,
}

fn settings(
    processors: &[Processor],
    change: impl FnOnce(&mut ServiceGraphSettings),
) -> Arc<GeneratorSettings> {
    let processors = processors.iter().copied().collect();
    let mut settings = GeneratorSettings { processors, ..GeneratorSettings::default() };
    change(&mut settings.processor.service_graphs);
    Arc::new(settings)
}

impl World {
    fn new(processors: &[Processor], change: impl FnOnce(&mut ServiceGraphSettings)) -> Self {
        Self { metrics: TenantMetrics::new(settings(processors, change)), now: 3000 }
    }

    /// Counts requests only.
    fn requests_with(change: impl FnOnce(&mut ServiceGraphSettings)) -> Self {
        Self::new(&[Processor::ServiceGraphsRequest], change)
    }

    /// Adds spans of a service, received so many seconds after the tick.
    fn fold(&mut self, after: u64, service: &str, spans: Vec<Span>) {
        assert!(after < TICK);
        let at = UnixNanos::from_secs(self.now + after);
        let region = format!("{service}-1");
        let record = record(&[("service.name", service), ("region", region.as_str())], spans);
        read_record(&record, &mut |span| self.metrics.fold(span, at));
    }

    fn tick(&mut self) -> Vec<String> {
        self.now += TICK;
        self.metrics
            .advance(Tick { at: UnixNanos::from_secs(self.now), interval: Duration::from_secs(TICK) });
        let mut lines = Lines::default();
        assert_eq!(self.metrics.write(Cursor::default(), &mut lines), None);
        self.metrics.written();
        lines.lines
    }

    /// The counters of requests after the next tick: labels and value.
    fn requests(&mut self) -> Vec<String> {
        let lines = self.tick();
        let counters =
            lines.iter().filter_map(|line| line.strip_prefix("traces_service_graph_request_total"));
        counters.map(|line| line.trim_end_matches(" new").to_owned()).collect()
    }
}

/// A span of the one trace. Parent 0 makes a root.
fn span(kind: i32, id: u8, parent: u8) -> Span {
    let parent_span_id = if parent == 0 { Vec::new() } else { vec![parent; 8] };
    Span { kind, trace_id: vec![7; 16], parent_span_id, ..crate::testing::span(id, "", 250) }
}

fn client(id: u8) -> Span {
    span(kind::CLIENT, id, 99)
}

fn server(id: u8, parent: u8) -> Span {
    span(kind::SERVER, id, parent)
}

fn with(span: Span, attributes: &[(&str, &str)]) -> Span {
    Span { attributes: attributes.iter().map(|(key, value)| attribute(key, value)).collect(), ..span }
}

#[test]
fn either_side_may_come_first_also_in_another_tick() {
    let sides = |id| [("web", client(id)), ("shop", server(id + 1, id))];
    for order in [[0, 1], [1, 0]] {
        let mut world = World::requests_with(|_| ());
        let [first, second] = order.map(|side| sides(1)[side].clone());
        world.fold(1, first.0, vec![first.1]);
        world.fold(2, second.0, vec![second.1]);
        assert_eq!(world.requests(), [r#"{client="web",server="shop"} 1"#]);
        let [first, second] = order.map(|side| sides(3)[side].clone());
        world.fold(14, first.0, vec![first.1]);
        assert_eq!(world.requests(), [r#"{client="web",server="shop"} 1"#]);
        world.fold(1, second.0, vec![second.1]);
        assert_eq!(world.requests(), [r#"{client="web",server="shop"} 2"#]);
        assert_eq!(world.requests(), [r#"{client="web",server="shop"} 2"#], "each request counts once");
    }
}

#[test]
fn a_client_span_can_have_several_servers() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "shop", vec![server(2, 1), server(3, 1)]);
    world.fold(8, "web", vec![client(1)]);
    world.fold(9, "stock", vec![server(4, 1)]);
    let expected = [r#"{client="web",server="shop"} 2"#, r#"{client="web",server="stock"} 1"#];
    assert_eq!(world.requests(), expected);
    world.fold(1, "stock", vec![server(5, 1)]);
    let expected = [r#"{client="web",server="shop"} 2"#, r#"{client="web",server="stock"} 2"#];
    assert_eq!(world.requests(), expected);
}

#[test]
fn both_sides_may_have_the_same_span_id() {
    let mut world = World::requests_with(|_| ());
    // Their parent is a client span, too, but not the one that made the request.
    world.fold(1, "web", vec![client(1)]);
    world.fold(1, "proxy", vec![span(kind::CLIENT, 2, 1)]);
    world.fold(1, "shop", vec![server(2, 1)]);
    assert_eq!(world.requests(), [r#"{client="proxy",server="shop"} 1"#]);

    let mut world = World::requests_with(|_| ());
    world.fold(1, "shop", vec![server(1, 0)]);
    world.fold(2, "web", vec![span(kind::CLIENT, 1, 0)]);
    assert_eq!(world.requests(), [r#"{client="web",server="shop"} 1"#], "roots");
}

#[test]
fn each_request_of_a_random_trace_counts_once() {
    const SERVICES: [&str; 4] = ["web", "shop", "stock", "bank"];
    for seed in 0..50 {
        let random = Random::seeded(seed);
        let mut servers = vec![(1, "web")];
        let mut spans = vec![("web", server(1, 0))];
        let root = r#"{client="user",server="web",connection_type="virtual_node"}"#;
        let mut expected = BTreeMap::from([(root.to_owned(), 1)]);
        for id in (2..100).step_by(2) {
            let [caller, service, tracer] = random.bytes::<3>().map(usize::from);
            let (caller_id, caller) = servers[caller % servers.len()];
            let service = SERVICES[service % SERVICES.len()];
            // Some tracers give both sides one id.
            let (server_id, parent) = if tracer % 4 == 0 { (id, caller_id) } else { (id + 1, id) };
            spans.push((caller, span(kind::CLIENT, id, caller_id)));
            spans.push((service, server(server_id, parent)));
            servers.push((server_id, service));
            *expected.entry(format!(r#"{{client="{caller}",server="{service}"}}"#)).or_default() += 1;
        }
        // They are received in any order within 10 s, with a tick in between. Spans of one id come together.
        let mut received: Vec<(u64, &str, Span)> = Vec::new();
        let mut times = BTreeMap::new();
        for (service, span) in spans {
            let time = times.entry(span.span_id.clone());
            let time = *time.or_insert_with(|| 10 + u64::from(random.bytes::<1>()[0] % 10));
            received.push((time, service, span));
        }
        received.sort_by_key(|(after, ..)| *after);
        let mut world = World::requests_with(|_| ());
        let (first, second) = received.split_at(received.partition_point(|(after, ..)| *after < TICK));
        for half in [first, second] {
            for (after, service, span) in half {
                world.fold(after % TICK, service, vec![span.clone()]);
            }
            world.tick();
        }
        let mut found = world.requests();
        found.sort();
        let expected = expected.into_iter().map(|(labels, count)| format!("{labels} {count}"));
        assert_eq!(found, expected.collect::<Vec<_>>(), "seed {seed}");
    }
}

#[test]
fn all_roots_of_a_trace_are_called_by_the_user() {
    let mut world = World::requests_with(|_| ());
    let named = with(server(4, 0), &[("peer.service", "partner")]);
    world.fold(1, "web", vec![server(1, 0), server(2, 0), server(3, 0), named]);
    let expected = [
        r#"{client="user",server="web",connection_type="virtual_node"} 3"#,
        r#"{client="partner",server="web",connection_type="virtual_node"} 1"#,
    ];
    assert_eq!(world.requests(), expected);
}

#[test]
fn a_span_without_a_known_other_side_makes_no_edge() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "web", vec![client(1), server(2, 98), span(1, 3, 1)]);
    // A span with an invalid id is left out, so it is not the parent of a root.
    world.fold(1, "web", vec![Span { span_id: Vec::new(), ..client(4) }, server(5, 0)]);
    let root = r#"{client="user",server="web",connection_type="virtual_node"} 1"#;
    assert_eq!(world.requests(), [root]);
    assert_eq!(world.metrics.status().unpaired_spans, 2);
}

#[test]
fn a_peer_without_spans_is_named_by_its_client() {
    let mut world = World::requests_with(|settings| settings.enable_virtual_node_label = true);
    let call = |id| with(client(id), &[("peer.service", "bank")]);
    world.fold(1, "shop", vec![call(1), call(2)]);
    world.fold(2, "bank-api", vec![server(3, 2)]);
    world.fold(3, "web", vec![server(4, 0)]);
    let expected = [
        r#"{client="shop",server="bank-api"} 1"#,
        r#"{client="shop",server="bank",connection_type="virtual_node",virtual_node="server"} 1"#,
        r#"{client="user",server="web",connection_type="virtual_node",virtual_node="client"} 1"#,
    ];
    assert_eq!(world.requests(), expected);
}

#[test]
fn the_newer_attribute_for_peers_comes_first() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "shop", vec![with(client(1), &[("peer.service", "old"), ("service.peer.name", "post")])]);
    assert_eq!(world.requests(), [r#"{client="shop",server="post",connection_type="virtual_node"} 1"#]);
}

#[test]
fn spans_wait_in_the_time_of_the_log() {
    let mut world = World::requests_with(|_| ());
    let call = |id| with(client(id), &[("peer.service", "shop")]);
    world.fold(4, "early", vec![call(1)]);
    world.fold(6, "late", vec![call(2)]);
    let early = r#"{client="early",server="shop",connection_type="virtual_node"} 1"#;
    assert_eq!(world.requests(), [early]);
    world.fold(0, "shop", vec![server(3, 1), server(4, 2)]);
    assert_eq!(world.requests(), [early, r#"{client="late",server="shop"} 1"#]);
}

#[test]
fn databases_are_named_by_their_server() {
    let database = ("db.name", "orders");
    let address = ("network.peer.address", "10.0.0.1");
    for (attributes, server) in [
        (vec![database], "orders"),
        (vec![("db.system", "redis")], "redis"),
        (vec![database, address], "10.0.0.1"),
        (vec![database, address, ("network.peer.port", "5432")], "10.0.0.1:5432"),
        (vec![database, address, ("server.address", "pg-1")], "pg-1"),
        (vec![database, ("server.address", "pg-1"), ("peer.service", "pg")], "pg"),
        (vec![database, ("peer.service", "pg"), ("service.peer.name", "postgres")], "postgres"),
    ] {
        let mut world = World::requests_with(|_| ());
        world.fold(14, "shop", vec![with(client(1), &attributes)]);
        let expected = format!(r#"{{client="shop",server="{server}",connection_type="database"}} 1"#);
        assert_eq!(world.requests(), [expected]);
        assert_eq!(world.requests().len(), 1, "it does not wait for a server");
    }
}

#[test]
fn a_port_may_be_a_number() {
    let mut world = World::requests_with(|_| ());
    let mut call = with(client(1), &[("db.name", "orders"), ("network.peer.address", "::1")]);
    call.attributes.push(attribute("network.peer.port", 5432));
    world.fold(1, "shop", vec![call]);
    assert_eq!(world.requests(), [r#"{client="shop",server="::1:5432",connection_type="database"} 1"#]);
}

/// Names and values of the sums of all histograms.
fn sums(lines: &[String]) -> Vec<(&str, &str)> {
    let parts = lines.iter().filter_map(|line| line.strip_prefix("traces_service_graph_request_"));
    let sums = parts.filter_map(|line| line.split_once("_seconds_sum{"));
    sums.map(|(name, rest)| (name, rest.split_once("} ").unwrap().1)).collect()
}

#[test]
fn each_side_measures_the_request_and_messages_the_time_between() {
    let mut world = World::new(&[Processor::ServiceGraphsLatency], |settings| {
        settings.enable_messaging_system_latency_histogram = true;
    });
    let sent = span(kind::PRODUCER, 1, 99);
    let second = 1_000_000_000;
    let received = Span {
        start_time_unix_nano: sent.end_time_unix_nano + 2 * second,
        end_time_unix_nano: sent.end_time_unix_nano + 5 * second,
        ..span(kind::CONSUMER, 2, 1)
    };
    world.fold(1, "shop", vec![sent]);
    world.fold(1, "mailer", vec![received]);
    let lines = world.tick();
    assert!(
        lines[0].contains(r#"{client="shop",server="mailer",connection_type="messaging_system",le="0.1"}"#)
    );
    assert_eq!(sums(&lines), [("server", "3 new"), ("client", "0.25 new"), ("messaging_system", "2 new")]);
}

#[test]
fn a_request_with_one_span_takes_as_long_for_both_sides() {
    let mut world = World::new(&[Processor::ServiceGraphsLatency], |_| ());
    world.fold(1, "shop", vec![with(client(1), &[("db.name", "orders")])]);
    world.fold(1, "shop", vec![with(client(2), &[("peer.service", "bank")])]);
    let lines = world.tick();
    let both = [("server", "0.25 new"), ("client", "0.25 new")];
    assert_eq!(sums(&lines), [both, both].concat());
}

#[test]
fn a_request_fails_if_one_side_does() {
    let failed = |span: Span| Span { status: Some(Status { code: 2, message: String::new() }), ..span };
    let mut world = World::requests_with(|_| ());
    world.fold(1, "web", vec![client(1), failed(client(2)), client(3)]);
    world.fold(1, "shop", vec![server(4, 1), server(5, 2), failed(server(6, 3))]);
    let expected = [
        r#"traces_service_graph_request_total{client="web",server="shop"} 3 new"#,
        r#"traces_service_graph_request_failed_total{client="web",server="shop"} 2 new"#,
    ];
    assert_eq!(world.tick(), expected);
}

#[test]
fn the_rarer_side_tells_how_many_requests_there_were() {
    let weighted = |span: Span, ratio: f64| {
        let attributes = vec![attribute("ratio", ratio)];
        Span { attributes, ..span }
    };
    for (of_client, of_server) in [(0.4, 1.0), (1.0, 0.4), (0.4, 0.4)] {
        let mut world = World::requests_with(|settings| settings.span_multiplier_key = "ratio".to_owned());
        world.fold(1, "web", vec![weighted(client(1), of_client)]);
        world.fold(1, "shop", vec![weighted(server(2, 1), of_server)]);
        assert_eq!(world.requests(), [r#"{client="web",server="shop"} 2.5"#]);
    }
}

#[test]
fn attributes_of_both_sides_become_labels() {
    let dimensions = || ["http.route", "region", "http/route", "server"].map(String::from).to_vec();
    let mut world = World::requests_with(|settings| settings.dimensions = dimensions());
    let call = with(client(1), &[("http.route", "/*"), ("server", "x")]);
    world.fold(1, "web", vec![call.clone()]);
    world.fold(1, "shop", vec![with(server(2, 1), &[("http.route", "/pay")])]);
    let labels = r#"client="web",server="shop",__server="x",http_route="/pay",region="shop-1""#;
    assert_eq!(world.requests(), [format!("{{{labels}}} 1")]);

    let mut world = World::requests_with(|settings| {
        settings.dimensions = dimensions();
        settings.enable_client_server_prefix = true;
    });
    world.fold(1, "web", vec![call]);
    world.fold(1, "shop", vec![server(2, 1), server(3, 0)]);
    let labels = r#"client_http_route="/*",client_region="web-1",server_region="shop-1",client_server="x""#;
    let user = r#"client="user",server="shop",connection_type="virtual_node",server_region="shop-1""#;
    let expected = [format!(r#"{{client="web",server="shop",{labels}}} 1"#), format!("{{{user}}} 1")];
    assert_eq!(world.requests(), expected);
}

#[test]
fn with_too_many_spans_the_oldest_wait_for_a_shorter_time() {
    let mut world = World::requests_with(|settings| settings.max_items = 10);
    for id in 1..=10 {
        world.fold(u64::from(id) - 1, "web", vec![client(id)]);
    }
    // There is no room for another, so none waits for more than 5 s: the first five clients are gone.
    world.fold(9, "shop", vec![server(11, 1), server(12, 5), server(13, 6), server(14, 10)]);
    assert_eq!(world.requests(), [r#"{client="web",server="shop"} 2"#]);
    assert_eq!(world.metrics.status().hurried_spans, 5);
}

#[test]
fn spans_that_have_met_make_room() {
    let mut world = World::requests_with(|settings| settings.max_items = 100);
    for id in 1..=200 {
        world.fold(1, "web", vec![Span { trace_id: vec![id; 16], ..client(1) }]);
        world.fold(1, "shop", vec![Span { trace_id: vec![id; 16], ..server(2, 1) }]);
    }
    assert_eq!(world.requests(), [r#"{client="web",server="shop"} 200"#]);
}

#[test]
fn the_gauge_of_connections_is_made_if_asked_for() {
    let requests = |processors: &[Processor]| {
        let mut world = World::new(processors, |_| ());
        world.fold(1, "web", vec![client(1)]);
        world.fold(1, "shop", vec![server(2, 1)]);
        world.tick()
    };
    let gauge = r#"traces_service_graph_connection_info{client="web",server="shop"} 1"#;
    assert_eq!(requests(&[Processor::ServiceGraphsConnectionInfo]), [gauge]);
    assert!(!requests(&[Processor::ServiceGraphs]).contains(&gauge.to_owned()));
}

#[test]
fn what_is_switched_off_ends() {
    let all = [Processor::ServiceGraphs, Processor::ServiceGraphsConnectionInfo];
    let mut world = World::new(&all, |_| ());
    world.fold(14, "web", vec![with(client(1), &[("db.name", "orders")]), client(2)]);
    let before = world.tick().len();
    world.metrics.apply(settings(&[], |_| ()));
    world.fold(1, "shop", vec![server(3, 2)]);
    let lines = world.tick();
    assert!(lines.len() == before && lines.iter().all(|line| line.ends_with(" ended")), "{lines:?}");
    assert!(world.tick().is_empty());
}

#[test]
fn spans_wait_on_after_a_restart() {
    let mut world = World::requests_with(|settings| settings.dimensions = vec!["region".to_owned()]);
    world.fold(13, "web", vec![client(1), with(client(2), &[("peer.service", "bank")])]);
    world.fold(13, "shop", vec![server(3, 4)]);
    assert!(world.requests().is_empty());
    let json = serde_json::to_string(&world.metrics).unwrap();
    let mut restarted = World { metrics: serde_json::from_str(&json).unwrap(), now: world.now };
    assert_eq!(serde_json::to_string(&restarted.metrics).unwrap(), json);
    for world in [&mut world, &mut restarted] {
        world.fold(1, "web", vec![client(4)]);
        world.fold(1, "shop", vec![server(5, 1)]);
    }
    let lines = world.tick();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert_eq!(restarted.tick(), lines);
}
