//! A plan says what its query then reads, scans nothing itself, and tells a caller with a mask nothing of the data.

use vivace_api::plan::{AccessPath, Plan};
use vivace_model::UnixNanos;
use vivace_query::PathLabels;
use vivace_query_fixture::digest_blocks;
use vivace_summaries::Scope;
use vivace_summaries::service_map::{Unjoined, service_map};
use vivace_testkit::{attribute, of_service};

use super::*;
use crate::tests::fixture::TRACE_HEX;

const HOUR: u64 = 3600 * S;
const FIRST: u64 = (NOW.0 / HOUR - 12) * HOUR;
const SPANS: u64 = 1800;
const BY_PATH: &str = "{ } | rate() by (span.url.path)";
const BY_SERVICE: &str = "{ } | rate() by (resource.service.name)";

/// A span every 12 seconds. With `has_odd_name`, one has a name that is too long for rollups.
fn block(has_odd_name: bool) -> TracesData {
    let span = |number: u64| Span {
        trace_id: u128::from(number + 1).to_be_bytes().to_vec(),
        span_id: vec![1; 8],
        name: if has_odd_name && number == 0 { "x".repeat(5000) } else { "work".into() },
        start_time_unix_nano: FIRST + number * 12 * S,
        end_time_unix_nano: FIRST + number * 12 * S + 1000,
        attributes: vec![attribute("order.id", format!("order-{number}"))],
        ..Span::default()
    };

    TracesData { resource_spans: vec![of_service("cart", (0..SPANS).map(span).collect())] }
}

async fn with_digests(config: Config, block: TracesData) -> Caller {
    let caller = Box::pin(Caller::new(config, &[block], TracesData::default())).await;
    let fixture = &caller.fixture;
    digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 1).await.unwrap();
    fixture.count_spans().await;

    Caller { range: FIRST..FIRST + 6 * HOUR, ..caller }
}

fn series(query: &str) -> String {
    format!("metrics/query_range?step=1h&q={}", encoded(query))
}

pub(super) trait Plans {
    async fn plan_or_error(&self, route: &str) -> Result<Plan, String>;
    async fn plan(&self, route: &str) -> Plan;
    fn planned_spans(&self, path: &'static str, reason: &'static str) -> u64;
}

impl Plans for Caller {
    async fn plan_or_error(&self, route: &str) -> Result<Plan, String> {
        let Range { start, end } = self.range;
        let mut request =
            Request::get(format!("/api/plan/{route}&start={start}&end={end}")).body(Body::empty()).unwrap();
        if let Some(mask) = self.mask {
            request.extensions_mut().insert(Mask(Arc::new(VisibleSpans::parse(mask).unwrap())));
        }

        let (head, body) = self.fixture.send(request).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        if head.status == 200 {
            Ok(serde_json::from_slice(&body).unwrap())
        } else {
            Err(format!("{}: {}", head.status.as_u16(), String::from_utf8_lossy(&body)))
        }
    }

    async fn plan(&self, route: &str) -> Plan {
        self.plan_or_error(route).await.unwrap()
    }

    fn planned_spans(&self, path: &'static str, reason: &'static str) -> u64 {
        self.fixture.metrics.planned_spans.get_or_create(&PathLabels { path, reason }).get()
    }
}

fn spans_of(plan: &Plan, path: AccessPath) -> u64 {
    plan.reads.iter().find(|read| read.path == path).and_then(|read| read.spans).unwrap_or(0)
}

#[tokio::test]
async fn a_plan_says_why_a_query_scans_and_the_counter_does_once_it_runs() {
    let caller = with_digests(Config::default(), block(false)).await;

    let plan = caller.plan(&series(BY_PATH)).await;
    assert_eq!(plan.summary, "Scans about 1,800 spans, because `span.url.path` is in no rollup.");
    assert_eq!(caller.fixture.metrics.spans_inspected.get(), 0);
    assert_eq!(caller.planned_spans("rollups", "attribute"), 0);

    caller.get(&format!("/api/{}", series(BY_PATH))).await;
    assert_eq!(caller.fixture.metrics.spans_inspected.get(), SPANS);
    assert_eq!(caller.planned_spans("rollups", "attribute"), SPANS);
    assert_eq!(caller.planned_spans("scan", "used"), SPANS);

    let plan = caller.plan(&series(BY_SERVICE)).await;
    assert_eq!(plan.summary, "Reads rollups in place of about 1,800 spans.");
    assert_eq!(plan.obstacles, []);

    caller.get(&format!("/api/{}", series(BY_SERVICE))).await;
    assert_eq!(caller.planned_spans("rollups", "used"), SPANS);
}

