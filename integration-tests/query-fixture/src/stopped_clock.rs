//! Pauses tokio's clock while a request is answered. Queries have timeouts, and so have their optional parts and their
//! waits. On a running clock, a busy machine would reach these, and change the answer.
//! A paused clock still jumps to the next timer when all tasks wait, so a request that hangs does time out.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

/// Resumes the clock when it is dropped.
pub(crate) struct StoppedClock(());

impl StoppedClock {
    /// None if the clock is paused already, or if the runtime has several threads and cannot pause it.
    pub(crate) fn new() -> Option<Self> {
        if Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread || is_paused() {
            return None;
        }

        tokio::time::pause();
        Some(Self(()))
    }
}

impl Drop for StoppedClock {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "tokio does not tell whether it is paused, and its own sleep would advance it"
)]
fn is_paused() -> bool {
    let before = Instant::now();
    std::thread::sleep(Duration::from_micros(1));
    Instant::now() == before
}
