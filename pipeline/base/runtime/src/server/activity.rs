//! What a connection is waiting for, and since when.
//! Owns: the rules for timeouts, whether the connection is idle, when closing it cuts off no request, and ending
//! single answers that nobody reads.
//! Does not own: timers, and closing it (`connection`).

use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Body;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The first bytes of every HTTP/2 connection, and of no other.
pub(super) const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The longest round trip that is waited for before a connection is closed. A client that has just connected, or has
/// just got an answer, may send its next request within this time.
pub(super) const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// A request has stalled if nothing of it has arrived for this long. That allows for a few lost packets.
const STALL: Duration = Duration::from_secs(2);
/// A read or write above this size has data of a request or response, and not only control frames of HTTP/2.
const CONTROL_BYTES_MAX: usize = 256;

/// Timeouts of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// Timeout for the first byte of a request after the connection was accepted, including the TLS handshake.
    pub first_byte: Duration,
    /// Timeout for the headers of a request, from its first byte.
    pub head: Duration,
    /// Timeout for the next chunk of a request's body.
    pub body: Duration,
    /// Timeout for the client to read more of a response.
    pub answer: Duration,
    /// Timeout of an idle connection.
    pub idle: Duration,
}

impl Timeouts {
    /// Sets all timeouts to `time`.
    #[must_use]
    pub const fn all(time: Duration) -> Self {
        Self { first_byte: time, head: time, body: time, answer: time, idle: time }
    }

    fn shortest(&self) -> Duration {
        self.first_byte.min(self.head).min(self.body).min(self.answer).min(self.idle)
    }
}

impl Default for Timeouts {
    /// Load balancers keep idle connections for one to six minutes, and expect the server to keep them longer; those
    /// that keep them longer than this connect again.
    fn default() -> Self {
        Self {
            first_byte: Duration::from_secs(10),
            head: Duration::from_secs(30),
            body: Duration::from_secs(30),
            answer: Duration::from_secs(60),
            idle: Duration::from_secs(400),
        }
    }
}

/// The rest of an answer; none after it was given up because the client did not read it.
pub(super) type Rest = Mutex<Option<Body>>;

/// An answer with data that the client has not read yet.
#[derive(Debug)]
struct Untaken {
    rest: Weak<Rest>,
    /// When the client last read a part of it.
    since: Instant,
}

/// How long a client has paused before a request. Each request has it as an extension.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pause {
    /// The time since the last answer on its connection; none before the first.
    pub on_connection: Option<Duration>,
    /// The client's address, by which earlier connections may be known.
    pub address: Option<IpAddr>,
}

/// The exceeded timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum WaitsFor {
    /// Anything at all.
    FirstByte,
    /// The rest of a request's head.
    Head,
    /// More of a request's body.
    Body,
    /// Reading more of an answer.
    Answer,
    /// The next request.
    Request,
}

impl WaitsFor {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::FirstByte => "first_byte",
            Self::Head => "head",
            Self::Body => "body",
            Self::Answer => "answer",
            Self::Request => "request",
        }
    }
}

/// The state of one connection, shared by its socket, its requests and the pool.
#[derive(Debug)]
pub(super) struct Activity {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    http2: bool,
    /// Requests that were received and have no complete response yet.
    requests: usize,
    /// Those of them that wait for more of their body.
    awaited_bodies: usize,
    /// Whether the client should use another connection after its next request.
    is_retired: bool,
    /// When the connection last made progress with a request or a response.
    used: Instant,
    /// What the client has to send next while no request is running. Over HTTP/2 this is never a head, as heads are not
    /// distinguished from other frames.
    waits_for: WaitsFor,
    since: Instant,
    untaken: Vec<Untaken>,
    /// When the client last read a part of any response.
    taken: Instant,
    /// When the last response ended.
    answered: Option<Instant>,
}

