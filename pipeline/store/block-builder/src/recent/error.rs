//! Why a request for recent data fails, and the gRPC status of each reason.

use arrow::error::ArrowError;
use futures::stream::BoxStream;
use tonic::{Code, Status};
use vivace_compute::WorkEnd;
use vivace_log::LogError;
use vivace_memory::MemoryExhausted;
use vivace_model::duration_text::format_duration;
use vivace_model::{ErrorKind, Offset, Partition, TenantError, causes};
use vivace_spans::ColumnError;
use vivace_traceql_evaluation::EvalError;

use super::buffer::NotBuffered;

/// The parts of an answer. Nothing is read after an error.
pub(super) type RecentStream<T> = BoxStream<'static, Result<T, RecentError>>;

/// Why a request for recent data fails.
#[derive(Debug, thiserror::Error)]
pub(super) enum RecentError {
    #[error("{0}")]
    Invalid(String),
    #[error("tenant: {0}")]
    Tenant(#[from] TenantError),
    #[error("partition {0} is not held here")]
    NotHeld(Partition),
    #[error(transparent)]
    NotBuffered(#[from] NotBuffered),
    /// A panic left a segment half-changed. It is about to be replaced.
    #[error("records are being ingested again after a failure")]
    HalfChanged,
    #[error("recent data of the ingester: {0}")]
    AnswerMemory(MemoryExhausted),
    #[error(transparent)]
    FollowerMemory(MemoryExhausted),
    #[error("failed to read the log of partition {partition}")]
    Log { partition: Partition, source: LogError },
    /// The View of the query is too old.
    #[error("partition {partition}: the log no longer holds offset {offset}")]
    Truncated { partition: Partition, offset: Offset },
    #[error("the log of partition {partition} returns no records from offset {offset} on")]
    LogSilent { partition: Partition, offset: Offset },
    #[error(transparent)]
    Search(#[from] EvalError),
    #[error(transparent)]
    Column(#[from] ColumnError),
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    #[error("rows come without their start")]
    NoStarts,
}

impl From<WorkEnd> for RecentError {
    fn from(end: WorkEnd) -> Self {
        Self::Search(EvalError::Ended(end))
    }
}

impl From<RecentError> for Status {
    fn from(error: RecentError) -> Self {
        let code = match &error {
            RecentError::Search(EvalError::Ended(WorkEnd::OutOfTime { cpu_max })) => {
                return vivace_proto::internal::out_of_time(format!(
                    "the query needs more than {} of processor time for the recent data of a partition (VIVACE_INGESTER_ANSWER_CPU_MAX): narrow its conditions, or use fewer regular expressions",
                    format_duration(*cpu_max)
                ));
            }
            RecentError::Search(EvalError::Ended(WorkEnd::Cancelled)) => Code::Cancelled,
            // The same code as in queriers: the search is valid but exceeds a limit.
            RecentError::Search(EvalError::TooLarge(_))
            | RecentError::AnswerMemory(MemoryExhausted { never: true, .. })
            | RecentError::FollowerMemory(MemoryExhausted { never: true, .. }) => Code::OutOfRange,
            RecentError::Search(source) if source.kind() == ErrorKind::Invalid => Code::InvalidArgument,
            RecentError::Invalid(_) | RecentError::Tenant(_) => Code::InvalidArgument,
            RecentError::NotHeld(_) => Code::NotFound,
            RecentError::NotBuffered(NotBuffered::OriginalsGone) => Code::Aborted,
            RecentError::NotBuffered(_) | RecentError::Truncated { .. } => Code::FailedPrecondition,
            RecentError::HalfChanged | RecentError::LogSilent { .. } => Code::Unavailable,
            RecentError::AnswerMemory(_)
            | RecentError::FollowerMemory(_)
            | RecentError::Search(EvalError::Busy) => Code::ResourceExhausted,
            RecentError::Log { source, .. } => match source.kind() {
                ErrorKind::Invalid => Code::InvalidArgument,
                ErrorKind::Unavailable => Code::Unavailable,
                ErrorKind::Fenced => Code::FailedPrecondition,
                ErrorKind::Corrupt => Code::DataLoss,
            },
            RecentError::Search(_)
            | RecentError::Column(_)
            | RecentError::Arrow(_)
            | RecentError::NoStarts => Code::Internal,
        };
        Self::new(code, causes(&error))
    }
}
