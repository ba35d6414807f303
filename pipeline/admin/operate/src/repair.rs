//! `vivace replay` in all its modes, from the first check to the last deletion.
//! Owns: the order of their steps. The binary and the simulation both run it.
//! Does not own: the steps themselves; settings and the terminal.
//! Guarantee: no work begins, not even a dry run, before bucket, data folder and topics are known to belong together.

use object_store::path::Path;
use tracing::{info, warn};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, UnixNanos};

use crate::admin_error::{AdminError, Result};
use crate::backup::has_ledger;
use crate::installation::{FolderRecord, InstallationId, Pairing, Site, Standing, refuse_conflict};
use crate::{
    Bucket, DiscardOptions, Discarded, Readmitted, ReplayPlan, ReplayRequest, Replayed, Replayer, Salvaged,
    discard,
};

/// A repair whose checks have passed.
#[derive(Debug)]
pub struct Repair<'a> {
    site: &'a Site,
    replayer: &'a Replayer,
    task: Task,
    partitions: Vec<Partition>,
    dry_run: bool,
}

/// What to do with each partition.
#[derive(Clone, Debug)]
pub enum Task {
    /// Rebuild blocks from the topic.
    Replay(ReplayTask),
    /// Continue with a recreated topic. This has no dry run.
    NewTopic {
        /// The reason to note in the ledger.
        reason: String,
        /// Do it although nothing proves that it is another topic.
        force: bool,
    },
    /// Go on without the oldest files of `ledger/`.
    Salvage {
        /// The id that the bucket had, if only the operator knows it.
        installation: Option<InstallationId>,
    },
}

/// A [`ReplayRequest`] for any partition.
#[derive(Clone, Debug, Default)]
pub struct ReplayTask {
    /// The first record; by default the first of the topic.
    pub from: Option<Position>,
    /// The end, exclusive; by default the end of the chain.
    pub to: Option<Position>,
    /// See [`ReplayRequest::keep_missing`].
    pub keep_missing: bool,
    /// See [`ReplayRequest::abandon`].
    pub abandon: Vec<BlockId>,
    /// See [`ReplayRequest::with_redacted`].
    pub with_redacted: bool,
    /// The reason to note in the ledger.
    pub reason: String,
}

/// A position in a partition of the topic.
#[derive(Clone, Copy, Debug)]
pub enum Position {
    /// This offset.
    Offset(Offset),
    /// The first record with this timestamp or a later one.
    Time(UnixNanos),
}

/// What was done with a partition.
#[derive(Debug)]
pub enum RepairOutcome {
    /// The dry run of a replay has passed.
    Planned(ReplayPlan),
    /// Blocks were replaced.
    Replayed(Replayed),
    /// The chain continues with the recreated topic.
    NewTopic {
        /// The number of the entry.
        sequence: u64,
        /// The first offset to ingest.
        end: Offset,
    },
    /// Nothing was ingested, so the chain fits any topic.
    NothingIngested,
    /// The ledger can be read, or could be after a real run.
    Salvaged {
        /// What is left of the chain; `None` if it needed no salvage.
        chain: Option<Salvaged>,
        /// The file with the id of the installation, if it was written again.
        restored: Option<Path>,
    },
}

impl<'a> Repair<'a> {
    /// Makes the checks for `only` this partition, or for all. A new topic on the embedded log also ends
    /// the claim that the bucket had on Kafka.
    ///
    /// # Errors
    /// [`AdminError::Refused`]; or bucket or log do not answer.
    pub async fn prepare(
        pairing: &Pairing<'a>,
        replayer: &'a Replayer,
        task: Task,
        only: Option<Partition>,
        dry_run: bool,
    ) -> Result<Self> {
        if let Task::NewTopic { force, .. } = &task
            && !dry_run
            && is_used(&pairing.site.bucket).await?
        {
            Box::pin(refuse_conflict(pairing.site)).await?;
            Box::pin(pairing.release(*force && only.is_none())).await?;
        }
        require_installation(pairing).await?;
        if let Task::Salvage { installation: Some(named) } = &task
            && let Some(id) = InstallationId::original(&pairing.site.bucket).await?
            && id != *named
        {
            return Err(AdminError::Refused(format!(
                "this installation has not lost its id {id}, so {named} is another one. Give each its own backup"
            )));
        }

        let partitions = match only {
            Some(partition) => vec![partition],
            None => replayer.partitions().await?,
        };
        Ok(Self { site: pairing.site, replayer, task, partitions, dry_run })
    }

    /// The partitions to work on.
    #[must_use]
    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// Repairs one of them.
    ///
    /// # Errors
    /// See [`crate::ReplayError`]. The other partitions can still be repaired.
    pub async fn run(&self, partition: Partition) -> Result<RepairOutcome> {
        match &self.task {
            Task::Replay(task) => Box::pin(self.replay(partition, task)).await,
            Task::NewTopic { .. } if self.dry_run => {
                Err(AdminError::Refused("--new-topic has no dry run".into()))
            }
            Task::NewTopic { reason, force } => {
                if self.site.bucket.chain(partition).load().await?.sequence() == 0 {
                    return Ok(RepairOutcome::NothingIngested);
                }
                let (sequence, end) = Box::pin(self.replayer.new_topic(partition, reason, *force)).await?;
                info!(%partition, sequence, %end, "continuing with the recreated topic");
                Ok(RepairOutcome::NewTopic { sequence, end })
            }
            Task::Salvage { installation } => Box::pin(self.salvage(partition, installation.as_ref())).await,
        }
    }

