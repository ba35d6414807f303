//! The service map, metrics by the calling service, error groups and the slowest traces are the same with counts as
//! without them.

mod late_spans;

use serde_json::json;
use vivace_model::ByteSize;
use vivace_proto::otlp::common::{AnyValue, ArrayValue};
use vivace_proto::otlp::trace::Status;
use vivace_query_fixture::digest_blocks;
use vivace_testkit::{attribute, of_service};

use super::plans::Plans;
use super::*;

const MINUTE: u64 = 60 * S;
const HOUR: u64 = 60 * MINUTE;
/// Five hours before a midnight.
const FIRST: u64 = (NOW.0 / (24 * HOUR) - 2) * 24 * HOUR - 5 * HOUR;
const MAP: &str = "/api/metrics/service-map?";
const ERRORS: &str = "/api/metrics/errors?";
const SERVER: i32 = 2;
const CLIENT: i32 = 3;
const PRODUCER: i32 = 4;
const CONSUMER: i32 = 5;

/// A span of a trace that starts so many minutes after [`FIRST`].
fn at(minute: u64, trace: u64, service: &str, span: Span) -> ResourceSpans {
    let start_time_unix_nano = FIRST + minute * MINUTE;
    let end_time_unix_nano = start_time_unix_nano + (span.end_time_unix_nano - BEGIN) * (trace + 1);
    let trace_id = u128::from(trace + 1).to_be_bytes().to_vec();
    of_service(
        service,
        vec![Span {
            trace_id,
            trace_state: "ot=th:5".into(),
            start_time_unix_nano,
            end_time_unix_nano,
            ..span
        }],
    )
}

fn failed(message: &str, span: Span) -> Span {
    Span { status: Some(Status { code: 2, message: message.into() }), ..span }
}

/// Twelve hours, with a block for each hour and one for the service `cart`. Traces cross hours, some spans are in two
/// blocks and count twice, consumers come three hours after their producers, and trace 100 lacks its root.
fn blocks() -> Vec<TracesData> {
    let mut blocks = vec![TracesData::default(); 13];
    for trace in 0..35 {
        let (minute, url) =
            (trace * 20 + 19, |host: &str| vec![attribute("http.url", format!("https://me@{host}/{trace}"))]);
        let mut spans = vec![
            (minute, "web", span(1, 0, SERVER, vec![attribute("http.status_code", 200)])),
            (minute, "web", span(2, 1, CLIENT, url("cart:8080"))),
            (minute, "web", span(3, 1, CLIENT, url("bank.test"))),
            (minute + trace % 2, "cart", span(4, 2, SERVER, vec![])),
            (minute + 1, "cart", span(5, 4, CLIENT, vec![attribute("db.system", "redis")])),
        ];
        if trace % 4 < 2 {
            spans[2].2 = failed(&format!("order {trace} was declined"), spans[2].2.clone());
            spans[4].2 = failed("timeout", spans[4].2.clone());
        }
        if trace % 4 == 1 {
            spans[0].2 = failed("gave up", spans[0].2.clone());
        }
        if trace == 10 {
            spans.push((minute, "web", span(6, 1, PRODUCER, vec![attribute("messaging.system", "kafka")])));
            spans.push((minute + 180, "mail", span(7, 6, CONSUMER, vec![])));
        }
        for (minute, service, span) in spans {
            let spans = at(minute, trace, service, span);
            blocks[12].resource_spans.extend((service == "cart" && trace % 3 != 0).then(|| spans.clone()));
            blocks[minute as usize / 60]
                .resource_spans
                .extend((service != "cart" || trace % 3 != 1).then_some(spans));
        }
    }
    blocks[8].resource_spans.push(at(490, 100, "mail", span(2, 1, CONSUMER, vec![])));
    blocks
}

/// Does what the compactor does.
async fn build_rollups(fixture: &Fixture) {
    digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 16).await.unwrap();
    fixture.count_spans().await;
    expire_catalogs().await;
}

/// The same spans without digests and with them.
struct Pair([Caller; 2]);

impl Pair {
    async fn new() -> Self {
        Self::with(vec![]).await
    }

    /// With further spans in the first block.
    async fn with(spans: Vec<ResourceSpans>) -> Self {
        Self::configured(Config::default(), spans).await
    }

