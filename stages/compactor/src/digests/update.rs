//! Updates the digests of one tenant: `read the catalog -> retire stale digests -> delete -> build or join -> save`.
//! Owns: the order of these steps, and what a failure is blamed on.
//! Guarantee: a new file is kept only if its blocks are live after its upload. So a later redaction finds the file.

use std::collections::HashSet;
use std::sync::Arc;

use futures::FutureExt;
use tracing::{debug, warn};
use vivace_block::BlockError;
use vivace_digest::{DigestCatalog, DigestError, DigestFolder, DigestId, DigestMeta};
use vivace_ledger::PartitionState;
use vivace_model::{BlockId, UnixNanos, causes};
use vivace_runtime::caught;

use super::plan::{Candidate, DigestJob, plan};
use super::{check, job};
use crate::shared::Shared;

/// Jobs of one tenant before the next has its turn.
const JOBS_MAX: usize = 8;

/// What an update leaves for the next one of the tenant.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Blocks whose job has failed. They are left out until the next check.
    failed_blocks: HashSet<BlockId>,
    /// Digests that were retired before this time are deleted. That alone is not worth saving the catalog.
    deleted_before: UnixNanos,
    /// When the next retired digest may be deleted.
    pub(super) next_deletion: Option<UnixNanos>,
    /// Jobs that are known to be left.
    pub(super) backlog: usize,
}

/// One update.
#[derive(Debug)]
pub(super) struct Update<'a> {
    shared: &'a Shared,
    state: &'a PartitionState,
    folder: DigestFolder,
    progress: &'a mut Progress,
    catalog: DigestCatalog,
    is_saved: bool,
}

impl<'a> Update<'a> {
    /// Reads the catalog. A damaged one counts as empty.
    pub(super) async fn begin(
        shared: &'a Shared,
        state: &'a PartitionState,
        folder: DigestFolder,
        progress: &'a mut Progress,
    ) -> Result<Self, DigestError> {
        let (catalog, is_saved) = match folder.catalog().await {
            Err(error @ DigestError::Damaged { .. }) => {
                shared.metrics().digest_failed(&error);
                warn!(error = causes(&error), "a catalog cannot be read, its digests are made again");
                (DigestCatalog::default(), false)
            }
            read => (read?, true),
        };
        Ok(Self { shared, state, folder, progress, catalog, is_saved })
    }

    /// Deletes orphans, and retires missing and damaged digests.
    pub(super) async fn check(&mut self) -> Result<(), DigestError> {
        self.progress.failed_blocks.clear();
        self.progress.deleted_before = UnixNanos(0);
        for error in check::check(self.shared, &self.folder, &self.catalog).await? {
            self.handle(error, &[])?;
        }
        self.save().await
    }

    /// Runs some of the jobs that are due.
    pub(super) async fn run(mut self, candidates: Vec<Candidate>) -> Result<(), DigestError> {
        let stale: Vec<_> =
            self.catalog.digests.iter().filter(|digest| self.is_stale(digest)).cloned().collect();
        self.replace(&stale.iter().map(|digest| digest.id).collect::<Vec<_>>(), None);
        // Each step is tried even if another fails.
        let deleted = self.delete_retired().await;
        let made = match self.shared.config.digests_enabled {
            true => self.make(candidates, &stale).await,
            false => Ok(()),
        };
        let oldest = self.catalog.retired.iter().map(|retired| retired.since).min();
        self.progress.next_deletion = oldest.map(|since| since.after(self.shared.config.grace));
        if let Err(error) = self.save().await {
            // No catalog says when they were retired, so they cannot wait.
            for digest in &stale {
                self.folder.delete(digest.id).await?;
            }
            return Err(error);
        }
        deleted.and(made)
    }

    fn is_stale(&self, digest: &DigestMeta) -> bool {
        let are_live = digest.blocks.iter().all(|id| self.state.live().contains(*id));
        !are_live || digest.is_obsolete()
    }

    async fn delete_retired(&mut self) -> Result<(), DigestError> {
        let Shared { dependencies, config, .. } = self.shared;
        let now = dependencies.clock.now();
        let before = if dependencies.room.is_tight() { now } else { now.before(config.grace) };
        for retired in &self.catalog.retired {
            if (self.progress.deleted_before..before).contains(&retired.since) {
                self.folder.delete(retired.id).await?;
                self.shared.metrics().digests_deleted.inc();
            }
        }
        self.progress.deleted_before = before;
        let deleted = self.catalog.retired.extract_if(.., |retired| retired.since < before).count();
        // Saving an empty catalog deletes it.
        self.is_saved &= deleted == 0 || self.catalog != DigestCatalog::default();
        Ok(())
    }

