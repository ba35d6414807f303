//! The index of trace ids: which blocks it spares, and that answers do not depend on it.

use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use vivace_query_fixture::digest_blocks;

use super::long_traces::{BEGIN, Case, HOUR, id, stored};

/// Trace 0 has a span in each of these hours. Other traces fill blocks of all partitions between them.
const HOURS: [u64; 3] = [0, 10, 20];

async fn case() -> Case {
    let mut traces = vec![stored(&[("root", 0, 20), ("step", 10 * HOUR, 1), ("last", 20 * HOUR, 1)])];
    traces.extend((0..24).map(|number| stored(&[("root", [3, 7, 15][number % 3] * HOUR, 1)])));
    let case = Case::new(traces, BEGIN + 20 * HOUR..BEGIN + 21 * HOUR, 1).await;
    for state in case.fixture.views.current().partitions() {
        digest_blocks(&case.fixture.store, state, 4).await.unwrap();
    }
    case
}

async fn check(case: &Case) {
    let hex = hex::encode(id(0));
    let get = async |path: String| case.fixture.get(&path, &[("x-scope-orgid", "a")]).await;
    assert_eq!(get(format!("/api/traces/{hex}")).await.text().matches("\"spanId\"").count(), 3);
    assert_eq!(get(format!("/api/traces/{}", "7e".repeat(16))).await.status, 404);
    for (rest, matched) in [("", 3), ("%3E%7B%7D", 2)] {
        let (query, end) = (format!("%7Btrace:id=%22{hex}%22%7D{rest}"), BEGIN + 21 * HOUR);
        let found = get(format!("/api/search?start={BEGIN}&end={end}&q={query}")).await.json();
        assert_eq!(found["traces"][0]["spanSet"]["matched"], matched, "{found}");
    }
    case.check_searches("newest", 20).await;
    assert_eq!(case.fixture.metrics.damaged_blocks.get(), 0);
}

#[tokio::test]
async fn only_the_blocks_of_a_trace_are_opened() {
    let case = case().await;
    // A query that opens one of the others counts it as damaged.
    for state in case.fixture.views.current().partitions() {
        for block in state.live().iter() {
            if !HOURS.contains(&((block.start_min.as_secs() - BEGIN) / HOUR)) {
                case.fixture.store.delete(&block.path()).await.unwrap();
            }
        }
    }
    check(&case).await;
}

#[tokio::test]
async fn bloom_filters_answer_for_digests_that_are_missing_or_damaged() {
    let case = case().await;
    let store = &case.fixture.store;
    let mut files: Vec<_> = store.list(None).try_collect().await.unwrap();
    files.retain(|file| file.location.extension() == Some("digest"));
    assert!(files.len() > 4, "the partition of the trace has two");
    for (number, file) in files.iter().enumerate() {
        store.delete(&file.location).await.unwrap();
        if number % 2 == 0 {
            store.put(&file.location, vec![0; file.size as usize].into()).await.unwrap();
        }
    }
    check(&case).await;
}