impl Activity {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        let waits_for = WaitsFor::FirstByte;
        let state = State {
            http2: false,
            requests: 0,
            awaited_bodies: 0,
            is_retired: false,
            used: now,
            waits_for,
            since: now,
            untaken: Vec::new(),
            taken: now,
            answered: None,
        };
        Self { state: Mutex::new(state) }
    }

    /// Records received data.
    pub(super) fn received(&self, bytes: &[u8]) {
        let mut state = self.state.lock();
        // A route sees nothing of a frame until it is complete.
        if bytes.len() > CONTROL_BYTES_MAX {
            state.used = Instant::now();
        }
        if state.requests > 0 || bytes.is_empty() {
            return;
        }
        if state.waits_for == WaitsFor::FirstByte {
            state.http2 = bytes.starts_with(&HTTP2_PREFACE[..bytes.len().min(3)]);
            let waits_for = if state.http2 { WaitsFor::Request } else { WaitsFor::Head };
            state.wait(waits_for);
        } else if state.waits_for == WaitsFor::Request && !state.http2 {
            state.wait(WaitsFor::Head);
        }
    }

    /// Records that the head of a request is complete.
    pub(super) fn request_begun(&self, http2: bool) {
        let mut state = self.state.lock();
        state.http2 = http2;
        state.requests += 1;
    }

    /// Records that a response is complete or cancelled.
    pub(super) fn request_ended(&self) {
        let mut state = self.state.lock();
        state.requests -= 1;
        state.answered = Some(Instant::now());
        state.used = Instant::now();
        if state.requests == 0 {
            state.wait(WaitsFor::Request);
        }
    }

    /// Records that a request begins or ceases to wait for more of its body.
    pub(super) fn await_body(&self, waits: bool) {
        let mut state = self.state.lock();
        state.awaited_bodies = if waits { state.awaited_bodies + 1 } else { state.awaited_bodies - 1 };
        state.used = Instant::now();
    }

    /// Records written data. The end of a response is still being written when its request has ended.
    pub(super) fn sent(&self, bytes: usize) {
        if bytes > CONTROL_BYTES_MAX {
            self.state.lock().used = Instant::now();
        }
    }

    /// From now on, responses tell the client to use another connection.
    pub(super) fn retire(&self) {
        self.state.lock().is_retired = true;
    }

    pub(super) fn is_retired(&self) -> bool {
        self.state.lock().is_retired
    }

    /// Number of running requests.
    pub(super) fn requests(&self) -> usize {
        self.state.lock().requests
    }

    pub(super) fn is_http2(&self) -> bool {
        self.state.lock().http2
    }

    /// Whether a part of the head of an HTTP/1 request has arrived, and no request runs.
    pub(super) fn waits_for_head(&self) -> bool {
        let state = self.state.lock();
        state.requests == 0 && state.waits_for == WaitsFor::Head
    }

    /// Records that the client was given another part of a response, so it has read those before.
    pub(super) fn answer_given(&self, rest: &Arc<Rest>) {
        let mut state = self.state.lock();
        let since = Instant::now();
        state.taken = since;
        match state.untaken.iter_mut().find(|answer| answer.is_of(rest)) {
            Some(answer) => answer.since = since,
            None => state.untaken.push(Untaken { rest: Arc::downgrade(rest), since }),
        }
    }

    /// Records that the client has read all of a response that was ready.
    pub(super) fn answer_taken(&self, rest: &Arc<Rest>) {
        self.state.lock().untaken.retain(|answer| !answer.is_of(rest));
    }

    /// Gives up the answers of which the client has read nothing for too long, though it may read others on the same
    /// connection. That releases what they hold: memory, threads, a query. Returns their number.
    pub(super) fn give_up_answers(&self, timeouts: &Timeouts) -> usize {
        let now = Instant::now();
        let state = self.state.lock();
        let late = state.untaken.iter().filter(|answer| answer.since + timeouts.answer <= now);
        let late: Vec<_> = late.filter_map(|answer| answer.rest.upgrade()).collect();
        drop(state);
        // A body that is locked is being read.
        late.iter().filter(|rest| rest.try_lock().is_some_and(|mut rest| rest.take().is_some())).count()
    }

    /// The time since the last response ended, if any has.
    pub(super) fn pause(&self) -> Option<Duration> {
        self.state.lock().answered.map(|answered| answered.elapsed())
    }

    /// Since when only the client could make progress: no request runs, or all wait for their bodies.
    pub(super) fn silent_since(&self) -> Option<Instant> {
        let state = self.state.lock();
        (state.requests <= state.awaited_bodies).then_some(state.used)
    }

    /// When a silent connection can be closed, as no request seems to be on its way.
    pub(super) fn closable_at(&self) -> Option<Instant> {
        let since = self.silent_since()?;
        let state = self.state.lock();
        let has_begun = state.requests > 0 || state.waits_for == WaitsFor::Head;
        Some(since + if has_begun { STALL } else { ROUND_TRIP_MAX })
    }

    /// The next deadline.
    ///
    /// # Errors
    /// The timeout that the client has exceeded.
    pub(super) fn check_timeouts(&self, timeouts: &Timeouts) -> Result<Instant, WaitsFor> {
        let state = self.state.lock();
        let now = Instant::now();
        // A timeout that begins later cannot end before this.
        let mut next = now + timeouts.shortest();
        let owed = match (state.requests, state.untaken.len()) {
            (0, _) => {
                let limit = match state.waits_for {
                    WaitsFor::FirstByte => timeouts.first_byte,
                    WaitsFor::Head => timeouts.head,
                    WaitsFor::Body | WaitsFor::Answer | WaitsFor::Request => timeouts.idle,
                };
                Some((state.waits_for, state.since + limit))
            }
            (_, 0) => None,
            _ => Some((WaitsFor::Answer, state.taken + timeouts.answer)),
        };
        if let Some((waits_for, deadline)) = owed {
            if deadline <= now {
                return Err(waits_for);
            }
            next = next.min(deadline);
        }
        Ok(next)
    }
}