    async fn configured(config: Config, spans: Vec<ResourceSpans>) -> Self {
        let mut blocks = blocks();
        blocks[0].resource_spans.extend(spans);
        // Beside such small jobs, the blocks are worth the bounds of durations for any filter. All traces are in one
        // partition, whatever their ids hash to.
        let config = || Config { result_cache_bytes: ByteSize(0), job_rows_max: 30, ..config.clone() };
        let caller = |config| Box::pin(Caller::new(config, &blocks, TracesData::default()));
        let pair = Self(
            [caller(config()).await, caller(config()).await]
                .map(|it| Caller { range: FIRST..FIRST + 11 * HOUR, ..it }),
        );
        pair.count_calls().await;
        pair
    }

    async fn count_calls(&self) {
        build_rollups(&self.0[1].fixture).await;
    }

    /// Compares the answers. Returns the map, and how many spans were read for it in spite of digests.
    async fn compare(&self) -> (Json, u64) {
        let series =
            |query, step| format!("/api/metrics/query_range?q={}&step={step}&exemplars=0", encoded(query));
        let paths = [
            series("{ } | count_over_time() by (parent.resource.service.name, resource.service.name)", "2h"),
            series(
                "{ parent.resource.service.name = \"web\" } | quantile_over_time(duration, .9) by (kind)",
                "1h",
            ),
            series("{ parent.resource.service.name = nil } | max_over_time(duration)", "1h"),
            series("{ } | rate() by (parent.resource.service.name)", "10m"),
            ERRORS.to_owned(),
            format!("{ERRORS}service=cart"),
            format!("{ERRORS}environment=live"),
            slowest("{ }", 3),
            slowest("{ resource.service.name = \"cart\" && status = error }", 20),
            slowest("{ kind = producer }", 1),
            slowest("{ span.db.system = \"redis\" } << { kind = server }", 2),
            format!("{MAP}extrapolate=true"),
            MAP.to_owned(),
        ];

        let mut last = Default::default();
        for path in paths {
            last = self.same_answer(&path).await;
        }
        last
    }

    /// The answer of both, and how many spans were read for it in spite of digests.
    async fn same_answer(&self, path: &str) -> (Json, u64) {
        let inspected = &self.0[1].fixture.metrics.spans_inspected;
        let before = inspected.get();

        let [without, with] = [self.0[0].get(path).await, self.0[1].get(path).await].map(without_examples);
        assert_eq!(without, with, "{path}");
        (with, inspected.get() - before)
    }

    fn set_range(&mut self, minutes: Range<u64>) {
        for caller in &mut self.0 {
            caller.range = FIRST + minutes.start * MINUTE..FIRST + minutes.end * MINUTE;
        }
    }

    async fn add_block(&self, resource_spans: Vec<ResourceSpans>) {
        let block = TracesData { resource_spans };
        for Caller { fixture, .. } in &self.0 {
            fixture.append(home(), &[TracesData::default()]).await;
            fixture.ingest(home(), 1, &block).await;
            fixture.refresh().await;
        }
    }
}

fn slowest(query: &str, limit: u32) -> String {
    format!("/api/search?order=slowest&spss=10&limit={limit}&q={}", encoded(query))
}

fn requests(map: &Json, from: &str, to: &str) -> Option<u64> {
    list(map, "edges").iter().find(|edge| edge["from"] == from && edge["to"] == to)?["requests"].as_u64()
}

#[tokio::test]
async fn whole_minutes_need_no_spans() {
    let mut pair = Pair::new().await;
    let (map, inspected) = pair.compare().await;
    let edges = ["cart", "bank.test", "mail", "kafka"].map(|to| requests(&map, "web", to));
    assert_eq!(
        (edges, requests(&map, "cart", "redis"), inspected),
        ([Some(44), Some(33), Some(1), None], Some(42), 0)
    );
    pair.0.iter_mut().for_each(|caller| caller.range = FIRST + 20 * MINUTE..FIRST + 14 * HOUR);
    assert_eq!(pair.compare().await.1, 0);

    pair.0.iter_mut().for_each(|caller| caller.range.start += S);
    pair.compare().await;
}

