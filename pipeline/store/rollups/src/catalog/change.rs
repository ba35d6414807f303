//! Applies a change to a catalog, which others may have changed since the work began.
//! Guarantee: the result is right whichever catalog the change was made from, and however often it is applied.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivace_digest::{DigestId, RetiredDigest};
use vivace_model::{Partition, UnixNanos};

use super::{DayFile, ListedFile, RollupCatalog, Summary, tokens_of};
use crate::file::FileMeta;
use crate::sources::Sources;
use crate::table::FileKind;
use crate::windows::{WindowSums, Windows};

/// Only this many of the newest days with spans are counted. Each takes a file, and a broken sender can invent any.
const DAYS_MAX: usize = 1000;

/// A change of a catalog.
#[derive(Debug)]
pub(crate) enum Change {
    Advance(Advance),
    Recount(Recount),
    /// Replaces files of one day by a file with their valid windows.
    Merge {
        inputs: Vec<ListedFile>,
        id: DigestId,
        meta: FileMeta,
        kind: FileKind,
    },
    Summarize {
        day: u32,
        summary: Summary,
    },
    /// Makes a file the base of a day. It changes only how the catalog is stored.
    StoreDay {
        day: u32,
        file: DayFile,
    },
    /// Retires files. The windows of a rollup file become stale, and the content of a day file returns to the head.
    Retire(Vec<DigestId>),
    /// Retires all files, unless they have these attributes.
    Configure(Vec<String>),
    /// Forgets all sources, because they are of another ledger.
    Reset,
}

/// Gives some partitions new sources and watermarks.
#[derive(Debug, Default)]
pub(crate) struct Advance {
    pub(crate) attributes: Vec<String>,
    /// Each with its sources before and after.
    pub(crate) partitions: Vec<(Partition, Arc<Sources>, Arc<Sources>)>,
    pub(crate) token: u32,
    /// The windows that got spans. Those that `files` lack become stale.
    pub(crate) added: Windows,
    pub(crate) files: Vec<ListedFile>,
    /// The windows that changed in another way.
    pub(crate) invalidated: Windows,
    pub(crate) lagging: Marks,
    pub(crate) orphans: Windows,
}

/// The windows whose roles may have become out of date.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// Those of any span.
    pub(crate) whole: Windows,
    /// Only those of provisional spans.
    pub(crate) provisional: Windows,
}

/// Replaces windows in the files of a snapshot by a file that was counted from its sources. A provisional file
/// replaces only provisional ones.
#[derive(Debug)]
pub(crate) struct Recount {
    pub(crate) snapshot: Arc<RollupCatalog>,
    pub(crate) file: ListedFile,
    pub(crate) orphans: Windows,
    /// The windows with the distant parents of its spans, or with other spans whose roles depend on its late ones.
    pub(crate) related: Marks,
}

impl Change {
    /// The files that were written for it.
    pub(crate) fn outputs(&self) -> Vec<(DigestId, FileMeta)> {
        match self {
            Self::Advance(advance) => advance.files.iter().map(|file| (file.id, file.meta)).collect(),
            Self::Recount(Recount { file: ListedFile { id, meta, .. }, .. })
            | Self::Merge { id, meta, .. }
            | Self::StoreDay { file: DayFile { id, meta }, .. }
            | Self::Summarize { summary: Summary { id, meta, .. }, .. } => vec![(*id, *meta)],
            Self::Retire(_) | Self::Configure(_) | Self::Reset => Vec::new(),
        }
    }
}

impl RollupCatalog {
    /// Does nothing if what the change was made from has changed. Then the catalog does not name its outputs.
    pub(crate) fn apply(&mut self, change: &Change, now: UnixNanos) {
        if change.outputs().iter().any(|(id, _)| self.names(*id)) {
            return;
        }
        let listed_before = self.listed();

        match change {
            Change::Advance(advance) => self.advance(advance, now),
            Change::Recount(recount) => self.recount(recount, now),
            Change::Merge { inputs, id, meta, kind } => self.merge(inputs, *id, *meta, *kind),
            Change::Summarize { day, summary } => {
                if summary.is_valid(&self.files) {
                    self.summaries.insert(*day, summary.clone());
                }
            }
            Change::StoreDay { day, file } => {
                self.day_files.insert(*day, *file);
            }
            Change::Retire(ids) => {
                self.day_files.retain(|_, file| !ids.contains(&file.id));
                self.files.retain(|file| !ids.contains(&file.id));
                self.summaries.retain(|_, summary| !ids.contains(&summary.id));
            }
            Change::Configure(attributes) => {
                if self.attributes != *attributes {
                    self.attributes.clone_from(attributes);
                    self.files.clear();
                }
            }
            Change::Reset => *self = Self { retired: std::mem::take(&mut self.retired), ..Self::default() },
        }

        self.files.retain(|file| file.tokens.len() > 0);
        self.summaries.retain(|_, summary| summary.is_valid(&self.files));
        self.lagging.retain(|window, _| self.tokens.get(*window).is_some());
        self.orphans = self.orphans.intersection(&self.tokens.windows());

        let days = self.days();
        self.day_files.retain(|day, _| days.contains(day));

        let listed = self.listed();
        let retired = listed_before.into_keys().filter(|id| !listed.contains_key(id));
        self.retired.extend(retired.map(|id| RetiredDigest { id, since: now }));
    }

