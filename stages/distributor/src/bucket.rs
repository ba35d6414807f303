//! A token bucket: a rate, with room for bursts.

use std::time::Duration;

use tokio::time::Instant;

/// Longest delay that a sender is asked for, whatever the rate.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The rate and burst of a token bucket.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Rate {
    /// Tokens per second.
    pub(crate) per_second: f64,
    /// Tokens that may be taken at once.
    pub(crate) burst: f64,
}

/// A bucket, which is full at first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    rate: Rate,
    /// Tokens at that time.
    level: f64,
    at: Instant,
}

impl Bucket {
    pub(crate) const fn full(rate: Rate, now: Instant) -> Self {
        Self { rate, level: rate.burst, at: now }
    }

    /// Adds the tokens since the last call, and applies this rate from now on.
    pub(crate) fn refill(&mut self, rate: Rate, now: Instant) {
        self.level = self.level_at(now).min(rate.burst);
        (self.rate, self.at) = (rate, now);
    }

    fn level_at(&self, now: Instant) -> f64 {
        let added = now.duration_since(self.at).as_secs_f64() * self.rate.per_second;
        (self.level + added).min(self.rate.burst)
    }

    /// How long to wait until that many tokens are there; none if they are.
    pub(crate) fn wait(&self, tokens: f64) -> Option<Duration> {
        let missing = tokens - self.level;
        let seconds = missing / self.rate.per_second;
        (missing > 0.0).then(|| Duration::try_from_secs_f64(seconds).unwrap_or(WAIT_MAX).min(WAIT_MAX))
    }

    /// Takes tokens, or returns some if the number is negative.
    pub(crate) fn take(&mut self, tokens: f64) {
        self.level = (self.level - tokens).min(self.rate.burst);
    }

    /// Whether a new bucket would be the same.
    pub(crate) fn is_full(&self, now: Instant) -> bool {
        self.level_at(now) >= self.rate.burst
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { per_second: 10.0, burst: 50.0 };

    #[test]
    fn a_burst_passes_and_then_the_rate() {
        let start = Instant::now();
        let mut bucket = Bucket::full(RATE, start);
        assert_eq!(bucket.wait(50.0), None);
        bucket.take(50.0);
        assert_eq!(bucket.wait(5.0), Some(Duration::from_millis(500)));
        bucket.refill(RATE, start + Duration::from_millis(500));
        assert_eq!((bucket.wait(5.0), bucket.wait(6.0)), (None, Some(Duration::from_millis(100))));
        assert!(!bucket.is_full(start + Duration::from_millis(4999)));
        assert!(bucket.is_full(start + Duration::from_secs(5)));
        bucket.refill(RATE, start + Duration::from_secs(1000));
        assert!(bucket.wait(50.1).is_some(), "it never has more than the burst");
    }

    #[test]
    fn a_new_rate_counts_from_its_start_and_delays_are_limited() {
        let start = Instant::now();
        let mut bucket = Bucket::full(RATE, start);
        bucket.take(50.0);
        let later = start + Duration::from_secs(1);
        bucket.refill(Rate { per_second: 0.0, ..RATE }, later);
        assert_eq!((bucket.wait(10.0), bucket.wait(11.0)), (None, Some(WAIT_MAX)));
        bucket.refill(Rate { per_second: 1.0, burst: 5.0 }, later);
        assert_eq!(bucket.wait(6.0), Some(Duration::from_secs(1)), "a smaller burst is in force at once");
    }
}
