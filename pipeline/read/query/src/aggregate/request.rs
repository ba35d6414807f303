//! The request for an aggregate. It is plain data, so that a planner can see what each grouping needs.

use std::ops::Range;
use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_traceql_evaluation::Grid;
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, Pipeline};

/// Groupings of the spans that started in one time range. They share their passes over the data.
#[derive(Clone, Debug)]
pub struct Aggregate {
    pub(super) groupings: Vec<Grouping>,
    /// When the spans started. The tenant's limit for metrics queries applies to it.
    pub range: Range<UnixNanos>,
    /// Groupings that are added count only the spans that meet this condition.
    pub within: Option<FieldExpr>,
    /// The spans of this time before the range count, too.
    pub lookback: Duration,
    /// The intervals of each group; none: a single one.
    pub grid: Option<Grid>,
    /// Whether a [long span](vivace_model::span_time::LONG_SPAN_NANOS) counts when it ends, and not when it starts.
    /// That takes a further pass.
    pub by_end: bool,
    /// Only in that pass: all its spans end at this time or later.
    pub(super) ends_since: UnixNanos,
    /// The field that says whether a span has failed: `span:outcome`, or `status`, which needs no other column.
    pub errors_by: Intrinsic,
    /// Whether a sampled span counts for all the spans that it stands for.
    pub extrapolate: bool,
    /// Whether estimates from a sample may answer, as with the hint `sample=true`. The warnings say if they did.
    pub estimate: bool,
    /// Whether it fails with [`GivenUp`](crate::QueryError::GivenUp) if rollups suit it, but leave too much to scan.
    /// They lack the dimensions that have nearly as many values as there are spans.
    pub needs_rollups: bool,
    /// Groups of each grouping that a job returns; none: as many as series of a metrics query.
    pub job_groups_max: Option<usize>,
    /// Whether each grouping gets a pass of its own if they are too large together. Otherwise its quantiles then
    /// become approximate, which is too coarse to rank groups by.
    pub ranks_groups: bool,
    /// Whether an aggregate in parts first tries a single pass. The borders between passes move with the range, and the
    /// results of the row groups that they cut are never used again.
    pub expects_few_groups: bool,
    /// Whether it counts calls between services, as the service map does. Then a caller with a mask may group by
    /// visible parents. With this or [`Self::origins`], spans are joined by the rule of
    /// [`vivace_traceql_evaluation::joins`].
    pub accepts_calls: bool,
    /// Whether the groupings are those of error groups, so that counted errors may answer.
    pub origins: bool,
}

/// Which spans are grouped by what, and what is measured of each group.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Grouping {
    /// The engine adds the caller's mask.
    pub(super) spans: Pipeline,
    /// Empty: one group. Under a mask, an attribute of the parent leaves out the spans without a visible parent.
    pub(super) by: Vec<Attribute>,
    pub(super) measures: Measures,
}

/// The measures of a group besides its count. The spans should have a number in each attribute that is measured; the
/// count may leave out the others.
#[derive(Clone, Debug, PartialEq)]
pub struct Measures {
    /// The number of failed spans.
    pub errors: bool,
    /// The sum of this attribute.
    pub sum: Option<Attribute>,
    /// The minimum of this attribute.
    pub min: Option<Attribute>,
    /// The maximum of this attribute.
    pub max: Option<Attribute>,
    /// A sketch of the durations, for quantiles.
    pub sketch: bool,
    /// One span as an example. The remote source may have none.
    pub exemplar: bool,
}

/// Names a grouping in the result of its aggregate.
#[derive(Clone, Copy, Debug)]
pub struct GroupingId(pub(super) usize);

impl Aggregate {
    /// An aggregate without groupings.
    pub fn new(range: Range<UnixNanos>) -> Self {
        Self {
            groupings: Vec::new(),
            range,
            within: None,
            lookback: Duration::ZERO,
            grid: None,
            by_end: false,
            ends_since: UnixNanos(0),
            errors_by: Intrinsic::Outcome,
            extrapolate: false,
            estimate: false,
            needs_rollups: false,
            job_groups_max: None,
            ranks_groups: false,
            expects_few_groups: false,
            accepts_calls: false,
            origins: false,
        }
    }

    /// Adds a grouping.
    pub fn group(&mut self, spans: Pipeline, by: &[Attribute], measures: Measures) -> GroupingId {
        let spans = match &self.within {
            Some(condition) => spans.and(condition.clone()),
            None => spans,
        };

        self.groupings.push(Grouping { spans, by: by.to_vec(), measures });
        GroupingId(self.groupings.len() - 1)
    }

    /// Adds a grouping that only counts.
    pub fn count(&mut self, spans: Pipeline, by: &[Attribute]) -> GroupingId {
        self.group(spans, by, Measures::COUNT)
    }

    /// The range with its lookback, in Unix nanoseconds.
    pub(super) fn time(&self) -> Range<u64> {
        self.range.start.before(self.lookback).0..self.range.end.0
    }

    /// The same groupings of another time.
    pub(super) fn during(&self, time: Range<u64>, grid: Option<Grid>) -> Self {
        let range = UnixNanos(time.start)..UnixNanos(time.end);
        Self { range, lookback: Duration::ZERO, grid, ..self.clone() }
    }
}

impl Measures {
    /// Only the count.
    pub const COUNT: Self =
        Self { errors: false, sum: None, min: None, max: None, sketch: false, exemplar: false };

    /// Errors, and the minimum, maximum and sketch of durations.
    pub fn latency() -> Self {
        let duration = Some(Attribute::from(Intrinsic::Duration));
        Self { errors: true, min: duration.clone(), max: duration, sketch: true, ..Self::COUNT }
    }

    /// The earliest start and the latest end.
    pub fn times() -> Self {
        Self { min: Some(Intrinsic::StartTime.into()), max: Some(Intrinsic::EndTime.into()), ..Self::COUNT }
    }
}
