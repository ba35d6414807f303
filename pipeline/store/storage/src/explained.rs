//! An object store whose errors say in one short line what is wrong, and what to do if they will last.
//! Owns: the text of each error. Does not own: which problems last (`lasting_problem`).
//! Guarantee: an error keeps its kind, with two exceptions. No file counts as missing because its bucket is. And
//! deleting a missing file succeeds, as in S3: Google and Azure answer 404 if a deletion is repeated after its answer
//! was lost.

use std::error::Error as StdError;
use std::sync::Arc;

use object_store::client::HttpError;
use object_store::path::Path;
use object_store::{Error, ObjectStore};
use tracing::debug;
use vivace_model::causes;

use crate::address::STORAGE_URL;
use crate::answer::ErrorResponse;
use crate::hooks::{HookedStore, RequestKind, RequestObserver, StoreHooks};
use crate::lasting_problem::{self, cause};

/// What an error of a store means.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Explanation {
    /// The error is permanent. The message says what to change.
    #[error("{0}")]
    Lasting(String),
    /// The store has no such request.
    #[error("{0}")]
    Unsupported(String),
    /// The server refused the request.
    #[error("{0}")]
    Refused(String),
    /// The server did not answer, or could not.
    #[error("{0}")]
    Failed(String),
}

/// Why a store can never work, and what to change, if that is what caused the error.
#[must_use]
pub fn lasting_problem<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a str> {
    match cause(error)? {
        Explanation::Lasting(problem) => Some(problem),
        Explanation::Unsupported(_) | Explanation::Refused(_) | Explanation::Failed(_) => None,
    }
}

/// Whether the store has no such request, so that it will never work.
#[must_use]
pub fn is_unsupported(error: &Error) -> bool {
    matches!(error, Error::NotImplemented { .. }) || matches!(cause(error), Some(Explanation::Unsupported(_)))
}

