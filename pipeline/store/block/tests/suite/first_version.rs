//! Tests that files of format version 1, in which column names had no types, can be read and merged.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::DataType;
use bytes::Bytes;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use prost::Message;
use vivace_block::{BlockReader, Metrics, ReaderConfig, write_block};
use vivace_compaction::{Compaction, CompactionInput, CompactionLimits, compact};
use vivace_model::block::BlockDescription;
use vivace_model::{Offset, OffsetRange, Partition, Sharding, TenantId, TraceId, UnixNanos};
use vivace_parquet::FileWriter;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, SealedBlock, to_traces_data, without_views};
use vivace_testkit::{attribute, traces_data};

fn description() -> BlockDescription {
    BlockDescription {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(0),
    }
}

/// A span with an attribute whose key ends like a typed column name of version 2.
fn data() -> TracesData {
    let attributes = vec![attribute("code", 7), attribute("size:int", 8), attribute("text", "x")];
    let span = Span { trace_id: vec![1; 16], span_id: vec![2; 8], attributes, ..Span::default() };
    traces_data(vec![span])
}

fn file(sealed: &SealedBlock, config: &BlockConfig) -> Vec<u8> {
    let batch = &sealed.batches()[0];
    let schema = Arc::new(without_views(batch.schema_ref()));
    let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    let mut file = FileWriter::new(Vec::new(), schema, properties.build()).unwrap();
    file.row_group().unwrap().batch(batch).unwrap();
    let current = write_block(sealed, &description(), config).unwrap();
    let current = ParquetRecordBatchReaderBuilder::try_new(current).unwrap();
    let mut metadata = current.metadata().file_metadata().key_value_metadata().unwrap().clone();
    metadata.retain(|pair| pair.key.starts_with("vivace.") && pair.key != "vivace.checksums");
    let version = metadata.iter_mut().find(|pair| pair.key == "vivace.version").unwrap();
    version.value = Some("1".to_owned());
    file.finish(metadata).unwrap()
}

fn attributes(batches: &[RecordBatch]) -> Vec<KeyValue> {
    let data = to_traces_data(batches).unwrap();
    let mut attributes = data.resource_spans[0].scope_spans[0].spans[0].attributes.clone();
    attributes.sort_by(|a, b| a.key.cmp(&b.key));
    attributes
}

#[tokio::test]
async fn they_are_read_and_become_new_ones() {
    let (config, data, id) = (BlockConfig::default(), data(), TraceId::new(&[1; 16]).unwrap());
    let expected = &data.resource_spans[0].scope_spans[0].spans[0].attributes;
    let mut block = OpenBlock::new(TenantId::default(), &config);
    assert_eq!(block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1)).spans, 1);
    let bytes = file(&block.seal(), &config);
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let input = CompactionInput { path: Path::from("old"), file_bytes: bytes.len() as u64 };
    store.put(&input.path, bytes.into()).await.unwrap();
    let reader = BlockReader::new(Arc::clone(&store), ReaderConfig::default(), Metrics::default());
    let rows = reader.trace(&input.path, input.file_bytes, &id).await.unwrap();
    assert_eq!(&attributes(&rows.batches), expected);
    let limits =
        CompactionLimits { trace_rows_max: 10, group_bytes_max: usize::MAX, file_bytes_max: 1 << 20 };
    let job = Compaction {
        elsewhere: Arc::default(),
        inputs: vec![input],
        description: description(),
        config,
        limits,
        keep: None,
    };
    let merged = compact(&reader, &store, job, || Path::from("new")).await.unwrap();
    let rows = reader.trace(&merged.outputs[0].path, merged.outputs[0].bytes, &id).await.unwrap();
    assert_eq!(&attributes(&rows.batches), expected);
    let bytes: Bytes = store.get(&merged.outputs[0].path).await.unwrap().bytes().await.unwrap();
    let reader = ParquetRecordBatchReaderBuilder::try_new(bytes).unwrap();
    let types = ["span.code:int", "span.size:int:int", "span.text"]
        .map(|name| reader.schema().field_with_name(name).unwrap().data_type().clone());
    assert_eq!(types, [DataType::Int64, DataType::Int64, DataType::Utf8]);
}
