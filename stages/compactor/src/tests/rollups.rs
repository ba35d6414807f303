//! The life of counts in a running compactor.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use tokio::time::sleep;
use vivace_doubles::store::Faults;
use vivace_ledger::EntryBody;
use vivace_model::BUSY_SPANS_PER_MINUTE;
use vivace_rollups::{Coverage, RollupFolder};

use super::fixture::{Fixture, paused};
use crate::testing::{TOPIC, spans};

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

impl Fixture {
    /// Three blocks, merged and counted.
    async fn counted(seed: u64) -> Self {
        let mut fixture = Self::new(seed).await;
        fixture.ingest(3).await;
        fixture.start("a");
        sleep(10 * MINUTE).await;
        assert_eq!(fixture.complete_counts().await, 1);
        fixture
    }

    fn counts(&self) -> RollupFolder {
        RollupFolder::new(self.store.inner(), TOPIC, &self.tenant)
    }

    /// Checks that a query would scan nothing, and returns the number of files.
    async fn complete_counts(&self) -> usize {
        let catalog = self.counts().catalog().await.unwrap();
        let coverage = Coverage::new(&catalog, &self.tenant, &[self.state().await]).unwrap();
        assert!(coverage.stale.is_empty() && coverage.lagging.is_empty(), "{coverage:?}");
        assert!(coverage.tails.values().all(|tail| tail.counted.is_empty() && tail.uncounted.is_empty()));

        for (id, meta) in catalog.listed() {
            self.counts().verify(id, meta).await.unwrap();
        }
        catalog.listed().len()
    }

    /// A block that is worth an add, with spans of a minute ago.
    async fn ingest_many(&self) {
        let start = self.now().before(MINUTE).0;
        let mut data = spans(&Vec::from_iter((0..BUSY_SPANS_PER_MINUTE).map(|number| (1, start + number))));
        for span in &mut data.resource_spans[0].scope_spans[0].spans {
            span.trace_id = u128::from(span.start_time_unix_nano).to_le_bytes().to_vec();
        }
        self.ingest_data(&data).await;
        self.notify().await;
    }
}

#[test]
fn a_busy_tenant_is_counted_once_and_before_its_merges() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        fixture.start("a");
        sleep(HOUR + MINUTE / 4).await;

        for blocks_before in 0..3 {
            fixture.ingest_many().await;
            sleep(MINUTE * 5 / 6).await;
            assert!(fixture.metrics.counted_spans.get() >= blocks_before * BUSY_SPANS_PER_MINUTE);
        }
        assert_eq!(fixture.state().await.live().len(), 1);

        sleep(2 * HOUR).await;
        assert_eq!(fixture.complete_counts().await, 1);
        assert_eq!(fixture.counts().files().await.unwrap().len(), 1);
        assert_eq!(fixture.metrics.counted_spans.get(), 3 * BUSY_SPANS_PER_MINUTE);
        assert_eq!(fixture.metrics.recounted_spans.get(), 0);
    });
}

#[test]
fn merges_cause_no_further_adds() {
    paused(async {
        let mut fixture = Fixture::new(7).await;
        fixture.config.inputs_min = 2;
        fixture.start("a");
        sleep(HOUR + MINUTE / 20).await;

        for _ in 0..4 {
            fixture.ingest_many().await;
            sleep(MINUTE / 12).await;
        }
        assert_eq!(fixture.state().await.live().len(), 3);

        sleep(MINUTE / 4).await;
        assert_eq!(fixture.state().await.live().len(), 1);
        assert_eq!(fixture.metrics.recounted_spans.get(), 0);
    });
}

#[test]
fn counts_add_few_requests_to_those_of_tiny_tenants() {
    let [without, with] = [false, true].map(|digests_enabled| {
        paused(async {
            let mut fixture = Fixture::new(2).await;
            fixture.config = crate::Config { digests_enabled, ..crate::Config::default() };
            fixture.start("a");

            for _ in 0..60 {
                fixture.ingest(1).await;
                sleep(2 * MINUTE).await;
            }
            fixture.store.fault_counts().calls
        })
    });
    assert!(with < 2 * without, "{with} requests with counts, {without} without");
}

