//! Counts the spans that a tenant's count files lack, for a snapshot of the query-frontend.
//! Does not own: counting (vivace-counts), which spans these are (vivace-query).

use std::collections::BTreeSet;
use std::time::Duration;

use arrow::array::RecordBatch;
use futures::TryFutureExt;
use futures::future::try_join;
use vivace_counts::{Counter, Part, PartitionSpans, Rows, Times, Window};
use vivace_job::Outcome;
use vivace_memory::Permit;
use vivace_model::{Partition, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    self, Extrapolation, FoundCounts, JobCosts, PartitionTail, RecentSource, SearchJobMetrics, SeriesKind,
    TailJob,
};
use vivace_traceql::ast::{Attribute, Intrinsic};

use crate::recent::RecentSources;
use crate::recent_rows::{self, RowsRequest};
use crate::search::{Search, path_of};
use crate::{JobError, costs};

/// The memory of a counter, unless that is more than one in [`COUNTER_ONE_IN`] of the memory for reads.
const COUNTER_BYTES_MAX: usize = 128 << 20;
/// Two jobs run at the same time, and leave half of it to scans.
const COUNTER_ONE_IN: usize = 4;
/// How long a job waits for that memory.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);
/// A job reads ahead while at most one in this many bytes for recent data are in use, so that other reads find room.
const READ_AHEAD_ONE_IN: usize = 3;

/// Reads the recent data of a job's partitions.
struct RecentData<'a> {
    search: &'a Search<'a>,
    sources: &'a RecentSources,
    tenant: TenantId,
    columns: internal::Search,
}

/// Counts one partition after the other, and meanwhile reads the recent data of the next.
pub(super) async fn count(
    search: &Search<'_>,
    sources: &RecentSources,
    tenant: TenantId,
    request: internal::Search,
    job: TailJob,
) -> Result<(Outcome, SearchJobMetrics), JobError> {
    let memory = search.memory.governor();
    let bytes = COUNTER_BYTES_MAX.min(memory.most(vivace_memory::Part::Decode) / COUNTER_ONE_IN);
    let _permit = memory.reserve_waiting(vivace_memory::Part::Decode, bytes, MEMORY_WAIT_MAX).await?;

    let end = request.end;
    let recent =
        RecentData { search, sources, tenant, columns: search_for_columns(request, &job.attributes) };
    let mut counter = Counter::new(&job.attributes, bytes);
    let mut metrics = SearchJobMetrics::default();
    let mut lagging = BTreeSet::new();
    let mut read_ahead = None;

    for (index, tail) in job.partitions.iter().enumerate() {
        let (batches, _recent_memory) = match read_ahead.take() {
            Some(rows) => rows,
            None => recent.read(tail, &mut metrics).await?,
        };

        // While compactors are behind, there may be any number of these. Their trace ids take about their size.
        let id_bytes: u64 = tail.uncounted.iter().map(|block| block.bytes).sum();
        let _id_memory =
            memory.reserve_waiting(vivace_memory::Part::Decode, id_bytes as usize, MEMORY_WAIT_MAX).await?;

        let mut parts = block_parts(tail, end)?;
        parts.push(Part { rows: Rows::Batches(batches), counted: Times::from(0..end), is_new: true });

        let spans =
            PartitionSpans { parts, context: Times::from(tail.context_start..u64::MAX), distant: None };
        let counting = counter.add_partition(search.blocks, Partition(source_of(tail)?.partition), spans);
        let has_room = memory.used(vivace_memory::Part::Tail)
            <= memory.most(vivace_memory::Part::Tail) / READ_AHEAD_ONE_IN;
        let reading = async {
            match job.partitions.get(index + 1) {
                Some(next) if has_room => recent.read(next, &mut metrics).await.map(Some),
                _ => Ok(None),
            }
        };

        let report;
        ((counter, report), read_ahead) =
            try_join(Box::pin(counting).map_err(JobError::Counting), reading).await?;

        lagging.extend(report.orphans.union(&report.joined).iter());
        metrics.spans_inspected += report.spans;
        metrics.bytes_read += report.stats.bytes;
        JobCosts::add(&mut metrics.costs, costs::of_block(report.stats));
    }

    let counts = counter.finish().await.map_err(JobError::Counting)?;
    let days = days_of(&counts.times());
    let file = counts.encode().await.map_err(JobError::Counting)?;
    search.memory.reserve_groups(file.len())?;

    let lagging_windows = lagging.into_iter().map(|window| window.0).collect();
    Ok((Outcome::complete(Found::Counts(FoundCounts { file, days, lagging_windows })), metrics))
}

