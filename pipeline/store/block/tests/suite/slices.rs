//! Blocks by time: what a row group covers, and which row groups a compaction copies.

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::Bytes;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use parquet::arrow::arrow_reader::{ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::file::metadata::PageIndexPolicy;
use vivace_block::BlockError;
use vivace_compaction::{
    Compaction, CompactionInput, CompactionLimits, CompactionOutcome, ExcludeTraces, KeepTraces, compact,
};
use vivace_model::scan::TraceRuns;
use vivace_model::{TraceId, UnixNanos};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, to_traces_data, trace_extents};

use crate::support::blocks::file_by_id;
use crate::support::merges::{Blocks, LARGE, data, description, span};
use crate::support::otlp::normal;

const SECOND: u64 = 1_000_000_000;
/// Traces of the stream.
const TRACES: u16 = 400;
/// Spans of a block.
const BLOCK_SPANS: usize = 200;

fn config() -> BlockConfig {
    BlockConfig { slice_rows: 40, ..BlockConfig::default() }
}

/// A span of the trace that begins at this second. Ids do not follow time.
fn span_at(second: u16, number: u16) -> Span {
    let url = Value::StringValue(format!("/things/{second}"));
    let start = (1000 + u64::from(second)) * SECOND + u64::from(number);
    Span {
        parent_span_id: if number == 0 { Vec::new() } else { 1_u64.to_be_bytes().to_vec() },
        start_time_unix_nano: start,
        end_time_unix_nano: start + SECOND / 2,
        ..span(second.wrapping_mul(40_503), number, vec![("url", url)])
    }
}

/// A trace a second, whose root arrives three traces after its other span.
fn stream() -> Vec<Span> {
    let arriving = |second: u16| {
        let child = (second < TRACES).then(|| span_at(second, 1));
        child.into_iter().chain(second.checked_sub(3).map(|second| span_at(second, 0)))
    };
    (0..TRACES + 3).flat_map(arriving).collect()
}

fn parts(spans: &[Span]) -> Vec<TracesData> {
    spans.chunks(BLOCK_SPANS).map(|spans| data(spans.to_vec())).collect()
}

/// The rows of each row group, and the seconds at which they start.
async fn row_groups(blocks: &Blocks, path: &Path, bytes: u64) -> Vec<(usize, Range<u64>)> {
    let scan = blocks.reader().open(path, bytes).await.unwrap();
    let seconds = |(first, last): (UnixNanos, UnixNanos)| first.as_secs() - 1000..last.as_secs() - 999;
    (0..scan.row_groups())
        .map(|group| (scan.rows(group), seconds(scan.start_bounds(group).unwrap())))
        .collect()
}

async fn file(blocks: &Blocks, path: &Path) -> Bytes {
    blocks.store.get(path).await.unwrap().bytes().await.unwrap()
}

/// Merges, and checks that the outputs have these spans, and each trace in one row group.
async fn merged(blocks: &Blocks, limits: CompactionLimits, spans: Vec<Span>) -> CompactionOutcome {
    let outcome = blocks.merge(&config(), limits, None).await;
    let batches = blocks.read(&outcome).await;
    assert_eq!(normal(&to_traces_data(&batches).unwrap()), normal(&data(spans)));
    let fragments: usize = batches.iter().map(|batch| vivace_spans::trace_runs(batch).unwrap().len()).sum();
    assert_eq!(fragments, usize::from(TRACES));
    outcome
}

#[tokio::test]
async fn a_new_block_has_slices_and_a_row_group_each_for_its_ends_and_for_long_traces() {
    let mut spans = stream();
    let long = spans.iter_mut().find(|span| **span == span_at(150, 0)).unwrap();
    long.end_time_unix_nano += 3600 * SECOND;
    let blocks = Blocks::new(&parts(&spans), &config()).await;
    let CompactionInput { path, file_bytes } = &blocks.inputs[1];
    let groups = row_groups(&blocks, path, *file_bytes).await;
    let [slices @ .., ends, long] = &groups[..] else { panic!("{groups:?}") };
    assert_eq!((slices.len(), &ends.1, long), (4, &(98..202), &(2, 150..151)), "{groups:?}");
    assert!(slices.windows(2).all(|pair| pair[0].1.end <= pair[1].1.start), "{groups:?}");
    assert!(ends.0 < BLOCK_SPANS / 5, "{groups:?}");
}

