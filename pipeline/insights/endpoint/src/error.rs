//! The code, and the HTTP and gRPC status, of each error of a query.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use vivace_model::{ErrorCode, ErrorKind};
use vivace_query::QueryError;
use vivace_runtime::RefusalLog;
use vivace_saved::SavedError;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
/// `Retry-After` of a query that was refused because of load: most queries are done by then.
const RETRY_AFTER_SECONDS: u16 = 5;

static REFUSED: RefusalLog = RefusalLog::new("queries refused");

/// An error as an HTTP response in plain text.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ApiError(#[from] pub QueryError);

impl From<SavedError> for ApiError {
    fn from(error: SavedError) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, text) = self.0.refusal();
        let mut response =
            (status, self.0.code().header(), [(header::CONTENT_TYPE, PLAIN_TEXT)], text).into_response();
        if status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER_SECONDS.into());
        }
        response
    }
}

/// How the APIs report an error of the engine.
pub trait ErrorStatus {
    /// The code for programs.
    fn code(&self) -> ErrorCode;
    /// The HTTP status.
    fn status(&self) -> StatusCode;
    /// The HTTP status and the text for the client. Also logs the error.
    fn refusal(&self) -> (StatusCode, String);
    /// The gRPC status. Also logs the error.
    fn grpc(&self) -> Status;
}

impl ErrorStatus for QueryError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Unparsed(_) => ErrorCode::InvalidQuery,
            Self::RangeTooLong(_) | Self::TooManySpans(_) => ErrorCode::RangeTooLong,
            Self::NoTenant => ErrorCode::TenantMissing,
            Self::Forbidden(_) => ErrorCode::Forbidden,
            Self::TooLarge(_) | Self::OutOfTime(_) => ErrorCode::TooLarge,
            Self::Memory(short) if short.never => ErrorCode::TooLarge,
            Self::Busy(_) | Self::TenantBusy { .. } | Self::Memory(_) => ErrorCode::Busy,
            Self::Job(status) if status.code() == Code::ResourceExhausted => ErrorCode::Busy,
            Self::Timeout(_) | Self::Unfinished { .. } => ErrorCode::Timeout,
            _ => match self.kind() {
                ErrorKind::Invalid => ErrorCode::InvalidRequest,
                ErrorKind::Unavailable | ErrorKind::Fenced => ErrorCode::Unavailable,
                ErrorKind::Corrupt => ErrorCode::Internal,
            },
        }
    }

    fn status(&self) -> StatusCode {
        statuses(self.code()).0
    }

    fn refusal(&self) -> (StatusCode, String) {
        let (status, text) = (self.status(), self.text());
        // Advice may have values of spans, which are not for those who read the log.
        let logged = if let Self::Unparsed(invalid) = self { &invalid.problem() } else { &text };
        REFUSED.note(status.as_u16(), logged);
        (status, text)
    }

    fn grpc(&self) -> Status {
        let mut status = Status::new(statuses(self.code()).1, self.refusal().1);
        status.metadata_mut().insert(ErrorCode::HEADER, MetadataValue::from_static(self.code().name()));
        status
    }
}

const fn statuses(code: ErrorCode) -> (StatusCode, Code) {
    match code {
        ErrorCode::InvalidRequest | ErrorCode::InvalidQuery | ErrorCode::RangeTooLong => {
            (StatusCode::BAD_REQUEST, Code::InvalidArgument)
        }
        ErrorCode::TenantMissing | ErrorCode::Unauthenticated => {
            (StatusCode::UNAUTHORIZED, Code::Unauthenticated)
        }
        ErrorCode::Forbidden => (StatusCode::FORBIDDEN, Code::PermissionDenied),
        ErrorCode::NotFound => (StatusCode::NOT_FOUND, Code::NotFound),
        ErrorCode::TooLarge => (StatusCode::UNPROCESSABLE_ENTITY, Code::InvalidArgument),
        ErrorCode::Busy => (StatusCode::TOO_MANY_REQUESTS, Code::ResourceExhausted),
        ErrorCode::Timeout => (StatusCode::GATEWAY_TIMEOUT, Code::DeadlineExceeded),
        ErrorCode::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable),
        ErrorCode::Internal => (StatusCode::INTERNAL_SERVER_ERROR, Code::Internal),
    }
}

/// The response for a trace or a span that does not exist. An unknown route has the same status, but no code.
pub fn not_found(body: impl IntoResponse) -> Response {
    (StatusCode::NOT_FOUND, ErrorCode::NotFound.header(), body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queriers_client_errors_are_our_faults() {
        let status = |code| QueryError::Job(Status::new(code, "m")).status().as_u16();
        assert_eq!(status(Code::InvalidArgument), 500);
        assert_eq!(status(Code::DataLoss), 500);
        assert_eq!(status(Code::Internal), 500);
        assert_eq!(status(Code::ResourceExhausted), 429);
        assert_eq!(status(Code::Unavailable), 503);
    }
}
