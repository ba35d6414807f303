//! Plans the subjobs into which a querier has split a scan of full traces.
//! Does not own: which traces a subjob has (querier).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::UnixNanos;
use vivace_proto::internal::Subjob;

use super::planner::Planner;
use super::work::{Plan, PlannedSubjob, Priority, Work};
use crate::QueryError;

impl Planner<'_> {
    pub(super) fn subjobs(&self, parent: &Work, subjobs: Vec<Subjob>) -> Result<Plan, QueryError> {
        let blocks_by_path: HashMap<_, _> =
            parent.blocks().iter().map(|block| (String::from(block.path()), block)).collect();

        let mut jobs = Vec::new();
        for subjob in subjobs {
            let first = subjob.blocks.first().and_then(|first| first.block.as_ref());
            let first = first.and_then(|first| blocks_by_path.get(&first.path));
            let first = first.ok_or_else(QueryError::unexpected_answer)?;

            let start_min = UnixNanos(subjob.start_min);
            let end_max = UnixNanos(subjob.end_max);
            let priority = if self.query.is_for_slowest() {
                Priority::Duration(subjob.duration_max.map_or(end_max.since(start_min), Duration::from_nanos))
            } else {
                Priority::Start(end_max)
            };

            let block = Arc::new(BlockMeta { start_min, end_max, ..BlockMeta::clone(first) });
            let during = parent.during().cloned();
            jobs.push(Work::Subjob(Box::new(PlannedSubjob { subjob, block, priority, during })));
        }

        Ok(Plan::of(jobs))
    }
}
