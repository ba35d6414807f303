//! Rebuilds the blocks of a partition from the topic and replaces the old ones by a new generation, for `vivace
//! replay`:
//!
//! ```text
//! plan ─► rebuild ─► proof ─► copies ─► ledger entry
//! └──────── dry run ──────┘
//! ```
//!
//! Owns: the order of these steps, the entry that switches readers, and continuing with a recreated topic.
//! Does not own: decoding, sealing, uploading (`vivace_block_builder`, as in ingesters), rules of the entry (the
//! ledger), whether topic and bucket belong to one installation (`repair`).
//! Guarantee: readers see either the old blocks or the new ones, while ingest continues. On failure the chain is
//! unchanged and new files are deleted, unless the outcome of the append is unknown.

mod copies;
mod error;
mod plan;
mod proof;
mod rebuild;
mod retries;

use std::collections::HashSet;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::memory::InMemory;
use object_store::{Error as StoreError, ObjectStoreExt};
use tracing::info;
use vivace_block_builder::{
    BlockBuilder, BuildError, Dependencies, TopicMatch, compare_topic, find_start, notify,
};
use vivace_ledger::{
    Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, delete_files, retry_after,
};
use vivace_log::TopicsConfig;
use vivace_model::{BlockId, ByteSize, Offset, OffsetRange, Partition};
use vivace_spans::BlockConfig;

pub use self::error::ReplayError;
use self::plan::PlanRequest;
pub use self::plan::{ReplayPlan, Shortfall};
use self::rebuild::Built;
use self::retries::Retries;
use crate::Bucket;
use crate::redact::journal::{self, RedactedTraces};

/// How often a plan is made again because others appended to the chain.
const ROUNDS_MAX: u32 = 50;
/// How often an append is retried whose outcome is unknown.
const RETRIES_MAX: usize = 5;
/// Pause between these attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Files checked concurrently.
const FILES_AT_ONCE: usize = 8;

/// A request for a replay.
#[derive(Clone, Debug)]
pub struct ReplayRequest {
    /// The partition.
    pub partition: Partition,
    /// At least these offsets; the range is extended to whole blocks. Offsets beyond the chain's end are left to
    /// ingesters, unless the chain has no blocks.
    pub offsets: OffsetRange,
    /// Keep blocks whose records are no longer in the topic, and abandon those whose files are missing, too.
    pub keep_missing: bool,
    /// Damaged blocks to abandon if the topic no longer has their records. Needs [`Self::keep_missing`].
    pub abandon: Vec<BlockId>,
    /// Replay although traces were redacted from these offsets, which the topic may still have.
    pub with_redacted: bool,
    /// The reason to note in the ledger.
    pub reason: String,
}

/// Result of a replay.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The plan that was executed.
    pub plan: ReplayPlan,
    /// The new blocks.
    pub blocks: Vec<BlockMeta>,
    /// Spans that were left out because another block has them.
    pub copies: u64,
    /// Number of the entry.
    pub sequence: u64,
}

/// Limits of a replay. The settings of ingesters suit it.
#[derive(Clone, Copy, Debug)]
pub struct ReplayLimits {
    /// Spans of a set of blocks.
    pub rows_max: usize,
    /// Memory for spans.
    pub memory_bytes_max: ByteSize,
    /// Bytes to fetch from the topic at once, approximately.
    pub fetch_bytes_max: ByteSize,
}

/// Builds blocks outside of any consumer group.
#[derive(Debug)]
pub struct Replayer {
    pub(crate) builder: Arc<BlockBuilder>,
    pub(crate) limits: ReplayLimits,
    /// Stores its blocks in memory.
    dry_builder: Arc<BlockBuilder>,
    block: BlockConfig,
    retries: Arc<Retries>,
}

