//! Compacted blocks equal one block with all spans.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Int8Type, Int32Type};
use object_store::ObjectStoreExt;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use proptest::prelude::*;
use tokio::runtime::Builder;
use vivace_compaction::{CompactionLimits, CompactionOutcome, KeepTraces};
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{self, AttributeScope, value_type};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, to_traces_data};

use crate::support::blocks::{file, file_by_id};
use crate::support::merges::{Blocks, LARGE, WriteFile, data, open, span};
use crate::support::otlp::{any_traces, normal};
use crate::support::rows::{Row, everything, rows};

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

/// The rows of row groups, in the order of their trace ids.
fn all_rows(batches: &[RecordBatch]) -> Vec<Row> {
    let mut all: Vec<Row> = batches.iter().flat_map(|batch| rows(batch, &everything())).collect();
    all.sort_by_key(|row| row.iter().find(|(name, _)| name == schema::TRACE_ID).cloned());
    all
}

/// The inputs have slices of time, ranges of trace ids, or both in turn.
fn writers() -> impl Strategy<Value = Vec<WriteFile>> {
    let writers: [WriteFile; 2] = [file, file_by_id];
    prop::sample::subsequence(writers.to_vec(), 1..=2)
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each span is in one or several of four blocks. However blocks, slices, row groups and files are split, the
    /// output equals one block with all spans.
    #[test]
    fn merged_blocks_equal_a_single_block(
        data in any_traces(),
        writers in writers(),
        parents in prop::collection::vec(any::<u8>(), 1..40),
        places in prop::collection::vec(1_u8..16, 1..40),
        promote_one_in in 1_usize..6,
        group_rows in 1_usize..9,
        file_bytes_max in prop_oneof![Just(1), Just(1 << 30)],
        columns_max in prop_oneof![Just(3_usize), Just(200)],
    ) {
        let data = related(data, &parents);
        let config = BlockConfig {
            promote_one_in, columns_max, row_group_rows_max: group_rows, page_rows_max: 3, ..BlockConfig::default()
        };
        let place = |number: usize| places[number % places.len()];
        let parts: Vec<_> =
            (0..4).map(|part| only(&data, |number| place(number) >> part & 1 == 1)).collect();
        let single_block = open(&data, &config).scan(&everything(), None).unwrap();
        block_on(async {
            let blocks = Blocks::written_by(&parts, &config, &writers).await;
            let limits = CompactionLimits { file_bytes_max, ..LARGE };
            let outcome = blocks.merge(&config, limits, None).await;
            let batches = blocks.read(&outcome).await;
            assert_eq!(normal(&to_traces_data(&batches).unwrap()), normal(&data));
            assert_eq!(all_rows(&batches), rows(&single_block, &everything()));
            assert_eq!(outcome.rows_in - outcome.duplicates, single_block.num_rows() as u64);
            let unconverted = batches.iter().filter(|batch| !uses_its_columns(batch));
            assert!(unconverted.map(RecordBatch::num_rows).sum::<usize>() as u64 <= outcome.copied);
            let description = blocks.description(&outcome).await;
            assert!(description.iter().all(|level| level == "1"), "{description:?}");
        });
    }

    /// A trace with too many rows is written in parts, but completely.
    #[test]
    fn large_traces_are_not_lost(
        data in any_traces(),
        writers in writers(),
        places in prop::collection::vec(1_u8..4, 1..40),
    ) {
        let place = |number: usize| places[number % places.len()];
        let parts: Vec<_> =
            (0..2).map(|part| only(&data, |number| place(number) == part + 1)).collect();
        let config = BlockConfig { row_group_rows_max: 2, page_rows_max: 2, ..BlockConfig::default() };
        block_on(async {
            let blocks = Blocks::written_by(&parts, &config, &writers).await;
            let limits = CompactionLimits { trace_rows_max: 2, ..LARGE };
            let outcome = blocks.merge(&config, limits, None).await;
            let batches = blocks.read(&outcome).await;
            assert_eq!(normal(&to_traces_data(&batches).unwrap()), normal(&only(&data, |n| place(n) != 3)));
        });
    }

    /// Traces that are not kept are removed, and the others are unaffected.
    #[test]
    fn only_kept_traces_remain(
        data in any_traces(),
        writers in writers(),
        kept in 0_u8..16,
        group_rows in 1_usize..9,
    ) {
        let config = BlockConfig { row_group_rows_max: group_rows, ..BlockConfig::default() };
        let parts = [only(&data, |number| number % 2 == 0), only(&data, |number| number % 2 == 1)];
        let mut expected = data.clone();
        for spans in expected.resource_spans.iter_mut().flat_map(|group| &mut group.scope_spans) {
            spans.spans.retain(|span| kept >> (span.trace_id[0] - 1) & 1 == 1);
        }
        block_on(async {
            let blocks = Blocks::written_by(&parts, &config, &writers).await;
            let outcome = blocks.merge(&config, LARGE, Some(Arc::new(Kept(kept)))).await;
            let batches = blocks.read(&outcome).await;
            assert_eq!(normal(&to_traces_data(&batches).unwrap()), normal(&expected));
            if !batches.is_empty() {
                let single_block = open(&expected, &config).scan(&everything(), None).unwrap();
                assert_eq!(all_rows(&batches), rows(&single_block, &everything()));
            }
        });
    }
}

