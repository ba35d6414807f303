//! A proxy for the S3 server that fails, delays or loses requests.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::ports::free_port;
use crate::settings::loopback;

/// Largest supported object.
const BODY_BYTES_MAX: usize = 1 << 30;

/// Requests to inject faults into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requests {
    /// All.
    Any,
    /// Blocks that are written.
    BlockPuts,
    /// Ledger entries and snapshots that are written.
    LedgerPuts,
    /// Everything that is read.
    Reads,
    /// Everything that is written or deleted.
    Changes,
    /// Everything that is deleted.
    Deletes,
}

/// The injected faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum S3Fault {
    /// Answered with 500; the server never sees them.
    ErrorBefore,
    /// Answered with 403, as without the right; the server never sees them.
    Denied,
    /// The request succeeds; the response is 500.
    ErrorAfter,
    /// Delay before the server gets the request.
    SlowBefore(Duration),
    /// Delay of the response.
    SlowAfter(Duration),
    /// They are never answered.
    Silent,
}

/// A proxy that injects faults before or after a request is executed. Stops on drop.
#[derive(Debug)]
pub struct S3Proxy {
    port: u16,
    fault: Arc<Mutex<Option<(Requests, S3Fault)>>>,
    failed_requests: Arc<Mutex<u64>>,
    _task: JoinSet<()>,
}

#[derive(Clone, Debug)]
struct Front {
    target: String,
    rewrite: fn(&mut Request),
    http: reqwest::Client,
    fault: Arc<Mutex<Option<(Requests, S3Fault)>>>,
    failed_requests: Arc<Mutex<u64>>,
}

impl S3Proxy {
    /// Listens on a free port of loopback, in front of the server at `http://host:port`.
    ///
    /// # Errors
    /// When there is no free port.
    pub async fn start(target: &str) -> anyhow::Result<Self> {
        Self::rewriting(target, |_| ()).await
    }

    /// Does the same, and changes each request first.
    ///
    /// # Errors
    /// When there is no free port.
    pub async fn rewriting(target: &str, rewrite: fn(&mut Request)) -> anyhow::Result<Self> {
        let port = free_port()?;
        let listener = TcpListener::bind(loopback(port)).await?;
        let (fault, failed_requests) = (Arc::default(), Arc::default());
        let front = Front {
            target: target.to_owned(),
            rewrite,
            http: reqwest::Client::new(),
            fault: Arc::clone(&fault),
            failed_requests: Arc::clone(&failed_requests),
        };
        let router = Router::new().fallback(forward).with_state(front);
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(error) = axum::serve(listener, router).await {
                eprintln!("s3 proxy: {error}");
            }
        });
        Ok(Self { port, fault, failed_requests, _task: task })
    }

    /// `host:port`
    #[must_use]
    pub fn address(&self) -> String {
        loopback(self.port)
    }

    /// Injects faults into requests of a kind from now on.
    pub fn set(&self, requests: Requests, fault: S3Fault) {
        *self.fault.lock() = Some((requests, fault));
    }

    /// Ends all faults.
    pub fn clear(&self) {
        *self.fault.lock() = None;
    }

    /// Number of requests with faults so far.
    #[must_use]
    pub fn failed_requests(&self) -> u64 {
        *self.failed_requests.lock()
    }
}

async fn forward(State(front): State<Front>, mut request: Request) -> Response {
    (front.rewrite)(&mut request);
    let fault = *front.fault.lock();
    let fault = fault.filter(|(requests, _)| concerns(*requests, &request)).map(|(_, fault)| fault);
    if fault.is_some() {
        *front.failed_requests.lock() += 1;
    }
    match fault {
        Some(S3Fault::ErrorBefore) => return refusal(),
        Some(S3Fault::Denied) => return denial(request).await,
        Some(S3Fault::SlowBefore(time)) => sleep(time).await,
        Some(S3Fault::Silent) => std::future::pending().await,
        Some(S3Fault::ErrorAfter | S3Fault::SlowAfter(_)) | None => {}
    }
    let answer = match pass_on(&front, request).await {
        Ok(answer) => answer,
        Err(error) => (StatusCode::BAD_GATEWAY, format!("{error:#}")).into_response(),
    };
    match fault {
        Some(S3Fault::ErrorAfter) => return refusal(),
        Some(S3Fault::SlowAfter(time)) => sleep(time).await,
        _ => {}
    }
    answer
}

fn refusal() -> Response {
    let body = "<Error><Code>InternalError</Code><Message>injected</Message></Error>";
    (StatusCode::INTERNAL_SERVER_ERROR, body).into_response()
}

async fn denial(request: Request) -> Response {
    // A client whose body is not read may see a broken connection instead of the status.
    if let Err(error) = to_bytes(request.into_body(), BODY_BYTES_MAX).await {
        return (StatusCode::BAD_REQUEST, error.to_string()).into_response();
    }
    let body = "<Error><Code>AccessDenied</Code><Message>injected</Message></Error>";
    (StatusCode::FORBIDDEN, body).into_response()
}

fn concerns(requests: Requests, request: &Request) -> bool {
    // Large objects come in parts, by POST and PUT.
    let writes = [Method::PUT, Method::POST].contains(request.method());
    // Several objects are deleted by one POST.
    let deletes =
        request.method() == Method::DELETE || matches!(request.uri().query(), Some("delete" | "delete="));
    let path = request.uri().path();
    match requests {
        Requests::Any => true,
        Requests::BlockPuts => writes && path.contains("/blocks/") && path.contains(".parquet"),
        Requests::LedgerPuts => writes && path.contains("/ledger/"),
        Requests::Changes => writes || deletes,
        Requests::Deletes => deletes,
        Requests::Reads => [Method::GET, Method::HEAD].contains(request.method()),
    }
}

async fn pass_on(front: &Front, request: Request) -> anyhow::Result<Response> {
    let (parts, body) = request.into_parts();
    let body: Bytes = to_bytes(body, BODY_BYTES_MAX).await?;
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut headers = parts.headers;
    // The host stays: the client signed it.
    headers.remove(header::TRANSFER_ENCODING);
    headers.remove(header::CONTENT_LENGTH);
    let sent = front.http.request(parts.method.clone(), format!("{}{path}", front.target));
    let answer = sent.headers(headers).body(body).send().await?;
    let mut response = Response::builder().status(answer.status());
    for (name, value) in answer.headers() {
        // Only responses to HEAD need the header; otherwise the length follows from the body.
        let length = name == header::CONTENT_LENGTH && parts.method != Method::HEAD;
        if !length && ![header::TRANSFER_ENCODING, header::CONNECTION].contains(name) {
            response = response.header(name, value);
        }
    }
    Ok(response.body(Body::from(answer.bytes().await?))?)
}
