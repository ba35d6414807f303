//! Holds the stages back until nothing can make the start fail any more.
//! Guarantee: a start that fails has stored, merged and deleted nothing.

use tokio_util::sync::CancellationToken;

/// Opens once, for all who wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate(CancellationToken);

impl Gate {
    pub(crate) fn open(&self) {
        self.0.cancel();
    }

    /// Waits until it is open. False if the shutdown comes first.
    pub(crate) async fn pass(&self, shutdown: &CancellationToken) -> bool {
        tokio::select! {
            biased; // a stage that may begin also gets to drain
            () = self.0.cancelled() => true,
            () = shutdown.cancelled() => false,
        }
    }
}

/// The gates of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartGates {
    /// All ports are bound, and all stages are built.
    pub(crate) started: Gate,
    /// Moreover, the ledger may be written. That comes later if the bucket does not answer at the start.
    pub(crate) ledger_checked: Gate,
}
