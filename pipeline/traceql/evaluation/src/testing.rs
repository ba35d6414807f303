//! Test kit: small traces as batches, and the spans that queries find in them.
//! Each search runs twice: with attributes in columns of their own, and with all of them in overflow lists. It reads
//! only the columns of its plan, and checks that matching rows meet the condition of the plan.

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Float64Type, Int32Type, Int64Type};
use prost::Message;
use vivace_model::TenantId;
use vivace_model::scan::{Condition, Projection, ScanColumn, Test, TraceRuns};
use vivace_model::schema::{self, AttributeScope};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, TracesKind};
use vivace_proto::otlp::common::{InstrumentationScope, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Target};
use vivace_traceql_syntax::parse_lenient_filter;

use crate::{EvalError, Lists, ScanPlan, Selected, Spans, Value};

pub(crate) use vivace_proto::otlp::trace::span::{Event, Link};

/// Second 0 of all tests.
pub(crate) const START: u64 = 1_700_000_000_000_000_000;

/// A span; number 0 is no parent.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestSpan {
    pub(crate) trace: u8,
    pub(crate) id: u8,
    pub(crate) parent: u8,
    /// Nanoseconds from [`START`].
    pub(crate) start: u64,
    pub(crate) duration: u64,
    pub(crate) name: &'static str,
    pub(crate) kind: i32,
    pub(crate) status: i32,
    pub(crate) message: &'static str,
    pub(crate) attributes: Vec<KeyValue>,
    pub(crate) resource: Vec<KeyValue>,
    pub(crate) scope: (&'static str, &'static str, Vec<KeyValue>),
    pub(crate) events: Vec<Event>,
    pub(crate) links: Vec<Link>,
}

/// A span of trace 1.
pub(crate) fn span(id: u8, parent: u8) -> TestSpan {
    TestSpan { trace: 1, id, parent, start: id.into(), name: "span", ..TestSpan::default() }
}

pub(crate) fn trace_id(number: u8) -> [u8; 16] {
    let mut id = [0; 16];
    id[0] = number;
    id[15] = 1;
    id
}

fn id(number: u8) -> Vec<u8> {
    if number == 0 { Vec::new() } else { vec![0, 0, 0, 0, 0, 0, 0, number] }
}

pub(crate) fn message(spans: &[TestSpan]) -> TracesData {
    let resource_spans = spans.iter().map(|span| {
        let resource = Some(Resource { attributes: span.resource.clone(), ..Resource::default() });
        let (name, version, attributes) = span.scope.clone();
        let scope = Some(InstrumentationScope {
            name: name.into(),
            version: version.into(),
            attributes,
            ..InstrumentationScope::default()
        });
        let span = Span {
            trace_id: trace_id(span.trace).to_vec(),
            span_id: id(span.id),
            parent_span_id: id(span.parent),
            start_time_unix_nano: START + span.start,
            end_time_unix_nano: START + span.start + span.duration,
            name: span.name.into(),
            kind: span.kind,
            status: Some(Status { code: span.status, message: span.message.into() }),
            attributes: span.attributes.clone(),
            events: span.events.clone(),
            links: span.links.clone(),
            ..Span::default()
        };
        let scope_spans = vec![ScopeSpans { scope, spans: vec![span], ..ScopeSpans::default() }];
        ResourceSpans { resource, scope_spans, ..ResourceSpans::default() }
    });
    TracesData { resource_spans: resource_spans.collect() }
}

/// The spans as one batch; `promoted`: attributes have columns of their own.
pub(crate) fn batch(spans: &[TestSpan], promoted: bool) -> RecordBatch {
    let config = BlockConfig {
        columns_max: if promoted { 256 } else { 0 },
        promote_one_in: 1_000_000,
        ..BlockConfig::default()
    };
    let mut block = OpenBlock::new(TenantId::default(), &config);
    let appended = block.append(&message(spans).encode_to_vec(), &mut DuplicateFilter::new(1));
    assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
    block.seal().batches().remove(0)
}

pub(crate) fn runs(batch: &RecordBatch) -> TraceRuns {
    let ids = batch.column_by_name(schema::TRACE_ID).unwrap().as_fixed_size_binary();
    let ids: Vec<[u8; 16]> = ids.iter().map(|id| id.unwrap().try_into().unwrap()).collect();
    TraceRuns::new(&ids)
}

/// Only the columns of the projection.
pub(crate) fn projected(batch: &RecordBatch, columns: &Projection) -> RecordBatch {
    let is_projected = |name: &str| {
        let overflow = AttributeScope::ALL.into_iter().any(|scope| {
            let any = columns.attributes.iter().any(|(other, _)| *other == scope);
            scope.overflow() == name && (any || columns.scopes.contains(&scope))
        });
        let promoted =
            AttributeScope::parse_column(name).is_some_and(|(scope, key)| columns.includes(scope, key));
        overflow || promoted || columns.fixed.contains(name)
    };
    let schema = batch.schema();
    let kept = (0..batch.num_columns()).filter(|index| is_projected(schema.field(*index).name()));
    batch.project(&kept.collect::<Vec<_>>()).unwrap()
}

pub(crate) fn search(query: &str) -> Search {
    let kind = Some(Kind::Traces(TracesKind { limit: 20, spans_max: 3 }));
    Search { query: query.into(), kind, ..Search::default() }
}

