//! Jobs for the spans of one trace, in blocks or in recent data.
//! Owns: the byte limit of a job. Does not own: reading the spans (`trace_in_blocks`, `recent`).

use std::sync::Arc;

use vivace_block::BlockReader;
use vivace_memory::Governor;
use vivace_model::{TenantId, TraceId, WorkBudget};
use vivace_proto::internal::TraceJob;
use vivace_proto::internal::trace_job::Source;
use vivace_spans::Excerpt;

use super::trace_answer::TraceAnswer;
use super::trace_in_blocks;
use crate::recent::{RecentAnswer, RecentSources, RecentStart, RecentTraceQuery};
use crate::{Config, JobError};

/// Runs the trace jobs of a querier.
#[derive(Debug)]
pub(crate) struct TraceJobRunner {
    blocks: Arc<BlockReader>,
    config: Config,
    memory: Arc<Governor>,
}

impl TraceJobRunner {
    pub(crate) const fn new(blocks: Arc<BlockReader>, config: Config, memory: Arc<Governor>) -> Self {
        Self { blocks, config, memory }
    }

    pub(crate) async fn run(
        &self,
        recent: &RecentSources,
        job: TraceJob,
        source: Source,
        budget: &WorkBudget,
    ) -> Result<TraceAnswer, JobError> {
        let tenant: TenantId = job.tenant.parse().map_err(|error| JobError::Invalid(format!("{error}")))?;
        let bytes: [u8; 16] = job
            .trace_id
            .as_slice()
            .try_into()
            .map_err(|_| JobError::Invalid(format!("trace id of {} bytes", job.trace_id.len())))?;
        let trace_id = TraceId::from_bytes(bytes);
        let own_max = self.config.job_bytes_max.as_usize();
        let bytes_max = match usize::try_from(job.bytes_max) {
            Ok(0) | Err(_) => own_max,
            Ok(requested) => requested.min(own_max),
        };
        let (memory, excerpt) = (&self.memory, Excerpt::of_message(job.excerpt));
        let mut answer = match source {
            Source::Blocks(source) => {
                let concurrent = self.config.blocks_concurrent_max;
                let empty = TraceAnswer::new(excerpt, bytes_max, memory);
                let reader = &self.blocks;
                trace_in_blocks::find(reader, budget, source.blocks, &trace_id, concurrent, memory, empty)
                    .await?
            }
            Source::Recent(source) => {
                let (memory, budget) = (Arc::clone(memory), budget.clone());
                let query = RecentTraceQuery { tenant, trace_id, excerpt, bytes_max, memory, budget };
                let RecentAnswer { mut answer, through, .. } =
                    recent.find(&query, RecentStart::from(source)).await?;
                answer.through = through;
                answer
            }
        };
        match answer.short.take() {
            Some(short) => Err(short.into()),
            None => Ok(answer),
        }
    }
}
