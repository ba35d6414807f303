//! Full traces assembled from fragments.

use std::ops::Range;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::Int32Type;
use proptest::prelude::*;
use prost::Message;
use vivace_model::TenantId;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{self, AttributeScope};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, ColumnError, DuplicateFilter, OpenBlock, assemble, to_traces_data};
use vivace_testkit::{attribute, traces_data};

use crate::support::otlp::{any_traces, normal};
use crate::support::rows::{everything, rows};

fn open(data: &TracesData) -> OpenBlock {
    let config = BlockConfig { promote_one_in: 4, ..BlockConfig::default() };
    let mut block = OpenBlock::new(TenantId::default(), &config);
    let appended = block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1));
    assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
    block
}

/// The spans for whose index `keep` is true.
fn only(data: &TracesData, keep: impl Fn(usize) -> bool) -> TracesData {
    let (mut data, mut number) = (data.clone(), 0);
    let scopes = data.resource_spans.iter_mut().flat_map(|group| &mut group.scope_spans);
    scopes.for_each(|group| {
        group.spans.retain(|_| {
            number += 1;
            keep(number - 1)
        });
    });
    data
}

fn all(batch: &RecordBatch) -> Vec<Range<usize>> {
    std::iter::once(0..batch.num_rows()).collect()
}

/// Arbitrary spans hardly ever have a parent in their trace; this gives most of them one.
fn related(mut data: TracesData, parents: &[u8]) -> TracesData {
    let spans = data.resource_spans.iter_mut().flat_map(|group| &mut group.scope_spans);
    for (span, parent) in spans.flat_map(|group| &mut group.spans).zip(parents.iter().cycle()) {
        span.parent_span_id = match parent % 20 {
            0..4 => Vec::new(),
            parent => u64::from(parent - 3).to_be_bytes().to_vec(),
        };
    }
    data
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each span is in one of three fragments. Together they equal one block with all spans.
    #[test]
    fn fragments_assemble_to_the_full_traces(
        data in any_traces(),
        parents in prop::collection::vec(any::<u8>(), 1..40),
        places in prop::collection::vec(0_u8..3, 1..40),
    ) {
        let data = related(data, &parents);
        let single_block = open(&data).scan(&everything(), None).unwrap();
        let place = |number: usize| places[number % places.len()];
        let fragments: Vec<RecordBatch> = (0..3)
            .filter_map(|fragment| {
                let part = open(&only(&data, |number| place(number) == fragment));
                part.scan(&everything(), None)
            })
            .collect();
        let ranges: Vec<_> = fragments.iter().map(all).collect();
        let fragments: Vec<_> = fragments.iter().zip(&ranges).map(|(batch, ranges)| (batch, ranges.as_slice())).collect();
        let (batch, runs) = assemble(&fragments).unwrap();
        prop_assert_eq!(rows(&batch, &everything()), rows(&single_block, &everything()));
        prop_assert_eq!(normal(&to_traces_data(std::slice::from_ref(&batch)).unwrap()), normal(&data));
        let ids = batch.column_by_name(schema::TRACE_ID).unwrap().as_fixed_size_binary();
        let ids: Vec<[u8; 16]> = ids.iter().map(|id| id.unwrap().try_into().unwrap()).collect();
        prop_assert_eq!(runs, TraceRuns::new(&ids));
    }

    /// Slices of a block assemble to the block, in any order.
    #[test]
    fn slices_assemble_to_the_block(data in any_traces(), cuts: [prop::sample::Index; 3]) {
        let single_block = open(&data).scan(&everything(), None).unwrap();
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(single_block.num_rows() + 1)).collect();
        cuts.extend([0, single_block.num_rows()]);
        cuts.sort_unstable();
        let parts: Vec<Vec<_>> = cuts.windows(2).map(|pair| std::iter::once(pair[0]..pair[1]).collect()).rev().collect();
        let fragments: Vec<_> = parts.iter().map(|ranges| (&single_block, ranges.as_slice())).collect();
        let (batch, _) = assemble(&fragments).unwrap();
        prop_assert_eq!(rows(&batch, &everything()), rows(&single_block, &everything()));
    }
}

#[test]
fn rows_with_the_same_ids_and_times_are_all_kept() {
    let data = TracesData::decode(&*record(&[(1, 1, 0), (1, 2, 1)])).unwrap();
    let fragment = open(&data).scan(&everything(), None).unwrap();

    let (batch, runs) = assemble(&[(&fragment, &all(&fragment)), (&fragment, &all(&fragment))]).unwrap();

    assert_eq!((batch.num_rows(), runs.len()), (4, 1));
}

