//! What is to be explained: which requests, and against which baseline.

use std::borrow::Cow;
use std::ops::Range;

use vivace_api::changes::Culprit;
use vivace_incidents::Detection;
use vivace_model::UnixNanos;
use vivace_query::{CompleteTime, QueryError};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal};

use super::request_query::RequestQuery;
use super::statistics::{BASELINE, WINDOW};

/// What is to be explained. Without other requests, another range or durations, there is no baseline.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// The topmost spans that match are the requests.
    pub requests: RequestQuery,
    /// The window in which they start.
    pub range: Range<UnixNanos>,
    /// The requests of the baseline. Default: as in the window.
    pub baseline_requests: Option<RequestQuery>,
    /// The time of the baseline. Default: the window.
    pub baseline_range: Option<Range<UnixNanos>>,
    /// The durations of the requests, in nanoseconds. With the window, they are a box in a heatmap.
    pub durations: Option<Range<u64>>,
    /// A service whose release since the baseline did not come with the change, and so is not its cause.
    pub unrelated_release: Option<String>,
    /// The culprits of the incident that is asked about, which are empty if all spans are missing.
    /// Without an incident, the samples decide.
    pub culprits: Option<Vec<Culprit>>,
    /// Where to look for an open incident, if the baseline is no different.
    pub detection: Detection,
    /// The first side whose time has no complete stretch, if there is one. The explanation sets it.
    pub incomplete_side: Option<usize>,
    /// Whether a side was cut to such a stretch. The explanation sets this, too.
    pub is_cut: bool,
}

/// The spans that a side is sampled from.
pub(super) struct Selection {
    pub(super) query: RequestQuery,
    pub(super) range: Range<UnixNanos>,
}

impl Question {
    /// Compares the requests in traces of these durations, in nanoseconds, with those in all other traces.
    pub fn divide_by_trace_duration(&mut self, durations: &Range<u64>) -> Result<(), QueryError> {
        let bound = |op, nanos| duration_bound(Intrinsic::TraceDuration, op, nanos);
        let inside = [bound(BinaryOp::GreaterOrEqual, durations.start), bound(BinaryOp::Less, durations.end)];
        let outside =
            [bound(BinaryOp::Less, durations.start), bound(BinaryOp::GreaterOrEqual, durations.end)];

        if durations.is_empty() {
            return Err(QueryError::Invalid("minTraceDuration must be below maxTraceDuration".into()));
        }
        if self.baseline_requests.is_some() {
            return Err(QueryError::Invalid("give either baselineQuery, or durations of traces".into()));
        }

        let requests = self.requests.clone().or_roots();
        self.baseline_requests = Some(requests.clone().and(FieldExpr::any(outside.into_iter().flatten())));
        self.requests = inside.into_iter().flatten().fold(requests, RequestQuery::and);
        Ok(())
    }

    pub(super) fn validate(&self) -> Result<(), QueryError> {
        if self.durations.as_ref().is_some_and(Range::is_empty) {
            return Err(QueryError::Invalid("minDuration must be below maxDuration".into()));
        }
        if self.baseline_range.as_ref().is_some_and(Range::is_empty) {
            return Err(QueryError::Invalid("the baseline must start before it ends".into()));
        }
        Ok(())
    }

    /// Cuts both sides of a comparison to their longest complete stretch. A description may be of any traces.
    pub(super) fn keep_complete_time(&mut self, complete_time: impl Fn(&Range<UnixNanos>) -> CompleteTime) {
        if self.selections().len() == 1 {
            return;
        }

        let sides = [(WINDOW, Some(&mut self.range)), (BASELINE, self.baseline_range.as_mut())];
        for (side, range) in sides {
            let Some(range) = range.filter(|range| !range.is_empty()) else { continue };
            match complete_time(range).longest_within(range) {
                Some(stretch) => self.is_cut |= std::mem::replace(range, stretch) != *range,
                None => self.incomplete_side = self.incomplete_side.or(Some(side)),
            }
        }
    }

    /// The window, then the baseline if there is one.
    pub(super) fn selections(&self) -> Vec<Selection> {
        let requests = self.requests.clone().or_roots();

        let mut query = requests.clone();
        if let Some(durations) = &self.durations {
            query.conditions.extend(duration_bound(
                Intrinsic::Duration,
                BinaryOp::GreaterOrEqual,
                durations.start,
            ));
            query.conditions.extend(duration_bound(Intrinsic::Duration, BinaryOp::Less, durations.end));
        }
        let mut selections = vec![Selection { query, range: self.range.clone() }];

        if self.compares_groups() || self.baseline_range.is_some() {
            selections.push(Selection {
                query: self.baseline_requests.clone().map_or(requests, RequestQuery::or_roots),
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

    /// The operation of the incident that is asked about. Its query names that one first.
    pub(super) fn incident_operation(&self) -> Option<Cow<'_, str>> {
        self.culprits.as_ref()?;
        self.requests.conditions.iter().find_map(first_operation)
    }

    /// Whether it is about some requests only, so that the queries of its findings must select them, too.
    pub(super) const fn narrows_requests(&self) -> bool {
        !self.requests.is_all() || self.durations.is_some()
    }
}

fn first_operation(condition: &FieldExpr) -> Option<Cow<'_, str>> {
    let FieldExpr::Binary { op, left, right } = condition else { return None };
    match (op, &**left, &**right) {
        (BinaryOp::And | BinaryOp::Or, ..) => first_operation(left).or_else(|| first_operation(right)),
        (BinaryOp::Equal, FieldExpr::Attribute(attribute), FieldExpr::Literal(name)) => {
            (attribute.target == Attribute::from(Intrinsic::Operation).target).then(|| name.plain())
        }
        _ => None,
    }
}

/// None for an open end of a box, which is 0 or too large for TraceQL.
fn duration_bound(duration: Intrinsic, op: BinaryOp, nanos: u64) -> Option<FieldExpr> {
    let nanos = i64::try_from(nanos).ok().filter(|nanos| *nanos > 0)?;
    Some(duration.op(op, Literal::Duration(nanos)))
}
