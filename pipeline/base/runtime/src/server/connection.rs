//! One connection, from its first byte to its end.
//! Owns: its timers, and how it is closed. Does not own: the responses.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::ConnectInfo;
use axum::http::{Request, Response, StatusCode, Version};
use axum::response::IntoResponse;
use hyper::service::Service;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::activity::{Activity, Pause, WaitsFor};
use super::admission::admit_all;
use super::body::{AnswerBody, RequestBody, Running};
use super::buffers::{BufferMemory, RequestMemory, Reservation, Uncounted};
use super::guard::ClientCertificate;
use super::handshake::{Stream, certificate_problem, shake_hands};
use super::metrics::{ConnectionMetrics, Refusal};
use super::observer::{ConnectionRefusal, RefusalObserver, RequestRefusal};
use super::options::{ServerOptions, Timeouts};
use super::unread::Unread;
use crate::admin::is_health_probe;
use crate::panics::catch_panics;
use crate::{RefusalLog, Tls};

/// The login of a person with 200 groups exceeds hyper's default of 16 KiB.
const HTTP2_HEADER_BYTES_MAX: u32 = 32 << 10;

/// The golden ratio's fraction: its multiples spread evenly over [0, 1), however many there are.
const GOLDEN: f64 = 0.618_033_988_749_895;

/// What the connections of a listener have in common.
#[derive(Debug)]
pub(super) struct Settings {
    name: &'static str,
    router: TowerToHyperService<Router>,
    builder: Builder<TokioExecutor>,
    timeouts: Timeouts,
    age_max: Option<Duration>,
    grace: Duration,
    tls: Tls,
    memory: Arc<dyn BufferMemory>,
    routes_reserve_bodies: bool,
    metrics: ConnectionMetrics,
    /// Clients whose handshake failed for a certificate.
    refused_clients: RefusalLog,
    observer: Option<Arc<dyn RefusalObserver>>,
}

impl Settings {
    pub(super) fn new(
        name: &'static str,
        router: Router,
        options: &ServerOptions,
        metrics: ConnectionMetrics,
    ) -> Self {
        let mut builder = Builder::new(TokioExecutor::new());
        // Hyper's own time for heads would run while a connection is idle, too.
        builder.http1().timer(TokioTimer::new()).header_read_timeout(None);
        builder.http1().max_buf_size(options.http1_buffer_max);
        builder
            .http2()
            .timer(TokioTimer::new())
            .initial_stream_window_size(options.http2_window)
            .initial_connection_window_size(options.http2_window)
            .max_concurrent_streams(options.streams_max)
            .max_frame_size(options.http2_frame_max)
            .max_header_list_size(HTTP2_HEADER_BYTES_MAX)
            .keep_alive_interval(options.keepalive_interval)
            .keep_alive_timeout(options.keepalive_timeout);
        let router = catch_panics(admit_all(router, options));
        let checks_logins = options.guard.is_some() || options.tls.requires_certificate();
        // Around all others, so that pages can read refusals, too.
        let router = match &options.pages {
            Some(pages) => router.layer(pages.layer(checks_logins, options.observer.clone())),
            None => router,
        };
        let router = TowerToHyperService::new(router);
        let ServerOptions { timeouts, age_max, grace, routes_reserve_bodies, .. } = *options;
        let (tls, refused_clients) = (options.tls.clone(), RefusalLog::new("TLS handshakes failed"));
        let memory = Arc::clone(&options.memory);
        Self {
            name,
            router,
            builder,
            timeouts,
            age_max,
            grace,
            tls,
            memory,
            routes_reserve_bodies,
            metrics,
            refused_clients,
            observer: options.observer.clone(),
        }
    }

    pub(super) fn report(&self, peer: Option<SocketAddr>, refusal: ConnectionRefusal<'_>) {
        if let Some(observer) = &self.observer {
            observer.connection_refused(peer.map(|peer| peer.ip()), refusal);
        }
    }

    /// Does the handshake, if the port has TLS. Counts, logs and reports a failure.
    async fn shake_hands(
        &self,
        stream: TcpStream,
        peer: Option<SocketAddr>,
    ) -> Option<(Stream, Option<ClientCertificate>)> {
        let mut first_byte = [0];
        let has_spoken = self.tls.is_on() && matches!(stream.peek(&mut first_byte).await, Ok(1));
        let error = match shake_hands(&self.tls, stream).await {
            Ok(ready) => return Some(ready),
            Err(error) => error,
        };

        self.metrics.refused(self.name, Refusal::Tls);
        if let (Some(problem), Some(peer)) = (certificate_problem(&error), peer) {
            self.refused_clients.warn(&format!("{} at the port {}: {problem}", peer.ip(), self.name));
        }
        debug!(server = self.name, %error, "TLS handshake failed");

        // Senders begin with `POST`, `PRI` or `OPTIONS`. The probe of a load balancer is silent, or says `GET`.
        if first_byte[0] == TLS_HANDSHAKE[0] {
            self.report(peer, ConnectionRefusal::Handshake(&error.to_string()));
        } else if has_spoken && matches!(first_byte[0], b'P' | b'O') {
            self.report(peer, ConnectionRefusal::MissingTls);
        }
        None
    }
}