    async fn make(
        &mut self,
        mut candidates: Vec<Candidate>,
        stale: &[Arc<DigestMeta>],
    ) -> Result<(), DigestError> {
        for _ in 0..JOBS_MAX {
            candidates.retain(|candidate| !self.progress.failed_blocks.contains(&candidate.block.id));
            let mut jobs = plan(&candidates, &self.catalog);
            jobs.retain(|job| job.output_bytes() <= self.shared.dependencies.room.left());
            self.progress.backlog = jobs.len();

            let Some(job) = jobs.first() else { break };
            if !self.run_job(job, stale).await? {
                self.progress.backlog = 0;
                break;
            }
            self.save().await?;
        }
        Ok(())
    }

    /// Returns false if the disk has no room, or the state of the ledger is outdated.
    async fn run_job(&mut self, job: &DigestJob, stale: &[Arc<DigestMeta>]) -> Result<bool, DigestError> {
        if !self.shared.dependencies.room.take(job.output_bytes()) {
            return Ok(false);
        }

        let (inputs, blocks): (Vec<_>, Vec<_>) = match job {
            DigestJob::Build(blocks) | DigestJob::Index(blocks) => {
                (Vec::new(), blocks.iter().map(|block| block.id).collect())
            }
            DigestJob::Join(digests) => {
                let ids = digests.iter().map(|digest| digest.id).collect();
                (ids, digests.iter().flat_map(|digest| &digest.blocks).copied().collect())
            }
        };

        let made = caught(job::run(self.shared, &self.folder, job, stale).boxed()).await;
        match made.unwrap_or_else(|panicked| Err(DigestError::build(panicked))) {
            Ok(digest) if self.confirm(&digest).await? => self.replace(&inputs, Some(digest)),
            Ok(_) => return Ok(false),
            Err(error) => self.handle(error, &blocks)?,
        }
        Ok(true)
    }

    /// Whether no block of a new digest was replaced meanwhile. Unless that is certain, its file is deleted.
    async fn confirm(&self, digest: &DigestMeta) -> Result<bool, DigestError> {
        let partition = self.state.partition();
        let newest = self.shared.chain(partition).refresh(self.state).await.map_err(DigestError::build);
        let is_current = newest.map(|newest| digest.blocks.iter().all(|id| newest.live().contains(*id)));
        if matches!(is_current, Ok(true)) {
            self.shared.metrics().digests.inc();
            self.shared.metrics().digest_bytes.inc_by(digest.bytes);
            debug!(%partition, digest = %digest.id, blocks = digest.blocks.len(), bytes = digest.bytes, "digest made");
        } else {
            self.folder.delete(digest.id).await?;
        }
        is_current
    }

    /// Leaves out what has caused the failure of a job for `blocks`. A failure of the store is returned.
    fn handle(&mut self, error: DigestError, blocks: &[BlockId]) -> Result<(), DigestError> {
        let path = match &error {
            DigestError::Store { .. } | DigestError::Block(BlockError::Read { .. }) => return Err(error),
            DigestError::Missing { path }
            | DigestError::Damaged { path, .. }
            | DigestError::Block(
                BlockError::Missing { path }
                | BlockError::Corrupt { path, .. }
                | BlockError::TooNew { path, .. },
            ) => Some(path),
            _ => None,
        };
        self.shared.metrics().digest_failed(&error);
        if let Some(broken) = self.catalog.digests.iter().find(|it| Some(&self.folder.path(it.id)) == path) {
            warn!(error = causes(&error), "a digest cannot be read, it is made again");
            self.replace(&[broken.id], None);
            return Ok(());
        }
        warn!(partition = %self.state.partition(), error = causes(&error), "failed to make a digest, queries read its blocks instead");
        match path.and_then(|path| self.state.live().get_by_path(path.as_ref())) {
            Some(block) => self.progress.failed_blocks.extend([block.id]),
            None => self.progress.failed_blocks.extend(blocks),
        }
        Ok(())
    }

    fn replace(&mut self, old: &[DigestId], new: Option<DigestMeta>) {
        self.is_saved &= old.is_empty() && new.is_none();
        self.catalog.replace(old, new, self.shared.dependencies.clock.now());
    }

    async fn save(&mut self) -> Result<(), DigestError> {
        if !self.is_saved {
            self.folder.save(&self.catalog).await?;
            self.is_saved = true;
        }
        Ok(())
    }
}
