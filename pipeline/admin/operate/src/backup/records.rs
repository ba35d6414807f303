//! The records that are not in blocks yet: reads them from the log, and encodes them for a backup.

use std::path::PathBuf;

use bytes::Bytes;
use object_store::path::Path;
use prost::Message;
use vivace_block_builder::{RangeReader, TopicMatch, compare_topic, fingerprint, matches_fingerprint};
use vivace_ledger::{Chain, Fingerprint, PartitionState};
use vivace_log::local::FileReader;
use vivace_log::{LogError, Record, SharedLog};
use vivace_model::{Offset, OffsetRange, Partition, TraceId, UnixNanos};
use vivace_otlp::view::{Group, Span, resource_spans, skip};
use vivace_otlp::wire::{Parts, WireError};

use crate::admin_error::{AdminError, Result};

/// A batch of records is one file of a backup, and becomes one block for each tenant.
const BATCH_BYTES: usize = 8 << 20;
const FETCH_BYTES: usize = 1 << 20;
/// The fastest level of zstd, as the backup shares its processors with ingest.
const LEVEL: i32 = 1;

/// Where records are read.
#[derive(Debug)]
pub enum LogSource {
    /// A log that this process has opened.
    Open(SharedLog),
    /// The folder of an embedded log, which a running process may have locked.
    Folder(PathBuf),
}

impl LogSource {
    pub(super) async fn partitions(&self, topic: &str) -> Result<u32> {
        Ok(match self {
            Self::Open(log) => log.describe(topic).await?.partitions,
            Self::Folder(dir) => FileReader::partitions(dir, topic)?,
        })
    }

    /// The records that a partition has now.
    pub(crate) async fn records(&self, topic: &str, partition: Partition) -> Result<Tail> {
        match self {
            Self::Folder(dir) => Ok(Tail::Files(FileReader::open(dir, topic, partition, Offset::ZERO)?)),
            Self::Open(log) => {
                let offsets = log.watermarks(topic, partition).await?;
                Ok(Tail::Log(RangeReader::open(&**log, topic, partition, offsets).await?, offsets.start))
            }
        }
    }

    /// The records from the end of `state` up to the present end of the log.
    pub(super) async fn after(&self, chain: &Chain, state: &PartitionState) -> Result<Tail> {
        let (topic, partition, end) = (state.topic(), state.partition(), state.end());
        let log = match self {
            Self::Open(log) => &**log,
            Self::Folder(dir) => {
                let ingested = self.record_at(state, Offset(end.0.saturating_sub(1))).await?;
                if let (Some(record), Some(last)) = (ingested, state.last())
                    && !matches_fingerprint(&record, last)
                {
                    return Err(AdminError::OtherLog(partition));
                }
                return Ok(Tail::Files(FileReader::open(dir, topic, partition, end)?));
            }
        };
        let watermarks = log.watermarks(topic, partition).await?;
        let compared = Box::pin(compare_topic(log, chain, state, watermarks)).await?;
        if !matches!(compared, TopicMatch::Same | TopicMatch::Unknown) || watermarks.end < end {
            return Err(AdminError::OtherLog(partition));
        }
        let offsets = OffsetRange::new(end.max(watermarks.start), watermarks.end);
        Ok(Tail::Log(RangeReader::open(log, topic, partition, offsets).await?, offsets.start))
    }

    /// Whether the partition of `state` has this very record.
    pub(super) async fn has(&self, state: &PartitionState, record: &Record) -> Result<bool> {
        self.has_at(state, record.offset, fingerprint(record)).await
    }

    /// Whether it has the last record that `state` has ingested.
    pub(super) async fn has_last_of(&self, state: &PartitionState) -> Result<bool> {
        let Some(last) = state.last() else { return Ok(false) };
        self.has_at(state, Offset(state.end().0.saturating_sub(1)), last).await
    }

    async fn has_at(&self, state: &PartitionState, offset: Offset, expected: Fingerprint) -> Result<bool> {
        match self.record_at(state, offset).await {
            // The log ends before it.
            Err(AdminError::Log(LogError::Corrupt(_))) => Ok(false),
            found => Ok(found?.is_some_and(|found| fingerprint(&found) == expected)),
        }
    }

