//! Errors of queries.

use std::fmt;

use tonic::{Code, Status};
use vivace_api::Suggestion;
use vivace_ledger::LedgerError;
use vivace_memory::MemoryExhausted;
use vivace_model::{ErrorKind, Partition, TenantError, WorkEnd, causes};
use vivace_proto::version::OTHER_VERSION;
use vivace_runtime::Panicked;
use vivace_traceql_evaluation::EvalError;
use vivace_traceql_syntax::ParseError;

/// Why a query has no answer.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The time range exceeds the limit for this kind of query.
    #[error("{0}")]
    RangeTooLong(String),
    /// The time range has more spans than the queriers can scan in time.
    #[error("{0}")]
    TooManySpans(String),
    /// An attempt would read more than it may. The engine or the analysis then answers in another way, so no client
    /// gets this.
    #[error("an attempt at the query was given up")]
    GivenUp,
    /// The text of the query is no valid TraceQL.
    #[error("{0}")]
    Unparsed(Box<InvalidQuery>),
    /// The request names no tenant.
    #[error("{}", TenantError::Missing)]
    NoTenant,
    /// The name of a tenant is not valid.
    #[error("{0}")]
    Tenant(TenantError),
    /// The credential of the caller does not permit the query.
    #[error("{0}")]
    Forbidden(String),
    /// The query or its answer exceeds a limit.
    #[error("{0}")]
    TooLarge(String),
    /// The query needs more processor time than allowed.
    #[error("{0}")]
    OutOfTime(String),
    /// Too many queries run at the same time.
    #[error("{0}")]
    Busy(&'static str),
    /// The tenant runs as many queries as it may.
    #[error(
        "the tenant runs {concurrent_max} queries already, as many as it may at the same time (max_concurrent_queries), try again later"
    )]
    TenantBusy {
        /// The queries that the tenant may run at the same time.
        concurrent_max: usize,
    },
    /// Memory is short.
    #[error(transparent)]
    Memory(#[from] MemoryExhausted),
    /// The ledger has not been read yet.
    #[error("still starting: the ledger has not been read yet")]
    Starting,
    /// The ledger cannot be read.
    #[error("failed to read the ledger of partition {partition}")]
    Ledger {
        /// The partition whose ledger it is.
        partition: Partition,
        /// Why it cannot be read.
        source: LedgerError,
    },
    /// Each View was too old when the queriers used it.
    #[error(
        "partition {partition} was queried {rounds} times, each time its ledger had moved on meanwhile: {message}"
    )]
    Stale {
        /// The partition whose ledger kept changing.
        partition: Partition,
        /// How often the partition was planned.
        rounds: usize,
        /// The last error of a querier.
        message: String,
    },
    /// Spans cannot be read until an operator repairs something, and an answer without them is useless or not allowed.
    #[error("{0}")]
    Damaged(String),
    /// The answer needs the remote source or saved files, and reading them has failed.
    #[error("{0}")]
    Remote(String),
    /// A job failed on all queriers that were tried.
    #[error("job failed: {}", .0.message())]
    Job(Status),
    /// No querier has the protocol version of this process.
    #[error("{OTHER_VERSION}")]
    OtherVersion,
    /// The query has reached its timeout.
    #[error("query was not answered within {0}")]
    Timeout(String),
    /// A search for the newest traces has reached its timeout, after a part of its range.
    #[error(
        "query was not answered within {timeout}: it has looked back to {searched_since}, and found {found}. \
         Search the times before and after that one by one"
    )]
    Unfinished {
        /// How long it could take.
        timeout: String,
        /// From when on it has searched all.
        searched_since: String,
        /// The number of traces since then, with its noun.
        found: String,
    },
    /// The work on the query panicked.
    #[error("internal error: the query {0}")]
    Panicked(Panicked),
    /// The query was stopped by a shutdown.
    #[error("query was stopped")]
    Stopped,
}

/// Why a text is not valid TraceQL, and what to write instead.
#[derive(Debug)]
pub struct InvalidQuery {
    /// The parameter that has the text, if a request has several queries.
    pub parameter: Option<&'static str>,
    /// What the parser says.
    pub error: ParseError,
    /// What to write instead, once that was looked up. It may have names and values of spans.
    pub advice: Option<Suggestion>,
}

impl InvalidQuery {
    /// What is wrong, without the advice.
    pub fn problem(&self) -> String {
        let problem = if self.advice.is_some() { self.error.brief() } else { self.error.to_string() };
        match self.parameter {
            Some(parameter) => format!("{parameter}: {problem}"),
            None => problem,
        }
    }
}

impl fmt::Display for InvalidQuery {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            Some(advice) => write!(formatter, "{}. {advice}", self.problem()),
            None => formatter.write_str(&self.problem()),
        }
    }
}

impl From<InvalidQuery> for QueryError {
    fn from(invalid: InvalidQuery) -> Self {
        Self::Unparsed(Box::new(invalid))
    }
}

impl From<ParseError> for QueryError {
    fn from(error: ParseError) -> Self {
        InvalidQuery { parameter: None, error, advice: None }.into()
    }
}

impl QueryError {
    /// A querier sent results of another kind than requested.
    pub fn unexpected_answer() -> Self {
        Self::Job(Status::data_loss("querier sent results of another kind than requested"))
    }

    /// Evaluating spans or merging results in this process failed.
    pub(crate) fn of_evaluation(error: EvalError) -> Self {
        match error {
            EvalError::Query(text) => Self::Invalid(text),
            EvalError::TooLarge(_) => Self::TooLarge(error.to_string()),
            EvalError::Busy => Self::Job(Status::resource_exhausted(error.to_string())),
            EvalError::Batch(_) => Self::Job(Status::data_loss(error.to_string())),
            EvalError::Ended(WorkEnd::Cancelled) => Self::Stopped,
            EvalError::Ended(WorkEnd::OutOfTime { .. }) => {
                Self::OutOfTime(format!("{error} (VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT): ask for less"))
            }
        }
    }

    /// Whether a job, or its answer, has found no room at that moment.
    pub fn lacks_memory(&self) -> bool {
        match self {
            Self::Job(status) => status.code() == Code::ResourceExhausted,
            Self::Memory(exhausted) => !exhausted.never,
            Self::Busy(_) => true,
            _ => false,
        }
    }

    /// The kind of the error: what the caller should do.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_)
            | Self::RangeTooLong(_)
            | Self::TooManySpans(_)
            | Self::GivenUp
            | Self::Unparsed(_)
            | Self::NoTenant
            | Self::Tenant(_)
            | Self::Forbidden(_)
            | Self::TooLarge(_)
            | Self::OutOfTime(_) => ErrorKind::Invalid,
            Self::Ledger { source, .. } => source.kind(),
            Self::Memory(exhausted) => exhausted.kind(),
            Self::Damaged(_) | Self::Panicked(_) => ErrorKind::Corrupt,
            Self::Job(status) if is_permanent(status.code()) => ErrorKind::Corrupt,
            Self::Busy(_)
            | Self::TenantBusy { .. }
            | Self::Starting
            | Self::Stale { .. }
            | Self::Remote(_)
            | Self::Job(_)
            | Self::OtherVersion
            | Self::Timeout(_)
            | Self::Unfinished { .. }
            | Self::Stopped => ErrorKind::Unavailable,
        }
    }

    /// The error and its causes in one line.
    #[must_use]
    pub fn text(&self) -> String {
        causes(self)
    }
}

/// Whether a job that has failed with this code would fail again if the query were repeated.
const fn is_permanent(code: Code) -> bool {
    matches!(code, Code::DataLoss | Code::InvalidArgument | Code::Internal)
}
