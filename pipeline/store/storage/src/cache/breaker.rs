//! Leaves something alone for a while after it failed several times in a row.
//! Owns: when it is tried again. Does not own: what a failure is.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff};
use parking_lot::Mutex;
use tokio::time::Instant;
use vivace_model::backoff;

/// Failures in a row after which there is a pause.
const FAILURES_MAX: u32 = 3;
/// Shortest and longest pause.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The breaker of one server or disk.
#[derive(Debug, Default)]
pub(super) struct Breaker(Mutex<State>);

#[derive(Debug)]
struct State {
    failures: u32,
    pauses: ExponentialBackoff,
    /// The circuit is open until then: no request is sent.
    until: Option<Instant>,
    /// The circuit is half-open: after a pause, one caller sends a trial request, whose result decides.
    trial: bool,
}

impl Default for State {
    fn default() -> Self {
        Self {
            failures: 0,
            pauses: backoff::exponential(PAUSE_MIN, PAUSE_MAX).build(),
            until: None,
            trial: false,
        }
    }
}

impl Breaker {
    /// Whether to try it now. The caller then reports how that went.
    pub(super) fn allows(&self) -> bool {
        let mut state = self.0.lock();
        let now = Instant::now();
        match state.until {
            None => true,
            Some(until) if now < until => false,
            Some(_) => {
                state.until = Some(now + PAUSE_MAX);
                state.trial = true;
                true
            }
        }
    }

    /// Records a success.
    pub(super) fn succeeded(&self) {
        *self.0.lock() = State::default();
    }

    /// Records a failure. Returns the pause that begins now, if one does.
    pub(super) fn failed(&self) -> Option<Duration> {
        let mut state = self.0.lock();
        state.failures = state.failures.saturating_add(1);
        // Requests that began before the pause fail, too, and must not prolong it.
        if state.failures < FAILURES_MAX || (state.until.is_some() && !state.trial) {
            return None;
        }
        state.trial = false;
        let pause = state.pauses.next().unwrap_or(PAUSE_MAX);
        state.until = Some(Instant::now() + pause);
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_failures_it_is_tried_once_per_pause() {
        let breaker = Breaker::default();
        assert_eq!((breaker.failed(), breaker.failed()), (None, None));
        assert!(breaker.allows());
        assert_eq!(breaker.failed(), Some(PAUSE_MIN));
        assert_eq!(breaker.failed(), None, "it had begun before");
        assert!(!breaker.allows());
        advance(PAUSE_MIN).await;
        assert!(breaker.allows());
        assert!(!breaker.allows(), "one is enough");
        assert_eq!(breaker.failed(), Some(PAUSE_MIN * 2));
        advance(PAUSE_MIN).await;
        assert!(!breaker.allows());
        advance(PAUSE_MIN).await;
        assert!(breaker.allows());
        breaker.succeeded();
        assert!(breaker.allows() && breaker.allows());
        assert_eq!(breaker.failed(), None);
    }
}
