//! Searches for full traces that are split into jobs: what they read, and that no answer depends on it.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use serde_json::Value;
use tokio::time::Instant;
use vivace_model::Partition;
use vivace_proto::otlp::trace::Span;
use vivace_query::DamagedBlocks;

use super::fixture::{Fixture, Options, span, traces};
use super::long_traces::{BEGIN, id};
use crate::Config;

const CHILDREN: &str = "/api/metrics/query?q={name=`root`}>{}|count_over_time()";
const SLOWEST: &str = "/api/search?order=slowest&limit=3";
const NEWEST: &str = "/api/search?limit=100&q={name=`root`}>{}";
const RARE: &str = "/api/search?q={name=`root`}>>{name=`rare`}";

/// Trace N starts at second N, and takes N microseconds.
fn root(trace: u64) -> Span {
    let root = span("root", BEGIN + trace);
    Span {
        trace_id: id(trace as usize).to_vec(),
        end_time_unix_nano: root.start_time_unix_nano + trace * 1000,
        ..root
    }
}

fn child(trace: u64, name: &str, second: u64) -> Span {
    let Span { trace_id, span_id: parent_span_id, .. } = root(trace);
    Span { trace_id, parent_span_id, ..span(name, BEGIN + second) }
}

async fn add_block(fixture: &Fixture, spans: Vec<Span>) {
    let spans = traces(spans);
    fixture.append(Partition(0), std::slice::from_ref(&spans)).await;
    fixture.ingest(Partition(0), 1, &spans).await;
    fixture.refresh().await;
}

/// Blocks of ten roots, from trace 100 on. The child of each block's last root is in the next block.
async fn with_blocks(options: Options, blocks: u64) -> Fixture {
    let fixture = Fixture::new(options).await;
    for first in (0..blocks).map(|block| 100 + 10 * block) {
        let children = ((first - 1).max(100)..first + 9)
            .map(|trace| child(trace, if trace == 105 { "rare" } else { "child" }, trace));
        add_block(&fixture, (first..first + 10).map(root).chain(children).collect()).await;
    }
    fixture
}

/// The answer for the range from this second on.
async fn ask(fixture: &Fixture, path: &str, start: u64) -> Value {
    let path = path.replace('>', "%3E").replace('`', "%60");
    let answer =
        fixture.get(&format!("{path}&start={}&end={}", BEGIN + start, BEGIN + start + 800), &[]).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()
}

fn inspected(answer: &Value) -> u64 {
    answer["metrics"]["inspectedTraces"].as_u64().unwrap_or(0)
}

#[tokio::test]
async fn a_refresh_reads_only_what_is_new() {
    let fixture = with_blocks(Options::default(), 4).await;
    assert_eq!(
        inspected(&ask(&fixture, SLOWEST, 0).await),
        4,
        "only the longest of all blocks are evaluated"
    );
    assert_eq!(inspected(&ask(&fixture, CHILDREN, 0).await), 40);
    for path in [SLOWEST, CHILDREN] {
        assert_eq!(inspected(&ask(&fixture, path, 10).await), 0, "{path}");
    }
    add_block(&fixture, vec![root(200), child(200, "child", 200)]).await;
    for path in [SLOWEST, CHILDREN] {
        assert_eq!(inspected(&ask(&fixture, path, 20).await), 1, "{path}");
    }
}

#[tokio::test]
async fn late_spans_and_stored_copies_count_beside_cached_results() {
    let fixture = with_blocks(Options::default(), 4).await;
    let check = async |children: f64, millis: Option<u64>| {
        assert_eq!(ask(&fixture, CHILDREN, 0).await["series"][0]["value"].as_f64(), Some(children));
        assert_eq!(ask(&fixture, SLOWEST, 0).await["traces"][0]["durationMs"].as_u64(), millis);
    };
    check(39.0, None).await;
    let late = traces(vec![child(103, "late", 500), root(115), child(115, "child", 115)]);
    fixture.append(Partition(0), std::slice::from_ref(&late)).await;
    check(41.0, Some(397_000)).await;
    fixture.ingest(Partition(0), 1, &late).await;
    fixture.refresh().await;
    check(41.0, Some(397_000)).await;
}

#[tokio::test]
async fn a_block_that_only_a_subjob_finds_damaged_is_left_out() {
    let config = Config { damaged_blocks: DamagedBlocks::Partial, ..Config::default() };
    let fixture = with_blocks(Options { config, ..Options::default() }, 2).await;
    // The trace ids are cached from now on.
    ask(&fixture, SLOWEST, 0).await;
    let view = fixture.views.current();
    let first = view.partitions()[0].live().iter().min_by_key(|block| block.start_min).unwrap();
    fixture.store.put(&first.path(), vec![0; first.bytes as usize].into()).await.unwrap();
    let answer = ask(&fixture, "/api/metrics/query?q={span:childCount=0}|count_over_time()", 0).await;
    assert_eq!(answer["series"][0]["value"].as_f64(), Some(11.0), "with the child whose root is lost");
    assert_eq!(fixture.metrics.damaged_blocks.get(), 1);
}

#[tokio::test]
async fn subjobs_find_all_traces() {
    let options = Options { config: Config { job_rows_max: 1, ..Config::default() }, ..Options::default() };
    let fixture = with_blocks(options, 4).await;
    assert_eq!(ask(&fixture, NEWEST, 0).await["traces"].as_array().unwrap().len(), 39);
}

#[tokio::test(start_paused = true)]
async fn round_trips_do_not_grow_with_the_blocks() {
    const ROUND_TRIP: Duration = Duration::from_millis(100);
    for path in [CHILDREN, SLOWEST, RARE] {
        let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
        let store = Arc::new(ThrottledStore::new(InMemory::new(), ThrottleConfig::default()));
        let options = Options { store: Some(Arc::clone(&store) as _), querier, ..Options::default() };
        let fixture = with_blocks(options, 30).await;
        store.config_mut(|config| config.wait_get_per_call = ROUND_TRIP);
        let began = Instant::now();
        let answer = ask(&fixture, path, 0).await;
        assert!(began.elapsed() < 12 * ROUND_TRIP, "{path}: {:?}", began.elapsed());
        assert!(path != RARE || inspected(&answer) == 1, "{answer}");
    }
}
