//! Blocks in a store that counts reads and fails on demand.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use prost::Message;
use vivace_block::{with_version, write_block};
use vivace_model::block::BlockDescription;
use vivace_model::{Offset, OffsetRange, Partition, Sharding, TenantId, TraceId, UnixNanos};
use vivace_proto::otlp::trace::span::Event;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, SealedBlock};
use vivace_testkit::{attribute, traces_data};

/// An in-memory store that counts range requests.
#[derive(Debug, Default)]
pub(crate) struct WatchedStore {
    inner: InMemory,
    reads: AtomicU64,
    failing: AtomicBool,
}

impl WatchedStore {
    /// Stores a file at `path`; returns its length.
    pub(crate) async fn store(&self, path: &Path, bytes: impl Into<Bytes>) -> u64 {
        let bytes = bytes.into();
        let length = bytes.len() as u64;
        self.inner.put(path, bytes.into()).await.expect("memory takes it");
        length
    }

    /// Requests since the last call.
    pub(crate) fn take_reads(&self) -> u64 {
        self.reads.swap(0, Ordering::Relaxed)
    }

    /// Makes all requests fail, or succeed again.
    pub(crate) fn fail(&self, failing: bool) {
        self.failing.store(failing, Ordering::Relaxed);
    }
}

impl fmt::Display for WatchedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WatchedStore")
    }
}

#[async_trait]
impl ObjectStore for WatchedStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.inner.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.inner.get_opts(path, options).await
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        if self.failing.load(Ordering::Relaxed) {
            return Err(object_store::Error::Generic {
                store: "WatchedStore",
                source: "told to fail".into(),
            });
        }
        self.inner.get_ranges(path, ranges).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// The id of trace `number`. Only even numbers are stored, so odd ones lie between stored ids.
pub(crate) fn trace_id(number: u32) -> TraceId {
    let mut bytes = [0x11; 16];
    bytes[..4].copy_from_slice(&number.to_be_bytes());
    TraceId::from_bytes(bytes)
}

/// Traces 2, 4, … with `spans` spans each, a few attributes, and some events.
pub(crate) fn traces(traces: u32, spans: u32) -> TracesData {
    let span = |trace: u32, span: u32| Span {
        trace_id: trace_id(trace * 2).as_bytes().to_vec(),
        span_id: (u64::from(trace) << 32 | u64::from(span)).to_be_bytes().to_vec(),
        name: format!("span {}", span % 7),
        start_time_unix_nano: 1_700_000_000_000_000_000 + u64::from(span),
        end_time_unix_nano: 1_700_000_000_000_001_000,
        attributes: vec![
            attribute("number", i64::from(span)),
            attribute("url", format!("/things/{trace}/{span}")),
        ],
        events: if span % 5 == 4 {
            vec![Event { attributes: vec![attribute("e", true)], ..Event::default() }]
        } else {
            Vec::new()
        },
        ..Span::default()
    };
    let spans = (1..=traces).flat_map(|trace| (1..=spans).map(move |number| span(trace, number)));
    traces_data(spans.collect())
}

/// The message as a block's file.
pub(crate) fn file(data: &TracesData, config: &BlockConfig) -> Vec<u8> {
    write(&seal(data, config), config)
}

/// The message as a file of version 2: all its rows are sorted by trace id, and cut into full row groups.
pub(crate) fn file_by_id(data: &TracesData, config: &BlockConfig) -> Vec<u8> {
    let one_group = BlockConfig { slice_rows: 1 << 20, row_group_rows_max: 1 << 20, ..config.clone() };
    let sealed = seal(data, &one_group);
    let [all] = <[_; 1]>::try_from(sealed.batches()).expect("it has one row group");

    let rows_max = config.row_group_rows_max;
    let starts = (0..all.num_rows()).step_by(rows_max);
    let groups = starts.map(|start| all.slice(start, rows_max.min(all.num_rows() - start)));
    with_version(&write(&sealed.with_batches(groups), config), 2)
}

fn seal(data: &TracesData, config: &BlockConfig) -> SealedBlock {
    let mut block = OpenBlock::new(TenantId::default(), config);
    let appended = block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1));
    assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
    block.seal()
}

fn write(sealed: &SealedBlock, config: &BlockConfig) -> Vec<u8> {
    let description = BlockDescription {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(0),
    };
    write_block(sealed, &description, config).expect("it is a valid block").to_vec()
}

/// A shared store and the file at `path` in it.
pub(crate) async fn stored(path: &Path, bytes: impl Into<Bytes>) -> (Arc<WatchedStore>, u64) {
    let store = Arc::new(WatchedStore::default());
    let length = store.store(path, bytes).await;
    (store, length)
}
