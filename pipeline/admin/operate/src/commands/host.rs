//! What the commands need from the machine that runs them. No method decides whether data may be changed.

use std::error::Error;
use std::time::Duration;

use vivace_log::local::SegmentFile;
use vivace_log::{Log, SharedLog, TopicsConfig};
use vivace_storage::redactions::RedactedTraces;

use crate::backup::{Backup, LogSource};
use crate::installation::{Moved, Pairing, Site};
use crate::{Bucket, Replayer};

/// A command passes the error on as it is.
pub type HostResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Opens what the settings of a command name.
pub trait Host {
    /// The topics of the settings.
    fn topics(&self) -> &TopicsConfig;

    /// The consumer group of the ingesters.
    fn ingester_group(&self) -> &str;

    /// Opens the data folder and the bucket.
    fn site(&self) -> impl Future<Output = HostResult<Site>>;

    /// Opens the log for reading, while a server may run on it.
    fn log_source(&self) -> HostResult<LogSource>;

    /// Opens and locks the embedded log, if the data folder has one.
    fn embedded_log(&self) -> HostResult<Option<SharedLog>>;

    /// Opens the log for writing, and creates its topics with at least this many partitions.
    fn target_log(&self, partitions: u32) -> impl Future<Output = HostResult<SharedLog>>;

    /// Creates what builds blocks from the records of a log.
    fn replayer(&self, bucket: &Bucket, log: SharedLog) -> Replayer;
}

/// The host of a restore.
pub trait RestoreHost: Host {
    /// Tells the operator which point is restored.
    fn announce(&self, backup: &Backup) -> HostResult<()>;

    /// Deletes the data folder's record of its disk limit.
    fn forget_disk_limit(&self) -> impl Future<Output = HostResult<()>>;
}

/// The host of a move.
pub trait MoveHost: Host {
    /// The value of `VIVACE_KAFKA_BROKERS`.
    fn brokers(&self) -> &str;

    /// Whether the data folder has this part although the settings name another place.
    fn is_left_behind(&self, part: Moved) -> impl Future<Output = HostResult<bool>>;

    /// Whether the data folder has an embedded log, and the settings name a bucket.
    fn has_log_and_bucket(&self) -> bool;

    /// Is called once the bucket has taken over: see [`StoreMove::Done`](crate::backup::StoreMove::Done).
    fn store_moved(&self, spans: u64, unlisted: usize) -> HostResult<()>;

    /// Deletes a part of the data folder.
    fn delete(&self, part: Moved) -> impl Future<Output = HostResult<()>>;
}

/// The host of a redaction.
pub trait RedactHost: Host {
    /// The age at which an ingester seals a block.
    fn block_age_max(&self) -> Duration;

    /// The URL or path of the store, for messages.
    fn store_name(&self) -> HostResult<String>;

    /// Whether a process has the embedded log open.
    fn is_server_running(&self) -> HostResult<bool>;

    /// Asks that process to store its open blocks.
    fn ask_to_flush(&self) -> impl Future<Output = HostResult<()>>;

    /// Asks that process for a [`LogPurge`](crate::LogPurge), and returns whether it has done that.
    fn ask_to_purge_log(&self, traces: &RedactedTraces) -> impl Future<Output = HostResult<bool>>;

    /// Asks that process to restart its span metrics, and returns whether it will.
    fn ask_to_reset_series(&self) -> impl Future<Output = HostResult<bool>>;

    /// The segments of a topic of the embedded log that have records, oldest first.
    fn segments(&self, topic: &str) -> HostResult<Vec<SegmentFile>>;

    /// Tells the operator what the command waits for.
    fn say(&self, line: &str) -> HostResult<()>;
}

/// Pairs the bucket of a site with the host's topics and consumer group.
#[must_use]
pub fn pairing<'a>(host: &'a impl Host, site: &'a Site, log: &'a dyn Log) -> Pairing<'a> {
    Pairing { site, log, topics: host.topics(), group: Some(host.ingester_group()) }
}
