//! Blocks of small traces in a store in memory, their digests, and what the tiers of these have.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::datatypes::Int32Type;
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use prost::Message;
use vivace_block::{BlockReader, write_block};
use vivace_compaction::{Compaction, CompactionInput, CompactionLimits, compact};
use vivace_ledger::BlockMeta;
use vivace_model::block::BlockDescription;
use vivace_model::schema::NESTED_SET_PARENT;
use vivace_model::time_units::SECOND;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, numbers};
use vivace_testkit::{numbered_span, of_service};
use vivace_traceql_evaluation::TraceContext;
use vivace_traceql_results::TraceWeights;
use xxhash_rust::xxh3::xxh3_64;

use crate::build::open_section;
use crate::samples::{Header, RareFragments};
use crate::{
    CompactedInput, DigestError, DigestFolder, DigestMeta, SectionKind, SectionReader, build, derive, join,
};

pub(super) const MILLISECOND: u64 = SECOND / 1000;
pub(super) const BEGIN: u64 = 1_700_000_000 * SECOND;

/// A root and its child.
#[derive(Clone, Copy)]
pub(super) struct Trace {
    pub(super) number: u64,
    /// The duration of the root.
    pub(super) millis: u64,
    /// The name of the child, and whether it has failed.
    pub(super) child: &'static str,
    pub(super) failed: bool,
}

/// What a tier has of a trace.
#[derive(Debug, Default)]
pub(super) struct SampledTrace {
    pub(super) weight: u32,
    pub(super) spans: usize,
    pub(super) roots: usize,
}

pub(super) struct Shop {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) folder: DigestFolder,
    config: BlockConfig,
    files: u64,
}