#[test]
fn no_batches_give_no_rows() {
    let (batch, runs) = assemble(&[]).unwrap();
    assert_eq!((batch.num_rows(), runs.len(), runs.rows()), (0, 0, 0));
}

#[test]
fn required_columns_are_checked() {
    let data = TracesData::decode(&*record(&[(1, 1, 0)])).unwrap();
    let open = open(&data);
    let needed = [schema::TRACE_ID, schema::SPAN_ID, schema::PARENT_SPAN_ID, schema::START_TIME];
    for absent in needed {
        let fixed = needed.into_iter().filter(|name| *name != absent).collect();
        let batch = open.scan(&Projection { fixed, ..Projection::default() }, None).unwrap();
        let error = assemble(&[(&batch, &all(&batch))]).unwrap_err();
        assert!(matches!(&error, ColumnError::Value { column, .. } if column == absent), "{error:?}");
    }
    let batch = open.scan(&everything(), None).unwrap();
    let beyond = 0..2_usize;
    assert!(assemble(&[(&batch, std::slice::from_ref(&beyond))]).is_err());
}

/// Spans given as (trace, span, parent).
fn record(spans: &[(u8, u8, u8)]) -> Vec<u8> {
    use vivace_proto::otlp::trace::Span;
    let spans = spans.iter().map(|&(trace, span, parent)| Span {
        trace_id: vec![trace; 16],
        span_id: vec![span; 8],
        parent_span_id: if parent == 0 { Vec::new() } else { vec![parent; 8] },
        start_time_unix_nano: span.into(),
        name: format!("span {span}"),
        ..Span::default()
    });
    traces_data(spans.collect()).encode_to_vec()
}

#[test]
fn missing_columns_are_null() {
    let fragment = |record: Vec<u8>, fixed: &[&'static str]| {
        let mut projection = Projection { fixed: fixed.iter().copied().collect(), ..Projection::default() };
        projection.fixed.extend([
            schema::TRACE_ID,
            schema::SPAN_ID,
            schema::PARENT_SPAN_ID,
            schema::START_TIME,
        ]);
        projection.scopes.insert(AttributeScope::Span);
        open(&TracesData::decode(&*record).unwrap()).scan(&projection, None).unwrap()
    };
    let (full, bare) =
        (fragment(record(&[(1, 1, 0)]), &[schema::NAME, schema::KIND]), fragment(record(&[(1, 2, 1)]), &[]));
    let (batch, _) = assemble(&[(&bare, &all(&bare)), (&full, &all(&full))]).unwrap();
    let kinds = batch.column_by_name(schema::KIND).unwrap().as_primitive::<Int32Type>();
    assert_eq!(kinds.iter().collect::<Vec<_>>(), [Some(0), None]);
    assert!(batch.column_by_name(schema::NAME).unwrap().is_null(1));
    assert!(batch.column_by_name(schema::NESTED_SET_LEFT).is_none(), "it is not projected");
}

#[test]
fn values_of_other_types_go_to_the_overflow_list() {
    use vivace_proto::otlp::common::any_value::Value;
    let fragment = |spans: &[(u8, u8, u8)], value: Value| {
        let mut data = TracesData::decode(&*record(spans)).unwrap();
        for span in &mut data.resource_spans[0].scope_spans[0].spans {
            span.attributes = vec![attribute("code", &value)];
        }
        open(&data).scan(&everything(), None).unwrap()
    };
    let number = fragment(&[(1, 1, 0), (1, 3, 1)], Value::IntValue(7));
    let text = fragment(&[(1, 2, 1)], Value::StringValue("teapot".into()));
    let (batch, _) = assemble(&[(&text, &all(&text)), (&number, &all(&number))]).unwrap();
    assert_eq!(batch.column_by_name("span.code").unwrap().null_count(), 1);
    let lists = batch.column_by_name(schema::SPAN_ATTRIBUTES).unwrap().as_list::<i32>();
    assert_eq!((0..3).map(|row| lists.is_valid(row)).collect::<Vec<_>>(), [false, true, false]);
    let value =
        lists.value(1).as_struct().column_by_name("string").unwrap().as_string::<i32>().value(0).to_owned();
    assert_eq!(value, "teapot");
}
