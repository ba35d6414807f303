//! Why a request failed.

use reqwest::StatusCode;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum ApiError {
    #[error("{0} is not the URL of a server")]
    Url(String),
    /// The server cannot be reached, the connection broke, or the request timed out.
    #[error("failed to request {path}")]
    Transport { path: String, source: reqwest::Error },
    /// The server returned an error. Tempo and proxies send no `code`.
    #[error("{path} answered {status}: {text:.500}")]
    Refused { path: String, status: StatusCode, code: Option<String>, text: String },
    /// The client's login is missing, unreadable or has ended. Sending the request again does not help.
    #[error("{0}")]
    Login(String),
    /// The body exceeds the client's `body_bytes_max`.
    #[error("{path} gave an answer that is too large for the memory limit")]
    TooLarge { path: String },
    #[error("{path} gave a partial answer: {text}")]
    Partial { path: String, text: String },
    #[error("{path} gave a malformed answer: {text}")]
    Malformed { path: String, text: String },
}
