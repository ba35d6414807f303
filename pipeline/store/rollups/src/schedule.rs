//! Chooses the next recount or merge of a tenant's rollup files: a pure function of a catalog and a time.
//! Does not own: which blocks are added (`updater::advance`), when a tenant has its turn (the compactor).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use vivace_model::time_units::DAY;
use vivace_model::{Partition, UnixNanos};
use xxhash_rust::xxh3::xxh3_64;

use crate::catalog::{ListedFile, RollupCatalog};
use crate::table::FileKind;
use crate::windows::Windows;

/// Target size of merged files. One of half this size is not merged again, but a late span still rewrites it.
const FILE_BYTES_MAX: u64 = 128 << 20;
/// Fewer files are merged or summarized only when their day has settled.
const INPUTS_MIN: usize = 4;
const MERGE_INPUTS_MAX: usize = 16;
/// An old day keeps its fine files if its blocks are this many times as large.
const BLOCKS_PER_FINE_BYTE: u64 = 10;

/// Work on one day.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// All spans of some windows, or for [`FileKind::Provisional`] only those that are.
    Recount(u32, Windows, FileKind),
    /// A summary is listed beside its inputs. A file of another kind replaces them.
    Merge(Vec<ListedFile>, FileKind),
}

/// Windows that wait for a recount.
#[derive(Debug)]
struct Waiting {
    whole: Windows,
    /// With those whose provisional spans are enough.
    all: Windows,
}

/// What the choice depends on.
#[derive(Debug)]
pub(crate) struct Schedule<'a> {
    pub(crate) catalog: &'a RollupCatalog,
    pub(crate) owned: &'a BTreeSet<Partition>,
    /// The windows that cannot be recounted now, or are not worth it.
    pub(crate) skipped: &'a Windows,
    /// Lagging windows are due if they have not changed for this time; none if they have to wait.
    pub(crate) quiet_after: Option<Duration>,
    pub(crate) settle_after: Duration,
    /// A day may become coarse this long after its end.
    pub(crate) fine_for: Option<Duration>,
    /// A recount takes no further window beyond this number of spans.
    pub(crate) spans_max: u64,
}