impl RecentData<'_> {
    async fn read(
        &self,
        tail: &PartitionTail,
        metrics: &mut SearchJobMetrics,
    ) -> Result<(Vec<RecordBatch>, Permit), JobError> {
        let request = RowsRequest {
            search: self.columns.clone(),
            tenants: vec![self.tenant.clone()],
            start: source_of(tail)?.into(),
        };
        Box::pin(recent_rows::read_all(self.search, self.sources, request, metrics)).await
    }
}

fn source_of(tail: &PartitionTail) -> Result<RecentSource, JobError> {
    tail.recent.ok_or_else(|| JobError::Invalid("a tail names no recent data".into()))
}

/// A search for which ingesters return all spans, with the columns that a counter reads.
fn search_for_columns(request: internal::Search, configured: &[String]) -> internal::Search {
    let mut attributes = Counter::attributes(configured);
    attributes.extend(Intrinsic::ROLES.into_iter().chain([Intrinsic::SelfTime]).map(Attribute::from));
    let names: BTreeSet<_> = attributes.iter().map(ToString::to_string).collect();
    let query = format!("{{ }} | max_over_time(duration) by ({})", Vec::from_iter(names).join(", "));

    // Extrapolation adds the trace state.
    let extrapolation = Some(Extrapolation::default());
    let kind = SeriesKind { step: request.end, intervals: 1, extrapolation, ..SeriesKind::default() };
    internal::Search { query, kind: Some(Kind::Series(kind)), ..request }
}

/// The blocks of a tail, oldest first, each with the starts that count.
fn block_parts(tail: &PartitionTail, end: u64) -> Result<Vec<Part>, JobError> {
    let kinds = [
        (&tail.context, Times::default(), false),
        (&tail.counted, Times::from(tail.watermark.min(end)..end), false),
        (&tail.uncounted, Times::from(0..end), true),
    ];

    let mut parts = Vec::new();
    for (blocks, counted, is_new) in kinds {
        for block in blocks {
            let rows = Rows::Block { path: path_of(block)?, bytes: block.bytes };
            parts.push(Part { rows, counted: counted.clone(), is_new });
        }
    }
    Ok(parts)
}

fn days_of(times: &Times) -> Vec<u32> {
    let mut days = BTreeSet::new();
    for time in times.ranges() {
        days.extend(Window::of(UnixNanos(time.start)).day()..=Window::of(UnixNanos(time.end - 1)).day());
    }
    days.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use vivace_spans::ASSEMBLE_COLUMNS;
    use vivace_traceql::ScanPlan;

    use super::*;

    #[test]
    fn ingesters_are_asked_for_all_columns_that_a_counter_reads() {
        let configured = ["team".to_owned(), "cost centre".to_owned()];
        let request = internal::Search { end: 1, ..internal::Search::default() };

        let mut sent = ScanPlan::new(&search_for_columns(request, &configured)).unwrap().columns();
        sent.fixed.extend(ASSEMBLE_COLUMNS);

        let mut with_needed = sent.clone();
        with_needed.merge(Counter::new(&configured, COUNTER_BYTES_MAX).projection());
        assert_eq!(sent, with_needed);
    }
}
