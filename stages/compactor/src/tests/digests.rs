//! The life of digests: making, joining, repairing and deleting them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use object_store::ObjectStoreExt;
use tokio::time::sleep;
use vivace_block::BlockReader;
use vivace_digest::{
    DigestCatalog, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader, build, trace_ids,
};
use vivace_doubles::store::Faults;
use vivace_ledger::EntryBody;
use vivace_model::{ByteSize, Partition};

use super::fixture::{Fixture, paused};
use crate::testing::{TOPIC, days};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

impl Fixture {
    /// No block is merged.
    async fn with_final_blocks(seed: u64, blocks: u64) -> Self {
        let mut fixture = Self::new(seed).await;
        fixture.config.block_bytes_max = ByteSize(1);
        fixture.config.look_every = 2 * MINUTE;
        for _ in 0..blocks {
            fixture.ingest(1).await;
            // A block that overlaps an earlier one would be rewritten.
            sleep(Duration::from_secs(2)).await;
        }
        fixture
    }

    fn folder(&self) -> DigestFolder {
        DigestFolder::new(self.store.inner(), TOPIC, Partition(0), &self.tenant)
    }

    async fn digests(&self) -> Vec<Arc<DigestMeta>> {
        self.folder().catalog().await.unwrap().digests
    }

    /// Checks that each live block is in one intact digest, and returns the number of digests.
    async fn complete_digests(&self) -> usize {
        let digests = self.digests().await;
        let mut covered: Vec<_> = digests.iter().flat_map(|digest| digest.blocks.clone()).collect();
        covered.sort_unstable();
        assert_eq!(covered, Vec::from_iter(self.state().await.live().ids().collect::<BTreeSet<_>>()));
        for digest in &digests {
            let kinds = SectionKind::OF_BLOCKS.into_iter().filter(|kind| digest.has(*kind));
            let are_tiny = self.config.block_bytes_max >= ByteSize::mib(64);
            assert_eq!(
                Vec::from_iter(kinds),
                if are_tiny { &SectionKind::INDEXES[..] } else { &SectionKind::OF_BLOCKS }
            );
            self.folder().verify(digest).await.unwrap();
        }
        digests.len()
    }

    async fn unlisted_digests(&self) -> BTreeSet<DigestId> {
        let listed = self.folder().catalog().await.unwrap().digests.iter().map(|digest| digest.id).collect();
        &self.folder().files().await.unwrap() - &listed
    }

    async fn digest_files(&self) -> usize {
        self.store.inner().list(Some(&format!("digests/{TOPIC}/0").into())).count().await
    }

    /// Gives all blocks one digest with these sections.
    async fn add_digest(&self, kinds: &[SectionKind]) -> DigestId {
        let blocks: Vec<_> = self.state().await.blocks(&self.tenant, None).collect();
        let reader = BlockReader::new(Arc::clone(self.store.inner()), Default::default(), Default::default());
        let digest = Box::pin(build(&self.folder(), &reader, blocks[0].id, &blocks, kinds)).await.unwrap();

        let catalog = DigestCatalog { digests: vec![Arc::new(digest)], ..DigestCatalog::default() };
        self.folder().save(&catalog).await.unwrap();
        blocks[0].id
    }

    async fn ingest_slowly(&self, blocks: u64, pause: Duration) {
        for _ in 0..blocks {
            self.ingest(1).await;
            self.notify().await;
            sleep(pause).await;
        }
    }
}

#[test]
fn a_day_has_few_digests_and_ends_with_one() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(1, 0).await;
        fixture.start("a");
        fixture.ingest_slowly(27, MINUTE).await;
        assert_eq!(fixture.complete_digests().await, 5, "of 16, 8, 1, 1 and 1 blocks");
        assert!(!fixture.unlisted_digests().await.is_empty(), "joined digests stay for the grace period");
        sleep(2 * HOUR).await;
        assert_eq!(fixture.complete_digests().await, 1);
        assert_eq!(fixture.unlisted_digests().await, BTreeSet::new());
    });
}

