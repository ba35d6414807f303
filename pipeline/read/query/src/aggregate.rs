//! Aggregates spans: groups them by attributes, and measures each group.
//!
//! ```text
//! request: groupings ─► passes: masked metrics queries ─► jobs: tables ─► groups: stats by labels and interval
//! ```
//!
//! `parts` runs aggregates with more groups than a job returns, and `by_end` those that count long spans at their end.

mod by_end;
mod groups;
mod parts;
mod passes;
mod request;

use std::ops::Range;

use vivace_model::UnixNanos;
pub use vivace_traceql_results::table::Stats;
use vivace_traceql_results::{SeriesMerger, ValueCounts};
use vivace_traceql_syntax::ast::Pipeline;

pub use self::by_end::{counts_within, ends_within};
pub use self::groups::{Group, Groups};
use self::passes::PassPlanner;
pub use self::request::{Aggregate, GroupingId, Measures};
use crate::query_result::Reply;
use crate::request::{SeriesQuery, check_metrics_range};
use crate::search::series::is_too_large;
use crate::{Caller, Engine, QueryError, QueryResult, Reports, Warnings, compute};

/// The warning of an answer that lacks some groups.
pub const TOO_MANY_GROUPS: &str = "there are too many values to count all; some are missing";

impl Engine {
    /// The groups of the spans that the caller may see.
    pub async fn aggregate(
        &self,
        caller: &Caller,
        aggregate: Aggregate,
    ) -> Result<QueryResult<Groups>, QueryError> {
        check_metrics_range(&aggregate.range, &self.settings_for(caller))?;

        let run = |caller| async move {
            // The remote source knows no end times.
            if aggregate.by_end && !self.asks_remote(&caller, UnixNanos(aggregate.time().start)) {
                return self.groups_by_end(&caller, aggregate).await;
            }
            self.groups_of(&caller, aggregate).await
        };
        self.as_one_query(caller, "aggregate", run).await
    }

    /// Whether rollups have the attributes, measures and intervals of an aggregate, so that it needs few scans.
    pub async fn suits_rollups(&self, caller: &Caller, aggregate: Aggregate) -> Result<bool, QueryError> {
        let planner = self.pass_planner(caller, aggregate);
        let passes = compute(move || planner.passes(planner.aggregate.groupings.len())).await?;
        for pass in &passes {
            if !self.suits_counts(&pass.search).await {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Before this time, an aggregate by the minute may have to scan, because rollups have only longer periods.
    pub async fn coarse_until(&self, caller: &Caller) -> UnixNanos {
        let mut until = UnixNanos(0);
        for tenant in caller.tenants().iter().filter(|_| self.config.digests_enabled) {
            until = until.max(self.counts.catalog(&self.views, tenant).await.coarse_until());
        }
        until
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

            let read_counts = |merger: SeriesMerger| {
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
    pub(crate) async fn groups_of(
        &self,
        caller: &Caller,
        aggregate: Aggregate,
    ) -> Result<QueryResult<Groups>, QueryError> {
        let all = aggregate.groupings.len();
        match self.run_passes(self.pass_planner(caller, aggregate.clone()), all).await {
            Err(error) if aggregate.ranks_groups && all > 1 && is_too_large(&error) => {}
            groups => return groups,
        }
        self.run_passes(self.pass_planner(caller, aggregate), 1).await
    }

    fn run_passes(&self, planner: PassPlanner, groupings_per_pass: usize) -> Reply<'_, Groups> {
        Box::pin(async move {
            let mut groups = Groups::new(&planner.aggregate);

            let mut answer = QueryResult::new(());
            for pass in compute(move || planner.passes(groupings_per_pass)).await? {
                groups = answer.absorb(self.add_pass(groups, &pass).await?);
            }

            answer.warnings.unweighted = groups.has_unweighted_spans();
            Ok(answer.map(|()| groups))
        })
    }

    /// Runs one pass, and appends its tables to the groups.
    async fn add_pass(
        &self,
        mut groups: Groups,
        pass: &SeriesQuery,
    ) -> Result<QueryResult<Groups>, QueryError> {
        let add_tables = move |merger: SeriesMerger| {
            let warnings = Warnings {
                truncated: merger.is_truncated().then(|| TOO_MANY_GROUPS.into()),
                approximate: merger.is_approximate(),
                accuracy: merger.count_accuracy(),
                ..Warnings::default()
            };
            groups.add_tables(merger);
            Ok((groups, warnings))
        };
        let mut answer = self.merged_series(pass, Reports::none(), add_tables).await?;

        let (groups, warnings) = &mut answer.value;
        answer.warnings.merge(std::mem::take(warnings));
        groups.memory.merge(std::mem::take(&mut answer.memory));
        Ok(answer.map(|(groups, _)| groups))
    }

    fn pass_planner(&self, caller: &Caller, aggregate: Aggregate) -> PassPlanner {
        PassPlanner {
            caller: caller.clone(),
            series_max: self.settings_for(caller).series_max,
            extrapolation: aggregate.extrapolate.then(|| self.extrapolation(caller)),
            aggregate,
        }
    }
}
