//! Reads the traces of recent data that have a wanted span, by the records in which their spans arrived.
//! Does not own: which source is asked (`recent`).

use arrow::array::RecordBatch;
use tonic::Status;
use vivace_memory::{Part, Permit};
use vivace_model::{Offset, WorkBudget};
use vivace_proto::internal::{
    self, PartStream, RecentColumnsPart, RecentColumnsRequest, RecentService, RecentSharding,
    SearchJobMetrics, Stretches,
};
use vivace_runtime::request_in_context;

use super::query::decode;
use super::sinks::{KeepRows, KeptRows, RowSink};
use super::{MESSAGES_BYTES, MESSAGES_WAIT_MAX};
use crate::JobError;
use crate::recent::{RecentAnswer, RecentCaveats, RecentQuery, RecentSources, RecentStart};
use crate::search::Search;

/// Reads stretches of one tenant.
pub(crate) struct StretchReader<'a> {
    pub(crate) search: &'a Search<'a>,
    pub(crate) sources: &'a RecentSources,
    /// It names the tenant and the columns.
    pub(crate) columns: internal::Search,
}

/// The rows of a partition.
pub(crate) struct StretchRows {
    /// Those before the first stretch.
    pub(crate) context: Vec<RecordBatch>,
    /// One for each stretch of the request.
    pub(crate) stretches: Vec<ReadStretch>,
    /// No record below this offset is missing.
    pub(crate) through: Offset,
    /// For the rows and one copy.
    pub(crate) memory: Permit,
}

/// The rows of one stretch.
#[derive(Clone, Default)]
pub(crate) struct ReadStretch {
    pub(crate) batches: Vec<RecordBatch>,
    /// Of all its spans, also of those that were not returned.
    pub(crate) checksum: u64,
}

struct StretchesQuery<'a> {
    columns: &'a internal::Search,
    stretches: Stretches,
    budget: &'a WorkBudget,
    keep: KeepRows<'a>,
}

struct StretchesAnswer {
    /// An error of the limit: any other source would lead to the same.
    kept: Result<KeptRows, JobError>,
    context: Vec<RecordBatch>,
    stretches: Vec<ReadStretch>,
    bytes_read: u64,
    sharding: Option<RecentSharding>,
}

impl StretchReader<'_> {
    /// Adds the costs to `metrics`. It fails if the source may lack spans or have some twice.
    pub(crate) async fn read(
        &self,
        from: RecentStart,
        stretches: Stretches,
        metrics: &mut SearchJobMetrics,
    ) -> Result<StretchRows, JobError> {
        let memory = &self.search.memory.governor();
        let _messages = memory.reserve_waiting(Part::Tail, MESSAGES_BYTES, MESSAGES_WAIT_MAX).await?;

        let keep = KeepRows { bytes_max: self.search.config.search_recent_bytes_max.as_usize(), memory };
        let query =
            StretchesQuery { columns: &self.columns, stretches, budget: self.search.plan.budget(), keep };
        let RecentAnswer { answer, through, caveats, .. } = Box::pin(self.sources.find(&query, from)).await?;
        if caveats != RecentCaveats::default() {
            return Err(JobError::Uncertain { partition: from.partition });
        }

        let StretchesAnswer { kept, context, stretches, bytes_read, sharding } = answer;
        let mut memory = kept?.memory;
        memory.grow(memory.bytes())?;
        metrics.bytes_read += bytes_read;
        metrics.recent_sharding = RecentSharding::of_both(metrics.recent_sharding, sharding);
        Ok(StretchRows { context, stretches, through, memory })
    }
}

impl RecentQuery for StretchesQuery<'_> {
    type Part = RecentColumnsPart;
    type Answer = StretchesAnswer;

    fn empty(&self) -> StretchesAnswer {
        StretchesAnswer {
            kept: Ok(self.keep.empty()),
            context: Vec::new(),
            stretches: vec![ReadStretch::default(); self.stretches.stretches.len()],
            bytes_read: 0,
            sharding: None,
        }
    }

    fn budget(&self) -> &WorkBudget {
        self.budget
    }

    async fn send(
        &self,
        source: &RecentService,
        from: RecentStart,
    ) -> Result<PartStream<RecentColumnsPart>, Status> {
        let request = RecentColumnsRequest {
            search: Some(self.columns.clone()),
            partition: from.partition.0,
            from_offset: from.offset.0,
            incarnation: from.incarnation,
            stretches: Some(self.stretches.clone()),
            ..RecentColumnsRequest::default()
        };
        Ok(source.columns(request_in_context(request)).await?.into_inner())
    }

    fn through(part: &RecentColumnsPart) -> Offset {
        Offset(part.through_offset)
    }

    async fn add_part(
        &self,
        mut answer: StretchesAnswer,
        part: RecentColumnsPart,
    ) -> Result<(StretchesAnswer, bool), Status> {
        answer.sharding = RecentSharding::of_both(answer.sharding, part.sharding);
        answer.bytes_read += part.arrow.len() as u64;

        let batches = match part.stretch {
            None => &mut answer.context,
            Some(index) => {
                let stretch = answer.stretches.get_mut(index as usize);
                let stretch = stretch.ok_or_else(|| Status::internal("spans of an unknown stretch"))?;
                stretch.checksum = stretch.checksum.wrapping_add(part.checksum);
                &mut stretch.batches
            }
        };

        if !part.arrow.is_empty() {
            for (batch, runs) in self.budget.run(part.arrow.len(), move || decode(part.arrow)).await? {
                let Ok(kept) = answer.kept else { break };
                batches.push(batch.clone());
                answer.kept = self.keep.add(kept, batch, runs).await;
            }
        }

        let needs_more = answer.kept.is_ok();
        Ok((answer, needs_more))
    }
}
