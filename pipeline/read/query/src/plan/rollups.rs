//! The access path of rollups, which answer a metrics query or a filtered lookup of values in place of blocks.
//! Owns: which queries use rollups, and the jobs that scan the gaps which a querier reports.
//! Does not own: which pages are read (vivace-digest), what is a gap (vivace-traceql).

use std::cmp::Reverse;
use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::attributes::TagLookup;
use vivace_digest::rollups::{NeededPages, Table, shortest_period};
use vivace_digest::{Cover, Covered, SectionKind};
use vivace_model::scan::TimeRange;
use vivace_model::schema::AttributeScope;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_traceql::ast::{Attribute, Body, Intrinsic, MetricsExpr, MetricsFunction, Query, Target};
use vivace_traceql::rollup::Cuts;
use vivace_traceql::{CompiledQuery, EXEMPLAR_PER_SERIES, RollupNeeds};

use super::planner::{Planner, RollupFormat};
use super::reason::Reason;
use super::scope::ROW_GROUP_ROWS;
use super::work::{Blocks, Plan, RollupRead, SpanPart, Work};

/// Rollups have few exemplars for a shorter range, which is cheap to scan.
const RANGE_MIN: u64 = HOUR;
/// A shorter step must not cut periods, because about everything would be scanned.
const CUTTING_STEP_MIN: u64 = 5 * MINUTE;
/// The scan of a gap takes a job, and reads about this many spans, however few the gap has.
const SPANS_PER_GAP: u64 = 2 * ROW_GROUP_ROWS;
/// The block of an import may have a few spans in each of thousands of hours.
const GAP_HOURS_MAX: u64 = 72;

/// The formats of rollups that answer most of a search. There is at least one.
pub(super) fn suit(
    compiled: &CompiledQuery,
    query: &Query,
    search: &Search,
) -> Result<Vec<RollupFormat>, Reason> {
    let needs = match (&search.kind, &query.body) {
        (Some(Kind::Series(kind)), Body::Metrics(metrics)) => needs_of_series(compiled, kind, metrics)?,
        // Without a filter, the names answer it.
        (Some(Kind::TagValues(_)), _) if TagLookup::of(search).is_none() => {
            compiled.rollup_needs().ok_or(Reason::FullTraces)?
        }
        _ => return Err(Reason::OtherKind),
    };
    require_table(&needs.attributes)?;

    if search.end.saturating_sub(search.start) < RANGE_MIN {
        return Err(Reason::ShortRange);
    }

    let mut formats = Vec::new();
    for kind in SectionKind::ROLLUPS {
        let Some(table) = Table::having(&needs.attributes, kind) else { continue };
        let period = shortest_period(kind, table, needs.durations);
        if suits_step(search, period) {
            let pages = NeededPages::new(table, needs.durations, &compiled.condition());
            formats.push(RollupFormat { kind, period, pages });
        }
    }
    if formats.is_empty() { Err(Reason::Step) } else { Ok(formats) }
}

fn needs_of_series<'a>(
    compiled: &'a CompiledQuery,
    kind: &SeriesKind,
    metrics: &MetricsExpr,
) -> Result<&'a RollupNeeds, Reason> {
    if compiled.needs_full_trace() {
        return Err(Reason::FullTraces);
    }

    let has_ratios = kind.extrapolation.as_ref().is_some_and(|weights| !weights.ratio_keys.is_empty());
    compiled.rollup_needs().ok_or_else(|| match unsupported_function(metrics) {
        Some(reason) => reason,
        None if kind.exemplars_max == EXEMPLAR_PER_SERIES => Reason::Exemplars,
        None if has_ratios => Reason::SamplingRatios,
        None => Reason::FullTraces,
    })
}

fn suits_step(search: &Search, period: u64) -> bool {
    let Some(Kind::Series(kind)) = &search.kind else { return true };

    let is_at_periods = kind.step.is_multiple_of(period) && kind.grid_start.is_multiple_of(period);
    is_at_periods || kind.step >= CUTTING_STEP_MIN
}

/// Says why no table has all the attributes.
fn require_table(attributes: &[Attribute]) -> Result<(), Reason> {
    let dimensions = [Table::Operations.dimensions(), Table::Instances.dimensions()].concat();
    require_dimensions(attributes, &dimensions)?;

    let first_outside = |table: Table| attributes.iter().find(|attribute| !table.has(attribute));
    match (first_outside(Table::Instances), first_outside(Table::Operations)) {
        (Some(of_operation), Some(of_instance)) => {
            Err(Reason::Combination { first: of_operation.to_string(), second: of_instance.to_string() })
        }
        _ => Ok(()),
    }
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
        let formats = match &self.query.suits.rollups {
            Ok(formats) => formats,
            Err(reason) => {
                plan.reject(AccessPath::Rollups, reason.clone());
                return blocks;
            }
        };

        let kinds: Vec<SectionKind> = formats.iter().map(|format| format.kind).collect();
        let Cover { covered, mut rest } = self.partition.cover_with_any(SectionKind::Rollups, &kinds, blocks);
        if !rest.is_empty() {
            plan.reject(AccessPath::Rollups, self.without_digest());
        }

        let mut is_cut_too_often = false;
        for Covered { digest, section, blocks } in covered {
            let read = RollupRead { section, blocks: blocks.into_iter().map(|(_, block)| block).collect() };
            if formats.iter().any(|format| digest.has(format.kind) && self.has_few_cuts(&read, format.period))
            {
                plan.jobs.push(Work::Rollups(read));
            } else {
                is_cut_too_often = true;
                rest.extend(read.blocks);
            }
        }

        if is_cut_too_often {
            plan.reject(AccessPath::Rollups, Reason::Step);
            rest.sort_by_key(|block| Reverse(block.end_max));
        }
        rest
    }

    /// Whether scanning the periods that the query cuts costs less than scanning the blocks.
    fn has_few_cuts(&self, read: &RollupRead, period: u64) -> bool {
        let Some(cuts) = Cuts::of(&self.query.search) else { return true };
        cuts.within(&read.time(), period).count() as u64 <= self.gaps_max(read)
    }

    /// With more gaps, it is cheaper to scan the blocks: where spans are sparse, many scans of gaps would read the same
    /// row group. One gap an hour for some days, and the ends of the range, are always fine.
    fn gaps_max(&self, read: &RollupRead) -> u64 {
        let search = &self.query.search;
        let time = read.time();
        let hours = time.end.min(search.end).saturating_sub(time.start.max(search.start)).div_ceil(HOUR);

        let spans = self.estimator().spans_of_all(&read.blocks);
        (hours.min(GAP_HOURS_MAX) + 2).max(spans as u64 / SPANS_PER_GAP)
    }

    /// Scans the gaps of rollups, or all their blocks if there are too many. Without `gaps`, the querier has declined
    /// the rollups.
    pub(super) fn after_rollups(&self, read: &RollupRead, gaps: Option<Vec<TimeRange>>) -> Plan {
        let mut plan = Plan::default();
        let reason = if gaps.is_some() { Reason::Gaps } else { Reason::Declined };
        plan.reject(AccessPath::Rollups, reason);

        let Some(gaps) = gaps.filter(|gaps| gaps.len() as u64 <= self.gaps_max(read)) else {
            plan.jobs = self.span_scans(read.blocks.clone(), &SpanPart::All);
            plan.supersedes_parent = true;
            return plan;
        };

        for gap in gaps {
            let blocks: Blocks = read.blocks.iter().filter(|block| block.overlaps(&gap)).cloned().collect();
            plan.jobs.extend(self.span_scans(blocks, &SpanPart::During(gap)));
        }
        plan
    }
}
