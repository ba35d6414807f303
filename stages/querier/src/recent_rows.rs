//! The recent data of a search job, and how many of its rows are in memory at once:
//!
//! | the search needs | rows in memory | function |
//! | --- | --- | --- |
//! | each span once: metrics, tags | one batch, which is searched as it arrives | `search_arriving` |
//! | spans again, for summaries | all, which are searched with the blocks | `search_kept` |
//! | full traces | all, or else all `compressed`, and one share of the traces after the other | `search_full_traces` |
//!
//! `query` asks for the rows and decodes them; `sinks` has what is done with each batch.
//! Does not own: where the rows come from (`recent`), searching them (`search`).

mod compressed;
mod query;
mod sinks;

use std::sync::Arc;
use std::time::Duration;

use vivace_memory::{Governor, Part, Permit};
use vivace_model::scan::TraceShare;
use vivace_model::{Offset, TenantId};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{self, RecentSharding, ScanBlock, SearchJobMetrics};
use vivace_traceql_evaluation::{PlanKind, ScanPlan};

use self::compressed::{KeepShare, ShareRows, halves};
use self::query::RowsQuery;
use self::sinks::{KeepRows, KeptRows, RowSink, SearchRows};
use crate::JobError;
use crate::recent::{RecentAnswer, RecentCaveats, RecentSources, RecentStart};
use crate::search::{Block, Search, SearchState};

/// Memory for messages of a source: one that is in flight and one that is searched, of 2 MiB each. Columns that are
/// kept count separately.
const MESSAGES_BYTES: usize = 4 << 20;
/// How long a job waits for that memory.
const MESSAGES_WAIT_MAX: Duration = Duration::from_secs(10);
/// A search that can divide its traces into shares takes one N-th of the memory for recent data. Each partition has a
/// job, and other searches need memory at the same time.
const SHARE_ONE_IN: usize = 8;
/// Its compressed rows take up to this fraction besides. Only two jobs read a backlog at the same time.
const COMPRESSED_ONE_IN: usize = 4;

/// The recent data that a job needs.
pub(crate) struct RowsRequest {
    pub(crate) search: internal::Search,
    /// The tenants to search; never empty.
    pub(crate) tenants: Vec<TenantId>,
    pub(crate) start: RecentStart,
}

type Results = (Found, SearchJobMetrics);

/// Reads the recent data of one job.
struct RecentRows<'a> {
    search: &'a Search<'a>,
    sources: &'a RecentSources,
    request: RowsRequest,
    /// Memory for messages of the source. Released after the last read, because searching blocks may take long.
    messages: Permit,
    progress: Progress,
}

/// What was read so far.
struct Progress {
    /// Complete for all records below this offset.
    through: Offset,
    caveats: RecentCaveats,
    sharding: Option<RecentSharding>,
    bytes_read: u64,
    /// Spans that were skipped before the evaluation, which counts the others.
    spans_skipped: u64,
}

impl Progress {
    const NONE: Self = Self {
        through: Offset(u64::MAX),
        caveats: RecentCaveats { lacks_log_end: false, lacks_bucket: false, is_other_topic: false },
        sharding: None,
        bytes_read: 0,
        spans_skipped: 0,
    };

    fn add_to(&self, metrics: &mut SearchJobMetrics) {
        metrics.lacks_log_end |= self.caveats.lacks_log_end;
        metrics.lacks_bucket |= self.caveats.lacks_bucket;
        metrics.is_other_topic |= self.caveats.is_other_topic;
        metrics.recent_sharding = RecentSharding::of_both(metrics.recent_sharding, self.sharding);
        metrics.bytes_read += self.bytes_read;
        metrics.spans_inspected += self.spans_skipped;
    }
}

/// Searches recent data and blocks. Also returns the offset below which the results are complete.
pub(crate) async fn search(
    search: &Search<'_>,
    sources: &RecentSources,
    memory: &Arc<Governor>,
    request: RowsRequest,
    blocks: Vec<ScanBlock>,
) -> Result<(Results, Offset), JobError> {
    let messages = memory.reserve_waiting(Part::Tail, MESSAGES_BYTES, MESSAGES_WAIT_MAX).await?;
    let mut rows = RecentRows { search, sources, request, messages, progress: Progress::NONE };

    let bytes_max = search.config.search_recent_bytes_max.as_usize();
    let (found, mut metrics) = if search.plan.needs_full_trace() {
        let bytes_max = bytes_max.min(memory.most(Part::Tail) / SHARE_ONE_IN);
        rows.search_full_traces(&KeepRows { bytes_max, memory }, blocks).await?
    } else if needs_spans_again(&search.plan) {
        rows.search_kept(&KeepRows { bytes_max, memory }, blocks).await?
    } else {
        rows.search_arriving(blocks).await?
    };

    rows.progress.add_to(&mut metrics);
    Ok(((found, metrics), rows.progress.through))
}

/// Whether the search makes summaries of traces.
fn needs_spans_again(plan: &ScanPlan) -> bool {
    match plan.kind() {
        PlanKind::Traces { .. } | PlanKind::Summaries { .. } => true,
        PlanKind::Series { .. }
        | PlanKind::TagNames { .. }
        | PlanKind::TagValues { .. }
        | PlanKind::Draw
        | PlanKind::Rows { .. } => false,
    }
}

/// Replaces a share that lacks memory by its halves, the first on top of the `stack`. Returns any other error.
fn push_halves(stack: &mut Vec<TraceShare>, share: TraceShare, error: JobError) -> Result<(), JobError> {
    let [first, second] = halves(share, error)?;
    stack.push(second);
    stack.push(first);
    Ok(())
}

