//! Tells query-frontends about the entries of a partition. Until they have them, they count duplicates and find
//! expired traces.
//! Guarantee: a log that is down, or does not let the compactor write, delays no compaction and is logged once.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;
use vivace_log::Notification;
use vivace_model::{Partition, backoff};

use crate::error::causes;
use crate::shared::Shared;

/// Pauses after failures in a row. They grow long, because each refusal may cost a new client of Kafka.
const PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_secs(1), Duration::from_mins(10));

/// Sends a notification whenever the number of the newest entry changes, until its sender is dropped.
pub(crate) async fn send_notifications(
    shared: Arc<Shared>,
    partition: Partition,
    mut newest: watch::Receiver<u64>,
) {
    let (log, topic) = (&*shared.dependencies.log, &shared.topics.ledger);
    let mut failing = None;
    while newest.changed().await.is_ok() {
        let notification = Notification { partition, sequence: *newest.borrow_and_update() };
        let Err(error) = notification.try_send(log, topic).await else {
            failing = None;
            continue;
        };
        if failing.is_none() {
            warn!(
                %partition, error = causes(&error),
                "notifications are not written, so queries see merges later; check that compactors may write to {topic}"
            );
        }
        let pauses = failing.get_or_insert_with(|| PAUSES.build());
        sleep(backoff::next_jittered(pauses, shared.random())).await;
    }
}
