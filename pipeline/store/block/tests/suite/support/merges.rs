//! Blocks to merge, and what a compaction makes of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::RecordBatch;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use prost::Message;
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_compaction::{
    Compaction, CompactionInput, CompactionLimits, CompactionOutcome, KeepTraces, compact,
};
use vivace_model::block::BlockDescription;
use vivace_model::{Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_testkit::{attribute, traces_data};

use super::blocks::file;
use super::rows::everything;

pub(crate) fn description(level: u32) -> BlockDescription {
    BlockDescription {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level,
        created: UnixNanos(5),
    }
}

pub(crate) fn open(data: &TracesData, config: &BlockConfig) -> OpenBlock {
    let mut block = OpenBlock::new(TenantId::default(), config);
    let appended = block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1));
    assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
    block
}

/// Writes a message as the file of a block.
pub(crate) type WriteFile = fn(&TracesData, &BlockConfig) -> Vec<u8>;

/// Blocks of several messages in an in-memory store.
pub(crate) struct Blocks {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) inputs: Vec<CompactionInput>,
}

impl Blocks {
    pub(crate) async fn new(parts: &[TracesData], config: &BlockConfig) -> Self {
        Self::written_by(parts, config, &[file]).await
    }

    /// The `writers` take turns.
    pub(crate) async fn written_by(
        parts: &[TracesData],
        config: &BlockConfig,
        writers: &[WriteFile],
    ) -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let mut inputs = Vec::new();
        for (number, part) in parts.iter().enumerate() {
            if open(part, config).is_empty() {
                continue;
            }
            let file = writers[number % writers.len()](part, config);
            let input =
                CompactionInput { path: format!("in/{number}").into(), file_bytes: file.len() as u64 };
            store.put(&input.path, file.into()).await.unwrap();
            inputs.push(input);
        }
        Self { store, inputs }
    }

    pub(crate) fn reader(&self) -> BlockReader {
        BlockReader::new(Arc::clone(&self.store), ReaderConfig::default(), Metrics::default())
    }

    pub(crate) async fn merge(
        &self,
        config: &BlockConfig,
        limits: CompactionLimits,
        keep: Option<Arc<dyn KeepTraces>>,
    ) -> CompactionOutcome {
        let inputs = self.inputs.clone();
        let job = Compaction {
            elsewhere: Arc::default(),
            inputs,
            description: description(1),
            config: config.clone(),
            limits,
            keep,
        };
        let mut number = 0;
        let name = || {
            number += 1;
            Path::from(format!("out/{number}"))
        };
        let outcome = compact(&self.reader(), &self.store, job, name).await.unwrap();
        let written: u64 = outcome.outputs.iter().map(|output| output.stats.rows).sum();
        assert_eq!(written + outcome.duplicates + outcome.dropped, outcome.rows_in);
        outcome
    }

    /// All row groups of the outputs.
    pub(crate) async fn read(&self, outcome: &CompactionOutcome) -> Vec<RecordBatch> {
        let reader = self.reader();
        let mut batches = Vec::new();
        for output in &outcome.outputs {
            let scan = reader.open(&output.path, output.bytes).await.unwrap();
            let mut traces: BTreeSet<[u8; 16]> = BTreeSet::new();
            for group in 0..scan.row_groups() {
                traces.extend(scan.runs(group).await.unwrap().ids());
                batches.push(scan.columns(group, &everything(), None).await.unwrap());
            }
            assert_eq!(traces.len() as u64, output.stats.traces);
            assert_eq!(scan.describe().unwrap().1, output.stats);
        }
        batches
    }
}

pub(crate) const LARGE: CompactionLimits =
    CompactionLimits { trace_rows_max: 1 << 20, group_bytes_max: usize::MAX, file_bytes_max: 1 << 30 };

pub(crate) fn span(trace: u16, number: u16, attributes: Vec<(&str, Value)>) -> Span {
    let attributes = attributes.into_iter().map(|(key, value)| attribute(key, value));
    Span {
        trace_id: [&trace.to_be_bytes()[..], &[1; 14]].concat(),
        span_id: (u64::from(number) + 1).to_be_bytes().to_vec(),
        name: "work".into(),
        start_time_unix_nano: 100 + u64::from(number),
        end_time_unix_nano: 200 + u64::from(number),
        attributes: attributes.collect(),
        ..Span::default()
    }
}

pub(crate) fn data(spans: Vec<Span>) -> TracesData {
    traces_data(spans)
}
