//! The memory of one search job: recent data, groups, and columns that were read.
//! Owns: reserving it, and waiting for it. Does not own: limits of a job (vivace-traceql-results) and of the process
//! (vivace-memory).
//! Shared with the work of the job: it is released when the last running step ends, even if the job was cancelled.

use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use parking_lot::Mutex;
use vivace_compute::FairPermit;
use vivace_memory::{Governor, MemoryExhausted, Part, Permit, Shares};
use vivace_spans::Footprint;

use crate::JobError;
use crate::read_budget::ReadBudget;

/// Groups are in memory twice while the answer is encoded.
const COPIES: usize = 2;
/// The groups of all jobs take at most this much. A query-frontend in the same process has the rest of their part: a
/// job without memory is run again, but a merge without it fails its query.
const ALL_GROUPS_BYTES_MAX: usize = 128 << 20;
/// The smallest reservation for a read.
const READ_BYTES_MIN: usize = 128 << 10;
/// One read reserves at most one N-th of the memory for all reads, however wide its columns are. Merges leave
/// that much.
const READ_ONE_IN: usize = Shares::HEADROOM_ONE_IN;
/// How long a read waits for memory.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct JobMemory {
    governor: Arc<Governor>,
    /// Recent data that the job keeps.
    recent: Mutex<Permit>,
    /// Of the process, and of the [`GroupBudget`].
    groups: Mutex<[Permit; 2]>,
}

/// Limits the groups of all jobs together.
#[derive(Debug)]
pub(crate) struct GroupBudget(Arc<Governor>);

impl GroupBudget {
    /// There is always room for one job whose groups take `job_bytes_max`.
    pub(crate) fn new(job_bytes_max: usize) -> Self {
        let bytes = job_bytes_max.saturating_mul(COPIES).max(ALL_GROUPS_BYTES_MAX);
        let shares = Shares::exact(bytes, &[(Part::Groups, bytes, 0)]);
        Self(Governor::new(shares.with_setting(Part::Groups, "VIVACE_QUERIER_SEARCH_GROUP_BYTES_MAX")))
    }
}

/// The memory of a read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadBytes {
    /// It may be far too high, so no read is refused for it.
    pub(crate) estimated: usize,
    /// That of decoded lists. A read for which the process lacks it is refused.
    pub(crate) certain: usize,
}

impl From<usize> for ReadBytes {
    fn from(estimated: usize) -> Self {
        Self { estimated, certain: 0 }
    }
}

impl Add for ReadBytes {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            estimated: self.estimated.saturating_add(other.estimated),
            certain: self.certain.saturating_add(other.certain),
        }
    }
}

/// The permit to read a scan unit, and the memory of what was read.
#[derive(Debug)]
pub(crate) struct ScanPermit {
    /// None for rows that are in memory.
    _permit: Option<FairPermit>,
    read: Mutex<ReadMemory>,
}

#[derive(Debug)]
struct ReadMemory {
    permit: Permit,
    /// Counts buffers that batches share once.
    footprint: Footprint,
}

/// Waits for memory to read about `bytes`. The permit is resized to the actual size after the read.
pub(crate) async fn reserve_read(governor: &Arc<Governor>, bytes: usize) -> Result<Permit, MemoryExhausted> {
    reserve_small_read(governor, bytes.max(READ_BYTES_MIN)).await
}

/// As [`reserve_read`] without a minimum, for reads that decode no columns.
pub(crate) async fn reserve_small_read(
    governor: &Arc<Governor>,
    bytes: usize,
) -> Result<Permit, MemoryExhausted> {
    governor.reserve_waiting(Part::Decode, capped(governor, bytes), READ_WAIT_MAX).await
}

/// An estimate within the most that one read reserves.
fn capped(governor: &Governor, estimated: usize) -> usize {
    let bytes_max = READ_BYTES_MIN.max(governor.most(Part::Decode) / READ_ONE_IN);
    estimated.min(bytes_max)
}

impl JobMemory {
    pub(crate) fn new(governor: &Arc<Governor>, GroupBudget(of_jobs): &GroupBudget) -> Arc<Self> {
        Arc::new(Self {
            governor: Arc::clone(governor),
            recent: Mutex::new(governor.empty(Part::Tail)),
            groups: Mutex::new([governor, of_jobs].map(|governor| governor.empty(Part::Groups))),
        })
    }

    /// For reads that reserve their own memory.
    pub(crate) fn governor(&self) -> Arc<Governor> {
        Arc::clone(&self.governor)
    }

    /// Holds the memory of recent data that the job keeps, in place of what it kept before.
    pub(crate) fn keep_recent(&self, permit: Permit) {
        *self.recent.lock() = permit;
    }

    /// Waits for the permit to scan a unit, then for memory to read about `bytes` of it.
    pub(crate) async fn scan_permit(
        &self,
        reads: &ReadBudget,
        bytes: impl Into<ReadBytes>,
    ) -> Result<ScanPermit, JobError> {
        let bytes = bytes.into();
        let permit = reads.acquire(bytes.estimated.max(bytes.certain)).await?;

        let bytes = capped(&self.governor, bytes.estimated.max(READ_BYTES_MIN)).max(bytes.certain);
        let memory = self.governor.reserve_waiting(Part::Decode, bytes, READ_WAIT_MAX).await?;
        Ok(ScanPermit::new(Some(permit), memory))
    }

    /// The permit for a unit that is in memory. It never waits, because that would stall the ingester's stream.
    pub(crate) fn without_read(&self) -> ScanPermit {
        ScanPermit::new(None, self.governor.empty(Part::Decode))
    }

    /// Reserves memory for the groups; they never shrink.
    pub(crate) fn reserve_groups(&self, bytes: usize) -> Result<(), JobError> {
        // The process is last, so it never has to refuse a merge for a job that fails anyway.
        for permit in self.groups.lock().iter_mut().rev() {
            let lacking = bytes.saturating_mul(COPIES).saturating_sub(permit.bytes());
            if lacking > 0 {
                permit.grow(lacking)?;
            }
        }
        Ok(())
    }
}

impl ScanPermit {
    fn new(permit: Option<FairPermit>, memory: Permit) -> Self {
        let read = ReadMemory { permit: memory, footprint: Footprint::default() };
        Self { _permit: permit, read: Mutex::new(read) }
    }

    /// Counts a batch that was read; it must not outlive the permit. The rest of the reservation stays for further
    /// reads of the unit.
    pub(crate) fn track(&self, batch: &RecordBatch) {
        let ReadMemory { permit, footprint } = &mut *self.read.lock();
        footprint.add(batch);
        permit.force_resize(footprint.bytes().max(permit.bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_leave_some_memory_of_groups_to_the_merges_of_their_process() {
        let process = Governor::new(Shares::exact(256 << 20, &[(Part::Groups, 256 << 20, 0)]));
        let budget = GroupBudget::new(64 << 20);
        let [first, second] = [(); 2].map(|()| JobMemory::new(&process, &budget));

        first.reserve_groups(40 << 20).unwrap();
        assert!(second.reserve_groups(40 << 20).unwrap_err().lacks_memory());
        let _merged = process.reserve(Part::Groups, 170 << 20).unwrap();

        drop(first);
        second.reserve_groups(40 << 20).unwrap();
    }
}
