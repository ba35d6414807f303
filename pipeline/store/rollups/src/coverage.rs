//! Says which spans of a View a query takes from rollup files, and which it has to read from blocks.
//! Guarantee: outside the stale windows, each span of a live block is either in the files or in a tail, once.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_digest::DigestId;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Partition, TenantId, UnixNanos};

use crate::catalog::RollupCatalog;
use crate::file::FileMeta;
use crate::table::QUARTER_MINUTE;
use crate::windows::Windows;

/// A catalog, compared with the ledger.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// The usable files, by UTC day since 1970.
    pub days: BTreeMap<u32, DayFiles>,
    /// The windows that have to be scanned in all partitions. They may span decades.
    pub stale: Windows,
    /// The other windows whose roles may be out of date.
    pub lagging: Windows,
    /// What is not counted yet, for each partition.
    pub tails: BTreeMap<Partition, Tail>,
    /// The stale windows that each partition causes.
    stale_by_partition: BTreeMap<Partition, Windows>,
}

/// The files of a day.
#[derive(Clone, Debug, Default)]
pub struct DayFiles {
    /// They add up to the day.
    pub files: Vec<UsableFile>,
    /// The same spans: a summary, which has only long periods, and the files that it lacks. Empty without a summary.
    pub summarized: Vec<UsableFile>,
}

/// A file with at least one valid window.
#[derive(Clone, Debug)]
pub struct UsableFile {
    /// Its name.
    pub id: DigestId,
    /// What a reader needs to know of it.
    pub meta: Arc<FileMeta>,
    /// The windows whose spans count. None of them is stale.
    pub valid: Windows,
    /// The windows whose spans have to be left out.
    pub invalid: Windows,
}

/// The spans of a partition's blocks that are in no file.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    /// A multiple of 15 seconds.
    pub watermark: UnixNanos,
    /// The files have each span that had started and was acknowledged by then. It is earlier than the watermark if the
    /// ingester has a backlog, and the clock of a sender is ahead.
    pub complete_until: UnixNanos,
    /// Blocks that are counted, except for their spans from the watermark on.
    pub counted: Vec<Arc<BlockMeta>>,
    /// Blocks of which no span is counted.
    pub uncounted: Vec<Arc<BlockMeta>>,
}

impl Coverage {
    /// Takes the states of all partitions. None if the catalog is ahead of one, or names another partition.
    #[must_use]
    pub fn new(catalog: &RollupCatalog, tenant: &TenantId, states: &[PartitionState]) -> Option<Self> {
        Self::default().with_changes(catalog, tenant, states)
    }

    /// The coverage of the same catalog after these states have changed. Only their blocks are compared again.
    #[must_use]
    pub fn with_changes(
        &self,
        catalog: &RollupCatalog,
        tenant: &TenantId,
        states: &[PartitionState],
    ) -> Option<Self> {
        let mut tails = self.tails.clone();
        let mut stale_by_partition = self.stale_by_partition.clone();

        for state in states {
            let sources = catalog.sources_of(state.partition());
            if sources.is_ahead_of(state) {
                return None;
            }

            let comparison = sources.compare(tenant, state);
            let counted = comparison.blocks_of(|source| source.pending.is_some());
            let received_until = UnixNanos(sources.received_until.0 / QUARTER_MINUTE * QUARTER_MINUTE);
            let tail = Tail {
                watermark: sources.watermark,
                complete_until: sources.watermark.min(received_until),
                counted,
                uncounted: comparison.new.concat(),
            };
            tails.insert(state.partition(), tail);
            stale_by_partition.insert(state.partition(), comparison.stale());
        }
        if !catalog.partitions.keys().all(|partition| tails.contains_key(partition)) {
            return None;
        }

        let of_catalog = [catalog.stale(), Windows::before_day(catalog.first_day)];
        let stale: Windows = stale_by_partition.values().cloned().chain(of_catalog).collect();
        let lagging = catalog.lagging.keys().copied().filter(|window| !stale.contains(*window)).collect();
        Some(Self { days: usable_files(catalog, &stale), stale, lagging, tails, stale_by_partition })
    }
}

fn usable_files(catalog: &RollupCatalog, stale: &Windows) -> BTreeMap<u32, DayFiles> {
    let mut days: BTreeMap<u32, DayFiles> = BTreeMap::new();
    for file in &catalog.files {
        if let Some(mut usable) = UsableFile::new(file.id, file.meta, &file.tokens.windows(), stale) {
            usable.invalid.add(&file.invalid);
            days.entry(file.day).or_default().files.push(usable);
        }
    }

    for (day, DayFiles { files, summarized }) in &mut days {
        let Some(summary) = catalog.summaries.get(day) else { continue };
        let inputs =
            catalog.files.iter().filter(|file| file.day == *day && summary.inputs.contains(&file.id));
        let windows = inputs.map(|file| file.tokens.windows()).collect();

        if let Some(usable) = UsableFile::new(summary.id, summary.meta, &windows, stale) {
            summarized.push(usable);
            summarized.extend(files.iter().filter(|file| !summary.inputs.contains(&file.id)).cloned());
        }
    }
    days
}

impl UsableFile {
    fn new(id: DigestId, meta: FileMeta, windows: &Windows, stale: &Windows) -> Option<Self> {
        let valid = windows.difference(stale);
        (!valid.is_empty()).then(|| Self {
            id,
            meta: Arc::new(meta),
            valid,
            invalid: windows.intersection(stale),
        })
    }
}
