//! Finds names and values of attributes.

use vivace_memory::{Part, Permit};
use vivace_proto::internal::FoundTags;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_results::TagsMerger;

use super::NO_TRACE_LIMIT;
use crate::jobs::runner::{JobRunner, RunnerEvent};
use crate::plan::SearchQuery;
use crate::query_result::Reply;
use crate::request::tags::TagLookup;
use crate::{Caller, Engine, QueryError, QueryResult, Reports, TagsRequest, compute};

/// The merged results of jobs, and their memory.
struct MergedTags {
    merger: TagsMerger,
    memory: Permit,
}

impl Engine {
    /// The first names of each scope, or the first values of an attribute, in order.
    pub fn tags<'a>(
        &'a self,
        caller: &'a Caller,
        request: TagsRequest,
        mut reports: Reports<FoundTags>,
    ) -> Reply<'a, FoundTags> {
        let text = request.filter.as_ref().map(|filter| format!("{{ {filter} }}")).unwrap_or_default();

        self.as_one_query(caller, &text, move |caller| async move {
            let config = self.settings_for(&caller);
            let now = self.now();
            let lookup = compute(move || request.plan(&caller, now, &config)).await?;

            match lookup {
                TagLookup::Known(values) => {
                    Ok(QueryResult::new(FoundTags { values, ..FoundTags::default() }))
                }
                TagLookup::Search(query, tags_max) => self.search_tags(&query, tags_max, &mut reports).await,
            }
        })
    }

    /// Merges the tags of all jobs and of the remote source.
    async fn search_tags(
        &self,
        query: &SearchQuery,
        tags_max: usize,
        reports: &mut Reports<FoundTags>,
    ) -> Result<QueryResult<FoundTags>, QueryError> {
        let mut runner = JobRunner::new(self, query, NO_TRACE_LIMIT).await?;
        let mut merged = MergedTags {
            merger: TagsMerger::new(tags_max, tags_max).with_limit(self.groups()),
            memory: self.memory.empty(Part::Groups),
        };

        loop {
            let event = tokio::select! {
                biased;
                () = reports.wait_for_next() => {
                    reports.send(runner.answer(merged.merger.best()));
                    continue;
                }
                event = runner.next(|_| true) => event?,
            };

            match event {
                Some(RunnerEvent::JobDone { found, .. }) => merged.add_results(found)?,
                // Tags that were found with an outdated View are valid, too, so they are never dropped.
                Some(RunnerEvent::ShardReset { .. }) => {}
                None => break,
            }
        }

        let remote = self.remote_tags(query, tags_max).await;
        for tags in remote.value {
            merged.add(tags)?;
        }

        let mut answer = runner.answer(merged.merger.finish());
        answer.warnings.merge(remote.warnings);
        Ok(answer)
    }
}

impl MergedTags {
    fn add_results(&mut self, results: Vec<Found>) -> Result<(), QueryError> {
        for result in results {
            let Found::Tags(tags) = result else {
                return Err(QueryError::unexpected_answer());
            };
            self.add(tags)?;
        }
        Ok(())
    }

    fn add(&mut self, tags: FoundTags) -> Result<(), QueryError> {
        self.merger.add(tags).map_err(QueryError::of_evaluation)?;
        self.memory.resize(self.merger.bytes())?;
        Ok(())
    }
}
