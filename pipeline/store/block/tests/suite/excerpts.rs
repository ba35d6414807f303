//! Excerpts of traces: the same from open, sealed and stored blocks, and cheaper than the full trace.

use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::Bytes;
use object_store::ObjectStore;
use object_store::path::Path;
use proptest::prelude::*;
use prost::Message;
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_model::{ByteSize, SpanId, TraceId};
use vivace_proto::internal::OutlineFragment;
use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, EventKey, Excerpt, ExcerptEncoder, service_of};
use vivace_trace::OutlineFlags;

use crate::round_trip::{config, only, open};
use crate::support::blocks::{file, stored, trace_id, traces};
use crate::support::otlp::{any_traces, normal};

/// Id, parent, start, duration; name, service; kind, flags.
type Row = ([u64; 4], [String; 2], [u8; 2]);

async fn reader_of(data: &TracesData, config: &BlockConfig, at_once: bool) -> (BlockReader, Path, u64) {
    let path = Path::from("block");
    let (store, length) = stored(&path, file(data, config)).await;
    let lookup_read_bytes_max = if at_once { ByteSize::mib(8) } else { ByteSize(0) };
    let config = ReaderConfig {
        lookup_read_bytes_max,
        small_file_cache_bytes: ByteSize(0),
        ..ReaderConfig::default()
    };
    (BlockReader::new(store as Arc<dyn ObjectStore>, config, Metrics::default()), path, length)
}

fn encoded(excerpt: Excerpt, batches: &[RecordBatch]) -> Vec<Bytes> {
    let mut encoder = ExcerptEncoder::new(excerpt);
    let slices = batches.iter().flat_map(|batch| excerpt.slices(batch).unwrap()).map(|slice| slice.rows);
    slices.flat_map(|slice| encoder.encode(slice, 100).unwrap()).collect()
}

fn joined(parts: &[Bytes]) -> TracesData {
    TracesData::decode(parts.concat().as_slice()).unwrap()
}

fn spans(data: &TracesData) -> impl Iterator<Item = (&str, &Span)> {
    data.resource_spans.iter().flat_map(|group| {
        let service = group.resource.as_ref().map_or("", |resource| service_of(&resource.attributes));
        group.scope_spans.iter().flat_map(|scope| &scope.spans).map(move |span| (service, span))
    })
}

fn rows_of_spans(data: &TracesData) -> Vec<Row> {
    let number = |id: &[u8]| id.try_into().map_or(0, u64::from_be_bytes);
    let row = |(service, span): (&str, &Span)| {
        let (start, code) = (span.start_time_unix_nano, span.status.as_ref().map_or(0, |status| status.code));
        let duration = span.end_time_unix_nano.saturating_sub(start).min(i64::MAX as u64);
        let flags = OutlineFlags::of(code == 2, !span.events.is_empty(), !span.links.is_empty());
        let numbers = [number(&span.span_id), number(&span.parent_span_id), start, duration];
        (numbers, [span.name.clone(), service.to_owned()], [u8::try_from(span.kind).unwrap_or(0), flags])
    };
    let mut rows: Vec<Row> = spans(data).map(row).collect();
    rows.sort();
    rows
}

fn rows_of_parts(parts: &[Bytes]) -> Vec<Row> {
    let mut rows = Vec::new();
    for part in parts {
        let all = OutlineFragment::decode(part.clone()).unwrap().columns.unwrap();
        rows.extend((0..all.ids.len()).map(|row| {
            let numbers = [all.ids[row], all.parent_ids[row], all.starts[row], all.durations[row]];
            let texts = [all.names[row], all.services[row]].map(|text| all.texts[text as usize].clone());
            (numbers, texts, [all.kinds[row], all.flags[row]])
        }));
    }
    rows.sort();
    rows
}

/// The keys of all events, and the name and number of attributes of the first two.
fn events(data: &TracesData) -> (Vec<EventKey>, Vec<(String, usize)>) {
    let all = spans(data).flat_map(|(_, span)| EventKey::of(span).zip(&span.events));
    let mut all: Vec<(EventKey, &Event)> = all.collect();
    all.sort_by_key(|(key, _)| *key);
    let first = all.iter().take(2).map(|(_, event)| (event.name.clone(), event.attributes.len()));
    (all.iter().map(|(key, _)| *key).collect(), first.collect())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn excerpts_have_what_the_spans_say(data in any_traces(), config in config(), at_once: bool) {
        let (_, first) = spans(&data).next().unwrap();
        let (id, span_id) = (TraceId::new(&first.trace_id).unwrap(), SpanId::new(&first.span_id).unwrap());
        let trace = only(&data, id.as_bytes());
        let mut one = trace.clone();
        let scopes = one.resource_spans.iter_mut().flat_map(|group| &mut group.scope_spans);
        scopes.for_each(|scope| scope.spans.retain(|span| span.span_id == first.span_id));
        let block = open(&data, &config);
        let sealed = open(&data, &config).seal();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (reader, path, length) = runtime.block_on(reader_of(&data, &config, at_once));
        for excerpt in [Excerpt::Outline, Excerpt::Span(span_id), Excerpt::Events { events_max: 2 }] {
            prop_assert_eq!(Excerpt::of_message(excerpt.to_message()), excerpt);
            let of_file = runtime.block_on(reader.excerpt(&path, length, &id, excerpt, None)).unwrap().batches;
            let of_open = vec![block.excerpt(0..block.rows(), &id, excerpt).unwrap()];
            for batches in [of_open, sealed.trace(&id), of_file] {
                let parts = encoded(excerpt, &batches);
                match excerpt {
                    Excerpt::Outline => prop_assert_eq!(rows_of_parts(&parts), rows_of_spans(&trace)),
                    Excerpt::Events { .. } => prop_assert_eq!(events(&joined(&parts)), events(&trace)),
                    _ => prop_assert_eq!(normal(&joined(&parts)), normal(&one)),
                }
            }
        }
    }
}

#[tokio::test]
async fn excerpts_read_only_their_columns_and_rows() {
    let config = BlockConfig { page_rows_max: 64, ..BlockConfig::default() };
    let (reader, path, length) = reader_of(&traces(1, 2000), &config, false).await;
    let read = async |excerpt| reader.excerpt(&path, length, &trace_id(2), excerpt, None).await.unwrap();
    // The first lookup also reads the index.
    read(Excerpt::Full).await;
    let full = read(Excerpt::Full).await;
    let one = Excerpt::Span(SpanId::from_bytes((1_u64 << 32 | 777).to_be_bytes()));
    for (excerpt, rows) in [(Excerpt::Outline, 2000), (Excerpt::Events { events_max: 1 }, 2000), (one, 1)] {
        let found = read(excerpt).await;
        assert_eq!(found.batches.iter().map(RecordBatch::num_rows).sum::<usize>(), rows);
        assert_eq!(found.batches[0].column_by_name("span.url").is_some(), excerpt == one);
        assert!(
            found.stats.bytes < full.stats.bytes,
            "{excerpt:?}: {} of {}",
            found.stats.bytes,
            full.stats.bytes
        );
    }
}
