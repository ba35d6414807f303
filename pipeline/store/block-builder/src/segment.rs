//! A segment, like the memtable of an LSM tree: the spans of consecutive records, which become one set of blocks.
//! Guarantee: a record's spans and its offset become visible together, and sealing moves no span. So queries can read a
//! segment at any time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;
use vivace_ledger::Fingerprint;
use vivace_log::Record;
use vivace_model::{Offset, OffsetRange, Sharding, TenantId, UnixNanos};
use vivace_spans::{Appended, BlockConfig, DuplicateFilter, OpenBlock, Originals, SealedBlock};

use crate::error::FailedSet;
use crate::rejected::RejectedRecord;

/// The spans of one tenant in a segment.
#[derive(Debug)]
pub(crate) enum Rows {
    /// Still growing, or waiting to be sealed.
    Open(Box<OpenRows>),
    /// Sorted.
    Sealed(Arc<SealedBlock>),
}

/// Spans in the order of their records.
#[derive(Debug)]
pub(crate) struct OpenRows {
    pub(crate) block: OpenBlock,
    /// The offset of each record, and its first row in the block.
    records: Vec<(Offset, usize)>,
}

impl OpenRows {
    /// The rows of the records at these offsets.
    pub(crate) fn of(&self, offsets: OffsetRange) -> Range<usize> {
        let first_row = |from| {
            let record = self.records.partition_point(|(offset, _)| *offset < from);
            self.records.get(record).map_or(self.block.rows(), |(_, row)| *row)
        };
        first_row(offsets.start)..first_row(offsets.end)
    }
}

impl Rows {
    /// Sorts the spans, unless they are sorted. CPU-bound.
    pub(crate) fn seal(self) -> Arc<SealedBlock> {
        match self {
            Self::Open(rows) => Arc::new(rows.block.seal()),
            Self::Sealed(block) => block,
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Open(rows) => rows.block.rows(),
            Self::Sealed(block) => block.stats.rows as usize,
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Open(rows) => {
                rows.block.memory_bytes() + rows.records.capacity() * size_of::<(Offset, usize)>()
            }
            Self::Sealed(block) => block.memory_bytes(),
        }
    }
}

/// The content of a segment.
#[derive(Debug)]
pub struct Content {
    /// The offset after the last decoded record.
    pub end: Offset,
    /// No record lies between the end and this offset.
    passed: Offset,
    /// Decoded records without quarantined ones.
    pub records: usize,
    /// The last of these.
    pub(crate) last_record: Offset,
    /// The log's timestamp of the last decoded record.
    pub(crate) received: UnixNanos,
    /// True during a change. A reader that sees it under the lock knows that the change panicked.
    pub(crate) changing: bool,
    /// Steps at which a test makes this segment fail.
    pub(crate) injected_failures: InjectedFailures,
    /// Spans by tenant.
    pub(crate) tenants: BTreeMap<TenantId, Rows>,
    /// The ways in which the records of each tenant were sharded over partitions.
    pub(crate) shardings: BTreeMap<TenantId, BTreeSet<Sharding>>,
    /// The earlier blocks that have the originals of the spans that were dropped as duplicates.
    pub(crate) originals: Originals,
    /// Rejected records, or spans of them, until they are on their topic.
    pub(crate) rejected: Vec<RejectedRecord>,
    /// The last record of the last decoded batch.
    pub last: Option<(Offset, Fingerprint)>,
    /// When the first record was decoded.
    pub opened: Option<Instant>,
}

/// Steps at which a record of the segment makes work fail, in tests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InjectedFailures {
    pub(crate) sealing: bool,
    pub(crate) encoding: bool,
}

/// The spans of consecutive records: one set of blocks, named by one ledger entry.
#[derive(Debug)]
pub struct Segment {
    start: Offset,
    /// The content. Writers lock it for one block or a few records, so that readers can get in between.
    pub content: RwLock<Content>,
    /// When it last dropped a span of each tenant as the copy of one in an earlier block.
    pub(crate) last_copies: Mutex<BTreeMap<TenantId, Instant>>,
    /// Memory of the content, updated after each change.
    bytes: AtomicUsize,
}

impl Content {
    /// The offset below which no record is missing.
    #[must_use]
    pub fn through(&self) -> Offset {
        self.end.max(self.passed)
    }

