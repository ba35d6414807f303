//! Decides when a look at the whole history is worth its cost. Pure.

use super::record::MINUTE_MS;

/// Only a look finds slow ramps, backlogs and rare jobs that have stopped.
const LOOK_AT_LEAST_EVERY_MS: u64 = 5 * MINUTE_MS;
/// A look has another baseline than a glance, so it may see the same change a little later.
const LOOKS_AFTER_CHANGE: u8 = 3;

/// The last glance at a subject, and the last look.
#[derive(Debug, Default)]
pub(super) struct Pace {
    glance: Option<u64>,
    looked_ms: u64,
    looks_left: u8,
}

impl Pace {
    /// Notes a glance. If a look is due, it counts as made.
    pub(super) fn is_look_due(&mut self, glance: u64, now_ms: u64) -> bool {
        if self.glance.replace(glance).is_some_and(|last| last != glance) {
            self.looks_left = LOOKS_AFTER_CHANGE;
        }

        let is_due = self.looks_left > 0 || now_ms.abs_diff(self.looked_ms) >= LOOK_AT_LEAST_EVERY_MS;
        if is_due {
            self.looks_left = self.looks_left.saturating_sub(1);
            self.looked_ms = now_ms;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_come_at_first_after_a_change_and_every_five_minutes() {
        let mut pace = Pace::default();
        let is_due =
            |round: &u64| pace.is_look_due(u64::from(*round >= 14), 1_000 * MINUTE_MS + round * 30_000);
        assert_eq!(Vec::from_iter((0..30).filter(is_due)), [0, 10, 14, 15, 16, 26]);
    }
}
