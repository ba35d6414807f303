//! One connection, from its first byte to its end.
//! Owns: its timers, and how it is closed. Does not own: the responses.
//! Guarantee: ageing cuts off no request. HTTP/1 can announce a close only in a response, so it waits for the next
//! request. An eviction or a shutdown cannot wait that long, and closes a connection once it has been silent for a
//! moment.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::ConnectInfo;
use axum::http::{HeaderValue, Request, Response, StatusCode, Version, header};
use axum::response::IntoResponse;
use axum::{BoxError, Router};
use hyper::service::Service;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::activity::{Activity, Pause, ROUND_TRIP_MAX, Timeouts, WaitsFor};
use super::admission::admit_all;
use super::body::{AnswerBody, RequestBody, Running};
use super::buffers::{Buffers, RequestMemory};
use super::guard::ClientCertificate;
use super::handshake::{Stream, TLS_HANDSHAKE, certificate_problem, shake_hands};
use super::metrics::{ConnectionMetrics, Refusal};
use super::observer::{ConnectionRefusal, RefusalObserver, RequestRefusal};
use super::options::ServerOptions;
use super::pool::Place;
use super::socket::Socket;
use super::unread::Unread;
use crate::admin::is_health_probe;
use crate::panics::catch_panics;
use crate::{RefusalLog, Tls};

/// Largest head of a request, including its query. The login of a person with 200 groups has 24 KiB.
const HEAD_BYTES_MAX: u32 = 64 << 10;

static UNEXPECTED_TLS: RefusalLog = RefusalLog::new(
    "clients speak TLS at a port without it: give them http:// or insecure, or set VIVACE_TLS_CERTIFICATE_FILE",
);

/// The golden ratio's fraction: its multiples spread evenly over [0, 1), however many there are.
const GOLDEN: f64 = 0.618_033_988_749_895;

/// What the connections of a listener have in common.
#[derive(Debug)]
pub(super) struct Settings {
    name: &'static str,
    router: TowerToHyperService<Router>,
    builder: Builder<TokioExecutor>,
    /// For the first connections of the port. An idle connection keeps a buffer for its largest frame, so thousands
    /// cannot have large ones.
    large_frames: Builder<TokioExecutor>,
    timeouts: Timeouts,
    age_max: Option<Duration>,
    tls: Tls,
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
        builder.http1().max_buf_size(HEAD_BYTES_MAX as usize);
        builder
            .http2()
            .timer(TokioTimer::new())
            .initial_stream_window_size(options.http2_window)
            .initial_connection_window_size(options.http2_window)
            .max_concurrent_streams(options.streams_max)
            .max_header_list_size(HEAD_BYTES_MAX)
            .keep_alive_interval(options.keepalive_interval)
            .keep_alive_timeout(options.keepalive_timeout);
        let mut large_frames = builder.clone();
        large_frames.http2().max_frame_size(options.http2_frame_max);

