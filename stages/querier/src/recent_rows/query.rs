//! The query for the rows of a search in recent data.
//! Owns: sending it, and decoding the answer. Does not own: what is done with the rows (`sinks`), which source is asked
//! (`recent`).

use arrow::array::RecordBatch;
use bytes::Bytes;
use tonic::Status;
use vivace_model::scan::{TimeRange, TraceRuns, TraceShare};
use vivace_model::{Offset, WorkBudget};
use vivace_proto::internal::{
    PartStream, RecentColumnsPart, RecentColumnsRequest, RecentService, RecentSharding, Search,
};
use vivace_runtime::request_in_context;
use vivace_spans::{decode_batches, trace_runs};

use super::sinks::RowSink;
use crate::JobError;
use crate::recent::{RecentQuery, RecentStart};

/// A search of the recent data of one tenant.
pub(super) struct RowsQuery<'a, S> {
    pub(super) search: Search,
    /// For full traces: the time whose spans are read; none: any time.
    pub(super) near: Option<TimeRange>,
    /// Only these traces.
    pub(super) share: TraceShare,
    pub(super) budget: &'a WorkBudget,
    pub(super) sink: &'a S,
}

/// The answer of a [`RowsQuery`].
pub(super) struct RowsAnswer<R> {
    /// An error of the sink: any other source would lead to the same.
    pub(super) rows: Result<R, JobError>,
    /// Spans that the sources searched.
    searched: u64,
    /// Spans that the sink got.
    added: u64,
    pub(super) bytes_read: u64,
    pub(super) sharding: Option<RecentSharding>,
}

impl<R> RowsAnswer<R> {
    /// Spans that were searched, but did not reach the sink.
    pub(super) const fn spans_skipped(&self) -> u64 {
        self.searched.saturating_sub(self.added)
    }
}

impl<S: RowSink> RecentQuery for RowsQuery<'_, S> {
    type Part = RecentColumnsPart;
    type Answer = RowsAnswer<S::Rows>;

    fn empty(&self) -> Self::Answer {
        RowsAnswer { rows: Ok(self.sink.empty()), searched: 0, added: 0, bytes_read: 0, sharding: None }
    }

    fn budget(&self) -> &WorkBudget {
        self.budget
    }

    async fn send(
        &self,
        source: &RecentService,
        from: RecentStart,
    ) -> Result<PartStream<RecentColumnsPart>, Status> {
        let (share, shares) = self.share.parts();
        // In the message, both are 0 for any time.
        let (read_start, read_end) = self.near.as_ref().map_or((0, 0), |near| (near.start.0, near.end.0));

        let request = RecentColumnsRequest {
            search: Some(self.search.clone()),
            partition: from.partition.0,
            from_offset: from.offset.0,
            incarnation: from.incarnation,
            read_start,
            read_end,
            share,
            shares,
        };
        Ok(source.columns(request_in_context(request)).await?.into_inner())
    }

    fn through(part: &RecentColumnsPart) -> Offset {
        Offset(part.through_offset)
    }

    async fn add_part(
        &self,
        mut answer: Self::Answer,
        part: RecentColumnsPart,
    ) -> Result<(Self::Answer, bool), Status> {
        answer.searched += part.spans;
        answer.sharding = RecentSharding::of_both(answer.sharding, part.sharding);
        answer.bytes_read += part.arrow.len() as u64;
        if part.arrow.is_empty() {
            return Ok((answer, true));
        }

        let batches = self.budget.run(part.arrow.len(), move || decode(part.arrow)).await?;
        for (batch, runs) in batches.into_iter().filter(|(batch, _)| batch.num_rows() > 0) {
            let Ok(rows) = answer.rows else { return Ok((answer, false)) };
            answer.added += batch.num_rows() as u64;
            answer.rows = self.sink.add(rows, batch, runs).await;
        }

        let needs_more = answer.rows.is_ok();
        Ok((answer, needs_more))
    }
}

/// The batches of a part, and their traces. CPU-bound.
pub(super) fn decode(arrow: Bytes) -> Result<Vec<(RecordBatch, TraceRuns)>, JobError> {
    let batches = decode_batches(arrow).map_err(|error| JobError::Recent(error.to_string()))?;

    let mut with_runs = Vec::with_capacity(batches.len());
    for batch in batches {
        let runs = trace_runs(&batch).map_err(|error| JobError::Recent(error.to_string()))?;
        with_runs.push((batch, runs));
    }
    Ok(with_runs)
}
