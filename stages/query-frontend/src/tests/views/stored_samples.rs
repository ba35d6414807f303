//! Metrics from the stored samples of digests are near the exact ones, and scans step in where samples cannot.

use std::collections::BTreeSet;

use vivace_digest::DigestFolder;
use vivace_digest::samples::is_drawn;
use vivace_model::time_units::HOUR;
use vivace_model::{ByteSize, TenantId};
use vivace_proto::internal::search_job::Task;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, SearchJob};
use vivace_proto::otlp::trace::Status;
use vivace_query_fixture::digest_blocks;

use super::*;
use crate::tests::fixture::PARTITIONS;
use crate::tests::scripted::{Scripted, paths};

const TRACES: u64 = 8000;
/// The hint that asks for the densest tier, however few spans there are.
const STORED: &str = "with(sample=0.015625)";
const REFUNDS: &str = "{ span.step = `refund` } | count_over_time()";
const CHILDREN: &str = "{ span.step != nil } | count_over_time()";
/// Counts lack this attribute, so the hint is followed however few spans there are.
const SELF_TIME: &str = "{ } | sum_over_time(span:selfTime) by (span.step)";

fn trace_id(number: u64) -> [u8; 16] {
    u128::from(number + 1).to_be_bytes()
}

/// The only trace that fails. The usual chance would not draw it.
fn failed() -> u64 {
    (1000..).find(|number| !is_drawn(&trace_id(*number), 64)).unwrap()
}

/// A root of 3 ms, and its child of 1 ms.
fn spans(number: u64) -> [Span; 2] {
    let start = BEGIN + S + number * S / 20;
    let timed = |span: Span, millis: u64| Span {
        trace_id: trace_id(number).to_vec(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + millis * S / 1000,
        ..span
    };

    let has_failed = number == failed();
    let child = Span {
        attributes: vec![attribute("step", if has_failed { "refund" } else { "pay" })],
        status: has_failed.then(|| Status { code: 2, ..Status::default() }),
        ..numbered_span(2, 1, "child")
    };
    [timed(numbered_span(1, 0, "root"), 3), timed(child, 1)]
}

/// Two blocks with a digest each.
async fn with_samples(options: Options) -> Caller {
    with_samples_of(spans, options).await
}

async fn with_samples_of(spans: fn(u64) -> [Span; 2], options: Options) -> Caller {
    let block = |numbers: Range<u64>| TracesData {
        resource_spans: vec![of_service("shop", numbers.flat_map(spans).collect())],
    };
    with_digests([block(0..TRACES / 2), block(TRACES / 2..TRACES)], options).await
}

async fn with_digests(blocks: [TracesData; 2], options: Options) -> Caller {
    let caller = Box::pin(Caller::with(options, &blocks, TracesData::default())).await;

    let fixture = &caller.fixture;
    digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 1).await.unwrap();
    caller
}

trait Estimates {
    async fn instant(&self, query: &str) -> Json;
    async fn sum_of(&self, query: &str) -> f64;
}

impl Estimates for Caller {
    async fn instant(&self, query: &str) -> Json {
        self.get(&format!("/api/metrics/query?q={}", encoded(query))).await
    }

    /// The sum of all series.
    async fn sum_of(&self, query: &str) -> f64 {
        let answer = self.instant(query).await;
        answer["series"].as_array().into_iter().flatten().filter_map(|series| series["value"].as_f64()).sum()
    }
}

fn is_near(estimate: f64, exact: f64) -> bool {
    (estimate / exact - 1.0).abs() < 0.25
}

