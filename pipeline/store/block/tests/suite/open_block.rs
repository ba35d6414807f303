//! The open block: what it accepts, what it rejects, and its batches.

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Float64Type, Int32Type, Int64Type, TimestampNanosecondType};
use prost::Message;
use vivace_model::{TenantId, TraceId, schema};
use vivace_otlp::wire::put_bytes_header;
use vivace_proto::otlp::common::{InstrumentationScope, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, Footprint, OpenBlock, to_traces_data};
use vivace_testkit::{array_value, attribute};

use crate::support::otlp::normal;

fn span(trace: u8, id: u8, parent: u8, attributes: Vec<KeyValue>) -> Span {
    Span {
        trace_id: vec![trace; 16],
        span_id: vec![id; 8],
        parent_span_id: if parent == 0 { vec![] } else { vec![parent; 8] },
        name: format!("span {id}"),
        start_time_unix_nano: 1000 + u64::from(id),
        end_time_unix_nano: 2000,
        attributes,
        ..Span::default()
    }
}

fn record(service: &str, spans: Vec<Span>) -> Vec<u8> {
    let resource = Resource { attributes: vec![attribute("service.name", service)], ..Resource::default() };
    let scope = InstrumentationScope { name: "lib".into(), ..InstrumentationScope::default() };
    let scope_spans = ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() };
    let resource_spans = ResourceSpans {
        resource: Some(resource),
        scope_spans: vec![scope_spans],
        ..ResourceSpans::default()
    };
    TracesData { resource_spans: vec![resource_spans] }.encode_to_vec()
}

fn block(config: &BlockConfig) -> (OpenBlock, DuplicateFilter) {
    (OpenBlock::new(TenantId::default(), config), DuplicateFilter::new(1))
}

fn strings(batch: &RecordBatch, column: &str) -> Vec<Option<String>> {
    let column = batch.column_by_name(column).unwrap_or_else(|| panic!("no column {column}"));
    let column = column.as_dictionary::<Int32Type>();
    let values = column.values().as_string::<i32>();
    let keys = column.keys().iter();
    keys.map(|key| key.map(|key| values.value(key as usize).to_owned())).collect()
}

fn overflow(batch: &RecordBatch, column: &str) -> Vec<Vec<(String, i8)>> {
    let lists = batch.column_by_name(column).unwrap().as_list::<i32>();
    (0..lists.len())
        .map(|row| {
            let items = lists.value(row);
            let items = items.as_struct();
            let keys = items.column_by_name("key").unwrap().as_string::<i32>();
            let types = items.column_by_name("type").unwrap().as_primitive::<arrow::datatypes::Int8Type>();
            (0..items.len()).map(|i| (keys.value(i).to_owned(), types.value(i))).collect()
        })
        .collect()
}

#[test]
fn rows_are_sorted_and_numbered_and_know_their_root() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    block.append(&record("b", vec![span(2, 3, 2, vec![]), span(1, 9, 0, vec![])]), &mut seen);
    block.append(&record("a", vec![span(2, 2, 0, vec![])]), &mut seen);
    let sealed = block.seal();
    assert_eq!((sealed.stats.rows, sealed.stats.traces), (3, 2));
    assert_eq!((sealed.stats.start_min.0, sealed.stats.end_max.0), (1002, 2000));
    let batch = &sealed.batches()[0];
    assert_eq!(strings(batch, schema::NAME), ["span 9", "span 2", "span 3"].map(|s| Some(s.into())));
    assert_eq!(strings(batch, schema::ROOT_SERVICE_NAME), ["b", "a", "a"].map(|s| Some(s.into())));
    assert_eq!(strings(batch, "resource.service.name"), ["b", "a", "b"].map(|s| Some(s.into())));
    let ints = |name| batch.column_by_name(name).unwrap().as_primitive::<Int32Type>().values().to_vec();
    assert_eq!(ints(schema::NESTED_SET_LEFT), [1, 1, 2]);
    assert_eq!(ints(schema::NESTED_SET_RIGHT), [2, 4, 3]);
    assert_eq!(ints(schema::NESTED_SET_PARENT), [-1, -1, 1]);
}

