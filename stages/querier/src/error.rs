//! Errors of jobs, and the gRPC status of each.

use std::time::Duration;

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};
use vivace_block::BlockError;
use vivace_job::InvalidJob;
use vivace_log::LogError;
use vivace_memory::MemoryExhausted;
use vivace_model::duration_text::format_duration;
use vivace_model::{ErrorKind, Partition, WorkEnd, causes};
use vivace_proto::internal::{BLOCK_METADATA, out_of_time};
use vivace_runtime::{Injected, Panicked};
use vivace_traceql_evaluation::EvalError;

/// Why a job has no answer.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// The job is malformed.
    #[error("job is not valid: {0}")]
    Invalid(String),
    /// Too many jobs wait already.
    #[error("querier has too many jobs waiting (VIVACE_QUERIER_JOBS_WAITING_MAX), try again later")]
    Busy,
    /// The View of the caller is too old: a block is gone.
    #[error("block {path} is gone")]
    BlockGone {
        /// The path of the block's file.
        path: String,
    },
    /// The View of the caller, or the owner that answered, is too old: no segment begins at the offset.
    #[error("partition {partition}: {message}")]
    NoBoundary {
        /// The partition whose recent data was asked for.
        partition: Partition,
        /// What the owner said.
        message: String,
    },
    /// A block cannot be read.
    #[error("failed to read block {path}")]
    Block {
        /// The path of the block's file.
        path: String,
        /// What the reader of blocks reported.
        source: BlockError,
    },
    /// The end of the log cannot be read.
    #[error("failed to read the log of partition {partition}")]
    Log {
        /// The partition whose end was asked for.
        partition: Partition,
        /// What the log reported.
        source: LogError,
    },
    /// The end of a partition could not be read from the log in time.
    #[error(
        "failed to read the end of partition {partition} from the log in time, so the newest spans may be missing"
    )]
    NoEnd {
        /// The partition whose end was asked for.
        partition: Partition,
    },
    /// The query is invalid, or the spans are malformed.
    #[error(transparent)]
    Search(EvalError),
    /// The columns of recent data cannot be read.
    #[error("columns of recent data cannot be read: {0}")]
    Recent(String),
    /// The search needs more recent data than allowed.
    #[error(
        "the search needs more than {bytes_max} bytes of recent data (VIVACE_QUERIER_SEARCH_RECENT_BYTES_MAX): narrow its time or its conditions"
    )]
    TooMuch {
        /// The memory that the search may use for recent data.
        bytes_max: usize,
    },
    /// Memory is short.
    #[error(transparent)]
    Memory(#[from] MemoryExhausted),
    /// The job has to begin again with its next attempt. That happens in the querier, so no caller gets this error.
    #[error("the trace ids of the job do not fit into its memory")]
    TooManyIds,
    /// The job waited too long in the queue.
    #[error("job waited {} s for its turn: too many run at the same time (VIVACE_QUERIER_JOBS_MAX), try again later", .0.as_secs())]
    Waited(Duration),
    /// The job needs more processor time than allowed.
    #[error(
        "the query needs more than {} of processor time in one job (VIVACE_QUERIER_JOB_CPU_MAX): narrow its time or its conditions, or use fewer regular expressions",
        format_duration(*cpu_max)
    )]
    OutOfTime {
        /// The processor time that one job may use.
        cpu_max: Duration,
    },
    /// The owner needs more processor time than allowed.
    #[error("{0}")]
    OwnerOutOfTime(String),
    /// The owner refuses the query, and any other source would, too.
    #[error("{message}")]
    Owner {
        /// Its code, which the job passes on.
        code: Code,
        /// What the owner said.
        message: String,
    },
    /// Recent data cannot be answered from the log.
    #[error("{message}")]
    Tail {
        /// Its code, which the job passes on.
        code: Code,
        /// What the reader of the log said.
        message: String,
    },
    /// Injected by a test.
    #[error(transparent)]
    Injected(#[from] Injected),
    /// The job panicked.
    #[error("internal error in a job over {what}")]
    Panicked {
        /// What it was reading.
        what: String,
        /// What the panic said.
        source: Panicked,
    },
    /// The work was stopped from outside.
    #[error("job was stopped")]
    Stopped,
}

