//! Rebuilds the blocks of a partition from the topic and replaces the old ones by a new generation, for `vivace
//! replay`.
//! Owns: which blocks are replaced, reading and building, the entry that switches readers, and continuing with a
//! recreated topic.
//! Does not own: decoding, sealing, uploading (`vivace_block_builder`, as in ingesters), rules of the entry (the
//! ledger).
//! Guarantee: readers see either the old blocks or the new ones, while ingest continues. On failure the chain is
//! unchanged and new files are deleted, unless the outcome of the append is unknown.

mod plan;
mod rebuild;
mod retries;

use std::collections::HashSet;
use std::error::Error;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{Error as StoreError, ObjectStoreExt};
use tracing::info;
use vivace_block_builder::{
    BlockBuilder, BuildError, Dependencies, TopicMatch, compare_topic, find_start, notify,
};
use vivace_ledger::{
    Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, delete_files, retry_after,
};
use vivace_log::{LogError, TopicsConfig};
use vivace_model::{BlockId, ByteSize, ErrorKind, Offset, OffsetRange, Partition};
use vivace_spans::BlockConfig;

use self::plan::PlanRequest;
pub use self::plan::ReplayPlan;
use self::rebuild::Built;
use self::retries::Retries;

/// How often a plan is made again because others appended to the chain.
const ROUNDS_MAX: u32 = 50;
/// How often an append is retried whose outcome is unknown.
const RETRIES_MAX: usize = 5;
/// Pause between these attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Files checked concurrently.
const FILES_AT_ONCE: usize = 8;

/// Errors of a replay.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The request is invalid or would do harm.
    #[error("{0}")]
    Refused(String),
    /// The topic does not answer or lacks the records.
    #[error("failed to {action}")]
    Log {
        /// The failed action.
        action: &'static str,
        /// The log's error.
        source: LogError,
    },
    /// The ledger cannot be read, or did not take the entry.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The file of a block could not be checked.
    #[error("failed to look for the file of block {id}")]
    Store {
        /// The block.
        id: BlockId,
        /// The store's error.
        source: StoreError,
    },
    /// Decoding or building failed, as it would in an ingester.
    #[error("failed to build blocks")]
    Build(#[source] Box<dyn Error + Send + Sync>, ErrorKind),
}

impl ReplayError {
    /// The kind of the error: what the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(_) => ErrorKind::Invalid,
            Self::Log { source, .. } => source.kind(),
            Self::Ledger(source) => source.kind(),
            Self::Store { .. } => ErrorKind::Unavailable,
            Self::Build(_, kind) => *kind,
        }
    }
}

impl From<BuildError> for ReplayError {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::Log { action, source } => Self::Log { action, source },
            BuildError::Ledger(source) => Self::Ledger(source),
            error @ (BuildError::Recreated { .. } | BuildError::Replaced { .. }) => {
                Self::Refused(error.to_string())
            }
            error @ (BuildError::Fenced { .. }
            | BuildError::Block { .. }
            | BuildError::Record { .. }
            | BuildError::Set { .. }
            | BuildError::Fingerprints(_)
            | BuildError::OriginalsGone
            | BuildError::Injected(_)) => {
                let kind = error.kind();
                Self::Build(Box::new(error), kind)
            }
        }
    }
}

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
    /// Records that were rejected, completely or partly.
    pub rejected: u64,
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
        let builder = BlockBuilder::new(block, topics, dependencies, Arc::<Retries>::clone(&retries));
        Self { builder: Arc::new(builder), limits, retries }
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

    /// Returns what a replay would do; nothing is changed.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn plan<'a>(&'a self, request: &'a ReplayRequest) -> BoxFuture<'a, Result<ReplayPlan, ReplayError>> {
        Box::pin(async move {
            let state = self.builder.chain(request.partition).load().await?;
            self.plan_on(&state, request, request.offsets).await
        })
    }

    /// Rebuilds the blocks and switches to them. May be dropped at any await; files may be left over then.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn replay<'a>(&'a self, request: &'a ReplayRequest) -> BoxFuture<'a, Result<Replayed, ReplayError>> {
        Box::pin(async move {
            let (chain, state) = find_start(&self.builder, request.partition).await?;
            let mut built = Built::default();
            let done = self.unless_full(self.run(&chain, state, request, &mut built)).await;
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
                Err(_) => self.delete(&built.blocks).await,
            }
            done
        })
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
            let offsets = built.offsets.map_or(request.offsets, |done| OffsetRange {
                start: done.start.min(request.offsets.start),
                end: done.end.max(request.offsets.end),
            });
            let plan = self.plan_on(&state, request, offsets).await?;
            if built
                .offsets
                .is_some_and(|done| done.start < plan.offsets.start || plan.offsets.end < done.end)
            {
                // The topic no longer has all records of the built blocks.
                self.delete(&built.blocks).await;
                *built = Built::default();
            }
            self.extend(built, &state, plan.offsets).await?;
            let body = body(&plan, built, &request.reason);
            built.proposed = true;
            match self.append(chain, &state, body).await {
                Ok(Appended::Listed(state)) => {
                    let blocks = std::mem::take(&mut built.blocks);
                    let (rejected, sequence) = (built.rejected_records, state.sequence());
                    return Ok(Replayed { plan, blocks, rejected, sequence });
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
                    info!(%partition, sequence = state.sequence(), %end, "continuing with the recreated topic");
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

    /// Deletes files that no entry names. Remaining ones become orphans.
    async fn delete(&self, blocks: &[BlockMeta]) {
        let files = blocks.iter().map(BlockMeta::path).collect();
        delete_files(&self.builder.dependencies.store, files).await;
    }
}

fn body(plan: &ReplayPlan, built: &Built, reason: &str) -> EntryBody {
    let abandoned: Vec<BlockId> = plan.abandoned.iter().map(|block| block.id).collect();
    let inputs = plan.inputs.iter().map(|block| block.id).chain(abandoned.iter().copied());
    EntryBody::Replayed {
        generation: plan.generation,
        offsets: plan.offsets,
        inputs: inputs.collect(),
        outputs: built.blocks.clone(),
        abandoned,
        rejected: built.rejected.clone(),
        last: built.last,
        reason: reason.to_owned(),
    }
}
