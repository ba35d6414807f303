//! Checks that a bucket keeps the rules of the ledger.
//! Owns: what is checked, and whether a finding is a violation, a warning or a note.
//! Does not own: the rules of a chain (`vivace_ledger::invariants`).
//! Guarantee: nothing is written; a partition is reported as clean only if all of it was checked. Blocks that are
//! replaced during the check are no violation.

pub(crate) mod block;
mod files;
pub(crate) mod orphans;
mod report;
mod rows;

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::{Error, ObjectStoreExt};
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_block_builder::compare_topic;
use vivace_ledger::invariants::ChainCheck;
use vivace_ledger::{BlockMeta, Chain, Entry, EntryBody, LedgerError, PartitionState, Truncation};
use vivace_log::SharedLog;
use vivace_model::{BlockId, ErrorKind, OffsetRange, Partition, causes};

pub use self::files::FilesReport;
pub use self::orphans::Orphans;
pub use self::report::{Findings, PartitionReport, Quarantined, Verdict};
use crate::{Bucket, LogUnavailable, OperateError, digests};

/// Entries read concurrently.
const ENTRIES_AT_ONCE: usize = 16;
/// Blocks checked concurrently; half as many if every row is read.
const BLOCKS_AT_ONCE: usize = 8;
const BLOCKS_AT_ONCE_DEEP: usize = 2;

/// Options of an audit.
#[derive(Clone, Copy, Debug)]
pub struct AuditOptions {
    /// Read every row of every live block.
    pub deep: bool,
    /// How long the files of replaced blocks must exist after the replacement.
    pub grace: Duration,
}

/// Audits one bucket.
#[derive(Debug)]
pub struct Auditor {
    bucket: Bucket,
    reader: BlockReader,
    options: AuditOptions,
    log: Option<SharedLog>,
}

impl Auditor {
    /// Creates an auditor. Nothing is read yet.
    #[must_use]
    pub fn new(bucket: Bucket, options: AuditOptions) -> Self {
        let reader = BlockReader::new(Arc::clone(&bucket.store), ReaderConfig::default(), Metrics::default());
        Self { bucket, reader, options, log: None }
    }

    /// Compares the last records of each chain with those of this log, too, not only the watermarks.
    #[must_use]
    pub fn with_records_of(self, log: Option<SharedLog>) -> Self {
        Self { log, ..self }
    }

    /// Audits the chain of a partition and everything that it names. `log` returns the watermarks of the topic, `None`
    /// if there is no topic to compare with, or an error. It is awaited after the chain was read, because both grow.
    pub async fn partition(
        &self,
        partition: Partition,
        log: impl Future<Output = Result<Option<OffsetRange>, LogUnavailable>>,
    ) -> PartitionReport {
        let mut report = PartitionReport::new(partition);
        if let Err(error) = self.look(&mut report, log).await {
            match (error.kind(), &error) {
                // Nothing is wrong with the chain, but this version cannot check it.
                (_, OperateError::Ledger(LedgerError::TooNew { .. })) => report.unknown.add(causes(&error)),
                (ErrorKind::Corrupt | ErrorKind::Invalid, _) => report.violations.add(causes(&error)),
                (ErrorKind::Unavailable | ErrorKind::Fenced, _) => report.unknown.add(causes(&error)),
            }
        }
        report
    }

    /// Finds orphaned files: blocks that no chain of any topic names.
    ///
    /// # Errors
    /// [`OperateError::Store`], [`OperateError::Ledger`].
    pub async fn orphans(&self) -> Result<Orphans, OperateError> {
        orphans::find(&self.bucket).await
    }

    async fn look(
        &self,
        report: &mut PartitionReport,
        log: impl Future<Output = Result<Option<OffsetRange>, LogUnavailable>>,
    ) -> Result<(), OperateError> {
        let chain = self.bucket.chain(report.partition);
        let (entries, snapshots) = chain.listed().await?;
        let mut check = begin(&chain, &entries, &snapshots, report).await?;
        walk(&chain, &mut check, u64::MAX, &snapshots, report).await?;
        if let Some(last) = entries.last().filter(|last| **last > check.sequence()) {
            let missing = check.sequence() + 1;
            report.violations.add(format!("entry {missing} is missing, although entry {last} exists"));
        }
        if !report.violations.is_empty() {
            return Ok(());
        }
        let state = chain.load().await?;
        // Check the entries that were appended meanwhile.
        walk(&chain, &mut check, state.sequence(), &[], report).await?;
        if let Err(violation) = check.check_state(&state) {
            report.violations.add(violation.to_string());
        }
        report.tell(&state);
        let watermarks = log.await;
        if let (Some(log), Ok(Some(watermarks))) = (&self.log, &watermarks) {
            report.compare_records(Box::pin(compare_topic(&**log, &chain, &state, *watermarks)).await);
        }
        report.compare_log(&state, watermarks);
        self.blocks(&chain, &state, report).await?;
        for fault in Box::pin(digests::audit(&self.bucket, report.partition, self.options.deep)).await {
            report.note_digest(&fault, self.options.deep);
        }
        self.replaced(&chain, &state, report).await
    }

