//! Runs the jobs that are due, and merges files. Does not own: which job is next (`schedule`), recounts (`recount`).

use std::time::Duration;

use futures::FutureExt;
use vivace_digest::{DigestError, DigestFolder};
use vivace_ledger::PartitionState;
use vivace_model::UnixNanos;

use super::{FILE_BYTES_PER_SPAN, IsExpiring, Update};
use crate::catalog::{Change, ListedFile, Summary};
use crate::counter::MemoryRollups;
use crate::file::{Input, RollupFile};
use crate::merge::RollupMerge;
use crate::schedule::{Job, Schedule};
use crate::table::FileKind;
use crate::times::Times;
use crate::windows::{WindowSums, Windows};

/// Jobs of one update. It ends sooner after large recounts, so that other tenants do not wait.
const JOBS_MAX: usize = 8;

/// What holds the recounts of a tenant back.
#[derive(Debug, Default)]
pub(super) struct Recounts {
    /// They are left out until the next verification.
    pub(super) failed_windows: Windows,
    /// The spans that recounts of lagging windows may still read. Adds earn them.
    credit: i64,
    next_allowance: UnixNanos,
}

impl Recounts {
    pub(super) const fn earn(&mut self, spans: u64) {
        self.credit = self.credit.saturating_add_unsigned(spans);
    }

    pub(super) const fn spend(&mut self, spans: u64) {
        self.credit = self.credit.saturating_sub_unsigned(spans);
    }

    /// Without an allowance, a tenant that sends nothing more would never get its recounts.
    fn allow(&mut self, spans: u64, now: UnixNanos, interval: Duration) {
        if now >= self.next_allowance {
            self.credit = self.credit.max(spans.cast_signed());
            self.next_allowance = now.after(interval);
        }
    }
}