    /// The number of spans.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.tenants.values().map(Rows::len).sum()
    }

    /// The spans of the largest tenant, extrapolated to all partitions over which its traces are hashed.
    #[must_use]
    pub fn largest_tenant_spans(&self) -> u64 {
        let spans = self.tenants.iter().map(|(tenant, rows)| {
            let shardings = self.shardings.get(tenant).into_iter().flatten();
            let partitions = shardings.map(|sharding| sharding.partitions()).fold(1, u32::max);
            rows.len() as u64 * u64::from(partitions)
        });
        spans.max().unwrap_or(0)
    }

    /// The number of tenants that have spans.
    #[must_use]
    pub fn tenant_count(&self) -> usize {
        self.tenants.len()
    }

    /// Adds the spans of a record, but for invalid ones and those in `seen`. CPU-bound.
    pub(crate) fn append(
        &mut self,
        tenant: &TenantId,
        record: &Record,
        config: &BlockConfig,
        seen: &mut DuplicateFilter,
    ) -> Appended {
        let empty = || OpenRows { block: OpenBlock::new(tenant.clone(), config), records: Vec::new() };
        let rows = self.tenants.entry(tenant.clone()).or_insert_with(|| Rows::Open(Box::new(empty())));
        let Rows::Open(rows) = rows else {
            unreachable!("only the open segment grows, and its blocks are open")
        };
        rows.records.push((record.offset, rows.block.rows()));
        let appended = rows.block.append(&record.value, seen);
        if rows.block.is_empty() {
            self.tenants.remove(tenant);
        } else {
            self.shardings.entry(tenant.clone()).or_default().insert(sharding_of(record));
        }
        appended
    }
}

/// How the record was sharded. Records of other producers do not say, and their traces may be in any partition.
fn sharding_of(record: &Record) -> Sharding {
    let header = record.header(Sharding::HEADER);
    let text = header.and_then(|header| std::str::from_utf8(header).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(Sharding::UNKNOWN)
}

impl Segment {
    /// An empty segment.
    #[must_use]
    pub fn new(start: Offset) -> Arc<Self> {
        let content = Content {
            end: start,
            passed: start,
            records: 0,
            last_record: start,
            received: UnixNanos(0),
            changing: false,
            injected_failures: InjectedFailures::default(),
            tenants: BTreeMap::new(),
            shardings: BTreeMap::new(),
            originals: Originals::default(),
            rejected: Vec::new(),
            last: None,
            opened: None,
        };
        Arc::new(Self {
            start,
            content: RwLock::new(content),
            last_copies: Mutex::default(),
            bytes: AtomicUsize::new(0),
        })
    }

    /// When it last dropped a span of any tenant as the copy of one in an earlier block.
    pub(crate) fn last_copy(&self) -> Option<Instant> {
        self.last_copies.lock().values().copied().max()
    }

    /// The first offset.
    #[must_use]
    pub const fn start(&self) -> Offset {
        self.start
    }

    /// The offsets decoded so far.
    #[must_use]
    pub fn offsets(&self) -> OffsetRange {
        OffsetRange::new(self.start, self.content.read().end)
    }

    /// Notes that the log has no further record below `position`. A segment with records still ends with the last of
    /// them, for the fingerprint in its entry; the next one begins with the offsets that are left.
    pub fn pass(&self, position: Offset) {
        let mut content = self.content.write();
        content.passed = position;
        if content.last.is_none() && content.end < position {
            content.end = position;
            content.opened.get_or_insert_with(Instant::now);
        }
    }

    /// Memory of spans and rejected records.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Measures the memory again, after a change of the content.
    pub(crate) fn measure(&self, content: &Content) {
        let spans: usize = content.tenants.values().map(Rows::memory_bytes).sum();
        let rejected: usize = content.rejected.iter().map(RejectedRecord::memory_bytes).sum();
        self.bytes.store(spans + rejected, Ordering::Relaxed);
    }

    /// Takes the rejected records out.
    pub(crate) fn drain_rejected(&self) -> Vec<RejectedRecord> {
        let mut content = self.content.write();
        let records = std::mem::take(&mut content.rejected);
        self.measure(&content);
        records
    }

    /// Describes the records of a set whose blocks could not be built.
    pub(crate) fn failed(&self) -> FailedSet {
        let content = self.content.read();
        let offsets = OffsetRange { start: self.start, end: content.end };
        FailedSet { offsets, records: content.records, last: content.last_record }
    }
}
