//! Reports the progress of a search to clients that stream it.
//! Guarantee: a search never waits for its client.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::Answer;

/// Interval of progress reports.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Sends progress reports to the client.
#[derive(Debug)]
pub struct Reports<T> {
    to: Option<mpsc::Sender<Answer<T>>>,
    next: Instant,
    snapshots: bool,
}

impl<T> Reports<T> {
    /// For clients that do not stream.
    pub fn none() -> Self {
        Self { to: None, next: Instant::now(), snapshots: false }
    }

    /// For clients that add each report to the earlier ones.
    pub fn to(to: mpsc::Sender<Answer<T>>) -> Self {
        Self { to: Some(to), next: Instant::now() + REPORT_EVERY, snapshots: false }
    }

    /// For clients that replace each report by the next one.
    pub fn snapshots(to: mpsc::Sender<Answer<T>>) -> Self {
        Self { snapshots: true, ..Self::to(to) }
    }

    /// Whether each report has all results so far, also those that may still change.
    pub(crate) const fn are_snapshots(&self) -> bool {
        self.snapshots
    }

    /// Waits until the next report is due and there is room for it: while the client does not read, none is.
    pub(crate) async fn due(&self) {
        if let Some(to) = &self.to {
            tokio::time::sleep_until(self.next).await;
            if to.reserve().await.is_ok() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Sends a report that is due. A client that disconnects stops the search by dropping it.
    pub(crate) fn send(&mut self, report: Answer<T>) {
        if let Some(to) = &self.to {
            // There is room, as nobody else sends.
            drop(to.try_send(report));
        }
        self.next = Instant::now() + REPORT_EVERY;
    }
}
