//! Reads the notifications by which ingesters announce the new entries of a partition.

use std::convert::Infallible;

use tracing::debug;
use vivace_log::LogError;
use vivace_model::{Offset, Partition};

use crate::error::causes;
use crate::shared::Shared;

/// Bytes of notifications to read at once.
const NOTIFICATION_BYTES: usize = 64 << 10;

/// Reads the notifications about new ledger entries. They only save time.
#[derive(Debug)]
pub(crate) struct Notifications {
    partition: Partition,
    reader: Option<Box<dyn vivace_log::Reader>>,
}

impl Notifications {
    pub(crate) const fn new(partition: Partition) -> Self {
        Self { partition, reader: None }
    }

    /// Hands new blocks to the work on rollups while the partition merges, or waits for its turn. Cancel-safe.
    pub(crate) async fn follow(
        &mut self,
        shared: &Shared,
        seen: Option<Offset>,
        is_announced: &mut bool,
    ) -> Infallible {
        loop {
            self.next(shared, seen).await;
            *is_announced = true;

            let Some(known) = shared.count_queue.state_of(self.partition) else { continue };
            match shared.chain(self.partition).refresh(&known).await {
                Ok(state) => shared.count_queue.publish(&state, shared.dependencies.clock.now()),
                // The partition reads the ledger again after its merge, and reports that.
                Err(error) => {
                    debug!(partition = %self.partition, error = causes(&error), "cannot read the ledger")
                }
            }
        }
    }

    /// Waits for a notification. `seen` is the end of the notifications before the ledger was last read. Cancel-safe.
    pub(crate) async fn next(&mut self, shared: &Shared, seen: Option<Offset>) {
        let read = match &mut self.reader {
            Some(reader) => reader.next(NOTIFICATION_BYTES).await.map(drop),
            None => self.open(shared, seen).await,
        };
        if let Err(error) = read {
            self.reader = None;
            miss(self.partition, &error);
            // The periodic check finds missed entries.
            std::future::pending::<()>().await;
        }
    }

    async fn open(&mut self, shared: &Shared, seen: Option<Offset>) -> Result<(), LogError> {
        let log = &shared.dependencies.log;
        let from = match seen {
            Some(seen) => seen,
            None => log.watermarks(&shared.topics.ledger, self.partition).await?.end,
        };
        let reader = self.reader.insert(log.read(&shared.topics.ledger, self.partition, from).await?);
        reader.next(NOTIFICATION_BYTES).await.map(drop)
    }
}

/// The current end of the notifications.
pub(crate) async fn end_of_notifications(shared: &Shared, partition: Partition) -> Option<Offset> {
    let watermarks = shared.dependencies.log.watermarks(&shared.topics.ledger, partition).await;
    watermarks.inspect_err(|error| miss(partition, error)).ok().map(|watermarks| watermarks.end)
}

/// Comes at each look while the log is down, which its own health check reports.
fn miss(partition: Partition, error: &LogError) {
    debug!(%partition, error = causes(error), "cannot read notifications, checking the ledger periodically");
}