#[test]
fn tiny_blocks_get_only_indexes_with_their_second_merge() {
    paused(async {
        let mut fixture = Fixture::new(2).await;
        fixture.start("a");
        fixture.ingest_slowly(8, MINUTE).await;
        assert_eq!(fixture.digest_files().await, 0);
        fixture.ingest_slowly(1, MINUTE).await;
        assert_eq!(fixture.complete_digests().await, 1);

        let mut made = BTreeSet::new();
        for _ in 0..18 {
            fixture.ingest_slowly(1, MINUTE).await;
            made.extend(fixture.folder().files().await.unwrap());
        }
        assert_eq!(made.len(), 3);
        assert_eq!(fixture.complete_digests().await, 1);
    });
}

#[test]
fn the_digest_of_a_merged_block_is_derived_from_those_of_its_inputs() {
    paused(async {
        let mut fixture = Fixture::new(8).await;
        (fixture.block.slice_rows, fixture.config.block_bytes_max) = (4, ByteSize::mib(2));
        fixture.start("a");
        for block in 0..9 {
            // Neighbours share a trace, so their ends are rewritten.
            let span =
                |number: u8| (1 + block * 16 + number, fixture.now().0 + u64::from(number) * 10_000_000_000);
            fixture.ingest_spans(&Vec::from_iter((0..=16).map(span))).await;
            fixture.notify().await;
            sleep(3 * MINUTE).await;
        }
        assert_eq!((fixture.complete_digests().await, fixture.metrics.digests_derived.get()), (1, 1));
        let blocks: Vec<_> = fixture.state().await.blocks(&fixture.tenant, None).collect();
        let reader =
            BlockReader::new(Arc::clone(fixture.store.inner()), Default::default(), Default::default());
        let (folder, kind) = (fixture.folder(), SectionKind::TraceIds);
        let built = Box::pin(build(&folder, &reader, blocks[0].id, &blocks, &[kind])).await.unwrap();
        let open = |digest: &DigestMeta| {
            SectionReader::open(&reader, &folder.section(digest, kind).unwrap(), kind).unwrap()
        };
        let (built, derived) = (open(&built), open(&fixture.digests().await[0]));
        for id in (1..=145).map(|trace| [[trace; 16]]) {
            let expected = trace_ids::find(&built, &id).await.unwrap();
            assert_eq!(trace_ids::find(&derived, &id).await.unwrap(), [expected[0]]);
        }
    });
}

#[test]
fn a_day_shares_a_digest_until_retention_reaches_it() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(9, 3).await;
        fixture.retention.keep = 12 * HOUR;
        fixture.start("a");
        sleep(2 * HOUR).await;
        assert_eq!(fixture.complete_digests().await, 1);
    });
}

#[test]
fn a_day_that_expires_block_by_block_is_built_again_once() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(3, 0).await;
        fixture.retention.keep = days(1) + 6 * HOUR;
        fixture.ingest_slowly(4, HOUR).await;
        fixture.start("a");
        sleep(HOUR).await;
        assert_eq!(fixture.complete_digests().await, 1);
        sleep(days(1) + 90 * MINUTE).await;
        assert_eq!(fixture.complete_digests().await, 3);
        let before = fixture.digests().await;
        sleep(HOUR).await;
        assert_eq!(fixture.complete_digests().await, 2);
        assert!(fixture.digests().await.iter().all(|digest| before.contains(digest)));
        sleep(2 * HOUR).await;
        assert_eq!(fixture.digest_files().await, 0);
    });
}

#[test]
fn digests_of_blocks_that_others_removed_are_deleted_although_writing_is_off() {
    for removed in [1, 3] {
        paused(async {
            let mut fixture = Fixture::with_final_blocks(4, 3).await;
            fixture.start("a");
            sleep(MINUTE).await;
            assert_eq!(fixture.complete_digests().await, 1);
            fixture.stop().await;
            let blocks = fixture.state().await.live().ids().take(removed).collect();
            fixture.list(EntryBody::Expired { blocks }).await;
            fixture.config.digests_enabled = false;
            fixture.start("a");
            sleep(fixture.config.grace + 3 * MINUTE).await;
            assert_eq!(fixture.digest_files().await, 0);
        });
    }
}

