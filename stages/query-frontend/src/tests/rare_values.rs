//! Searches and lookups of tags that use digests: their answers are those of a scan, and they read few blocks.

use std::sync::Arc;

use futures::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::ReaderConfig;
use vivace_model::Partition;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value::{IntValue, StringValue};
use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_testkit::{array_value, attribute};

use super::counting::CountingStore;
use super::fixture::{Fixture, Options, span, traces};
use super::long_traces::{BEGIN, id};
use crate::Config;

const BLOCKS: u64 = 12;
const TRACES: u64 = 4;
const HOUR: u64 = 3600;
/// No float is this number.
const LARGE: i64 = (1 << 60) + 1;

/// Block N has the traces of hour N.
fn root(trace: u64) -> Span {
    let items = [StringValue(format!("item-{trace}")), IntValue(trace as i64)];
    let attributes = vec![
        attribute("order.id", format!("order-{trace}")),
        attribute(
            "user.id",
            if trace == 9 { StringValue("1009".into()) } else { IntValue(1000 + trace as i64) },
        ),
        attribute("snowflake", LARGE + ((trace as i64) << 22)),
        attribute("price", trace as f64 / 2.0),
        attribute("items", array_value(items)),
        attribute("messages.3.role", format!("role-{trace}")),
        attribute(&format!("only{trace}"), "here"),
        attribute("zone", "of the span"),
        KeyValue { key: "empty".into(), ..KeyValue::default() },
    ];
    let event = Event {
        name: format!("paid-{trace}"),
        attributes: vec![attribute("card", format!("card-{trace}"))],
        ..Event::default()
    };
    Span {
        trace_id: id(trace as usize).to_vec(),
        attributes,
        events: vec![event],
        status: (trace == 30).then(|| Status { code: 2, message: "ORDER-17 was paid twice".into() }),
        ..span("root", BEGIN + trace * HOUR / TRACES)
    }
}

fn child(trace: u64, name: &str) -> Span {
    let Span { trace_id, span_id: parent_span_id, .. } = root(trace);
    Span { trace_id, parent_span_id, ..span(name, BEGIN + trace * HOUR / TRACES + 1) }
}

fn with_resource(spans: Vec<Span>, attributes: Vec<KeyValue>) -> TracesData {
    let mut data = traces(spans);
    data.resource_spans[0].resource.as_mut().unwrap().attributes.extend(attributes);
    data
}

/// Blocks with digests, and the records of the log.
struct Shop {
    store: Arc<CountingStore>,
    records: Vec<TracesData>,
}

impl Shop {
    /// The child of each trace is in the block after its root. `last` is a further block.
    async fn new(last: Option<TracesData>) -> Self {
        let block = |block: u64| {
            let own = block * TRACES..(block + 1) * TRACES;
            let children = own.clone().filter_map(|trace| Some(child(trace.checked_sub(TRACES)?, "child")));
            let resource =
                vec![attribute("pod", format!("pod-{block}")), attribute("zone", "of the resource")];
            with_resource(own.map(root).chain(children).collect(), resource)
        };
        let shop = Self { store: Arc::default(), records: (0..BLOCKS).map(block).chain(last).collect() };
        let fixture = shop.start(false).await;
        for data in &shop.records {
            fixture.ingest(Partition(0), 1, data).await;
        }
        let state = fixture.chain(Partition(0)).load().await.unwrap();
        vivace_query_fixture::digest_blocks(&fixture.store, &state, 4).await.unwrap();
        shop
    }

    /// An installation with empty caches.
    async fn start(&self, digests_enabled: bool) -> Fixture {
        let options = Options {
            config: Config { digests_enabled, ..Config::default() },
            store: Some(Arc::clone(&self.store) as _),
            reader: Some(ReaderConfig::default()),
            ..Options::default()
        };
        let fixture = Fixture::new(options).await;
        fixture.append(Partition(0), &self.records).await;
        fixture
    }

    /// The answer for a range of seconds, and whether digests saved half of the requests for blocks.
    async fn ask(&self, path: &str, query: &str, (start, end): (u64, u64)) -> (serde_json::Value, bool) {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let url = format!("{path}q={encoded}&start={}&end={}", BEGIN + start, BEGIN + end);
        let ask = async |digests_enabled| {
            self.store.take_of_blocks();
            let answer = self.start(digests_enabled).await.get(&url, &[]).await;
            assert_eq!(answer.status, 200, "{}", answer.text());
            let mut json = answer.json();
            json["metrics"].take();
            (json, self.store.take_of_blocks())
        };
        let (indexed, scanned) = (ask(true).await, ask(false).await);
        assert_eq!(indexed.0, scanned.0, "{path} {query} {start} {end}");
        (indexed.0, indexed.1 * 2 <= scanned.1)
    }

    async fn search(&self, query: &str) -> (usize, bool) {
        let (answer, is_cheap) = self.ask("/api/search?", query, ALL).await;
        (answer["traces"].as_array().map_or(0, Vec::len), is_cheap)
    }
}

const ALL: (u64, u64) = (0, BLOCKS * HOUR);