#[tokio::test]
async fn spans_structure_self_time_and_comparisons_are_estimated_from_few_spans() {
    let caller = with_samples(Options::default()).await;
    let inspected = &caller.fixture.metrics.spans_inspected;

    for query in [
        CHILDREN,
        "{ name = `root` } > { span.step = `pay` } | count_over_time()",
        SELF_TIME,
        "{ } | compare({ name = `root` })",
    ] {
        let exact = caller.sum_of(query).await;

        let before = inspected.get();
        let estimate = caller.sum_of(&format!("{query} {STORED}")).await;
        assert!(estimate != exact && is_near(estimate, exact), "{query}: {estimate} for {exact}");
        assert!(inspected.get() - before < TRACES / 4, "{query}");

        // Each comes from the cache now.
        let before = inspected.get();
        assert_eq!(caller.sum_of(&format!("{query} {STORED}")).await, estimate, "{query}");
        assert_eq!(inspected.get(), before, "{query}");
        assert_eq!(caller.sum_of(&format!("{query} with(sample=true)")).await, exact, "{query}");
    }

    let message = &caller.instant(&format!("{CHILDREN} {STORED}")).await["message"];
    assert!(message.as_str().unwrap().contains("1 in 64 traces"), "{message}");

    let Range { start, end } = caller.range;
    let query = encoded(&format!("{CHILDREN} {STORED}"));
    let plan = format!("/api/plan/metrics/query?q={query}&start={start}&end={end}");
    let plan = caller.fixture.get(&plan, &[]).await.json();
    assert!(plan["summary"].as_str().unwrap().starts_with("Estimates from about"), "{plan}");
}

#[tokio::test]
async fn a_single_error_counts_once_but_gives_no_better_chance_under_a_mask() {
    let mut caller = with_samples(Options::default()).await;
    assert_eq!(caller.sum_of(&format!("{REFUNDS} {STORED}")).await, 1.0);

    caller.mask = Some("{ name = `root` }");
    let drawn = (0..TRACES).filter(|number| is_drawn(&trace_id(*number), 64)).count();
    for visible in ["{ }", "{ duration > 1ms }", "{ traceDuration > 1ms }"] {
        let roots = caller.sum_of(&format!("{visible} | count_over_time() by (span.step) {STORED}")).await;
        assert_eq!(roots, 64.0 * drawn as f64, "{visible}");
    }
}

#[tokio::test]
async fn tenants_have_their_own_samples_and_share_the_full_traces_of_the_usual_chance() {
    let config = Config { multi_tenant_queries_enabled: true, ..Config::default() };
    let fixture = Fixture::new(Options { config, multitenancy: true, ..Options::default() }).await;

    for (part, tenant) in ["roots", "children"].into_iter().enumerate() {
        let spans = (0..TRACES).map(|number| spans(number)[part].clone()).collect();
        let block = TracesData { resource_spans: vec![of_service("shop", spans)] };
        fixture.append(home(), &[TracesData::default()]).await;
        fixture.ingest_as(home(), PARTITIONS, &tenant.parse().unwrap(), 1, &block).await;
    }
    digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 1).await.unwrap();
    fixture.refresh().await;

    let count = async |tenants: &str, spans: &str| {
        let query = encoded(&format!("{spans} | count_over_time() {STORED}"));
        let path = format!("/api/metrics/query?q={query}&start={BEGIN}&end={}", NOW.0);
        let answer = fixture.get(&path, &[("x-scope-orgid", tenants)]).await.json();
        answer["series"][0]["value"].as_f64().unwrap_or_default()
    };

    let refunds = "{ span.step = `refund` }";
    for (tenants, expected) in [("roots", 0.0), ("children", 1.0), ("roots|children", 1.0)] {
        assert_eq!(count(tenants, refunds).await, expected, "{tenants}");
    }

    let all = "{ duration > 1ns }";
    let separately = count("roots", all).await + count("children", all).await;
    assert_eq!(count("roots|children", all).await, separately);

    let calls = "{ name = `root` } > { span.step != nil }";
    let drawn = (0..TRACES).filter(|number| is_drawn(&trace_id(*number), 64)).count();
    assert_eq!(count("roots|children", calls).await, 64.0 * drawn as f64);
    assert_eq!(count("children", calls).await, 0.0);
}

#[tokio::test]
async fn the_blocks_of_damaged_samples_are_scanned() {
    let caller = with_samples(Options::default()).await;
    let fixture = &caller.fixture;
    let state = fixture.chain(home()).load().await.unwrap();
    let folder = DigestFolder::new(&fixture.store, state.topic(), home(), &TenantId::default());

    // Samples are the last section.
    for id in folder.files().await.unwrap() {
        let mut file = fixture.store.get(&folder.path(id)).await.unwrap().bytes().await.unwrap().to_vec();
        *file.last_mut().unwrap() ^= 1;
        fixture.store.put(&folder.path(id), file.into()).await.unwrap();
    }

    assert_eq!(caller.sum_of(&format!("{CHILDREN} {STORED}")).await, TRACES as f64);
    let structure = caller.sum_of(&format!("{{ name = `root` }} > {{ }} | count_over_time() {STORED}")).await;
    assert!(is_near(structure, TRACES as f64), "{structure}");
}

