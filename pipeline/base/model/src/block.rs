//! The id and the metadata of a block. Its file stores the metadata, and the ledger repeats most of it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{OffsetRange, Partition, Sharding, TenantId, UnixNanos};

/// The id of a block: a UUID of version 7, so that ids sort by creation time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BlockId(Uuid);

impl BlockId {
    /// Creates an id from a time and 10 random bytes. Both are arguments, so that simulations are deterministic.
    #[must_use]
    pub fn new(now: UnixNanos, random: [u8; 10]) -> Self {
        Self(uuid::Builder::from_unix_timestamp_millis(now.as_millis(), &random).into_uuid())
    }

    /// The creation time in whole milliseconds.
    #[must_use]
    pub const fn made(self) -> UnixNanos {
        // The first 48 bits of a UUID of version 7.
        let millis = (self.0.as_u128() >> 80) as u64;
        UnixNanos::from_millis(millis)
    }
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The plain id, because lists of blocks are logged with it.
impl fmt::Debug for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for BlockId {
    type Err = uuid::Error;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Uuid::parse_str(text).map(Self)
    }
}

/// Where the spans of a block come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockDescription {
    /// The tenant of the spans.
    pub tenant: TenantId,
    /// The partition of its records.
    pub partition: Partition,
    /// How the traces of its records were hashed over partitions.
    pub sharding: Sharding,
    /// The records it was built from.
    pub offsets: OffsetRange,
    /// Compaction level; 0 from an ingester.
    pub level: u32,
    /// When it was built.
    pub created: UnixNanos,
}

/// Statistics of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockStats {
    /// Number of spans.
    pub rows: u64,
    /// Distinct trace ids.
    pub traces: u64,
    /// Earliest start of a span.
    pub start_min: UnixNanos,
    /// Latest end of a span.
    pub end_max: UnixNanos,
}