#[test]
fn a_span_that_ends_before_it_starts_takes_no_time_and_keeps_the_end_that_was_sent() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let ends = [2000, 0, 999, u64::MAX];
    let spans =
        ends.iter().zip(1..).map(|(end, id)| Span { end_time_unix_nano: *end, ..span(1, id, 0, vec![]) });
    block.append(&record("a", spans.collect()), &mut seen);
    let trace = block.trace(&TraceId::new(&[1; 16]).unwrap()).unwrap();
    for batch in [trace, block.seal().batches().remove(0)] {
        let durations = batch.column_by_name(schema::DURATION_NANOS).unwrap().as_primitive::<Int64Type>();
        assert_eq!(durations.values(), &[999, 0, 0, i64::MAX]);
        let reported = batch.column_by_name(schema::REPORTED_END_TIME).unwrap();
        let reported = reported.as_primitive::<TimestampNanosecondType>();
        assert_eq!(reported.iter().collect::<Vec<_>>(), [None, Some(0), Some(999), Some(-1)]);
        let back = to_traces_data(&[batch]).unwrap();
        let back = back.resource_spans[0].scope_spans[0].spans.iter().map(|span| span.end_time_unix_nano);
        assert_eq!(back.collect::<Vec<_>>(), ends);
    }
}

/// Only an end that start and duration do not give is stored.
#[test]
fn ends_after_2262_are_returned_as_they_were_sent() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let times =
        [(1_800_000_000_000_000_000, 10_000_000_000_000_000_000), (1_900_000_000_000_000_000, u64::MAX)];
    let spans = times.iter().zip(1..).map(|(&(start_time_unix_nano, end_time_unix_nano), id)| Span {
        start_time_unix_nano,
        end_time_unix_nano,
        ..span(1, id, 0, vec![])
    });
    block.append(&record("a", spans.collect()), &mut seen);
    let sealed = block.seal();
    let batch = &sealed.batches()[0];
    let reported = batch.column_by_name(schema::REPORTED_END_TIME).unwrap();
    assert_eq!([reported.is_null(0), reported.is_null(1)], [true, false]);
    let back = to_traces_data(&sealed.batches()).unwrap();
    let back = back.resource_spans[0].scope_spans[0].spans.iter();
    let back = back.map(|span| (span.start_time_unix_nano, span.end_time_unix_nano));
    assert_eq!(back.collect::<Vec<_>>(), times);
}

/// An embedded message with its tag and length.
fn nest(field: u32, parts: &[Vec<u8>]) -> Vec<u8> {
    let (message, mut out) = (parts.concat(), Vec::new());
    put_bytes_header(&mut out, field, message.len());
    out.extend(message);
    out
}

/// Protobuf allows an embedded message in parts: a decoder joins them.
#[test]
fn messages_in_parts_are_joined() {
    let status = |code, message: &str| {
        let status = Some(Status { code, message: message.into() });
        Span { status, ..Span::default() }.encode_to_vec()
    };
    let scope = |name: &str, version: &str| {
        let (name, version) = (name.into(), version.into());
        let scope = Some(InstrumentationScope { name, version, ..InstrumentationScope::default() });
        ScopeSpans { scope, ..ScopeSpans::default() }.encode_to_vec()
    };
    let resource = |key| {
        let resource = Some(Resource { attributes: vec![attribute(key, "v")], ..Resource::default() });
        ResourceSpans { resource, ..ResourceSpans::default() }.encode_to_vec()
    };
    let array = |number: i64| attribute("numbers", array_value([number])).encode_to_vec();
    let start = span(1, 1, 0, vec![]).encode_to_vec();
    let plain = nest(2, &[start.clone(), status(2, ""), status(0, "broken")]);
    let in_parts = nest(2, &[start, status(2, ""), status(0, "broken"), nest(9, &[array(1), array(2)])]);
    for (name, resource_spans) in [
        ("status", [resource("a"), nest(2, &[scope("lib", "2"), plain.clone()])].concat()),
        ("value", [resource("a"), nest(2, &[scope("lib", "2"), in_parts.clone()])].concat()),
        ("scope", [resource("a"), nest(2, &[scope("lib", ""), plain.clone(), scope("", "2")])].concat()),
        ("resource", [resource("a"), nest(2, &[scope("lib", "2"), plain]), resource("b")].concat()),
        (
            "all",
            [resource("a"), nest(2, &[scope("lib", ""), in_parts, scope("", "2")]), resource("b")].concat(),
        ),
    ] {
        let (mut block, mut seen) = block(&BlockConfig::default());
        let record = nest(1, &[resource_spans]);
        let appended = block.append(&record, &mut seen);
        assert_eq!((appended.spans, appended.rejected.len()), (1, 0), "{name}");
        assert_eq!(block.append(&record, &mut seen).duplicates, 1, "{name}");
        let back = to_traces_data(&block.seal().batches()).unwrap();
        let status = back.resource_spans[0].scope_spans[0].spans[0].status.clone();
        assert_eq!(status, Some(Status { code: 2, message: "broken".into() }), "{name}");
        assert_eq!(normal(&back), normal(&TracesData::decode(&*record).unwrap()), "{name}");
    }
}

