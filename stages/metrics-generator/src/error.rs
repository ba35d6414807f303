//! Errors of the metrics-generator.

use vivace_log::LogError;
use vivace_model::{ErrorKind, SettingError};
use vivace_runtime::Injected;

/// Why a metrics-generator ended.
#[derive(Debug, thiserror::Error)]
pub enum GeneratorError {
    /// Invalid settings.
    #[error("{0}")]
    Config(SettingError),
    /// The consumer group refused the metrics-generator.
    #[error("lost the membership in consumer group {group}")]
    Group {
        /// Name of the group.
        group: String,
        /// The log's error.
        source: LogError,
    },
    /// The log cannot be read.
    #[error("failed to read the spans")]
    Log(#[from] LogError),
}

/// Why a slot has to go back to its newest checkpoint.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SlotError {
    /// Another process has recorded the tick: it runs the slot.
    #[error("tick {sequence} was recorded by {writer}")]
    Fenced { sequence: u64, writer: String },
    /// So much time has passed since the last tick that another process may have run the slot meanwhile.
    #[error("the last tick was recorded too long ago")]
    Silent,
    /// Processes that share the partitions in another way run, or did a moment ago: both would count the same spans.
    #[error(
        "metrics-generators with VIVACE_METRICS_GENERATOR_SLOTS={found} still run, this one has {expected}: stop them \
         first. It starts {silence} s after their last tick"
    )]
    OtherSlots { found: u32, expected: u32, silence: u64 },
    /// A checkpoint cannot be used.
    #[error("checkpoint {path} cannot be used: {problem}; delete the folder to start over")]
    Damaged { path: String, problem: String },
    /// This version does not know all of a checkpoint. Going on without that would count spans twice or not at all.
    #[error(
        "checkpoint {path} is of a newer version of Vivace: {problem}. Upgrade this metrics-generator first. Until then \
         its spans wait in the log"
    )]
    TooNew { path: String, problem: String },
    /// The log refuses to be read.
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Injected(#[from] Injected),
}

impl SlotError {
    pub(crate) const fn kind(&self) -> ErrorKind {
        match self {
            Self::Fenced { .. } | Self::Silent => ErrorKind::Fenced,
            Self::Damaged { .. } | Self::TooNew { .. } => ErrorKind::Corrupt,
            Self::Log(source) => source.kind(),
            Self::OtherSlots { .. } | Self::Injected(_) => ErrorKind::Unavailable,
        }
    }
}
