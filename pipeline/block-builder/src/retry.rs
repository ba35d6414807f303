//! Backoff between attempts.

use std::time::Duration;

use tokio::time;
use vivace_model::Random;

/// Delays of [`vivace_model::Backoff::until_success`], with jitter. Attempts are not limited: an ingester that cannot
/// store keeps its spans and stops fetching.
#[derive(Debug)]
pub struct Backoff(vivace_model::Backoff);

impl Default for Backoff {
    fn default() -> Self {
        Self::new()
    }
}

impl Backoff {
    /// Starts with the shortest delay.
    #[must_use]
    pub const fn new() -> Self {
        Self(vivace_model::Backoff::until_success())
    }

    /// The delay after one more failure.
    pub fn next(&mut self, random: &Random) -> Duration {
        self.0.next_with_jitter(random)
    }

    /// Waits after one more failure.
    pub async fn wait(&mut self, random: &Random) {
        time::sleep(self.next(random)).await;
    }
}