#[test]
fn a_key_gets_one_column_of_its_commonest_type() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let spans = vec![
        span(1, 1, 0, vec![attribute("code", 200), attribute("f", -0.0)]),
        span(1, 2, 1, vec![attribute("code", 404), attribute("code", 1)]),
        span(1, 3, 1, vec![attribute("code", "teapot"), attribute("ok", true)]),
    ];
    block.append(&record("a", spans), &mut seen);
    let sealed = block.seal();
    let batch = &sealed.batches()[0];
    let codes = batch.column_by_name("span.code").unwrap().as_primitive::<Int64Type>();
    assert_eq!(codes.iter().collect::<Vec<_>>(), [Some(200), Some(404), None]);
    let doubles = batch.column_by_name("span.f").unwrap().as_primitive::<Float64Type>();
    assert_eq!(doubles.value(0).to_bits(), (-0.0_f64).to_bits());
    let bools = batch.column_by_name("span.ok").unwrap().as_boolean();
    assert_eq!(bools.iter().collect::<Vec<_>>(), [None, None, Some(true)]);
    let code = |kind| vec![("code".to_owned(), kind)];
    let overflow = overflow(batch, schema::SPAN_ATTRIBUTES);
    assert_eq!(overflow, [vec![], code(schema::value_type::INT), code(schema::value_type::STRING)]);
}

#[test]
fn rare_keys_overflow_and_columns_are_bounded() {
    let config = BlockConfig { columns_max: 3, open_columns_max: 50, ..BlockConfig::default() };
    let (mut block, mut seen) = block(&config);
    for id in 1..=200 {
        let attributes =
            vec![attribute("common", "x"), attribute(&format!("rare.{id}"), "y"), attribute("also", "z")];
        block.append(&record("a", vec![span(1, id, 0, attributes)]), &mut seen);
    }
    let sealed = block.seal();
    let batch = &sealed.batches()[0];
    let schema = batch.schema();
    let promoted: Vec<_> =
        schema.fields().iter().map(|f| f.name().as_str()).filter(|n| n.contains('.')).collect();
    assert_eq!(promoted, ["resource.service.name", "span.also", "span.common"]);
    let overflow = overflow(batch, schema::SPAN_ATTRIBUTES);
    assert!(overflow.iter().all(|items| items.len() == 1 && items[0].0.starts_with("rare.")));
}

#[test]
fn large_values_stand_apart() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let large = "x".repeat(schema::LARGE_VALUE_BYTES + 1);
    block.append(
        &record(
            "a",
            vec![span(1, 1, 0, vec![attribute("p", &large)]), span(1, 2, 1, vec![attribute("p", "small")])],
        ),
        &mut seen,
    );
    let sealed = block.seal();
    let batch = &sealed.batches()[0];
    assert_eq!(strings(batch, "span.p"), [None, Some("small".into())]);
    let items = batch.column_by_name(schema::SPAN_ATTRIBUTES).unwrap().as_list::<i32>().value(0);
    let items = items.as_struct();
    assert!(items.column_by_name("string").unwrap().is_null(0));
    assert_eq!(items.column_by_name(schema::LARGE).unwrap().as_binary_view().value(0), large.as_bytes());
}

#[test]
fn bad_spans_are_taken_out_and_the_others_stay() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let mut event = span(1, 3, 1, vec![attribute("k", "v")]);
    event.events.push(Event {
        name: "bad".into(),
        attributes: vec![attribute("m", "MARK")],
        ..Event::default()
    });
    let spans = vec![
        span(1, 1, 0, vec![attribute("k", "v"), attribute("k", "twice")]),
        span(1, 2, 1, vec![attribute("k", "MARK")]),
        event,
        Span { span_id: vec![0; 8], ..span(1, 4, 1, vec![attribute("new key", "v")]) },
        span(1, 5, 1, vec![attribute("k", "v")]),
    ];
    let mut bytes = record("a", spans);
    for at in 0..bytes.len() - 4 {
        if &bytes[at..at + 4] == b"MARK" {
            bytes[at] = 0xff; // not UTF-8, which is repaired
        }
    }
    let appended = block.append(&bytes, &mut seen);
    assert_eq!((appended.spans, appended.duplicates, appended.rejected.len()), (4, 0, 1));
    assert!(appended.rejected[0].reason.contains("zero"), "{}", appended.rejected[0].reason);
    // Rejected spans can be decoded, with their resource.
    let zero = TracesData::decode(&*appended.rejected[0].traces_data).unwrap();
    assert_eq!(zero.resource_spans[0].scope_spans[0].spans[0].name, "span 4");
    assert_eq!(
        zero.resource_spans[0].resource.as_ref().unwrap().attributes,
        [attribute("service.name", "a")]
    );
    let sealed = block.seal();
    let batch = &sealed.batches()[0];
    let names = ["span 1", "span 2", "span 3", "span 5"];
    assert_eq!(strings(batch, schema::NAME), names.map(|s| Some(s.into())));
    // The first attempts at the two repaired spans left nothing behind.
    assert_eq!(strings(batch, "span.k"), ["v", "\u{fffd}ARK", "v", "v"].map(|s| Some(s.into())));
    assert_eq!(overflow(batch, schema::SPAN_ATTRIBUTES), [vec![("k".to_owned(), 1)], vec![], vec![], vec![]]);
    assert_eq!(batch.column_by_name(schema::EVENTS).unwrap().null_count(), 3);
    assert!(batch.column_by_name("span.new key").is_none());
}

