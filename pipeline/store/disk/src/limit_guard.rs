//! Says which limit is in force: the configured one of the largest volume seen, or the previous one during a hold.
//! Owns: when a hold begins and ends. Does not own: the files (`record`).
//! Guarantee: a hold begins only at the start of a process, since only a start can change the limit.

use std::sync::Arc;

use object_store::{Error, ObjectStore};

use crate::budget::headroom;
use crate::limit::DiskLimit;
use crate::record::{Confirmation, HOLD_TIME, Hold, Record};
use crate::survey::Survey;
use crate::usage::Volume;

/// The limit of one data folder.
#[derive(Debug)]
pub(crate) struct LimitGuard {
    configured: Option<DiskLimit>,
    folder: Arc<dyn ObjectStore>,
    pub(crate) record: Record,
    /// The record as the folder has it; none before it is read.
    saved: Option<Record>,
    /// The configured limit was compared with the blocks.
    is_reviewed: bool,
    is_confirmation_used: bool,
}

impl LimitGuard {
    pub(crate) fn new(configured: Option<DiskLimit>, folder: Arc<dyn ObjectStore>) -> Self {
        let record = Record::default();
        Self { configured, folder, record, saved: None, is_reviewed: false, is_confirmation_used: false }
    }

    /// Whether a limit is configured.
    pub(crate) const fn has_limit(&self) -> bool {
        self.configured.is_some()
    }

    /// The configured limit in bytes.
    pub(crate) fn configured_bytes(&self, volume: Volume) -> Option<u64> {
        // The start refuses a smaller limit, unless the volume may have shrunk before its size was recorded.
        self.configured.map(|limit| limit.bytes(self.record.largest(volume)).max(DiskLimit::MIN.0))
    }

    /// The limit for this round. `has_all_blocks`: the survey has the ledgers of all partitions. Writes nothing.
    pub(crate) async fn in_force(
        &mut self,
        survey: &Arc<Survey>,
        has_all_blocks: bool,
    ) -> Result<Option<u64>, Error> {
        if self.saved.is_none() {
            self.record = Record::read(&*self.folder).await?;
            self.saved = Some(self.record);
        }
        let volume = survey.measurement.usage.volume;
        self.record.largest_volume_bytes = self.record.largest(volume).size;
        let configured_bytes = self.configured_bytes(volume);

        self.record.hold.take_if(|hold| Some(hold.limit) != self.configured);
        if has_all_blocks && !self.is_reviewed {
            if self.record.hold.is_none() {
                self.record.hold = self.review(survey).await;
            }
            self.is_reviewed = true;
        }

        if let Some(hold) = self.record.hold {
            self.is_confirmation_used = Confirmation::covers(&*self.folder, hold.limit, survey.now).await?;
            if survey.now < hold.until && !self.is_confirmation_used {
                return Ok(Some(hold.interim_bytes));
            }
            self.record.hold = None;
        }

        if self.is_reviewed {
            self.record.limit_bytes = configured_bytes;
        }
        Ok(configured_bytes)
    }

    /// Writes the record, if it has changed.
    pub(crate) async fn save(&mut self) -> Result<(), Error> {
        if self.saved.is_some_and(|saved| saved != self.record) {
            self.record.write(&*self.folder).await?;
            self.saved = Some(self.record);
        }
        // A later return to the same limit may be a mistake.
        if self.is_confirmation_used {
            Confirmation::delete(&*self.folder).await?;
            self.is_confirmation_used = false;
        }
        Ok(())
    }

    /// A hold, if the configured limit deletes most spans although the volume has room for them.
    async fn review(&self, survey: &Arc<Survey>) -> Option<Hold> {
        let limit = self.configured?;
        let usage = survey.measurement.usage;
        let plan = survey.plan(self.configured_bytes(usage.volume)).await;
        let spans = plan.expire.iter().map(|stored| stored.block.rows).sum();

        // After a restore, the files may exceed the previous limit, too. A third of a limit is headroom.
        let with_headroom = usage.total / 2 * 3;
        let largest = self.record.largest(usage.volume);
        let whole_volume = largest.size - largest.reserve();
        let interim_bytes = self
            .record
            .limit_bytes
            .map_or(whole_volume, |previous| previous.max(with_headroom).min(whole_volume));

        let has_room = usage.volume.available > usage.volume.reserve() + headroom(interim_bytes) / 2;
        let hold = Hold { limit, until: survey.now.after(HOLD_TIME), spans, interim_bytes };
        (has_room && spans > plan.live_spans / 2).then_some(hold)
    }
}
