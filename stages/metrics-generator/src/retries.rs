//! The backoff between attempts at what has to succeed in the end: reading the log, writing checkpoints.
//! Owns: how long they are, and what is logged and counted meanwhile.

use std::error::Error;
use std::sync::Arc;

use backon::{BackoffBuilder, ExponentialBackoff, Retryable};
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Sleep, sleep};
use tracing::{debug, warn};
use vivace_log::LogError;
use vivace_model::{ErrorKind, Random, backoff, causes};

/// Where retries are counted, and the source of their jitter. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RetryContext {
    pub(crate) random: Arc<Random>,
    pub(crate) counter: Counter,
}

/// The failures of one action.
#[derive(Debug)]
pub(crate) struct Retries<'a> {
    context: &'a RetryContext,
    action: &'static str,
    pauses: ExponentialBackoff,
    warned: bool,
}

impl RetryContext {
    /// Asks the log until it is reachable.
    ///
    /// # Errors
    /// All other errors of the log.
    pub(crate) async fn ask<T, F>(&self, action: &'static str, ask: impl Fn() -> F) -> Result<T, LogError>
    where
        F: Future<Output = Result<T, LogError>>,
    {
        let mut retries = self.of(action);
        ask.retry(backoff::jittered(backoff::UNTIL_SUCCESS, &self.random))
            .when(|error| error.kind() == ErrorKind::Unavailable)
            .notify(|error, _| retries.report(error))
            .await
    }

    /// Repeats a request to the store until it succeeds.
    pub(crate) async fn until_success<T, E, F>(&self, action: &'static str, request: impl Fn() -> F) -> T
    where
        E: Error,
        F: Future<Output = Result<T, E>>,
    {
        let mut retries = self.of(action);
        request
            .retry(backoff::jittered(backoff::UNTIL_SUCCESS, &self.random))
            .notify(|error, _| retries.report(error))
            .await
            .expect("the retries never end")
    }

    /// The retries of an action that begins now. Its name completes "failed to …".
    pub(crate) fn of(&self, action: &'static str) -> Retries<'_> {
        Retries { context: self, action, pauses: backoff::UNTIL_SUCCESS.build(), warned: false }
    }
}

impl Retries<'_> {
    /// Reports a failure, and pauses. It serves loops whose attempts borrow mutably, or that do more than retry.
    pub(crate) fn after(&mut self, error: &dyn Error) -> Sleep {
        self.report(error);
        sleep(backoff::next_jittered(&mut self.pauses, &self.context.random))
    }

    /// Counts and logs a failure. Only the first one is a warning.
    fn report(&mut self, error: &dyn Error) {
        self.context.counter.inc();
        if std::mem::replace(&mut self.warned, true) {
            debug!(error = causes(error), "failed to {}, retrying", self.action);
        } else {
            warn!(error = causes(error), "failed to {}, retrying", self.action);
        }
    }
}
