//! Blocks that the ledger names but that are damaged or missing, and partitions with a damaged ledger.
//! Owns: answering without them or failing, as configured; counting and logging each block once.
//! Does not own: detecting them (queriers, `keeper`), a View that is too old (`replan`).
//! Guarantee: neither a store that does not answer, nor data of a newer version is taken for damage.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use axum::http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use tracing::error;
use vivace_ledger::{BlockMeta, LedgerError, PartitionState};
use vivace_model::{OffsetRange, Partition};

use crate::config::DamagedBlocks;
use crate::queriers::UnreadableBlock;
use crate::{Metrics, QueryError};

/// Header that names the files missing in an answer.
const DAMAGED_BLOCKS: HeaderName = HeaderName::from_static("x-vivace-damaged-blocks");
/// Header that says why an answer lacks spans of the old Tempo.
const HISTORY_GAP: HeaderName = HeaderName::from_static("x-vivace-history-gap");
/// Header that says why else an answer is partial. Most of Jaeger's messages have no field for that.
pub(crate) const WARNING: HeaderName = HeaderName::from_static("x-vivace-warning");

const FAR_TRACES: &str = "the answer may be partial: so many traces lack their root span that only some were followed \
    beyond the time range; use a shorter range, or set VIVACE_QUERY_FRONTEND_TRACE_SLACK_WITHOUT_ROOT=0s if roots \
    are never sent";

/// A query with more damaged blocks in one partition fails: something larger is broken.
const DAMAGED_MAX: usize = 64;
/// Paths that are remembered as logged.
const LOGGED_MAX: usize = 10_000;
/// Blocks that a message names.
const NAMED_MAX: usize = 3;
/// Proxies and clients refuse longer headers.
const HEADER_BYTES_MAX: usize = 4 << 10;

/// Why a partition cannot be queried, what that means for queries, and what to do.
pub(crate) fn ledger_problem(error: &LedgerError) -> String {
    let problem = error.explain();
    match error {
        LedgerError::TooNew { .. } => format!("queries fail that need the partition: {problem}"),
        LedgerError::Unavailable { .. }
        | LedgerError::Conflict { .. }
        | LedgerError::Corrupt { .. }
        | LedgerError::Invalid { .. } => problem,
    }
}

/// What is missing in an answer: a file, the part of the old Tempo, or spans that were not looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damaged {
    /// The file that cannot be read; empty if something else is missing.
    pub(crate) path: String,
    /// How to repair it.
    advice: String,
    /// The header that reports it.
    header: HeaderName,
}

impl Damaged {
    /// Tempo's part, with a sentence that says why.
    pub(crate) const fn history(note: String) -> Self {
        Self { path: String::new(), advice: note, header: HISTORY_GAP }
    }

    /// Spans of traces without a root that lie far from the time range.
    pub(crate) fn far_traces() -> Self {
        Self { path: String::new(), advice: FAR_TRACES.to_owned(), header: WARNING }
    }

    const fn is_file(&self) -> bool {
        !self.path.is_empty()
    }

    fn block(block: &BlockMeta, state: &PartitionState) -> Self {
        let OffsetRange { start, end } = block.offsets;
        let replay = format!("vivace replay --partition {}", block.partition);
        let advice = if block.incarnation == state.incarnation() {
            format!("`{replay} --from-offset {start} --to-offset {end}` builds it again")
        } else {
            format!(
                "the topic was recreated or cut since, so it cannot be built again: restore its file, or give it up by `{replay} \
                 --to-offset 1 --keep-missing --abandon {}`",
                block.id
            )
        };
        Self { path: block.path().to_string(), advice, header: DAMAGED_BLOCKS }
    }

    /// A partition with a damaged chain, so its blocks are unknown.
    fn ledger(partition: Partition, error: &LedgerError) -> Self {
        let path = match error {
            LedgerError::Corrupt { path, .. } => path.clone(),
            other => other.to_string(),
        };
        let advice = error.advice().unwrap_or("`vivace audit` says why");
        Self {
            path,
            advice: format!("all of partition {partition} is left out; {advice}"),
            header: DAMAGED_BLOCKS,
        }
    }
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_file() { write!(f, "{} ({})", self.path, self.advice) } else { f.write_str(&self.advice) }
    }
}

/// Excludes damaged blocks from queries, or fails these, as configured.
#[derive(Debug)]
pub(crate) struct Damage {
    answer: DamagedBlocks,
    metrics: Metrics,
    logged: Mutex<HashSet<String>>,
}

impl Damage {
    pub(crate) fn new(answer: DamagedBlocks, metrics: Metrics) -> Self {
        Self { answer, metrics, logged: Mutex::default() }
    }

