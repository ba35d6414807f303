//! The signals that would end a command between a change and its rollback.
//! Guarantee: from the first call on, they no longer end the process.

use anyhow::{Context, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Requests to give up a change. One that arrives while nobody waits is kept.
#[derive(Debug)]
pub(crate) struct Interruptions {
    interrupt: Signal,
    terminate: Signal,
}

impl Interruptions {
    pub(crate) fn listen() -> Result<Self> {
        ignore_hangup()?;
        Ok(Self { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// A lost SSH connection is no request to give up: the command goes on, and rolls back if it has to.
pub(crate) fn ignore_hangup() -> Result<()> {
    // Tokio never removes a handler.
    listen(SignalKind::hangup()).map(drop)
}

fn listen(kind: SignalKind) -> Result<Signal> {
    signal(kind).context("failed to listen for signals")
}