#[test]
fn lost_and_damaged_counts_are_made_again_and_orphans_deleted() {
    paused(async {
        let fixture = Fixture::counted(3).await;
        let store = fixture.store.inner();

        for (of_catalog, is_lost) in [(false, false), (false, true), (true, false), (true, true)] {
            let old = fixture.counts().files().await.unwrap().pop_first().unwrap();
            let catalog = format!("digests/{TOPIC}/counts-4/tenant={}/catalog.json.zst", fixture.tenant);
            let path = if of_catalog { catalog.into() } else { fixture.counts().path(old) };
            if is_lost {
                store.delete(&path).await.unwrap();
            } else {
                let mut file = store.get(&path).await.unwrap().bytes().await.unwrap().to_vec();
                file[40] ^= 1;
                store.put(&path, file.into()).await.unwrap();
            }

            sleep(8 * HOUR).await;
            assert_eq!(fixture.complete_counts().await, 1);
            assert!(!fixture.counts().files().await.unwrap().contains(&old));
        }
    });
}

#[test]
fn a_deleted_folder_is_rebuilt_without_a_restart() {
    paused(async {
        let fixture = Fixture::counted(4).await;
        let store = fixture.store.inner();
        let files = store.list(Some(&"digests".into())).map_ok(|file| file.location).boxed();
        assert!(store.delete_stream(files).count().await >= 2);

        sleep(6 * MINUTE).await;
        assert_eq!(fixture.complete_counts().await, 1);
    });
}

#[test]
fn a_tenant_without_blocks_leaves_no_file_even_if_counting_is_off() {
    for digests_enabled in [true, false] {
        paused(async {
            let mut fixture = Fixture::counted(5).await;
            fixture.stop().await;
            let blocks = fixture.state().await.live().ids().collect();
            fixture.list(EntryBody::Expired { blocks }).await;

            fixture.config.digests_enabled = digests_enabled;
            fixture.start("a");
            sleep(fixture.config.grace + 3 * MINUTE).await;
            assert_eq!(fixture.store.inner().list(Some(&"digests".into())).count().await, 0);
        });
    }
}

#[test]
fn other_attributes_have_all_spans_counted_again() {
    paused(async {
        let mut fixture = Fixture::counted(6).await;
        fixture.stop().await;

        fixture.config.counted_attributes = vec!["resource.team".into(), " area".into()];
        fixture.start("a");
        sleep(MINUTE).await;
        assert_eq!(fixture.complete_counts().await, 1);
        assert_eq!(fixture.counts().catalog().await.unwrap().attributes(), ["area", "team"]);
        assert_eq!(fixture.metrics.recounted_spans.get(), fixture.spans().await.len() as u64);
    });
}

#[test]
fn adds_go_on_during_a_long_recount() {
    paused(async {
        let mut fixture = Fixture::new(8).await;
        // Nothing is merged, and the last block moves the watermark far beyond the others.
        (fixture.config.inputs_min, fixture.config.inputs_max) = (1000, 1000);
        fixture.config.settle_after = 24 * HOUR;
        fixture.ingest(799).await;
        sleep(HOUR).await;
        fixture.ingest(1).await;
        fixture.start("a");
        sleep(HOUR).await;
        fixture.stop().await;

        let counted = fixture.metrics.counted_spans.get();
        let recounted = fixture.metrics.recounted_spans.get();

        // Reading all these blocks takes minutes.
        fixture.store.set_faults(Faults { slow: 1.0, slow_max: Duration::from_secs(5), ..Faults::NONE });
        fixture.store.spare("ledger");
        fixture.config.counted_attributes = vec!["team".into()];
        fixture.start("a");

        for _ in 0..2 {
            sleep(MINUTE).await;
            fixture.ingest_many().await;
        }
        sleep(3 * MINUTE).await;
        assert!(fixture.metrics.counted_spans.get() >= counted + BUSY_SPANS_PER_MINUTE);
        assert_eq!(fixture.metrics.recounted_spans.get(), recounted);

        sleep(2 * HOUR).await;
        fixture.complete_counts().await;
        assert_eq!(fixture.metrics.recounted_spans.get(), recounted + 1600);
    });
}