    fn advance(&mut self, advance: &Advance, now: UnixNanos) {
        let is_current =
            advance.partitions.iter().all(|(partition, before, _)| self.sources_of(*partition) == *before);
        if !is_current || (!self.is_empty() && self.attributes != advance.attributes) {
            return;
        }
        self.attributes.clone_from(&advance.attributes);

        for (partition, _, after) in &advance.partitions {
            self.partitions.insert(*partition, Arc::clone(after));
        }
        self.partitions.retain(|_, sources| !sources.blocks.is_empty());

        self.tokens.add(&WindowSums::filled(&advance.added, advance.token));
        self.files.extend_from_slice(&advance.files);
        self.invalidate(&advance.invalidated, advance.token);
        self.limit_days();

        let still_growing = advance.added.iter().filter(|window| self.lagging.contains_key(window)).collect();
        self.mark_lagging(&advance.lagging, &still_growing, true, now);
        self.orphans.add(&advance.orphans);
    }

    fn invalidate(&mut self, windows: &Windows, token: u32) {
        for file in &mut self.files {
            file.invalidate(windows);
        }

        // The new token discards recounts that began earlier.
        let with_spans = self.spans_in(windows).windows();
        self.tokens.add(&WindowSums::filled(&with_spans, token));
        self.tokens.remove(&windows.difference(&with_spans));
    }

    fn limit_days(&mut self) {
        if let Some(day) = self.tokens.windows().days().get(DAYS_MAX) {
            self.first_day = self.first_day.max(day + 1);
        }
        if self.first_day == 0 {
            return;
        }

        let too_old = Windows::before_day(self.first_day);
        self.tokens.remove(&too_old);
        self.files.retain(|file| file.day >= self.first_day);
        for sources in self.partitions.values_mut() {
            for source in Arc::make_mut(sources).blocks.values_mut() {
                source.spans.remove(&too_old);
            }
        }
    }

    /// The `growing` windows keep their kind of mark, but their recount waits longer.
    fn mark_lagging(&mut self, marks: &Marks, growing: &Windows, reaches_parents: bool, now: UnixNanos) {
        let provisional = self.provisional_tokens().within(&marks.provisional).windows();
        for (window, _) in self.tokens.within(&marks.whole.union(&provisional).union(growing)).iter() {
            let lag = self.lagging.entry(window).or_default();
            lag.changed = now.max(UnixNanos(lag.changed.0.saturating_add(1)));
            lag.reaches_parents |= reaches_parents;
            lag.is_whole |= marks.whole.contains(window);
            lag.is_provisional |= provisional.contains(window);
        }
    }

    fn recount(&mut self, recount: &Recount, now: UnixNanos) {
        let snapshot = &recount.snapshot;
        if self.attributes != snapshot.attributes {
            return;
        }

        // A merged file stands in for its inputs, so merges do not discard recounts. The tokens show the windows for
        // which that is wrong, because the merge also took spans that were added after the snapshot.
        let is_whole = recount.file.kind != FileKind::Provisional;
        let replaced = snapshot.files.iter().filter(|file| is_whole || file.kind == FileKind::Provisional);
        let replaced: BTreeSet<DigestId> = replaced.map(|file| file.oldest_part).collect();
        let newer = self.files.iter().filter(|file| !replaced.contains(&file.oldest_part));
        let mut output = recount.file.clone();
        output.invalidate(&self.tokens.differences(&tokens_of(newer.chain([&recount.file]))));

        let windows = output.tokens.windows();
        for file in self.files.iter_mut().filter(|file| replaced.contains(&file.oldest_part)) {
            file.invalidate(&windows);
        }
        self.files.push(output);

        // A window that was marked after the snapshot stays lagging, and may have got other orphans.
        let settled: Windows = windows
            .iter()
            .filter(|window| self.lagging.get(window) == snapshot.lagging.get(window))
            .collect();
        self.lagging.retain(|window, _| !settled.contains(*window));
        if is_whole {
            self.orphans = self.orphans.difference(&settled);
        }
        self.orphans.add(&recount.orphans.intersection(&windows));

        self.mark_lagging(&recount.related, &Windows::default(), false, now);
    }

    fn merge(&mut self, inputs: &[ListedFile], id: DigestId, meta: FileMeta, kind: FileKind) {
        let Some(first) = inputs.first() else { return };
        if !inputs.iter().all(|input| self.files.contains(input)) {
            return;
        }

        self.files.retain(|file| !inputs.contains(file));
        self.files.push(ListedFile {
            oldest_part: inputs.iter().map(|input| input.oldest_part).fold(first.oldest_part, Ord::min),
            newest_part: inputs.iter().map(|input| input.newest_part).fold(first.newest_part, Ord::max),
            ..ListedFile::new(id, meta, first.day, kind, tokens_of(inputs))
        });
    }
}

impl Summary {
    fn is_valid(&self, files: &[ListedFile]) -> bool {
        self.inputs.iter().all(|id| files.iter().any(|file| file.id == *id && file.invalid.is_empty()))
    }
}
