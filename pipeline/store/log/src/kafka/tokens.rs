//! Keeps a valid token for SASL/OAUTHBEARER, which all clients of a log share.
//! Owns: when a token is renewed. Does not own: where it comes from ([`TokenSource`]).
//! librdkafka asks for tokens on whichever thread polls a client, async threads included. So a thread of its own renews
//! them ahead of time, and clients wait only for the first attempt.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Condvar, Mutex};
use rdkafka::client::OAuthToken;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{info, warn};
use vivace_model::{Clock, Secret, UnixNanos, causes};

use crate::LogError;

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Shortest pause between two attempts. After failures it doubles, up to [`RETRY_PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);

/// A bearer token.
#[derive(Debug)]
pub struct Token {
    /// The token that is sent to brokers.
    pub value: Secret,
    /// How long it may be used. It is renewed after half of that.
    pub lifetime: Duration,
}

/// Where tokens come from.
#[async_trait]
pub trait TokenSource: Send + Sync {
    /// Gets a new token. Errors are logged, so they must not contain secrets.
    async fn fetch(&self, now: UnixNanos) -> Result<Token, Box<dyn Error + Send + Sync>>;
}

/// The current token. It is renewed until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Tokens {
    cache: Arc<Cache>,
    _stop: Arc<DropGuard>,
}

#[derive(Debug)]
struct Cache {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    attempted: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The newest token, and when it expires.
    token: Option<(Secret, UnixNanos)>,
    /// Why the last attempt failed.
    failure: Option<String>,
}

impl Tokens {
    /// Begins to fetch tokens.
    ///
    /// # Errors
    /// When the system refuses a thread.
    pub fn start(source: Box<dyn TokenSource>, clock: Arc<dyn Clock>) -> Result<Self, LogError> {
        let cache = Arc::new(Cache { clock, state: Mutex::default(), attempted: Condvar::new() });
        let stop = CancellationToken::new();
        let tokens = Self { cache: Arc::clone(&cache), _stop: Arc::new(stop.clone().drop_guard()) };
        let renew = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(stop.run_until_cancelled(cache.renew(&*source))).unwrap_or(()),
            Err(error) => cache.note(Err(error.to_string())),
        };
        let action = "failed to start renewing tokens for Kafka".to_owned();
        let thread = std::thread::Builder::new().name("log-tokens".into()).spawn(renew);
        thread.map(|_| tokens).map_err(|error| LogError::Unavailable { action, source: error.into() })
    }

    /// The token, or why there is none. Blocks until the first attempt has ended.
    pub(super) fn current(&self) -> Result<OAuthToken, String> {
        self.cache.current()
    }

    /// Why there is no valid token, if an attempt has failed. Never blocks.
    pub(super) fn problem(&self) -> Option<String> {
        let has_failed = self.cache.state.lock().failure.is_some();
        if has_failed { self.current().err() } else { None }
    }
}

impl Cache {
    fn current(&self) -> Result<OAuthToken, String> {
        let mut state = self.state.lock();
        let is_first = |state: &mut State| state.token.is_none() && state.failure.is_none();
        self.attempted.wait_while_for(&mut state, is_first, FETCH_TIMEOUT);
        match &state.token {
            Some((value, expires)) if *expires > self.clock.now() => Ok(OAuthToken {
                token: value.reveal().to_owned(),
                // Only for librdkafka's log: brokers take the principal from the token.
                principal_name: "vivace".to_owned(),
                lifetime_ms: expires.as_millis().cast_signed(),
            }),
            _ => Err(format!(
                "there is no valid token: {}",
                state.failure.as_deref().unwrap_or("its renewal is late")
            )),
        }
    }

    async fn renew(&self, source: &dyn TokenSource) {
        let mut retry_pause = PAUSE_MIN;
        loop {
            let now = self.clock.now();
            let fetched = match timeout(FETCH_TIMEOUT, source.fetch(now)).await {
                Ok(fetched) => fetched.map_err(|error| causes(&*error)),
                Err(_) => Err(format!("its source did not answer within {FETCH_TIMEOUT:?}")),
            };
            let pause = fetched.as_ref().map_or(retry_pause, |token| PAUSE_MIN.max(token.lifetime / 2));
            retry_pause = if fetched.is_ok() { PAUSE_MIN } else { RETRY_PAUSE_MAX.min(retry_pause * 2) };
            self.note(fetched.map(|token| (token.value, now.after(token.lifetime))));
            // Check the wall clock, too: timers stand still while a machine is suspended, but tokens expire.
            let mut left = pause;
            while !left.is_zero() {
                let step = left.min(RETRY_PAUSE_MAX);
                sleep(step).await;
                left = (left - step).min(now.after(pause).since(self.clock.now()));
            }
        }
    }

    fn note(&self, attempt: Result<(Secret, UnixNanos), String>) {
        let mut state = self.state.lock();
        match (&attempt, &state.failure) {
            (Ok(_), Some(_)) => info!("got a token for Kafka again"),
            (Err(error), None) => warn!(error, "failed to get a token for Kafka, retrying"),
            _ => {}
        }
        match attempt {
            Ok(token) => *state = State { token: Some(token), failure: None },
            Err(failure) => state.failure = Some(failure),
        }
        self.attempted.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[derive(Debug)]
    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn now(&self) -> UnixNanos {
            UnixNanos(0).after(self.0.elapsed())
        }
    }

    /// Its tokens are the second of their making. It is down from second 60 to 200.
    struct Flaky;

    #[async_trait]
    impl TokenSource for Flaky {
        async fn fetch(&self, now: UnixNanos) -> Result<Token, Box<dyn Error + Send + Sync>> {
            match now.as_secs() {
                60..200 => Err("down".into()),
                second => Ok(Token { value: second.to_string().into(), lifetime: Duration::from_secs(100) }),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_renewed_early_and_outlasts_an_outage_until_it_expires() {
        let start = Instant::now();
        let cache =
            Cache { clock: Arc::new(PausedClock(start)), state: Mutex::default(), attempted: Condvar::new() };
        let look = async {
            for (second, expected) in
                [(49, "0"), (51, "50"), (149, "50"), (151, "there is no valid token: down"), (216, "205")]
            {
                tokio::time::sleep_until(start + Duration::from_secs(second)).await;
                assert_eq!(cache.current().map_or_else(|problem| problem, |token| token.token), expected);
            }
        };
        tokio::select! {
            () = cache.renew(&Flaky) => unreachable!("it renews for ever"),
            () = look => {}
        }
    }
}