impl Update<'_> {
    pub(super) async fn run_jobs(&mut self, is_expiring: IsExpiring<'_>) -> Result<(), DigestError> {
        if self.policy.only_deletes {
            let invalid = self.stored.catalog.files.iter().filter(|file| !file.invalid.is_empty());
            let ids = invalid.map(|file| file.id).collect();
            return self.retire(ids).await;
        }

        let recounted_max = self.activity.recounted_spans + self.spans_max() / 2;
        for _ in 0..JOBS_MAX {
            let Some(job) = self.next_job(is_expiring).await? else { return Ok(()) };
            if self.activity.recounted_spans > recounted_max {
                break;
            }

            let output_bytes = match &job {
                Job::Recount(_, windows, _) => {
                    self.stored.catalog.spans_in(windows).total() * FILE_BYTES_PER_SPAN
                }
                Job::Merge(inputs, FileKind::Summary) => bytes_of(inputs) / inputs.len() as u64,
                Job::Merge(inputs, _) => bytes_of(inputs),
            };
            if !self.policy.room.take(output_bytes) {
                return Ok(());
            }

            match job {
                Job::Recount(day, windows, kind) => self.recount(day, &windows, kind).boxed().await?,
                Job::Merge(inputs, kind) => self.merge(inputs, kind).boxed().await?,
            }
        }
        self.progress.has_more = true;
        Ok(())
    }

    pub(super) async fn next_job(&mut self, is_expiring: IsExpiring<'_>) -> Result<Option<Job>, DigestError> {
        let now = self.now();
        self.progress.recounts().allow(self.spans_max(), now, self.policy.settle_after);

        let mut skipped = self.progress.recounts().failed_windows.clone();
        let mut job = self.job_at(now, &skipped);
        if matches!(job, Some(Job::Recount(..))) {
            skipped.add(&self.unstable_windows(is_expiring).await?);
            job = self.job_at(now, &skipped);
        }

        if job.is_none() {
            let soon = now.after(self.policy.quiet_after.saturating_mul(2));
            self.progress.is_waiting |= self.job_at(soon, &skipped).is_some();
        }
        Ok(job)
    }

    fn job_at(&self, time: UnixNanos, skipped: &Windows) -> Option<Job> {
        let schedule = Schedule {
            catalog: &self.stored.catalog,
            owned: self.owned,
            skipped,
            quiet_after: (self.progress.recounts().credit > 0).then_some(self.policy.quiet_after),
            settle_after: self.policy.settle_after,
            fine_for: self.policy.fine_for,
            spans_max: self.spans_max(),
        };
        schedule.next(time)
    }

    /// The windows whose sources are about to change, so that a recount would be in vain.
    async fn unstable_windows(&mut self, is_expiring: IsExpiring<'_>) -> Result<Windows, DigestError> {
        let catalog = self.catalog();
        let mut unstable = Vec::new();

        for (partition, sources) in &catalog.partitions {
            let state = self.ledgers.at_least(*partition, sources.sequence).await?;
            let comparison = sources.compare(self.tenant, &state);
            let expiring = comparison.kept.iter().filter(|(_, block)| is_expiring(block));
            unstable.extend(expiring.map(|(source, _)| source.spans.windows()));
            unstable.push(comparison.stale());
        }
        Ok(unstable.into_iter().collect())
    }

    /// The indexes in which the traces of a partition are looked up.
    pub(super) async fn digests_of(
        &self,
        state: &PartitionState,
    ) -> Result<(DigestFolder, vivace_digest::DigestCatalog), DigestError> {
        let folder =
            DigestFolder::new(&self.dependencies.store, state.topic(), state.partition(), self.tenant);
        let catalog = match folder.catalog().await {
            // Its compactor reports that. Bloom filters find the same traces.
            Err(DigestError::Damaged { .. }) => vivace_digest::DigestCatalog::default(),
            read => read?,
        };
        Ok((folder, catalog))
    }

    pub(super) async fn write_day(
        &self,
        counts: &MemoryRollups,
        attributes: &[String],
        day: u32,
        kind: FileKind,
        tokens: &WindowSums,
    ) -> Result<ListedFile, DigestError> {
        let id = self.new_id();
        let windows = Windows::of_day(day);
        let merge = RollupMerge::new(
            counts.inputs(&windows.ranges().collect()),
            kind,
            attributes,
            self.memory_bytes(),
        );

        let meta = merge.write(&self.dependencies.store, &self.folder.path(id)).boxed().await?;
        Ok(ListedFile::new(id, meta, day, kind, tokens.within(&windows)))
    }

    /// Merges files into one that replaces them, or into the summary of their day.
    async fn merge(&mut self, inputs: Vec<ListedFile>, kind: FileKind) -> Result<(), DigestError> {
        let memory = self.reserve(bytes_of(&inputs)).await;
        let files = inputs.iter().map(|file| self.input(file)).collect();
        let merge = RollupMerge::new(files, kind, &self.stored.catalog.attributes, self.memory_bytes());

        let id = self.new_id();
        let written = merge.write(&self.dependencies.store, &self.folder.path(id)).boxed().await;
        drop(memory);

        let change = match written {
            Ok(meta) if kind == FileKind::Summary => {
                let summary = Summary { id, meta, inputs: inputs.iter().map(|file| file.id).collect() };
                Change::Summarize { day: inputs[0].day, summary }
            }
            Ok(meta) => Change::Merge { inputs, id, meta, kind },
            Err(error) => {
                let (DigestError::Missing { path } | DigestError::Damaged { path, .. }) = &error else {
                    return Err(error);
                };
                let Some(broken) = inputs.iter().find(|file| self.folder.path(file.id) == *path) else {
                    return Err(error);
                };
                self.report(error);
                Change::Retire(vec![broken.id])
            }
        };
        self.commit(change).await
    }

    pub(super) fn input(&self, file: &ListedFile) -> Input {
        let path = self.folder.path(file.id);
        Input {
            file: RollupFile::stored(
                &self.dependencies.reader,
                path,
                file.meta.bytes,
                file.meta.footer_bytes,
            ),
            times: Times::all().difference(&file.invalid.ranges().collect()),
        }
    }
}

fn bytes_of(files: &[ListedFile]) -> u64 {
    files.iter().map(|file| file.meta.bytes).sum()
}
