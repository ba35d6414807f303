//! Encodes sealed blocks and uploads them to object storage: `SealedSet -> StoredSet`.
//! Owns: block ids, the metadata in file and ledger, uploads and their retries.
//! Does not own: which records a block is made of, the entry that makes it visible.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use backon::Retryable;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::FuturesOrdered;
use object_store::{ObjectStoreExt, PutPayload};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};
use vivace_block::write_block_after;
use vivace_ledger::{BlockMeta, Hint, PartitionState, Rejected};
use vivace_model::block::BlockDescription;
use vivace_model::{BlockId, OffsetRange, Partition, Sharding, TenantId, UnixNanos, backoff};
use vivace_spans::{BlockFingerprints, SealedBlock};

use crate::builder::BlockBuilder;
use crate::error::BuildError;
use crate::metrics::observe;
use crate::seal::SealedSet;
use crate::segment::Segment;
use crate::{fail_points, rejected};

/// Files of a set that are uploaded concurrently however large they are. More of them have to fit into its memory.
const UPLOADS_MIN: usize = 4;
/// Timeout of one attempt to upload a block.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// A set whose blocks are in object storage and whose rejected records are on their topic.
#[derive(Debug)]
pub struct StoredSet {
    pub(crate) segment: Arc<Segment>,
    pub(crate) offsets: OffsetRange,
    /// The blocks.
    pub blocks: Vec<BlockMeta>,
    /// The rejected records, for the entry.
    pub rejected: Vec<Rejected>,
}

impl SealedSet {
    pub(crate) async fn upload(
        self,
        builder: &BlockBuilder,
        state: &PartitionState,
        fingerprints: &BTreeMap<TenantId, Arc<BlockFingerprints>>,
    ) -> Result<StoredSet, BuildError> {
        let started = Instant::now();
        let Self { segment, offsets, blocks, memory } = self;
        let shardings = segment.content.read().shardings.clone();
        let (partition, incarnation) = (state.partition(), state.incarnation());
        let received = segment.content.read().received;
        let origin =
            Origin { partition, incarnation, offsets, received, shardings: &shardings, fingerprints };
        fail_points::ENCODING.panic_if(segment.content.read().injected_failures.encoding);
        let blocks = upload_all(builder, origin, blocks, memory.bytes()).await?;
        fail_points::UPLOADED.pass().await?;
        let records = segment.drain_rejected();
        // Records below the chain's end have been on their topic since they were ingested; a replay reads them again.
        let fresh = records.partition_point(|record| record.offset < state.end());
        rejected::publish(builder, partition, &records[fresh..]).await;
        drop(memory);
        observe(&builder.metrics().store_seconds, started.elapsed());
        Ok(StoredSet { segment, offsets, blocks, rejected: rejected::name(&records) })
    }
}

/// Origin of the records of a set of blocks.
#[derive(Clone, Copy, Debug)]
struct Origin<'a> {
    partition: Partition,
    /// The incarnation of the topic.
    incarnation: u32,
    offsets: OffsetRange,
    /// The log's timestamp of the last record.
    received: UnixNanos,
    shardings: &'a BTreeMap<TenantId, BTreeSet<Sharding>>,
    fingerprints: &'a BTreeMap<TenantId, Arc<BlockFingerprints>>,
}

/// Encodes and uploads the blocks of a set. Retries without limit.
async fn upload_all(
    builder: &BlockBuilder,
    origin: Origin<'_>,
    blocks: Vec<(TenantId, Arc<SealedBlock>)>,
    memory_bytes: usize,
) -> Result<Vec<BlockMeta>, BuildError> {
    // The other half is for encoding.
    let bytes_max = (memory_bytes / 2).min(u32::MAX as usize);
    let (room, encoder) = (&Semaphore::new(bytes_max), &Mutex::new(()));
    let store = move |(tenant, block)| async move {
        // One block is encoded at a time, and only when the file before it has room.
        let encoding = encoder.lock().await;
        let (meta, file) = encode(builder, origin, tenant, block).await?;
        fail_points::UPLOADING.pass().await?;
        let _room = room.acquire_many(file.len().min(bytes_max / UPLOADS_MIN) as u32).await;
        drop(encoding);
        Ok(upload(builder, meta, file).await)
    };
    blocks.into_iter().map(store).collect::<FuturesOrdered<_>>().try_collect().await
}

async fn encode(
    builder: &BlockBuilder,
    origin: Origin<'_>,
    tenant: TenantId,
    block: Arc<SealedBlock>,
) -> Result<(BlockMeta, Bytes), BuildError> {
    let Origin { partition, incarnation, offsets, received, shardings, fingerprints } = origin;
    let sharding = shardings
        .get(&tenant)
        .into_iter()
        .flatten()
        .copied()
        .reduce(Sharding::or)
        .unwrap_or(Sharding::UNKNOWN);
    let fingerprints = fingerprints.get(&tenant).cloned();

    let created = builder.dependencies.clock.now();
    let description = BlockDescription { tenant, partition, sharding, offsets, level: 0, created };
    let (stats, config) = (block.stats, builder.block.clone());
    let encode = move || {
        let preamble = fingerprints.map(|fingerprints| fingerprints.encode()).unwrap_or_default();
        (write_block_after(&preamble, &block, &description, &config), description)
    };
    let (file, description) = vivace_compute::run(encode).await;
    let file = file.map_err(|source| BuildError::Block { offsets, source })?;
    let id = BlockId::new(created, builder.random().bytes());
    let meta = BlockMeta {
        backlog_seconds: Hint(u32::try_from(created.since(received).as_secs()).unwrap_or(u32::MAX)),
        ..BlockMeta::new(id, incarnation, description, stats, file.len() as u64)
    };
    Ok((meta, file))
}

/// Uploads a block under its unique name. Retries without limit: uploading it twice is harmless.
async fn upload(builder: &BlockBuilder, meta: BlockMeta, file: Bytes) -> BlockMeta {
    (|| upload_once(builder, &meta, file.clone()))
        .retry(backoff::jittered(backoff::UNTIL_SUCCESS, builder.random()))
        .notify(|error, _| builder.record_retry(meta.partition, "cannot upload a block", error))
        .await
        .expect("the retries never end");
    meta
}

async fn upload_once(builder: &BlockBuilder, meta: &BlockMeta, file: Bytes) -> io::Result<()> {
    let _request = builder.uploads.acquire().await;
    let path = meta.path();
    let put = builder.dependencies.store.put(&path, PutPayload::from_bytes(file));
    timeout(UPLOAD_TIMEOUT, put).await?.map_err(io::Error::other)?;
    Ok(())
}