#[tokio::test]
async fn the_blocks_are_scanned_if_queriers_decline_their_samples() {
    let declining = Scripted::new(|_: &SearchJob| Ok(Found::Series(FoundSeries::default())));
    let caller =
        with_samples(Options { fake: Some(Arc::clone(&declining) as _), ..Options::default() }).await;

    for query in [CHILDREN, SELF_TIME] {
        declining.jobs.lock().clear();
        caller.instant(&format!("{query} {STORED}")).await;

        let jobs = declining.finds();
        assert!(jobs.iter().any(|job| matches!(job.task, Some(Task::Samples(_)))), "{query}");
        assert_eq!(jobs.iter().map(|job| paths(job).len()).sum::<usize>(), 2, "{query}");
    }
}

#[tokio::test]
async fn a_setting_or_the_hint_lets_an_estimate_replace_a_refusal() {
    for estimate_long_queries in [false, true] {
        let config = Config { estimate_long_queries, search_bytes_max: ByteSize(1), ..Config::default() };
        let caller = with_samples(Options { config, ..Options::default() }).await;
        let status = async |hint: &str| {
            caller.send(&format!("/api/metrics/query?q={}", encoded(&format!("{CHILDREN} {hint}")))).await.0
        };

        assert_eq!(status("").await == 200, estimate_long_queries);
        assert_ne!(status("with(sample=false)").await, 200);
        assert_eq!(caller.send("/api/metrics/heatmap?").await.0 == 200, estimate_long_queries);
        assert!(is_near(caller.sum_of(&format!("{CHILDREN} with(sample=true)")).await, TRACES as f64));
    }
}

#[tokio::test]
async fn a_comparison_with_too_many_values_is_estimated_or_says_how_to_ask_for_that() {
    let with_orders = |number: u64| {
        let [root, child] = spans(number);
        [Span { attributes: vec![attribute("order", format!("{number:0>200}"))], ..root }, child]
    };
    let path = format!("/api/metrics/query?q={}", encoded("{ } | compare({ name = `root` })"));

    for estimate_long_queries in [false, true] {
        let config =
            Config { estimate_long_queries, group_bytes_max: ByteSize(256 << 10), ..Config::default() };
        let caller = with_samples_of(with_orders, Options { config, ..Options::default() }).await;

        let (status, body) = caller.send(&path).await;
        let expected = if estimate_long_queries { "1 in 64 traces" } else { "add with(sample=true)" };
        assert!(body.contains(expected), "{status}: {body:.300}");

        let (status, body) = caller.send(&format!("{path}{}", encoded(" with(sample=true)"))).await;
        assert!(body.contains("1 in 64 traces"), "{status}: {body:.300}");
    }

    let config = Config { group_bytes_max: ByteSize(256 << 10), ..Config::default() };
    let block = TracesData {
        resource_spans: vec![of_service("shop", (0..TRACES / 4).flat_map(with_orders).collect())],
    };
    let without_digests =
        Box::pin(Caller::with(Options { config, ..Options::default() }, &[block], TracesData::default()))
            .await;
    let (status, body) = without_digests.send(&format!("{path}{}", encoded(" with(sample=true)"))).await;
    assert!(body.contains("1 in 8 traces"), "{status}: {body:.300}");
}

/// No scan is allowed, so `sample=true` gives estimates.
async fn without_scans() -> Caller {
    let config = Config { search_bytes_max: ByteSize(1), ..Config::default() };
    with_samples(Options { config, ..Options::default() }).await
}

