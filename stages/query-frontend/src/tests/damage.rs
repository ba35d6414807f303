use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use serde_json::json;
use vivace_block::as_newer_version;
use vivace_ledger::BlockMeta;
use vivace_model::{Partition, partition_of};
use vivace_proto::tempopb::SearchRequest;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_query::{Config, DamagedBlocks};

use super::fixture::{Fixture, Options, PARTIAL, PARTITIONS, SPANS, TRACE_HEX, home, span, traces};

const HEADER: &str = "x-vivace-damaged-blocks";
const SEARCHES: [&str; 5] = [
    "/api/search?q=%7B%7D&limit=10",
    "/api/search?q=%7Bname%3D%22a%22%7D%20%3E%3E%20%7B%7D",
    "/api/metrics/query_range?q=%7B%7D%7Crate()&start=0&end=100&step=10",
    "/api/v2/search/tags",
    "/api/v2/search/tag/name/values",
];

/// A good block with span `a`, and one with span `b`.
async fn two_blocks(damaged_blocks: DamagedBlocks) -> (Fixture, BlockMeta) {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let config = Config { damaged_blocks, ..Config::default() };
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;
    fixture.ingest(home(), 1, &traces(vec![span("a", 1)])).await;
    let bad = fixture.ingest(home(), 2, &traces(vec![span("b", 2)])).await;
    fixture.refresh().await;
    (fixture, bad)
}

/// Overwrites the file without changing its length.
async fn damage(fixture: &Fixture, block: &BlockMeta) {
    let garbage = vec![0xA5_u8; usize::try_from(block.bytes).unwrap()];
    fixture.store.put(&block.path(), PutPayload::from(garbage)).await.unwrap();
}

async fn lose(fixture: &Fixture, block: &BlockMeta) {
    fixture.store.delete(&block.path()).await.unwrap();
}

