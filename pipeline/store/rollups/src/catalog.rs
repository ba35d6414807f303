//! The manifest of a tenant's rollups: which spans are counted, and in which files.
//! Owns: which windows the files have completely. Does not own: the ledger's part (`sources`), its bytes (`stored`).
//!
//! Each change of a window's spans adds a random number to its *token*. A file has the sum of the numbers of the
//! changes that it contains. So the files of a window are complete if their tokens add up to that of the window, and a
//! missing, repeated or outdated file makes it stale without anybody marking it.

mod change;
mod stored;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivace_digest::{DigestId, RetiredDigest};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::time_units::DAY;
use vivace_model::{Partition, TenantId, UnixNanos};

pub(crate) use self::change::{Advance, Change, Marks, Recount};
pub(crate) use self::stored::{Bases, DAY_MAGIC, Day, Head};
use crate::file::FileMeta;
use crate::sources::{Source, Sources};
use crate::table::FileKind;
use crate::windows::{WINDOW, Window, WindowSums, Windows};

/// The rollups of a tenant. It may be out of date: [`Coverage`](crate::Coverage) compares it with the ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RollupCatalog {
    pub(crate) attributes: Vec<String>,
    /// Earlier days are not counted.
    pub(crate) first_day: u32,
    /// Each has at least one block.
    pub(crate) partitions: BTreeMap<Partition, Arc<Sources>>,
    /// The token of each window in which the sources have spans.
    pub(crate) tokens: WindowSums,
    pub(crate) files: Vec<ListedFile>,
    /// By day.
    pub(crate) summaries: BTreeMap<u32, Summary>,
    /// By day.
    pub(crate) day_files: BTreeMap<u32, DayFile>,
    pub(crate) lagging: BTreeMap<Window, Lag>,
    /// The windows in which a counted span lacks its parent.
    pub(crate) orphans: Windows,
    /// Files that stay for queries with an older catalog.
    pub(crate) retired: Vec<RetiredDigest>,
}

/// A rollup file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListedFile {
    pub(crate) id: DigestId,
    pub(crate) meta: FileMeta,
    pub(crate) day: u32,
    pub(crate) kind: FileKind,
    /// The first and the last of the files that were merged into it, at any depth; else its own id.
    pub(crate) oldest_part: DigestId,
    pub(crate) newest_part: DigestId,
    /// Its valid windows.
    pub(crate) tokens: WindowSums,
    /// The other windows in which it has spans.
    pub(crate) invalid: Windows,
}

/// A file with the longer periods of several files of a day. It is listed while all of them are, and are fully valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) id: DigestId,
    pub(crate) meta: FileMeta,
    pub(crate) inputs: Vec<DigestId>,
}

/// A file with the part of some version of the catalog that belongs to one day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayFile {
    pub(crate) id: DigestId,
    pub(crate) meta: FileMeta,
}

/// Says that the roles of a window may be out of date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lag {
    /// When the window was last marked, or got spans. Each mark increases it.
    pub(crate) changed: UnixNanos,
    /// Whether its recount marks the windows of distant parents. Their recounts do not, or one could follow another.
    pub(crate) reaches_parents: bool,
    /// Whether all its spans have to be recounted, and not only the provisional ones.
    pub(crate) is_whole: bool,
    /// Whether provisional spans have caused a mark. Its recount has to find the spans that depend on these.
    pub(crate) is_provisional: bool,
}

impl RollupCatalog {
    /// The configured resource attributes. All files have them as dimensions.
    #[must_use]
    pub fn attributes(&self) -> &[String] {
        &self.attributes
    }

    /// Whether no block is counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The end of the last day whose rollups are coarse. A query by the minute may have to scan earlier time.
    #[must_use]
    pub fn coarse_until(&self) -> UnixNanos {
        let days = self
            .files
            .iter()
            .filter(|file| file.kind == FileKind::Coarse)
            .map(|file| u64::from(file.day) + 1);
        UnixNanos(days.max().unwrap_or(0).saturating_mul(DAY))
    }

    /// An estimate of the spans of a block that start during a time; none if the block is not counted.
    #[must_use]
    pub fn spans_of(&self, block: &BlockMeta, time: &Range<UnixNanos>) -> Option<f64> {
        let source = self.source(block).filter(|source| source.is_read)?;

        let mut estimate = 0.0;
        for (window, spans) in source.spans.iter() {
            let overlap = window.range().end.min(time.end).since(window.range().start.max(time.start));
            estimate += f64::from(spans) * overlap.div_duration_f64(WINDOW);
        }
        if source.pending.is_some_and(|first| first < time.end && time.start <= block.end_max) {
            estimate += block.rows.saturating_sub(source.spans.total()) as f64;
        }
        Some(estimate)
    }