    async fn replay(&self, partition: Partition, task: &ReplayTask) -> Result<RepairOutcome> {
        let ReplayTask { from, to, keep_missing, abandon, with_redacted, reason } = task.clone();
        let from = self.offset(partition, from).await?.unwrap_or(Offset::ZERO);
        let to = self.offset(partition, to).await?.unwrap_or(Offset(u64::MAX));
        if from >= to {
            return Err(AdminError::Refused(format!("offsets {from} to {to} are an empty range")));
        }

        let offsets = OffsetRange::new(from, to);
        let request = ReplayRequest { partition, offsets, keep_missing, abandon, with_redacted, reason };
        if self.dry_run {
            return Ok(RepairOutcome::Planned(self.replayer.plan(&request).await?));
        }
        Ok(RepairOutcome::Replayed(self.replayer.replay(&request).await?))
    }

    async fn offset(&self, partition: Partition, position: Option<Position>) -> Result<Option<Offset>> {
        Ok(match position {
            Some(Position::Offset(offset)) => Some(offset),
            Some(Position::Time(time)) => Some(self.replayer.offset_at(partition, time).await?),
            None => None,
        })
    }

    /// The id is the oldest file of a bucket, so a lifecycle rule deletes it first.
    async fn salvage(
        &self,
        partition: Partition,
        installation: Option<&InstallationId>,
    ) -> Result<RepairOutcome> {
        let chain = self.replayer.salvage(partition, self.dry_run).await?;
        let restored = if self.dry_run { None } else { restore_id(self.site, installation).await? };
        Ok(RepairOutcome::Salvaged { chain, restored })
    }
}

/// Gives the bucket the id that the operator names, or a lost one that the data folder remembers. It invents none:
/// the next backup brings the old one back if the ledger proves whose backup it is.
async fn restore_id(site: &Site, named: Option<&InstallationId>) -> Result<Option<Path>> {
    let store = &*site.bucket.store;
    let found = InstallationId::read(store).await?;
    let record = site.folder.record().await?.filter(|record| record.store == site.store_url);
    let remembered = record.as_ref().map(|record| &record.id);
    let Some(id) = named.or(found.as_ref()).or(remembered).cloned() else { return Ok(None) };
    if found.as_ref() == Some(&id) {
        return Ok(None);
    }

    if let Some(replaced) = found {
        warn!(%replaced, %id, "the id of the installation is replaced");
    }
    id.write(store).await?;
    if let Some(record) = record.filter(|record| record.id != id) {
        site.folder.remember(&FolderRecord { id, ..record }).await?;
    }
    Ok(Some(InstallationId::path()))
}

/// Ingests the rejected records of `only` this partition again, or those of all.
///
/// # Errors
/// As [`Repair::prepare`] and [`Replayer::readmit`].
pub async fn readmit(
    pairing: &Pairing<'_>,
    replayer: &Replayer,
    only: Option<Partition>,
    dry_run: bool,
) -> Result<Readmitted> {
    require_installation(pairing).await?;
    Ok(replayer.readmit(only, dry_run).await?)
}

/// Refuses the bucket of another installation, and a place that has none, such as a mistyped prefix.
async fn require_installation(pairing: &Pairing<'_>) -> Result<()> {
    let site = pairing.site;
    Box::pin(refuse_conflict(site)).await?;
    let is_claimed = Box::pin(pairing.check()).await? == Standing::Own && site.is_on_kafka;

    if is_claimed || is_used(&site.bucket).await? {
        return Ok(());
    }
    Err(AdminError::Refused(format!(
        "Vivace has never run on {}, so there is nothing to repair: check VIVACE_STORAGE_URL. A new bucket needs no \
         replay, because ingesters store all that the topic has",
        site.store_name()
    )))
}

async fn is_used(bucket: &Bucket) -> Result<bool> {
    Ok(has_ledger(&*bucket.store).await? || InstallationId::read(&*bucket.store).await?.is_some())
}

/// A deletion of the blocks that replays have replaced, whose checks of the bucket have passed.
#[derive(Debug)]
pub struct Discard<'a> {
    bucket: &'a Bucket,
    partitions: Vec<Partition>,
    options: DiscardOptions,
}

impl<'a> Discard<'a> {
    /// As [`Repair::prepare`]. The embedded log needs no `pairing`, so its server may go on running.
    ///
    /// # Errors
    /// As [`Repair::prepare`].
    pub async fn prepare(
        site: &'a Site,
        pairing: Option<&Pairing<'_>>,
        only: Option<Partition>,
        options: DiscardOptions,
    ) -> Result<Self> {
        Box::pin(refuse_conflict(site)).await?;
        site.refuse_claim_on_other_log().await?;
        if let Some(pairing) = pairing {
            Box::pin(pairing.check()).await?;
        }

        let partitions = match only {
            Some(partition) => vec![partition],
            None => site.bucket.partitions().await?,
        };
        Ok(Self { bucket: &site.bucket, partitions, options })
    }

    /// The partitions to work on.
    #[must_use]
    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// Discards the old blocks of one of them.
    ///
    /// # Errors
    /// As [`discard()`].
    pub async fn run(&self, partition: Partition) -> Result<Discarded> {
        Ok(Box::pin(discard(self.bucket, partition, self.options)).await?)
    }
}
