//! Decides whether rollups can answer a query, whatever is stored.
//! Owns: what masks, steps and attributes rule out. Does not own: the dimensions of tables (vivace-rollups).

use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::attributes::TagLookup;
use vivace_model::schema::AttributeScope;
use vivace_model::time_units::MINUTE;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_rollups::Table;
use vivace_traceql_evaluation::{CompiledQuery, EXEMPLAR_PER_SERIES, RollupNeeds};
use vivace_traceql_syntax::ast::{Attribute, Body, Intrinsic, MetricsExpr, Query, Reach, Target, Visit};

use super::planner::{Counted, SearchQuery};
use super::slowest;
use crate::plan_report::Reason;

/// A shorter step must not cut periods, because about everything would be scanned.
const CUTTING_STEP_MIN: u64 = 5 * MINUTE;

impl SearchQuery {
    /// Decides what rollups have for a user's query.
    pub(super) fn suit_counts(&mut self, query: &Query, compiled: &CompiledQuery) {
        if self.is_for_slowest() {
            self.suits.counts_path = AccessPath::Calls;
            self.accept(Ok(slowest::suit(compiled)));
            return;
        }

        let needs = needs_of(compiled, query, &self.search);
        if let Ok(needs) = &needs
            && needs.attributes.iter().any(|attribute| !attribute.is_own())
        {
            // The answer must not depend on whether the step, the mask and the compactor let counts be used.
            self.accept_calls();
        }
        self.accept(needs.map(|needs| Counted::Tables(needs.clone())));
    }

    /// Makes it a query of calls between services, whose scans join spans as counts do.
    pub(crate) const fn accept_calls(&mut self) {
        self.suits.counts_path = AccessPath::Calls;
        if let Some(Kind::Series(kind)) = &mut self.search.kind {
            kind.limits_joins = true;
        }
    }

    /// Lets counted errors answer the query of error groups.
    pub(crate) fn accept_errors(&mut self) {
        self.accept_calls();

        let has_ratios = matches!(&self.search.kind, Some(Kind::Series(kind)) if has_sampling_ratios(kind));
        self.accept(if has_ratios { Err(Reason::SamplingRatios) } else { Ok(Counted::Errors) });
    }

    /// Counted roles depend on all spans, so they answer only as far as the mask cannot change them.
    fn accept(&mut self, counted: Result<Counted, Reason>) {
        let reach_max = match &self.caller.mask {
            None => Reach::Trace,
            // Where it splits an instance, the job leaves a gap.
            Some(mask) if mask.tests_only_resources() => Reach::Instance,
            Some(_) => Reach::Span,
        };

        self.suits.counts = match counted {
            Ok(counted) if counted.reach() > reach_max => Err(Reason::Mask),
            Ok(_) if self.search.end == 0 => Err(Reason::ShortRange),
            other => other,
        };
    }

    /// What rollups have for it, if these resource attributes are configured.
    pub(crate) fn counted_with(&self, configured: &[String]) -> Result<&Counted, Reason> {
        let counted = self.suits.counts.as_ref().map_err(Reason::clone)?;
        let tables = match counted {
            Counted::Tables(needs) => tables_for(needs, configured)?,
            Counted::Errors => vec![Table::Errors],
            Counted::Durations { .. } => Vec::new(),
        };

        let suits_steps = tables.iter().all(|table| suits_step(&self.search, table.shortest_period()));
        if suits_steps { Ok(counted) } else { Err(Reason::Step) }
    }
}

impl Counted {
    /// Which other spans decide what a span adds to the answer.
    pub(crate) fn reach(&self) -> Reach {
        match self {
            Self::Tables(needs) => needs.reach(),
            _ => Reach::Trace,
        }
    }
}

/// What a query needs of tables. It fails unless some configuration gives them all of that.
fn needs_of<'a>(
    compiled: &'a CompiledQuery,
    query: &Query,
    search: &Search,
) -> Result<&'a RollupNeeds, Reason> {
    let needs = match (&search.kind, &query.body) {
        (Some(Kind::Series(kind)), Body::Metrics(metrics)) => needs_of_series(compiled, kind, metrics)?,
        // Without a filter, the names answer it.
        (Some(Kind::TagValues(_)), _) if TagLookup::of(search).is_none() => {
            compiled.rollup_needs().ok_or(Reason::FullTraces)?
        }
        _ => return Err(Reason::OtherKind),
    };

    let mut resource_keys = Vec::new();
    for attribute in &needs.attributes {
        if let Target::Scoped(AttributeScope::Resource, key) | Target::Unscoped(key) = &attribute.target {
            resource_keys.push(key.to_string());
        }
    }
    tables_for(needs, &resource_keys).or_else(|_| tables_for(needs, &[]))?;
    Ok(needs)
}

