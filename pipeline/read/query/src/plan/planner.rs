//! What planning starts from: a search, and the state of one partition.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::SectionKind;
use vivace_ledger::BlockMeta;
use vivace_model::reach::ReachRule;
use vivace_model::scan::TimeRange;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{DurationBounds, Search, SeriesKind};
use vivace_rollups::Times;
use vivace_traceql_evaluation::joins::PARENT_REACH;
use vivace_traceql_evaluation::{RollupNeeds, TraceOrder};
use vivace_traceql_results::LocalDays;
use vivace_traceql_syntax::ast::{Attribute, Body, Query};

use super::scope::{Portion, Window, ranges_of};
use crate::plan_report::{Reason, Rejection};
use crate::view::{PlannedPartition, TenantRollups};
use crate::{Caller, Config};

/// A search of one or more tenants.
#[derive(Clone, Debug)]
pub(crate) struct SearchQuery {
    pub(crate) caller: Caller,
    /// Each job fills in its tenant.
    pub(crate) search: Search,
    /// The tree of its query. Only queriers have to parse the text in `search`.
    pub(crate) tree: Arc<Query>,
    pub(crate) blocks: Window,
    /// Its filter selects no span that ends earlier, so blocks that do are not read.
    pub(crate) ends_since: UnixNanos,
    pub(crate) portion: Portion,
    /// The steps of its series, if they follow a time zone. `search` then has steps of their usual length.
    pub(crate) days: Option<LocalDays>,
    /// Whether its jobs have to assemble full traces.
    pub(crate) full_traces: bool,
    /// Whether it is for a table of spans that needs their traces at most for roles, which only close joins decide.
    pub(crate) lists_by_roles: bool,
    /// Whether queriers may skip row groups by its filter.
    pub(crate) may_skip: bool,
    pub(crate) suits: Suitability,
}

/// Which access paths suit a query, whatever is stored.
#[derive(Clone, Debug)]
pub(crate) struct Suitability {
    /// Its step and the configured attributes may still rule them out: see [`SearchQuery::counted_with`].
    pub(crate) counts: Result<Counted, Reason>,
    /// The name that plans and metrics give to counts: `calls` for the map, errors and the slowest, else `rollups`.
    pub(crate) counts_path: AccessPath,
    pub(crate) names: Result<(), Reason>,
    /// The index that can test its condition.
    pub(crate) index: Result<SectionKind, Reason>,
}

/// What rollups have for a query.
#[derive(Clone, Debug)]
pub(crate) enum Counted {
    /// Series or values, from the tables that have these attributes.
    Tables(RollupNeeds),
    /// The origins of failures.
    Errors,
    /// Bounds of the durations of traces.
    Durations {
        /// Whether they are bounds of the matching traces alone.
        knows_filter: bool,
    },
}

/// What the jobs of rollups leave to the partitions.
#[derive(Clone, Debug)]
pub(crate) struct Remainder {
    pub(crate) counts: TenantRollups,
    /// The time whose counts are read. For the slowest traces, it is wider than the range.
    pub(super) time: TimeRange,
    /// The times of which no counts are used, ascending.
    pub(super) gaps: Vec<TimeRange>,
    /// For the slowest traces: those of each day.
    pub(super) bounds: Vec<DurationBounds>,
    /// Why there are gaps.
    pub(super) reasons: BTreeSet<Reason>,
    pub(super) unanswered_days: usize,
    /// The days whose results are used.
    pub(super) counted_days: usize,
}

/// Plans the jobs of one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Planner<'a> {
    pub(crate) query: &'a SearchQuery,
    /// The number of the partition within the search.
    pub(crate) shard: usize,
    /// Several only if the search needs full traces.
    pub(crate) tenants: &'a [TenantId],
    pub(crate) partition: &'a PlannedPartition,
    /// What rollups leave to it, or why none answer.
    pub(crate) counts: Result<&'a Remainder, &'a Reason>,
    pub(crate) config: &'a Config,
    pub(crate) rule: &'a ReachRule,
}

impl SearchQuery {
    /// Whether its function is `compare()`.
    pub(crate) fn is_comparison(&self) -> bool {
        matches!(&self.tree.body, Body::Metrics(series) if series.is_comparison())
    }

    /// The attribute whose values it lists.
    pub(crate) fn listed_attribute(&self) -> Option<Attribute> {
        let Some(Kind::TagValues(kind)) = &self.search.kind else { return None };
        Attribute::parse(&kind.tag).ok()
    }

    pub(super) const fn range(&self) -> TimeRange {
        UnixNanos(self.search.start)..UnixNanos(self.search.end)
    }

    /// Whether its scans join spans as counts do.
    pub(crate) const fn limits_joins(&self) -> bool {
        matches!(self.search.kind, Some(Kind::Series(SeriesKind { limits_joins: true, .. })))
    }

    /// Whether it asks for counts before it scans. Samples do not.
    pub(crate) const fn tries_counts(&self) -> bool {
        self.suits.counts.is_ok()
            && matches!(self.portion, Portion::All | Portion::Attempt { tier: None, .. })
    }