#[tokio::test(start_paused = true)]
async fn a_rare_value_is_found_wherever_it_is_stored() {
    let shop = Shop::new(None).await;
    for (query, traces) in [
        ("{ span.order.id = `order-17` }", 1),
        ("{ .order.id = `order-17` && resource.service.name = `shop` && duration < 1s }", 1),
        ("{ span.order.id = `absent` }", 0),
        ("{ span.user.id = 1017 }", 1),
        ("{ span.user.id = 1009 || span.user.id = `1009` }", 1),
        (&format!("{{ span.snowflake = {} }}", LARGE + (17 << 22)), 1),
        ("{ span.price = 8 || span.price = 8.5 }", 2),
        ("{ span.price > 23 }", 1),
        ("{ span.items = `item-17` && span.items = 17 }", 1),
        ("{ span.messages.*.role = `role-17` && span.messages.3.role =~ `.*17` }", 1),
        ("{ event.card = `card-17` && event:name = `paid-17` }", 1),
        ("{ resource.pod = `pod-0` }", 4),
        ("{ span.only17 != nil || span.absent > 1 }", 1),
        (
            "{ span.user.id = `order-17` || span.order.id = `order-17` || statusMessage =~ `(?is).*order-17.*` }",
            2,
        ),
        ("{ span.order.id = `order-17` } > { name = `child` }", 1),
        ("{ span.order.id = `absent` } && { name = `child` }", 0),
    ] {
        assert_eq!(shop.search(query).await, (traces, true), "{query}");
    }
    for (query, traces) in [
        (r#"{ span.items = `["item-17",17]` }"#, 1),
        ("{ span.order.id != `order-17` }", 20),
        ("{ span.only17 = nil }", 20),
        ("{ span.order.id = `absent` || status = error }", 1),
        ("{ span.order.id = `absent` } !> { name = `child` }", 20),
    ] {
        assert_eq!(shop.search(query).await.0, traces, "{query}");
    }
    for query in
        ["{ span.user.id = 1017 } | count_over_time()", "{ span.user.id = 1017 } > { } | count_over_time()"]
    {
        let (answer, is_cheap) = shop.ask("/api/metrics/query?", query, ALL).await;
        assert_eq!((answer["series"][0]["value"].as_f64(), is_cheap), (Some(1.0), true), "{query}");
    }
    assert!(shop.ask("/api/search?order=slowest&", "{ span.user.id = 1017 }", ALL).await.1);
}

#[tokio::test(start_paused = true)]
async fn the_matching_span_of_a_full_trace_may_be_recent_or_out_of_range() {
    let mut shop = Shop::new(None).await;
    let late = Span { attributes: vec![attribute("refund.id", "r")], ..child(17, "late") };
    let hours_later =
        Span { trace_id: root(2).trace_id, parent_span_id: root(2).span_id, ..child(40, "far") };
    shop.records.push(traces(vec![late, hours_later]));
    assert_eq!(shop.search("{ name = `root` } > { span.refund.id = `r` }").await, (1, true));
    let query = "{ span.order.id = `order-2` } > { name = `far` }";
    let (answer, _) = shop.ask("/api/search?", query, (6 * HOUR, ALL.1)).await;
    assert_eq!(answer["traces"].as_array().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn values_that_digests_leave_out_are_found() {
    let attributes = vec![attribute("prompt", "x".repeat(5000)), attribute("many", array_value(0..600))];
    let shop = Shop::new(Some(traces(vec![Span { attributes, ..child(47, "odd") }]))).await;
    for query in
        ["{ span.many = 599 }", "{ span.prompt =~ `x+` }", &format!("{{ .prompt = `{}` }}", "x".repeat(5000))]
    {
        assert_eq!(shop.search(query).await, (1, true));
    }
    let (answer, _) = shop.ask("/api/v2/search/tag/span.many/values?", "", ALL).await;
    assert_eq!(answer["tagValues"].as_array().unwrap().len(), 600);

    let folded = (0..700).map(|number| attribute(&format!("key{number}"), "folded")).collect();
    let shop = Shop::new(Some(with_resource(vec![child(47, "odd")], folded))).await;
    assert_eq!(shop.search("{ resource.key699 = `folded` }").await.0, 1);
    let (answer, _) = shop.ask("/api/v2/search/tag/resource.key699/values?", "", ALL).await;
    assert_eq!(answer["tagValues"][0]["value"], "folded");
}

#[tokio::test(start_paused = true)]
async fn tags_come_from_digests_also_if_the_range_cuts_them() {
    let shop = Shop::new(None).await;
    let values = |tag: &str| format!("/api/v2/search/tag/{tag}/values?");
    let tags = [
        "resource.pod",
        ".service.name",
        "span.user.id",
        "span.items",
        "event.card",
        "name",
        "event:name",
        "statusMessage",
        "span.messages.*.role",
        "span.absent",
    ];
    let names = ["/api/v2/search/tags?", "/api/v2/search/tags?scope=span&limit=3&"].map(String::from);
    for path in tags.map(values).into_iter().chain(names) {
        for range in [ALL, (HOUR + 1, 10 * HOUR)] {
            assert!(shop.ask(&path, "", range).await.1, "{path} {range:?}");
        }
        shop.ask(&path, "", (HOUR, HOUR + 1)).await;
        assert!(shop.ask(&path, "{ resource.pod = `pod-3` }", ALL).await.1, "{path}");
    }
    for tag in [".zone", "span.messages.0.role", "rootName"] {
        shop.ask(&values(tag), "", ALL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_digests_change_no_answer() {
    let shop = Shop::new(None).await;
    let files: Vec<_> = shop.store.list(None).try_collect().await.unwrap();
    for file in files.iter().filter(|file| file.location.extension() == Some("digest")) {
        shop.store.put(&file.location, vec![0; file.size as usize].into()).await.unwrap();
    }
    for query in ["{ span.order.id = `order-17` }", "{ span.order.id = `order-17` } > { }"] {
        assert_eq!(shop.search(query).await, (1, false), "{query}");
    }
    assert!(!shop.ask("/api/v2/search/tags?", "", ALL).await.1);
}
