//! The records of the ledger topic.
//! Owns: their format, and how long sending one may take.
//! Does not own: when they are sent, and what readers do then. A notification may be lost: readers also look by
//! themselves.

use std::time::Duration;

use serde::Deserialize;
use tokio::time::timeout;
use tracing::warn;
use vivace_model::{Partition, causes};

use crate::{Log, LogError, NewRecord};

/// How long sending a notification may take.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Announces a new ledger entry. Every writer that changes what queries see sends one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Notification {
    /// The partition of the entry, and of the notification.
    pub partition: Partition,
    /// The number of the entry.
    pub sequence: u64,
}

impl Notification {
    /// Appends the notification to the ledger topic, and returns whether the log has it. A failure is logged.
    pub async fn send(self, log: &dyn Log, topic: &str) -> bool {
        let sent = self.try_send(log, topic).await;
        sent.inspect_err(
            |error| warn!(partition = %self.partition, error = causes(error), "notification not written"),
        )
        .is_ok()
    }

    /// Does the same, and logs nothing.
    ///
    /// # Errors
    /// Those of [`Log::append`], and [`LogError::Unavailable`] if that takes too long.
    pub async fn try_send(self, log: &dyn Log, topic: &str) -> Result<(), LogError> {
        let Self { partition, sequence } = self;
        let value = format!(r#"{{"partition":{partition},"sequence":{sequence}}}"#).into();
        let record = NewRecord { partition, key: None, headers: Vec::new(), value };
        match timeout(SEND_TIMEOUT, log.append(topic, vec![record])).await {
            Ok(appended) => appended.map(drop),
            Err(elapsed) => Err(LogError::Unavailable {
                action: format!("failed to append to {topic} in time"),
                source: elapsed.into(),
            }),
        }
    }
}