#[tokio::test]
async fn a_merge_copies_all_but_the_ends_and_its_output_is_a_block_like_any_other() {
    let blocks = Blocks::new(&parts(&stream()), &config()).await;
    let outcome = merged(&blocks, LARGE, stream()).await;
    assert!(outcome.copied > outcome.rows_in * 4 / 5 && outcome.copied < outcome.rows_in, "{outcome:?}");
    let [output] = &outcome.outputs[..] else { panic!("{outcome:?}") };
    let times = (UnixNanos(1000 * SECOND), UnixNanos(1399 * SECOND + SECOND / 2 + 1));
    assert_eq!((output.stats.start_min, output.stats.end_max), times);
    let (reader, mut filters_passed) = (blocks.reader(), 0);
    for second in 0..TRACES {
        let id = TraceId::new(&span_at(second, 0).trace_id).unwrap();
        let rows = reader.trace(&output.path, output.bytes, &id).await.unwrap();
        let expected = data(vec![span_at(second, 0), span_at(second, 1)]);
        assert_eq!(normal(&to_traces_data(&rows.batches).unwrap()), normal(&expected));
        filters_passed +=
            reader.probe(&output.path, output.bytes, &[*id.as_bytes()]).await.unwrap().row_groups.len();
    }
    assert!(filters_passed <= usize::from(TRACES) + 8, "{filters_passed}");
    let options = ArrowReaderOptions::new().with_page_index_policy(PageIndexPolicy::Required);
    let library =
        ParquetRecordBatchReaderBuilder::try_new_with_options(file(&blocks, &output.path).await, options);
    let rows: usize = library.unwrap().build().unwrap().map(|batch| batch.unwrap().num_rows()).sum();
    assert_eq!(rows, 2 * usize::from(TRACES));
}

#[tokio::test]
async fn a_late_span_and_a_resent_one_are_found_in_any_slice() {
    let undisturbed = merged(&Blocks::new(&parts(&stream()), &config()).await, LARGE, stream()).await;
    let (late, resent) = (span_at(50, 2), span_at(150, 1));
    let sent = [stream(), vec![late.clone(), resent]].concat();
    let blocks = Blocks::new(&parts(&sent), &config()).await;
    let outcome = merged(&blocks, LARGE, [stream(), vec![late]].concat()).await;
    assert_eq!(outcome.duplicates, 1);
    assert!((undisturbed.copied - 100..undisturbed.copied).contains(&outcome.copied), "{outcome:?}");
}

/// An ingester compares bytes, and a compaction compares messages.
#[tokio::test]
async fn a_duplicate_within_a_slice_is_not_copied() {
    let (mut sent, attributes) = (stream(), span(0, 0, vec![("more", Value::IntValue(1))]).attributes);
    sent[100].attributes.extend(attributes);
    let (stored, mut again) = (sent.clone(), sent[100].clone());
    again.attributes.reverse();
    sent.insert(101, again);
    let outcome = merged(&Blocks::new(&parts(&sent), &config()).await, LARGE, stored).await;
    assert_eq!(outcome.duplicates, 1);
}

#[tokio::test]
async fn row_groups_are_copied_from_blocks_with_different_columns() {
    let mut spans = stream();
    let with = |key, value| span(0, 0, vec![(key, value)]).attributes;
    spans[100].attributes.extend(with("rare", Value::BoolValue(true)));
    spans[300].attributes.extend(with("other", Value::StringValue("text".into())));
    let all = merged(&Blocks::new(&parts(&spans), &config()).await, LARGE, spans.clone()).await;
    assert!(all.copied > all.rows_in * 4 / 5, "{all:?}");
    // A name has one type in a file, so the block with the other is rewritten.
    spans[500].attributes.extend(with("other", Value::IntValue(1)));
    let most = merged(&Blocks::new(&parts(&spans), &config()).await, LARGE, spans).await;
    assert!((all.copied / 2..all.copied).contains(&most.copied), "{most:?}");
}

#[tokio::test]
async fn files_follow_each_other_in_time() {
    let blocks = Blocks::new(&parts(&stream()), &config()).await;
    let outcome = merged(&blocks, CompactionLimits { file_bytes_max: 30_000, ..LARGE }, stream()).await;
    let (first, last) = (&outcome.outputs[0].stats, &outcome.outputs[outcome.outputs.len() - 2].stats);
    assert!(first.end_max < last.end_max && outcome.outputs.len() > 2, "{outcome:?}");
}

#[tokio::test]
async fn blocks_by_id_are_sliced_when_they_are_merged() {
    let blocks = Blocks::written_by(&parts(&stream()), &config(), &[file_by_id]).await;
    let outcome = merged(&blocks, LARGE, stream()).await;
    let groups = row_groups(&blocks, &outcome.outputs[0].path, outcome.outputs[0].bytes).await;
    let expected: Vec<_> = (0..20).map(|slice| (40, 20 * slice..20 * slice + 20)).collect();
    assert_eq!((outcome.copied, groups), (0, expected));
}