/// The selections of a search, and the span id of each row.
pub(crate) fn select(search: &Search, spans: &[TestSpan]) -> Result<(Vec<Selected>, Vec<u8>), EvalError> {
    let plan = ScanPlan::new(search)?;
    let run = |promoted| {
        let full_batch = batch(spans, promoted);
        let runs = runs(&full_batch);
        let first = projected(&full_batch, plan.filter_columns());
        let selected = plan.select(&Spans::new(&first, &runs))?;
        for (spanset, rows) in selected.iter().flat_map(Selected::iter) {
            let meets = |row| meets(plan.condition(), &full_batch, row);
            let met = if plan.needs_full_trace() {
                runs.rows_of(spanset.trace as usize).any(meets)
            } else {
                rows.iter().all(|row| meets(*row as usize))
            };
            assert!(met, "{:?} is not met by what {} finds", plan.condition(), search.query);
        }
        let ids = full_batch.column_by_name(schema::SPAN_ID).unwrap().as_fixed_size_binary();
        Ok::<_, EvalError>((selected, ids.iter().map(|id| id.unwrap()[7]).collect()))
    };
    let (promoted, overflow) = (run(true)?, run(false)?);
    assert_eq!(promoted, overflow, "{} with attributes as columns, and without", search.query);
    Ok(promoted)
}

/// The spans that a query finds, by number.
pub(crate) fn found(query: &str, spans: &[TestSpan]) -> Vec<u8> {
    let (selected, ids) = select(&search(query), spans).unwrap_or_else(|error| panic!("{query}: {error}"));
    let mut found: Vec<u8> = selected[0].rows.iter().map(|row| ids[*row as usize]).collect();
    found.sort_unstable();
    found
}

/// The spansets that a query finds: numbers of spans, and attributes as text.
pub(crate) fn spansets(query: &str, spans: &[TestSpan]) -> Vec<(Vec<u8>, Vec<String>)> {
    let (selected, ids) = select(&search(query), spans).unwrap_or_else(|error| panic!("{query}: {error}"));
    let found = selected[0].iter().map(|(spanset, rows)| {
        let attributes = spanset.attributes.iter().map(|(key, value)| format!("{key}={value}"));
        (rows.iter().map(|row| ids[*row as usize]).collect(), attributes.collect())
    });
    found.collect()
}

/// Why a query fails on the spans.
pub(crate) fn failure(query: &str, spans: &[TestSpan]) -> String {
    match select(&search(query), spans) {
        Ok((selected, _)) => panic!("{query} finds {selected:?}"),
        Err(error) => error.to_string(),
    }
}

/// The expression in braces.
pub(crate) fn expression(text: &str) -> FieldExpr {
    parse_lenient_filter(text).unwrap_or_else(|| panic!("{text} is no filter"))
}

fn meets(condition: &Condition, batch: &RecordBatch, row: usize) -> bool {
    let any_passes = |target, test: &Test| {
        let mut met = false;
        let lists = if let Test::Text(text) = test { Lists::equal_to(text) } else { Lists::Elements };
        let values = Spans::without_traces(batch).with_lists(lists).values(&Attribute::new(target)).unwrap();
        values.each(row, |value| met |= passes(test, value));
        met
    };
    match condition {
        Condition::Always => true,
        Condition::All(parts) => parts.iter().all(|part| meets(part, batch, row)),
        Condition::Any(parts) => parts.iter().any(|part| meets(part, batch, row)),
        Condition::Leaf(ScanColumn::Attribute(scope, key), test) => {
            any_passes(Target::Scoped(*scope, key.as_str().into()), test)
        }
        Condition::Leaf(ScanColumn::EventName, test) => {
            any_passes(Target::Intrinsic(vivace_traceql_syntax::ast::Intrinsic::EventName), test)
        }
        Condition::Leaf(ScanColumn::ElementAttribute(list, key), test) => {
            let target = if *list == schema::EVENTS { Target::Event } else { Target::Link };
            any_passes(target(key.as_str().into()), test)
        }
        Condition::Leaf(ScanColumn::Fixed(name), test) => {
            let column = batch.column_by_name(name).unwrap();
            if column.is_null(row) {
                return false;
            }
            match (test, column.data_type()) {
                (Test::Exists, _) => true,
                (_, DataType::FixedSizeBinary(_)) => {
                    let id = column.as_fixed_size_binary().value(row);
                    condition.trace_ids().is_none_or(|ids| ids.concat() == id)
                }
                (_, DataType::Dictionary(..)) => {
                    let texts = column.as_dictionary::<Int32Type>();
                    let key = texts.key(row).unwrap();
                    passes(test, Value::Text(texts.values().as_string::<i32>().value(key)))
                }
                (_, DataType::Int32) => {
                    passes(test, Value::Int(column.as_primitive::<Int32Type>().value(row).into()))
                }
                (_, DataType::Int64) => {
                    passes(test, Value::Int(column.as_primitive::<Int64Type>().value(row)))
                }
                (_, DataType::Float64) => {
                    passes(test, Value::Float(column.as_primitive::<Float64Type>().value(row)))
                }
                (test, other) => panic!("{test:?} on {name} of {other}"),
            }
        }
    }
}

fn passes(test: &Test, value: Value<'_>) -> bool {
    match (test, value) {
        (Test::Exists, _) => true,
        (_, Value::Nested(nested)) => passes(test, Value::Text(&nested.text())),
        (Test::Text(expected), Value::Text(text)) => expected == text,
        (Test::TextMatches(matches), Value::Text(text)) => matches(text),
        (Test::Between(least, most), Value::Int(number)) => (*least..=*most).contains(&(number as f64)),
        (Test::Between(least, most), Value::Float(number)) => (*least..=*most).contains(&number),
        (Test::Bool(expected), Value::Bool(flag)) => *expected == flag,
        _ => false,
    }
}