/// A connection that is being served.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) settings: Arc<Settings>,
    pub(super) activity: Arc<Activity>,
    /// Cancelled when the server stops.
    pub(super) stop: CancellationToken,
    /// Cancelled to make room for another connection.
    pub(super) evicted: CancellationToken,
    /// Number of connections that the server accepted before this one.
    pub(super) number: u64,
}

impl Connection {
    /// Serves until the client or the server ends it.
    pub(super) async fn serve(self, stream: TcpStream, _memory: Option<Reservation>) {
        let _open = self.settings.metrics.opened(self.settings.name);
        if let Err(error) = stream.set_nodelay(true) {
            debug!(server = self.settings.name, %error, "connection without nodelay");
        }
        let peer = stream.peer_addr().ok();
        let Some((stream, client)) = self.shake_hands(stream, peer).await else { return };
        let Self { settings, activity, stop, evicted, number } = self;
        let Settings { name, builder, timeouts, metrics, .. } = &*settings;
        let service =
            Requests { settings: Arc::clone(&settings), activity: Arc::clone(&activity), client, peer };
        let io = TokioIo::new(Socket {
            stream,
            activity: Arc::clone(&activity),
            peer,
            unread_port: Some(Arc::clone(&settings)),
        });
        let mut connection = pin!(builder.serve_connection(io, service));
        let old = settings.age_max.map(|age| Instant::now() + jittered(age, number));
        // Once the connection is being closed: the deadline for that.
        let mut closing: Option<Instant> = None;
        loop {
            let check = match activity.check_timeouts(timeouts) {
                Ok(next) => next,
                Err(owed) => {
                    metrics.timed_out(name, owed);
                    debug!(server = name, waited_for = owed.name(), "connection timed out");
                    return poll_to_end(connection).await;
                }
            };
            for _ in 0..activity.give_up_answers(timeouts) {
                metrics.timed_out(name, WaitsFor::Answer);
            }
            if closing.is_some_and(|deadline| deadline <= Instant::now()) {
                debug!(server = name, "connection closed while busy");
                return;
            }
            let due =
                [closing, old.filter(|_| closing.is_none())].into_iter().flatten().fold(check, Instant::min);
            tokio::select! {
                biased;
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        debug!(server = name, error = &*error as &dyn std::error::Error, "connection failed");
                    }
                    return;
                }
                () = evicted.cancelled(), if closing.is_none() => {
                    if activity.idle_since().is_some() {
                        return poll_to_end(connection).await;
                    }
                    // A request arrived just before the eviction. Answer it.
                }
                () = stop.cancelled(), if closing.is_none() => {}
                () = sleep_until(due) => {}
            }
            let of_age = old.is_some_and(|old| old <= Instant::now());
            if closing.is_none() && (of_age || stop.is_cancelled() || evicted.is_cancelled()) {
                connection.as_mut().graceful_shutdown();
                closing = Some(Instant::now() + settings.grace);
            }
        }
    }

    /// Makes the connection ready for requests. A client that does not finish its handshake is like one that sends
    /// nothing: it has the time for the first byte, and makes room for others.
    async fn shake_hands(
        &self,
        stream: TcpStream,
        peer: Option<SocketAddr>,
    ) -> Option<(Stream, Option<ClientCertificate>)> {
        let Settings { name, timeouts, metrics, .. } = &*self.settings;
        tokio::select! {
            biased;
            ready = self.settings.shake_hands(stream, peer) => return ready,
            () = self.evicted.cancelled() => {}
            () = self.stop.cancelled() => {}
            owed = timed_out(&self.activity, timeouts) => {
                metrics.timed_out(name, owed);
                debug!(server = name, "TLS handshake timed out");
            }
        }
        None
    }
}

/// Waits until the client exceeds a timeout.
async fn timed_out(activity: &Activity, timeouts: &Timeouts) -> WaitsFor {
    loop {
        match activity.check_timeouts(timeouts) {
            Ok(next) => sleep_until(next).await,
            Err(owed) => return owed,
        }
    }
}

