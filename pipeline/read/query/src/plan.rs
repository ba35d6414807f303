//! The query planner: chooses access paths and plans jobs, first those of a tenant's rollups, then those of each
//! partition.
//!
//! ```text
//! SearchQuery ─► samples? ─► rollups? ─► scan ─► index? ─► Plan: jobs, and why no cheaper path has them
//!                                ▼                           │
//!              Plan ◄── Remainder: gaps and the tail         │ querier
//!              Plan ◄── FollowUp: row groups or subjobs ◄────┘
//! ```
//!
//! Each access path is a module. It says whether it suits a query, and returns jobs, or the reason why it
//! does not apply.
//!
//! Pure: everything comes from one state of the ledger, so that blocks and recent data fit together.
//! Does not own: when jobs run (`jobs`), their messages (vivace-job).

mod countable;
mod estimate;
#[cfg(test)]
pub(crate) mod examples;
mod index;
mod job;
mod planner;
pub(crate) mod references;
mod remainder;
mod rollups;
mod row_groups;
mod runs;
mod sample;
mod scan;
pub(crate) mod scope;
mod slowest;
mod stored_samples;
mod subjobs;
mod summaries;
#[cfg(test)]
mod tests;
pub(crate) mod trace_lookup;
mod work;

use std::ops::Range;
use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_job::FollowUp;
use vivace_model::UnixNanos;
use vivace_model::scan::Condition;
use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql_evaluation::{CompiledQuery, TraceContext};

pub(crate) use self::estimate::Estimator;
pub(crate) use self::planner::{Planner, Remainder, SearchQuery, Suitability};
pub(crate) use self::rollups::RollupPlanner;
pub(crate) use self::runs::RunQuery;
use self::scope::{Portion, Window};
pub(crate) use self::stored_samples::{Inventory, TierSize};
pub(crate) use self::work::{Plan, Priority, RollupRead, Summaries, Work};
use self::work::{SpanPart, TracePart, TraceScan};
use crate::caller::Restricted;
use crate::plan_report::Reason;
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

        // Every search is made here, so none has a role that depends on hidden spans.
        let with_mask = caller.mask.as_ref().map(|mask| mask.limit_roles(&restricted.query)).transpose()?;
        let text = with_mask.flatten().unwrap_or_else(|| restricted.text.clone());

        let blocks = range.map_or(Window::Any, Window::Of);
        let (start, end) = blocks.bounds();
        let is_table = matches!(kind, Kind::Rows(_));
        let search = Search { tenant: String::new(), query: text, start, end, kind: Some(kind) };

        let suits = Suitability {
            counts: Err(Reason::OtherKind),
            counts_path: AccessPath::Rollups,
            names: index::names_suit(&search),
            index: index::section_for(&compiled, &search),
        };

        let mut query = Self {
            caller: caller.clone(),
            search,
            tree: Arc::new(restricted.query.clone()),
            blocks,
            ends_since: UnixNanos(0),
            portion: Portion::All,
            days: None,
            full_traces: compiled.needs_full_trace(),
            lists_by_roles: is_table && compiled.trace_context() == TraceContext::Near,
            may_skip: !matches!(compiled.condition(), Condition::Always),
            suits,
        };
        query.suit_counts(&restricted.query, &compiled);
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
        match self.counts {
            Ok(_) if self.query.suits.bounds_after_lookup() => {}
            Ok(remainder) => return self.remainder_plan(remainder),
            Err(reason) => plan.reject(self.query.suits.counts_path, reason.clone()),
        }

        if self.query.full_traces {
            plan.jobs = self.trace_scans(&self.query.blocks, None);
        } else {
            plan.jobs.push(Work::Recent { during: None });
            plan.jobs.extend(self.span_scans(self.blocks(&self.query.blocks), &SpanPart::All));
        }

        self.put_behind_lookup(&mut plan);
        self.with_duration_bounds(plan)
    }

    /// Lets the bounds of durations replace a scan of all traces that an index has not narrowed.
    fn with_duration_bounds(&self, plan: Plan) -> Plan {
        let scans_all = matches!(plan.jobs[..], [Work::FullTraces(TraceScan { part: TracePart::All, .. })]);
        match self.counts {
            Ok(remainder) if scans_all => self.remainder_plan(remainder),
            _ => plan,
        }
    }

    /// The jobs for what a job has left.
    pub(crate) fn follow(&self, work: &Work, follow_up: FollowUp) -> Result<Plan, QueryError> {
        Ok(match (work, follow_up) {
            (Work::Deferred(_), _) => {
                let mut plan = Plan::of(self.trace_scans(&self.query.blocks, None));
                plan.reject(AccessPath::Calls, Reason::FewSlowMatches);
                plan
            }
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