    /// Excludes the block from the query, or fails the query.
    pub(crate) fn exclude(
        &self,
        unreadable: &UnreadableBlock,
        state: &PartitionState,
        damaged: &mut Vec<Arc<Damaged>>,
    ) -> Result<(), QueryError> {
        let UnreadableBlock { path, message, .. } = unreadable;
        let named = state.live().iter().find(|block| block.path().as_ref() == path);
        let Some(named) = named else {
            let text = format!("querier cannot read a block that is not in its job: {path}");
            return Err(QueryError::Job(tonic::Status::data_loss(text)));
        };
        let block = Damaged::block(named, state);
        self.log(&block, message);
        if self.answer == DamagedBlocks::Error {
            return Err(QueryError::Damaged(format!(
                "{message}: {block}; VIVACE_QUERY_FRONTEND_DAMAGED_BLOCKS=partial answers without it"
            )));
        }
        if damaged.iter().any(|known| known.path == block.path) {
            return Ok(()); // another job met it, too
        }
        if damaged.len() == DAMAGED_MAX {
            let partition = state.partition();
            return Err(QueryError::Damaged(format!(
                "partition {partition} has more than {DAMAGED_MAX} damaged blocks, one of them: {block}"
            )));
        }
        damaged.push(Arc::new(block));
        Ok(())
    }

    /// Excludes a partition with a damaged chain from the query, or fails the query.
    pub(crate) fn exclude_partition(
        &self,
        partition: Partition,
        source: LedgerError,
    ) -> Result<Arc<Damaged>, QueryError> {
        match (self.answer, &source) {
            // The spans are all there: an answer without them would be wrong.
            (_, LedgerError::TooNew { .. }) | (DamagedBlocks::Error, _) => {
                Err(QueryError::Ledger { partition, source })
            }
            (DamagedBlocks::Partial, _) => Ok(Arc::new(Damaged::ledger(partition, &source))),
        }
    }

    fn log(&self, block: &Damaged, message: &str) {
        let mut logged = self.logged.lock();
        if logged.len() >= LOGGED_MAX {
            logged.clear();
        }
        if logged.insert(block.path.clone()) {
            self.metrics.damaged_blocks.inc();
            error!(error = message, "block is damaged: {block}");
        }
    }
}

/// Says what is missing in an answer; none if it is complete.
pub(crate) fn message(damaged: &[Arc<Damaged>]) -> Option<String> {
    let files: Vec<_> = damaged.iter().filter(|it| it.is_file()).collect();
    let notes = notes(damaged).map(Damaged::to_string);
    files_message(&files).into_iter().chain(notes).reduce(|a, b| format!("{a}; {b}"))
}

/// The first of each kind that is no file.
fn notes(damaged: &[Arc<Damaged>]) -> impl Iterator<Item = &Damaged> {
    let first = move |header| damaged.iter().map(Arc::as_ref).find(|it| it.header == header);
    [HISTORY_GAP, WARNING].into_iter().filter_map(first)
}

/// The same as an error, for a trace that was not found: it is not known to be missing.
pub(crate) fn error(damaged: &[Arc<Damaged>]) -> Option<QueryError> {
    let has_files = damaged.iter().any(|it| it.is_file());
    message(damaged).map(if has_files { QueryError::Damaged } else { QueryError::History })
}

/// The same as headers.
pub(crate) fn headers(damaged: &[Arc<Damaged>]) -> impl Iterator<Item = (HeaderName, HeaderValue)> + use<> {
    let ascii = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    let value =
        |note: &Damaged| HeaderValue::try_from(note.advice.chars().map(ascii).collect::<String>()).ok();
    let notes: Vec<_> = notes(damaged).filter_map(|note| Some((note.header.clone(), value(note)?))).collect();
    paths(damaged).map(|paths| (DAMAGED_BLOCKS, paths)).into_iter().chain(notes)
}

fn files_message(damaged: &[&Arc<Damaged>]) -> Option<String> {
    if damaged.is_empty() {
        return None;
    }
    let named: Vec<_> = damaged.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = match damaged.len() - named.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!("spans are missing because these files are damaged: {}{more}", named.join(", ")))
}

/// Comma-separated, as many as fit into a header.
fn paths(damaged: &[Arc<Damaged>]) -> Option<HeaderValue> {
    let mut value = String::new();
    for block in damaged.iter().filter(|it| it.is_file()) {
        if value.len() + block.path.len() >= HEADER_BYTES_MAX {
            break;
        }
        if !value.is_empty() {
            value.push(',');
        }
        value.push_str(&block.path);
    }
    (!value.is_empty()).then(|| HeaderValue::from_str(&value).ok())?
}