#[tokio::test]
async fn counted_errors_need_no_spans_and_have_the_variables_of_their_range() {
    let mut pair = Pair::new().await;
    let messages = |answer: &Json| -> Json {
        let row = |group: &Json| json!([group["message"], group["count"], group["healed"]]);
        list(answer, "groups").iter().map(row).collect()
    };

    let (answer, inspected) = pair.same_answer(ERRORS).await;
    assert_eq!(messages(&answer), json!([["timeout", 21, 10], ["order * was declined", 17, 9]]));
    assert_eq!(inspected, 0);

    // The first hour has two orders, and the range only the second.
    pair.set_range(25..90);
    let (answer, inspected) = pair.same_answer(ERRORS).await;
    assert_eq!(messages(&answer), json!([["timeout", 1, 0], ["order 1 was declined", 1, 0]]));
    assert_eq!(inspected, 0);
}

#[tokio::test]
async fn counted_errors_have_their_weights_and_their_telling_parts() {
    let error = |trace, message: &str| {
        let mut spans = at(10, trace, "job", failed(message, span(1, 0, SERVER, vec![])));
        spans.scope_spans[0].spans[0].trace_state = "ot=th:c".into();
        spans
    };
    let pair =
        Pair::with(vec![error(200, "failed:\nno user 'ada'"), error(201, "lost:\nno user 'bob'")]).await;

    let (answer, inspected) = pair.same_answer(&format!("{ERRORS}service=job&extrapolate=true")).await;
    let group = &answer["groups"][0];
    assert_eq!(
        json!([group["message"], group["count"], answer["extrapolated"]]),
        json!(["no user '*'", 8, true])
    );
    assert_eq!(inspected, 0);
}

#[tokio::test]
async fn dependencies_and_namespaces_need_no_spans() {
    let of_api = |namespace: &str, span: Span| {
        let mut spans = at(10, 200, "api", span);
        spans.resource.as_mut().unwrap().attributes.push(attribute("service.namespace", namespace));
        spans
    };
    let call = |id, attributes: &[(&str, &str)]| {
        of_api(
            "shop",
            span(id, 1, CLIENT, attributes.iter().map(|(key, value)| attribute(key, value)).collect()),
        )
    };
    let pair = Pair::with(vec![
        of_api("shop", span(1, 0, SERVER, vec![])),
        of_api("billing", span(2, 1, SERVER, vec![])),
        call(3, &[("db.system", "redis"), ("net.peer.name", "cache")]),
        call(4, &[("url.full", "https://mail.test/7")]),
        call(5, &[("url.full", "/7"), ("http.url", "https://mail.test/7")]),
        call(6, &[("messaging.system", "sqs"), ("messaging.operation.type", "receive")]),
    ])
    .await;

    let (map, inspected) = pair.same_answer(MAP).await;
    let callees = ["billing/api", "redis at cache", "mail.test"].map(|to| requests(&map, "shop/api", to));
    assert_eq!(
        (callees, requests(&map, "sqs", "shop/api"), inspected),
        ([Some(1), Some(1), Some(2)], Some(1), 0),
        "{map}"
    );

    let (found, inspected) = pair.same_answer("/api/metrics/dependencies?name=mail.test").await;
    assert_eq!((&found["dependencies"][0]["requests"], inspected), (&json!(2), 0));
}

#[tokio::test]
async fn counted_errors_are_found_by_an_item_of_a_service_name_that_is_a_list() {
    let values = ["l1", "l2"].into_iter().filter_map(|name| attribute("", name).value).collect();
    let list = AnyValue { value: Some(Value::ArrayValue(ArrayValue { values })) };
    let mut spans = at(10, 104, "job", failed("lost", span(1, 0, SERVER, vec![])));
    spans.resource.as_mut().unwrap().attributes =
        vec![KeyValue { value: Some(list), ..attribute("service.name", "") }];

    let pair = Pair::with(vec![spans]).await;
    let (answer, _) = pair.same_answer(&format!("{ERRORS}service=l1")).await;
    assert_eq!(answer["total"], 1);
}

#[tokio::test]
async fn of_very_many_counted_groups_the_frequent_ones_are_listed() {
    let error =
        |minute, trace, message: &str| at(minute, trace, "job", failed(message, span(1, 0, SERVER, vec![])));
    let rare =
        (0..21_000).map(|number| error(number / 35, 1000 + number, &format!("no user {}", word(number))));
    let frequent = (0..40).map(|number| error(610, 200 + number, "disk full"));
    let pair = Pair::with(rare.chain(frequent).collect()).await;

    // The groups of other services keep all their errors.
    let answer = pair.0[1].get(ERRORS).await;
    let counts: Json = list(&answer, "groups").iter().take(3).map(|group| group["count"].clone()).collect();
    assert_eq!(counts, json!([40, 21, 17]));

    let answer = pair.0[1].get(&format!("{ERRORS}service=job")).await;
    assert_eq!(
        json!([answer["groups"][0]["message"], answer["groups"][0]["count"]]),
        json!(["disk full", 40])
    );
    assert_eq!(json!([answer["total"], answer["message"]]), json!([21_040, vivace_query::TOO_MANY_GROUPS]));
}