#[tokio::test]
async fn summaries_say_if_they_are_estimates() {
    let scanning = with_samples(Options::default()).await;
    let estimating = without_scans().await;

    for route in
        ["metrics/breakdown", "metrics/heatmap", "metrics/errors", "metrics/service-map", "search/facets"]
    {
        let path = format!("/api/{route}?sample=true");
        let exact = scanning.get(&path).await;
        assert_eq!((exact.get("estimate"), exact.get("message")), (None, None), "{route}");

        let estimate = estimating.get(&path).await;
        assert_eq!(estimate["estimate"]["oneIn"], 64, "{route}: {estimate}");
    }
}

#[tokio::test]
async fn a_caller_with_a_mask_gets_an_estimated_map_in_place_of_a_refusal() {
    let mask = Some("{ resource.service.name = `shop` }");
    let scanning = Caller { mask, ..with_samples(Options::default()).await };
    let estimating = Caller { mask, ..without_scans().await };

    for path in ["/api/metrics/service-map?", "/api/metrics/errors?"] {
        assert_eq!(scanning.get(path).await.get("estimate"), None, "{path}");
        assert_eq!(estimating.get(path).await["estimate"]["oneIn"], 64, "{path}");
    }
}

#[tokio::test]
async fn estimated_facets_have_an_exact_total_where_rollups_have_it() {
    let mut caller = without_scans().await;
    caller.fixture.count_spans().await;
    caller.range = BEGIN / HOUR * HOUR - HOUR..NOW.0.next_multiple_of(HOUR);

    let all = caller.get("/api/search/facets?sample=true").await;
    assert_eq!(all["estimate"]["oneIn"], 64, "{all}");
    assert!(all["estimate"]["margin"].as_f64().unwrap() > 0.0, "{all}");
    assert_eq!(all["total"], serde_json::json!({"spans": 2 * TRACES, "exact": true}));

    let paid =
        caller.get(&format!("/api/search/facets?sample=true&q={}", encoded("{ span.step = `pay` }"))).await;
    assert_eq!(paid["total"], serde_json::json!({"spans": paid["spans"], "exact": false}));
}

#[tokio::test]
async fn a_rare_fragment_does_not_pass_for_its_whole_trace() {
    // The roots are in one block, and their children in the other. Some of each fail.
    let block = |position: usize| {
        let span_of = |number: u64| Span {
            status: (number % 200 == position as u64).then(|| Status { code: 2, ..Status::default() }),
            ..spans(number)[position].clone()
        };
        TracesData { resource_spans: vec![of_service("shop", (0..TRACES).map(span_of).collect())] }
    };
    let caller = with_digests([block(0), block(1)], Options::default()).await;

    for alone in ["{ name = `root` } !> { name = `child` }", "{ name = `child` } !< { name = `root` }"] {
        assert_eq!(caller.sum_of(&format!("{alone} | count_over_time() {STORED}")).await, 0.0, "{alone}");
    }

    let failed_roots = "{ status = error && name = `root` } | count_over_time() by (rootName)";
    assert_eq!(caller.sum_of(&format!("{failed_roots} {STORED}")).await, 40.0, "they need no later span");

    let comparison = format!("{{ name = `root` }} | compare({{ status = error }}) {STORED}");
    let differences = caller.get(&format!("/api/metrics/differences?q={}", encoded(&comparison))).await;
    assert!(list(&differences, "differences").is_empty(), "{differences}");

    let compared = caller.instant(&comparison).await;
    let mut child_counts = BTreeSet::new();
    for label in list(&compared, "series").iter().flat_map(|series| list(series, "labels")) {
        if label["key"] == "span:childCount" {
            child_counts.extend(label["value"]["intValue"].as_str());
        }
    }
    assert_eq!(child_counts, ["1"].into(), "every root has a child");
}

#[tokio::test]
async fn a_rare_error_stays_if_roots_are_never_sent_and_is_missed_aloud_if_they_are_elsewhere() {
    let query = format!("{{ name = `root` }} >> {{ status = error }} | count_over_time() {STORED}");

    let behind_proxy = |number: u64| {
        let [root, child] = spans(number);
        [Span { parent_span_id: vec![9; 8], ..root }, child]
    };
    assert_eq!(with_samples_of(behind_proxy, Options::default()).await.sum_of(&query).await, 1.0);

    let block = |position: usize| {
        let spans = (0..TRACES).map(|number| spans(number)[position].clone());
        TracesData { resource_spans: vec![of_service("shop", spans.collect())] }
    };
    let split = with_digests([block(0), block(1)], Options::default()).await;
    for source in ["the querier", "the cache"] {
        assert!(
            split.instant(&query).await["message"].to_string().contains("may lack rare errors"),
            "{source}"
        );
    }
}

