//! `vivace redact`: `check -> store the backlog -> find -> remove -> wait for readers -> delete the old files`, and on
//! a single server `-> purge the log and the span metrics`.
//! Guarantee: every span that was acknowledged before the command is judged, or the outcome says why not.

use vivace_block_builder::REJECTED_PARTITION;
use vivace_log::Record;
use vivace_model::{TenantId, causes};

use super::backlog::Backlog;
use super::host::{HostResult, RedactHost, pairing};
use super::pending::Pending;
use super::remnants::{Purge, Remnant};
use crate::admin_error::{AdminError, Result};
use crate::backup::{LogSource, Unfinished};
use crate::installation::{Conflict, Site};
use crate::quotes::Quote;
use crate::{Redaction, Redactor, Target};

/// Which traces to remove, and where.
#[derive(Debug)]
pub struct RedactRequest<'a> {
    /// The data folder and the bucket.
    pub site: &'a Site,
    /// The redactor of that bucket.
    pub redactor: Redactor,
    /// The traces.
    pub target: Target,
    /// Their tenant; by default all.
    pub tenant: Option<TenantId>,
}

/// What a dry run has found.
#[derive(Debug)]
pub struct RedactPreview {
    /// The traces in blocks.
    pub found: Redaction,
    /// The number of records that were not searched, as they are not in blocks yet.
    pub unstored_records: Result<u64>,
}

/// What a redaction has done.
#[derive(Debug)]
pub struct RedactOutcome<T> {
    /// The traces that were removed.
    pub done: Redaction,
    /// What the wait for readers has returned.
    pub waited: T,
    /// The files of a single server that may still have the traces; or why spans may remain in the log.
    pub remnants: Result<Vec<Remnant>>,
}

impl RedactRequest<'_> {
    /// The dry run.
    ///
    /// # Errors
    /// If the bucket is not the installation's; or as [`Redactor::find`].
    pub async fn preview(&self, host: &impl RedactHost) -> Result<RedactPreview> {
        Box::pin(self.check(host)).await?;
        let unstored_records =
            Box::pin(async { Backlog::measure(host, self.site).await?.flush().await }).await;
        if let Some(problem) = self.missing_ledger(host).await? {
            host.say(&format!("{problem}: is it the right place?"))?;
        }

        let found = self.find(host, unstored_records.is_ok()).await?;
        Ok(RedactPreview { found, unstored_records })
    }

    /// Removes the traces. The old files stay until `wait_for_readers` returns.
    ///
    /// # Errors
    /// If the bucket is not the installation's, or the query needs spans that cannot be stored; or as
    /// [`Redactor::remove`].
    pub async fn run<T>(
        &self,
        host: &impl RedactHost,
        reason: &str,
        wait_for_readers: impl AsyncFnOnce(&Redaction) -> HostResult<T>,
    ) -> Result<RedactOutcome<T>> {
        let needs_full_traces = self.target.needs_full_traces()?;
        Box::pin(self.check(host)).await?;

        let stored = Box::pin(async { Backlog::measure(host, self.site).await?.store().await }).await;
        if let Err(error) = &stored {
            let cause = causes(error);
            if let Some(problem) = self.missing_ledger(host).await? {
                return Err(AdminError::Refused(format!("nothing was removed: {problem}, and {cause}")));
            }
            if needs_full_traces {
                return Err(AdminError::Refused(format!(
                    "nothing was removed, because the query needs all spans of a trace: {cause}"
                )));
            }
        }

        let found = self.find(host, stored.is_ok()).await?;
        let pending = Box::pin(self.note_pending(&found)).await?;
        let done = self.redactor.remove(&found, reason).await?;
        let waited = wait_for_readers(&done).await?;
        self.redactor.delete_replaced(&done).await?;

        // The log goes last: until now, a replay could have been needed to repair a block.
        let remnants = match stored {
            Ok(()) if self.site.is_on_kafka => Ok(Vec::new()),
            Ok(()) => {
                Box::pin(Purge { host, site: self.site, redactor: &self.redactor }.run(&done, pending)).await
            }
            Err(error) => Err(error),
        };
        Ok(RedactOutcome { done, waited, remnants })
    }

    /// Adds what a single server derives from the traces to the pending work, while their spans can still be read.
    async fn note_pending(&self, found: &Redaction) -> Result<Pending> {
        let Site { folder, bucket, is_on_kafka, .. } = self.site;
        if *is_on_kafka {
            return Ok(Pending::default());
        }

        let mut pending = Pending::read(folder).await?;
        let is_again = matches!(self.target, Target::Journal) && !found.targets().is_empty();
        if found.traces() > 0 || found.interrupted > 0 || is_again {
            let quotes = Quote::read_all(&*bucket.store).await?;
            pending.quotes.extend(self.redactor.quoting(found, &quotes).await?);
            pending.has_series = true;
            pending.write(folder).await?;
        }
        Ok(pending)
    }

    /// Finds the traces, also among the rejected records of an embedded log that belongs to the bucket.
    async fn find(&self, host: &impl RedactHost, has_log: bool) -> Result<Redaction> {
        let mut rejected: Vec<Record> = Vec::new();
        if has_log && !self.site.is_on_kafka {
            let mut records = host.log_source()?.records(&host.topics().rejected, REJECTED_PARTITION).await?;
            while let Some(batch) = records.next_batch().await? {
                rejected.extend(batch);
            }
        }
        Ok(self.redactor.find_with_rejected(&self.target, self.tenant.as_ref(), &rejected).await?)
    }

    /// Success would mislead if the traces are somewhere else.
    async fn check(&self, host: &impl RedactHost) -> Result<()> {
        Unfinished::refuse(&*self.site.bucket.store).await?;
        if let Some(conflict @ Conflict::EmptyBucket(_)) = self.site.conflict().await? {
            return Err(conflict.into());
        }
        self.site.refuse_claim_on_other_log().await?;
        if self.site.is_on_kafka
            && let LogSource::Open(log) = host.log_source()?
        {
            pairing(host, self.site, &*log).check().await?;
        }
        Ok(())
    }

    /// Names the bucket if nothing was ever stored there, as after a typo in its URL.
    async fn missing_ledger(&self, host: &impl RedactHost) -> Result<Option<String>> {
        let bucket = &self.site.bucket;
        if !bucket.partitions().await?.is_empty() {
            return Ok(None);
        }
        Ok(Some(format!("{} has no ledger of topic {}", host.store_name()?, bucket.topic)))
    }
}
