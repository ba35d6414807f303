//! Errors of the message log.

use std::path::PathBuf;

use vivace_model::{ErrorKind, Offset, OffsetRange, Partition};

/// Errors of the log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The topic does not exist and may not be created.
    #[error("topic {0} does not exist and creating topics is switched off")]
    TopicMissing(String),
    /// The topic differs from its settings.
    #[error("topic {topic} has {actual} partitions, but {expected} are set")]
    TopicDiffers {
        /// Name of the topic.
        topic: String,
        /// Partitions set.
        expected: u32,
        /// Partitions found.
        actual: u32,
    },
    /// The partition does not exist.
    #[error("topic {topic} has no partition {partition}")]
    PartitionMissing {
        /// Name of the topic.
        topic: String,
        /// The requested partition.
        partition: Partition,
    },
    /// The next offset is not in the partition (any more, or yet).
    #[error("offset {offset} of {topic}/{partition} is outside of {watermarks}")]
    OffsetOutOfRange {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: Partition,
        /// The requested offset.
        offset: Offset,
        /// The watermarks of the partition.
        watermarks: OffsetRange,
    },
    /// The log no longer has what a reader returned: it lost its end, and may have grown again. The reader cannot be
    /// used any more.
    #[error("{topic}/{partition} has lost records below offset {offset} that were already read")]
    Truncated {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: Partition,
        /// The position of the reader.
        offset: Offset,
    },
    /// The record is too large.
    #[error("record of {bytes} bytes is larger than the log takes")]
    TooLarge {
        /// Size of the record's value.
        bytes: usize,
    },
    /// Too many bytes are in flight; retry later.
    #[error("too many bytes wait to be written to the log")]
    Full,
    /// Another process has the folder of the embedded log open.
    #[error("another Vivace process uses {0}: stop it first, or set another VIVACE_DATA_DIR")]
    InUse(PathBuf),
    /// The disk of the embedded log is full or failed.
    #[error("{action}")]
    Storage {
        /// The failed action.
        action: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// The log did not answer, or refused.
    #[error("{action}")]
    Unavailable {
        /// The failed action.
        action: String,
        /// The client library's error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The brokers that answer are too few to know whether they still lead.
    #[error(
        "only the brokers {reached:?} answer, too few of the replicas of {topic}: this zone may be cut off from the others"
    )]
    CutOff {
        /// Name of the topic.
        topic: String,
        /// The ids of the brokers that answer.
        reached: Vec<i32>,
    },
    /// Another member took this one's place in the group.
    #[error("consumer group membership was taken over: {0}")]
    Fenced(String),
    /// The data of the log is damaged.
    #[error("{0}")]
    Corrupt(String),
}

impl LogError {
    /// The kind of the error: what the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::TopicMissing(_)
            | Self::TopicDiffers { .. }
            | Self::PartitionMissing { .. }
            | Self::TooLarge { .. } => ErrorKind::Invalid,
            Self::Full
            | Self::InUse(_)
            | Self::Storage { .. }
            | Self::Unavailable { .. }
            | Self::CutOff { .. } => ErrorKind::Unavailable,
            Self::Fenced(_) => ErrorKind::Fenced,
            Self::OffsetOutOfRange { .. } | Self::Truncated { .. } | Self::Corrupt(_) => ErrorKind::Corrupt,
        }
    }
}