    async fn record_at(&self, state: &PartitionState, offset: Offset) -> Result<Option<Record>> {
        let topic = state.topic();
        let records = match self {
            Self::Folder(dir) => FileReader::open(dir, topic, state.partition(), offset)?.read(1)?,
            Self::Open(log) if log.watermarks(topic, state.partition()).await?.contains(offset) => {
                let offsets = OffsetRange::new(offset, offset.next());
                let mut reader = RangeReader::open(&**log, topic, state.partition(), offsets).await?;
                reader.next(FETCH_BYTES).await?.unwrap_or_default()
            }
            Self::Open(_) => Vec::new(),
        };
        Ok(records.into_iter().next().filter(|record| record.offset == offset))
    }
}

/// The records at the end of a partition.
pub(crate) enum Tail {
    Log(RangeReader, Offset),
    Files(FileReader),
}

impl Tail {
    pub(crate) async fn next_batch(&mut self) -> Result<Option<Vec<Record>>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES {
            let records = match self {
                Self::Log(reader, _) => reader.next(FETCH_BYTES).await?.unwrap_or_default(),
                // It blocks, but the command serves nobody meanwhile.
                Self::Files(reader) => reader.read(FETCH_BYTES)?,
            };
            if records.is_empty() {
                break;
            }
            bytes += records.iter().map(|record| size_of::<Record>() + record.value.len()).sum::<usize>();
            batch.extend(records);
        }
        Ok((!batch.is_empty()).then_some(batch))
    }

    /// The offset from which the log still had all records.
    pub(super) const fn complete_from(&self) -> Offset {
        match self {
            Self::Log(_, start) => *start,
            Self::Files(reader) => reader.skipped_to(),
        }
    }
}

/// The encoded spans of a record, as far as it is valid OTLP.
pub(super) fn spans(record: &Record) -> impl Iterator<Item = &[u8]> {
    fn members(message: &[u8]) -> impl Iterator<Item = &[u8]> {
        Group::read(message, Parts::Refuse).into_iter().flat_map(Group::members)
    }
    resource_spans(&record.value).map_while(std::result::Result::ok).flat_map(members).flat_map(members)
}

pub(super) fn trace_id(span: &[u8]) -> Option<TraceId> {
    let span = Span::read(span, skip::<WireError>, skip, skip).ok()?;
    Some(TraceId::from_bytes(span.trace_id.try_into().ok()?))
}

#[derive(Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    records: Vec<SavedRecord>,
}

#[derive(Message)]
struct SavedRecord {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint64, tag = "2")]
    timestamp: u64,
    #[prost(message, repeated, tag = "3")]
    headers: Vec<Header>,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
}

#[derive(Message)]
struct Header {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

pub(super) fn encode(records: Vec<Record>) -> Bytes {
    let saved = |Record { offset, timestamp, headers, value, .. }| {
        let headers = headers.into_iter().map(|(name, value)| Header { name, value }).collect();
        SavedRecord { offset: offset.0, timestamp: timestamp.0, headers, value }
    };
    let plain = Batch { records: records.into_iter().map(saved).collect() }.encode_to_vec();
    zstd::encode_all(&plain[..], LEVEL).expect("it writes to memory").into()
}

pub(super) fn decode(path: &Path, content: &[u8]) -> Result<Vec<Record>> {
    let damaged = |problem| AdminError::Damaged(path.clone(), problem);
    let plain = zstd::decode_all(content).map_err(|error| damaged(error.to_string()))?;
    let Batch { records } = Batch::decode(Bytes::from(plain)).map_err(|error| damaged(error.to_string()))?;
    if !records.is_sorted_by(|a, b| a.offset < b.offset) {
        return Err(damaged("its offsets do not ascend".into()));
    }
    let record = |SavedRecord { offset, timestamp, headers, value }| {
        let headers = headers.into_iter().map(|Header { name, value }| (name, value)).collect();
        Record { offset: Offset(offset), timestamp: UnixNanos(timestamp), key: None, headers, value }
    };
    Ok(records.into_iter().map(record).collect())
}
