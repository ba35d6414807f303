//! The housekeeping thread of the embedded log: stores commits, gives up abandoned groups and deletes segments that are
//! not needed.
//! Owns: when that happens: soon after a change, at most about once a second. Does not own: what is deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, RwLock};
use tokio::time::Instant;
use tracing::warn;

use super::topic::Topic;

const PAUSE: Duration = Duration::from_secs(1);

pub(super) type Topics = RwLock<BTreeMap<String, Arc<Topic>>>;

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

/// The thread's loop.
pub(super) fn run(signal: &Signal, topics: &Topics) {
    let mut done = true;
    loop {
        let stop = {
            let mut state = signal.state.lock();
            while !state.work && !state.stop {
                signal.changed.wait(&mut state);
            }
            state.work = false;
            state.stop
        };
        done = keep(topics, Instant::now(), !done);
        if stop {
            return;
        }
        let mut state = signal.state.lock();
        state.work |= !done;
        signal.changed.wait_while_for(&mut state, |state| !state.stop, PAUSE);
    }
}

/// Does the housekeeping; returns false if something must be retried. A retry that fails is not logged again.
pub(super) fn keep(topics: &Topics, now: Instant, is_retry: bool) -> bool {
    let topics: Vec<_> = topics.read().values().cloned().collect();
    let mut done = true;
    for topic in topics.iter().filter(|topic| topic.has_folder()) {
        topic.remove_abandoned_groups(now);
        if let Err(error) = topic.groups.save() {
            if !is_retry {
                warn!(topic = topic.name, %error, "failed to save commits, trying again each second");
            }
            done = false;
        }
        if let Err(error) = topic.truncate() {
            warn!(topic = topic.name, error = &error as &dyn std::error::Error, "failed to truncate");
        }
    }
    done
}
