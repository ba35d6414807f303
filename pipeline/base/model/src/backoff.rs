//! The pauses between attempts, as builders of `backon`.
//! Jitter comes from [`Random`], so that simulations are deterministic. That of `backon` also exceeds the maximum.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

use crate::Random;

/// Pauses for work that is repeated until it succeeds, such as storing acknowledged spans.
pub const UNTIL_SUCCESS: ExponentialBuilder =
    exponential(Duration::from_millis(100), Duration::from_secs(10));

/// Pauses that double from `first` to `max`. They never end, unless `with_max_times` limits the retries.
#[must_use]
pub const fn exponential(first: Duration, max: Duration) -> ExponentialBuilder {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(max).without_max_times()
}

/// The pauses with jitter, for work that many processes retry at once.
pub fn jittered(pauses: ExponentialBuilder, random: &Random) -> impl backon::Backoff {
    pauses.build().map(|pause| random.jitter(pause))
}

/// The next of endless pauses, with jitter. It serves loops that keep state between their attempts.
pub fn next_jittered(pauses: &mut ExponentialBackoff, random: &Random) -> Duration {
    random.jitter(pauses.next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_never_end_and_their_jitter_follows_the_seed() {
        let pauses = exponential(Duration::from_secs(1), Duration::from_secs(4));
        let drawn: Vec<_> = jittered(pauses, &Random::seeded(1)).take(100).collect();

        assert_eq!(drawn.len(), 100);
        assert!(drawn[2..].iter().all(|pause| (2.0..=4.0).contains(&pause.as_secs_f64())), "{drawn:?}");
        assert!(jittered(pauses, &Random::seeded(1)).take(100).eq(drawn));
    }
}
