//! The query that selects the requests of an explanation.
//! Owns: dividing any TraceQL into the conditions that all its returned spans meet, and the rest.
//! Guarantee: changing the conditions keeps the rest, such as a structure, `||` between filters, or `count() > 2`.

use std::mem::replace;

use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{
    Body, FieldExpr, MetricsExpr, Pipeline, Query, Relation, SpansetExpr, SpansetOp, Stage,
};

/// Selects spans. The topmost of them are requests, so the default stands for the roots of all traces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestQuery {
    /// The query without the conditions; none if it is only a filter.
    rest: Option<Pipeline>,
    /// The parts between `&&` of the filter that all returned spans meet.
    pub(super) conditions: Vec<FieldExpr>,
}

/// A filter whose spans a query returns.
struct ReturnedFilter<'a> {
    filter: &'a mut FieldExpr,
    /// Whether its spans also decide which others are returned, as before `count() > 2` or beside `&&`.
    decides_others: bool,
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

        let query =
            vivace_traceql_syntax::parse(text).map_err(|error| QueryError::Invalid(error.to_string()))?;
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

        Self { rest, conditions: filters.iter().rev().flat_map(FieldExpr::conjuncts).cloned().collect() }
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

    /// Its spans that are not below another of them, so that a further condition divides the requests themselves.
    pub(super) fn topmost(&self) -> Self {
        let mut spans = self.spans();

        // A structure takes one spanset of each trace.
        if spans.stages.iter().any(|stage| matches!(stage, Stage::By(_))) {
            spans.stages.push(Stage::Coalesce);
        }
        Self::of_spans(spans.that_are_not(Relation::Descendant, &spans))
    }

    /// The same query without such conditions on the returned spans, unless they decide about other spans, too.
    pub(super) fn without(&self, is_such: &dyn Fn(&FieldExpr) -> bool) -> Self {
        let mut spans = self.spans();
        for ReturnedFilter { filter, decides_others } in returned_filters(&mut spans, false) {
            if !decides_others {
                *filter = FieldExpr::all(filter.conjuncts().filter(|condition| !is_such(condition)).cloned());
            }
        }

        // The sides of a ratio often differ only in such a condition.
        if let Some(Stage::Spansets(spansets)) = spans.stages.first_mut()
            && let SpansetExpr::Binary { op: SpansetOp::Or, left, right } = spansets
            && left == right
        {
            *spansets = SpansetExpr::clone(left);
        }
        Self::of_spans(spans)
    }

    /// The conditions that [`Self::without`] can drop.
    pub(super) fn droppable_conditions(&self) -> Vec<FieldExpr> {
        self.returned_conditions(false)
    }

    /// The conditions on returned spans that [`Self::without`] must keep.
    pub(super) fn fixed_conditions(&self) -> Vec<FieldExpr> {
        self.returned_conditions(true)
    }

    fn returned_conditions(&self, decides_others: bool) -> Vec<FieldExpr> {
        let mut spans = self.spans();
        let mut filters = returned_filters(&mut spans, false);
        filters.retain(|returned| returned.decides_others == decides_others);
        filters.iter().flat_map(|returned| returned.filter.conjuncts()).cloned().collect()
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

/// `decides_others` says whether the spans of the whole pipeline do.
fn returned_filters(spans: &mut Pipeline, mut decides_others: bool) -> Vec<ReturnedFilter<'_>> {
    let mut filters = Vec::new();
    for stage in spans.stages.iter_mut().rev() {
        match stage {
            Stage::Spansets(spansets) => {
                let relates_spans = !matches!(spansets, SpansetExpr::Filter(_));
                filters.extend(returned_operands(spansets, decides_others));
                decides_others |= relates_spans;
            }
            Stage::ScalarFilter { .. } => decides_others = true,
            Stage::Select(_) | Stage::By(_) | Stage::Coalesce => {}
        }
    }
    filters
}

fn returned_operands(spansets: &mut SpansetExpr, decides_others: bool) -> Vec<ReturnedFilter<'_>> {
    match spansets {
        SpansetExpr::Filter(filter) => vec![ReturnedFilter { filter, decides_others }],
        SpansetExpr::Pipeline(spans) => returned_filters(spans, decides_others),
        SpansetExpr::Binary { op: SpansetOp::Structural { union: false, .. }, right, .. } => {
            returned_operands(right, decides_others)
        }
        SpansetExpr::Binary { op, left, right } => {
            let decides_others = decides_others || *op != SpansetOp::Or;
            let mut filters = returned_operands(left, decides_others);
            filters.extend(returned_operands(right, decides_others));
            filters
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_traceql_syntax::ast::{Attribute, Field};

    use super::*;

    #[test]
    fn a_condition_is_dropped_where_it_only_selects_returned_spans() {
        let is_dropped = |condition: &FieldExpr| *condition == Attribute::span("x").equals(1);

        // The query with `X` for the condition; what is left of it, and how often the condition is fixed.
        let cases = [
            ("{ .a && X } || { X && .b }", "{ .a } || { .b }", 0),
            ("{ X } >> ({ .a && X } || ({ X } | { .b }))", "{ X } >> ({ .a } || ({ } | { .b }))", 0),
            ("({ .a && X } | rate()) / ({ .a } | rate())", "{ .a }", 0),
            ("{ X } | count() > 1 | { X }", "{ X } | count() > 1", 1),
            ("{ X } && { .a && X }", "{ X } && { .a && X }", 2),
            ("{ X } | { .a } > { .b }", "{ X } | { .a } > { .b }", 1),
        ];

        for (text, expected, fixed) in cases {
            let parse = |text: &str| RequestQuery::parse(&text.replace('X', "span.x = 1")).unwrap();
            let query = parse(text).without(&is_dropped);

            assert_eq!(query, parse(expected), "{text}");
            assert_eq!(query.fixed_conditions().into_iter().filter(is_dropped).count(), fixed, "{text}");
        }
    }

    #[test]
    fn the_text_of_the_topmost_spans_means_them() {
        for text in ["{ .a } >> { .b }", "{ .a } || { .b }", "{ .a } | count() > 1 | { .b }"] {
            let topmost = RequestQuery::parse(text).unwrap().topmost();
            let expected = RequestQuery::parse(&format!("({text}) !>> ({text})")).unwrap();

            assert_eq!(topmost, expected, "{text}");
            assert_eq!(RequestQuery::parse(&topmost.text()).unwrap(), expected, "{text}");
        }
    }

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
                vivace_traceql_syntax::parse(&narrowed).unwrap(),
                vivace_traceql_syntax::parse(expected).unwrap(),
                "{text}"
            );
        }
    }
}
