//! The recent data of a search job: how much of it is in memory at once.
//! Does not own: reading it (`recent`), searching it (`search`).

use std::sync::Arc;

use vivace_memory::Permit;
use vivace_model::scan::TraceShare;
use vivace_model::{Offset, TenantId};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{ScanBlock, SearchJobMetrics};
use vivace_traceql::PlanKind;

use super::search_answer::SearchAnswer;
use crate::JobError;
use crate::recent::{ColumnsQuery, KeepRows, KeptRows, Recent, RecentAnswer, RecentStart, RowSink};
use crate::search::{ScanUnit, Search, SearchState};

/// Into how many shares the traces are divided, until the recent data of one fits into memory. Each reads all segments
/// of the owner again.
const SHARES: [u32; 4] = [1, 4, 16, 64];

/// Recent data of a partition, from an offset on.
pub(super) struct RecentData<'a> {
    pub(super) recent: &'a Recent,
    pub(super) start: RecentStart,
    /// Whose rows are kept.
    pub(super) tenants: Vec<TenantId>,
    /// Memory for messages of the owner. Released after the last read, because searching blocks may take long.
    pub(super) messages: Permit,
}

/// What was read of recent data so far.
struct Progress {
    /// Complete for all records below this offset.
    through: Offset,
    bytes: u64,
    /// Spans that were skipped before the evaluation, which counts the others.
    spans_skipped: u64,
}

impl RecentData<'_> {
    /// Searches recent data as it arrives, then the blocks.
    pub(super) async fn search_arriving(
        self,
        search: &Search<'_>,
        query: ColumnsQuery<&Search<'_>>,
        blocks: Vec<ScanBlock>,
    ) -> Result<SearchAnswer, JobError> {
        let mut progress = Progress::NONE;
        let state = self.read(&query, &mut progress).await?;
        drop(self.messages);
        let results = search.finish(state, blocks).await?;
        Ok(progress.answer(search, results))
    }

    /// Reads recent data, then searches it together with the blocks.
    pub(super) async fn search_kept(
        self,
        search: &Search<'_>,
        mut query: ColumnsQuery<KeepRows>,
        blocks: Vec<ScanBlock>,
    ) -> Result<SearchAnswer, JobError> {
        let mut progress = Progress::NONE;
        let kept = self.read_tenants(&mut query, &mut progress).await?;
        drop(self.messages);
        let results = search.finish(keep(search, search.begin(), kept), blocks).await?;
        Ok(progress.answer(search, results))
    }

    /// Searches full traces, all at once or, if their recent data takes too much memory, share by share.
    pub(super) async fn search_full_traces(
        mut self,
        search: &Search<'_>,
        mut query: ColumnsQuery<KeepRows>,
        blocks: Vec<ScanBlock>,
    ) -> Result<SearchAnswer, JobError> {
        let blocks = search.open_all(blocks).await?;
        let mut refused = JobError::Stopped;
        'division: for shares in SHARES {
            let (mut state, mut progress) = (search.begin(), Progress::NONE);
            for number in 0..shares {
                query.share = TraceShare::new(number, shares);
                let kept = match self.read_tenants(&mut query, &mut progress).await {
                    Err(too_much @ (JobError::TooMuch { .. } | JobError::Memory(_))) => {
                        refused = too_much;
                        continue 'division;
                    }
                    read => read?,
                };
                if number + 1 == shares {
                    self.messages.shrink_to(0);
                }
                state = search.full_traces(keep(search, state, kept), &blocks, query.share).await?;
                // The next share needs the memory of this one.
                state = keep(search, state, query.sink.empty());
            }
            let results = search.results(state, &blocks).await?;
            return Ok(progress.answer(search, results));
        }
        Err(refused)
    }

    /// The rows of all tenants, within one limit.
    async fn read_tenants(
        &self,
        query: &mut ColumnsQuery<KeepRows>,
        progress: &mut Progress,
    ) -> Result<KeptRows, JobError> {
        let mut all = query.sink.empty();
        for tenant in &self.tenants {
            (query.tenant, query.search.tenant) = (tenant.clone(), tenant.as_str().to_owned());
            let kept = self.read(query, progress).await?;
            query.sink.join(&mut all, kept)?;
        }
        Ok(all)
    }

    async fn read<S: RowSink>(
        &self,
        query: &ColumnsQuery<S>,
        progress: &mut Progress,
    ) -> Result<S::Rows, JobError> {
        let RecentAnswer { answer, through, .. } = self.recent.find(query, self.start).await?;
        progress.through = progress.through.min(through);
        progress.bytes += answer.bytes_read;
        // The traces of summaries were inspected before.
        if !matches!(query.plan.kind(), PlanKind::Summaries { .. }) {
            progress.spans_skipped += answer.spans_skipped();
        }
        answer.rows
    }
}

impl Progress {
    const NONE: Self = Self { through: Offset(u64::MAX), bytes: 0, spans_skipped: 0 };

    fn answer(self, search: &Search<'_>, results: (Found, SearchJobMetrics)) -> SearchAnswer {
        let (found, mut metrics) = results;
        metrics.bytes_read += self.bytes;
        metrics.spans_inspected += self.spans_skipped;
        SearchAnswer { found, through: self.through, metrics, memory: Arc::clone(&search.memory) }
    }
}

/// Adds recent data to a search; its memory is reserved until others replace it, or the job ends.
fn keep(search: &Search<'_>, mut state: SearchState, kept: KeptRows) -> SearchState {
    search.memory.keep_recent(kept.memory);
    state.recent = kept.batches.into_iter().map(|(batch, runs)| ScanUnit::Recent(batch, runs)).collect();
    state
}