        let router = catch_panics(admit_all(router, options));
        let checks_logins = options.guard.is_some() || options.tls.requires_certificate();
        // Around all others, so that pages can read refusals, too.
        let router = match &options.pages {
            Some(pages) => router.layer(pages.layer(checks_logins, options.observer.clone())),
            None => router,
        };
        let router = TowerToHyperService::new(router);
        let ServerOptions { timeouts, age_max, routes_reserve_bodies, .. } = *options;
        let (tls, refused_clients) = (options.tls.clone(), RefusalLog::new("TLS handshakes failed"));
        Self {
            name,
            router,
            builder,
            large_frames,
            timeouts,
            age_max,
            tls,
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
    pub(super) place: Arc<Place>,
    /// Cancelled when the server stops.
    pub(super) stop: CancellationToken,
}

/// Hyper's side of a connection.
type Served<'a, 'b> =
    Pin<&'a mut hyper_util::server::conn::auto::Connection<'b, TokioIo<Socket>, Requests, TokioExecutor>>;

/// How far the closing of a connection has come.
#[derive(Debug, Default)]
struct Closing {
    /// Whether hyper closes the connection after its running requests. HTTP/2 sends `GOAWAY`, and first waits for the
    /// answer to a ping, which comes after all requests that were on their way.
    is_announced: bool,
    /// Until when an evicted connection waits for that answer.
    lingers_until: Option<Instant>,
}

impl Connection {
    /// Serves until the client or the server ends it.
    pub(super) async fn serve(self, stream: TcpStream) {
        let _open = self.settings.metrics.opened(self.settings.name);
        if let Err(error) = stream.set_nodelay(true) {
            debug!(server = self.settings.name, %error, "connection without nodelay");
        }
        let peer = stream.peer_addr().ok();
        let Some((stream, client)) = self.shake_hands(stream, peer).await else { return };

        let Self { settings, place, .. } = &self;
        let port = Arc::clone(settings);
        let on_unexpected_tls = Box::new(move || {
            UNEXPECTED_TLS.warn(&format!("at the port {}", port.name));
            port.report(peer, ConnectionRefusal::UnexpectedTls);
        });
        let socket =
            Socket::new(stream, Arc::clone(place), Buffers::new(settings.tls.is_on()), on_unexpected_tls);
        let service = Requests { settings: Arc::clone(settings), place: Arc::clone(place), client, peer };
        let builder = if place.is_among_first { &settings.large_frames } else { &settings.builder };
        self.watch(pin!(builder.serve_connection(TokioIo::new(socket), service))).await;
    }

    /// Lets hyper work, and looks at the timers whenever one is due.
    async fn watch(&self, mut served: Served<'_, '_>) {
        let Settings { name, timeouts, metrics, age_max, .. } = &*self.settings;
        let Place { activity, evicted, number, .. } = &*self.place;
        let old = age_max.map(|age| Instant::now() + jittered(age, *number));
        let mut closing = Closing::default();
        let mut due = Instant::now();
        let mut was_evicted = false;
        let mut was_stopped = false;

        loop {
            tokio::select! {
                biased; // what has arrived is read before the connection counts as silent
                ended = poll_fn(|cx| self.poll_slice(served.as_mut(), cx)) => {
                    if let Err(error) = ended {
                        debug!(server = name, error = &*error as &dyn std::error::Error, "connection failed");
                    }
                    return;
                }
                () = evicted.cancelled(), if !was_evicted => was_evicted = true,
                () = self.stop.cancelled(), if !was_stopped => was_stopped = true,
                () = self.sleep_past_turn(due) => {}
            }

            let now = Instant::now();
            due = match activity.check_timeouts(timeouts) {
                Ok(next) => next,
                // It closes as an evicted connection does.
                Err(WaitsFor::Request) => {
                    if !std::mem::replace(&mut was_evicted, true) {
                        metrics.timed_out(name, WaitsFor::Request);
                    }
                    now + ROUND_TRIP_MAX
                }
                Err(owed) => {
                    metrics.timed_out(name, owed);
                    debug!(server = name, waited_for = owed.name(), "connection timed out");
                    return poll_to_end(served).await;
                }
            };
            for _ in 0..activity.give_up_answers(timeouts) {
                metrics.timed_out(name, WaitsFor::Answer);
            }

            let must_close = was_evicted || was_stopped;
            if must_close || old.is_some_and(|old| old <= now) {
                activity.retire();
                if activity.is_http2() {
                    closing.announce(served.as_mut());
                }
            } else if let Some(old) = old {
                due = due.min(old);
            }
            if !must_close {
                continue;
            }

            let closable_at = activity.closable_at().map(|at| at.max(self.linger(&mut closing, now)));
            match closable_at {
                Some(at) if at <= now && was_evicted => return poll_to_end(served).await,
                // The server ends what is left after the grace period.
                Some(at) if at <= now => closing.announce(served.as_mut()),
                Some(at) => due = due.min(at),
                None => {}
            }
            due = due.min(now + ROUND_TRIP_MAX);
        }
    }

