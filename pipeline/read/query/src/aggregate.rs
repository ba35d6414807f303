//! Aggregates spans: groups them by attributes, and measures each group.
//!
//! ```text
//! request: groupings ─► passes: masked metrics queries ─► jobs ─► groups: stats by labels and interval
//! ```
//!
//! `parts` runs aggregates with more groups than a job returns.

mod groups;
mod parts;
mod passes;
mod request;
mod stats;

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_traceql_results::{Accuracy, SeriesMerger, ValueCounts};
use vivace_traceql_syntax::ast::Pipeline;

pub use self::groups::{Group, Groups};
use self::passes::{Pass, PassPlanner};
pub use self::request::{Aggregate, GroupingId, Measures};
pub use self::stats::Stats;
use crate::query_result::Reply;
use crate::request::check_metrics_range;
use crate::search::series::is_too_large;
use crate::{Caller, Engine, MemoryPermit, QueryError, QueryResult, Reports, compute};

/// The warning of an answer that lacks some groups.
pub const TOO_MANY_GROUPS: &str = "there are too many values to count all; some are missing";

/// The groups after a pass, and what its series lacked.
struct PassResult {
    groups: Groups,
    truncated: bool,
    approximate: bool,
    accuracy: Option<Accuracy>,
}

impl Engine {
    /// The groups of the spans that the caller may see.
    pub async fn aggregate(
        &self,
        caller: &Caller,
        aggregate: Aggregate,
    ) -> Result<QueryResult<Groups>, QueryError> {
        check_metrics_range(&aggregate.range, &self.settings_for(caller))?;

        let run = |caller| async move { self.groups_of(&caller, aggregate).await };
        self.as_one_query(caller, "aggregate", run).await
    }

    /// Whether rollups have the attributes, measures and intervals of an aggregate, so that it needs few scans.
    pub async fn suits_rollups(&self, caller: &Caller, aggregate: Aggregate) -> Result<bool, QueryError> {
        let planner = self.pass_planner(caller, aggregate);
        let passes = compute(move || planner.passes()).await?;
        for pass in &passes {
            if !self.suits_counts(&pass.query.search).await {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Counts the spans by each value of each of their own attributes. `sample` is as the hint `sample=true`.
    pub async fn value_counts(
        &self,
        caller: &Caller,
        spans: Pipeline,
        range: Range<UnixNanos>,
        sample: bool,
    ) -> Result<QueryResult<Vec<ValueCounts>>, QueryError> {
        check_metrics_range(&range, &self.settings_for(caller))?;

        self.as_one_query(caller, "value counts", move |caller| async move {
            let planner = self.pass_planner(&caller, Aggregate { estimate: sample, ..Aggregate::new(range) });
            let query = compute(move || planner.value_counts(&spans)).await?;

            let read_counts = |merger: &SeriesMerger| {
                Ok((merger.value_counts(), merger.is_truncated(), merger.count_accuracy()))
            };
            let mut answer = self.merged_series(&query, Reports::none(), read_counts).await?;

            let (_, truncated, accuracy) = answer.value;
            answer.warnings.accuracy = accuracy;
            answer.warnings.truncated = truncated.then(|| TOO_MANY_GROUPS.into());
            Ok(answer.map(|(counts, ..)| counts))
        })
        .await
    }

    /// Runs an aggregate whose time range is checked, for a caller whose query is admitted.
    ///
    /// One job adds up all rollups of a day. Where its results are too large, the groupings are halved, which costs far
    /// less than a scan. Those that are too large even alone share one scan.
    fn groups_of<'a>(&'a self, caller: &'a Caller, aggregate: Aggregate) -> Reply<'a, Groups> {
        Box::pin(async move {
            let mut answer = QueryResult::new(());
            let mut groups = Groups::new(&aggregate, &self.memory);

            let all = Vec::from_iter(0..aggregate.groupings.len());
            // Each pass of error groups would return the same counted errors.
            let may_be_divided = all.len() > 1 && !aggregate.origins;
            let (mut pending, mut undivided) =
                if may_be_divided { (vec![all], vec![]) } else { (vec![], all) };

            while let Some(chosen) = pending.pop() {
                match self.chosen_groups(caller, &aggregate, &chosen, true).await {
                    Err(QueryError::RollupsTooLarge) if chosen.len() == 1 => undivided.extend(chosen),
                    Err(QueryError::RollupsTooLarge) => {
                        pending.extend(chosen.chunks(chosen.len().div_ceil(2)).map(Vec::from));
                    }
                    found => groups.append(answer.absorb(found?)),
                }
            }
            if !undivided.is_empty() {
                groups
                    .append(answer.absorb(self.chosen_groups(caller, &aggregate, &undivided, false).await?));
            }

            answer.warnings.unweighted = groups.has_unweighted_spans();
            Ok(answer.map(|()| groups))
        })
    }

    /// The groups of the groupings with these indexes.
    async fn chosen_groups(
        &self,
        caller: &Caller,
        aggregate: &Aggregate,
        chosen: &[usize],
        may_be_divided: bool,
    ) -> Result<QueryResult<Groups>, QueryError> {
        let planner = || PassPlanner {
            chosen: chosen.to_vec(),
            may_be_divided,
            ..self.pass_planner(caller, aggregate.clone())
        };

        match self.run_passes(planner(), PassPlanner::passes).await {
            Err(error) if aggregate.ranks_groups && is_too_large(&error) => {}
            groups => return groups,
        }
        self.run_passes(planner(), PassPlanner::separate_passes).await
    }

    fn run_passes(
        &self,
        planner: PassPlanner,
        plan: fn(&PassPlanner) -> Result<Vec<Pass>, QueryError>,
    ) -> Reply<'_, Groups> {
        Box::pin(async move {
            let mut groups = Groups::new(&planner.aggregate, &self.memory);
            let passes = compute(move || plan(&planner)).await?;

            let mut answer = QueryResult::new(());
            for pass in passes {
                groups = answer.absorb(self.add_pass(groups, pass).await?);
            }
            Ok(answer.map(|()| groups))
        })
    }

    /// Runs one pass, and adds its series to the groups.
    async fn add_pass(&self, mut groups: Groups, pass: Pass) -> Result<QueryResult<Groups>, QueryError> {
        let Pass { query, columns } = pass;

        let add_series = move |merger: &SeriesMerger| {
            groups.add_series(merger, &columns)?;
            Ok(PassResult {
                groups,
                truncated: merger.is_truncated(),
                approximate: merger.is_approximate(),
                accuracy: merger.count_accuracy(),
            })
        };
        let mut answer = self.merged_series(&query, Reports::none(), add_series).await?;

        answer.warnings.truncated = answer.value.truncated.then(|| TOO_MANY_GROUPS.into());
        answer.warnings.approximate = answer.value.approximate;
        answer.warnings.accuracy = answer.value.accuracy;
        // The merger is gone, and the groups have their own permit.
        answer.memory = MemoryPermit::default();
        Ok(answer.map(|result| result.groups))
    }

    fn pass_planner(&self, caller: &Caller, aggregate: Aggregate) -> PassPlanner {
        PassPlanner {
            caller: caller.clone(),
            chosen: Vec::from_iter(0..aggregate.groupings.len()),
            may_be_divided: false,
            series_max: self.settings_for(caller).series_max,
            extrapolation: aggregate.extrapolate.then(|| self.extrapolation(caller)),
            aggregate,
        }
    }
}