    /// Approximate memory use, without what it shares with cached day files.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let sources = self.partitions.values().flat_map(|sources| sources.blocks.unshared());
        let sum_bytes = memory_bytes(sources, &self.files, &self.tokens);
        sum_bytes + self.lagging.len() * size_of::<(Window, Lag)>() + size_of_val(&self.retired[..])
    }

    /// The files that queries may use, with the summaries and the catalog's own day files.
    #[must_use]
    pub fn listed(&self) -> BTreeMap<DigestId, FileMeta> {
        let summaries = self.summaries.values().map(|summary| (summary.id, summary.meta));
        let day_files = self.day_files.values().map(|file| (file.id, file.meta));
        self.files.iter().map(|file| (file.id, file.meta)).chain(summaries).chain(day_files).collect()
    }

    /// Whether a file is listed or retired.
    pub(crate) fn names(&self, id: DigestId) -> bool {
        self.files.iter().any(|file| file.id == id)
            || self.summaries.values().any(|summary| summary.id == id)
            || self.day_files.values().any(|file| file.id == id)
            || self.retired.iter().any(|retired| retired.id == id)
    }

    pub(crate) fn sources_of(&self, partition: Partition) -> Arc<Sources> {
        self.partitions.get(&partition).cloned().unwrap_or_default()
    }

    pub(crate) fn source(&self, block: &BlockMeta) -> Option<&Source> {
        self.partitions.get(&block.partition)?.blocks.get(block)
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = &Source> {
        self.partitions.values().flat_map(|sources| sources.blocks.values())
    }

    /// The number of spans that the sources have in these windows.
    pub(crate) fn spans_in(&self, windows: &Windows) -> WindowSums {
        self.sources()
            .flat_map(|source| source.spans.iter())
            .filter(|(window, _)| windows.contains(*window))
            .collect()
    }

    /// The files with provisional spans.
    pub(crate) fn provisional_files(&self) -> impl Iterator<Item = &ListedFile> {
        self.files.iter().filter(|file| file.kind == FileKind::Provisional)
    }

    /// What these add to the token of each window.
    pub(crate) fn provisional_tokens(&self) -> WindowSums {
        tokens_of(self.provisional_files())
    }

    /// The windows whose files do not have the spans of the sources.
    pub(crate) fn stale(&self) -> Windows {
        self.tokens.differences(&tokens_of(&self.files))
    }

    /// The windows with counted spans that may be gone in these states.
    pub(crate) fn removed(&self, tenant: &TenantId, states: &[PartitionState]) -> Windows {
        states
            .iter()
            .map(|state| self.sources_of(state.partition()).compare(tenant, state).removed())
            .collect()
    }
}

impl ListedFile {
    /// A file that was counted from blocks.
    pub(crate) fn new(id: DigestId, meta: FileMeta, day: u32, kind: FileKind, tokens: WindowSums) -> Self {
        Self { id, meta, day, kind, oldest_part: id, newest_part: id, tokens, invalid: Windows::default() }
    }

    fn invalidate(&mut self, windows: &Windows) {
        // A coarse file cannot tell the windows of an hour apart.
        let windows = &if self.kind == FileKind::Coarse { windows.whole_hours() } else { windows.clone() };
        self.invalid.add(&self.tokens.within(windows).windows());
        self.tokens.remove(windows);
    }
}

fn memory_bytes<'a>(
    sources: impl Iterator<Item = &'a Source>,
    files: &'a [ListedFile],
    tokens: &'a WindowSums,
) -> usize {
    /// A source or a file, without its windows.
    const ITEM_BYTES: usize = 224;

    let sums =
        sources.map(|source| &source.spans).chain(files.iter().map(|file| &file.tokens)).chain([tokens]);
    sums.map(|sums| ITEM_BYTES + sums.len() * size_of::<(Window, u32)>()).sum()
}

fn tokens_of<'a>(files: impl IntoIterator<Item = &'a ListedFile>) -> WindowSums {
    files.into_iter().flat_map(|file| file.tokens.iter()).collect()
}
