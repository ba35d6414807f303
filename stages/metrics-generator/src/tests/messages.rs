//! Messages whose producer and consumer are in different traces and partitions.

use vivace_proto::otlp::trace::span::Link;
use vivace_testkit::attribute;

use super::*;

const MESSAGES: u64 = 400;

/// Sends a message each second, with kills in between. Each pair of partitions has as many. Returns the requests to the
/// consumer that come from the producer, from the broker, and from anybody.
async fn requests(slots: u32) -> [f64; 3] {
    let mut world = World::new(41).await;
    world.config.slots = slots;
    let mut process = world.start();
    for id in 1..=MESSAGES {
        let of_trace = |trace: u64, kind| Span {
            trace_id: [trace.to_be_bytes(), id.to_be_bytes()].concat(),
            kind,
            attributes: vec![attribute("messaging.system", "kafka")],
            ..span(1, "orders", 5)
        };
        let sent = of_trace(1, 4);
        let link = Link { trace_id: sent.trace_id.clone(), span_id: sent.span_id.clone(), ..Link::default() };
        let processed = Span { links: vec![link], ..of_trace(2, 5) };
        world.append(id, record(&[("service.name", "cart")], vec![sent])).await;
        sleep(Duration::from_secs(1)).await;
        if id.is_multiple_of(5) {
            world.log.handle().duplicate_next_append();
        }
        let partition = id / u64::from(PARTITIONS);
        world.append(partition, record(&[("service.name", "billing")], vec![processed])).await;
        if id.is_multiple_of(67) {
            drop(process);
            process = world.start();
        }
    }
    world.catch_up().await;
    process.stop().await;
    [("client", "cart"), ("client", "kafka"), ("server", "billing")]
        .map(|label| world.receiver.increase("traces_service_graph_request_total", &[label]))
}

#[tokio::test(start_paused = true)]
async fn each_message_is_an_edge_from_its_producer_across_partitions_and_kills() {
    let all = MESSAGES as f64;
    assert_eq!(requests(1).await, [all, 0.0, all]);
}

#[tokio::test(start_paused = true)]
async fn messages_from_another_slot_count_for_the_broker() {
    let all = MESSAGES as f64;
    assert_eq!(requests(2).await, [all / 2.0, all / 2.0, all]);
}
