//! Bodies of requests and responses that report their progress.
//! Owns: the timeout of a stalled request body, reporting when a response is complete, and the end of one that was
//! given up.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};
use tonic::Status;

use super::activity::{Activity, Rest, WaitsFor};
use super::buffers::RequestMemory;
use super::metrics::ConnectionMetrics;
use crate::panics::is_grpc;

/// Why a request's body ends early.
#[derive(Debug, thiserror::Error)]
#[error("nothing more of the request's body came within {0:?}")]
struct BodyStalled(Duration);

/// Why a response ends early.
#[derive(Debug, thiserror::Error)]
#[error("the client has read nothing of the answer for too long")]
struct AnswerStalled;

/// The body of a request. It fails if nothing arrives for too long, or if memory is short.
pub(super) struct RequestBody {
    body: Body,
    /// Takes the rest of the body when this is dropped. None after the body has ended or stalled.
    unread: Option<oneshot::Sender<Body>>,
    pause_max: Duration,
    /// The timeout of the next data, while the body waits for it.
    timer: Option<Pin<Box<Sleep>>>,
    activity: Arc<Activity>,
    listener: &'static str,
    metrics: ConnectionMetrics,
    /// None if its route reserves the memory.
    memory: Option<Arc<RequestMemory>>,
}

impl RequestBody {
    pub(super) const fn new(
        body: Body,
        unread: oneshot::Sender<Body>,
        pause_max: Duration,
        activity: Arc<Activity>,
        listener: &'static str,
        metrics: ConnectionMetrics,
        memory: Option<Arc<RequestMemory>>,
    ) -> Self {
        Self { body, unread: Some(unread), pause_max, timer: None, activity, listener, metrics, memory }
    }

    fn stop_waiting(&mut self) {
        if self.timer.take().is_some() {
            self.activity.await_body(false);
        }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.stop_waiting();
        if let Some(unread) = self.unread.take() {
            // Nobody receives it once the response has begun.
            drop(unread.send(std::mem::take(&mut self.body)));
        }
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            this.stop_waiting();
            if !matches!(frame, Some(Ok(_))) {
                this.unread = None;
            }
            if let (Some(memory), Some(Ok(frame))) = (&this.memory, &frame) {
                memory.add_body(frame.data_ref().map_or(0, Bytes::len))?;
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(axum::Error::into_inner)));
        }
        let pause_max = this.pause_max;
        let timer = this.timer.get_or_insert_with(|| {
            this.activity.await_body(true);
            Box::pin(sleep(pause_max))
        });
        ready!(timer.as_mut().poll(cx));
        timer.as_mut().reset(Instant::now() + pause_max);
        this.unread = None;
        this.metrics.timed_out(this.listener, WaitsFor::Body);
        Poll::Ready(Some(Err(BodyStalled(pause_max).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A running request. Ends when it is dropped.
#[derive(Debug)]
pub(super) struct Running(Arc<Activity>);

impl Running {
    pub(super) fn new(activity: Arc<Activity>, http2: bool) -> Self {
        activity.request_begun(http2);
        Self(activity)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.request_ended();
    }
}

/// The body of a response. Its request ends with it.
pub(super) struct AnswerBody {
    /// Shared with the connection, which gives it up if the client does not read it.
    rest: Arc<Rest>,
    /// Whether the client has not read yet what it was given.
    untaken: bool,
    /// The client expects a status at the end.
    is_grpc: bool,
    /// The end of an answer that was given up has been sent.
    is_cut_off: bool,
    running: Running,
    _memory: Option<Arc<RequestMemory>>,
}

impl AnswerBody {
    /// The response with this body.
    pub(super) fn of(
        response: Response<Body>,
        running: Running,
        memory: Option<Arc<RequestMemory>>,
    ) -> Response<Self> {
        let is_grpc = is_grpc(response.headers());
        response.map(|body| Self {
            rest: Arc::new(Mutex::new(Some(body))),
            untaken: false,
            is_grpc,
            is_cut_off: false,
            running,
            _memory: memory,
        })
    }

    fn taken(&mut self) {
        if self.untaken {
            self.untaken = false;
            self.running.0.answer_taken(&self.rest);
        }
    }

    /// What a client gets that reads on after its answer was given up.
    fn cut_off(&mut self) -> Option<Result<Frame<Bytes>, axum::Error>> {
        self.taken();
        if std::mem::replace(&mut self.is_cut_off, true) {
            return None;
        }
        let mut trailers = HeaderMap::new();
        let status = Status::deadline_exceeded(AnswerStalled.to_string());
        if self.is_grpc && status.add_header(&mut trailers).is_ok() {
            return Some(Ok(Frame::trailers(trailers)));
        }
        Some(Err(axum::Error::new(AnswerStalled)))
    }
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    /// The server polls again only when the client has room for more.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let polled = this.rest.lock().as_mut().map(|body| Pin::new(body).poll_frame(cx));
        let Some(polled) = polled else { return Poll::Ready(this.cut_off()) };
        match &polled {
            Poll::Ready(Some(Ok(_))) => {
                this.running.0.answer_given(&this.rest);
                this.untaken = true;
            }
            Poll::Ready(_) | Poll::Pending => this.taken(),
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.lock().as_ref().map_or(self.is_cut_off, HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.rest.lock().as_ref().map(HttpBody::size_hint).unwrap_or_default()
    }
}

impl Drop for AnswerBody {
    fn drop(&mut self) {
        self.taken();
    }
}
