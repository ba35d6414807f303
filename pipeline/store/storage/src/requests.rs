//! Counts requests to a store of a cloud as its provider does: each attempt, each part of an upload, and each page of a
//! listing.
//! Owns: which request is which operation. The few for credentials count, too. On their way, answers to listings are
//! checked (`listing`), and a broken connection becomes an error after which the library repeats the request.
//! Does not own: what a single read cost ([`vivace_compute::ReadCosts`]), and folders, which nobody bills.

use std::io;

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{ClientOptions, Result};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use reqwest::{Method, StatusCode};
use vivace_model::metrics;

use crate::answer::STATUS;
use crate::listing;

const LIST: &str = "list";
const GET: &str = "get";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OperationLabel {
    operation: &'static str,
}

metrics! {
    /// The requests of a process by operation. Cheap to clone.
    pub struct StoreRequests: "vivace_store_" {
        /// Requests to object storage by operation, with repeated ones and each part of an upload.
        requests: Family<OperationLabel, Counter>,
        /// Reads of blocks that were sent a second time because the first request was slow.
        hedged_reads: Counter,
    }
}

impl StoreRequests {
    pub(crate) fn hedges(&self) -> Counter {
        self.hedged_reads.clone()
    }

    fn count(&self, operation: &'static str) {
        self.requests.get_or_create(&OperationLabel { operation }).inc();
    }
}

/// Makes the clients of a store, which count their requests.
#[derive(Debug)]
pub(crate) struct CountingConnector(pub(crate) StoreRequests);

impl HttpConnector for CountingConnector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(CountingClient { client, requests: self.0.clone() }))
    }
}

#[derive(Debug)]
struct CountingClient {
    client: HttpClient,
    requests: StoreRequests,
}

#[async_trait]
impl HttpService for CountingClient {
    async fn call(&self, request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        let operation = operation(request.method(), request.uri().query().unwrap_or_default());
        self.requests.count(operation);
        let answer = self.client.execute(request).await.map_err(repeatable)?;

        // The library repeats a request after any 5xx, in a backup for minutes. This answer never changes.
        let status = answer.status();
        if status == StatusCode::NOT_IMPLEMENTED {
            let body = answer.into_body().bytes().await?;
            let text = format!("{STATUS}{status}: {}", String::from_utf8_lossy(&body));
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)));
        }
        if operation == GET {
            return Ok(answer);
        }

        // The library resumes a file that breaks off, but no other answer.
        let (head, body) = answer.into_parts();
        let body = body.bytes().await.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        if operation == LIST && status.is_success() {
            listing::check(&body)?;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// Lets the library repeat a request whose connection was reset, as it does after a 5xx or a closed connection. By
/// itself, it would not repeat a deletion or a conditional write.
fn repeatable(error: HttpError) -> HttpError {
    match error.kind() {
        HttpErrorKind::Interrupted => HttpError::new(HttpErrorKind::Request, error),
        _ => error,
    }
}

/// The operation of a request with these parameters, in S3, Google's and Azure's storage.
fn operation(method: &Method, parameters: &str) -> &'static str {
    let any = |known: [&str; 2]| parameters.split('&').any(|parameter| known.contains(&parameter));
    match *method {
        Method::GET if any(["list-type=2", "comp=list"]) => LIST,
        Method::GET => GET,
        Method::HEAD => "head",
        Method::DELETE => "delete",
        // Many files at once.
        Method::POST if any(["delete", "comp=batch"]) => "delete",
        // Uploads in parts begin and end with a POST, which costs as much as a PUT.
        _ => "put",
    }
}

#[cfg(test)]
mod tests {
    use object_store::aws::{AmazonS3, AmazonS3Builder};
    use object_store::path::Path;
    use object_store::{Error, ObjectStoreExt};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn operations_are_those_that_providers_bill() {
        for (method, parameters, expected) in [
            (Method::GET, "", "get"),
            (Method::GET, "versionId=list", "get"),
            (Method::GET, "delimiter=%2F&list-type=2&prefix=ledger%2F", "list"),
            (Method::GET, "restype=container&comp=list", "list"),
            (Method::HEAD, "", "head"),
            (Method::PUT, "partNumber=2&uploadId=x", "put"),
            (Method::POST, "uploads=", "put"),
            (Method::POST, "uploadId=x", "put"),
            (Method::POST, "delete", "delete"),
            (Method::POST, "restype=container&comp=batch", "delete"),
            (Method::DELETE, "uploadId=x", "delete"),
        ] {
            assert_eq!(operation(&method, parameters), expected, "{method} ?{parameters}");
        }
    }

    fn store_at(listener: &TcpListener, requests: &StoreRequests) -> AmazonS3 {
        AmazonS3Builder::new()
            .with_http_connector(CountingConnector(requests.clone()))
            .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
            .with_allow_http(true)
            .with_skip_signature(true)
            .with_bucket_name("bucket")
            .build()
            .unwrap()
    }

    #[tokio::test]
    async fn requests_are_counted_where_they_are_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let requests = StoreRequests::default();
        let store = store_at(&listener, &requests);
        let answer = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            let mut request = [0; 4096];
            assert!(connection.read(&mut request).await.unwrap() > 0);
            connection.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            connection
        };
        let path = Path::from("a");
        let (found, _connection) = tokio::join!(store.get(&path), answer);
        assert!(matches!(found, Err(Error::NotFound { .. })), "{found:?}");
        let count = |operation| requests.requests.get_or_create(&OperationLabel { operation }).get();
        assert_eq!(["get", "head", "put"].map(count), [1, 0, 0]);
    }
}