/// Closes the connection gracefully, as far as that is possible without waiting.
async fn poll_to_end(
    mut connection: Pin<
        &mut hyper_util::server::conn::auto::Connection<'_, TokioIo<Socket>, Requests, TokioExecutor>,
    >,
) {
    connection.as_mut().graceful_shutdown();
    std::future::poll_fn(|cx| {
        // How it ended does not matter any more.
        drop(connection.as_mut().poll(cx));
        Poll::Ready(())
    })
    .await;
}

/// Between 0.9 and 1.1 times `age`, distributed evenly over the connections. Connections that were opened together, for
/// example after a restart, are not closed together.
fn jittered(age: Duration, connection: u64) -> Duration {
    let spread = (connection as f64 * GOLDEN).fract();
    age.mul_f64(0.9 + 0.2 * spread)
}

/// Answers the requests of a connection, and records when they begin and end.
#[derive(Debug)]
struct Requests {
    settings: Arc<Settings>,
    activity: Arc<Activity>,
    client: Option<ClientCertificate>,
    /// The client's address; `None` if it has disconnected already.
    peer: Option<SocketAddr>,
}

impl Service<Request<hyper::body::Incoming>> for Requests {
    type Response = Response<AnswerBody>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<hyper::body::Incoming>) -> Self::Future {
        let Settings { name, timeouts, metrics, router, tls, memory, routes_reserve_bodies, .. } =
            &*self.settings;
        let running = Running::new(Arc::clone(&self.activity), request.version() >= Version::HTTP_2);
        let (head, body) = request.into_parts();

        let memory = if is_health_probe(&head) { Arc::new(Uncounted) } else { Arc::clone(memory) };
        let memory = match RequestMemory::new(&memory) {
            Ok(memory) => memory,
            Err(short) => {
                if let Some(observer) = &self.settings.observer {
                    observer.request_refused(&head, RequestRefusal::Memory);
                }
                // Clients of gRPC take this status for `UNAVAILABLE`, and retry.
                let refusal = (StatusCode::SERVICE_UNAVAILABLE, format!("{short}\n")).into_response();
                return Box::pin(async move { Ok(AnswerBody::of(refusal, running, None)) });
            }
        };

        let of_body = (!routes_reserve_bodies).then(|| Arc::clone(&memory));
        let (rest, unread) = Unread::channel(&head, &body);
        let body = match body.is_end_stream() {
            true => Body::empty(),
            false => Body::new(RequestBody::new(
                Body::new(body),
                rest,
                timeouts.body,
                name,
                metrics.clone(),
                of_body,
            )),
        };
        let mut request = Request::from_parts(head, body);
        let pause = Pause { on_connection: self.activity.pause(), address: self.peer.map(|peer| peer.ip()) };
        request.extensions_mut().insert(pause);
        if let Some(client) = &self.client {
            request.extensions_mut().insert(client.clone());
        } else if tls.requires_certificate()
            && let Some(peer) = self.peer
        {
            // Whoever refuses the request names the client.
            request.extensions_mut().insert(ConnectInfo(peer));
        }
        let answer = router.call(request);
        Box::pin(async move {
            let response = answer.await?;
            unread.discard().await;
            Ok(AnswerBody::of(response, running, Some(memory)))
        })
    }
}

/// A socket that records when data arrives, as the client sent it before encryption.
#[derive(Debug)]
struct Socket {
    stream: Stream,
    activity: Arc<Activity>,
    peer: Option<SocketAddr>,
    /// The settings of the port, until the first read.
    unread_port: Option<Arc<Settings>>,
}

/// How a record of a TLS handshake begins. No request of HTTP does.
const TLS_HANDSHAKE: [u8; 2] = [0x16, 3];

static UNEXPECTED_TLS: RefusalLog = RefusalLog::new(
    "clients speak TLS at a port without it: give them http:// or insecure, or set VIVACE_TLS_CERTIFICATE_FILE",
);

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let received = &buffer.filled()[before..];
        if let Some(port) = self.unread_port.take().filter(|_| received.starts_with(&TLS_HANDSHAKE)) {
            UNEXPECTED_TLS.warn(&format!("at the port {}", port.name));
            port.report(self.peer, ConnectionRefusal::UnexpectedTls);
        }
        self.activity.received(received);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_spread() {
        let mut ages: Vec<_> =
            (0..100).map(|connection| jittered(Duration::from_secs(100), connection)).collect();
        ages.sort();
        assert!(ages[0] >= Duration::from_secs(90) && ages[99] <= Duration::from_secs(110));
        assert!(
            ages.windows(2).all(|pair| pair[1] - pair[0] < Duration::from_millis(400)),
            "no clusters, no gaps"
        );
    }
}