impl Blocks {
    async fn description(&self, outcome: &CompactionOutcome) -> Vec<String> {
        let mut levels = Vec::new();
        for output in &outcome.outputs {
            let bytes = self.store.get(&output.path).await.unwrap().bytes().await.unwrap();
            assert_eq!(bytes.len() as u64, output.bytes);
            let file = ParquetRecordBatchReaderBuilder::try_new(bytes).unwrap();
            let pairs = file.metadata().file_metadata().key_value_metadata().unwrap();
            let value = |key: &str| {
                let pair = pairs.iter().find(|pair| pair.key == key).unwrap();
                pair.value.clone().unwrap()
            };
            assert_eq!(value("vivace.rows"), output.stats.rows.to_string());
            assert_eq!(value("vivace.start_min_unix_nano"), output.stats.start_min.0.to_string());
            levels.push(value("vivace.level"));
        }
        levels
    }
}

/// Keeps traces by the bits of their number.
#[derive(Debug)]
struct Kept(u8);

impl KeepTraces for Kept {
    fn keep(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        assert_eq!(batch.num_rows(), traces.rows());
        Ok(traces.ids().iter().map(|id| self.0 >> (id[0] - 1) & 1 == 1).collect())
    }
}

/// No overflow item has a column that could store it. Attributes of resources and scopes that may have been folded are
/// not checked: a compaction leaves them as they are.
fn uses_its_columns(batch: &RecordBatch) -> bool {
    for scope in AttributeScope::ALL {
        let Some(list) = batch.column_by_name(scope.overflow()) else { continue };
        let list = list.as_list::<i32>();
        for row in (0..list.len()).filter(|row| list.is_valid(*row)) {
            let items = list.value(row);
            let items = items.as_struct();
            let keys = items.column_by_name("key").unwrap().as_string::<i32>();
            let kinds = items.column_by_name("type").unwrap().as_primitive::<Int8Type>();
            let string = items.column_by_name("string").unwrap();
            let int = items.column_by_name("int").unwrap();
            let texts = string.as_string::<i32>().iter().flatten().map(str::len);
            let binaries = items.column_by_name("bytes").unwrap().as_binary::<i32>().iter().flatten();
            let bytes: usize = texts.chain(binaries.map(<[u8]>::len)).sum();
            if scope != AttributeScope::Span && bytes > schema::LARGE_VALUE_BYTES / 2 {
                continue;
            }
            for item in 0..items.len() {
                let Some(column) = batch.column_by_name(&scope.column(keys.value(item))) else { continue };
                let same_type = match column.data_type() {
                    // Arrays and maps have JSON in this member.
                    DataType::Dictionary(..) => {
                        kinds.value(item) == value_type::STRING && string.is_valid(item)
                    }
                    DataType::Int64 => int.is_valid(item),
                    _ => continue,
                };
                if same_type && column.is_null(row) {
                    return false;
                }
            }
        }
    }
    true
}

/// Keys with a column in small blocks may have none in a large one, and the type of a column may change to a more
/// frequent one.
#[tokio::test]
async fn columns_are_chosen_again() {
    let config = BlockConfig { promote_one_in: 10, ..BlockConfig::default() };
    let text = |text: &str| Value::StringValue(text.into());
    let rare = data(vec![span(1, 0, vec![("rare", text("once")), ("mixed", text("text"))])]);
    let many = (0..99).map(|number| span(2 + number % 7, number, vec![("mixed", Value::IntValue(1))]));
    let blocks = Blocks::new(&[rare, data(many.collect())], &config).await;
    let outcome = blocks.merge(&config, LARGE, None).await;
    let batches = blocks.read(&outcome).await;
    let [batch] = &batches[..] else { panic!("{} row groups", batches.len()) };
    assert_eq!(batch.column_by_name("span.mixed").unwrap().data_type(), &DataType::Int64);
    assert!(batch.column_by_name("span.rare").is_none());
    let overflow = batch.column_by_name(schema::SPAN_ATTRIBUTES).unwrap();
    assert_eq!(overflow.len() - overflow.null_count(), 1);
    assert_eq!(outcome.outputs[0].stats.rows, 100);
}

/// Spans with equal ids are dropped only if they are equal in everything.
#[tokio::test]
async fn only_equal_spans_are_dropped() {
    let config = BlockConfig::default();
    let own = |value: &str| span(1, 1, vec![("key", Value::StringValue(value.into()))]);
    let parts = [data(vec![own("a")]), data(vec![own("a"), own("b")]), data(vec![own("b"), own("a")])];
    let blocks = Blocks::new(&parts, &config).await;
    let outcome = blocks.merge(&config, LARGE, None).await;
    assert_eq!((outcome.rows_in, outcome.duplicates), (5, 3));
    let batches = blocks.read(&outcome).await;
    let values = batches[0].column_by_name("span.key").unwrap().as_dictionary::<Int32Type>();
    let values: BTreeSet<_> =
        values.downcast_dict::<arrow::array::StringArray>().unwrap().into_iter().flatten().collect();
    assert_eq!(values, BTreeSet::from(["a", "b"]));
}

/// Files end between traces, at the configured size.
#[tokio::test]
async fn files_are_cut_between_traces() {
    let config = BlockConfig { row_group_rows_max: 10, ..BlockConfig::default() };
    let spans = |part: u16| {
        let spans =
            (0..40).flat_map(|trace| (0..4).map(move |number| span(trace, part * 4 + number, vec![])));
        data(spans.collect())
    };
    let blocks = Blocks::new(&[spans(0), spans(1)], &config).await;
    let outcome = blocks.merge(&config, CompactionLimits { file_bytes_max: 1, ..LARGE }, None).await;
    assert_eq!(outcome.outputs.len(), 40);
    let batches = blocks.read(&outcome).await;
    assert!(batches.iter().all(|batch| batch.num_rows() == 8));
}
