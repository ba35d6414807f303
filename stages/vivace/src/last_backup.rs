//! The time of the last good backup, as a metric. `vivace backup` is another process, and notes it in the bucket.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::sleep;
use tracing::debug;
use vivace_model::{causes, metrics};
use vivace_operate::backup::LastBackup;

/// Intervals of reading the note in a folder, and in a bucket, where requests cost money.
const READ_FOLDER_EVERY: Duration = Duration::from_secs(2);
const READ_BUCKET_EVERY: Duration = Duration::from_secs(60);

metrics! {
    /// Metrics of backups.
    pub(crate) struct BackupMetrics: "vivace_backup_" {
        /// When the last complete backup began, as a compactor reads it from the store; 0 if there never was one.
        last_success as "last_success_timestamp_seconds": Gauge,
    }
}

/// Keeps the metric up to date, for as long as it is polled.
pub(crate) async fn follow(store: Arc<dyn ObjectStore>, is_local: bool, metrics: BackupMetrics) {
    loop {
        match LastBackup::read(&*store).await {
            Ok(last) => {
                metrics.last_success.set(last.map_or(0, |last| last.begun.as_secs().cast_signed()));
            }
            // The metric keeps its value, so an alert on its age still fires.
            Err(error) => debug!(error = causes(&error), "the time of the last backup is not known"),
        }
        sleep(if is_local { READ_FOLDER_EVERY } else { READ_BUCKET_EVERY }).await;
    }
}