/// As a redaction does: the entry first, then the digests.
#[test]
fn no_digest_outlasts_a_purge_that_races_with_its_build() {
    for millis in (0..4000).step_by(200) {
        paused(async {
            let mut fixture = Fixture::with_final_blocks(5, 2).await;
            fixture.store.set_faults(Faults {
                slow: 1.0,
                slow_max: Duration::from_millis(200),
                ..Faults::NONE
            });
            fixture.start("a");
            sleep(Duration::from_millis(millis)).await;
            let blocks = fixture.state().await.live().ids().collect();
            fixture.list(EntryBody::Expired { blocks }).await;
            fixture.folder().purge(|_| false).await.unwrap();
            sleep(MINUTE).await;
            assert_eq!(fixture.folder().files().await.unwrap(), BTreeSet::new(), "after {millis} ms");
        });
    }
}

#[test]
fn lost_and_damaged_files_are_made_again_and_orphans_deleted() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(6, 3).await;
        fixture.start("a");
        sleep(HOUR).await;
        for (of_catalog, is_lost) in [(false, false), (false, true), (true, false), (true, true)] {
            let (store, old) = (fixture.store.inner(), fixture.digests().await[0].id);
            let catalog = format!("digests/{TOPIC}/0/tenant={}/catalog.json.zst", fixture.tenant);
            let path = if of_catalog { catalog.into() } else { fixture.folder().path(old) };
            let mut file = store.get(&path).await.unwrap().bytes().await.unwrap().to_vec();
            file[40] ^= 1;
            if is_lost { store.delete(&path).await } else { store.put(&path, file.into()).await.map(drop) }
                .unwrap();
            sleep(6 * HOUR).await;
            assert_eq!(fixture.complete_digests().await, 1);
            assert!(!fixture.folder().files().await.unwrap().contains(&old));
        }
    });
}

#[test]
fn a_damaged_block_does_not_cost_its_neighbours_their_digest() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(7, 3).await;
        fixture.store.inner().put(&fixture.live_files().await[1], "damaged".into()).await.unwrap();
        fixture.start("a");
        sleep(MINUTE).await;
        assert_eq!(fixture.digests().await[0].blocks.len(), 2);
    });
}

#[test]
fn a_digest_that_lacks_a_section_is_made_again() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(10, 3).await;
        let id = fixture.add_digest(&[SectionKind::TraceIds]).await;

        fixture.start("a");
        sleep(fixture.config.grace + 3 * MINUTE).await;
        assert_eq!(fixture.complete_digests().await, 1);
        assert!(!fixture.folder().files().await.unwrap().contains(&id));
    });
}

#[test]
fn a_digest_with_an_unknown_section_and_an_obsolete_folder_leave_nothing() {
    paused(async {
        let mut fixture = Fixture::with_final_blocks(11, 3).await;
        let id = fixture.add_digest(&SectionKind::OF_BLOCKS).await;

        let mut catalog = serde_json::to_value(fixture.folder().catalog().await.unwrap()).unwrap();
        let sections = &mut catalog["digests"][0]["sections"];
        sections["rollups/3"] = sections["names/1"].clone();
        fixture.folder().save(&serde_json::from_value(catalog).unwrap()).await.unwrap();

        let store = Arc::clone(fixture.store.inner());
        let obsolete = DigestFolder::new(&store, TOPIC, "counts", &"gone".parse().unwrap());
        for path in [obsolete.path(id), obsolete.catalog_path()] {
            store.put(&path, "secret".into()).await.unwrap();
        }

        fixture.start("a");
        sleep(fixture.config.grace + 3 * MINUTE).await;
        assert_eq!(fixture.complete_digests().await, 1);
        assert!(!fixture.folder().files().await.unwrap().contains(&id));
        assert_eq!(store.list(Some(&format!("digests/{TOPIC}/counts").into())).count().await, 0);
    });
}
