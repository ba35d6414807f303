//! Finds names and values of attributes.

use std::sync::Arc;

use futures::future::BoxFuture;
use vivace_memory::Part;
use vivace_proto::internal::FoundTags;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::TagsMerger;

use super::job_planner::SearchQuery;
use super::job_runner::{JobRunner, RunnerEvent};
use super::{Reports, Searcher, Totals};
use crate::QueryError;
use crate::view::damage::Damaged;

/// Names or values of attributes.
#[derive(Clone, Debug, Default)]
pub(crate) struct TagsResult {
    pub(crate) tags: FoundTags,
    pub(crate) totals: Totals,
    pub(crate) damaged: Vec<Arc<Damaged>>,
}

impl Searcher {
    /// The first `tags_max` names of each scope, or values, in order.
    pub(crate) fn tags<'a>(
        &'a self,
        query: &'a SearchQuery,
        tags_max: usize,
        mut reports: Reports<TagsResult>,
    ) -> BoxFuture<'a, Result<TagsResult, QueryError>> {
        Box::pin(async move {
            let mut run = JobRunner::new(self, query, 0, self.config.query_jobs_max)?;
            // Names found with an outdated View are valid, too, so they are never dropped.
            let mut merger = TagsMerger::new(tags_max, tags_max).with_limit(self.groups());
            let mut memory = self.memory.empty(Part::Groups);
            loop {
                let step = tokio::select! {
                    biased;
                    () = reports.due() => {
                        let (tags, totals, damaged) = (merger.best(), run.totals(), run.damaged());
                        reports.send(TagsResult { tags, totals, damaged });
                        continue;
                    }
                    step = run.next(|_| true) => step?,
                };
                let found = match step {
                    Some(RunnerEvent::JobDone { found, .. }) => found,
                    Some(RunnerEvent::ShardReset { .. }) => continue,
                    None => break,
                };
                for found in found {
                    let Found::Tags(tags) = found else {
                        return Err(QueryError::unexpected_answer());
                    };
                    merger.add(tags).map_err(QueryError::of_evaluation)?;
                    memory.resize(merger.bytes())?;
                }
            }
            let earlier = self.earlier_tags(query, tags_max).await;
            for tags in earlier.found {
                merger.add(tags).map_err(QueryError::of_evaluation)?;
                memory.resize(merger.bytes())?;
            }
            let damaged = run.damaged().into_iter().chain(earlier.gap).collect();
            Ok(TagsResult { tags: merger.finish(), totals: run.totals(), damaged })
        })
    }
}
