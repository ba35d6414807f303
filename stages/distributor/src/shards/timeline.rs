//! A setting and the values that it had before, for as long as spans of their time may be resent. Pure.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{RESEND_WINDOW, UnixNanos};

/// Spans of up to this age keep their sharding: they may be five minutes old when they are first sent. Older ones go
/// by the clock, or an import would stay in one partition.
pub(crate) const SPAN_AGE_MAX: Duration = RESEND_WINDOW.saturating_add(Duration::from_mins(5));

/// The values of a setting over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Timeline<T> {
    /// It applies once all earlier values have ended.
    pub(super) latest: T,
    /// Oldest first.
    earlier: Vec<Earlier<T>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Earlier<T> {
    value: T,
    until: UnixNanos,
}

impl<T: PartialEq> Timeline<T> {
    pub(super) const fn new(value: T) -> Self {
        Self { latest: value, earlier: Vec::new() }
    }

    /// The value for spans of this time.
    pub(super) fn at(&self, time: UnixNanos) -> &T {
        let earlier = self.earlier.iter().find(|earlier| time < earlier.until);
        earlier.map_or(&self.latest, |earlier| &earlier.value)
    }

    /// Lets a value apply after a delay, unless it is the latest one already. It replaces a change that is pending.
    pub(super) fn change_to(&mut self, value: T, now: UnixNanos, delay: Duration) {
        if value != self.latest
            && let Some(current) = self.earlier.pop_if(|earlier| now < earlier.until)
        {
            self.latest = current.value;
        }

        if value != self.latest {
            self.earlier.retain(|earlier| now.since(earlier.until) <= SPAN_AGE_MAX);

            let value = std::mem::replace(&mut self.latest, value);
            self.earlier.push(Earlier { value, until: now.after(delay) });
        }
    }

    /// Whether its latest value has yet to apply.
    pub(super) fn is_pending(&self, now: UnixNanos) -> bool {
        self.changed_at().is_some_and(|time| now < time)
    }

    /// Whether both end with the same change, at whatever time.
    pub(super) fn has_change_of(&self, other: &Self) -> bool {
        self.latest == other.latest && self.previous() == other.previous()
    }

    /// Chooses between this one and one that was published after it. The first to publish a change decides its time,
    /// and a distributor that has not seen the change does not undo it.
    pub(super) fn or_newer(self, next: Self) -> Self {
        if self.has_change_of(&next) || next.changed_at() < self.changed_at() { self } else { next }
    }

    fn previous(&self) -> Option<&T> {
        self.earlier.last().map(|earlier| &earlier.value)
    }

    fn changed_at(&self) -> Option<UnixNanos> {
        self.earlier.last().map(|earlier| earlier.until)
    }
}
