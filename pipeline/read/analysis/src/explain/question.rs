//! What is to be explained: which requests, and against which baseline.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_query::QueryError;
use vivace_traceql::ast::{BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, Query, SpansetExpr, Stage};

/// What is to be explained. With none of the last three fields, there is no baseline.
#[derive(Clone, Debug)]
pub struct Question {
    /// The topmost spans that match are the requests. Default: all roots.
    pub requests: Option<FieldExpr>,
    /// The window in which they start.
    pub range: Range<UnixNanos>,
    /// The requests of the baseline. Default: as in the window.
    pub baseline_requests: Option<FieldExpr>,
    /// The time of the baseline. Default: the window.
    pub baseline_range: Option<Range<UnixNanos>>,
    /// The durations of the requests, in nanoseconds. With the window, they are a box in a heatmap.
    pub durations: Option<Range<u64>>,
}

/// The spans that a side is sampled from.
pub(super) struct Selection {
    pub(super) filter: FieldExpr,
    pub(super) range: Range<UnixNanos>,
}

impl Question {
    pub(super) fn validate(&self) -> Result<(), QueryError> {
        if self.durations.as_ref().is_some_and(Range::is_empty) {
            return Err(QueryError::Invalid("minDuration must be below maxDuration".into()));
        }
        if self.baseline_range.as_ref().is_some_and(Range::is_empty) {
            return Err(QueryError::Invalid("the baseline must start before it ends".into()));
        }
        Ok(())
    }

    /// The window, then the baseline if there is one.
    pub(super) fn selections(&self) -> Vec<Selection> {
        let requests = self.requests.clone().unwrap_or_else(roots);

        let mut conditions = vec![requests.clone()];
        if let Some(durations) = &self.durations {
            conditions.extend(duration_bound(BinaryOp::GreaterOrEqual, durations.start));
            conditions.extend(duration_bound(BinaryOp::Less, durations.end));
        }
        let mut selections =
            vec![Selection { filter: FieldExpr::all(conditions), range: self.range.clone() }];

        if self.compares_groups() || self.baseline_range.is_some() {
            selections.push(Selection {
                filter: self.baseline_requests.clone().unwrap_or(requests),
                range: self.baseline_range.as_ref().unwrap_or(&self.range).clone(),
            });
        }
        selections
    }

    /// Whether a request that was sampled for the baseline lies in the box, or in a window within the baseline's time.
    pub(super) fn excludes_from_baseline(&self, start: u64, duration: u64) -> bool {
        if self.baseline_requests.is_some() || !self.range.contains(&UnixNanos(start)) {
            return false;
        }

        let reaches_beyond_window =
            |baseline: &Range<UnixNanos>| baseline.start < self.range.start || baseline.end > self.range.end;
        match &self.durations {
            Some(durations) => durations.contains(&duration),
            None => self.baseline_range.as_ref().is_some_and(reaches_beyond_window),
        }
    }

    /// Whether the sides differ in more than their time: by their filters, or by a box in a heatmap.
    pub(super) const fn compares_groups(&self) -> bool {
        self.baseline_requests.is_some() || self.durations.is_some()
    }

    /// Whether the sides are the same requests at separate times. Only then do their numbers tell of traffic.
    pub(super) fn compares_times(&self) -> bool {
        let is_apart_from_window = |baseline: &Range<UnixNanos>| {
            baseline.end <= self.range.start || baseline.start >= self.range.end
        };
        !self.compares_groups() && self.baseline_range.as_ref().is_some_and(is_apart_from_window)
    }

    /// Whether it is about some requests only, so that the queries of its findings must select them, too.
    pub(super) const fn narrows_requests(&self) -> bool {
        self.requests.is_some() || self.durations.is_some()
    }
}

/// None for an open end of a box, which is 0 or too large for TraceQL.
fn duration_bound(op: BinaryOp, nanos: u64) -> Option<FieldExpr> {
    let nanos = i64::try_from(nanos).ok().filter(|nanos| *nanos > 0)?;
    Some(Intrinsic::Duration.op(op, Literal::Duration(nanos)))
}

/// The requests of a question that names none.
pub fn roots() -> FieldExpr {
    Intrinsic::NestedSetParent.op(BinaryOp::Less, 0)
}

/// Parses a query that selects requests; none if it is blank.
pub fn filter(text: &str) -> Result<Option<FieldExpr>, QueryError> {
    if text.trim().is_empty() {
        return Ok(None);
    }

    let query = vivace_traceql::parse(text).map_err(|error| QueryError::Invalid(error.to_string()))?;
    filter_of(&query)
}

/// The condition of a query that selects requests; none for `{ }`.
pub fn filter_of(query: &Query) -> Result<Option<FieldExpr>, QueryError> {
    let advice = r#"requests are selected by a span filter, such as { resource.service.name = "orders" }"#;
    let invalid = || Err(QueryError::Invalid(advice.into()));
    let Body::Spans(pipeline) = &query.body else { return invalid() };

    let mut conditions = Vec::new();
    for stage in &pipeline.stages {
        match stage {
            Stage::Select(_)
            | Stage::Spansets(SpansetExpr::Filter(FieldExpr::Literal(Literal::Bool(true)))) => {}
            Stage::Spansets(SpansetExpr::Filter(condition)) => conditions.push(condition.clone()),
            _ => return invalid(),
        }
    }
    Ok((!conditions.is_empty()).then(|| FieldExpr::all(conditions)))
}
