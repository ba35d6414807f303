//! Metadata of a block in ledger entries, and the path of its file.

use std::cmp::Ordering;
use std::ops::Range;

use object_store::path::Path;
use serde::{Deserialize, Serialize};
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_model::{BlockId, OffsetRange, Partition, Sharding, TenantId, TraceId, UnixNanos};

/// One block, as the ledger names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockMeta {
    /// Unique id of the block; a new one for each file.
    pub id: BlockId,
    /// Whose spans it holds.
    pub tenant: TenantId,
    /// UTC day of the ingest time, `yyyy-mm-dd`; part of the path.
    pub date: String,
    /// The partition that its records came from.
    pub partition: Partition,
    /// How its records were spread over partitions: `partition_count`, and `shard_size` for a tenant that has few.
    #[serde(flatten)]
    pub sharding: Sharding,
    /// Incarnation of the topic that the offsets belong to: 0 for the first; see
    /// [`crate::PartitionState::incarnation`].
    #[serde(default, skip_serializing_if = "is_zero")]
    pub incarnation: u32,
    /// Offsets of its records; for a compacted block the smallest range that contains those of its inputs.
    pub offsets: OffsetRange,
    /// How often it was merged: 0 from an ingester.
    pub level: u32,
    /// Spans in it.
    pub rows: u64,
    /// Distinct trace ids in it.
    pub traces: u64,
    /// Size of the file in bytes.
    pub bytes: u64,
    /// Start of its earliest span.
    pub start_min: UnixNanos,
    /// End of its latest span, inclusive.
    pub end_max: UnixNanos,
    /// When the block was made.
    pub created: UnixNanos,
    /// Its compaction has let no younger trace expire.
    #[serde(default, skip_serializing_if = "Hint::is_unknown")]
    pub kept_minutes: Hint,
    /// How long before `created` the log has received the last record that its ingester had read.
    #[serde(default, skip_serializing_if = "Hint::is_unknown")]
    pub backlog_seconds: Hint,
}

/// A number of a block that is 0 if it is unknown. The snapshots of an earlier release lack it even if the entry has
/// it, so blocks that differ only in it are equal.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Hint(pub u32);

impl Hint {
    const fn is_unknown(&self) -> bool {
        self.0 == 0
    }
}

impl PartialEq for Hint {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Hint {}

impl BlockMeta {
    /// A block that was written now. `incarnation` is that of the topic, `bytes` the size of the file.
    #[must_use]
    pub fn new(
        id: BlockId,
        incarnation: u32,
        description: BlockDescription,
        stats: BlockStats,
        bytes: u64,
    ) -> Self {
        let BlockDescription { tenant, partition, sharding, offsets, level, created } = description;
        let BlockStats { rows, traces, start_min, end_max } = stats;
        Self {
            id,
            tenant,
            date: created.date(),
            partition,
            sharding,
            incarnation,
            offsets,
            level,
            rows,
            traces,
            bytes,
            start_min,
            end_max,
            created,
            kept_minutes: Hint::default(),
            backlog_seconds: Hint::default(),
        }
    }

    /// The description of a block that replaces this one.
    #[must_use]
    pub fn description(&self, created: UnixNanos) -> BlockDescription {
        BlockDescription {
            tenant: self.tenant.clone(),
            partition: self.partition,
            sharding: self.sharding,
            offsets: self.offsets,
            level: self.level,
            created,
        }
    }

    /// Where the block's file lies.
    #[must_use]
    pub fn path(&self) -> Path {
        block_path(&self.tenant, &self.date, self.id)
    }

    /// Whether a span of the block can touch the time `[range.start, range.end)`.
    #[must_use]
    pub fn overlaps(&self, range: &Range<UnixNanos>) -> bool {
        self.start_min < range.end && self.end_max >= range.start
    }

    /// Whether spans of that trace can be in the block, by the partition that the trace id hashes to.
    #[must_use]
    pub fn may_contain(&self, trace_id: &TraceId) -> bool {
        self.sharding.partition_of(&self.tenant, trace_id).is_none_or(|partition| partition == self.partition)
    }

    /// Sort order of lists of blocks: by the end of the latest span, newest first.
    pub(crate) fn newest_first(&self, other: &Self) -> Ordering {
        other.end_max.cmp(&self.end_max).then_with(|| other.id.cmp(&self.id))
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
const fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// The folder of all blocks.
const BLOCKS: &str = "blocks";

/// Path of a text that explains the folder of blocks to people. It is not a block.
#[must_use]
pub fn blocks_readme() -> Path {
    Path::from_iter([BLOCKS, "README.txt"])
}

/// Path of a block: `blocks/tenant=<tenant>/date=<date>/<id>.parquet`. Characters of tenants that object stores do not
/// support (`*`) are percent-encoded.
#[must_use]
pub fn block_path(tenant: &TenantId, date: &str, id: BlockId) -> Path {
    Path::from_iter([
        BLOCKS.to_owned(),
        format!("tenant={tenant}"),
        format!("date={date}"),
        format!("{id}.parquet"),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::block;

    #[test]
    fn path_names_tenant_date_and_id() {
        let meta = block(7, 0..10);
        assert_eq!(
            meta.path().as_ref(),
            format!("blocks/tenant=single-tenant/date=2026-05-23/{}.parquet", meta.id)
        );
        let odd = block_path(&"a*b".parse().unwrap(), "2026-05-23", meta.id);
        assert!(odd.as_ref().starts_with("blocks/tenant=a%2Ab/"), "{odd}");
    }

    #[test]
    fn time_ranges_are_half_open_and_ends_inclusive() {
        let meta = BlockMeta { start_min: UnixNanos(10), end_max: UnixNanos(20), ..block(1, 0..10) };
        let overlaps = |start, end| meta.overlaps(&(UnixNanos(start)..UnixNanos(end)));
        assert!(overlaps(20, 21));
        assert!(overlaps(0, 11));
        assert!(!overlaps(0, 10));
        assert!(!overlaps(21, 30));
    }

    #[test]
    fn traces_are_found_where_they_hash_to() {
        let holders = |count| {
            (0..count).filter(move |&number| {
                let partition = Partition(number);
                let meta = BlockMeta { partition, sharding: Sharding::all(count), ..block(1, 0..10) };
                meta.may_contain(&TraceId::from_bytes([7; 16]))
            })
        };
        assert_eq!(holders(4).count(), 1);
        assert_eq!(holders(1).count(), 1);
        let unknown = BlockMeta { sharding: Sharding::UNKNOWN, ..block(1, 0..10) };
        assert!(unknown.may_contain(&TraceId::from_bytes([7; 16])));
    }
}
