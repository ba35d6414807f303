//! The last step of a redaction on a single server: deletes the traces from the log and the span metrics, and names the
//! files that may still have them.
//! Owns: who does that, and how long the command waits. A running process is asked, and for a stopped one the command
//! opens the log.
//! Guarantee: the result comes from the files themselves, not from an answer of the process.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::path::Path;
use tokio::time::{Instant, sleep};
use vivace_block_builder::{TopicMatch, compare_topic};
use vivace_log::local::SegmentFile;
use vivace_log::{Log, Record};
use vivace_model::Partition;
use vivace_storage::redactions::RedactedTraces;

use super::backlog::Backlog;
use super::host::RedactHost;
use super::pending::{PENDING_FILE, Pending};
use crate::admin_error::Result;
use crate::audit::orphans::unlisted_files;
use crate::backup::sizes;
use crate::installation::Site;
use crate::log_purge::has_any;
use crate::quotes::Quote;
use crate::redact::journal;
use crate::{LogPurge, Redaction, Redactor};

/// Interval of looks at the files that the process is to delete.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Longest wait for these deletions. The metrics-generator needs a tick of 15 s for them.
const DELETION_TIMEOUT: Duration = Duration::from_secs(60);
/// The folder of the metrics-generator's checkpoints.
const CHECKPOINTS: &str = "metrics-generator";

/// A file that may still have redacted spans. Its text says why, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remnant {
    /// A segment of the spans topic.
    Segment(SegmentFile),
    /// A segment of the rejected records.
    Rejected(PathBuf),
    /// A folder in the store with snapshots of the metrics-generator.
    Snapshots(Path),
    /// A block in the store that no ledger lists.
    Orphan(Path),
    /// A saved view, or a folder of answers or incidents, that quotes a value which only redacted spans had.
    Quote(Path),
}

impl fmt::Display for Remnant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Segment(SegmentFile { path, needed_by, .. }) if needed_by.is_empty() => {
                write!(f, "{}: the server has not deleted it; run this command again", path.display())
            }
            Self::Segment(SegmentFile { path, needed_by, .. }) => write!(
                f,
                "{}: the consumer group {} still needs it. A running server deletes it afterwards; run this \
                 command again to check",
                path.display(),
                needed_by.join(" and ")
            ),
            Self::Rejected(path) => write!(
                f,
                "{}: it has rejected records that the query cannot judge, or that were not deleted. Redact their \
                 traces by --trace-id or --again, or wait for VIVACE_TOPICS_REJECTED_RETENTION",
                path.display()
            ),
            Self::Snapshots(folder) => write!(
                f,
                "{folder} in the store: its snapshots have the labels of span metrics. Run this command again while \
                 the metrics-generator runs, or delete the folder if none uses it"
            ),
            Self::Orphan(path) => write!(
                f,
                "{path} in the store: no ledger lists this block. If a crash has left it, the compactor deletes it \
                 after VIVACE_COMPACTOR_ORPHAN_AGE_MIN"
            ),
            Self::Quote(place) => {
                let remedy = match place.extension() {
                    Some("json") => "Delete this saved view or alert rule",
                    _ => "Wait until it expires, or delete the folder while the server is stopped",
                };
                write!(
                    f,
                    "{place} in the store: it quotes a value that only redacted spans had. {remedy}. If the value \
                     may stay, delete {PENDING_FILE} in the data folder once no other file is named"
                )
            }
        }
    }
}

/// The last step. The backlog must have been stored.
pub(super) struct Purge<'a, H> {
    pub(super) host: &'a H,
    pub(super) site: &'a Site,
    pub(super) redactor: &'a Redactor,
}

