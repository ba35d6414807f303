//! Hedged requests: one that takes much longer than the recent ones is sent again, and the first response counts.
//! Guarantee: at most one request in [`REQUESTS_PER_HEDGE`] is repeated, so an overloaded store gets little more load.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, sleep};

/// A request is slow after twice the 90th percentile of this many of the latest latencies.
const LATENCIES_MAX: usize = 128;
/// How often a waiting request checks whether it is slow. The threshold moves meanwhile, as others of its burst end.
const CHECK_EVERY: Duration = Duration::from_millis(50);
const REQUESTS_PER_HEDGE: u32 = 20;
/// Most hedges that are saved up while the store is quick.
const SAVED_HEDGES_MAX: u32 = 16;

/// Decides which requests to one store are repeated.
#[derive(Debug)]
pub(crate) struct Hedging {
    history: Mutex<History>,
    hedges: Counter,
}

#[derive(Debug, Default)]
struct History {
    /// Of successful requests, oldest first.
    latencies: VecDeque<Duration>,
    /// Requests that have not paid for a hedge yet.
    credit: u32,
}

impl Hedging {
    pub(crate) fn new(hedges: Counter) -> Self {
        Self { history: Mutex::default(), hedges }
    }

    /// Sends a request once or twice. Only the first one can fail the call, so a hedge never makes it worse.
    pub(crate) async fn send<T, E, F>(&self, request: impl Fn() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let sent = Instant::now();
        let hedge = async {
            loop {
                sleep(CHECK_EVERY).await;
                if self.history.lock().take_hedge(sent.elapsed()) {
                    break;
                }
            }
            self.hedges.inc();
            request().await
        };
        let response = tokio::select! {
            biased; // a response that waited only for its caller needs no hedge
            first = request() => first?,
            Ok(second) = hedge => second,
        };
        self.history.lock().record(sent.elapsed());
        Ok(response)
    }
}

impl History {
    fn record(&mut self, latency: Duration) {
        if self.latencies.len() == LATENCIES_MAX {
            self.latencies.pop_front();
        }
        self.latencies.push_back(latency);
        self.credit = (self.credit + 1).min(SAVED_HEDGES_MAX * REQUESTS_PER_HEDGE);
    }

    fn take_hedge(&mut self, waited: Duration) -> bool {
        let half = waited / 2;
        let slower = || self.latencies.iter().filter(|latency| **latency > half).count();
        let is_due = self.credit >= REQUESTS_PER_HEDGE && slower() <= self.latencies.len() / 10;
        if is_due {
            self.credit -= REQUESTS_PER_HEDGE;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    /// An attempt succeeds or fails after so many milliseconds.
    type Attempt = Result<u64, u64>;

    async fn send(hedging: &Hedging, attempts: [Attempt; 2]) -> (Attempt, u128) {
        let (attempts, sent) = (Mutex::new(attempts.into_iter()), Instant::now());
        let request = || async {
            let attempt = attempts.lock().next().unwrap();
            let (Ok(millis) | Err(millis)) = attempt;
            sleep(Duration::from_millis(millis)).await;
            attempt
        };
        (hedging.send(request).await, sent.elapsed().as_millis())
    }

    async fn burst(hedging: &Hedging, requests: usize, millis: u64) {
        join_all((0..requests).map(|_| send(hedging, [Ok(millis); 2]))).await;
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_slow_depends_on_the_other_requests_from_the_first_burst_on() {
        for (usual, expected) in [(1, 51), (30, 130), (400, 1200)] {
            let hedging = Hedging::new(Counter::default());
            let (slow, ()) = tokio::join!(send(&hedging, [Ok(9000), Ok(usual)]), burst(&hedging, 50, usual));
            assert_eq!((slow, hedging.hedges.get()), ((Ok(usual), expected), 1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_hedge_that_fails_or_is_slower_changes_nothing() {
        let hedging = Hedging::new(Counter::default());
        burst(&hedging, 100, 30).await;
        assert_eq!(send(&hedging, [Ok(500), Err(1)]).await, (Ok(500), 500));
        assert_eq!(send(&hedging, [Ok(500), Ok(450)]).await, (Ok(500), 500));
        assert_eq!(send(&hedging, [Err(30), Ok(1)]).await, (Err(30), 30));
        assert_eq!(hedging.hedges.get(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_slows_down_gets_only_the_saved_hedges() {
        for (quick, hedges) in [(0, 0), (100, 5), (1000, 16)] {
            let hedging = Hedging::new(Counter::default());
            burst(&hedging, quick, 30).await;
            burst(&hedging, 200, 510).await;
            burst(&hedging, 200, 510).await;
            assert_eq!(hedging.hedges.get(), hedges);
        }
    }
}