#[test]
fn a_span_sent_again_is_stored_once() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let one = record("a", vec![span(1, 1, 0, vec![]), span(1, 2, 1, vec![])]);
    assert_eq!(block.append(&one, &mut seen).spans, 2);
    assert_eq!(block.append(&one, &mut seen).duplicates, 2);
    let mut other = span(1, 1, 0, vec![]);
    other.name = "same ids, other content".into();
    assert_eq!(block.append(&record("a", vec![other]), &mut seen).spans, 1);
    assert_eq!(block.append(&record("b", vec![span(1, 1, 0, vec![])]), &mut seen).spans, 1, "other resource");
    assert_eq!(block.rows(), 4);
}

#[test]
fn a_bad_span_leaves_nothing_behind_however_often_it_comes() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let appended = block.append(&record("shop", vec![span(0, 1, 0, vec![]); 5000]), &mut seen);
    assert_eq!((appended.rejected.len(), appended.duplicates), (5000, 0));
    assert!(seen.memory_bytes() < 1024, "{}", seen.memory_bytes());
}

#[test]
fn an_open_block_can_be_looked_into() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    for trace in 1..=100 {
        block.append(
            &record("a", vec![span(trace, 2, 1, vec![attribute("k", "b")]), span(trace, 1, 0, vec![])]),
            &mut seen,
        );
    }
    let id = TraceId::from_bytes([7; 16]);
    let batch = block.trace(&id).unwrap();
    assert_eq!(strings(&batch, schema::NAME), ["span 1", "span 2"].map(|s| Some(s.into())));
    assert_eq!(strings(&batch, "span.k"), [None, Some("b".into())]);
    assert!(block.trace(&TraceId::from_bytes([200; 16])).is_none());
    let sealed = block.seal();
    let found = sealed.trace(&id);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].num_rows(), 2);
    assert_eq!(strings(&found[0], "span.k"), [None, Some("b".into())]);
    assert!(sealed.trace(&TraceId::from_bytes([200; 16])).is_empty());
}

#[test]
fn a_sealed_block_takes_memory_for_the_attributes_that_spans_have() {
    let (mut block, mut seen) = block(&BlockConfig::default());
    let attributes = |id: u8| vec![attribute(&format!("text{id}"), "a"), attribute(&format!("int{id}"), 7)];
    let spans = (1..=200).flat_map(|trace| (1..=100).map(move |id| span(trace, id, 0, attributes(id))));
    block.append(&record("shop", spans.collect()), &mut seen);
    let (id, mut arrays) = (TraceId::from_bytes([77; 16]), Footprint::default());
    let open = to_traces_data(&[block.trace(&id).unwrap()]).unwrap();
    let sealed = block.seal();
    assert_eq!(normal(&to_traces_data(&sealed.trace(&id)).unwrap()), normal(&open));
    let batches = sealed.batches();
    let bytes: usize = batches.iter().map(|batch| arrays.add(batch)).sum();
    assert!(sealed.memory_bytes() < bytes / 4, "{} of {bytes}", sealed.memory_bytes());
}

#[test]
fn row_groups_are_bounded_and_sorted() {
    let config = BlockConfig { row_group_rows_max: 64, ..BlockConfig::default() };
    let (mut block, mut seen) = block(&config);
    for trace in (1..=100).rev() {
        block.append(
            &record("a", vec![span(trace, 2, 1, vec![attribute("k", "b")]), span(trace, 1, 0, vec![])]),
            &mut seen,
        );
    }
    let sealed = block.seal();
    assert_eq!(sealed.batches().iter().map(RecordBatch::num_rows).sum::<usize>(), 200);
    for batch in sealed.batches() {
        assert!(batch.num_rows() <= 64, "{}", batch.num_rows());
        assert!(batch[schema::TRACE_ID].as_fixed_size_binary().iter().is_sorted());
    }
    let found = sealed.trace(&TraceId::from_bytes([33; 16]));
    assert_eq!(found.iter().map(RecordBatch::num_rows).sum::<usize>(), 2);
}
