//! A scan that cannot finish is refused before it begins.

use vivace_ledger::{BlockMeta, EntryBody, Proposal};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, FoundTraces, SearchJob};

use super::scripted::{Scripted, block_at};
use crate::Config;

const DAY: u64 = 86_400;

#[tokio::test]
async fn the_spans_of_a_range_decide_and_not_its_length() {
    let querier = Scripted::new(|job: &SearchJob| match job.search.as_ref().unwrap().kind {
        Some(Kind::Series(_)) => Ok(Found::Series(FoundSeries::default())),
        _ => Ok(Found::Traces(FoundTraces::default())),
    });
    let fixture = querier.fixture(Config::default()).await;
    block_at(&fixture, 0, DAY).await;
    let chain = fixture.chain(Partition(0));
    let (state, offsets) = (chain.load().await.unwrap(), OffsetRange::new(Offset(1), Offset(2)));
    let small = BlockMeta::clone(&state.live().to_vec()[0]);
    let (id, end_max) = (BlockId::new(small.created, [9; 10]), UnixNanos::from_secs(31 * DAY));
    let month = BlockMeta { id, offsets, rows: 4_000_000_000, end_max, ..small };
    let body = EntryBody::Ingested { offsets, blocks: vec![month], rejected: vec![], last: None };
    chain.append(&state, &Proposal::new(body, Default::default())).await.unwrap();
    fixture.refresh().await;
    let get = async |path: &str, days: u64| {
        fixture.get(&format!("/api/{path}&start={DAY}&end={}", (days + 1) * DAY), &[]).await
    };
    let (spans, traces) = ("metrics/query?q=%7B%7D%7Crate()", "metrics/query?q=%7B%7D%7Crate()by(rootName)");

    let refused = get(spans, 30).await;
    assert_eq!(refused.status, 400);
    for part in ["about 4 billion spans", "within 30s", "such as 2days"] {
        assert!(refused.text().contains(part), "{}", refused.text());
    }
    assert_eq!(get(traces, 2).await.status, 400);

    for path in [spans, "search?q=%7B%7D&order=slowest"] {
        let plan = get(&format!("plan/{path}"), 30).await.json();
        assert_eq!(plan["refusal"], get(path, 30).await.text().trim(), "{path}");
    }
    assert!(querier.finds().is_empty(), "nothing was read");

    for (path, days) in [(spans, 10), (traces, 1), ("search?q=%7B%7D", 30)] {
        assert_eq!(get(path, days).await.status, 200, "{path}");
    }
}
