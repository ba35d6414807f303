//! The housekeeping thread of the embedded log: stores commits, gives up abandoned groups, has old segments closed, and
//! deletes those that are not needed.
//! Owns: when that happens: soon after a change, at most about once a second, and at least every few seconds.
//! Does not own: what is deleted.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

const PAUSE: Duration = Duration::from_secs(1);
/// Segments age while nothing happens.
const IDLE_PAUSE: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
struct State {
    work: bool,
    stop: bool,
}

/// Signals the thread.
#[derive(Debug, Default)]
pub(super) struct Signal {
    state: Mutex<State>,
    changed: Condvar,
}

impl Signal {
    /// There is a commit or a new segment.
    pub(super) fn work(&self) {
        let mut state = self.state.lock();
        if !state.work {
            state.work = true;
            self.changed.notify_all();
        }
    }

    /// Works once more and stops.
    pub(super) fn stop(&self) {
        self.state.lock().stop = true;
        self.changed.notify_all();
    }
}

/// The thread's loop. `housekeep` gets whether this is a retry, and returns false if it needs one.
pub(super) fn run(signal: &Signal, housekeep: impl Fn(bool) -> bool) {
    let mut done = true;
    loop {
        let stop = {
            let mut state = signal.state.lock();
            signal.changed.wait_while_for(&mut state, |state| !state.work && !state.stop, IDLE_PAUSE);
            state.work = false;
            state.stop
        };
        done = housekeep(!done);
        if stop {
            return;
        }
        let mut state = signal.state.lock();
        state.work |= !done;
        signal.changed.wait_while_for(&mut state, |state| !state.stop, PAUSE);
    }
}
