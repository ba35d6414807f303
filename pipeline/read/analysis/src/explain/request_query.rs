//! The query that selects the requests of an explanation.
//! Owns: dividing any TraceQL into the conditions that all its returned spans meet, and the rest.
//! Guarantee: changing the conditions keeps the rest, such as a structure, `||` between filters, or `count() > 2`.

use std::mem::replace;

use vivace_query::QueryError;
use vivace_traceql::ast::{
    BinaryOp, Body, FieldExpr, Literal, MetricsExpr, Pipeline, Query, SpansetExpr, SpansetOp, Stage,
};

/// Selects spans. The topmost of them are requests, so the default stands for the roots of all traces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestQuery {
    /// The query without the conditions; none if it is only a filter.
    rest: Option<Pipeline>,
    /// The parts between `&&` of the filter that all returned spans meet.
    pub(super) conditions: Vec<FieldExpr>,
}

impl RequestQuery {
    /// The spans that a search returns, or that a metrics query counts.
    pub fn of(query: &Query) -> Self {
        let spans = match &query.body {
            Body::Spans(spans) => Some(spans.clone()),
            Body::Metrics(series) => counted_spans(series),
        };
        spans.map(Self::of_spans).unwrap_or_default()
    }

    /// Parses a query. A blank one is the default.
    pub fn parse(text: &str) -> Result<Self, QueryError> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }

        let query = vivace_traceql::parse(text).map_err(|error| QueryError::Invalid(error.to_string()))?;
        Ok(Self::of(&query))
    }

    fn of_spans(spans: Pipeline) -> Self {
        let mut stages = spans.stages;
        let mut filters = Vec::new();

        // The last stages test each span by itself, or pass all on.
        loop {
            match stages.last() {
                Some(Stage::Spansets(SpansetExpr::Filter(filter))) => filters.push(filter.clone()),
                Some(Stage::Select(_) | Stage::By(_) | Stage::Coalesce) => {}
                _ => break,
            }
            stages.pop();
        }

        let mut rest = (!stages.is_empty()).then_some(Pipeline { stages });
        if let Some(filter) = rest.as_mut().and_then(returning_filter) {
            filters.push(replace(filter, FieldExpr::all([])));
        }

        Self { rest, conditions: filters.iter().rev().flat_map(conditions_of).collect() }
    }

    /// Those of its spans that also meet a condition.
    #[must_use]
    pub fn and(mut self, condition: FieldExpr) -> Self {
        self.conditions.push(condition);
        self
    }

    /// The same requests, so that a further condition does not select spans within them.
    #[must_use]
    pub fn or_roots(self) -> Self {
        if self.is_all() { self.and(FieldExpr::is_root()) } else { self }
    }

    /// Whether it has no condition of any kind.
    pub(super) const fn is_all(&self) -> bool {
        self.is_filter() && self.conditions.is_empty()
    }

    /// Whether its conditions are all that it has.
    pub(super) const fn is_filter(&self) -> bool {
        self.rest.is_none()
    }

    /// The same query with other conditions.
    pub(super) fn with(&self, conditions: Vec<FieldExpr>) -> Self {
        Self { rest: self.rest.clone(), conditions }
    }

    /// All its conditions as one.
    pub(super) fn filter(&self) -> FieldExpr {
        FieldExpr::all(self.conditions.iter().cloned())
    }

    /// The whole query.
    pub(super) fn spans(&self) -> Pipeline {
        let Some(mut spans) = self.rest.clone() else { return Pipeline::filter([self.filter()]) };

        match returning_filter(&mut spans) {
            Some(filter) => *filter = self.filter(),
            None if self.conditions.is_empty() => {}
            None => spans = spans.and(self.filter()),
        }
        spans
    }

    /// The whole query in TraceQL.
    pub fn text(&self) -> String {
        Query::from(self.spans()).to_string()
    }
}

/// Of arithmetic on several series, the spans of any of them. None for a number.
fn counted_spans(series: &MetricsExpr) -> Option<Pipeline> {
    match series {
        MetricsExpr::Pipeline { spans, .. } => Some(spans.clone()),
        MetricsExpr::Stage { input, .. } => counted_spans(input),
        MetricsExpr::Number(_) => None,
        MetricsExpr::Binary { left, right, .. } => match (counted_spans(left), counted_spans(right)) {
            (Some(left), Some(right)) if left != right => Some(left.join(SpansetOp::Or, &right)),
            (left, right) => left.or(right),
        },
    }
}

/// The filter that all spans of the last stage meet. After `count() > 2` or `{ } && { }` there is none.
fn returning_filter(spans: &mut Pipeline) -> Option<&mut FieldExpr> {
    match spans.stages.last_mut()? {
        Stage::Spansets(spansets) => rightmost_filter(spansets),
        _ => None,
    }
}

fn rightmost_filter(spansets: &mut SpansetExpr) -> Option<&mut FieldExpr> {
    match spansets {
        SpansetExpr::Filter(filter) => Some(filter),
        SpansetExpr::Binary { op: SpansetOp::Structural { union: false, .. }, right, .. } => {
            rightmost_filter(right)
        }
        SpansetExpr::Binary { .. } | SpansetExpr::Pipeline(_) => None,
    }
}

/// The parts between `&&`.
fn conditions_of(filter: &FieldExpr) -> Vec<FieldExpr> {
    match filter {
        FieldExpr::Literal(Literal::Bool(true)) => Vec::new(),
        FieldExpr::Binary { op: BinaryOp::And, left, right } => {
            [conditions_of(left), conditions_of(right)].concat()
        }
        condition => vec![condition.clone()],
    }
}

#[cfg(test)]
mod tests {
    use vivace_traceql::ast::{Attribute, Field};

    use super::*;

    #[test]
    fn other_conditions_keep_the_rest_of_a_query() {
        // The query, the number of its conditions, and the query with `span.x = 1` in their place.
        let cases = [
            ("", 0, "{ span.x = 1 }"),
            ("{ .a && (.b || .c) } | { .d } | select(.e)", 3, "{ span.x = 1 }"),
            ("{ .a } || { .b }", 0, "{ .a } || { .b } | { span.x = 1 }"),
            ("{ .a } >> { .b } | { .c } | rate() by (name)", 2, "{ .a } >> { span.x = 1 }"),
            ("{ .a } &>> { .b }", 0, "{ .a } &>> { .b } | { span.x = 1 }"),
            ("{ .a } | by(.b) | count() > 2 | { .c }", 1, "{ .a } | by(.b) | count() > 2 | { span.x = 1 }"),
            ("({ .a } | rate()) / ({ .b } | rate()) * 100", 0, "{ .a } || { .b } | { span.x = 1 }"),
        ];

        for (text, conditions, expected) in cases {
            let query = RequestQuery::parse(text).unwrap();
            assert_eq!(query.conditions.len(), conditions, "{text}");

            let narrowed = query.with(vec![Attribute::span("x").equals(1)]).text();
            assert_eq!(
                vivace_traceql::parse(&narrowed).unwrap(),
                vivace_traceql::parse(expected).unwrap(),
                "{text}"
            );
        }
    }
}