#[tokio::test]
async fn a_damaged_page_is_not_copied() {
    let blocks = Blocks::new(&parts(&stream()), &config()).await;
    let damaged = &blocks.inputs[1].path;
    let bytes = file(&blocks, damaged).await;
    let library = ParquetRecordBatchReaderBuilder::try_new(bytes.clone()).unwrap();
    let chunks = library.metadata().row_group(1).columns();
    let urls = chunks.iter().find(|chunk| chunk.column_path().string() == "span.url").unwrap();
    let (start, length) = urls.byte_range();
    let mut bytes = bytes.to_vec();
    bytes[(start + length - 1) as usize] ^= 1;
    blocks.store.put(damaged, bytes.into()).await.unwrap();
    let (inputs, description) = (blocks.inputs.clone(), description(1));
    let job = Compaction {
        elsewhere: Arc::default(),
        inputs,
        description,
        config: config(),
        limits: LARGE,
        keep: None,
    };
    let error = compact(&blocks.reader(), &blocks.store, job, || Path::from("out")).await.unwrap_err();
    assert!(matches!(&error, BlockError::Corrupt { path, .. } if path == damaged), "{error}");
}

#[tokio::test]
async fn a_damaged_filter_is_mended() {
    let blocks = Blocks::new(&parts(&stream()), &config()).await;
    let (sound, damaged) = (merged(&blocks, LARGE, stream()).await, &blocks.inputs[1].path);
    let bytes = file(&blocks, damaged).await;
    let library = ParquetRecordBatchReaderBuilder::try_new(bytes.clone()).unwrap();
    let ids = library.metadata().row_group(1).column(0);
    let end = ids.bloom_filter_offset().unwrap() as usize + ids.bloom_filter_length().unwrap() as usize;
    let mut bytes = bytes.to_vec();
    bytes[end - 32..end].fill(0);
    blocks.store.put(damaged, bytes.into()).await.unwrap();
    let outcome = merged(&blocks, LARGE, stream()).await;
    assert_eq!(outcome.copied, sound.copied - library.metadata().row_group(1).num_rows() as u64);
    let scan = blocks.reader().open(&outcome.outputs[0].path, outcome.outputs[0].bytes).await.unwrap();
    for group in 0..scan.row_groups() {
        assert_eq!(scan.missed_trace(group, &scan.runs(group).await.unwrap()).await.unwrap(), None);
    }
}

/// Keeps the traces that start at this time or later.
#[derive(Debug)]
struct Since(UnixNanos);

impl KeepTraces for Since {
    fn keep(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        Ok(trace_extents(batch, traces)?.iter().map(|extent| extent.range().start >= self.0).collect())
    }

    fn keeps_all_since(&self, start: UnixNanos) -> bool {
        start >= self.0
    }
}

#[tokio::test]
async fn row_groups_in_which_nothing_has_expired_are_copied() {
    let blocks = Blocks::new(&parts(&stream()), &config()).await;
    let since = 1050 * SECOND;
    let outcome = blocks.merge(&config(), LARGE, Some(Arc::new(Since(UnixNanos(since))))).await;
    let kept = stream().into_iter().filter(|span| span.start_time_unix_nano >= since).collect();
    assert_eq!(normal(&to_traces_data(&blocks.read(&outcome).await).unwrap()), normal(&data(kept)));
    assert!(outcome.dropped == 100 && outcome.copied > 500, "{outcome:?}");
}

#[tokio::test]
async fn only_the_row_group_of_an_excluded_trace_is_rewritten() {
    let blocks = Blocks::new(&[data(stream())], &config()).await;
    let unfiltered = blocks.merge(&config(), LARGE, None).await;

    let id: [u8; 16] = stream()[BLOCK_SPANS].trace_id.clone().try_into().unwrap();
    let blocks = Blocks::new(&[data(stream())], &config()).await;
    let outcome = blocks
        .merge(&config(), LARGE, Some(Arc::new(ExcludeTraces { ids: [id].into(), may_copy: true })))
        .await;

    let kept = stream().into_iter().filter(|span| span.trace_id != id).collect();
    assert_eq!(normal(&to_traces_data(&blocks.read(&outcome).await).unwrap()), normal(&data(kept)));
    assert!(unfiltered.copies.len() > 5, "{unfiltered:?}");
    assert_eq!(outcome.copies.len(), unfiltered.copies.len() - 1);
}
