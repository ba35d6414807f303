//! Reads what a search is planned with: the View, the catalogs of rollups, and those of digests.
//! Owns: which of them a search needs. Each partition has a catalog of digests, so a counted search mostly reads none.

use std::sync::Arc;

use futures::future::{join, join_all};
use vivace_api::Freshness;
use vivace_ledger::View;
use vivace_model::{TenantId, UnixNanos};
use vivace_traceql_syntax::ast::Reach;

use crate::plan::scope::Portion;
use crate::plan::{Estimator, Plan, Remainder, RollupPlanner, RunQuery, SearchQuery};
use crate::plan_report::Reason;
use crate::view::{PlannedPartition, TenantRollups};
use crate::{Engine, QueryError, Warnings};

/// A View, and the rollups that go with it.
struct Basis {
    view: View,
    counts: Vec<TenantRollups>,
    freshness: Freshness,
    warnings: Warnings,
}

/// All that is known before the first job of a search.
pub(super) struct Preparation<'a> {
    pub(super) partitions: Vec<PlannedPartition>,
    /// Each with its jobs of rollups.
    pub(super) groups: Vec<(ShardGroup<'a>, Plan)>,
    pub(super) freshness: Freshness,
    pub(super) warnings: Warnings,
}

/// All partitions of a tenant. If the search joins traces, of all its tenants: a trace may be in several.
pub(super) struct ShardGroup<'a> {
    /// Steps that follow a time zone have groups for each of their runs.
    pub(super) run: Arc<RunQuery>,
    pub(super) tenants: &'a [TenantId],
    /// What rollups leave to the partitions, or why none answer.
    pub(super) counts: Result<Remainder, Reason>,
}