#[tokio::test]
async fn failed_requests_are_no_whole_traces_if_only_they_go_on_later() {
    let has_failed = |number: &u64| number.is_multiple_of(30);
    let root = |number: u64| Span {
        status: has_failed(&number).then(|| Status { code: 2, ..Status::default() }),
        ..spans(number)[0].clone()
    };
    let retries = (0..TRACES).filter(has_failed).map(|number| spans(number)[1].clone());

    let blocks = [(0..TRACES).map(root).collect(), retries.collect()];
    let blocks = blocks.map(|spans| TracesData { resource_spans: vec![of_service("shop", spans)] });
    let caller = with_digests(blocks, Options::default()).await;

    let not_retried = "{ name = `child` } !< { name = `root` && status = error } | count_over_time()";
    assert_eq!(caller.sum_of(&format!("{not_retried} {STORED}")).await, 0.0);
}

#[tokio::test]
async fn a_rare_trace_may_go_on_later_although_no_usual_one_does() {
    let timed_out = |number: u64| {
        let [mut root, child] = spans(number);
        root.end_time_unix_nano += if number == failed() { 30 * S } else { 0 };
        [root, Span { status: None, ..child }]
    };

    for caller in
        [with_samples(Options::default()).await, with_samples_of(timed_out, Options::default()).await]
    {
        let lengths = caller.instant(&format!("{{ }} | max_over_time(trace:duration) {STORED}")).await;
        assert!(lengths["message"].to_string().contains("or misjudge them"), "{lengths}");
    }
}

#[tokio::test]
async fn an_estimate_finds_that_failed_requests_have_more_children() {
    let block = |numbers: Range<u64>| {
        let mut all = Vec::new();
        for number in numbers {
            let [mut root, child] = spans(number);
            if number.is_multiple_of(5) {
                root.status = Some(Status { code: 2, ..Status::default() });
                all.push(Span { span_id: vec![3; 8], ..child.clone() });
            }
            all.extend([root, child]);
        }
        TracesData { resource_spans: vec![of_service("shop", all)] }
    };
    let caller = with_digests([block(0..TRACES / 2), block(TRACES / 2..TRACES)], Options::default()).await;

    let comparison = format!("{{ name = `root` }} | compare({{ status = error }}) {STORED}");
    let answer = caller.get(&format!("/api/metrics/differences?q={}", encoded(&comparison))).await;
    let summary = answer["summary"].as_str().unwrap();
    assert!(summary.starts_with("100 % of the selected spans have span:childCount = 2, and 0 %"), "{answer}");
}

#[tokio::test]
async fn one_span_from_the_future_does_not_make_a_search_inspect_its_neighbours() {
    let at = |number: u64, start: u64| Span {
        start_time_unix_nano: start,
        end_time_unix_nano: start + S,
        ..spans(number)[0].clone()
    };
    let old = (0..100).map(|number| at(number, BEGIN - 2 * HOUR));
    let caller =
        Caller::of_block(vec![of_service("shop", old.chain([at(100, BEGIN + HOUR)]).collect())]).await;

    caller.get(&format!("/api/search?q={}", encoded("{ name = `root` }"))).await;
    assert_eq!(caller.fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test]
async fn the_weights_of_senders_are_no_evidence() {
    let sampled = |number: u64| spans(number).map(|span| Span { trace_state: "ot=th:ff".into(), ..span });
    let caller = with_samples_of(sampled, Options::default()).await;

    let query = "{ span.step != nil } | avg_over_time(duration) by (span.step) with(sample=0.015625, extrapolate=true)";
    let answer = caller.get(&format!("/api/metrics/query?hints=true&q={}", encoded(query))).await;
    assert_eq!(answer["estimate"]["senderWeight"], 256, "{answer}");

    let means: Vec<_> =
        list(&answer, "series").iter().filter_map(|series| series["value"].as_f64()).collect();
    assert_eq!(means.len(), 1, "the only refund is a rare trace: {answer}");
}
