//! Batches of compactions of many small tenants.

use std::collections::HashSet;
use std::time::Duration;

use object_store::ObjectStoreExt;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vivace_doubles::store::Faults;
use vivace_ledger::{EntryBody, PartitionState};

use super::fixture::{Fixture, paused};
use crate::Retention;
use crate::error::JobFailure;
use crate::job::JobRunner;
use crate::metrics::JobStatus;
use crate::plan::{batch, plan};

/// Three blocks of each tenant.
async fn fixture(tenants: usize) -> Fixture {
    let mut fixture = Fixture::new(1).await;
    for number in 0..tenants {
        fixture.tenant = format!("t{number}").parse().unwrap();
        fixture.ingest(3).await;
    }
    fixture
}

async fn run_batch(fixture: &Fixture, state: &mut PartitionState) -> Vec<JobFailure> {
    let shared = fixture.compactor("a").shared;
    let jobs = batch(plan(state, fixture.now(), &shared.config, &|_| Retention::default(), &HashSet::new()));
    let (chain, stop) = (&shared.chain(state.partition()), &CancellationToken::new());
    JobRunner { shared: &shared, chain, stop }.run(state, &jobs, shared.merges.acquire().await.unwrap()).await
}

#[test]
fn small_merges_share_their_round_trips_and_an_entry() {
    paused(async {
        let fixture = fixture(32).await;
        let (before, mut state, started) = (fixture.spans().await, fixture.state().await, Instant::now());
        // A request takes 100 ms on average.
        fixture.store.set_faults(Faults { slow: 1.0, slow_max: Duration::from_millis(100), ..Faults::NONE });
        assert!(run_batch(&fixture, &mut state).await.is_empty());
        assert!(started.elapsed() < Duration::from_millis(1200), "{:?}", started.elapsed());
        let requests = fixture.store.fault_counts().calls;
        assert!(requests <= 96 + 32 + 5, "{requests} requests for the inputs, outputs and ledger");
        assert_eq!((state.live().len(), state.sequence()), (32, 97));
        assert_eq!(fixture.spans().await, before);
        fixture.check().await;
    });
}

#[test]
fn a_merge_that_fails_or_loses_an_input_does_not_cost_its_batch() {
    paused(async {
        let fixture = fixture(4).await;
        let mut state = fixture.state().await;
        let blocks: Vec<_> = state.live().by_tenant().collect();
        fixture.store.inner().put(&blocks[0][1].path(), "damaged".into()).await.unwrap();
        fixture.list(EntryBody::Expired { blocks: vec![blocks[2][0].id] }).await;
        let failures = run_batch(&fixture, &mut state).await;
        assert!(matches!(&failures[..], [failure] if failure.blocks.contains(&blocks[0][1])), "{failures:?}");
        assert_eq!(state.live().by_tenant().map(|blocks| blocks.len()).collect::<Vec<_>>(), [3, 1, 2, 1]);
        assert_eq!(
            [JobStatus::Done, JobStatus::Lost, JobStatus::Failed].map(|it| fixture.metrics.count(it)),
            [2, 1, 1]
        );
        assert_eq!(fixture.files().await.len(), 12 + 2, "only listed outputs stay");
        fixture.check().await;
    });
}