/// Why a request to the store has failed, for people who may not see the error itself, which names the store.
/// A single server has no bucket, so it speaks of none.
#[must_use]
pub fn failure_for_users(error: &(dyn StdError + 'static)) -> &'static str {
    if vivace_runtime::is_disk_full(error) {
        "the server's disk is full, so free some space there"
    } else {
        "the storage is unavailable, try again later"
    }
}

impl Explanation {
    /// `GET http://host/bucket: 503 Service Unavailable`, of the client library's text, which says that several times
    /// and at length. None for errors of folders.
    fn of(error: &Error) -> Option<Self> {
        let text = error.to_string();
        // Before the method there may be `list request: ` with the same words around it.
        let mut requests = text.split("Error performing ").skip(1);
        let request = requests.find(|text| text.starts_with(|first: char| first.is_ascii_uppercase()))?;
        // Parameters are long, and may be secret.
        let request = request.split_once(" in ")?.0.split('?').next()?;
        if let Some(answer) = ErrorResponse::find(&text) {
            let advice = lasting_problem::suspicion(&answer).map(|advice| format!(". To do: {advice}"));
            let explained = format!("{request}: {answer}{}", advice.unwrap_or_default());
            return Some(if answer.is_unsupported() {
                Self::Unsupported(explained)
            } else if answer.is_refusal() {
                Self::Refused(explained)
            } else {
                Self::Failed(explained)
            });
        }
        let cause = cause::<HttpError>(error)?.source()?;
        // The outermost cause has no details.
        Some(Self::Failed(format!("{request}: {}", causes(cause.source().unwrap_or(cause)))))
    }
}

/// A store whose errors are explained.
pub type ExplainedStore = HookedStore<NamedUrl>;

/// The URL of a store, and what messages call it.
#[derive(Clone, Debug)]
pub struct NamedUrl {
    name: &'static str,
    text: Arc<str>,
}

impl StoreHooks for NamedUrl {
    fn observe(&self, _: RequestKind) -> Option<Box<dyn RequestObserver>> {
        Some(Box::new(self.clone()))
    }

    /// Only this decorator can tell a missing file from a missing bucket.
    fn deletes_idempotently(&self) -> bool {
        true
    }
}

impl RequestObserver for NamedUrl {
    fn failed(&mut self, _: Option<&Path>, error: Error) -> Error {
        explained_as(self.name, &self.text, error)
    }
}

impl ExplainedStore {
    /// Explains the errors of the store at `url` (`VIVACE_STORAGE_URL`).
    #[must_use]
    pub fn new(inner: Arc<dyn ObjectStore>, url: &str) -> Self {
        Self::named(inner, STORAGE_URL, url)
    }

    pub(crate) fn named(inner: Arc<dyn ObjectStore>, url_name: &'static str, url: &str) -> Self {
        Self::with_hooks(inner, NamedUrl { name: url_name, text: url.into() })
    }
}

/// Explains an error of the store at `url`, which the message calls `url_name`.
pub(crate) fn explained_as(url_name: &str, url: &str, error: Error) -> Error {
    // "Not found" and "already exists" are expected answers.
    if !matches!(error, Error::NotFound { .. } | Error::AlreadyExists { .. } | Error::Precondition { .. }) {
        debug!(error = causes(&error), "request to the store failed");
    }
    if lasting_problem::lacks_hard_links(&error) {
        let problem = format!("the file system has no hard links ({error})");
        return Error::Generic { store: "store", source: Explanation::Unsupported(problem).into() };
    }
    if let Some(problem) = lasting_problem::find(url_name, url, &error) {
        return Error::Generic { store: "store", source: Explanation::Lasting(problem).into() };
    }
    let Some(explanation) = Explanation::of(&error) else { return error };
    let source = explanation.into();
    match error {
        Error::Generic { store, .. } => Error::Generic { store, source },
        Error::NotFound { path, .. } => Error::NotFound { path, source },
        Error::AlreadyExists { path, .. } => Error::AlreadyExists { path, source },
        Error::Precondition { path, .. } => Error::Precondition { path, source },
        Error::PermissionDenied { path, .. } => Error::PermissionDenied { path, source },
        Error::Unauthenticated { path, .. } => Error::Unauthenticated { path, source },
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use object_store::aws::AmazonS3Builder;
    use object_store::{ObjectStoreExt, RetryConfig};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    fn store_at(listener: &TcpListener) -> ExplainedStore {
        let store = AmazonS3Builder::new()
            .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
            .with_allow_http(true)
            .with_skip_signature(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_bucket_name("traces")
            .build()
            .unwrap();
        ExplainedStore::new(Arc::new(store), "s3://traces")
    }

    /// The error of reading the file `a` from a server that answers so.
    async fn error_of(status: &str, code: &str) -> Error {
        error_of_request(status, code, async |store| store.get(&Path::from("a")).await.unwrap_err()).await
    }

    async fn error_of_request(
        status: &str,
        code: &str,
        request: impl AsyncFn(&ExplainedStore) -> Error,
    ) -> Error {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let store = store_at(&listener);
        let body = format!("<Error><Code>{code}</Code><Message>Why.</Message></Error>");
        let answer = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            assert!(connection.read(&mut [0; 4096]).await.unwrap() > 0);
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}", body.len());
            connection.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
            connection
        };
        tokio::join!(request(&store), answer).0
    }

    #[tokio::test]
    async fn errors_are_short_and_keep_their_kind() {
        let missing = error_of("404 Not Found", "NoSuchKey").await;
        assert!(matches!(missing, Error::NotFound { .. }), "{missing:?}");
        for (status, code) in
            [("503 Service Unavailable", "SlowDown"), ("403 Forbidden", "RequestTimeTooSkewed")]
        {
            let error = error_of(status, code).await;
            let text = causes(&error);
            assert!(text.ends_with(&format!("/traces/a: {status} ({code}: Why)")), "{text}");
            assert_eq!(text.matches("GET http://127.0.0.1:").count(), 1, "{text}");
            assert_eq!(lasting_problem(&error), None);
            let is_refusal = matches!(cause(&error), Some(Explanation::Refused(_)));
            assert_eq!(is_refusal, status.starts_with('4'), "{text}");
        }
    }

    #[tokio::test]
    async fn without_a_bucket_no_file_counts_as_missing() {
        let error = error_of("404 Not Found", "NoSuchBucket").await;
        assert!(matches!(error, Error::Generic { .. }), "{error:?}");
        let problem = lasting_problem(&error).unwrap();
        assert!(problem.starts_with("VIVACE_STORAGE_URL \"s3://traces\" cannot be used: "), "{problem}");
    }

    #[tokio::test]
    async fn a_listing_that_is_not_found_has_failed() {
        let whole = async |store: &ExplainedStore| store.list_with_delimiter(None).await.unwrap_err();
        let streamed = async |store: &ExplainedStore| store.list(None).try_next().await.unwrap_err();
        let errors = [
            error_of_request("404 Not Found", "Unknown", whole).await,
            error_of_request("404 Not Found", "Unknown", streamed).await,
        ];
        assert!(errors.iter().all(|error| matches!(error, Error::Generic { .. })), "{errors:?}");
    }

    #[tokio::test]
    async fn an_outage_says_its_cause() {
        let store = store_at(&TcpListener::bind("127.0.0.1:0").await.unwrap());
        let text = causes(&store.list_with_delimiter(None).await.unwrap_err());
        assert!(text.contains("/traces: ") && text.contains("refused"), "{text}");
        assert!(text.len() < 200 && !text.contains("delimiter"), "{text}");
    }
}
