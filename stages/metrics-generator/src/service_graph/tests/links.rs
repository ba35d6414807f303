//! Messages whose consumer names the producer by a link.

use vivace_proto::otlp::trace::span::Link;
use vivace_testkit::attribute;

use super::*;

const CART: &str = r#"{client="cart",server="billing",connection_type="messaging_system"}"#;
const KAFKA: &str = r#"{client="kafka",server="billing",connection_type="virtual_node"}"#;

/// Producers have the same span id, each in a trace of its own.
fn producer(trace: u8) -> Span {
    Span { trace_id: vec![trace; 16], ..span(kind::PRODUCER, 1, 99) }
}

fn link(trace: u8) -> Link {
    Link { trace_id: vec![trace; 16], span_id: vec![1; 8], ..Link::default() }
}

/// A root that links to the producers of these traces.
fn consumer(traces: &[u8]) -> Span {
    let links = traces.iter().copied().map(link).collect();
    with(Span { links, ..span(kind::CONSUMER, 2, 0) }, &[("messaging.system", "kafka")])
}

#[test]
fn either_side_may_come_first_also_before_a_restart() {
    let sides = [("cart", producer(1)), ("billing", consumer(&[1]))];
    for order in [[0, 1], [1, 0]] {
        let [first, second] = order.map(|side| sides[side].clone());
        let mut world = World::requests_with(|_| ());
        world.fold(14, first.0, vec![first.1]);
        assert!(world.requests().is_empty());
        world.metrics = serde_json::from_str(&serde_json::to_string(&world.metrics).unwrap()).unwrap();
        world.fold(1, second.0, vec![second.1]);
        assert_eq!(world.requests(), [format!("{CART} 1")]);
        assert_eq!(world.requests(), [format!("{CART} 1")], "it counts once");
        assert_eq!(world.metrics.status().unpaired_spans, 0);
    }
}

#[test]
fn a_batch_counts_once_for_each_producer_and_missing_ones_for_the_broker() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "cart", vec![producer(1), producer(2), producer(4)]);
    world.fold(2, "billing", vec![consumer(&[1, 2, 1, 3])]);
    assert_eq!(world.requests(), [format!("{CART} 2"), format!("{KAFKA} 1")]);
}

#[test]
fn no_user_sends_messages() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "billing", vec![with(consumer(&[1]), &[])]);
    assert!(world.requests().is_empty(), "nothing names the other side");
    assert_eq!(world.metrics.status().unpaired_spans, 1);
    let invalid = Span { links: vec![Link { span_id: vec![1; 3], ..link(1) }], ..consumer(&[]) };
    world.fold(1, "billing", vec![consumer(&[]), invalid]);
    assert_eq!(world.requests(), [format!("{KAFKA} 2")]);
}

#[test]
fn a_producer_that_is_parent_and_linked_counts_once() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "cart", vec![producer(7), producer(1)]);
    // The third link leads to no message.
    world.fold(2, "billing", vec![Span { parent_span_id: vec![1; 8], ..consumer(&[7, 1, 3]) }]);
    assert_eq!(world.requests(), [format!("{CART} 2")]);
}

#[test]
fn other_links_are_no_messages() {
    let mut world = World::requests_with(|_| ());
    world.fold(1, "cart", vec![producer(1), Span { kind: kind::CLIENT, ..producer(2) }]);
    world.fold(2, "billing", vec![consumer(&[2])]);
    world.fold(2, "web", vec![Span { kind: kind::SERVER, ..consumer(&[1]) }]);
    let user = r#"{client="user",server="web",connection_type="virtual_node"} 1"#;
    assert_eq!(world.requests(), [format!("{KAFKA} 1"), user.to_owned()]);
}

#[test]
fn the_consumer_tells_how_many_messages_there_were() {
    let sampled = |mut span: Span, ratio| {
        span.attributes.push(attribute("ratio", ratio));
        span
    };
    let mut world = World::requests_with(|settings| settings.span_multiplier_key = "ratio".to_owned());
    world.fold(1, "cart", vec![sampled(producer(1), 0.1)]);
    world.fold(2, "billing", vec![sampled(consumer(&[1, 2]), 0.5)]);
    assert_eq!(world.requests(), [format!("{CART} 2"), format!("{KAFKA} 2")]);
}

#[test]
fn messages_wait_for_later_partitions_when_other_spans_must_go() {
    let mut world = World::requests_with(|settings| settings.max_items = 20);
    world.fold(1, "cart", vec![producer(1)]);
    world.fold(1, "billing", vec![consumer(&[2])]);
    world.fold(14, "web", (1..=50).map(client).collect());
    assert!(world.metrics.status().hurried_spans > 0);
    world.fold(2, "billing", vec![consumer(&[1])]);
    world.fold(2, "cart", vec![producer(2)]);
    assert_eq!(world.requests(), [format!("{CART} 2")]);
}

#[test]
fn links_beyond_the_limit_do_not_wait() {
    let mut world = World::requests_with(|settings| settings.max_items = 20);
    world.fold(14, "billing", vec![consumer(&(1..=210).collect::<Vec<_>>())]);
    assert_eq!(world.requests(), [format!("{KAFKA} 200")]);
    assert_eq!(world.requests(), [format!("{KAFKA} 210")]);
}
