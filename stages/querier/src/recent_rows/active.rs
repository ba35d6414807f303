//! Finds out when the spans of recent data started, and their traces. Late spans make counted hours stale.

use arrow::array::RecordBatch;
use vivace_digest::calls::TraceKey;
use vivace_model::WorkBudget;
use vivace_model::scan::{TraceRuns, TraceShare};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, SeriesKind};

use super::query::RowsQuery;
use super::sinks::RowSink;
use crate::JobError;
use crate::compute::compute_over;
use crate::recent::{RecentSources, RecentStart};
use crate::search::RecentSpans;

/// For this query, ingesters of every version send the start and the duration of each span.
const QUERY: &str = "{ } | max_over_time(duration)";

/// Keeps only the times and the traces of each batch.
struct NoteTimes<'a>(&'a WorkBudget);

/// The starts and the traces of a tenant's spans that started before `end`.
pub(super) async fn find(
    sources: &RecentSources,
    from: RecentStart,
    tenant: String,
    end: u64,
    budget: &WorkBudget,
) -> Result<RecentSpans, JobError> {
    let kind = Some(Kind::Series(SeriesKind { step: end, intervals: 1, ..SeriesKind::default() }));
    let search = Search { tenant, query: QUERY.into(), start: 0, end, kind };

    let query = RowsQuery { search, near: None, share: TraceShare::ALL, budget, sink: &NoteTimes(budget) };
    let found = sources.find(&query, from).await?;
    Ok(RecentSpans { caveats: found.caveats, ..found.answer.rows? })
}

impl RowSink for NoteTimes<'_> {
    type Rows = RecentSpans;

    fn empty(&self) -> RecentSpans {
        RecentSpans::default()
    }

    async fn add(
        &self,
        mut spans: RecentSpans,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> Result<RecentSpans, JobError> {
        compute_over(self.0, batch.num_rows(), move || {
            spans.traces.extend(runs.ids().iter().map(TraceKey::of));
            spans.starts.add_spans(&batch).map_err(|error| JobError::Recent(error.to_string()))?;
            Ok(spans)
        })
        .await
    }
}