pub(super) fn trace_id(number: u64) -> [u8; 16] {
    (u128::from(number) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_be_bytes()
}

impl Trace {
    pub(super) const fn new(number: u64) -> Self {
        Self { number, millis: 20 + number % 10, child: "query", failed: false }
    }

    pub(super) fn spans(self) -> [Span; 2] {
        let start = BEGIN + self.number * 10 * MILLISECOND;
        let timed = |span: Span, millis: u64| Span {
            trace_id: trace_id(self.number).to_vec(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + millis * MILLISECOND,
            ..span
        };

        let status = self.failed.then(|| Status { code: 2, ..Status::default() });
        // Real ids do not compress.
        let root_id = xxh3_64(&self.number.to_le_bytes());
        let child = Span { status, ..numbered_span(xxh3_64(&root_id.to_le_bytes()), root_id, self.child) };
        [timed(numbered_span(root_id, 0, "checkout"), self.millis), timed(child, 5)]
    }
}

impl Shop {
    pub(super) fn new() -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let folder = DigestFolder::new(&store, "spans", Partition(0), &TenantId::default());
        Self { store, folder, config: BlockConfig::default(), files: 0 }
    }

    /// A reader with empty caches.
    pub(super) fn reader(&self) -> BlockReader {
        BlockReader::new(Arc::clone(&self.store), Default::default(), Default::default())
    }

    fn next_id(&mut self) -> BlockId {
        self.files += 1;
        BlockId::new(UnixNanos::from_secs(self.files), [0; 10])
    }

    /// Stores a block of several row groups.
    pub(super) async fn block(&mut self, spans: impl Iterator<Item = Span>) -> Arc<BlockMeta> {
        let spans: Vec<_> = spans.collect();
        self.config.slice_rows = spans.len().div_ceil(4);

        let mut open = OpenBlock::new(TenantId::default(), &self.config);
        let traces = TracesData { resource_spans: vec![of_service("shop", spans)] };
        let appended = open.append(&traces.encode_to_vec(), &mut DuplicateFilter::new(1));
        assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);

        let sealed = open.seal();
        let file = write_block(&sealed, &description(), &self.config).unwrap();
        let block = BlockMeta::new(self.next_id(), 0, description(), sealed.stats, file.len() as u64);
        self.store.put(&block.path(), file.into()).await.unwrap();
        Arc::new(block)
    }

    pub(super) async fn build(&mut self, blocks: &[Arc<BlockMeta>]) -> Arc<DigestMeta> {
        let id = self.next_id();
        let digest = Box::pin(build(&self.folder, &self.reader(), id, blocks, &SectionKind::OF_BLOCKS)).await;
        Arc::new(digest.unwrap())
    }

    pub(super) async fn join(&mut self, digests: &[Arc<DigestMeta>]) -> Arc<DigestMeta> {
        let id = self.next_id();
        Arc::new(Box::pin(join(&self.folder, &self.reader(), id, digests)).await.unwrap())
    }

    /// Merges blocks, and derives the digest of the output from theirs.
    pub(super) async fn merge_and_derive(
        &mut self,
        blocks: &[Arc<BlockMeta>],
        digests: impl IntoIterator<Item = Option<Arc<DigestMeta>>>,
    ) -> Arc<DigestMeta> {
        let job = Compaction {
            elsewhere: Arc::default(),
            inputs: blocks
                .iter()
                .map(|block| CompactionInput { path: block.path(), file_bytes: block.bytes })
                .collect(),
            description: description(),
            config: self.config.clone(),
            limits: CompactionLimits {
                trace_rows_max: 1 << 20,
                group_bytes_max: usize::MAX,
                file_bytes_max: u64::MAX,
            },
            keep: None,
        };
        let named = BlockMeta { id: self.next_id(), ..BlockMeta::clone(&blocks[0]) };
        let outcome = compact(&self.reader(), &self.store, job, || named.path()).await.unwrap();
        assert!(0 < outcome.copied && outcome.copied < outcome.rows_in, "{outcome:?}");

        let input = |(block, digest)| CompactedInput { block, digest, copies: BTreeMap::new() };
        let mut inputs: Vec<_> = blocks.iter().cloned().zip(digests).map(input).collect();
        for copy in &outcome.copies {
            inputs[copy.input].copies.insert(copy.number, copy.first_row);
        }

        let merged = &outcome.outputs[0];
        let output = Arc::new(BlockMeta::new(named.id, 0, description(), merged.stats, merged.bytes));
        let id = self.next_id();
        Arc::new(Box::pin(derive(&self.folder, &self.reader(), id, &output, &inputs)).await.unwrap())
    }

    pub(super) fn section(&self, digest: &DigestMeta) -> SectionReader {
        open_section(&self.folder, &self.reader(), digest, SectionKind::Samples).unwrap()
    }

    /// The traces of a tier.
    pub(super) async fn traces(
        &self,
        digest: &DigestMeta,
        one_in: u32,
    ) -> Result<BTreeMap<[u8; 16], SampledTrace>, DigestError> {
        let section = self.section(digest);
        let tier = Header::of(&section)?.tier(one_in).unwrap().open(&section).await?;
        let weights =
            TraceWeights::new(one_in, RareFragments::of(&[&tier], one_in, TraceContext::Near).usable);

        let mut traces = BTreeMap::<_, SampledTrace>::new();
        for block in &tier.blocks {
            let scan = block.reader.open(&block.path, block.file.bytes).await?;
            for group in 0..scan.row_groups() {
                let runs = scan.runs(group).await?;
                let batch = scan.all_columns(group, 0..scan.rows(group)).await?;
                let parents = numbers::<Int32Type>(&batch, NESTED_SET_PARENT).unwrap();

                for (number, id) in runs.ids().iter().enumerate() {
                    let trace = traces.entry(*id).or_default();
                    trace.weight = weights.of(id);
                    trace.spans += runs.rows_of(number).len();
                    trace.roots += parents[runs.rows_of(number)].iter().filter(|parent| **parent < 0).count();
                }
            }
        }
        Ok(traces)
    }
}

fn description() -> BlockDescription {
    BlockDescription {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(BEGIN),
    }
}
