//! Runs request handlers on another runtime than the one that serves their connections.
//! Owns: moving the request there, and the frames of the response back.
//! Does not own: the handlers and the runtimes.
//! Guarantee: connections are served even if a handler blocks the threads of its runtime; if a client disconnects, its
//! handler is cancelled.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use http_body::{Frame, SizeHint};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument, warn};

/// Frames that are buffered for a connection.
const FRAMES_WAITING_MAX: usize = 4;

/// Serves the same routes, with handlers on another runtime.
pub fn serve_on_runtime(runtime: Handle, router: Router) -> Router {
    router.layer(middleware::from_fn(move |request: Request, next: Next| {
        answer(runtime.clone(), request, next)
    }))
}

#[allow(clippy::disallowed_methods, reason = "the task ends with the request that waits for it")]
async fn answer(runtime: Handle, request: Request, next: Next) -> Response {
    let own = runtime.clone();
    let handler = async move { forward_body(&own, next.run(request).await) };
    match AbortOnDropHandle::new(runtime.spawn(handler.in_current_span())).await {
        Ok(response) => response,
        Err(error) => {
            warn!(%error, "a request's handler panicked, or its runtime stops");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

/// Replaces the body by one that is produced on the other runtime, unless it is complete.
#[allow(clippy::disallowed_methods, reason = "the task ends with the body that it fills")]
fn forward_body(runtime: &Handle, response: Response) -> Response {
    let (parts, body) = response.into_parts();
    if body.size_hint().exact().is_some() {
        return Response::from_parts(parts, body);
    }
    let (sender, frames) = mpsc::channel(FRAMES_WAITING_MAX);
    let pump = AbortOnDropHandle::new(runtime.spawn(pump(body, sender).in_current_span()));
    Response::from_parts(parts, Body::new(ForwardedBody { frames, _pump: pump }))
}

/// A frame of a body, or its end.
type FrameOrEnd = Option<Result<Frame<Bytes>, axum::Error>>;

async fn pump(mut body: Body, frames: mpsc::Sender<FrameOrEnd>) {
    loop {
        let next = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        let last = next.is_none();
        if frames.send(next).await.is_err() || last {
            return;
        }
    }
}

/// A body with frames from another runtime.
struct ForwardedBody {
    frames: mpsc::Receiver<FrameOrEnd>,
    /// Cancels the production of frames when the body is dropped.
    _pump: AbortOnDropHandle<()>,
}

impl HttpBody for ForwardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        // Without a regular end the client must notice that the response is incomplete.
        let cut_off = || Some(Err(axum::Error::new("the body's task panicked, or its runtime stops")));
        self.frames.poll_recv(context).map(|next| next.unwrap_or_else(cut_off))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests;
