//! Plans the jobs of a search in one partition.
//!
//! ```text
//! SearchQuery ─► samples? ─► calls? ─► rollups? ─► scan ─► index? ─► Plan: jobs, and why no cheaper path has them
//!                                                                      │
//!                 Plan ◄── gaps, row groups or subjobs ◄── FollowUp ◄──┘ querier
//! ```
//!
//! Each access path is a module. It says whether it suits a query, and returns jobs for a partition, or the reason why
//! it does not apply.
//!
//! Pure: everything comes from one state of the ledger, so that blocks and recent data fit together.
//! Does not own: when jobs run (`jobs`), their messages (vivace-job).

mod calls;
mod dry_run;
mod estimate;
#[cfg(test)]
pub(crate) mod examples;
mod index;
mod job;
mod planner;
mod reason;
mod references;
mod rollups;
mod row_groups;
mod runs;
mod sample;
mod scan;
pub(crate) mod scope;
mod stored_samples;
mod subjobs;
mod summaries;
#[cfg(test)]
mod tests;
pub(crate) mod trace_lookup;
mod usage;
mod work;

use std::ops::Range;

use vivace_api::plan::AccessPath;
use vivace_job::FollowUp;
use vivace_model::UnixNanos;
use vivace_model::scan::Condition;
use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql::CompiledQuery;

pub(crate) use self::dry_run::{DryRun, Findings};
pub(crate) use self::estimate::Estimator;
pub(crate) use self::planner::{Planner, SearchQuery, Suitability};
pub(crate) use self::reason::{Reason, Rejection};
pub(crate) use self::runs::RunQuery;
use self::scope::{Portion, Window};
pub(crate) use self::stored_samples::{Inventory, TierSize};
pub(crate) use self::usage::{Amount, Usage};
use self::work::SpanPart;
pub(crate) use self::work::{Plan, Priority, Summaries, Work};
use crate::caller::Restricted;
use crate::{Caller, QueryError};

impl SearchQuery {
    /// Queriers get the query as text. Here it is compiled only to learn which access paths suit it.
    pub(crate) fn new(
        caller: &Caller,
        restricted: &Restricted,
        range: Option<Range<UnixNanos>>,
        kind: Kind,
    ) -> Result<Self, QueryError> {
        let compiled = CompiledQuery::compile(&restricted.query, &kind)
            .map_err(|error| QueryError::Invalid(error.to_string()))?;

        let blocks = range.map_or(Window::Any, Window::Of);
        let (start, end) = blocks.bounds();
        let search =
            Search { tenant: String::new(), query: restricted.text.clone(), start, end, kind: Some(kind) };

        let suits = Suitability {
            calls: Err(Reason::OtherKind),
            rollups: rollups::suit(&compiled, &restricted.query, &search),
            names: index::names_suit(&search),
            index: index::section_for(&compiled, &search),
        };

        let mut query = Self {
            caller: caller.clone(),
            search,
            blocks,
            portion: Portion::All,
            days: None,
            full_traces: compiled.needs_full_trace(),
            may_skip: !matches!(compiled.condition(), Condition::Always),
            counted_pipelines: compiled.rollup_needs().map_or(1, |needs| needs.by_pipeline.len()),
            suits,
        };
        query.suit_calls(&restricted.query, &compiled);
        Ok(query)
    }
}

impl Planner<'_> {
    /// The first jobs of the partition. Each span goes to the cheapest path that applies.
    pub(crate) fn plan(&self) -> Plan {
        if let Some(jobs) = self.sample_jobs() {
            return Plan::of(jobs);
        }
        if let Portion::Attempt { tier: Some(one_in), .. } = self.query.portion {
            return self.stored_samples_plan(one_in);
        }

        let mut plan = Plan::default();
        if !self.query.suits.bounds_after_lookup() {
            match self.calls_job() {
                Ok(job) => return Plan::of(vec![job]),
                Err(reason) => plan.reject(AccessPath::Calls, reason),
            }
        }

        if self.query.full_traces {
            plan.jobs = self.trace_scans(&self.query.blocks, None);
            // For a query that calls are made for, it is no news that rollups have no traces.
            if let (true, Err(reason)) = (plan.rejections.is_empty(), &self.query.suits.rollups) {
                plan.reject(AccessPath::Rollups, reason.clone());
            }
        } else {
            plan.jobs.push(Work::Recent { during: None });
            let uncovered = self.add_rollup_jobs(&mut plan, self.blocks(&self.query.blocks));
            plan.jobs.extend(self.span_scans(uncovered, &SpanPart::All));
        }

        self.put_behind_lookup(&mut plan);
        self.with_duration_bounds(plan)
    }

    /// The jobs for what a job has left.
    pub(crate) fn follow(&self, work: &Work, follow_up: FollowUp) -> Result<Plan, QueryError> {
        Ok(match (work, follow_up) {
            (Work::Calls(_), FollowUp::Gaps(gaps)) => self.after_calls(Some(gaps)),
            (Work::Calls(read), FollowUp::DurationBounds(bounds)) => self.after_duration_bounds(read, bounds),
            (Work::Calls(_), FollowUp::Declined) => self.after_calls(None),
            (Work::Rollups(read), FollowUp::Gaps(gaps)) => self.after_rollups(read, Some(gaps)),
            (Work::Rollups(read), FollowUp::Declined) => self.after_rollups(read, None),
            (Work::Samples(_), FollowUp::Gaps(gaps)) if gaps.is_empty() => Plan::default(),
            (Work::Samples(read), FollowUp::Declined) => self.after_declined_samples(read)?,
            (Work::Lookup(lookup), FollowUp::RowGroups(named)) => {
                self.with_duration_bounds(self.after_lookup(lookup, named))
            }
            (Work::Lookup(lookup), FollowUp::Declined) => {
                self.with_duration_bounds(self.after_lookup(lookup, Vec::new()))
            }
            (Work::FullTraces(_) | Work::Subjob(_), FollowUp::Split(subjobs)) => {
                self.subjobs(work, subjobs)?
            }
            _ => return Err(QueryError::unexpected_answer()),
        })
    }
}
