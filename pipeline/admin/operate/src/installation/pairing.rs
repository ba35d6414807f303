//! Decides whether a bucket and topics on Kafka belong together; `docs/design/installations.md` has the rule.
//! Owns: when the claim counts, and who may write it. Does not own: the proof without a claim (`proof`).
//! Guarantee: only an adoption or a restore pairs a bucket or topics that have been used with others.

mod proof;

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;
use tracing::{info, warn};
use vivace_ledger::{Fingerprint, PartitionState};
use vivace_log::{Log, LogError, NewRecord, TopicsConfig};
use vivace_model::{Offset, OffsetRange, Partition, causes};
use vivace_proto::owners::Owner;

use self::proof::Evidence;
pub use self::proof::has_had_records;
use super::claim::Claim;
use super::new_log::{refuse_bucket_of_kafka, refuse_claimed};
use super::{InstallationId, Site, refuse_running_server};
use crate::admin_error::{AdminError, Result};
use crate::backup::{has_data, is_backup};

/// The only partition of the owners topic.
pub(super) const OWNERS_PARTITION: Partition = Partition(0);
/// Silence on the owners topic that shows that no ingester runs. Those of all versions write there every 30 s.
const OWNERS_SILENCE: Duration = Duration::from_secs(35);

/// The bucket and the topics that the settings name. Without Kafka, the bucket must have no claim, and gets none.
#[derive(Clone, Copy, Debug)]
pub struct Pairing<'a> {
    /// The site of the bucket.
    pub site: &'a Site,
    /// The log, which has all topics.
    pub log: &'a dyn Log,
    /// Their names.
    pub topics: &'a TopicsConfig,
    /// The ingesters' consumer group, if the caller knows it.
    pub group: Option<&'a str>,
}

/// The result of a check that has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Bucket and topics belong together.
    Own,
    /// Both are new. Another installation may still take either.
    Unclaimed,
}

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// Only an ingester is sure to have the right to see its group's commits.
    Ingester,
    Stage,
    /// A command joins no group, and may reach the bucket under another URL, such as another mount.
    Command,
}

