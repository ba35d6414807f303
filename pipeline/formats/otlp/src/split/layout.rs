//! The records of a request as they are planned: what goes into which, and how large each is.

use vivace_model::Partition;

use super::scan::ByteRange;
use crate::rejected::Rejected;

/// The planned records in flat lists: a record has some resources, a resource some scopes, a scope some spans, all in
/// this order.
#[derive(Debug, Default)]
pub(super) struct RecordLayout {
    pub(super) records: Vec<RecordPlan>,
    pub(super) resources: Vec<PlannedMessage>,
    pub(super) scopes: Vec<PlannedMessage>,
    pub(super) spans: Vec<ByteRange>,
    pub(super) rejected: Rejected,
}

/// A record: its size and content.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordPlan {
    pub(super) partition: Partition,
    pub(super) bytes: usize,
    pub(super) spans: usize,
    /// Number of resources.
    pub(super) children: usize,
}

/// A resource or scope in a record: its header and size.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlannedMessage {
    /// Index of the resource or scope in the [`Scan`](super::scan::Scan).
    pub(super) source: u32,
    /// Bytes of the message, without tag and length.
    pub(super) bytes: usize,
    /// Number of scopes or spans.
    pub(super) children: usize,
}
