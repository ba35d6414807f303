//! Errors of the steps.

use vivace_block::BlockError;
use vivace_ledger::LedgerError;
use vivace_log::LogError;
use vivace_model::{ErrorKind, Offset, OffsetRange, Partition};
use vivace_runtime::{Injected, Panicked};

/// A set whose blocks could not be built, perhaps because of one of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedSet {
    /// Its offsets.
    pub offsets: OffsetRange,
    /// Records in it that are not quarantined yet.
    pub records: usize,
    /// The last of these.
    pub last: Offset,
}

/// Why the blocks of a partition could not be built or listed.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The log does not answer or lacks the records.
    #[error("failed to {action}")]
    Log {
        /// The failed action.
        action: &'static str,
        /// The log's error.
        source: LogError,
    },
    /// The ledger cannot be read, or did not take the entry.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// Another writer was faster, or the bucket has another chain now.
    #[error("{} offset {end}, our work starts at {start}", if end > start { "another ingester extended the ledger to" } else { "the ledger went back to" })]
    Fenced {
        /// The first offset of the dropped work.
        start: Offset,
        /// The chain's end.
        end: Offset,
    },
    /// The store does not return the fingerprints of the last blocks.
    #[error("failed to read which spans the last blocks have")]
    Fingerprints(#[source] object_store::Error),
    /// Spans were dropped as duplicates, but the ledger may no longer have their originals.
    #[error("spans were sent again after their originals were redacted or had expired")]
    OriginalsGone,
    /// The topic ends before the chain.
    #[error(
        "the ledger ends at offset {end}, but the topic holds only {watermarks}: it is not the topic that was ingested. If \
         it was deleted and recreated, confirm that with `vivace replay --new-topic --partition {partition}`"
    )]
    Recreated {
        /// The partition.
        partition: Partition,
        /// The chain's end.
        end: Offset,
        /// The offsets of the topic.
        watermarks: OffsetRange,
    },
    /// The topic has another record before the chain's end.
    #[error(
        "the record before the ledger's end {end} is not the one that was ingested: it is not the same topic. If it was \
         deleted and recreated, confirm that with `vivace replay --new-topic --partition {partition}`"
    )]
    Replaced {
        /// The partition.
        partition: Partition,
        /// The chain's end.
        end: Offset,
    },
    /// A fail point returned an error.
    #[error(transparent)]
    Injected(#[from] Injected),
    /// A block could not be encoded.
    #[error("failed to build a block of offsets {offsets}")]
    Block {
        /// The offsets of its set.
        offsets: OffsetRange,
        /// The cause.
        source: BlockError,
    },
    /// Decoding a record panicked.
    #[error("failed to ingest the record at offset {offset}")]
    Record {
        /// The record.
        offset: Offset,
        /// The panic.
        source: Panicked,
    },
    /// Sealing or storing a set failed although log and store answer.
    #[error("failed to make blocks of offsets {}", set.offsets)]
    Set {
        /// The set.
        set: FailedSet,
        /// The cause.
        source: SetError,
    },
}

/// Why building blocks failed although log and store answer.
#[derive(Debug, thiserror::Error)]
pub enum SetError {
    /// A step panicked.
    #[error(transparent)]
    Panicked(#[from] Panicked),
    /// A block could not be encoded.
    #[error(transparent)]
    Block(#[from] BlockError),
}

impl BuildError {
    /// The kind of the error: what the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Log { source, .. } => source.kind(),
            Self::Ledger(source) => source.kind(),
            Self::Injected(_) | Self::Fingerprints(_) => ErrorKind::Unavailable,
            Self::Fenced { .. } | Self::OriginalsGone => ErrorKind::Fenced,
            Self::Recreated { .. }
            | Self::Replaced { .. }
            | Self::Block { .. }
            | Self::Record { .. }
            | Self::Set { .. } => ErrorKind::Corrupt,
        }
    }
}