impl Pairing<'_> {
    /// Refuses a bucket and topics that do not belong together, for a command. It only reads.
    ///
    /// # Errors
    /// [`AdminError::Refused`]; or bucket or log do not answer.
    pub async fn check(&self) -> Result<Standing> {
        self.check_for(Caller::Command).await
    }

    /// The same for a stage, which must not run on a copy of the bucket either.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn check_stage(&self) -> Result<Standing> {
        self.check_for(Caller::Stage).await
    }

    async fn check_for(&self, caller: Caller) -> Result<Standing> {
        if !self.site.is_on_kafka {
            return refuse_claimed(self.site).await.map(|()| Standing::Own);
        }
        self.compare(&Claim::of(self.site, self.log, self.topics).await?, caller)
            .await
            .map(|(standing, _)| standing)
    }

    /// Checks, and gives the bucket its claim. An ingester does this before it joins its group.
    ///
    /// # Errors
    /// As [`Self::check`]; also if another installation was faster.
    pub async fn claim(&self) -> Result<()> {
        if !self.site.is_on_kafka {
            return Ok(());
        }
        let store = &*self.site.bucket.store;
        let own = Claim::of(self.site, self.log, self.topics).await?;
        let (standing, found) = self.compare(&own, Caller::Ingester).await?;
        // Of topics that have shared a bucket since an earlier version, the first keeps the claim.
        if found.as_ref().is_some_and(|found| *found == own || found.topics != own.topics) {
            return Ok(());
        }

        if standing == Standing::Unclaimed {
            let id = InstallationId::ensure(&self.site.bucket, None).await?;
            let is_first = self.mark_topics(&id).await? == [Offset::ZERO];
            if !is_first && !self.has_first_mark().await? {
                return Err(self.foreign_topics());
            }
        }

        if !own.create(store).await? {
            if Claim::read(store).await?.is_some_and(|now| now != own && Some(now) != found) {
                return Err(self.foreign_bucket());
            }
            // The file is damaged, or the ledger has proven that only Kafka's id has changed.
            own.overwrite(store).await?;
        }
        info!(topic = self.topics.spans, "the bucket has claimed its topics");
        Ok(())
    }

    /// Claims the topics for a bucket that a restore is about to fill with the ledger `saved`. They may be those of the
    /// lost bucket, if they continue that ledger or have one of the backup's `records`, and no ingester runs on them.
    pub(crate) async fn reserve(
        &self,
        saved: &[PartitionState],
        records: &[(Partition, Offset, Fingerprint)],
    ) -> Result<()> {
        let store = &*self.site.bucket.store;
        // The restore refuses the destination of a backup, which must stay as it is.
        if is_backup(store).await? {
            return Ok(());
        }

        let refusal = match self.check_stage().await {
            Ok(Standing::Own) => return Ok(()),
            Ok(Standing::Unclaimed) => return self.record_claim().await,
            Err(refusal @ AdminError::Refused(_)) => refusal,
            Err(error) => return Err(error),
        };
        if has_data(store).await?
            || Claim::read(store).await?.is_some()
            || !self.continues(saved, records).await?
        {
            return Err(refusal);
        }
        self.refuse_running_ingesters().await?;

        warn!(
            topic = self.topics.spans,
            "the restored bucket takes over the topics; if their former bucket still exists, never run on both, and \
             delete ledger/claim.json in the one that you give up"
        );
        self.record_claim().await
    }

    /// Pairs bucket and topics on the operator's word, unless processes run on either.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn adopt(&self) -> Result<()> {
        if !self.site.is_on_kafka {
            return Ok(());
        }
        self.site.refuse_conflict().await?;
        let store = &*self.site.bucket.store;
        if Claim::read(store).await? == Some(Claim::of(self.site, self.log, self.topics).await?) {
            return Ok(());
        }

        // A bucket that was emptied is taken from nobody, and its compactors may run on.
        if has_data(store).await? || InstallationId::read(store).await?.is_some() {
            refuse_running_server(self.site).await?;
        }
        self.refuse_running_ingesters().await?;
        self.record_claim().await
    }

    /// Ends the claim of a bucket that goes on without Kafka, unless its installation still runs there. A stopped
    /// installation answers no roll call, so the operator must have confirmed it.
    pub(crate) async fn release(&self, is_confirmed: bool) -> Result<()> {
        let store = &*self.site.bucket.store;
        if self.site.is_on_kafka || self.site.store_url.is_empty() {
            return Ok(());
        }
        if !is_confirmed {
            refuse_bucket_of_kafka(self.site).await?;
        }
        refuse_running_server(self.site).await?;
        Claim::delete(store).await
    }

    async fn refuse_running_ingesters(&self) -> Result<()> {
        let announced = self.owner_offsets().await?.end;
        if announced > Offset::ZERO {
            info!(seconds = OWNERS_SILENCE.as_secs(), "watching whether ingesters run on the topics");
            sleep(OWNERS_SILENCE).await;
            if self.owner_offsets().await?.end > announced {
                return Err(AdminError::Refused(format!(
                    "ingesters run on the topic {}. If they are this installation's, stop them first. Otherwise, \
                     these are the wrong topics: check VIVACE_KAFKA_BROKERS and VIVACE_TOPICS_PREFIX",
                    self.topics.owners
                )));
            }
        }
        Ok(())
    }

    /// Refuses topics that any installation has used.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn refuse_used_topics(&self) -> Result<()> {
        if self.site.is_on_kafka
            && (self.owner_offsets().await?.end > Offset::ZERO || self.has_notifications().await?)
        {
            return Err(AdminError::Refused(format!(
                "another installation has used the topic {} or {}, and this needs new ones: check VIVACE_KAFKA_BROKERS",
                self.topics.owners, self.topics.ledger
            )));
        }
        Ok(())
    }

    /// Writes the claim without a check, for a command that has made its own.
    ///
    /// # Errors
    /// If bucket or log do not answer.
    pub async fn record_claim(&self) -> Result<()> {
        if !self.site.is_on_kafka {
            return Ok(());
        }
        let bucket = &self.site.bucket;
        Claim::of(self.site, self.log, self.topics).await?.overwrite(&*bucket.store).await?;

        // Operators need no right to write to the owners topic.
        let id = InstallationId::read(&*bucket.store).await?.unwrap_or_else(|| InstallationId::new(bucket));
        if let Err(error) = self.mark_topics(&id).await {
            warn!(
                error = causes(&error),
                "other installations may take the topics as unused until an ingester starts"
            );
        }
        Ok(())
    }

    /// Also returns the claim that the bucket has.
    async fn compare(&self, own: &Claim, caller: Caller) -> Result<(Standing, Option<Claim>)> {
        let store = &*self.site.bucket.store;
        let found = Claim::read(store).await?;
        if found.as_ref() == Some(own) {
            return Ok((Standing::Own, found));
        }

        match Box::pin(self.prove(own, found.as_ref(), caller)).await {
            Ok(standing) => Ok((standing, found)),
            // An ingester of this installation may have begun meanwhile, which the proof has seen only in part.
            Err(error) => match Claim::read(store).await? {
                Some(now) if now == *own => Ok((Standing::Own, Some(now))),
                Some(_) | None => Err(error),
            },
        }
    }

    async fn prove(&self, own: &Claim, found: Option<&Claim>, caller: Caller) -> Result<Standing> {
        if let Some(conflict) = self.site.other_topic().await? {
            return Err(conflict.into());
        }
        if let Some(found) = found {
            self.refuse_other_settings(own, found, caller).await?;
        }

        let is_other_kafka =
            found.is_some_and(|found| found.topics == own.topics && found.owners_id != own.owners_id);
        match self.ledger_evidence(caller).await? {
            Evidence::SameRecord => Ok(Standing::Own),
            Evidence::OffsetsMeet if !is_other_kafka => Ok(Standing::Own),
            Evidence::NothingIngested if !is_other_kafka => self.standing_without_records().await,
            _ => Err(self.foreign_bucket()),
        }
    }

    async fn refuse_other_settings(&self, own: &Claim, found: &Claim, caller: Caller) -> Result<()> {
        if found.store != own.store && caller != Caller::Command {
            return Err(AdminError::Refused(format!(
                "{} is a copy of {}, or another name for it: set VIVACE_STORAGE_URL as the installation's other \
                 processes have it. If the bucket has moved, or this copy is to run on another Kafka, see `vivace topics \
                 adopt`",
                own.store, found.store
            )));
        }

        // Earlier versions let several spans topics share a bucket. Each ledger then proves its own topic.
        let has_own_ledger =
            !found.topics.contains(&self.topics.spans) && !self.site.bucket.partitions().await?.is_empty();
        if found.topics != own.topics && !has_own_ledger {
            return Err(AdminError::Refused(format!(
                "{} belongs to the topics {}, but the settings name {}: correct VIVACE_TOPICS_*, or give this \
                 installation its own VIVACE_STORAGE_URL. To rename topics, see `vivace topics adopt`",
                own.store,
                found.topics.join(", "),
                own.topics.join(", ")
            )));
        }
        Ok(())
    }

    pub(super) async fn owner_offsets(&self) -> Result<OffsetRange> {
        Ok(self.log.watermarks(&self.topics.owners, OWNERS_PARTITION).await?)
    }

    async fn mark_topics(&self, id: &InstallationId) -> std::result::Result<Vec<Offset>, LogError> {
        let mark = NewRecord {
            partition: OWNERS_PARTITION,
            key: Some(mark_key(id)),
            headers: Vec::new(),
            value: "{}".into(),
        };
        self.log.append(&self.topics.owners, vec![mark]).await
    }

    pub(super) fn foreign_bucket(&self) -> AdminError {
        AdminError::Refused(format!(
            "{} belongs to another installation than the topic {} on these brokers: correct VIVACE_STORAGE_URL or \
             VIVACE_KAFKA_BROKERS. Only if the bucket is yours and its Kafka is gone for good, see `vivace topics adopt`",
            self.site.store_name(),
            self.topics.spans
        ))
    }

    pub(super) fn foreign_topics(&self) -> AdminError {
        let TopicsConfig { spans, ledger, owners, .. } = self.topics;
        AdminError::Refused(format!(
            "the topic {spans}, {ledger} or {owners} belongs to an installation with another bucket than {}: correct \
             VIVACE_STORAGE_URL, or give this installation its own names with VIVACE_TOPICS_PREFIX. Only if the topics \
             are yours and their bucket is lost, see `vivace topics adopt`",
            self.site.store_name()
        ))
    }
}

/// Readers of all versions skip this key, because it names a topic that cannot exist.
pub(super) fn mark_key(id: &InstallationId) -> Bytes {
    Owner::key(&format!("installation:{id}"), 0).into()
}
