//! The memory for the trace ids of searches for full traces.
//! Owns: how much of it a job may take, and when the job has to wait. Does not own: what is kept of each trace
//! (`search`).
//! Guarantee: a job that has memory for ids never waits for more, so jobs cannot block each other.
//!
//! Only reading the ids tells how many traces there are. So a job whose ids do not fit releases them, and begins again
//! with the next [`Attempt`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use vivace_compute::{FairPermit, FairSemaphore};
use vivace_memory::{Governor, Part, Permit, Shares};

use crate::JobError;

/// The shared pool, and the allowance of each job that has a turn, are one N-th of the memory for groups.
const ALLOWANCE_ONE_IN: usize = 4;
/// Jobs with an allowance of their own. With the pool, they leave a quarter for the results of queries.
const TURNS: usize = 2;
/// How long a job that has its turn waits for its allowance.
const ALLOWANCE_WAIT_MAX: Duration = Duration::from_secs(10);
/// The peak for each candidate: the lists that choose, sort, rank and assemble it.
const CANDIDATE_BYTES: usize = 160;

/// How a job gets the memory for its ids, in the order in which it tries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// From a pool that all jobs share, without waiting. That is enough for most.
    Shared,
    /// It waits for its turn, and gets an allowance.
    Alone,
    /// It also searches its traces part by part. A part may exceed the allowance, if the process has the memory.
    InParts,
}

impl Attempt {
    pub(crate) const fn next(self) -> Option<Self> {
        match self {
            Self::Shared => Some(Self::Alone),
            Self::Alone => Some(Self::InParts),
            Self::InParts => None,
        }
    }
}

/// The budget of a querier.
#[derive(Debug)]
pub(crate) struct IdBudget {
    governor: Arc<Governor>,
    allowance: usize,
    /// Limits all shared attempts together. They reserve the memory of the process besides.
    pool: Arc<Governor>,
    turns: FairSemaphore,
}

/// The memory of one attempt. Its peak stays reserved until the attempt and its compute steps have ended.
#[derive(Debug)]
pub(crate) struct IdMemory {
    attempt: Attempt,
    allowance: usize,
    account: Mutex<Account>,
    _turn: Option<FairPermit>,
}

#[derive(Debug)]
struct Account {
    leased: usize,
    /// The most candidates that there were at once.
    candidates: usize,
    /// Of the memory of the process.
    permit: Permit,
    /// The same bytes of the shared pool, in a shared attempt.
    of_pool: Permit,
}

/// Memory that the attempt can use for something else once this is dropped.
#[derive(Debug)]
pub(crate) struct IdLease {
    memory: Arc<IdMemory>,
    bytes: usize,
}

impl IdBudget {
    pub(crate) fn new(governor: &Arc<Governor>) -> Self {
        let allowance = governor.most(Part::Groups) / ALLOWANCE_ONE_IN;
        Self {
            governor: Arc::clone(governor),
            allowance,
            pool: Governor::new(Shares::exact(allowance, &[(Part::Groups, allowance, 0)])),
            // The queue needs no limit, because jobs are limited.
            turns: FairSemaphore::new(TURNS, usize::MAX),
        }
    }

    /// Waits until the attempt may begin.
    pub(crate) async fn admit(&self, attempt: Attempt) -> Result<Arc<IdMemory>, JobError> {
        let (turn, permit) = match attempt {
            Attempt::Shared => (None, self.governor.empty(Part::Groups)),
            Attempt::Alone | Attempt::InParts => {
                let turn = self.turns.acquire(1).await.map_err(|_| JobError::Busy)?;
                let bytes = self.allowance.min(self.governor.most(Part::Groups));
                (Some(turn), self.governor.reserve_waiting(Part::Groups, bytes, ALLOWANCE_WAIT_MAX).await?)
            }
        };

        let account = Account { leased: 0, candidates: 0, permit, of_pool: self.pool.empty(Part::Groups) };
        Ok(Arc::new(IdMemory {
            attempt,
            allowance: self.allowance,
            account: Mutex::new(account),
            _turn: turn,
        }))
    }
}

impl IdMemory {
    pub(crate) const fn attempt(&self) -> Attempt {
        self.attempt
    }

    /// The bytes that a job should plan with.
    pub(crate) const fn allowance(&self) -> usize {
        self.allowance
    }

    pub(crate) fn lease(self: &Arc<Self>, bytes: usize) -> Result<IdLease, JobError> {
        let mut account = self.account.lock();
        let leased = account.leased + bytes;
        let candidates = account.candidates;
        self.update(&mut account, leased, candidates)?;
        Ok(IdLease { memory: Arc::clone(self), bytes })
    }

    /// Reserves memory for this many candidates at once.
    pub(crate) fn reserve_candidates(&self, count: usize) -> Result<(), JobError> {
        let mut account = self.account.lock();
        let leased = account.leased;
        let candidates = account.candidates.max(count);
        self.update(&mut account, leased, candidates)
    }

    /// Sets the account to these numbers, if the attempt may have their memory. The reservation never shrinks.
    fn update(&self, account: &mut Account, leased: usize, candidates: usize) -> Result<(), JobError> {
        let bytes = leased + candidates * CANDIDATE_BYTES;
        if bytes > account.permit.bytes() {
            match self.attempt {
                Attempt::Shared => {
                    let grown = account.of_pool.resize(bytes).and_then(|()| account.permit.resize(bytes));
                    grown.map_err(|_| JobError::TooManyIds)?;
                }
                Attempt::Alone => return Err(JobError::TooManyIds),
                Attempt::InParts => account.permit.resize(bytes)?,
            }
        }

        account.leased = leased;
        account.candidates = candidates;
        Ok(())
    }
}

impl Drop for IdLease {
    fn drop(&mut self) {
        self.memory.account.lock().leased -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn jobs_share_a_pool_and_then_take_turns() {
        let governor = Governor::new(Shares::exact(400, &[(Part::Groups, 400, 0)]));
        let budget = IdBudget::new(&governor);
        let admit = |attempt| budget.admit(attempt).now_or_never().map(Result::unwrap);

        let first = admit(Attempt::Shared).unwrap();
        let _ids = first.lease(70).unwrap();
        assert!(matches!(admit(Attempt::Shared).unwrap().lease(40), Err(JobError::TooManyIds)));

        let alone = admit(Attempt::Alone).unwrap();
        drop(alone.lease(100).unwrap());
        assert!(matches!(alone.lease(101), Err(JobError::TooManyIds)));

        let in_parts = admit(Attempt::InParts).unwrap();
        in_parts.reserve_candidates(1).unwrap();
        assert!(matches!(in_parts.lease(100), Err(JobError::Memory(_))));
        assert_eq!(governor.used(Part::Groups), 70 + 100 + CANDIDATE_BYTES);

        assert!(admit(Attempt::Alone).is_none(), "both turns are taken");
        drop(alone);
        assert!(admit(Attempt::Alone).is_some());
    }
}