impl Untaken {
    fn is_of(&self, rest: &Arc<Rest>) -> bool {
        std::ptr::eq(self.rest.as_ptr(), Arc::as_ptr(rest))
    }
}

impl State {
    fn wait(&mut self, waits_for: WaitsFor) {
        self.waits_for = waits_for;
        self.since = Instant::now();
        self.used = self.since;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn timeouts() -> Timeouts {
        Timeouts { first_byte: 2 * S, head: 4 * S, body: 3 * S, answer: 6 * S, idle: 10 * S }
    }

    /// The time of the first timeout, in seconds, and its reason; checks only at the returned deadlines.
    async fn first_timeout(activity: &Activity) -> (u64, WaitsFor) {
        let start = Instant::now();
        loop {
            match activity.check_timeouts(&timeouts()) {
                Ok(next) => tokio::time::sleep_until(next).await,
                Err(waits_for) => return (start.elapsed().as_secs(), waits_for),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_a_client_owes_is_waited_for_its_own_time() {
        assert_eq!(first_timeout(&Activity::new()).await, (2, WaitsFor::FirstByte));

        let slow = Activity::new();
        slow.received(b"G");
        sleep(S).await;
        slow.received(b"E"); // more of the head gives no more time
        assert_eq!(first_timeout(&slow).await, (3, WaitsFor::Head));

        let idle = Activity::new();
        idle.received(b"GET / HTTP/1.1\r\n\r\n");
        idle.request_begun(false);
        assert_eq!(idle.silent_since(), None);
        sleep(100 * S).await; // a long answer is nobody's fault
        assert!(idle.check_timeouts(&timeouts()).is_ok());
        idle.request_ended();
        assert_eq!(first_timeout(&idle).await, (10, WaitsFor::Request));

        let next = Activity::new();
        next.received(b"GET");
        next.request_begun(false);
        next.request_ended();
        next.received(b"P");
        assert_eq!(first_timeout(&next).await, (4, WaitsFor::Head));
    }

    #[tokio::test(start_paused = true)]
    async fn frames_of_http2_are_no_heads() {
        let activity = Activity::new();
        activity.received(HTTP2_PREFACE);
        sleep(S).await;
        activity.received(b"a ping");
        assert_eq!(first_timeout(&activity).await, (9, WaitsFor::Request));
    }

    #[tokio::test(start_paused = true)]
    async fn data_ends_the_silence_of_a_connection_but_a_ping_does_not() {
        let activity = Activity::new();
        activity.received(HTTP2_PREFACE);
        let start = Instant::now();
        sleep(S).await;
        activity.received(b"a ping");
        assert_eq!(activity.silent_since(), Some(start));
        activity.received(&[0; 1000]);
        assert_eq!(activity.silent_since(), Some(start + S));
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_has_to_be_taken() {
        let activity = Activity::new();
        activity.received(b"GET");
        activity.request_begun(false);
        let rest = Arc::new(Mutex::new(Some(Body::empty())));
        activity.answer_given(&rest);
        sleep(5 * S).await;
        activity.answer_given(&rest);
        assert_eq!(first_timeout(&activity).await, (6, WaitsFor::Answer));
        activity.answer_taken(&rest);
        assert!(activity.check_timeouts(&timeouts()).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_given_up_though_others_are_read() {
        let activity = Activity::new();
        let [stalled, read] = [(); 2].map(|()| Arc::new(Mutex::new(Some(Body::empty()))));
        activity.request_begun(true);
        activity.request_begun(true);
        activity.answer_given(&stalled);
        for _ in 0..5 {
            activity.answer_given(&read);
            assert_eq!(activity.give_up_answers(&timeouts()), 0);
            sleep(S).await;
        }
        sleep(S).await;
        assert!(activity.check_timeouts(&timeouts()).is_ok(), "the connection is in use");
        assert_eq!(activity.give_up_answers(&timeouts()), 1);
        assert!(stalled.lock().is_none() && read.lock().is_some());
        assert_eq!(activity.give_up_answers(&timeouts()), 0, "once");
    }
}
