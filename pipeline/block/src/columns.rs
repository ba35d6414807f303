//! The open block: columns that grow with each record, decoded from OTLP without creating span objects.
//! Owns: decoding records into columns, reading them while they grow, and turning them into sorted batches.
//! Does not own: when a block is sealed, the file it becomes, names and types of columns (`schema`).
//! Guarantee: a span is stored completely, returned as rejected, or dropped as a duplicate.

mod any_value;
mod append;
mod attributes;
mod batch;
mod dictionaries;
mod events_and_links;
mod excerpt_batch;
mod folded_attributes;
mod interner;
mod items;
mod memory_scan;
mod origins;
mod promote;
mod row_groups;
mod seal;

pub(crate) use self::any_value::AnyValue;
pub(crate) use self::dictionaries::{NULL, dictionary_column};
pub(crate) use self::events_and_links::list;
pub use self::folded_attributes::unfolded;
pub(crate) use self::folded_attributes::{any_folded, unfold};
pub(crate) use self::interner::Interner;
pub(crate) use self::items::ItemBuilder;
pub(crate) use self::row_groups::ROW_GROUP_BYTES_MAX;
pub(crate) use self::seal::{HIGH_CARDINALITY_MIN, HIGH_CARDINALITY_SHARE};
pub use self::seal::{HighCardinalityColumn, SealedBlock};

use arrow::array::RecordBatch;
use vivace_model::{TenantId, TraceId, UnixNanos};

use self::attributes::AttributeColumns;
use self::batch::{NO_ROOT, TraceTree};
use self::events_and_links::{Events, Links};
use self::origins::{OriginKind, Origins};
use crate::nested_set::{Node, Numbering};
use crate::{BlockConfig, Excerpt};

/// Spans of one tenant in one partition, in order of arrival. Records are appended until the block is sealed.
#[derive(Debug)]
pub struct OpenBlock {
    tenant: TenantId,
    config: BlockConfig,
    spans: SpanColumns,
    resources: Origins,
    scopes: Origins,
    attributes: AttributeColumns,
    events: Events,
    links: Links,
    names: Interner,
    /// Trace states and status messages share an interner, because both are rare. Number 0 is the empty string.
    texts: Interner,
}

/// The fixed columns, one value per row.
#[derive(Debug, Default)]
struct SpanColumns {
    trace_id: Vec<[u8; 16]>,
    span_id: Vec<[u8; 8]>,
    parent_span_id: Vec<Option<[u8; 8]>>,
    start: Vec<u64>,
    end: Vec<u64>,
    name: Vec<u32>,
    kind: Vec<i32>,
    status_code: Vec<i32>,
    status_message: Vec<u32>,
    trace_state: Vec<u32>,
    flags: Vec<u32>,
    dropped_attributes: Vec<u32>,
    dropped_events: Vec<u32>,
    dropped_links: Vec<u32>,
    resource: Vec<u32>,
    scope: Vec<u32>,
}

impl SpanColumns {
    /// Duration of a span; 0 if its end is missing or before its start.
    fn duration(&self, row: u32) -> i64 {
        let row = row as usize;
        i64::try_from(self.end[row].saturating_sub(self.start[row])).unwrap_or(i64::MAX)
    }

    /// The end as it was sent, if it is not start plus duration.
    fn reported_end(&self, row: u32) -> Option<i64> {
        let (start, end) = (self.start[row as usize], self.end[row as usize]);
        (start.wrapping_add(self.duration(row) as u64) != end).then_some(end as i64)
    }
}

/// Bytes of one row of [`SpanColumns`].
const ROW_BYTES: usize = 16 + 8 + 9 + 8 + 8 + 4 * 11;

/// Result of appending a record.
#[derive(Debug, Default)]
pub struct Appended {
    /// Spans that were stored.
    pub spans: usize,
    /// Spans that were dropped because the block has them already.
    pub duplicates: usize,
    /// Spans that cannot be stored, by reason.
    pub rejected: Vec<RejectedSpans>,
}

/// Spans that were rejected because they are invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedSpans {
    /// What is wrong with them.
    pub reason: String,
    /// Number of spans; zero if the record cannot be read at all.
    pub spans: usize,
    /// The spans with their resource and scope, as OTLP `TracesData`; the full record if it cannot be read.
    pub traces_data: Vec<u8>,
    /// They can be read once strings are repaired and messages that come in parts are joined.
    pub(crate) is_mendable: bool,
}

impl OpenBlock {
    /// An empty block of a tenant.
    #[must_use]
    pub fn new(tenant: TenantId, config: &BlockConfig) -> Self {
        let mut texts = Interner::default();
        let empty = texts.intern(b"").expect("the empty string is valid");
        debug_assert_eq!(empty, 0);
        Self {
            tenant,
            config: config.clone(),
            spans: SpanColumns::default(),
            resources: Origins::new(OriginKind::Resource),
            scopes: Origins::new(OriginKind::Scope),
            attributes: AttributeColumns::new(config.open_columns_max),
            events: Events::default(),
            links: Links::default(),
            names: Interner::default(),
            texts,
        }
    }

    /// The tenant of the spans.
    #[must_use]
    pub const fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    /// Number of spans.
    #[must_use]
    pub const fn rows(&self) -> usize {
        self.spans.trace_id.len()
    }

    /// Whether the block has no span.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows() == 0
    }

    /// Approximate memory use in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        ROW_BYTES * self.spans.trace_id.capacity()
            + self.resources.memory_bytes()
            + self.scopes.memory_bytes()
            + self.attributes.memory_bytes()
            + self.events.memory_bytes()
            + self.links.memory_bytes()
            + self.names.memory_bytes()
            + self.texts.memory_bytes()
    }

    /// Earliest start and latest end of the spans; none if there are no spans.
    #[must_use]
    pub fn time_bounds(&self) -> Option<(UnixNanos, UnixNanos)> {
        let start = self.spans.start.iter().min()?;
        let end = self.spans.end.iter().chain(&self.spans.start).max()?;
        Some((UnixNanos(*start), UnixNanos(*end)))
    }

    /// The spans of a trace as a batch of the block's schema, ordered by start; none if there are no spans.
    #[must_use]
    pub fn trace(&self, trace_id: &TraceId) -> Option<RecordBatch> {
        self.excerpt(0..self.rows(), trace_id, Excerpt::Full)
    }

    fn sort_key(&self, row: u32) -> ([u8; 16], u64, [u8; 8], u32) {
        let index = row as usize;
        (self.spans.trace_id[index], self.spans.start[index], self.spans.span_id[index], row)
    }

    /// Nested sets and root spans of rows that are sorted by trace.
    fn tree(&self, rows: &[u32]) -> TraceTree {
        let mut tree = TraceTree::with_capacity(rows.len());
        let mut numbering = Numbering::default();
        let ids = &self.spans.trace_id;
        for trace in rows.chunk_by(|&a, &b| ids[a as usize] == ids[b as usize]) {
            let nodes = trace.iter().map(|&row| Node {
                id: self.spans.span_id[row as usize],
                parent: self.spans.parent_span_id[row as usize].filter(|id| *id != [0; 8]),
                kind: self.spans.kind[row as usize],
            });
            let root = numbering.number(nodes, &mut tree.left, &mut tree.right, &mut tree.parent);
            let root = root.map_or(NO_ROOT, |position| trace[position]);
            tree.root.resize(tree.root.len() + trace.len(), root);
            tree.traces += 1;
        }
        tree
    }
}