impl Schedule<'_> {
    /// The most urgent job of the newest day that has one.
    pub(crate) fn next(&self, now: UnixNanos) -> Option<Job> {
        let stale = self.catalog.stale();
        let lagging = &self.catalog.lagging;

        // Merges and summaries do not wait for recounts that have fallen behind.
        let recent = lagging.iter().filter(|(_, lag)| now.since(lag.changed) <= self.settle_after);
        let changing = stale.union(&recent.map(|(window, _)| *window).collect()).difference(self.skipped);

        let quiet = lagging
            .iter()
            .filter(|(_, lag)| self.quiet_after.is_some_and(|quiet| now.since(lag.changed) >= quiet));

        // Late spans keep coming for the present hour, so all compactors share it. Older spans are in blocks of hours.
        let late = quiet.map(|(window, _)| *window).collect::<Windows>().difference(&stale);
        let own_late = late.iter().filter(|window| self.owns(window.0));
        let own_stale = stale.iter().filter(|window| self.owns(window.hour()));
        let due = own_late.collect::<Windows>().union(&own_stale.collect()).difference(self.skipped);

        let provisional = self.catalog.provisional_tokens().windows();
        let whole = lagging.iter().filter(|(window, lag)| lag.is_whole || !provisional.contains(**window));
        let whole = stale.union(&whole.map(|(window, _)| *window).collect());
        let [due, changing] = [due, changing].map(|all| Waiting { whole: all.intersection(&whole), all });

        self.catalog
            .tokens
            .windows()
            .days()
            .into_iter()
            .find_map(|day| self.of_day(day, &due, &changing, now))
    }

    /// Windows, hours and days are divided among the partitions, and so among their compactors.
    fn owns(&self, number: u32) -> bool {
        let partitions = &self.catalog.partitions;
        let position = xxh3_64(&number.to_le_bytes()) % partitions.len().max(1) as u64;
        partitions.keys().nth(position as usize).is_some_and(|partition| self.owned.contains(partition))
    }

    fn of_day(&self, day: u32, due: &Waiting, changing: &Waiting, now: UnixNanos) -> Option<Job> {
        let recount = || {
            self.recount(day, &due.whole, FileKind::Fine)
                .or_else(|| self.recount(day, &due.all, FileKind::Provisional))
        };
        if !self.owns(day) {
            return recount();
        }

        let mut files: Vec<&ListedFile> = self.catalog.files.iter().filter(|file| file.day == day).collect();
        files.sort_by_key(|file| (file.meta.bytes, file.id));
        let is_settled = !Windows::of_day(day).intersects(&due.all)
            && files.iter().all(|file| now.since(file.newest_part.made()) >= self.settle_after);

        // Recounts soon replace some files whole. Merged with the others, these would have to be rewritten.
        let mut alike = BTreeMap::<_, Vec<&ListedFile>>::new();
        for file in &files {
            let class = (!is_settled).then(|| (changing.replaces(file), file.kind));
            alike.entry(class).or_default().push(file);
        }

        (is_settled.then(|| self.coarsen(day, &files, now)).flatten())
            .or_else(|| alike.values().find_map(|files| merge(files, is_settled)))
            .or_else(recount)
            .or_else(|| self.rewrite(&files, changing, now))
            .or_else(|| self.summarize(day, &files, changing, is_settled))
    }

    /// Replaces the files of an old day by a coarse one, if they are large beside its blocks.
    fn coarsen(&self, day: u32, files: &[&ListedFile], now: UnixNanos) -> Option<Job> {
        if now < UnixNanos((u64::from(day) + 1).saturating_mul(DAY)).after(self.fine_for?) {
            return None;
        }

        let fine = files.iter().filter(|file| file.kind != FileKind::Coarse);
        let fine_bytes: u64 = fine.map(|file| file.meta.bytes).sum();
        let windows = Windows::of_day(day);
        let block_bytes = || self.catalog.sources().map(|source| source.bytes_within(&windows)).sum::<u64>();
        (fine_bytes > 0 && fine_bytes > block_bytes() / BLOCKS_PER_FINE_BYTE)
            .then(|| Job::Merge(files.iter().copied().cloned().collect(), FileKind::Coarse))
    }

    fn recount(&self, day: u32, due: &Windows, kind: FileKind) -> Option<Job> {
        let due = Windows::of_day(day).intersection(due);
        if due.is_empty() {
            return None;
        }

        let mut windows = Vec::new();
        let mut total = 0;
        for (window, spans) in self.catalog.spans_in(&due).iter().rev() {
            total += u64::from(spans);
            if windows.is_empty() || total <= self.spans_max {
                windows.push(window);
            }
        }
        (!windows.is_empty()).then(|| Job::Recount(day, windows.into_iter().collect(), kind))
    }

    /// Invalid windows may have redacted or expired values. But a young file waits for its other recounts, or a trickle
    /// of late spans would have it copied after each.
    fn rewrite(&self, files: &[&ListedFile], changing: &Waiting, now: UnixNanos) -> Option<Job> {
        let file = files
            .iter()
            .copied()
            .filter(|file| !file.invalid.is_empty())
            .find(|file| now.since(file.id.made()) >= self.settle_after || !changing.replaces(file))?;
        Some(Job::Merge(vec![file.clone()], file.kind))
    }

    /// A summary ends with the first change of an input, so it leaves out the files that are expected to change.
    fn summarize(
        &self,
        day: u32,
        files: &[&ListedFile],
        changing: &Waiting,
        is_settled: bool,
    ) -> Option<Job> {
        let mut inputs = files.to_vec();
        inputs.retain(|file| {
            (is_settled || is_full(file)) && !changing.replaces(file) && file.kind != FileKind::Coarse
        });

        let summarized = self.catalog.summaries.get(&day).map_or(1, |summary| summary.inputs.len());
        let files_saved_min = if is_settled { 1 } else { INPUTS_MIN - 1 };
        (inputs.len() >= summarized + files_saved_min)
            .then(|| Job::Merge(inputs.into_iter().cloned().collect(), FileKind::Summary))
    }
}

impl Waiting {
    /// Whether their recounts replace some of a file.
    fn replaces(&self, file: &ListedFile) -> bool {
        file.tokens.windows().intersects(if file.kind == FileKind::Provisional {
            &self.all
        } else {
            &self.whole
        })
    }
}

const fn is_full(file: &ListedFile) -> bool {
    file.meta.bytes >= FILE_BYTES_MAX / 2
}

/// Size-tiered merging of the smallest files. Until the day has settled, no input is larger than the others together.
fn merge(files: &[&ListedFile], is_settled: bool) -> Option<Job> {
    let mut count = 0;
    let mut smaller_bytes = 0;

    for (number, file) in (1..=MERGE_INPUTS_MAX).zip(files) {
        if is_full(file) || smaller_bytes >= FILE_BYTES_MAX {
            break;
        }
        if is_settled || (number >= INPUTS_MIN && file.meta.bytes <= smaller_bytes) {
            count = number;
        }
        smaller_bytes += file.meta.bytes;
    }

    let inputs = &files[..count];
    let kind = if inputs.iter().any(|file| file.kind == FileKind::Coarse) {
        FileKind::Coarse
    } else if !is_settled && inputs.iter().all(|file| file.kind == FileKind::Provisional) {
        FileKind::Provisional
    } else {
        FileKind::Fine
    };
    (count > 1).then(|| Job::Merge(inputs.iter().copied().cloned().collect(), kind))
}