impl RecentRows<'_> {
    /// Searches recent data as it arrives, then the blocks.
    async fn search_arriving(&mut self, blocks: Vec<ScanBlock>) -> Result<Results, JobError> {
        let [tenant] = self.request.tenants.as_slice() else {
            return Err(JobError::Invalid("a joint search does not need full traces".into()));
        };

        let state = self.read(&SearchRows(self.search), tenant.clone(), TraceShare::ALL).await?;
        self.messages.shrink_to(0);
        self.search.finish(state, blocks).await
    }

    /// Reads recent data, then searches it together with the blocks.
    async fn search_kept(
        &mut self,
        keep: &KeepRows<'_>,
        blocks: Vec<ScanBlock>,
    ) -> Result<Results, JobError> {
        let kept = self.read_tenants(keep).await?;
        self.messages.shrink_to(0);

        let state = self.with_kept(self.search.begin(), kept);
        self.search.finish(state, blocks).await
    }

    /// Searches full traces, all at once or, if their recent data takes too much memory, share by share.
    async fn search_full_traces(
        &mut self,
        keep: &KeepRows<'_>,
        blocks: Vec<ScanBlock>,
    ) -> Result<Results, JobError> {
        let search = self.search;
        let blocks = search.open_all(blocks).await?;

        let configured_max = search.config.search_recent_bytes_max.as_usize();
        let compressed_bytes_max = configured_max.min(keep.memory.most(Part::Tail) / COMPRESSED_ONE_IN);

        let mut state = search.begin();
        let mut unread = vec![TraceShare::ALL];
        while let Some(share) = unread.pop() {
            let sink = KeepShare { share, keep, compressed_bytes_max, budget: search.plan.budget() };
            let mut rows = match self.read_share(&sink).await {
                Ok(rows) => rows,
                Err(error) => {
                    push_halves(&mut unread, share, error)?;
                    continue;
                }
            };

            unread.append(&mut rows.left_out);
            if unread.is_empty() {
                self.messages.shrink_to(0);
            }
            state = self.search_share(state, &sink, rows, &blocks).await?;
        }

        search.results(state, &blocks).await
    }

    /// Searches rows that were read. Compressed ones are divided into shares that fit into memory.
    async fn search_share(
        &self,
        mut state: SearchState,
        sink: &KeepShare<'_>,
        mut rows: ShareRows,
        blocks: &[Arc<Block>],
    ) -> Result<SearchState, JobError> {
        let mut shares = sink.divide(&rows);

        while let Some(share) = shares.pop() {
            let kept = match rows.plain.take() {
                Some(plain) => Ok(plain),
                None => sink.decompress(&rows, share).await,
            };

            match kept {
                Ok(kept) => {
                    state = self.search.full_traces(self.with_kept(state, kept), blocks, share).await?;
                    // The next share needs the memory of this one.
                    state = self.with_kept(state, sink.keep.empty());
                }
                Err(error) => push_halves(&mut shares, share, error)?,
            }
        }
        Ok(state)
    }

    /// The rows of all tenants, of as much of a share as fits.
    async fn read_share(&mut self, sink: &KeepShare<'_>) -> Result<ShareRows, JobError> {
        let mut all = sink.empty();
        for tenant in self.request.tenants.clone() {
            let rows = self.read(sink, tenant, sink.share).await?;
            all = sink.join(all, rows).await?;
        }
        Ok(all)
    }

    /// The rows of all tenants, within one limit.
    async fn read_tenants(&mut self, keep: &KeepRows<'_>) -> Result<KeptRows, JobError> {
        let mut all = keep.empty();
        for tenant in self.request.tenants.clone() {
            let kept = self.read(keep, tenant, TraceShare::ALL).await?;
            keep.join(&mut all, kept)?;
        }
        Ok(all)
    }

    /// Gives the rows of one tenant and share to a sink.
    async fn read<S: RowSink>(
        &mut self,
        sink: &S,
        tenant: TenantId,
        share: TraceShare,
    ) -> Result<S::Rows, JobError> {
        let mut search =
            internal::Search { tenant: tenant.as_str().to_owned(), ..self.request.search.clone() };
        // So the source returns nothing unless it has a span of the time that is asked for.
        if let Some(Kind::Series(kind)) = &mut search.kind {
            kind.limits_joins |= self.search.is_gap;
        }

        let plan = &self.search.plan;
        let query = RowsQuery {
            search,
            near: self.search.recent_time(),
            share: self.search.recent_share(share),
            budget: plan.budget(),
            sink,
        };
        let RecentAnswer { answer, through, caveats, .. } =
            self.sources.find(&query, self.request.start).await?;

        self.progress.through = self.progress.through.min(through);
        self.progress.caveats.add(caveats);
        // Tenants differ in their shardings, so only a change adds up.
        let sharding = answer.sharding.filter(|it| it.has_changed || self.request.tenants.len() == 1);
        self.progress.sharding = RecentSharding::of_both(self.progress.sharding, sharding);
        self.progress.bytes_read += answer.bytes_read;
        // The traces of summaries and of further shares were inspected before.
        if share == TraceShare::ALL && !matches!(plan.kind(), PlanKind::Summaries { .. }) {
            self.progress.spans_skipped += answer.spans_skipped();
        }
        answer.rows
    }

    /// Adds rows to a search; their memory is reserved until others replace them, or the job ends.
    fn with_kept(&self, mut state: SearchState, kept: KeptRows) -> SearchState {
        self.search.memory.keep_recent(kept.memory);
        state.recent = kept.units;
        state
    }
}