    /// Lets hyper work once.
    fn poll_slice(&self, served: Served<'_, '_>, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        let Place { turn, evicted, .. } = &*self.place;
        // A connection that waits for its turn seems silent, so closing it could cut off a request.
        turn.lock().begin_slice(evicted.is_cancelled() || self.stop.is_cancelled());
        let polled = served.poll(cx);
        turn.lock().end_slice(cx);
        polled
    }

    /// Waits until `due`, and until the connection has had its turn. Until then, its client may not be late.
    async fn sleep_past_turn(&self, due: Instant) {
        sleep_until(due).await;
        poll_fn(|_| if self.place.turn.lock().is_waiting() { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Until when the connection waits for its client to confirm `GOAWAY`.
    fn linger(&self, closing: &mut Closing, now: Instant) -> Instant {
        *closing.lingers_until.get_or_insert_with(|| {
            let lingers = closing.is_announced && self.place.may_linger();
            if lingers { now + ROUND_TRIP_MAX } else { now }
        })
    }

    /// Makes the connection ready for requests. A client that does not finish its handshake is like one that sends
    /// nothing: it has the time for the first byte, and makes room for others.
    async fn shake_hands(
        &self,
        stream: TcpStream,
        peer: Option<SocketAddr>,
    ) -> Option<(Stream, Option<ClientCertificate>)> {
        let Settings { name, timeouts, metrics, .. } = &*self.settings;
        let Place { activity, evicted, .. } = &*self.place;
        let dismissed = async {
            tokio::select! {
                biased;
                () = evicted.cancelled() => {}
                () = self.stop.cancelled() => {}
            }
            sleep_until(activity.closable_at().unwrap_or_else(Instant::now)).await;
        };

        tokio::select! {
            biased;
            ready = self.settings.shake_hands(stream, peer) => return ready,
            () = dismissed => {}
            owed = timed_out(activity, timeouts) => {
                metrics.timed_out(name, owed);
                debug!(server = name, "TLS handshake timed out");
            }
        }
        None
    }
}

impl Closing {
    fn announce(&mut self, served: Served<'_, '_>) {
        if !std::mem::replace(&mut self.is_announced, true) {
            served.graceful_shutdown();
        }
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
async fn poll_to_end(mut connection: Served<'_, '_>) {
    connection.as_mut().graceful_shutdown();
    poll_fn(|cx| {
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
    place: Arc<Place>,
    client: Option<ClientCertificate>,
    /// The client's address; `None` if it has disconnected already.
    peer: Option<SocketAddr>,
}

impl Service<Request<hyper::body::Incoming>> for Requests {
    type Response = Response<AnswerBody>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<hyper::body::Incoming>) -> Self::Future {
        let Settings { name, timeouts, metrics, router, tls, routes_reserve_bodies, .. } = &*self.settings;
        let activity = Arc::clone(&self.place.activity);
        let is_http2 = request.version() >= Version::HTTP_2;
        let running = Running::new(Arc::clone(&activity), is_http2);
        let (head, body) = request.into_parts();

        // A connection that was admitted can always make one request.
        let memory = match activity.requests() == 1 || is_health_probe(&head) {
            true => Ok(RequestMemory::covered(&self.place)),
            false => RequestMemory::further(&self.place),
        };
        let memory = match memory {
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

        let (rest, unread) = Unread::channel(&head, &body);
        let body = match body.is_end_stream() {
            true => Body::empty(),
            false => Body::new(RequestBody::new(
                Body::new(body),
                rest,
                timeouts.body,
                Arc::clone(&activity),
                name,
                metrics.clone(),
                (!routes_reserve_bodies).then(|| Arc::clone(&memory)),
            )),
        };
        let mut request = Request::from_parts(head, body);
        let pause = Pause { on_connection: activity.pause(), address: self.peer.map(|peer| peer.ip()) };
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
            let mut response = answer.await?;
            unread.discard().await;
            if !is_http2 && activity.is_retired() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(AnswerBody::of(response, running, Some(memory)))
        })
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