impl<H: RedactHost> Purge<'_, H> {
    /// Deletes what it may, and returns what remains.
    pub(super) async fn run(self, done: &Redaction, pending: Pending) -> Result<Vec<Remnant>> {
        // A repeated command no longer finds the traces whose remnants it is to check.
        let redacted = journal::read_all(&self.site.bucket).await?;
        let topics = self.host.topics();

        // Even without a match, the log may have spans that blocks have lost to the retention.
        let segments = self.purge_log(done.targets()).await?;
        let segments = self.having(&topics.spans, segments, |record| has_any(record, &redacted)).await?;
        let has_segments = !segments.is_empty();
        let mut remnants: Vec<_> = segments.into_iter().map(Remnant::Segment).collect();

        let may_match =
            |record: &Record| has_any(record, &redacted) || done.unjudged.contains(&record.offset);
        let rejected =
            self.having(&topics.rejected, self.host.segments(&topics.rejected)?, may_match).await?;
        remnants.extend(rejected.into_iter().map(|segment| Remnant::Rejected(segment.path)));

        if !redacted.is_empty() {
            remnants.extend(self.orphans(&redacted).await?.into_iter().map(Remnant::Orphan));
        }

        let mut remaining = Pending::default();
        if pending.has_series || done.traces() > 0 {
            let snapshots = self.reset_series().await?;
            // The metrics-generator may yet count the spans of a segment.
            remaining.has_series = has_segments || !snapshots.is_empty();
            remnants.extend(snapshots.into_iter().map(Remnant::Snapshots));
        }
        if !pending.quotes.is_empty() {
            let mut quotes = Quote::read_all(&*self.site.bucket.store).await?;
            quotes.retain(|quote| pending.quotes.contains(&quote.checksum()));
            remaining.quotes = quotes.iter().map(Quote::checksum).collect();
            let places: BTreeSet<_> = quotes.into_iter().map(|quote| quote.place).collect();
            remnants.extend(places.into_iter().map(Remnant::Quote));
        }
        if remaining != pending {
            remaining.write(&self.site.folder).await?;
        }
        Ok(remnants)
    }

    /// Returns the segments of the spans topic that were there before, and remain.
    async fn purge_log(&self, traces: &RedactedTraces) -> Result<Vec<SegmentFile>> {
        let Self { host, site, .. } = *self;
        let topics = host.topics();
        let earlier: BTreeSet<PathBuf> =
            host.segments(&topics.spans)?.into_iter().map(|file| file.path).collect();
        if earlier.is_empty() && host.segments(&topics.rejected)?.is_empty() {
            return Ok(Vec::new());
        }

        let mut deadline = Instant::now();
        if !host.is_server_running()? {
            if let Some(log) = host.embedded_log()? {
                self.commit_stored(&*log).await?;
                LogPurge { log: &*log, topics, ingester_group: host.ingester_group() }.run(traces).await?;
            }
        } else if host.ask_to_purge_log(traces).await? {
            // The closed segment has the records that have arrived since the command began.
            Backlog::measure(host, site).await?.store().await?;
            deadline = Instant::now() + DELETION_TIMEOUT;
        }

        loop {
            let mut remaining = host.segments(&topics.spans)?;
            remaining.retain(|file| earlier.contains(&file.path));

            // Other groups take minutes.
            let is_due =
                |file: &SegmentFile| file.needed_by.iter().all(|group| group == host.ingester_group());
            if !remaining.iter().any(is_due) || Instant::now() >= deadline {
                return Ok(remaining);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Commits the ends of the ledger, as the stopped ingester will at its start. The bucket must be the one that the
    /// folder runs on, and no copy of it, and its ledger must end with a record of this log.
    async fn commit_stored(&self, log: &dyn Log) -> Result<()> {
        let Site { folder, bucket, store_url, .. } = self.site;
        if folder.record().await?.map(|record| record.store).unwrap_or_default() != *store_url {
            return Ok(());
        }

        let mut member = log.join(&bucket.topic, self.host.ingester_group()).await?;
        member.next().await?;
        for state in bucket.states(None).await? {
            let partition = state.partition();
            let watermarks = log.watermarks(&bucket.topic, partition).await?;
            let compared = Box::pin(compare_topic(log, &bucket.chain(partition), &state, watermarks)).await?;
            if matches!(compared, TopicMatch::Same) {
                member.commit(partition, state.end()).await?;
            }
        }
        member.leave().await;
        Ok(())
    }

    /// Those of the segments that have a selected record, or a damaged one, which may be anything.
    async fn having(
        &self,
        topic: &str,
        mut segments: Vec<SegmentFile>,
        is_selected: impl Fn(&Record) -> bool,
    ) -> Result<Vec<SegmentFile>> {
        let Some(last) = segments.last() else { return Ok(segments) };
        let mut paths = BTreeSet::new();

        for (index, offsets) in last.offsets.iter().enumerate() {
            let mut records = self.host.log_source()?.records(topic, Partition(index as u32)).await?;
            while let Some(batch) = records.next_batch().await? {
                for record in batch.iter().filter(|record| record.is_damaged() || is_selected(record)) {
                    let file = segments.iter().find(|file| file.offsets[index].contains(record.offset));
                    paths.extend(file.map(|file| file.path.clone()));
                }
                if batch.last().is_some_and(|record| record.offset >= offsets.end) {
                    break;
                }
            }
        }
        segments.retain(|file| paths.contains(&file.path));
        Ok(segments)
    }

    /// Has the metrics-generator forget its labels, and returns the folders in which earlier snapshots remain.
    async fn reset_series(&self) -> Result<BTreeSet<Path>> {
        let store = &*self.site.bucket.store;
        let mut snapshots = sizes(store, CHECKPOINTS).await?;
        if snapshots.is_empty() {
            return Ok(BTreeSet::new());
        }
        snapshots.retain(|path, _| path.filename().is_some_and(|name| name.starts_with("snapshot-")));

        if self.host.is_server_running()? && self.host.ask_to_reset_series().await? {
            self.host.say("restarting the span metrics, whose labels may quote the spans")?;
            let deadline = Instant::now() + DELETION_TIMEOUT;
            while !snapshots.is_empty() && Instant::now() < deadline {
                sleep(LOOK_EVERY).await;
                let files = sizes(store, CHECKPOINTS).await?;
                snapshots.retain(|path, _| files.contains_key(path));
            }
        }
        Ok(snapshots.keys().filter_map(Path::parent).collect())
    }

    /// They are not deleted: an ingester may be about to list one, or a lost ledger may have listed it.
    async fn orphans(&self, traces: &RedactedTraces) -> Result<Vec<Path>> {
        let mut orphans = Vec::new();
        let mut files = unlisted_files(&self.site.bucket).await?;
        while let Some(file) = files.try_next().await? {
            if file.location.extension() == Some("parquet")
                && self.redactor.affects_orphan(&file, traces).await?
            {
                orphans.push(file.location);
            }
        }
        Ok(orphans)
    }
}
