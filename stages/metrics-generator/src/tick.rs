//! The times at which samples are written.
//! Owns: when a series that is new at a tick began. Does not own: which records belong to a tick (`ticks`).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{UnixNanos, nanos};

/// A tick: samples of this time count what was appended to the log before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tick {
    pub(crate) at: UnixNanos,
    /// Time since the tick before.
    pub(crate) interval: Duration,
}

/// When a series began. One that ended and began again has another birth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Birth {
    /// Zero until the first tick.
    started: UnixNanos,
    is_new: bool,
}

impl Birth {
    /// At the first tick, notes when the series began.
    pub(crate) fn advance(&mut self, tick: Tick) {
        if self.started == UnixNanos::default() {
            // A millisecond after the tick before, which may have the last sample of a series with the same labels.
            let interval = nanos(tick.interval);
            self.started = UnixNanos(tick.at.0.saturating_sub(interval).saturating_add(1_000_000));
            self.is_new = true;
        }
    }

    /// The samples of the tick were written.
    pub(crate) const fn written(&mut self) {
        self.is_new = false;
    }

    /// The start timestamp of the series.
    pub(crate) const fn started(self) -> UnixNanos {
        self.started
    }

    /// Whether the next sample is the first.
    pub(crate) const fn is_new(self) -> bool {
        self.is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_begins_after_the_tick_before_its_first_sample() {
        let tick = |seconds| Tick { at: UnixNanos::from_secs(seconds), interval: Duration::from_secs(15) };
        let mut birth = Birth::default();
        birth.advance(tick(45));
        assert_eq!((birth.started(), birth.is_new()), (UnixNanos(30_001_000_000), true));
        birth.written();
        birth.advance(tick(60));
        assert_eq!((birth.started(), birth.is_new()), (UnixNanos(30_001_000_000), false));
    }
}
