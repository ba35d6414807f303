//! How long a request may wait for others, so that the log gets full batches.
//!
//! A sender that waits for each answer is slowed down by any wait. Its pause since the last answer shows what it can
//! afford: an SDK with little to send pauses for seconds, one with a backlog not at all. A wait of a quarter of the
//! pause leaves each sender four fifths of its throughput, even if it has worked all through the pause.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivace_runtime::Pause;

const HOLD_MAX: Duration = Duration::from_millis(250);
/// The hold is one part in so many of the pause.
const HOLD_ONE_IN: u32 = 4;
/// The hold of a sender of which nothing is known. It may be a job that sends once, and then exits.
const FIRST_HOLD: Duration = Duration::from_millis(50);
/// Addresses that share a slot seem to pause less, which costs them nothing.
const ADDRESS_SLOTS: usize = 4096;

/// What is known of the senders' pace.
#[derive(Debug)]
pub(crate) struct Holds {
    /// When an address got its last answer, by its hash. It stands in for the pause of a new connection.
    answered: Mutex<Vec<Option<Instant>>>,
    hasher: RandomState,
    last_request: Mutex<Option<Instant>>,
}

impl Holds {
    pub(crate) fn new() -> Self {
        let answered = Mutex::new(vec![None; ADDRESS_SLOTS]);
        Self { answered, hasher: RandomState::new(), last_request: Mutex::default() }
    }

    /// The hold of a request that has just begun.
    pub(crate) fn of_request(&self, pause: Pause) -> Duration {
        let now = Instant::now();
        let of_address = || self.answered.lock()[self.slot(pause.address)].map(|answered| now - answered);
        let pause = pause.on_connection.or_else(of_address);
        let hold = pause.map_or(FIRST_HOLD, |pause| HOLD_MAX.min(pause / HOLD_ONE_IN));

        // Where requests are further apart, the wait would be in vain.
        let previous = self.last_request.lock().replace(now);
        if previous.is_some_and(|previous| now - previous < hold) { hold } else { Duration::ZERO }
    }

    /// Notes that a request from this address gets its answer.
    pub(crate) fn note_answer(&self, address: Option<IpAddr>) {
        self.answered.lock()[self.slot(address)] = Some(Instant::now());
    }

    fn slot(&self, address: Option<IpAddr>) -> usize {
        self.hasher.hash_one(address) as usize % ADDRESS_SLOTS
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    fn after(millis: u32) -> Pause {
        Pause { on_connection: Some(millis * MILLI), address: None }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_quarter_of_its_senders_pause() {
        let holds = Holds::new();
        holds.of_request(after(0));

        let held = [0, 40, 400, 5000].map(|pause| holds.of_request(after(pause)).as_millis());
        assert_eq!(held, [0, 10, 100, 250]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lone_sender_never_waits() {
        let holds = Holds::new();
        for pause in [5000, 1, 100, 5000] {
            advance(pause * MILLI).await;
            assert_eq!(holds.of_request(after(pause)), Duration::ZERO);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_connection_has_the_pause_of_its_address() {
        let holds = Holds::new();
        let address = Some(IpAddr::from([10, 0, 0, 7]));
        let in_company = || {
            holds.of_request(after(0));
            holds.of_request(Pause { on_connection: None, address })
        };
        assert_eq!(in_company(), FIRST_HOLD);

        holds.note_answer(address);
        advance(8 * MILLI).await;
        assert_eq!(in_company(), 2 * MILLI);

        advance(5000 * MILLI).await;
        assert_eq!(in_company(), HOLD_MAX);
    }
}