#[tokio::test]
async fn ids_in_the_names_of_one_service_do_not_hide_the_slowest_of_another_operation() {
    let with_id = |id: u64| Span { name: format!("GET /{id}"), ..span(1, 0, SERVER, vec![]) };
    let pair = Pair::with((0..2500).map(|id| at(10, 1000 + id, "proxy", with_id(id))).collect()).await;
    let search = slowest("{ resource.service.name = \"web\" && name = \"work\" && kind = server }", 1);

    let (_, inspected) = pair.same_answer(&search).await;
    assert!(inspected < 100, "{inspected}");
    pair.same_answer(&slowest("{ name = \"GET /7\" }", 1)).await;
}

#[tokio::test]
async fn a_search_for_the_slowest_reads_only_the_named_traces() {
    let pair = Pair::new().await;
    let search = slowest("{ }", 1);

    // Its consumer came three hours late.
    let (answer, _) = pair.same_answer(&search).await;
    assert!(answer["traces"][0]["durationMs"].as_u64() >= Some(3 * 3_600_000), "{answer}");

    // A scan takes a job for each block.
    let jobs =
        async |caller: &Caller| caller.get(&search).await["metrics"]["completedJobs"].as_u64().unwrap();
    let without_digests = jobs(&pair.0[0]).await;
    let with_digests = jobs(&pair.0[1]).await;
    assert!(with_digests < without_digests, "{with_digests} jobs with digests, {without_digests} without");
}

/// A trace of one span of the service `job`.
fn lasting(minutes: u64, first_minute: u64, trace: u64) -> ResourceSpans {
    let mut spans = at(first_minute, trace, "job", span(1, 0, SERVER, vec![]));
    let span = &mut spans.scope_spans[0].spans[0];
    span.end_time_unix_nano = span.start_time_unix_nano + minutes * MINUTE;
    spans
}

#[tokio::test]
async fn an_hour_is_scanned_for_the_slow_traces_that_it_does_not_name() {
    // Three traces share each duration, so ids decide among named traces and others.
    let pair = Pair::with((0..21).map(|number| lasting(1 + number / 3, 10, 200 + number)).collect()).await;

    for limit in [2, 7, 8, 20] {
        let (answer, _) = pair.same_answer(&slowest("{ resource.service.name = \"job\" }", limit)).await;
        assert_eq!(list(&answer, "traces").len(), limit as usize);
    }
}

#[tokio::test]
async fn the_slowest_traces_may_have_begun_before_the_range() {
    let mut pair =
        Pair::with(vec![lasting(300, 10, 200), lasting(30, 220, 201), lasting(200, 20, 202)]).await;
    pair.set_range(240..480);

    let (answer, _) = pair.same_answer(&slowest("{ resource.service.name = \"job\" }", 5)).await;
    let minutes = list(&answer, "traces").iter().map(|trace| trace["durationMs"].as_u64().unwrap() / 60_000);
    assert_eq!(Vec::from_iter(minutes), [300, 30]);

    // The producer of the late consumer lies beyond the slack.
    pair.set_range(360..480);
    let (answer, _) = pair.same_answer(&slowest("{ kind = consumer }", 1)).await;
    assert!(answer["traces"][0]["durationMs"].as_u64() >= Some(3 * 3_600_000), "{answer}");
}

#[tokio::test]
async fn an_hour_that_is_counted_in_parts_gives_the_same_answers() {
    let mut pair = Pair::new().await;
    pair.set_range(600..750);

    for minute in [715, 735, 755] {
        let request = failed(&format!("order {minute} is lost"), span(1, 0, SERVER, vec![]));
        pair.add_block(vec![
            at(minute, minute, "web", request),
            at(minute, minute, "cart", span(2, 1, SERVER, vec![])),
        ])
        .await;
        pair.count_calls().await;
    }

    pair.compare().await;

    pair.set_range(600..745);
    assert_eq!(pair.same_answer(ERRORS).await.1, 0);
    assert_eq!(pair.compare().await.1, 0);
}

