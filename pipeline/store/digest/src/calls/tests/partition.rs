//! The blocks of a tenant in a store in memory, and their digests.

use std::sync::Arc;

use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use prost::Message;
use vivace_block::{BlockReader, write_block};
use vivace_ledger::BlockMeta;
use vivace_model::block::{BlockLayout, Description};
use vivace_model::time_units::{DAY, HOUR};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_testkit::of_service;

use crate::build::open_section;
use crate::calls::day::HourWithPages;
use crate::calls::{Day, Update};
use crate::{Catalog, DigestError, DigestFolder, SectionKind, build};

/// The midnight before the spans of the tests.
pub(super) const DAY_START: u64 = 20_000 * DAY;
/// The least that the compactor gives an update.
const BYTES_MAX: usize = 32 << 20;

pub(super) struct TestPartition {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) blocks: Vec<Arc<BlockMeta>>,
    folder: DigestFolder,
    catalog: Catalog,
    files: u64,
}

impl TestPartition {
    pub(super) fn new() -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let folder = DigestFolder::new(&store, "spans", Partition(0), &TenantId::default());
        Self { store, blocks: Vec::new(), folder, catalog: Catalog::default(), files: 0 }
    }

    /// Stores each list of spans as a block, and makes one index of them all.
    pub(super) async fn add(&mut self, blocks: impl IntoIterator<Item = Vec<Span>>) {
        let first = self.blocks.len();
        for spans in blocks {
            let block = self.store_block(spans).await;
            self.blocks.push(block);
        }

        let id = self.next_id();
        let kinds = [SectionKind::TraceIds];
        let digest = Box::pin(build(&self.folder, &self.reader(), id, &self.blocks[first..], &kinds)).await;
        self.catalog.digests.push(Arc::new(digest.unwrap()));
    }

    /// Runs all updates that are due, and returns their failures.
    pub(super) async fn count(&mut self, now: u64) -> Vec<DigestError> {
        let blocks = self.blocks.clone();
        let reader = self.reader();

        let mut failures = Vec::new();
        while let Some(update) = Update::next(&blocks, &self.catalog, 0, UnixNanos(now)) {
            let id = self.next_id();
            let run = update.run(&self.folder, &reader, &mut self.catalog, &[], id, BYTES_MAX);
            failures.extend(Box::pin(run).await.unwrap());
        }
        failures
    }

    /// The hour that has this time.
    pub(super) async fn hour(&self, time: u64) -> HourWithPages {
        let mut hours = Vec::new();
        for digest in &self.catalog.digests {
            let Some(day) = Day::of(digest) else { continue };
            let section = open_section(&self.folder, &self.reader(), digest, SectionKind::Calls).unwrap();
            hours.extend(day.read(&section).await.unwrap());
        }
        hours.into_iter().find(|entry| entry.hour.number == time / HOUR).unwrap()
    }

    async fn store_block(&mut self, spans: Vec<Span>) -> Arc<BlockMeta> {
        let config = BlockConfig::default();
        let mut open = OpenBlock::new(TenantId::default(), &config);
        let traces = TracesData { resource_spans: vec![of_service("shop", spans)] };
        let appended = open.append(&traces.encode_to_vec(), &mut DuplicateFilter::new(1));
        assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
        let sealed = open.seal(BlockLayout::ByTime);

        let offset = self.blocks.len() as u64;
        let description = Description {
            tenant: TenantId::default(),
            partition: Partition(0),
            sharding: Sharding::all(1),
            offsets: OffsetRange::new(Offset(offset), Offset(offset + 1)),
            level: 0,
            created: UnixNanos(DAY_START),
        };
        let file = write_block(&sealed, &description, &config).unwrap();
        let block = BlockMeta::new(self.next_id(), 0, description, sealed.stats, file.len() as u64);
        self.store.put(&block.path(), file.into()).await.unwrap();
        Arc::new(block)
    }

    /// A reader with empty caches.
    fn reader(&self) -> BlockReader {
        BlockReader::new(Arc::clone(&self.store), Default::default(), Default::default())
    }

    fn next_id(&mut self) -> BlockId {
        self.files += 1;
        BlockId::new(UnixNanos::from_secs(self.files), [0; 10])
    }
}