#[tokio::test]
async fn a_grpc_search_names_a_damaged_block_in_its_trailers() {
    let (fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    damage(&fixture, &bad).await;

    let request = tonic::Request::new(SearchRequest { query: "{}".into(), ..SearchRequest::default() });
    let stream = fixture.streaming.search(request).await.unwrap().into_inner();
    let mut messages: Vec<_> = stream.collect().await;

    let end = messages.pop().unwrap().unwrap_err();
    assert_eq!(end.code(), tonic::Code::Ok);
    assert_eq!(end.metadata().get(HEADER).unwrap().to_str().unwrap(), bad.path().as_ref());
    assert_eq!(messages.pop().unwrap().unwrap().traces.len(), 1);
}

async fn assert_partial(fixture: &Fixture, bad: &BlockMeta) {
    let path = bad.path();
    assert_eq!(fixture.names().await, ["a"]);
    let v1 = fixture.get(&format!("/api/traces/{TRACE_HEX}"), &[]).await;
    assert_eq!(v1.header(HEADER), path.as_ref());
    let v2 = fixture.get(&format!("/api/v2/traces/{TRACE_HEX}"), &[]).await;
    assert_eq!(v2.header(HEADER), path.as_ref());
    let v2 = v2.json();
    assert_eq!(v2["status"], "PARTIAL");
    let command = format!("`vivace replay --partition {} --from-offset 1 --to-offset 3`", home());
    let message = v2["message"].as_str().unwrap();
    assert!(message.contains(path.as_ref()) && message.contains(&command), "{message}");
    for search in SEARCHES {
        let answer = fixture.get(search, &[]).await;
        assert_eq!((answer.status.as_u16(), answer.header(HEADER)), (200, path.as_ref()), "{search}");
        let answer = answer.json();
        if search.contains("/metrics/") {
            assert_eq!(answer["status"], "PARTIAL", "{answer}");
            assert!(answer["message"].as_str().unwrap().contains(&command), "{answer}");
        }
        if search.contains("/tag/") {
            assert_eq!(answer["tagValues"], json!([{"type": "string", "value": "a"}]));
        }
    }
    assert_eq!(fixture.metrics.damaged_blocks.get(), 1, "once per block");
}

#[tokio::test]
async fn a_damaged_block_loses_only_its_own_spans() {
    let (fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    damage(&fixture, &bad).await;
    assert_partial(&fixture, &bad).await;
}

#[tokio::test]
async fn a_missing_block_loses_only_its_own_spans() {
    let (fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    lose(&fixture, &bad).await;
    assert_partial(&fixture, &bad).await;
    assert_eq!(fixture.metrics.stale_views.get(), 0);
}

/// The problem of the check `blocks`, once the engine has had time to look for repairs.
async fn reported_damage(fixture: &Fixture) -> Option<String> {
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(6)).await;
    tokio::time::resume();

    let check = fixture.readiness.report().checks.into_iter().find(|check| check.name == "blocks");
    check.unwrap().detail.map(String::from)
}

fn watch_damage(fixture: &mut Fixture) {
    let engine = Arc::clone(&fixture.engine);
    let report = fixture.readiness.dependency("blocks");
    fixture.tasks.spawn(async move { engine.watch_damaged_blocks(report).await });
}

#[tokio::test]
async fn a_damaged_block_is_reported_until_its_file_is_restored() {
    let (mut fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    watch_damage(&mut fixture);
    let intact = fixture.store.get(&bad.path()).await.unwrap().bytes().await.unwrap();

    damage(&fixture, &bad).await;
    assert_eq!(fixture.names().await, ["a"]);
    let problem = reported_damage(&fixture).await.unwrap();
    assert!(problem.contains(bad.path().as_ref()) && problem.contains("vivace replay"), "{problem}");

    lose(&fixture, &bad).await;
    assert!(reported_damage(&fixture).await.is_some(), "deleting the file repairs nothing");

    fixture.store.put(&bad.path(), intact.into()).await.unwrap();
    assert_eq!(reported_damage(&fixture).await, None);
}

#[tokio::test]
async fn a_spot_check_finds_a_missing_block_without_a_query() {
    let (mut fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    watch_damage(&mut fixture);
    fixture.engine.spot_check_blocks().await;
    assert_eq!(reported_damage(&fixture).await, None);

    lose(&fixture, &bad).await;
    fixture.engine.spot_check_blocks().await;
    assert!(reported_damage(&fixture).await.unwrap().contains("at least 1 block "));
}

#[tokio::test]
async fn a_setting_makes_damage_an_error() {
    for missing in [false, true] {
        let (fixture, bad) = two_blocks(DamagedBlocks::Error).await;
        if missing {
            lose(&fixture, &bad).await
        } else {
            damage(&fixture, &bad).await
        }
        let trace = format!("/api/traces/{TRACE_HEX}");
        for path in SEARCHES.into_iter().chain([trace.as_str()]) {
            let answer = fixture.get(path, &[]).await;
            assert_eq!(answer.status, 500, "{path}: {}", answer.text());
            assert!(answer.text().contains(bad.path().as_ref()), "{path}: {}", answer.text());
        }
        assert_eq!(fixture.metrics.damaged_blocks.get(), 1);
    }
}

#[tokio::test]
async fn a_trace_that_may_be_in_a_damaged_block_is_not_said_to_be_missing() {
    let (fixture, bad) = two_blocks(DamagedBlocks::Partial).await;
    damage(&fixture, &bad).await;
    let other = [5; 16];
    assert_ne!(partition_of(&other, PARTITIONS), home());
    let pruned = fixture.get(&format!("/api/traces/{}", "05".repeat(other.len())), &[]).await;
    assert_eq!(pruned.status, 404, "it hashes to another partition: {}", pruned.text());
    let range = format!("/api/traces/{TRACE_HEX}?start=2&end=3&crop=true");
    let answer = fixture.get(&range, &[]).await;
    assert_eq!(answer.status, 500, "{}", answer.text());
}

/// Writes an invalid entry as the next one of the partition. Returns its path.
async fn damage_ledger(fixture: &Fixture, partition: Partition) -> Path {
    write_entry(fixture, partition, "no entry").await
}

async fn write_entry(fixture: &Fixture, partition: Partition, content: &'static str) -> Path {
    let sequence = fixture.chain(partition).load().await.unwrap().sequence() + 1;
    let path = Path::from(format!("ledger/{SPANS}/{partition}/{sequence:020}.json"));
    fixture.store.put(&path, content.into()).await.unwrap();
    path
}

/// All queries that need the file fail, name it, and say what to do.
async fn assert_too_new(fixture: &Fixture, path: &Path) {
    for query in SEARCHES.into_iter().chain([format!("/api/traces/{TRACE_HEX}").as_str()]) {
        let answer = fixture.get(query, &[]).await;
        let text = answer.text();
        assert_eq!(answer.status, 500, "{query}: {text}");
        assert!(text.contains(path.as_ref()) && text.contains("upgrade this stage first"), "{query}: {text}");
    }
    assert_eq!(fixture.metrics.damaged_blocks.get(), 0);
}

#[tokio::test]
async fn a_block_of_a_newer_version_is_an_error_and_no_damage() {
    let (fixture, newer) = two_blocks(DamagedBlocks::Partial).await;
    let file = fixture.store.get(&newer.path()).await.unwrap().bytes().await.unwrap();
    fixture.store.put(&newer.path(), as_newer_version(&file).into()).await.unwrap();
    assert_too_new(&fixture, &newer.path()).await;
}

#[tokio::test(start_paused = true)]
async fn a_ledger_of_a_newer_version_is_an_error_and_no_damage() {
    let (fixture, _) = two_blocks(DamagedBlocks::Partial).await;
    let path = write_entry(&fixture, home(), r#"{"version": 2, "surprise": true}"#).await;
    look_again(&fixture, 1).await;
    assert_too_new(&fixture, &path).await;
}

async fn look_again(fixture: &Fixture, refused: i64) {
    while fixture.metrics.partitions_refused.get() != refused {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_ledger_loses_only_its_partition() {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    let other = Partition((home().0 + 1) % PARTITIONS);
    fixture.ingest(home(), 1, &traces(vec![span("a", 1)])).await;
    fixture.refresh().await;
    let path = damage_ledger(&fixture, other).await;
    look_again(&fixture, 1).await;
    assert_eq!(fixture.names().await, ["a"]);
    let trace = fixture.get(&format!("/api/traces/{TRACE_HEX}"), &[]).await;
    assert_eq!(trace.header(HEADER), "", "its partition is not damaged");
    for search in SEARCHES {
        let refusal = fixture.get(search, &[]).await;
        assert!(refusal.status == 500 && refusal.text().contains(path.as_ref()), "{search}: {refusal:?}");
    }
    let search = fixture.get(SEARCHES[0], &[PARTIAL]).await;
    assert_eq!((search.status.as_u16(), search.header(HEADER)), (200, path.as_ref()));
    assert_eq!(search.json()["traces"].as_array().unwrap().len(), 1);
    let series = fixture.get(SEARCHES[2], &[PARTIAL]).await.json();
    let message = series["message"].as_str().unwrap();
    assert!(message.contains(path.as_ref()) && message.contains("vivace audit"), "{message}");
    fixture.store.delete(&path).await.unwrap();
    look_again(&fixture, 0).await;
    assert_eq!(fixture.get(SEARCHES[0], &[]).await.header(HEADER), "");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_ledger_is_an_error_if_configured() {
    let config = Config { damaged_blocks: DamagedBlocks::Error, ..Config::default() };
    let fixture = Fixture::new(Options { config, ..Options::default() }).await;
    let path = damage_ledger(&fixture, home()).await;
    look_again(&fixture, 1).await;
    for path_and_query in SEARCHES.into_iter().chain([format!("/api/traces/{TRACE_HEX}").as_str()]) {
        let answer = fixture.get(path_and_query, &[]).await;
        assert_eq!(answer.status, 500, "{path_and_query}: {}", answer.text());
        assert!(answer.text().contains(path.as_ref()), "{path_and_query}: {}", answer.text());
    }
}

#[tokio::test(start_paused = true)]
async fn without_any_partition_it_is_not_ready() {
    let fixture = Fixture::new(Options::default()).await;
    let mut paths = Vec::new();
    for partition in 0..PARTITIONS {
        assert_eq!(fixture.readiness.state(), Ok(()));
        paths.push(damage_ledger(&fixture, Partition(partition)).await);
        look_again(&fixture, i64::from(partition) + 1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(fixture.readiness.state().unwrap_err().to_string().contains("all partitions are refused"));
    fixture.store.delete(&paths[0]).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.readiness.state(), Ok(()));
}