#[tokio::test]
async fn many_services_with_many_operations_are_counted() {
    let operation = |id: u64| Span { name: format!("operation {id}"), ..span(id, 0, SERVER, vec![]) };
    let of_service =
        |service: u64| (1..=100).map(move |id| at(10, 1000 + service, &service.to_string(), operation(id)));

    let pair = Pair::with((0..300).flat_map(of_service).collect()).await;
    let (map, inspected) = pair.same_answer(MAP).await;
    assert!(list(&map, "nodes").len() > 300);
    assert_eq!(inspected, 0);
}

#[tokio::test]
async fn a_dense_map_has_more_edges_than_a_metrics_query_has_series() {
    let mut spans = Vec::new();
    for edge in 0..3000 {
        let caller = format!("service-{}", edge % 1000);
        let callee = format!("service-{}", (edge + 1 + edge / 1000) % 1000);
        spans.extend([
            at(
                10,
                1000 + edge,
                &caller,
                span(1, 0, CLIENT, vec![attribute("server.address", callee.as_str())]),
            ),
            at(10, 1000 + edge, &callee, span(2, 1, SERVER, vec![])),
        ]);
    }

    let pair = Pair::configured(Config { series_max: 100, ..Config::default() }, spans).await;
    let (map, inspected) = pair.same_answer(MAP).await;
    let is_dense = |edge: &&Json| edge["from"].as_str().unwrap().starts_with("service-");
    assert_eq!((list(&map, "edges").iter().filter(is_dense).count(), inspected), (3000, 0));

    let path = format!("/jaeger/api/dependencies?endTs={}&lookback=7200000", (FIRST + 2 * HOUR) / 1_000_000);
    let dependencies = pair.0[1].fixture.get(&path, &[]).await.text();
    assert_eq!(dependencies.matches(r#""parent":"service-"#).count(), 3000);
}

#[tokio::test]
async fn rollups_answer_a_map_in_little_memory_and_are_scanned_if_they_exceed_it() {
    let mut blocks = vec![TracesData::default(); 20];
    for edge in 0..200 {
        let minute = edge;
        let caller = format!("web-{}", edge % 20);
        let callee = format!("api-{}", edge / 20);
        blocks[minute as usize / 10].resource_spans.extend([
            at(minute, edge, &caller, span(1, 0, SERVER, vec![])),
            at(minute, edge, &caller, span(2, 1, CLIENT, vec![attribute("server.address", callee.as_str())])),
            at(minute, edge, &callee, span(3, 2, SERVER, vec![])),
        ]);
    }
    // The rollups cover a partition up to its newest block.
    blocks.push(TracesData { resource_spans: vec![at(900, 900, "late", span(1, 0, SERVER, vec![]))] });

    let within = async |kib: u64, route: &str| {
        let querier =
            vivace_querier::Config { search_group_bytes_max: ByteSize::kib(kib), ..Default::default() };
        let config = Config { job_rows_max: 30, ..Config::default() };
        let options = Options { config, querier, ..Options::default() };
        let caller = Box::pin(Caller::with(options, &blocks, TracesData::default())).await;
        let caller = Caller { range: FIRST..FIRST + 11 * HOUR, ..caller };

        build_rollups(&caller.fixture).await;
        let plan = format!("{:?}", caller.plan(route).await);
        let answer = without_examples(caller.get(&format!("/api/{route}")).await);

        let inspected = caller.fixture.metrics.spans_inspected.get();
        assert_eq!(plan.contains("SEARCH_GROUP_BYTES_MAX"), inspected > 0, "{plan}");
        (answer, inspected)
    };

    // A labelled series for each measure would take 2 MiB.
    let (map, inspected) = within(200, "metrics/service-map?").await;
    assert_eq!((list(&map, "edges").len(), inspected), (200, 0));

    let by_edge = encoded("{ } | count_over_time() by (resource.service.name, span.server.address)");
    let by_edge = format!("metrics/query?q={by_edge}");
    let (counted, inspected) = within(1000, &by_edge).await;
    assert_eq!(inspected, 0);

    let (scanned, inspected) = within(60, &by_edge).await;
    assert_eq!(scanned, counted);
    assert!(inspected > 0);
}