fn needs_of_series<'a>(
    compiled: &'a CompiledQuery,
    kind: &SeriesKind,
    metrics: &MetricsExpr,
) -> Result<&'a RollupNeeds, Reason> {
    compiled.rollup_needs().ok_or_else(|| match unsupported_function(metrics) {
        Some(reason) => reason,
        None if kind.exemplars_max == EXEMPLAR_PER_SERIES => Reason::Exemplars,
        None if has_sampling_ratios(kind) => Reason::SamplingRatios,
        None => Reason::FullTraces,
    })
}

/// Rollups have the weights of trace states only.
fn has_sampling_ratios(kind: &SeriesKind) -> bool {
    kind.extrapolation.as_ref().is_some_and(|weights| !weights.ratio_keys.is_empty())
}

fn suits_step(search: &Search, period: u64) -> bool {
    let Some(Kind::Series(kind)) = &search.kind else { return true };

    let is_at_periods = kind.step.is_multiple_of(period) && kind.grid_start.is_multiple_of(period);
    is_at_periods || kind.intervals == 1 || kind.step >= CUTTING_STEP_MIN
}

/// The table of each pipeline, or why one has none.
fn tables_for(needs: &RollupNeeds, configured: &[String]) -> Result<Vec<Table>, Reason> {
    if let Some(tables) = Table::of_pipelines(needs, configured) {
        return Ok(tables);
    }

    let tables = Table::OF_METRICS.map(|table| table.dimensions(configured));
    require_dimensions(&needs.attributes, &tables.concat())?;

    let conflict = needs
        .by_pipeline
        .iter()
        .find_map(|indexes| conflict_among(indexes.iter().map(|index| &needs.attributes[*index]), &tables));
    Err(conflict.unwrap_or(Reason::OtherKind))
}

/// Names the attribute that rules out the last table, and the one that has ruled out others before it.
fn conflict_among<'a>(
    attributes: impl Iterator<Item = &'a Attribute>,
    tables: &[Vec<Attribute>],
) -> Option<Reason> {
    let mut remaining: Vec<_> = tables.iter().collect();
    let mut first = String::new();

    for attribute in attributes {
        let count_before = remaining.len();
        remaining.retain(|dimensions| attribute.position_in(dimensions).is_some());

        if remaining.is_empty() {
            return Some(Reason::Combination { first, second: attribute.to_string() });
        }
        if remaining.len() < count_before {
            first = attribute.to_string();
        }
    }
    None
}

/// Names the first of the attributes that is no dimension.
fn require_dimensions(attributes: &[Attribute], dimensions: &[Attribute]) -> Result<(), Reason> {
    let Some(missing) = attributes.iter().find(|attribute| attribute.position_in(dimensions).is_none())
    else {
        return Ok(());
    };

    let scoped = match &missing.target {
        Target::Intrinsic(Intrinsic::Duration) => return Err(Reason::Duration),
        _ if missing.needs_trace() => return Err(Reason::FullTraces),
        Target::Unscoped(key) => {
            Some(Attribute::new(Target::Scoped(AttributeScope::Resource, Arc::clone(key))))
        }
        _ => None,
    };
    let scoped = scoped.filter(|scoped| scoped.position_in(dimensions).is_some());

    Err(Reason::Attribute { name: missing.to_string(), scoped: scoped.map(|scoped| scoped.to_string()) })
}

/// Counts measure only durations, and the sum of self times.
fn unsupported_function(metrics: &MetricsExpr) -> Option<Reason> {
    if metrics.is_comparison() {
        return Some(Reason::Comparison);
    }
    metrics.metrics_pipelines().find_map(|(_, function, _)| {
        let measured = std::slice::from_ref(function.attribute()?);
        require_dimensions(measured, &[Intrinsic::Duration.into()]).err()
    })
}
