//! What planning starts from: a search, and the state of one partition.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::SectionKind;
use vivace_digest::calls::Page;
use vivace_digest::rollups::NeededPages;
use vivace_ledger::BlockMeta;
use vivace_model::reach::ReachRule;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{OriginFilter, Search};
use vivace_traceql::{LocalDays, TraceOrder};

use super::reason::{Reason, Rejection};
use super::scope::{Portion, Window};
use crate::view::PlannedPartition;
use crate::{Caller, Config};

/// A search of one or more tenants.
#[derive(Clone, Debug)]
pub(crate) struct SearchQuery {
    pub(crate) caller: Caller,
    /// Each job fills in its tenant.
    pub(crate) search: Search,
    pub(crate) blocks: Window,
    pub(crate) portion: Portion,
    /// The steps of its series, if they follow a time zone. `search` then has steps of their usual length.
    pub(crate) days: Option<LocalDays>,
    /// Whether its jobs have to assemble full traces.
    pub(crate) full_traces: bool,
    /// Whether queriers may skip row groups by its filter.
    pub(crate) may_skip: bool,
    /// How many of its pipelines each go through the rollups or calls that it reads.
    pub(crate) counted_pipelines: usize,
    pub(crate) suits: Suitability,
}

/// Which access paths suit a query, whatever is stored.
#[derive(Clone, Debug)]
pub(crate) struct Suitability {
    pub(crate) calls: Result<Counted, Reason>,
    /// The formats of rollups that have all its attributes, and suit its step.
    pub(crate) rollups: Result<Vec<RollupFormat>, Reason>,
    pub(crate) names: Result<(), Reason>,
    /// The index that can test its condition.
    pub(crate) index: Result<SectionKind, Reason>,
}

/// A format of rollups that can answer a query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollupFormat {
    pub(crate) kind: SectionKind,
    /// The shortest period that it has for the query; nanoseconds.
    pub(crate) period: u64,
    pub(crate) pages: NeededPages,
}

/// What the hourly count of full traces has for a query.
#[derive(Clone, Debug)]
pub(crate) enum Counted {
    /// Calls, in the page that has all its attributes.
    Calls(Page),
    Errors(OriginFilter),
    /// Bounds of the durations of traces.
    Durations {
        /// Whether they are bounds of the matching traces alone.
        knows_filter: bool,
    },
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
    pub(crate) config: &'a Config,
    pub(crate) rule: &'a ReachRule,
    /// False once older queriers have refused a subjob or a named trace.
    pub(crate) may_split: bool,
}

impl SearchQuery {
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
        self.calls.is_err() && self.rollups.is_err() && self.names.is_err() && self.index.is_err()
    }

    /// Whether the query is that of error groups, and counted errors may answer it.
    pub(crate) const fn counts_errors(&self) -> bool {
        matches!(self.calls, Ok(Counted::Errors(_)))
    }

    /// Whether an index is asked first, because it can test a filter that the bounds of durations do not know.
    pub(super) const fn bounds_after_lookup(&self) -> bool {
        self.index.is_ok() && matches!(self.calls, Ok(Counted::Durations { knows_filter: false }))
    }

    /// The paths that do not suit the query, although they serve its kind.
    pub(crate) fn rejections(&self) -> BTreeSet<Rejection> {
        let reasons = [
            (AccessPath::Calls, self.calls.as_ref().err()),
            (AccessPath::Rollups, self.rollups.as_ref().err()),
            (AccessPath::Names, self.names.as_ref().err()),
            (AccessPath::ValueIndex, self.index.as_ref().err()),
        ];
        reasons.into_iter().filter_map(|(path, reason)| Rejection::new(path, reason?.clone())).collect()
    }
}

impl Planner<'_> {
    /// The blocks of a window that can be read, newest first.
    pub(super) fn blocks(&self, window: &Window) -> Vec<Arc<BlockMeta>> {
        let mut blocks: Vec<_> =
            self.tenants.iter().flat_map(|tenant| self.blocks_of(tenant, window)).collect();
        blocks.retain(|block| self.partition.reads(block));
        blocks.sort_by_key(|block| Reverse(block.end_max));
        blocks
    }

    /// The blocks of a window that are not among `near`.
    pub(super) fn other_blocks(&self, window: &Window, near: &[Arc<BlockMeta>]) -> Vec<Arc<BlockMeta>> {
        let near: HashSet<_> = near.iter().map(|block| block.id).collect();
        self.blocks(window).into_iter().filter(|block| !near.contains(&block.id)).collect()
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
