//! The query for the spans of one trace in recent data.
//! Does not own: where recent data is read from (`recent`), encoding the spans (`jobs`).

use std::sync::Arc;

use tonic::Status;
use vivace_memory::Governor;
use vivace_model::{Offset, TenantId, TraceId, WorkBudget};
use vivace_proto::internal::{PartStream, RecentService, RecentTracePart, RecentTraceRequest};
use vivace_runtime::request_in_context;
use vivace_spans::Excerpt;

use super::{RecentQuery, RecentStart};
use crate::trace_answer::TraceAnswer;

/// One trace of one tenant.
#[derive(Clone, Debug)]
pub(crate) struct RecentTraceQuery {
    pub(crate) memory: Arc<Governor>,
    pub(crate) tenant: TenantId,
    pub(crate) trace_id: TraceId,
    pub(crate) excerpt: Excerpt,
    /// Limit of the answer.
    pub(crate) bytes_max: usize,
    /// Processor time of the job.
    pub(crate) budget: WorkBudget,
}

impl RecentQuery for RecentTraceQuery {
    type Part = RecentTracePart;
    type Answer = TraceAnswer;

    fn empty(&self) -> TraceAnswer {
        TraceAnswer::new(self.excerpt, self.bytes_max, &self.memory)
    }

    fn budget(&self) -> &WorkBudget {
        &self.budget
    }

    fn trace_bytes_max(&self) -> usize {
        self.bytes_max
    }

    async fn send(
        &self,
        source: &RecentService,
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
        Ok(source.trace(request_in_context(request)).await?.into_inner())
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
        let needs_more = answer.push(part.traces_data);
        Ok((answer, needs_more))
    }
}
