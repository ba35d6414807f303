//! The open block, a columnar write buffer: its columns grow with each record, and are decoded from OTLP without
//! creating span objects.
//! Owns: decoding records into columns, reading them while they grow, and turning them into sorted batches.
//! Does not own: when a block is sealed, the file it becomes, names and types of columns (`schema`).
//! Guarantee: a span is stored completely, returned as rejected, or dropped as a duplicate.
//!
//! ```text
//!                       ┌─ read: scans, lookups ─┐
//! append ─► OpenBlock ──┤                        ├─► Selection + BatchColumns ─► batch ─► RecordBatch
//!                       └─ seal: each row group ─┘   (rows)      (columns)
//! ```
//!
//! [`OpenBlock`] does three things, each in a file: `append`, `read` and `seal`. The other files are their parts:
//! - What it stores: `fixed` (a value per row), `attributes` (of spans), `origins` (resources and scopes) and
//!   `events_and_links`. They keep strings in an `interner`, and attributes without a column in `items`.
//! - How rows become a batch: `order` sorts them, a `selection` finds their values and their `used_origins`, `promote`
//!   chooses the columns, and `batch` builds them, with `fixed`, `dictionaries` and `folded_attributes`, as an
//!   `encoded_batch`.
//! - What sealing adds: `row_groups` splits the rows, and a `sealed_block` has the batches.

mod append;
mod attributes;
mod batch;
mod decode_error;
mod dictionaries;
mod encoded_batch;
mod events_and_links;
mod fixed;
mod folded_attributes;
mod interner;
mod items;
mod order;
mod origins;
mod promote;
mod read;
mod row_groups;
mod seal;
mod sealed_block;
mod selection;
mod used_origins;

pub use self::dictionaries::dictionary_column;
pub(crate) use self::dictionaries::renumber;
pub use self::encoded_batch::EncodedBatch;
pub(crate) use self::events_and_links::list;
pub(crate) use self::fixed::id_column;
pub use self::folded_attributes::{any_folded, unfolded};
pub use self::interner::Interner;
pub(crate) use self::items::ItemBuilder;
pub use self::sealed_block::{HighCardinalityColumn, SealedBlock};

use vivace_model::{TenantId, UnixNanos};

use self::attributes::AttributeColumns;
use self::events_and_links::{Events, Links};
use self::fixed::SpanColumns;
use self::origins::{OriginKind, Origins};
use crate::BlockConfig;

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
    /// Whether the spans can be read once strings are repaired and messages that come in parts are joined.
    pub(crate) is_repairable: bool,
}

impl OpenBlock {
    /// An empty block of a tenant.
    #[must_use]
    pub fn new(tenant: TenantId, config: &BlockConfig) -> Self {
        let mut texts = Interner::default();
        let empty = texts.intern(b"").expect("the empty string is valid");
        debug_assert_eq!(empty, 0);
        Self {
            config: config.clone(),
            spans: SpanColumns::default(),
            resources: Origins::new(tenant.clone(), OriginKind::Resource),
            scopes: Origins::new(tenant.clone(), OriginKind::Scope),
            tenant,
            attributes: AttributeColumns::new(config.open_columns_max),
            events: Events::default(),
            links: Links::default(),
            names: Interner::default(),
            texts,
        }
    }

    /// The trace id of each span.
    pub fn trace_ids(&self) -> impl Iterator<Item = &[u8; 16]> {
        self.spans.trace_id.iter()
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
        self.spans.memory_bytes()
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

    /// The rows that an attribute needs to get a column.
    const fn promote_rows_min(&self) -> usize {
        self.rows() / self.config.promote_one_in
    }
}
