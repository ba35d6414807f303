//! Group commit: appends that come while brokers write a round of others wait, and form the next round together.
//! A batch costs brokers and clients about the same however small it is, and small batches compress badly.
//! Owns: when an append may enqueue its records. Does not own: batching within the linger (librdkafka's).
//! Guarantee: an append waits for one round at most, and no longer than [`WAIT_MAX`].

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::time::{Duration, Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A partition without a leader must not hold up the appends to others.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The rounds of a process.
pub(super) struct Rounds {
    linger: Duration,
    newest: Mutex<Weak<Round>>,
}

/// Appends that began within one linger. The round ends when the last of them drops it.
pub(super) struct Round {
    /// When the linger is over.
    sent_at: Instant,
    ended: CancellationToken,
    _end: DropGuard,
}

impl Rounds {
    pub(super) fn new(linger: Duration) -> Self {
        Self { linger, newest: Mutex::default() }
    }

    /// Waits for the round that brokers are writing, if any, and joins the next. Cancel-safe.
    pub(super) async fn join(&self) -> Arc<Round> {
        if let Some((ended, deadline)) = self.in_flight() {
            let _ended_or_stuck = timeout_at(deadline, ended.cancelled()).await;
        }
        let (mut newest, now) = (self.newest.lock(), Instant::now());
        newest.upgrade().filter(|round| now < round.sent_at).unwrap_or_else(|| {
            let ended = CancellationToken::new();
            let round =
                Arc::new(Round { sent_at: now + self.linger, _end: ended.clone().drop_guard(), ended });
            *newest = Arc::downgrade(&round);
            round
        })
    }

    /// The end of the round that brokers are writing, and until when to wait for it.
    fn in_flight(&self) -> Option<(CancellationToken, Instant)> {
        let round = self.newest.lock().upgrade()?;
        let must_wait = !self.linger.is_zero() && round.sent_at <= Instant::now();
        must_wait.then(|| (round.ended.clone(), round.sent_at + WAIT_MAX))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// When appends are sent that come at these times, all in milliseconds.
    async fn sent_at(linger: u64, write: u64, arrivals: &[u64]) -> Vec<u128> {
        let (rounds, start) = (Rounds::new(Duration::from_millis(linger)), Instant::now());
        let append = async |arrival: &u64| {
            sleep(Duration::from_millis(*arrival)).await;
            let round = rounds.join().await;
            tokio::time::sleep_until(round.sent_at + Duration::from_millis(write)).await;
            (round.sent_at - start).as_millis()
        };
        join_all(arrivals.iter().map(append)).await
    }

    #[tokio::test(start_paused = true)]
    async fn appends_that_come_during_a_write_are_sent_together() {
        assert_eq!(sent_at(5, 20, &[0, 4, 6, 15, 24, 28, 70]).await, [5, 5, 30, 30, 30, 30, 75]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_round_is_not_waited_for_long() {
        assert_eq!(sent_at(5, 4000, &[0, 10, 90, 500]).await, [5, 110, 110, 505]);
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_linger_nothing_waits() {
        assert_eq!(sent_at(0, 20, &[0, 4, 6]).await, [0, 4, 6]);
    }
}
