//! The blocks that this process knows to be damaged or missing, until they are repaired.
//! Owns: logging and counting each once, the problem in the report of readiness, and noticing a repair.
//! Does not own: what a query does about them (`damage`).
//!
//! A block counts as repaired when the ledger no longer lists it, or when its file has changed. The new file is not
//! verified here, because that would read all of it. If it is damaged, too, the next query reports it again.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::join_all;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tracing::{error, info};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{BlockId, Partition, counted};
use vivace_runtime::ReadinessCheck;

use super::Views;
use crate::queriers::UnreadableBlock;
use crate::{DamagedFile, Metrics};

/// Maximum number of remembered blocks. Beyond it, all are forgotten, and queries find them again.
const BLOCKS_MAX: usize = 10_000;
/// Pause between two rounds of looking for repairs.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
/// A round ends after this many files that are unchanged, so that a large loss does not cost many requests.
const UNCHANGED_PER_ROUND_MAX: usize = 8;

/// The known damaged blocks.
#[derive(Debug)]
pub(crate) struct DamagedBlockSet {
    blocks: Mutex<BTreeMap<BlockId, DamagedBlock>>,
    added: Notify,
    report: OnceLock<ReadinessCheck>,
    metrics: Metrics,
}

#[derive(Debug)]
struct DamagedBlock {
    partition: Partition,
    file: DamagedFile,
    version: FileVersion,
    checked_at: Option<Instant>,
}

/// The state of a file at the time of the damage.
#[derive(Debug, PartialEq, Eq)]
enum FileVersion {
    /// The store has not been asked yet.
    Unknown,
    Missing,
    Present(ObjectMeta),
}

impl DamagedBlockSet {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self { blocks: Mutex::default(), added: Notify::new(), report: OnceLock::new(), metrics }
    }

    /// Remembers a block. It is logged and counted unless it is known already.
    pub(crate) fn add(&self, block: &BlockMeta, file: &DamagedFile, unreadable: &UnreadableBlock) {
        let mut blocks = self.blocks.lock();
        if blocks.contains_key(&block.id) {
            return;
        }
        if blocks.len() >= BLOCKS_MAX {
            blocks.clear();
        }

        self.metrics.damaged_blocks.inc();
        error!(error = unreadable.message, "block is damaged: {file}");

        let version = if unreadable.missing { FileVersion::Missing } else { FileVersion::Unknown };
        let damaged =
            DamagedBlock { partition: block.partition, file: file.clone(), version, checked_at: None };
        blocks.insert(block.id, damaged);
        self.publish(&blocks);
        self.added.notify_one();
    }

    /// Reports the blocks to `report`, and forgets those that are repaired. It never returns.
    pub(crate) async fn watch(&self, views: &Views, report: ReadinessCheck) {
        self.report.get_or_init(|| report);

        loop {
            self.forget_unlisted(views);
            self.forget_restored(views.store()).await;

            // An added block ends the pause: its version must be known before somebody restores it.
            drop(timeout(RECHECK_EVERY, self.added.notified()).await);
        }
    }

    /// Checks that the oldest and the newest block have their files. That finds an emptied folder or a lifecycle rule
    /// even if no query has read a block.
    pub(crate) async fn spot_check(&self, views: &Views, states: &[PartitionState]) {
        let ids = || {
            let numbered = states.iter().enumerate();
            numbered.flat_map(|(index, state)| state.live().ids().map(move |id| (id, index)))
        };
        // Ids sort by the time of their creation.
        let ends = [ids().min(), ids().max()];

        let blocks: Vec<_> =
            ends.into_iter().flatten().filter_map(|(id, index)| states[index].live().get(id)).collect();
        join_all(blocks.iter().map(|block| self.add_if_missing(views, block))).await;
    }

    async fn add_if_missing(&self, views: &Views, block: &BlockMeta) {
        let path = block.path();
        if FileVersion::read(views.store(), &path).await != FileVersion::Missing {
            return;
        }

        // The block may have been replaced since the View was taken. The keeper reports a ledger that cannot be read.
        let Ok(state) = views.refresh(block.partition).await else { return };
        if state.live().contains(block.id) {
            let message = "its file is missing".to_owned();
            let unreadable = UnreadableBlock { path: path.to_string(), message, missing: true };
            self.add(block, &DamagedFile::block(block, &state), &unreadable);
        }
    }

    fn forget_unlisted(&self, views: &Views) {
        let Ok(view) = views.current() else { return };

        let mut blocks = self.blocks.lock();
        blocks.retain(|id, block| {
            view.partition(block.partition).is_some_and(|state| state.live().contains(*id))
        });
        self.publish(&blocks);
    }

    /// Asks the store about the files that were checked longest ago.
    async fn forget_restored(&self, store: &dyn ObjectStore) {
        let mut unchanged = 0;

        for (id, path) in self.in_order_of_checks() {
            let version = FileVersion::read(store, &path).await;

            let mut blocks = self.blocks.lock();
            let Some(block) = blocks.get_mut(&id) else { continue };
            block.checked_at = Some(Instant::now());

            if version == FileVersion::Unknown || version == block.version {
                unchanged += 1;
            } else if version == FileVersion::Missing || block.version == FileVersion::Unknown {
                block.version = version;
            } else {
                info!(%path, "the file of a damaged block was replaced");
                blocks.remove(&id);
                self.publish(&blocks);
            }

            if unchanged == UNCHANGED_PER_ROUND_MAX {
                return;
            }
        }
    }

    fn in_order_of_checks(&self) -> Vec<(BlockId, Path)> {
        let blocks = self.blocks.lock();
        let mut ordered: Vec<_> = blocks.iter().collect();
        ordered.sort_by_key(|(_, block)| (block.version != FileVersion::Unknown, block.checked_at));
        ordered.into_iter().map(|(id, block)| (*id, Path::from(block.file.path.as_str()))).collect()
    }

    fn publish(&self, blocks: &BTreeMap<BlockId, DamagedBlock>) {
        let Some(report) = self.report.get() else { return };
        let Some((_, newest)) = blocks.last_key_value() else { return report.ready() };

        let DamagedFile { path, advice } = &newest.file;
        report.not_ready(format!(
            "The files of at least {} are damaged or missing. `vivace audit --deep` lists all. Restore them from a \
             backup, or rebuild them while the log has their spans. The newest is {path}: {advice}. If a restored file \
             shows here again, a cache has its old bytes: restart the queriers and query-frontends.",
            counted(blocks.len(), "block")
        ));
    }
}

impl FileVersion {
    async fn read(store: &dyn ObjectStore, path: &Path) -> Self {
        match store.head(path).await {
            Ok(file) => Self::Present(file),
            Err(object_store::Error::NotFound { .. }) => Self::Missing,
            // The store's own health check reports an outage.
            Err(_) => Self::Unknown,
        }
    }
}