    /// The paths that do not suit it, although they serve its kind. Rollups are taken to have no configured attributes.
    pub(crate) fn rejections(&self) -> BTreeSet<Rejection> {
        let reasons = [
            (self.suits.counts_path, self.counted_with(&[]).err()),
            (AccessPath::Names, self.suits.names.clone().err()),
            (AccessPath::ValueIndex, self.suits.index.clone().err()),
        ];
        reasons.into_iter().filter_map(|(path, reason)| Rejection::new(path, reason?)).collect()
    }

    pub(crate) const fn is_for_newest(&self) -> bool {
        matches!(self.trace_order(), Some(TraceOrder::Newest))
    }

    pub(crate) const fn is_for_slowest(&self) -> bool {
        matches!(self.trace_order(), Some(TraceOrder::Slowest))
    }

    /// Whether it is a metrics query that reads a sample of some or all of its spans.
    pub(crate) const fn is_sampled(&self) -> bool {
        self.search.sample_rate().is_some() || matches!(self.portion, Portion::Attempt { tier: Some(_), .. })
    }

    /// The order of a search for traces.
    pub(crate) const fn trace_order(&self) -> Option<TraceOrder> {
        match self.search.kind {
            Some(Kind::Traces(_)) => Some(TraceOrder::Newest),
            Some(Kind::SlowestTraces(_)) => Some(TraceOrder::Slowest),
            _ => None,
        }
    }

    /// The same search for a part of a sample, which is chosen without regard to the query.
    pub(crate) fn for_sample(self, portion: Portion) -> Self {
        Self { portion, full_traces: false, ..self }
    }
}

impl Suitability {
    /// Whether no path suits the query, so that it scans.
    pub(crate) const fn is_none(&self) -> bool {
        self.counts.is_err() && self.names.is_err() && self.index.is_err()
    }

    /// Whether the query is that of error groups, and counted errors may answer it.
    pub(crate) const fn counts_errors(&self) -> bool {
        matches!(self.counts, Ok(Counted::Errors))
    }

    /// Whether an index is asked first, because it can test a filter that the bounds of durations do not know.
    pub(super) const fn bounds_after_lookup(&self) -> bool {
        self.index.is_ok() && matches!(self.counts, Ok(Counted::Durations { knows_filter: false }))
    }
}

impl Remainder {
    /// Whether the jobs of all days have answered.
    pub(crate) const fn is_complete(&self) -> bool {
        self.unanswered_days == 0
    }

    /// Why the rollups of no day are used, if that is so.
    pub(crate) fn failure(&self) -> Option<Reason> {
        self.reasons.last().filter(|_| self.counted_days == 0).cloned()
    }

    pub(super) fn add_gaps(&mut self, gaps: &Times, reason: Reason) {
        if !gaps.is_empty() {
            self.gaps = ranges_of(&gaps.union(&self.gaps.iter().cloned().collect()));
            self.reasons.insert(reason);
        }
    }
}

impl Planner<'_> {
    /// The blocks of a window that can be read, newest first.
    pub(super) fn blocks(&self, window: &Window) -> Vec<Arc<BlockMeta>> {
        self.blocks_ending_since(window, self.query.ends_since)
    }

    /// The blocks of a window that are not among `near`.
    pub(super) fn other_blocks(&self, window: &Window, near: &[Arc<BlockMeta>]) -> Vec<Arc<BlockMeta>> {
        let near: HashSet<_> = near.iter().map(|block| block.id).collect();
        let blocks = self.blocks_ending_since(window, self.query.ends_since.before(PARENT_REACH));
        blocks.into_iter().filter(|block| !near.contains(&block.id)).collect()
    }

    fn blocks_ending_since(&self, window: &Window, since: UnixNanos) -> Vec<Arc<BlockMeta>> {
        let mut blocks: Vec<_> =
            self.tenants.iter().flat_map(|tenant| self.blocks_of(tenant, window)).collect();
        blocks.retain(|block| self.partition.reads(block) && block.end_max >= since);
        blocks.sort_by_key(|block| Reverse(block.end_max));
        blocks
    }

    /// Why a block has no digest.
    pub(super) const fn without_digest(&self) -> Reason {
        if self.config.digests_enabled { Reason::NoDigest } else { Reason::Disabled }
    }

    fn blocks_of(&self, tenant: &TenantId, window: &Window) -> Vec<Arc<BlockMeta>> {
        let state = &self.partition.state;
        match window {
            Window::Any => state.blocks(tenant, None).collect(),
            Window::Of(range) => state.blocks(tenant, Some(range.clone())).collect(),
            Window::Since(start) => {
                let since: Vec<_> = state.blocks(tenant, Some(*start..UnixNanos(u64::MAX))).collect();
                if since.is_empty() {
                    state.blocks(tenant, None).take(self.config.job_blocks_max).collect()
                } else {
                    since
                }
            }
        }
    }
}
