//! Reports the progress of a search to clients that stream it.
//! Guarantee: a search never waits for its client.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

/// Interval of progress reports.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Sends progress reports to the client.
#[derive(Debug)]
pub(crate) struct Reports<T> {
    to: Option<mpsc::Sender<T>>,
    next: Instant,
    whole: bool,
}

impl<T> Reports<T> {
    /// For clients that do not stream.
    pub(crate) fn none() -> Self {
        Self { to: None, next: Instant::now(), whole: false }
    }

    pub(crate) fn to(to: mpsc::Sender<T>) -> Self {
        Self { to: Some(to), next: Instant::now() + REPORT_EVERY, whole: false }
    }

    /// For clients that replace each report by the next one.
    pub(crate) fn whole(to: mpsc::Sender<T>) -> Self {
        Self { whole: true, ..Self::to(to) }
    }

    /// Whether each report has all results so far, also those that may still change.
    pub(crate) const fn are_whole(&self) -> bool {
        self.whole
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
    pub(crate) fn send(&mut self, report: T) {
        if let Some(to) = &self.to {
            // There is room, as nobody else sends.
            drop(to.try_send(report));
        }
        self.next = Instant::now() + REPORT_EVERY;
    }
}
