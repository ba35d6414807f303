//! Checks that the condition of a plan never rules out a matching row.

use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{self, AttributeScope};
use vivace_traceql_evaluation::ScanPlan;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Intrinsic, Target};

use crate::engine::SearchedBatch;
use crate::lookup::{values, whole_values};
use crate::trace::{QueryValue, Trace};

/// Checks the selected rows of a batch of full traces.
pub(crate) fn check(plan: &ScanPlan, searched: &SearchedBatch, dataset: &[Trace], query: &str) {
    for selected in &searched.selected {
        let mut begin = 0;
        for spanset in &selected.spansets {
            let rows = &selected.rows[begin..spanset.end as usize];
            begin = spanset.end as usize;
            let id = searched.runs.ids()[spanset.trace as usize];
            let first = searched.runs.rows_of(spanset.trace as usize).start;
            let trace = dataset.iter().find(|trace| trace.id == id).expect("it is one of them");
            let meets = |span: usize| meets(plan.condition(), trace, span);
            if plan.needs_full_trace() {
                assert!((0..trace.spans.len()).any(meets), "no span of the trace meets it: {query}");
            } else {
                let spans = rows.iter().map(|row| *row as usize - first);
                spans.for_each(|span| assert!(meets(span), "a found span does not meet it: {query}"));
            }
        }
    }
}

fn meets(condition: &Condition, trace: &Trace, span: usize) -> bool {
    match condition {
        Condition::Always => true,
        Condition::All(conditions) => conditions.iter().all(|condition| meets(condition, trace, span)),
        Condition::Any(conditions) => conditions.iter().any(|condition| meets(condition, trace, span)),
        Condition::Leaf(column, test) => {
            column_values(column, trace, span).iter().any(|value| holds(test, value))
        }
    }
}

fn holds(test: &Test, value: &QueryValue) -> bool {
    match (test, value) {
        (Test::Exists, _) => true,
        (Test::Text(expected), QueryValue::List(..)) => {
            let expected = QueryValue::Text(expected.clone());
            value.tested(BinaryOp::Equal, &expected).contains(&expected)
        }
        (_, QueryValue::List(..)) => value.elements().iter().any(|element| holds(test, element)),
        (Test::Text(expected), QueryValue::Text(text)) => expected == text,
        (Test::TextMatches(matches), QueryValue::Text(text)) => matches(text),
        (Test::Bool(expected), QueryValue::Bool(value)) => expected == value,
        (Test::Between(low, high), value) => {
            let number = match value {
                QueryValue::Int(value) | QueryValue::Duration(value) => *value as f64,
                QueryValue::Float(value) => *value,
                QueryValue::Status(status) => f64::from(*status as u8),
                QueryValue::Kind(kind) => f64::from(*kind as u8),
                QueryValue::Text(_) | QueryValue::Bool(_) | QueryValue::List(..) => return false,
            };
            *low <= number && number <= *high
        }
        _ => false,
    }
}

fn column_values(column: &ScanColumn, trace: &Trace, span: usize) -> Vec<QueryValue> {
    let intrinsic = match column {
        ScanColumn::Attribute(scope, key) => {
            let target = Target::Scoped(*scope, key.as_str().into());
            return whole_values(trace, span, &Attribute::new(target));
        }
        ScanColumn::ElementAttribute(list, key) => {
            let target = if *list == schema::EVENTS { Target::Event } else { Target::Link };
            return whole_values(trace, span, &Attribute::new(target(key.as_str().into())));
        }
        ScanColumn::EventName => Intrinsic::EventName,
        ScanColumn::Fixed(name) => match *name {
            schema::NAME => Intrinsic::Name,
            schema::KIND => Intrinsic::Kind,
            schema::STATUS_CODE => Intrinsic::Status,
            schema::STATUS_MESSAGE => Intrinsic::StatusMessage,
            schema::DURATION_NANOS => Intrinsic::Duration,
            schema::SPAN_ID => Intrinsic::SpanId,
            schema::PARENT_SPAN_ID => Intrinsic::ParentId,
            schema::TRACE_ID => Intrinsic::TraceId,
            schema::ROOT_SPAN_NAME => Intrinsic::RootName,
            schema::ROOT_SERVICE_NAME => Intrinsic::RootServiceName,
            schema::SCOPE_NAME => Intrinsic::InstrumentationName,
            schema::SCOPE_VERSION => Intrinsic::InstrumentationVersion,
            schema::NESTED_SET_LEFT => Intrinsic::NestedSetLeft,
            schema::NESTED_SET_RIGHT => Intrinsic::NestedSetRight,
            schema::NESTED_SET_PARENT => Intrinsic::NestedSetParent,
            schema::EVENTS => Intrinsic::EventName,
            schema::LINKS => Intrinsic::LinkSpanId,
            schema::START_TIME => return vec![QueryValue::Int(trace.spans[span].start as i64)],
            schema::SPAN_ATTRIBUTES => return any_attribute(trace, span, AttributeScope::Span),
            schema::RESOURCE_ATTRIBUTES => return any_attribute(trace, span, AttributeScope::Resource),
            schema::INSTRUMENTATION_ATTRIBUTES => {
                return any_attribute(trace, span, AttributeScope::Instrumentation);
            }
            other => panic!("a test of column {other}"),
        },
    };
    values(trace, span, &Attribute::new(Target::Intrinsic(intrinsic)))
}

/// A value if the span has any attribute of the scope.
fn any_attribute(trace: &Trace, span: usize, scope: AttributeScope) -> Vec<QueryValue> {
    let span = &trace.spans[span];
    let attributes = match scope {
        AttributeScope::Span => &span.attributes,
        AttributeScope::Resource => &span.resource,
        AttributeScope::Instrumentation => &span.scope,
    };
    attributes.values().map(|_| QueryValue::Bool(true)).collect()
}
