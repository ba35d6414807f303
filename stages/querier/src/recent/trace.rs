//! The query for the spans of one trace in recent data.
//! Does not own: where recent data is read from (`recent`), encoding the spans (`jobs`).

use std::sync::Arc;

use tonic::{Request, Status};
use vivace_block::Excerpt;
use vivace_memory::Governor;
use vivace_model::{Offset, TenantId, TraceId, WorkBudget};
use vivace_proto::internal::{PartStream, RecentService, RecentTracePart, RecentTraceRequest};

use super::log_tail::SegmentRange;
use super::{RecentQuery, RecentStart};
use crate::JobError;
use crate::compute::compute;
use crate::jobs::TraceAnswer;

/// One trace of one tenant.
#[derive(Clone, Debug)]
pub(crate) struct TraceQuery {
    pub(crate) memory: Arc<Governor>,
    pub(crate) tenant: TenantId,
    pub(crate) trace_id: TraceId,
    pub(crate) excerpt: Excerpt,
    /// Limit of the answer.
    pub(crate) bytes_max: usize,
    /// Processor time of the job.
    pub(crate) budget: WorkBudget,
}

impl RecentQuery for TraceQuery {
    type Part = RecentTracePart;
    type Answer = TraceAnswer;

    fn empty(&self) -> TraceAnswer {
        TraceAnswer::new(self.excerpt, self.bytes_max, &self.memory)
    }

    async fn send(
        &self,
        owner: &RecentService,
        from: RecentStart,
    ) -> Result<PartStream<RecentTracePart>, Status> {
        let request = RecentTraceRequest {
            tenant: self.tenant.as_str().to_owned(),
            trace_id: self.trace_id.as_bytes().to_vec(),
            partition: from.partition.0,
            from_offset: from.offset.0,
            incarnation: from.incarnation,
            excerpt: self.excerpt.to_message(),
        };
        Ok(owner.trace(Request::new(request)).await?.into_inner())
    }

    fn through(part: &RecentTracePart) -> Offset {
        Offset(part.through_offset)
    }

    async fn add_part(
        &self,
        mut answer: TraceAnswer,
        part: RecentTracePart,
    ) -> Result<(TraceAnswer, bool), Status> {
        answer.metrics.spans += part.spans;
        let more = answer.push(part.traces_data);
        Ok((answer, more))
    }

    async fn add_records(
        &self,
        mut answer: TraceAnswer,
        records: SegmentRange,
    ) -> Result<(TraceAnswer, bool), JobError> {
        let (tenant, trace_id) = (self.tenant.clone(), self.trace_id);
        let work = move || {
            let SegmentRange { segment, range } = records;
            answer.metrics.bytes_read += segment.bytes_of(&tenant, &range);
            let Some(batch) = segment.trace(&tenant, &range, &trace_id, answer.excerpt()) else {
                return Ok((answer, true));
            };
            let more = answer.push_rows(&batch).map_err(|error| JobError::Recent(error.to_string()))?;
            Ok((answer, more))
        };
        compute(&self.budget, work).await
    }
}
