//! Learns how late the spans of each service arrive, as behind a tail sampler or a batching gateway.
//! Otherwise their newest minutes would always look silent.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use vivace_incidents::{Minute, Service};

use super::counting::{Environment, Sender};
use super::survey::SharedNames;
use super::totals::Totals;

/// A minute was incomplete if it gains one in this many of the spans of a usual one. Fewer would not look like a loss.
const LATE_ONE_IN: u64 = 4;

/// For each service that is late, the first minute whose spans may still be on their way.
pub(super) type Watermarks = BTreeMap<Environment, BTreeMap<Service, Minute>>;

/// The longest recent delay of each service that had one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Lateness(Vec<(Sender, Delay)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Delay {
    minutes: Minute,
    seen_at: Minute,
}

impl Lateness {
    /// Compares the totals by the minute of two rounds. The earlier one has left the `unsettled` minutes open.
    pub(super) fn learn(&mut self, before: &Totals, now: &Totals, unsettled: &Range<Minute>) {
        let mut delays = BTreeMap::from_iter(std::mem::take(&mut self.0));
        delays.retain(|_, delay| delay.seen_at >= unsettled.start);

        for (sender, known) in &before.senders {
            let Some(minutes) = now.senders.get(sender) else { continue };
            let usual = minutes.values().sum::<u64>() / minutes.len().max(1) as u64;
            let first_late = minutes.iter().find(|(minute, spans)| {
                let gained = spans.saturating_sub(known.get(*minute).copied().unwrap_or_default());
                unsettled.contains(*minute) && LATE_ONE_IN * gained > usual
            });

            if let Some((minute, _)) = first_late {
                let seen = Delay { minutes: unsettled.end - minute, seen_at: unsettled.end };
                let longest = delays.entry(sender.clone()).or_insert(seen);
                *longest = seen.max(*longest);
            }
        }
        self.0 = Vec::from_iter(delays);
    }

    /// They lie within the `unsettled` minutes, because earlier ones are not judged again.
    pub(super) fn watermarks(&self, names: &SharedNames, unsettled: &Range<Minute>) -> Watermarks {
        let mut watermarks = Watermarks::new();
        for (Sender { environment, service }, delay) in &self.0 {
            let service = names.shorten(environment, service.clone());
            let watermark = unsettled.end.saturating_sub(delay.minutes).max(unsettled.start);
            watermarks.entry(environment.clone()).or_default().insert(service, watermark);
        }
        watermarks
    }
}