    /// Every live block.
    async fn blocks(
        &self,
        chain: &Chain,
        state: &PartitionState,
        report: &mut PartitionReport,
    ) -> Result<(), OperateError> {
        let at_once = if self.options.deep { BLOCKS_AT_ONCE_DEEP } else { BLOCKS_AT_ONCE };
        let looks = stream::iter(state.live().iter()).map(|block| async move {
            let looked = block::look(&self.bucket, &self.reader, &block, self.options.deep).await;
            (block.id, looked)
        });
        let wrong: Vec<(BlockId, Result<Vec<String>, OperateError>)> = looks
            .buffer_unordered(at_once)
            .filter(|(_, looked)| {
                let wrong = !matches!(looked, Ok(problems) if problems.is_empty());
                async move { wrong }
            })
            .collect()
            .await;
        if wrong.is_empty() {
            return Ok(());
        }
        let now = chain.refresh(state).await?;
        for (id, looked) in wrong {
            if !now.live().contains(id) {
                continue;
            }
            match looked {
                Ok(problems) => {
                    problems
                        .iter()
                        .for_each(|problem| report.violations.add(format!("block {id}: {problem}")));
                }
                Err(error) => report.unknown.add(format!("block {id}: {}", causes(&error))),
            }
        }
        Ok(())
    }

    /// Retired and superseded blocks whose files must still exist. A redaction deletes earlier ones on purpose.
    async fn replaced(
        &self,
        chain: &Chain,
        state: &PartitionState,
        report: &mut PartitionReport,
    ) -> Result<(), OperateError> {
        let now = self.bucket.clock.now();
        let retired = state.retired().iter().filter(|retired| now.since(retired.at) < self.options.grace);
        let retired = retired.filter(|retired| Some(retired.at) > report.last_redaction);
        let retired = retired.map(|retired| (retired.block, "which was replaced within the grace period,"));
        let superseded =
            state.superseded().iter().map(|block| (block, "which is kept of an earlier generation,"));
        let looks = stream::iter(retired.chain(superseded)).map(|(block, which)| async move {
            let gone = !self.is_there(&block).await?;
            Ok::<_, OperateError>(gone.then_some((block.id, which)))
        });
        let gone: Vec<Option<_>> = looks.buffer_unordered(BLOCKS_AT_ONCE).try_collect().await?;
        if gone.iter().all(Option::is_none) {
            return Ok(());
        }
        let newest = chain.refresh(state).await?;
        let keeps = |state: &PartitionState, id| state.superseded().contains(id);
        for (id, which) in gone.into_iter().flatten() {
            let was_discarded = keeps(state, id) && !keeps(&newest, id);
            if !was_discarded {
                report.warnings.add(format!("the file of block {id}, {which} is gone"));
            }
        }
        Ok(())
    }

    async fn is_there(&self, block: &BlockMeta) -> Result<bool, OperateError> {
        match self.bucket.store.head(&block.path()).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(source) => Err(OperateError::Store { action: "look at a block's file", source }),
        }
    }
}

/// Begins with the first entry or, if the oldest entries are gone, after the first snapshot that makes up for them.
async fn begin(
    chain: &Chain,
    entries: &[u64],
    snapshots: &[u64],
    report: &mut PartitionReport,
) -> Result<ChainCheck, OperateError> {
    let entry = chain.entry(1).await?;
    // A restore or move has left them out on purpose.
    if entry.as_ref().is_some_and(Entry::marks_copy)
        && let Some(sequence) = snapshots.first()
        && let Some(state) = chain.snapshot(*sequence).await?
    {
        return Ok(ChainCheck::after(&state));
    }
    let first = entries.first().copied().or(snapshots.last().map(|last| last + 1)).unwrap_or(1);
    // The listing may be stale.
    if first > 1
        && entry.is_none()
        && let Some(sequence) = snapshots.iter().find(|sequence| **sequence + 1 >= first)
        && let Some(state) = chain.snapshot(*sequence).await?
    {
        report.warnings.add(format!(
            "the entries before {first} are gone, so snapshot {sequence} is trusted. No lifecycle rule may delete files in ledger/. With VIVACE_DISK_LIMIT, this is expected"
        ));
        return Ok(ChainCheck::after(&state));
    }
    Ok(ChainCheck::default())
}

/// Checks new entries, up to `last` or the first that does not exist, and the snapshots with these numbers.
async fn walk(
    chain: &Chain,
    check: &mut ChainCheck,
    last: u64,
    snapshots: &[u64],
    report: &mut PartitionReport,
) -> Result<(), OperateError> {
    let numbers = check.sequence() + 1..=last;
    let reads = stream::iter(numbers).map(|sequence| chain.entry(sequence)).buffered(ENTRIES_AT_ONCE);
    let mut reads = std::pin::pin!(reads);
    while let Some(entry) = reads.try_next().await? {
        let Some(entry) = entry else { return Ok(()) };
        let Entry { sequence, .. } = entry;
        report.quarantined.note(&entry.body);
        report.note_damaged_records(&entry);
        if let EntryBody::Redacted { .. } = &entry.body {
            report.last_redaction = Some(entry.written);
        }
        if let EntryBody::Recreated { truncation: Some(Truncation { offsets, .. }), .. } = entry.body {
            report.warnings.add(format!(
                "entry {sequence}: the topic lost its end on {}. Offsets {offsets} are in blocks; any after them are lost",
                entry.written.date()
            ));
        }
        if let Err(violation) = check.push(&entry) {
            report.violations.add(format!("entry {sequence}: {violation}"));
            return Ok(());
        }
        if snapshots.binary_search(&sequence).is_ok() {
            check_snapshot(chain, check, sequence, report).await?;
        }
    }
    Ok(())
}

async fn check_snapshot(
    chain: &Chain,
    check: &ChainCheck,
    sequence: u64,
    report: &mut PartitionReport,
) -> Result<(), OperateError> {
    match chain.snapshot(sequence).await {
        Ok(Some(state)) => {
            if let Err(violation) = check.check_state(&state) {
                report.violations.add(format!("snapshot {sequence}: {violation}"));
            }
        }
        // Old snapshots are deleted, so one may be missing.
        Ok(None) => {}
        // Readers skip a corrupt snapshot.
        Err(error @ LedgerError::Corrupt { .. }) => {
            report.warnings.add(format!("snapshot {sequence}: {}", causes(&error)));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