impl Engine {
    /// Prepares a search. If it begins again, it keeps its `earlier` partitions, and what it has learned about them.
    pub(super) async fn prepare<'a>(
        &self,
        query: &'a SearchQuery,
        earlier: Option<Vec<PlannedPartition>>,
    ) -> Result<Preparation<'a>, QueryError> {
        let Basis { view, counts, freshness, mut warnings } =
            self.search_basis(query, earlier.is_some()).await?;

        let mut partitions = match earlier {
            Some(partitions) => partitions,
            None => self.usable_partitions(query, &view, &mut warnings)?,
        };
        for partition in &mut partitions {
            if let Some(state) = view.partition(partition.state.partition()) {
                *partition = partition.clone().with_state(state.clone(), &self.views);
            }
            partition.count_catalogs = counts.iter().map(|counts| Arc::clone(&counts.catalog)).collect();
        }

        let groups = self.shard_groups(query, &partitions, &counts);

        let is_sample = matches!(query.portion, Portion::RowGroupPer(_) | Portion::Traces(_));
        if !is_sample && groups.iter().any(|(group, _)| group.counts.is_err()) {
            partitions = self.with_catalogs(query, partitions).await;
        }
        Ok(Preparation { partitions, groups, freshness, warnings })
    }

    /// The partitions of a search, with their digests. `warnings` gets those whose ledger cannot be used.
    pub(crate) async fn planned_partitions(
        &self,
        query: &SearchQuery,
        warnings: &mut Warnings,
    ) -> Result<Vec<PlannedPartition>, QueryError> {
        let partitions = self.usable_partitions(query, &self.views.current()?, warnings)?;
        Ok(self.with_catalogs(query, partitions).await)
    }

    /// The same without digests, for estimates.
    pub(crate) async fn estimated_partitions(
        &self,
        query: &SearchQuery,
    ) -> Result<Vec<PlannedPartition>, QueryError> {
        // The search itself has the same warnings.
        let mut partitions =
            self.usable_partitions(query, &self.views.current()?, &mut Warnings::default())?;

        let catalogs = self.catalogs_for_estimates(query, &partitions).await;
        for partition in &mut partitions {
            partition.count_catalogs.clone_from(&catalogs);
        }
        Ok(partitions)
    }

    /// Gives partitions the catalogs that their scans need.
    pub(super) async fn with_catalogs(
        &self,
        query: &SearchQuery,
        partitions: Vec<PlannedPartition>,
    ) -> Vec<PlannedPartition> {
        let tenants = query.caller.tenants();
        let lookback = Some(self.now().since(UnixNanos(query.search.start)));
        let reads = partitions
            .iter()
            .map(|partition| self.catalogs.with_digests(partition.clone(), tenants, lookback));

        let (mut with_digests, catalogs) =
            join(join_all(reads), self.catalogs_for_estimates(query, &partitions)).await;
        for partition in &mut with_digests {
            partition.count_catalogs.extend_from_slice(&catalogs);
        }
        with_digests
    }

    /// Whether the rollups of all its tenants have the attributes of a search, and suit its step.
    pub(crate) async fn suits_counts(&self, query: &SearchQuery) -> bool {
        if query.suits.counts.is_err() || query.counted_with(&[]).is_ok() {
            return query.suits.counts.is_ok();
        }

        let reads = query.caller.tenants().iter().map(|tenant| self.counts.catalog(&self.views, tenant));
        join_all(reads).await.iter().all(|catalog| query.counted_with(catalog.attributes()).is_ok())
    }

    /// A search that begins again reads the catalogs again: their files may have been merged.
    async fn search_basis(&self, query: &SearchQuery, is_retry: bool) -> Result<Basis, QueryError> {
        let mut basis = Basis {
            view: self.views.current()?,
            counts: Vec::new(),
            freshness: Freshness::default(),
            warnings: Warnings::default(),
        };
        if !self.config.digests_enabled || !query.tries_counts() {
            return Ok(basis);
        }

        let tenants = query.caller.tenants();
        if is_retry {
            self.counts.refresh(&self.views, tenants).await;
        }
        (basis.view, basis.counts) = self.counts.read(&self.views, tenants).await?;

        if self.suits_counts(query).await {
            basis.freshness.as_of = self.as_of(&query.caller, &basis.counts, UnixNanos(query.search.start));
            for counts in &mut basis.counts {
                counts.as_of = basis.freshness.as_of;
            }
        }
        Ok(basis)
    }

    fn usable_partitions(
        &self,
        query: &SearchQuery,
        view: &View,
        warnings: &mut Warnings,
    ) -> Result<Vec<PlannedPartition>, QueryError> {
        // The plan that a caller with a mask sees must follow from its request alone.
        if query.caller.is_dry_run() && query.caller.is_masked() {
            return Ok(Vec::new());
        }

        let mut partitions = Vec::new();
        let skipped = &query.caller.skipped_partitions;
        for state in view.partitions().iter().filter(|state| !skipped.contains(&state.partition())) {
            match self.views.refused(state.partition()) {
                None => partitions.push(PlannedPartition::new(state.clone(), &self.views)),
                Some(error) => {
                    warnings.damaged.insert(self.damage.exclude_partition(state.partition(), error)?);
                }
            }
        }
        Ok(partitions)
    }

    fn shard_groups<'a>(
        &self,
        query: &'a SearchQuery,
        partitions: &[PlannedPartition],
        counts: &[TenantRollups],
    ) -> Vec<(ShardGroup<'a>, Plan)> {
        if partitions.is_empty() {
            return Vec::new();
        }

        // The spans of one process are in one tenant.
        let is_by_process = query.suits.counts.as_ref().is_ok_and(|counted| counted.reach() < Reach::Trace);
        let tenants_per_group = if query.full_traces && !is_by_process { usize::MAX } else { 1 };

        let mut groups = Vec::new();
        for run in query.runs().into_iter().map(Arc::new) {
            for tenants in query.caller.tenants.chunks(tenants_per_group) {
                let planner = RollupPlanner { query: &run.query, tenants, partitions, config: &self.config };
                let (plan, counts) = match planner.plan(counts) {
                    Ok((plan, remainder)) => (plan, Ok(remainder)),
                    Err(reason) => (Plan::default(), Err(reason)),
                };
                groups.push((ShardGroup { run: Arc::clone(&run), tenants, counts }, plan));
            }
        }
        groups
    }

    async fn catalogs_for_estimates(
        &self,
        query: &SearchQuery,
        partitions: &[PlannedPartition],
    ) -> Vec<Arc<vivace_rollups::RollupCatalog>> {
        // A search for the newest traces is never refused for its spans.
        let needs_estimates = !query.is_for_newest() || query.caller.is_dry_run();
        if !self.config.digests_enabled || !needs_estimates {
            return Vec::new();
        }

        let mut reads = Vec::new();
        for tenant in query.caller.tenants() {
            if partitions.iter().any(|partition| Estimator { query, partition }.needs_counts(tenant)) {
                reads.push(self.counts.catalog(&self.views, tenant));
            }
        }
        join_all(reads).await
    }
}
