//! Samples of whole traces, and metrics queries with the hint `sample`.

use std::ops::Range;
use std::sync::Arc;

use serde_json::Value;
use vivace_model::{ByteSize, Partition, TenantId, UnixNanos};
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_query::{Caller, Coverage, QueryResult, Sample, SampleRequest};
use vivace_testkit::attribute;
use vivace_traceql_evaluation::VisibleSpans;
use vivace_traceql_syntax::parse;

use super::fixture::{Fixture, Options, span, traces};
use super::long_traces::BEGIN;
use crate::Config;

const SLOW: u64 = 777;
const FAILED: u64 = 1234;
const END: u64 = BEGIN + 3000;

/// Trace N starts at second N, and takes a millisecond.
fn root(trace: u64) -> Span {
    let root = span("root", BEGIN + trace);
    Span {
        trace_id: (trace + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().repeat(2),
        end_time_unix_nano: root.start_time_unix_nano + if trace == SLOW { 900_000_000 } else { 1_000_000 },
        status: Some(Status { code: if trace == FAILED { 2 } else { 0 }, ..Status::default() }),
        ..root
    }
}

fn child(trace: u64) -> Span {
    let Span { trace_id, span_id: parent_span_id, .. } = root(trace);
    let attributes = vec![attribute("card", "secret")];
    let events = vec![Event { name: "exception".into(), attributes: attributes.clone(), ..Event::default() }];
    Span {
        trace_id,
        parent_span_id,
        attributes,
        events,
        status: Some(Status::default()),
        ..span("child", BEGIN + trace)
    }
}

/// Blocks of `each` traces, and 20 in the log. The child of a block's last root comes after the block.
async fn stored(blocks: u64, each: u64) -> Fixture {
    let mut fixture = Fixture::new(Options::default()).await;
    fixture.block_config.slice_rows = 100;
    let spans = |roots: Range<u64>, children: Range<u64>| {
        traces(roots.map(root).chain(children.map(child)).collect())
    };
    for first in (0..blocks).map(|block| block * each) {
        let spans = spans(first..first + each, first.saturating_sub(1)..first + each - 1);
        fixture.append(Partition(0), std::slice::from_ref(&spans)).await;
        fixture.ingest(Partition(0), 1, &spans).await;
    }
    let first = blocks * each;
    fixture.append(Partition(0), &[spans(first..first + 20, first - 1..first + 20)]).await;
    fixture.refresh().await;
    fixture
}

async fn sample(fixture: &Fixture, query: &str, mask: Option<&str>, spans_max: usize) -> QueryResult<Sample> {
    let mask = mask.map(|mask| Arc::new(VisibleSpans::parse(mask).unwrap()));
    let (query, range) =
        (parse(query).unwrap().into(), UnixNanos::from_secs(BEGIN)..UnixNanos::from_secs(END));
    let caller = Caller::new(vec![TenantId::default()], mask);
    fixture
        .engine
        .sample(&caller, SampleRequest { spans_max, ..SampleRequest::new(query, range) })
        .await
        .unwrap()
}

fn spans(data: &TracesData) -> Vec<Span> {
    data.resource_spans.iter().flat_map(|it| &it.scope_spans).flat_map(|it| it.spans.clone()).collect()
}

#[tokio::test]
async fn few_traces_are_all_returned_whole() {
    let fixture = stored(2, 10).await;
    for query in ["{ nestedSetParent < 0 }", "{ name = `child` } < { }"] {
        let found = sample(&fixture, query, None, 1000).await.value;
        assert_eq!((found.complete, found.population()), (true, 40.0), "{query}");
        for trace in found.traces {
            let number = spans(&trace.spans)[0].start_time_unix_nano / 1_000_000_000 - BEGIN;
            assert_eq!(spans(&trace.spans), [child(number), root(number)]);
            assert_eq!(trace.matched, [u64::from_be_bytes(*b"root\x01\x01\x01\x01")]);
        }
    }
}

#[tokio::test]
async fn hidden_spans_are_stripped_and_match_nothing() {
    let (fixture, mask) = (stored(1, 10).await, Some("{ name = `root` }"));
    let found = sample(&fixture, "{ }", mask, 1000).await.value;
    assert_eq!(
        found.traces.iter().map(|it| (it.matched.len(), spans(&it.hidden).len())).collect::<Vec<_>>(),
        [(1, 1); 30]
    );
    assert!(["secret", "child", "exception"].iter().all(|text| !format!("{found:?}").contains(text)));
    assert!(sample(&fixture, "{ span.card = `secret` }", mask, 1000).await.value.traces.is_empty());
}

#[tokio::test]
async fn a_sample_of_many_traces_is_bounded_and_has_the_rare_ones() {
    let fixture = stored(4, 700).await;
    let weights = |found: &Sample| found.traces.iter().map(|it| (it.id, it.weight)).collect::<Vec<_>>();
    for (spans_max, reads_all) in [(800, true), (320, false)] {
        let found = sample(&fixture, "{ name = `root` }", None, spans_max).await.value;
        assert_eq!((found.complete, found.time_share == 1.0, found.covers_rare), (false, reads_all, true));
        assert_eq!(found.traces.len(), spans_max / 8);
        assert!((found.population() / 2820.0 - 1.0).abs() < 0.03, "{}", found.describe());
        for rare in [SLOW, FAILED] {
            let trace = found.traces.iter().find(|it| spans(&it.spans).contains(&root(rare)));
            assert_eq!(trace.map(|it| it.weight.round()), Some(1.0));
        }
        assert_eq!(
            weights(&found),
            weights(&sample(&fixture, "{ name = `root` }", None, spans_max).await.value)
        );
    }
    // Counting all would cost too much for so small a sample.
    let QueryResult { value: found, totals, .. } = sample(&fixture, "{ name = `root` }", None, 40).await;
    assert!(!found.covers_rare && (found.population() / 2820.0 - 1.0).abs() < 0.2, "{}", found.describe());
    assert!(totals.spans_inspected < 2000, "{totals:?}");
}

#[tokio::test]
async fn an_even_sample_has_the_rare_traces_and_a_rough_one_reads_less() {
    let fixture = stored(4, 700).await;
    let caller = Caller::new(vec![TenantId::default()], None);

    let mut inspected = Vec::new();
    for (coverage, covers_rare) in [(Coverage::Even, true), (Coverage::Rough, false)] {
        let query = parse("{ name = `root` }").unwrap().into();
        let range = UnixNanos::from_secs(BEGIN)..UnixNanos::from_secs(END);
        let request = SampleRequest { query, range, spans_max: 320, coverage };

        let answer = fixture.engine.sample(&caller, request).await.unwrap();
        assert_eq!(answer.value.covers_rare, covers_rare, "{coverage:?}");
        inspected.push(answer.totals.spans_inspected);
    }
    assert!(inspected[1] < inspected[0], "{inspected:?}");
}

#[tokio::test]
async fn large_traces_are_sampled_like_others_and_cause_no_warning() {
    let fixture = Fixture::new(Options::default()).await;
    let large = |trace| (1..400_u64).map(move |id| Span { span_id: id.to_be_bytes().into(), ..child(trace) });
    let all = traces((0..10).flat_map(large).chain((0..10).map(root)).collect());
    fixture.append(Partition(0), &[TracesData::default()]).await;
    fixture.ingest(Partition(0), 1, &all).await;
    fixture.refresh().await;

    let answer = sample(&fixture, "{ name = `root` }", None, 320).await;
    let sizes: Vec<_> = answer.value.traces.iter().map(|trace| spans(&trace.spans).len()).collect();
    assert_eq!(sizes, [400; 5]);
    assert_eq!((answer.value.population().round(), answer.warnings.message()), (10.0, None));
}

#[tokio::test]
async fn fewer_links_are_followed_if_the_traces_of_their_producers_are_large() {
    let payload = vec![attribute("payload", "x".repeat(40_000))];
    let producer = |trace| Span { kind: 4, attributes: payload.clone(), ..root(trace) };
    let consumer = |trace| {
        let Span { trace_id, span_id, .. } = root(trace);
        Span { kind: 5, links: vec![Link { trace_id, span_id, ..Link::default() }], ..root(trace + 100) }
    };

    let config = Config { group_bytes_max: ByteSize::mib(1), partition_pruning: false, ..Config::default() };
    let fixture = Fixture::new(Options { config, ..Options::default() }).await;
    fixture.append(Partition(0), &[TracesData::default()]).await;
    fixture
        .ingest(Partition(0), 1, &traces((0..40).map(producer).chain((0..40).map(consumer)).collect()))
        .await;
    fixture.refresh().await;

    let consumers = sample(&fixture, "{ kind = consumer }", None, 1000).await.value;
    let caller = Caller::new(vec![TenantId::default()], None);
    let QueryResult { value, warnings, .. } = fixture.engine.follow_links(&caller, consumers).await.unwrap();
    assert_eq!((value.sent.len(), value.link_weight, value.unfound_producers), (10, 4.0, 0));
    assert_eq!(warnings.message(), None);
}

#[tokio::test]
async fn one_large_partition_stands_for_all() {
    let fixture = Fixture::new(Options { claimed_rows: Some(1_000_000), ..Options::default() }).await;
    for partition in 0..4 {
        let roots = traces((0..50).map(|trace| root(4 * trace + u64::from(partition))).collect());
        fixture.append(Partition(partition), &[TracesData::default()]).await;
        fixture.ingest(Partition(partition), 1, &roots).await;
    }
    fixture.refresh().await;

    let found = sample(&fixture, "{ nestedSetParent < 0 }", None, 1000).await.value;
    assert_eq!((found.traces.len(), found.population()), (50, 200.0));
}

#[tokio::test]
async fn the_hint_reads_a_part_scales_it_and_says_so() {
    let fixture = stored(2, 400).await;
    let ask = async |query: &str| {
        let query = query.replace('<', "%3C");
        fixture.get(&format!("/api/metrics/query?q={query}&start={}&end={END}", BEGIN - 1), &[]).await.json()
    };
    let sum = |answer: &Value| -> f64 {
        answer["series"].as_array().unwrap().iter().filter_map(|it| it["value"].as_f64()).sum()
    };
    let inspected =
        |answer: &Value| answer["metrics"]["inspectedSpans"].as_str().unwrap().parse::<u64>().unwrap();
    for query in [
        "{nestedSetParent<0}|compare({status=error})",
        "{}|compare({status=error})",
        "{duration=1ms}|sum_over_time(duration)",
        "{duration=1ms}|avg_over_time(duration)",
        "{duration=1ms}|max_over_time(duration)",
    ] {
        let (exact, sampled) = (ask(query).await, ask(&format!("{query}with(sample=0.25)")).await);
        assert_eq!(exact["message"], Value::Null);
        let message = sampled["message"].as_str().unwrap();
        assert!(message.starts_with("the numbers are estimates from a sample of 1 in 4 traces"), "{message}");
        assert_eq!(message.contains("the true maximum higher"), query.contains("max_"), "{message}");
        assert_eq!(sampled.get("onlySampled"), None, "Tempo's clients reject unknown fields");
        assert_eq!(ask(&format!("{query}with(sample=0.25)&hints=true")).await["onlySampled"], true);
        assert!((sum(&sampled) / sum(&exact) - 1.0).abs() < 0.05, "{query}: {sampled}");
        assert!(3 * inspected(&sampled) < inspected(&exact), "{query}: {sampled}");
        assert_eq!(ask(&format!("{query}with(sample=true)")).await["series"], exact["series"]);
    }
}

#[tokio::test]
async fn an_estimate_has_margins_for_clients_that_read_them_and_no_zeros_for_any() {
    let fixture = stored(2, 400).await;
    let ask = async |route: &str, filter: &str, more: &str| {
        let query = format!("{{{filter}}}|count_over_time()with(sample=0.25)");
        let path = format!("/api/metrics/{route}?q={query}&start={}&end={END}&step=200{more}", BEGIN - 1);
        fixture.get(&path, &[]).await.json()
    };

    let instant = ask("query", "duration=1ms", "&hints=true").await;
    let bound = |name: &str| instant["series"][0][name].as_f64().unwrap();
    assert!((bound("low")..bound("high")).contains(&819.0), "{instant}");
    assert_eq!(instant["estimate"]["oneIn"], 4);
    assert!((0.1..0.15).contains(&instant["estimate"]["margin"].as_f64().unwrap()), "{instant}");
    assert!(instant["message"].as_str().unwrap().contains("typically within ±1"), "{instant}");

    // Spans start in only the first third of the range.
    for (more, has_margins) in [("&hints=true", true), ("", false)] {
        let range = ask("query_range", "duration=1ms", more).await;
        assert_eq!(range.get("estimate").is_some(), has_margins, "{range}");
        for sample in range["series"][0]["samples"].as_array().unwrap() {
            assert!(sample["value"].as_f64().unwrap() > 0.0, "{range}");
            assert_eq!(sample.get("high").is_some(), has_margins, "{range}");
        }
    }

    let none = ask("query_range", "duration=7ms", "").await;
    assert_eq!(none["series"], Value::Array(Vec::new()));
    assert!(none["message"].as_str().unwrap().contains("proves no absence"), "{none}");
}

#[tokio::test]
async fn a_client_without_marks_gets_no_mean_of_too_few_traces_and_is_told_of_such_counts() {
    let fixture = stored(2, 400).await;
    let ask = async |function: &str, hints: bool| {
        let query = format!("{{duration=1ms}}|{function}with(sample=0.25)");
        let path =
            format!("/api/metrics/query_range?q={query}&start={BEGIN}&end={END}&step=10&hints={hints}");
        fixture.get(&path, &[]).await.json()
    };
    let points = |answer: &Value| answer["series"][0]["samples"].as_array().map_or(0, Vec::len);
    let says = |answer: &Value, text: &str| answer["message"].as_str().unwrap().ends_with(text);

    let marked = ask("avg_over_time(duration)", true).await;
    assert!(points(&marked) > 50 && says(&marked, "have too few traces"), "{marked}");

    let means = ask("avg_over_time(duration)", false).await;
    assert!(points(&means) < 5 && says(&means, "and are left out"), "{means}");

    let counts = ask("rate()", false).await;
    assert!(points(&counts) > 50 && says(&counts, "may be chance"), "{counts}");

    let maxima = ask("max_over_time(duration)", true).await;
    assert_eq!(maxima["estimate"], serde_json::json!({"oneIn": 4}));
}
