//! The access path of rollups, which answer a metrics query in place of blocks.
//! Owns: which queries use rollups, and the jobs that scan the gaps which a querier reports.
//! Does not own: which pages are read (vivace-digest), what is a gap (vivace-traceql).

use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::rollups::DIMENSIONS;
use vivace_digest::{Cover, Covered, SectionKind};
use vivace_model::scan::TimeRange;
use vivace_model::schema::AttributeScope;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql::ast::{Attribute, Body, Intrinsic, MetricsExpr, MetricsFunction, Query, Target};
use vivace_traceql::{CompiledQuery, EXEMPLAR_PER_SERIES};

use super::planner::Planner;
use super::reason::Reason;
use super::work::{Blocks, Plan, RollupRead, Work};

/// Rollups have few exemplars for a shorter range, which is cheap to scan.
const RANGE_MIN: u64 = HOUR;
/// Intervals that cut minutes must be this long, because each cut minute takes a job.
const CUTTING_STEP_MIN: u64 = HOUR;

/// Whether rollups answer most of a search.
pub(super) fn suit(compiled: &CompiledQuery, query: &Query, search: &Search) -> Result<(), Reason> {
    let (Some(Kind::Series(kind)), Body::Metrics(metrics)) = (&search.kind, &query.body) else {
        return Err(Reason::OtherKind);
    };

    if compiled.needs_full_trace() {
        return Err(Reason::FullTraces);
    }

    let Some(needs) = compiled.rollup_needs() else {
        let has_ratios = kind.extrapolation.as_ref().is_some_and(|weights| !weights.ratio_keys.is_empty());
        return Err(match unsupported_function(metrics) {
            Some(reason) => reason,
            None if kind.exemplars_max == EXEMPLAR_PER_SERIES => Reason::Exemplars,
            None if has_ratios => Reason::SamplingRatios,
            None => Reason::FullTraces,
        });
    };
    require_dimensions(&needs.attributes, &DIMENSIONS)?;

    if search.end.saturating_sub(search.start) < RANGE_MIN {
        return Err(Reason::ShortRange);
    }

    let is_at_minutes = kind.step.is_multiple_of(MINUTE) && kind.grid_start.is_multiple_of(MINUTE);
    if is_at_minutes || kind.step >= CUTTING_STEP_MIN { Ok(()) } else { Err(Reason::Step) }
}

/// Names the first of the attributes that is no dimension.
pub(super) fn require_dimensions(attributes: &[Attribute], dimensions: &[Attribute]) -> Result<(), Reason> {
    let Some(missing) = attributes.iter().find(|attribute| attribute.position_in(dimensions).is_none())
    else {
        return Ok(());
    };

    let scoped = match &missing.target {
        Target::Intrinsic(Intrinsic::Duration) => return Err(Reason::Duration),
        Target::Unscoped(key) => {
            Some(Attribute::new(Target::Scoped(AttributeScope::Resource, Arc::clone(key))))
        }
        _ => None,
    };
    let scoped = scoped.filter(|scoped| scoped.position_in(dimensions).is_some());

    Err(Reason::Attribute { name: missing.to_string(), scoped: scoped.map(|scoped| scoped.to_string()) })
}

/// Rollups count spans, and measure nothing but their durations.
fn unsupported_function(metrics: &MetricsExpr) -> Option<Reason> {
    match metrics {
        MetricsExpr::Pipeline { function: MetricsFunction::Compare { .. }, .. } => Some(Reason::Comparison),
        MetricsExpr::Pipeline { function, .. } => {
            let measured = std::slice::from_ref(function.attribute()?);
            require_dimensions(measured, &[Intrinsic::Duration.into()]).err()
        }
        MetricsExpr::Stage { input, .. } => unsupported_function(input),
        MetricsExpr::Binary { left, right, .. } => {
            unsupported_function(left).or_else(|| unsupported_function(right))
        }
        MetricsExpr::Number(_) => None,
    }
}

impl Planner<'_> {
    /// Adds a job for each digest that has rollups of the blocks. Returns the other blocks.
    pub(super) fn add_rollup_jobs(&self, plan: &mut Plan, blocks: Blocks) -> Blocks {
        if let Err(reason) = &self.query.suits.rollups {
            plan.reject(AccessPath::Rollups, reason.clone());
            return blocks;
        }

        let Cover { covered, rest } = self.partition.cover(SectionKind::Rollups, blocks);
        for Covered { section, blocks, .. } in covered {
            let blocks = blocks.into_iter().map(|(_, block)| block).collect();
            plan.jobs.push(Work::Rollups(RollupRead { section, blocks }));
        }

        if !rest.is_empty() {
            plan.reject(AccessPath::Rollups, self.without_digest());
        }
        rest
    }

    /// Scans the gaps of rollups. Without `gaps`, the querier has declined them, and all their blocks are scanned.
    pub(super) fn after_rollups(&self, read: &RollupRead, gaps: Option<Vec<TimeRange>>) -> Plan {
        let mut plan = Plan::default();
        let Some(gaps) = gaps else {
            plan.jobs = self.span_scans(read.blocks.clone(), None);
            plan.reject(AccessPath::Rollups, Reason::Declined);
            return plan;
        };

        for gap in gaps {
            let blocks = read.blocks.iter().filter(|block| block.overlaps(&gap)).cloned().collect();
            plan.jobs.extend(self.span_scans(blocks, Some(gap)));
        }

        plan.reject(AccessPath::Rollups, Reason::Gaps);
        plan
    }
}