impl Replayer {
    /// Creates a replayer. Nothing is read or written yet.
    #[must_use]
    pub fn new(
        limits: ReplayLimits,
        block: BlockConfig,
        topics: TopicsConfig,
        dependencies: Dependencies,
    ) -> Self {
        let retries = Arc::new(Retries::default());
        let in_memory = Dependencies { store: Arc::new(InMemory::new()), ..dependencies.clone() };
        let [builder, dry_builder] = [dependencies, in_memory].map(|dependencies| {
            let retries = Arc::<Retries>::clone(&retries);
            Arc::new(BlockBuilder::new(block.clone(), topics.clone(), dependencies, retries))
        });
        Self { builder, limits, dry_builder, block, retries }
    }

    /// Runs work that stores blocks. The builder would retry on a full volume for ever, so that is an error here.
    pub(crate) async fn unless_full<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        tokio::select! {
            biased;
            done = Box::pin(work) => Ok(done),
            message = self.retries.volume_full() => Err(message),
        }
    }

    /// The partitions of the topic.
    ///
    /// # Errors
    /// [`ReplayError::Log`].
    pub async fn partitions(&self) -> Result<Vec<Partition>, ReplayError> {
        let topic = self.builder.log().describe(&self.builder.topics.spans).await;
        let topic = topic.map_err(|source| ReplayError::Log { action: "ask for the partitions", source })?;
        Ok((0..topic.partitions).map(Partition).collect())
    }

    /// The dry run: rebuilds the blocks in memory, and refuses what a replay would refuse. Nothing is changed.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn plan<'a>(&'a self, request: &'a ReplayRequest) -> BoxFuture<'a, Result<ReplayPlan, ReplayError>> {
        Box::pin(async move {
            let state = self.load(&self.builder.chain(request.partition)).await?;
            let plan = self.plan_on(&state, request, request.offsets).await?;

            // Beyond the chain's end no block is replaced, and building would publish the rejected records.
            let end = state.end().clamp(plan.offsets.start, plan.offsets.end);
            let ingested = ReplayPlan { offsets: OffsetRange { end, ..plan.offsets }, ..plan.clone() };
            let mut built = Built { is_dry_run: true, ..Built::default() };
            Box::pin(self.extend(&mut built, &state, &ingested, request)).await?;
            Ok(built.report(plan))
        })
    }

    /// Rebuilds the blocks and switches to them. May be dropped at any await; files may be left over then.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn replay<'a>(&'a self, request: &'a ReplayRequest) -> BoxFuture<'a, Result<Replayed, ReplayError>> {
        Box::pin(async move {
            let chain = self.builder.chain(request.partition);
            let mut state = self.load(&chain).await?;
            if state.live().is_empty() {
                // The replay goes beyond the chain's end, so it begins as an ingester does.
                self.plan_on(&state, request, request.offsets).await?;
                (_, state) = find_start(&self.builder, request.partition).await?;
            }

            let mut built = Built::default();
            let done = self.unless_full(Box::pin(self.run(&chain, state, request, &mut built))).await;
            let done = done.unwrap_or_else(|message| Err(ReplayError::Refused(message)));
            match &done {
                Ok(done) => {
                    info!(
                        partition = %request.partition, sequence = done.sequence, offsets = %done.plan.offsets,
                        replaced = done.plan.inputs.len(), blocks = done.blocks.len(), "blocks replaced"
                    );
                    notify(&self.builder, request.partition, done.sequence).await;
                }
                // The entry that names the files may exist.
                Err(_) if built.proposed => {}
                Err(_) => self.start_over(&mut built).await,
            }
            done
        })
    }

    /// Loads a chain, and refuses a topic that is not the one that it has ingested.
    async fn load(&self, chain: &Chain) -> Result<PartitionState, ReplayError> {
        let state = chain.load().await?;
        let partition = state.partition();
        let end = state.end();
        let watermarks = self.watermarks(partition).await?;

        match compare_topic(self.builder.log(), chain, &state, watermarks).await? {
            TopicMatch::Same | TopicMatch::Unknown => Ok(state),
            TopicMatch::Truncated(truncation) => Err(ReplayError::Refused(format!(
                "the topic has lost offsets {}, whose spans only the blocks still have. Check VIVACE_KAFKA_BROKERS. \
                 If it is right, let an ingester note the loss first",
                truncation.offsets
            ))),
            TopicMatch::Other if end > watermarks.end => {
                Err(BuildError::Recreated { partition, end, watermarks }.into())
            }
            TopicMatch::Other => Err(BuildError::Replaced { partition, end }.into()),
        }
    }

    async fn run(
        &self,
        chain: &Chain,
        mut state: PartitionState,
        request: &ReplayRequest,
        built: &mut Built,
    ) -> Result<Replayed, ReplayError> {
        let generation = state.generation();
        for _ in 0..ROUNDS_MAX {
            if state.generation() != generation {
                return Err(ReplayError::Refused("another operator replays this partition, too".into()));
            }

            // Merges can widen the range. New records do not, or a slow replay would never catch up.
            let plan = self.plan_on(&state, request, built.offsets.unwrap_or(request.offsets)).await?;
            if built.is_outdated(&state, &plan) {
                self.start_over(built).await;
                continue;
            }
            if built.offsets != Some(plan.offsets) {
                Box::pin(self.extend(built, &state, &plan, request)).await?;
                state = chain.refresh(&state).await?;
                continue;
            }
            if state.redacted().is_some() && self.redacted(request).await? != built.redacted {
                self.start_over(built).await;
                continue;
            }
            Box::pin(self.finish_drafts(built, &state, &plan)).await?;

            let plan = built.report(plan);
            let body = body(&plan, built, &request.reason);
            built.proposed = true;
            match self.append(chain, &state, body).await {
                Ok(Appended::Listed(state)) => {
                    return Ok(Replayed {
                        plan,
                        blocks: std::mem::take(&mut built.blocks),
                        copies: built.copies,
                        sequence: state.sequence(),
                    });
                }
                Ok(Appended::Outdated(current)) => {
                    built.proposed = false;
                    state = current;
                }
                Ok(Appended::Unknown(error)) => return Err(error.into()),
                Err(error) => {
                    built.proposed = false;
                    return Err(error.into());
                }
            }
        }
        Err(ReplayError::Refused("the chain keeps changing, try again later".into()))
    }

    /// Continues the chain with a recreated topic, from its first offset. All blocks stay. Returns the number of the
    /// entry and that offset. `force` is needed if nothing proves that it is another topic.
    ///
    /// # Errors
    /// See [`ReplayError`]; [`ReplayError::Refused`] if it is the topic that was ingested.
    pub async fn new_topic(
        &self,
        partition: Partition,
        reason: &str,
        force: bool,
    ) -> Result<(u64, Offset), ReplayError> {
        let chain = self.builder.chain(partition);
        let mut state = chain.load().await?;
        for _ in 0..ROUNDS_MAX {
            let log = self.watermarks(partition).await?;
            let refused = match compare_topic(self.builder.log(), &chain, &state, log).await? {
                _ if state.sequence() == 0 => "nothing was ingested of it yet",
                TopicMatch::Same => "the topic holds the last record that was ingested: it is the same topic",
                TopicMatch::Truncated(_) if !force => {
                    "it is the same topic, which lost its end: ingesters go on by themselves"
                }
                TopicMatch::Unknown if !force => {
                    "nothing says that it is another topic; if you know, use --force"
                }
                TopicMatch::Other | TopicMatch::Unknown | TopicMatch::Truncated(_) => "",
            };
            if !refused.is_empty() {
                return Err(ReplayError::Refused(refused.into()));
            }
            let (generation, end) = (state.generation() + 1, log.start);
            let body = EntryBody::Recreated { generation, end, reason: reason.to_owned(), truncation: None };
            match self.append(&chain, &state, body).await {
                Ok(Appended::Listed(state)) => {
                    notify(&self.builder, partition, state.sequence()).await;
                    return Ok((state.sequence(), end));
                }
                Ok(Appended::Outdated(current)) => state = current,
                Ok(Appended::Unknown(error)) | Err(error) => return Err(error.into()),
            }
        }
        Err(ReplayError::Refused("the chain keeps changing: is the topic really another one?".into()))
    }

    /// The offset of the first record with that timestamp or a later one.
    ///
    /// # Errors
    /// [`ReplayError::Log`].
    pub async fn offset_at(
        &self,
        partition: Partition,
        time: vivace_model::UnixNanos,
    ) -> Result<Offset, ReplayError> {
        rebuild::offset_at(&self.builder, partition, time, self.watermarks(partition).await?).await
    }

    /// The traces that the replay must not bring back.
    async fn redacted(&self, request: &ReplayRequest) -> Result<Arc<RedactedTraces>, ReplayError> {
        if request.with_redacted {
            return Ok(Arc::default());
        }
        let Dependencies { store, clock, random, .. } = self.builder.dependencies.clone();
        let bucket = Bucket { store, topic: self.builder.topics.spans.clone(), clock, random };
        Ok(Arc::new(journal::read_all(&bucket).await?))
    }

    async fn watermarks(&self, partition: Partition) -> Result<OffsetRange, ReplayError> {
        let watermarks = self.builder.log().watermarks(&self.builder.topics.spans, partition).await;
        watermarks.map_err(|source| ReplayError::Log { action: "ask for watermarks", source })
    }

    async fn plan_on(
        &self,
        state: &PartitionState,
        request: &ReplayRequest,
        offsets: OffsetRange,
    ) -> Result<ReplayPlan, ReplayError> {
        let log = self.watermarks(request.partition).await?;
        let mut gone: HashSet<BlockId> = request.abandon.iter().copied().collect();
        if request.keep_missing {
            gone.extend(self.without_file(state).await?);
        }
        let (keep_missing, with_redacted) = (request.keep_missing, request.with_redacted);
        plan::plan(state, log, &PlanRequest { offsets, keep_missing, with_redacted, gone })
    }

    pub(crate) async fn without_file(&self, state: &PartitionState) -> Result<Vec<BlockId>, ReplayError> {
        let store = &self.builder.dependencies.store;
        let looks = stream::iter(state.live().to_vec()).map(|block| {
            let store = Arc::clone(store);
            async move {
                match store.head(&block.path()).await {
                    Ok(_) => Ok(None),
                    Err(StoreError::NotFound { .. }) => Ok(Some(block.id)),
                    Err(source) => Err(ReplayError::Store { id: block.id, source }),
                }
            }
        });
        let looked: Vec<_> = looks.buffered(FILES_AT_ONCE).try_collect().await?;
        Ok(looked.into_iter().flatten().collect())
    }

    /// Appends an entry that was made for this state: it is outdated on any other.
    async fn append(
        &self,
        chain: &Chain,
        state: &PartitionState,
        body: EntryBody,
    ) -> Result<Appended, LedgerError> {
        let mut pauses = repeat_n(PAUSE, RETRIES_MAX);
        let retry = |error: &LedgerError| {
            let pause = pauses.next();
            if pause.is_some() {
                self.builder.record_retry(chain.partition(), "cannot append to the ledger", error);
            }
            retry_after(pause)
        };
        let mut body = Some(body);
        chain.append_to_newest(state, self.builder.random(), |_| body.take(), retry).await
    }

    /// Forgets what was built, and deletes its files.
    async fn start_over(&self, built: &mut Built) {
        let Built { drafts, blocks, .. } = std::mem::take(built);
        self.delete(&Vec::from(drafts)).await;
        self.delete(&blocks).await;
    }

    /// Deletes files that no entry names. Remaining ones become orphans.
    async fn delete(&self, blocks: &[BlockMeta]) {
        let files = blocks.iter().map(BlockMeta::path).collect();
        delete_files(&self.builder.dependencies.store, files).await;
    }
}

fn body(plan: &ReplayPlan, built: &Built, reason: &str) -> EntryBody {
    let inputs = plan.inputs.iter().chain(&plan.abandoned).map(|block| block.id);
    let abandoned = plan.abandoned.iter().chain(&plan.shortfall.abandoned).map(|block| block.id);
    EntryBody::Replayed {
        generation: plan.generation,
        offsets: plan.offsets,
        inputs: inputs.collect(),
        outputs: built.blocks.clone(),
        abandoned: abandoned.collect(),
        rejected: built.rejected.clone(),
        last: built.last,
        reason: reason.to_owned(),
    }
}
