//! Plans a partition again if its View was too old for a job, or names a block that cannot be read.
//! Owns: the number of attempts and the pauses between them, when to bypass the owner, which blocks to leave out.
//! Does not own: planning jobs, dropping the results of the old plan.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tracing::debug;
use vivace_digest::rollups::RollupHours;
use vivace_digest::{Catalog, Cover, DigestFolder, DigestMeta, SectionKind};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{BlockId, TenantId};
use vivace_proto::internal::DigestSection;

use super::damage::Damage;
use super::keeper::Views;
use crate::queriers::UnreadableBlock;
use crate::{DamagedFile, Metrics, QueryError};

/// Attempts to plan a partition again.
const REPLANS_MAX: usize = 5;
/// After this many attempts, the owner is bypassed and the log read: the owner does not agree with the ledger, or it
/// drops stored spans sooner than the View follows, as when it catches up with little memory.
const REPLANS_WITH_OWNER: usize = 2;
/// Pause if a refresh found no new entry: it may become visible soon. It doubles each time.
const REPLAN_PAUSE: Duration = Duration::from_millis(10);

/// The state of a partition that its jobs are planned with.
#[derive(Clone, Debug)]
pub(crate) struct PlannedPartition {
    pub(crate) state: PartitionState,
    /// Read the log, not the owner.
    pub(crate) log_only: bool,
    /// Blocks that cannot be read, so no job includes them.
    pub(crate) damaged: Vec<DamagedFile>,
    digests: Vec<TenantDigests>,
    /// How often the partition was planned again.
    replans: usize,
}

/// The digests of a tenant in a partition.
#[derive(Clone, Debug)]
pub(super) struct TenantDigests {
    tenant: TenantId,
    folder: DigestFolder,
    catalog: Arc<Catalog>,
    /// For each digest of the catalog. A query needs few of them, so they are decoded at their first use.
    rollup_hours: Arc<[OnceLock<Option<RollupHours>>]>,
}

impl TenantDigests {
    pub(super) fn new(tenant: TenantId, folder: DigestFolder, catalog: Arc<Catalog>) -> Self {
        let rollup_hours = catalog.digests.iter().map(|_| OnceLock::new()).collect();
        Self { tenant, folder, catalog, rollup_hours }
    }

    fn sections(&self, kind: SectionKind) -> impl Iterator<Item = (&Arc<DigestMeta>, DigestSection)> {
        self.catalog.digests.iter().filter_map(move |digest| {
            let section = self.folder.section(digest, kind)?;
            Some((digest, section))
        })
    }
}

impl PlannedPartition {
    pub(crate) const fn new(state: PartitionState) -> Self {
        Self { state, log_only: false, damaged: Vec::new(), digests: Vec::new(), replans: 0 }
    }

    pub(super) fn with_digests(self, digests: Vec<TenantDigests>) -> Self {
        Self { digests, ..self }
    }

    /// A partition with the digests of one tenant.
    #[cfg(test)]
    pub(crate) fn with_catalog(self, tenant: TenantId, folder: DigestFolder, catalog: Catalog) -> Self {
        self.with_digests(vec![TenantDigests::new(tenant, folder, Arc::new(catalog))])
    }

    /// Divides blocks of this state among the digests that have a usable section of this kind.
    pub(crate) fn cover(&self, kind: SectionKind, blocks: Vec<Arc<BlockMeta>>) -> Cover {
        self.cover_with_any(kind, &[kind], blocks)
    }

    /// As [`Self::cover`], where any of several formats of the kind will do. Digests of different formats may share
    /// blocks, so covering with one format after the other would count those twice.
    pub(crate) fn cover_with_any(
        &self,
        kind: SectionKind,
        formats: &[SectionKind],
        blocks: Vec<Arc<BlockMeta>>,
    ) -> Cover {
        let mut all = Cover { covered: Vec::new(), rest: blocks };

        for TenantDigests { folder, catalog, .. } in &self.digests {
            let section_of =
                |digest: &DigestMeta| formats.iter().find_map(|format| folder.section(digest, *format));
            let of_tenant = catalog.cover(kind, all.rest, |id| self.is_live(id), section_of);

            all.covered.extend(of_tenant.covered);
            all.rest = of_tenant.rest;
        }

        all
    }

    /// All sections of a kind that the tenant has, whether their blocks are live or not.
    pub(crate) fn sections(
        &self,
        tenant: &TenantId,
        kind: SectionKind,
    ) -> impl Iterator<Item = (&Arc<DigestMeta>, DigestSection)> {
        let of_tenant = self.digests.iter().filter(move |digests| digests.tenant == *tenant);
        of_tenant.flat_map(move |digests| digests.sections(kind))
    }

    /// The spans in each hour of the digest that has the rollups of a block. They include those of its other blocks.
    pub(crate) fn rollup_hours(&self, block: &BlockMeta) -> Option<&RollupHours> {
        let TenantDigests { folder, catalog, rollup_hours, .. } =
            self.digests.iter().find(|digests| digests.tenant == block.tenant)?;

        let counts_block =
            |digest: &Arc<DigestMeta>| digest.blocks.contains(&block.id) && digest.has(SectionKind::Rollups);
        let position = catalog.digests.iter().position(counts_block)?;

        let decode = || RollupHours::of(&folder.section(&catalog.digests[position], SectionKind::Rollups)?);
        rollup_hours[position].get_or_init(decode).as_ref()
    }

    /// Whether the block is live, and jobs may include it.
    pub(crate) fn is_live(&self, id: BlockId) -> bool {
        let live = self.state.live();
        if self.damaged.is_empty() {
            return live.contains(id);
        }

        live.get(id).is_some_and(|block| self.reads(&block))
    }

    /// Whether jobs may include the block.
    pub(crate) fn reads(&self, block: &BlockMeta) -> bool {
        // Usually nothing is damaged, and the path need not be built.
        if self.damaged.is_empty() {
            return true;
        }

        let path = block.path();
        self.damaged.iter().all(|damaged| damaged.path != path.as_ref())
    }

    /// Plans with the newest state, after a querier rejected this one as too old.
    pub(crate) async fn replan(
        self,
        views: &Views,
        metrics: &Metrics,
        message: String,
    ) -> Result<Self, QueryError> {
        let Self { state, damaged, digests, replans, .. } = self;
        let partition = state.partition();
        debug!(%partition, sequence = state.sequence(), message, "the View is too old");

        if replans == REPLANS_MAX {
            return Err(QueryError::Stale { partition, rounds: replans + 1, message });
        }
        metrics.stale_views.inc();

        let fresh = views.refresh(partition).await?;
        if fresh.sequence() == state.sequence() {
            tokio::time::sleep(REPLAN_PAUSE * (1 << replans)).await;
        }

        let log_only = replans >= REPLANS_WITH_OWNER;
        Ok(Self { state: fresh, log_only, damaged, digests, replans: replans + 1 })
    }

    /// Excludes a block that a querier could not read. If its file is missing, the View is refreshed first: most likely
    /// the block was replaced.
    pub(crate) async fn without_block(
        mut self,
        views: &Views,
        metrics: &Metrics,
        damage: &Damage,
        block: UnreadableBlock,
    ) -> Result<Self, QueryError> {
        if !block.missing {
            damage.exclude(&block, &self.state, &mut self.damaged)?;
            return Ok(self);
        }

        let fresh = views.refresh(self.state.partition()).await?;
        if fresh.live().get_by_path(&block.path).is_none() {
            return self.replan(views, metrics, block.message).await;
        }

        damage.exclude(&block, &fresh, &mut self.damaged)?;
        Ok(Self { state: fresh, ..self })
    }
}