impl JobError {
    /// What the caller should do. A View that is too old is `Fenced`: refresh it, then try again.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_) | Self::TooMuch { .. } | Self::OutOfTime { .. } | Self::OwnerOutOfTime(_) => {
                ErrorKind::Invalid
            }
            Self::Owner { code, .. } | Self::Tail { code, .. } => match code {
                Code::InvalidArgument | Code::OutOfRange => ErrorKind::Invalid,
                Code::FailedPrecondition => ErrorKind::Fenced,
                Code::Internal | Code::DataLoss => ErrorKind::Corrupt,
                _ => ErrorKind::Unavailable,
            },
            Self::Memory(short) => short.kind(),
            Self::Search(source) => source.kind(),
            Self::Recent(_) | Self::Panicked { .. } => ErrorKind::Corrupt,
            Self::BlockGone { .. } | Self::NoBoundary { .. } => ErrorKind::Fenced,
            Self::Block { source, .. } => source.kind(),
            Self::Log { source, .. } => source.kind(),
            Self::Busy
            | Self::TooManyIds
            | Self::Waited(_)
            | Self::NoEnd { .. }
            | Self::Injected(_)
            | Self::Stopped => ErrorKind::Unavailable,
        }
    }

    /// A missing block means that the View is too old.
    pub(crate) fn of_block(path: &str, source: BlockError) -> Self {
        let path = path.to_owned();
        match source {
            BlockError::Missing { .. } => Self::BlockGone { path },
            source => Self::Block { path, source },
        }
    }

    /// Whether the job may succeed with less recent data in memory at once.
    pub(crate) const fn lacks_memory(&self) -> bool {
        matches!(
            self,
            Self::TooMuch { .. } | Self::Memory(_) | Self::Tail { code: Code::ResourceExhausted, .. }
        )
    }

    /// Whether the bucket asks for fewer requests. The client library has no type for what a server answered.
    pub(crate) fn is_throttled(&self) -> bool {
        // As S3, Azure and Google Cloud Storage say it.
        const ANSWERS: [&str; 3] = ["SlowDown", "ServerBusy", "429 Too Many Requests"];

        let Self::Block { source: BlockError::Read { source, .. }, .. } = self else { return false };
        let text = causes(&**source);
        ANSWERS.iter().any(|answer| text.contains(answer))
    }

    /// The block that is missing or damaged, so that the caller can answer without it. None if the block may be fine:
    /// the store does not answer, or the block is too new.
    fn unreadable_block(&self) -> Option<&str> {
        match self {
            Self::BlockGone { path } => Some(path),
            Self::Block { source: BlockError::TooNew { .. }, .. } => None,
            Self::Block { path, source } if source.kind() == ErrorKind::Corrupt => Some(path),
            _ => None,
        }
    }

    /// The gRPC code of the error. [`Code::OutOfRange`]: the search is valid but exceeds a limit.
    #[must_use]
    pub const fn code(&self) -> Code {
        match (self, self.kind()) {
            (Self::Owner { code, .. } | Self::Tail { code, .. }, _) => *code,
            (Self::Busy | Self::Waited(_) | Self::Search(EvalError::Busy), _)
            | (Self::Memory(_), ErrorKind::Unavailable) => Code::ResourceExhausted,
            (Self::TooMuch { .. } | Self::Memory(_) | Self::Search(EvalError::TooLarge(_)), _)
            | (Self::OutOfTime { .. } | Self::OwnerOutOfTime(_), _) => Code::OutOfRange,
            (Self::Panicked { .. }, _) => Code::Internal,
            (_, ErrorKind::Invalid) => Code::InvalidArgument,
            (_, ErrorKind::Unavailable) => Code::Unavailable,
            (_, ErrorKind::Fenced) => Code::FailedPrecondition,
            (_, ErrorKind::Corrupt) => Code::DataLoss,
        }
    }
}

impl From<InvalidJob> for JobError {
    fn from(error: InvalidJob) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<WorkEnd> for JobError {
    fn from(end: WorkEnd) -> Self {
        match end {
            WorkEnd::Cancelled => Self::Stopped,
            WorkEnd::OutOfTime { cpu_max } => Self::OutOfTime { cpu_max },
        }
    }
}

impl From<EvalError> for JobError {
    fn from(error: EvalError) -> Self {
        match error {
            EvalError::Ended(end) => end.into(),
            error
            @ (EvalError::Query(_) | EvalError::TooLarge(_) | EvalError::Busy | EvalError::Batch(_)) => {
                Self::Search(error)
            }
        }
    }
}

impl From<JobError> for Status {
    fn from(error: JobError) -> Self {
        if matches!(error, JobError::OutOfTime { .. } | JobError::OwnerOutOfTime(_)) {
            return out_of_time(causes(&error));
        }

        let mut metadata = MetadataMap::new();
        if let Some(path) = error.unreadable_block() {
            metadata.insert_bin(BLOCK_METADATA, MetadataValue::from_bytes(path.as_bytes()));
        }
        Self::with_metadata(error.code(), causes(&error), metadata)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use vivace_model::TooNew;

    use super::*;

    fn named(error: BlockError) -> (Code, Option<String>) {
        let status = Status::from(JobError::of_block("blocks/a.parquet", error));
        let path = status.metadata().get_bin(BLOCK_METADATA).map(|path| path.to_bytes().unwrap());
        (status.code(), path.map(|path| String::from_utf8(path.to_vec()).unwrap()))
    }

    #[test]
    fn the_status_tells_processor_time_from_memory() {
        let is_time = |error: JobError| vivace_proto::internal::is_out_of_time(&error.into());
        assert!(is_time(JobError::OutOfTime { cpu_max: Duration::from_secs(1) }));
        assert!(is_time(JobError::OwnerOutOfTime("too slow".into())));
        assert!(!is_time(JobError::TooMuch { bytes_max: 1 }));
    }

    #[test]
    fn only_missing_and_damaged_files_make_a_block_unreadable() {
        let path = || "blocks/a.parquet".into();
        let name = Some("blocks/a.parquet".to_owned());
        assert_eq!(named(BlockError::Missing { path: path() }), (Code::FailedPrecondition, name.clone()));

        let source = Arc::from(Box::<dyn std::error::Error + Send + Sync>::from("no footer"));
        assert_eq!(named(BlockError::Corrupt { path: path(), source }), (Code::DataLoss, name));

        let source = TooNew { found: 3, known: 2 };
        assert_eq!(named(BlockError::TooNew { path: path(), source }), (Code::DataLoss, None));

        let source = Arc::new(object_store::Error::NotImplemented {
            operation: "get".into(),
            implementer: "a store that is down".into(),
        });
        assert_eq!(named(BlockError::Read { path: path(), source }), (Code::Unavailable, None));
    }
}