#[tokio::test]
async fn rollups_answer_all_measures_of_groups() {
    let caller = with_digests(Config::default(), block(false)).await;
    let table = caller.get("/api/tables/groups?by=service&measure=mean&measure=p90&sort=max").await;

    assert!(
        table["rows"][0]["cells"].as_array().unwrap().iter().all(|cell| cell["text"].is_string()),
        "{table}"
    );
    assert_eq!(caller.fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test]
async fn a_plan_of_a_short_range_counts_the_whole_row_group_that_its_scan_inspects() {
    let caller = with_digests(Config::default(), block(false)).await;
    let caller = Caller { range: FIRST + 2 * HOUR..FIRST + 3 * HOUR, ..caller };

    let plan = caller.plan(&series(BY_PATH)).await;
    caller.get(&format!("/api/{}", series(BY_PATH))).await;
    assert_eq!(spans_of(&plan, AccessPath::Scan), caller.fixture.metrics.spans_inspected.get());
    assert_eq!(plan.obstacles[0].spans, Some(SPANS));
}

#[tokio::test]
async fn a_plan_has_the_gaps_that_only_the_rollups_know() {
    let caller = with_digests(Config::default(), block(true)).await;
    let route = series("{ } | rate() by (name)");

    let plan = caller.plan(&route).await;
    assert_eq!(plan.obstacles[0].reason, "gaps");

    assert!((SPANS * 5 / 6 - 1..SPANS).contains(&spans_of(&plan, AccessPath::Rollups)), "{plan:?}");

    caller.get(&format!("/api/{route}")).await;
    assert_eq!(spans_of(&plan, AccessPath::Scan), caller.fixture.metrics.spans_inspected.get());
}

#[tokio::test]
async fn gaps_count_their_own_spans_and_each_block_once() {
    // The first five minutes have half of all spans. They and the last one have a name that rollups lack.
    let mut crowded = block(true);
    let spans = &mut crowded.resource_spans[0].scope_spans[0].spans;
    for number in [200, 400, 600, 800, SPANS as usize - 1] {
        spans[number].name = spans[0].name.clone();
    }
    for (number, span) in (0..SPANS / 2).zip(spans) {
        span.start_time_unix_nano = FIRST + 300 * S * number / (SPANS / 2);
        span.end_time_unix_nano = span.start_time_unix_nano + 1000;
    }

    let caller = with_digests(Config::default(), crowded).await;
    let plan = caller.plan(&series("{ } | rate() by (name)")).await;

    let scan = plan.reads.iter().find(|read| read.path == AccessPath::Scan).unwrap();
    assert_eq!((scan.jobs, scan.blocks), (2, Some(1)), "{plan:?}");
    assert!(spans_of(&plan, AccessPath::Rollups).abs_diff(SPANS / 2) <= 10, "{plan:?}");
}

#[tokio::test]
async fn a_plan_knows_the_busy_and_the_quiet_hours_of_a_block() {
    // The spans of the first three hours all start at once.
    let mut crowded = block(false);
    for span in &mut crowded.resource_spans[0].scope_spans[0].spans[..SPANS as usize / 2] {
        span.start_time_unix_nano = FIRST;
        span.end_time_unix_nano = FIRST + 1000;
    }
    let mut caller = with_digests(Config::default(), crowded).await;

    for (hours, expected) in [(0..2, SPANS / 2), (1..4, SPANS / 6)] {
        caller.range = FIRST + hours.start * HOUR..FIRST + hours.end * HOUR;
        let plan = caller.plan(&format!("metrics/query?q={}", encoded(BY_SERVICE))).await;
        assert_eq!(spans_of(&plan, AccessPath::Rollups), expected, "{hours:?}: {plan:?}");
    }
}

#[tokio::test]
async fn every_kind_of_query_has_a_plan_that_changes_no_later_answer() {
    let caller = with_digests(Config::default(), block(false)).await;
    let untouched = with_digests(Config::default(), block(false)).await;

    for (route, path) in [
        (format!("search?q={}", encoded("{ span.order.id = \"order-7\" }")), AccessPath::ValueIndex),
        ("search?q=%7B%7D&order=slowest&hints=true".into(), AccessPath::Calls),
        (format!("metrics/query?q={}", encoded(BY_SERVICE)), AccessPath::Rollups),
        ("v2/search/tags?".into(), AccessPath::Names),
        ("v2/search/tag/resource.service.name/values?".into(), AccessPath::Names),
        (format!("v2/traces/{TRACE_HEX}?"), AccessPath::TraceIdIndex),
        ("metrics/services?points=6".into(), AccessPath::Rollups),
        ("metrics/service-map?".into(), AccessPath::Calls),
        ("metrics/errors?".into(), AccessPath::Calls),
    ] {
        let plan = caller.plan(&route).await;
        assert!(plan.reads.iter().any(|read| read.path == path), "{route}: {plan:?}");

        let mut answer = caller.get(&format!("/api/{route}")).await;
        let mut expected = untouched.get(&format!("/api/{route}")).await;
        answer["metrics"].take();
        expected["metrics"].take();
        assert_eq!(answer, expected, "{route}");
    }
}

#[tokio::test]
async fn several_passes_over_the_same_spans_count_them_once() {
    let without_digests =
        Box::pin(Caller::new(Config::default(), &[block(false)], TracesData::default())).await;
    let caller = Caller { range: FIRST..FIRST + 6 * HOUR, ..without_digests };

    let engine = &caller.fixture.engine;
    let range = UnixNanos(caller.range.start)..UnixNanos(caller.range.end);
    let three_maps = |planning: vivace_query::Caller| async move {
        for _ in 0..3 {
            let scope = Scope::new(engine, &planning, range.clone());
            Box::pin(service_map(scope, None, Unjoined::Counted)).await?;
        }
        Ok::<_, vivace_query::QueryError>(())
    };

    let anybody = vivace_query::Caller::new(vec![Default::default()], None);
    let plan = engine.plan(&anybody, three_maps).await.unwrap();
    assert!(plan.summary.starts_with("Scans about 1,800 spans in 3 passes, because "), "{plan:?}");
    assert_eq!(spans_of(&plan, AccessPath::Scan), SPANS);
    assert!(plan.obstacles.iter().all(|obstacle| obstacle.spans <= Some(SPANS)), "{plan:?}");

    let plan = with_digests(Config::default(), block(false)).await.plan("metrics/service-map?").await;
    assert_eq!(plan.reads.iter().filter_map(|read| read.spans).sum::<u64>(), SPANS, "{plan:?}");
}

#[tokio::test]
async fn a_refused_query_has_a_plan_and_an_invalid_one_has_none() {
    let config = Config { search_bytes_max: vivace_model::ByteSize(1), ..Config::default() };
    let caller = with_digests(config, block(false)).await;

    let (status, refusal) = caller.send(&format!("/api/{}", series(BY_PATH))).await;
    assert_eq!(status, 422);

    let plan = caller.plan(&series(BY_PATH)).await;
    assert_eq!(plan.refusal.as_deref(), Some(refusal.trim()));
    assert_eq!(plan.obstacles[0].reason, "attribute");

    for route in [series("{ } | rate("), "explain?".into()] {
        let error = caller.plan_or_error(&route).await.unwrap_err();
        assert!(error.starts_with("400: "), "{error}");
    }
}

#[tokio::test]
async fn the_plan_for_a_caller_with_a_mask_depends_neither_on_the_data_nor_on_the_mask() {
    let full = with_digests(Config::default(), block(true)).await;
    let full = Caller { mask: Some("{ span.secret = 1 }"), ..full };

    let empty = Caller::new(Config::default(), &[], TracesData::default()).await;
    let empty =
        Caller { mask: Some("{ resource.service.name = \"cart\" }"), range: full.range.clone(), ..empty };

    let routes =
        [series(BY_PATH), series(BY_SERVICE), "search?q=%7B%7D".into(), format!("v2/traces/{TRACE_HEX}?")];
    for route in routes {
        assert_eq!(full.plan(&route).await, empty.plan(&route).await, "{route}");
    }

    let plan = full.plan(&series(BY_PATH)).await;
    assert_eq!(plan.summary, "Has to scan, because `span.url.path` is in no rollup.");
    assert_eq!(plan.reads, []);

    let lookup = full.plan(&format!("v2/traces/{TRACE_HEX}?")).await;
    assert!(lookup.summary.starts_with("Needs no scan.") && lookup.obstacles.is_empty(), "{lookup:?}");
}

#[tokio::test]
async fn what_a_mask_forbids_has_no_plan() {
    let caller = with_digests(Config::default(), block(false)).await;
    let caller = Caller { mask: Some("{ span.secret = 1 }"), ..caller };

    let route = format!("search?q={}", encoded("{ rootName = \"work\" }"));
    let error = caller.plan_or_error(&route).await.unwrap_err();
    assert!(error.starts_with("403: "), "{error}");

    for route in ["metrics/services?points=6", "metrics/service-map?", "metrics/errors?"] {
        assert_eq!(caller.plan(route).await.reads, [], "{route}");
    }
}

#[tokio::test]
async fn a_sample_is_advised_only_where_it_helps() {
    let by_root = "{ } | rate() by (rootName)";
    let advice =
        async |caller: &Caller, query: &str| caller.plan(&series(query)).await.obstacles[0].advice.clone();

    let caller = with_digests(Config::default(), block(false)).await;
    assert!(advice(&caller, by_root).await.unwrap().contains("with(sample=true)"));
    assert_eq!(advice(&caller, &format!("{by_root} with(sample=0.1)")).await, None);

    let config = Config { search_bytes_max: vivace_model::ByteSize(1), ..Config::default() };
    let limited = with_digests(config, block(false)).await;
    assert_eq!(advice(&limited, by_root).await, None);
}
