//! Broken rules of the ledger, as errors.

use vivace_model::{BlockId, Offset, OffsetRange, Partition, TenantId, TooNew};

/// A rule of the ledger that is broken, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Not the JSON of an entry or snapshot.
    #[error("it cannot be read: {reason}")]
    Unreadable {
        /// The parser's error.
        reason: String,
    },
    /// The object is larger than any valid one.
    #[error("it has {bytes} bytes, more than the {bytes_max} allowed")]
    TooLarge {
        /// Its size.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// An entry in a format that only newer versions know.
    #[error(transparent)]
    TooNew(#[from] TooNew),
    /// A snapshot of another version. The entries have the same facts.
    #[error("it has version {found} of the format of snapshots, which this program does not read")]
    Version {
        /// The version.
        found: u32,
    },
    /// The object belongs to another topic or partition.
    #[error("it belongs to the chain {topic}/{partition}")]
    OtherPartition {
        /// Topic it names.
        topic: String,
        /// Partition it names.
        partition: Partition,
    },
    /// The entry's number is not the next one.
    #[error("it has number {found} and follows entry {after}")]
    Sequence {
        /// The entry before.
        after: u64,
        /// Its own number.
        found: u64,
    },
    /// The entry names another predecessor than the entry before it.
    #[error("it is left over from another chain: it does not follow entry {after}")]
    OtherChain {
        /// The entry before.
        after: u64,
    },
    /// An entry is missing, although a later one exists.
    #[error("it is missing, although entry {seen} exists")]
    Missing {
        /// The number of the later entry.
        seen: u64,
    },
    /// The writer is not a UUID.
    #[error("its writer \"{writer}\" is not a UUID")]
    Writer {
        /// The name.
        writer: String,
    },
    /// Two entries have the same proposal.
    #[error("entries {first} and {second} come from the same proposal")]
    Twice {
        /// Number of one.
        first: u64,
        /// Number of the other.
        second: u64,
    },
    /// Offsets that are empty or run backwards.
    #[error("its offsets {offsets} are empty or run backwards")]
    Range {
        /// The offsets.
        offsets: OffsetRange,
    },
    /// There is a gap before its offsets.
    #[error("its offsets {offsets} leave a gap after the chain's end {end}")]
    Gap {
        /// End of the chain.
        end: Offset,
        /// The entry's offsets.
        offsets: OffsetRange,
    },
    /// Offsets that are in the chain already.
    #[error("its offsets {offsets} overlap what is below the chain's end {end}")]
    Overlap {
        /// End of the chain.
        end: Offset,
        /// The entry's offsets.
        offsets: OffsetRange,
    },
    /// A rejected record that the entry does not cover.
    #[error("it rejects offset {offset}, which is outside of its {offsets}")]
    RejectedOutside {
        /// The record.
        offset: Offset,
        /// The entry's offsets.
        offsets: OffsetRange,
    },
    /// Replaces or expires nothing.
    #[error("it names no blocks")]
    NoBlocks,
    /// The entry retires a block that is not live.
    #[error("it retires block {id}, which is not live")]
    UnknownBlock {
        /// The block.
        id: BlockId,
    },
    /// A block id is repeated.
    #[error("block {id} is named twice")]
    RepeatedBlock {
        /// The block.
        id: BlockId,
    },
    /// The metadata of a block is impossible.
    #[error("block {id} is impossible: {reason}")]
    Block {
        /// The block.
        id: BlockId,
        /// Why.
        reason: &'static str,
    },
    /// A compaction whose rows do not add up.
    #[error("it merges {before} rows of tenant {tenant} into {after} and leaves {left_out} out")]
    Rows {
        /// The tenant.
        tenant: TenantId,
        /// Rows of the inputs.
        before: u64,
        /// Rows of the outputs.
        after: u64,
        /// Rows of all tenants that it says are left out.
        left_out: u64,
    },
    /// A new generation whose number is not the next one.
    #[error("it begins generation {found} after generation {after}")]
    Generation {
        /// The generation before.
        after: u32,
        /// Its own number.
        found: u32,
    },
    /// A replay that would leave offsets in two blocks, or in none.
    #[error("it replays {offsets} but block {id} {reason}")]
    Replayed {
        /// The offsets.
        offsets: OffsetRange,
        /// The block.
        id: BlockId,
        /// Why they do not fit.
        reason: &'static str,
    },
    /// A redaction whose rows do not add up.
    #[error("it takes {left_out} rows out of {before} and leaves {after}")]
    Redacted {
        /// Rows of the inputs.
        before: u64,
        /// Rows of the outputs.
        after: u64,
        /// Rows that it says are left out.
        left_out: u64,
    },
    /// The state differs from the folded entries.
    #[error("the state after entry {sequence} differs from its entries in {what}")]
    Snapshot {
        /// The entry.
        sequence: u64,
        /// What differs.
        what: &'static str,
    },
}
