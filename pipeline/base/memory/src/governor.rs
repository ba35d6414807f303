//! The memory governor: grants reservations, at once or after a wait.
//! Owns: the lock around the accounting, waiting with a timeout, shrinking caches.
//! Does not own: the rules (`state`), what a permit can do (`permit`).
//!
//! A reservation belongs to the query in whose [`TenantContext`] it is made. So a refusal knows whether other work has
//! the memory, or the query itself needs more than there is.

mod cache;
mod idle;
mod permit;
mod state;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use vivace_model::{NoScratch, ScratchMemory, TenantContext, WorkBudget, causes};

use self::cache::Shrinkers;
pub use self::cache::{CacheAccount, Registration};
use self::idle::IdleConnections;
use self::permit::Owner;
pub use self::permit::Permit;
use self::state::{Fit, Place, State, Waiter};
use crate::shares::LIMIT_SETTING;
use crate::{MemoryExhausted, Part, Share, Shares};

/// When [`Governor::reserve_patiently`] logs that it waits.
const LOG_AFTER: Duration = Duration::from_secs(10);
/// How often a waiting reservation looks whether caches have its memory, and whether it has to give way.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// In each [`LOG_AFTER`], a patient reservation holds back those with a timeout for this long. Short reads end in this
/// time. Longer, it would stall the queries whose memory it waits for.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(1);

/// Accounts for all memory of a process. There is one per process, shared by reference.
#[derive(Debug)]
pub struct Governor {
    shares: Shares,
    state: Mutex<State>,
    shrinkers: Shrinkers,
    connections: IdleConnections,
    waiters: AtomicU64,
    refused: [AtomicU64; Part::COUNT],
}

impl Governor {
    /// Creates a governor with these shares.
    #[must_use]
    pub fn new(shares: Shares) -> Arc<Self> {
        Arc::new(Self {
            shares,
            state: Mutex::new(State::default()),
            shrinkers: Shrinkers::default(),
            connections: IdleConnections::default(),
            waiters: AtomicU64::new(0),
            refused: Default::default(),
        })
    }

    /// Creates a governor that counts but never refuses, for tests and tools.
    #[must_use]
    pub fn unlimited() -> Arc<Self> {
        Self::new(Shares::unlimited())
    }

    /// An empty permit, which can grow.
    #[must_use]
    pub fn empty(self: &Arc<Self>, part: Part) -> Permit {
        Permit::new(Arc::clone(self), part, 0, current_owner())
    }

    /// Reserves memory without waiting. Caches shrink before a reservation is refused. Waiting reservations go first.
    ///
    /// # Errors
    /// [`MemoryExhausted`] says what to do.
    pub fn reserve(self: &Arc<Self>, part: Part, bytes: usize) -> Result<Permit, MemoryExhausted> {
        let owner = current_owner();
        let taken = self.take_or_shrink(part, bytes, Some(Place::Urgent), owner);
        taken.map_err(|fit| self.refuse(part, bytes, fit, owner))?;
        Ok(Permit::new(Arc::clone(self), part, bytes, owner))
    }

    /// Reserves memory, and waits for it up to `wait_max`. Reserve everything that a step needs at once: permits that
    /// are held while waiting are missing elsewhere. Cancel-safe.
    ///
    /// # Errors
    /// [`MemoryExhausted`] after the timeout, or at once if the request exceeds the part's limit.
    pub async fn reserve_waiting(
        self: &Arc<Self>,
        part: Part,
        bytes: usize,
        wait_max: Duration,
    ) -> Result<Permit, MemoryExhausted> {
        let place = if has_priority() { Place::First } else { Place::Urgent };
        self.wait(part, bytes, wait_max, place).await
    }

    async fn wait(
        self: &Arc<Self>,
        part: Part,
        bytes: usize,
        wait_max: Duration,
        place: Place,
    ) -> Result<Permit, MemoryExhausted> {
        let owner = current_owner();
        let Err(fit) = self.take_or_shrink(part, bytes, Some(place), owner) else {
            return Ok(Permit::new(Arc::clone(self), part, bytes, owner));
        };
        if self.is_never(part, bytes) {
            return Err(self.refuse(part, bytes, fit, owner));
        }
        let id = self.waiters.fetch_add(1, Ordering::Relaxed);
        let (granted, mut receiver) = oneshot::channel();
        self.state.lock().wait(Waiter { id, part, bytes, place, owner, granted });
        let entry = QueueEntry { governor: self, id };
        // Memory may have been returned in the meantime.
        self.serve();

        let began = Instant::now();
        let receive = async {
            loop {
                tokio::select! {
                    biased;
                    received = &mut receiver => return received,
                    () = sleep(LOOK_EVERY) => {}
                }

                if place == Place::Patient && began.elapsed() >= GIVE_WAY_AFTER {
                    self.state.lock().give_way(id);
                    self.serve();
                }
                self.shrink_for(part, bytes);
            }
        };
        let received = timeout(wait_max, receive).await;
        drop(entry);
        match received {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(self.refuse(part, bytes, fit, owner)),
        }
    }

    /// Reserves memory, and waits for it as long as needed. It leaves the part's headroom free. A larger request gets
    /// [`Self::most_patiently`], once nothing else uses it. A long wait is logged once: `what` is waiting for memory.
    /// Cancel-safe.
    pub async fn reserve_patiently(self: &Arc<Self>, part: Part, bytes: usize, what: &str) -> Permit {
        let mut logged = false;
        loop {
            let bytes = bytes.min(self.most_patiently(part));
            match self.wait(part, bytes + self.headroom(part), LOG_AFTER, Place::Patient).await {
                Ok(mut permit) => {
                    permit.shrink_to(bytes);
                    return permit;
                }
                Err(short) if !logged => warn!(error = causes(&short), "{what} is waiting for memory"),
                Err(_) => {}
            }
            logged = true;
        }
    }

    /// The budget of a job, whose steps reserve the values that they evaluate here.
    #[must_use]
    pub fn work_budget(self: &Arc<Self>, cpu_max: Duration) -> WorkBudget {
        let governor = Arc::clone(self);
        let scratch = ScratchMemory::new(move |bytes| match governor.reserve(Part::Values, bytes) {
            Ok(permit) => Ok(Box::new(permit)),
            Err(short) if short.never => Err(NoScratch::TooLarge),
            Err(_) => Err(NoScratch::Busy),
        });
        WorkBudget::with_scratch(cpu_max, Some(scratch))
    }

    /// Shrinks caches if a waiting reservation lacks only their memory. Caches return nothing by themselves, and may
    /// have grown since it began to wait.
    fn shrink_for(&self, part: Part, bytes: usize) {
        let fit = self.state.lock().fit(&self.shares, part, bytes);
        if let Fit::Budget(lacking) = fit
            && !self.shrink_caches(lacking)
        {
            self.close_connections_for(part, Err(fit));
        }
    }

    /// Takes the bytes. If necessary, it shrinks caches, and then closes idle connections. Without a place, it
    /// overtakes waiting reservations.
    fn take_or_shrink(
        &self,
        part: Part,
        bytes: usize,
        place: Option<Place>,
        owner: Owner,
    ) -> Result<(), Fit> {
        let mut fit = self.try_take(part, bytes, place, owner);
        if let Err(Fit::Budget(lacking)) = fit
            && part != Part::Caches
            && self.shrink_caches(lacking)
        {
            fit = self.try_take(part, bytes, place, owner);
        }
        if self.close_connections_for(part, fit) {
            fit = match fit {
                Ok(()) => self.undo_if_lent(part, bytes, owner),
                Err(_) => self.try_take(part, bytes, place, owner),
            };
        }
        if fit.is_err() && part != Part::Caches && has_priority() {
            fit = self.take_with_priority(part, bytes, owner);
        }
        fit
    }

    /// Overtakes waiting reservations, and uses the allowance.
    fn take_with_priority(&self, part: Part, bytes: usize, owner: Owner) -> Result<(), Fit> {
        let mut state = self.state.lock();
        match state.fit_with_priority(&self.shares, part, bytes, owner) {
            Fit::Fits => {
                state.take(part, bytes, owner);
                Ok(())
            }
            fit => Err(fit),
        }
    }

    fn try_take(&self, part: Part, bytes: usize, place: Option<Place>, owner: Owner) -> Result<(), Fit> {
        let mut state = self.state.lock();
        // Caches never overtake waiting reservations.
        let place = if part == Part::Caches { Some(Place::Patient) } else { place };
        let must_queue =
            bytes > 0 && place.is_some_and(|place| state.must_queue(&self.shares, part, bytes, place));
        match state.fit(&self.shares, part, bytes) {
            Fit::Fits if must_queue => Err(Fit::Part),
            Fit::Fits => {
                state.take(part, bytes, owner);
                Ok(())
            }
            fit => Err(fit),
        }
    }

    /// Counts bytes that are already in use.
    fn take_measured(&self, part: Part, bytes: usize, owner: Owner) {
        self.state.lock().take(part, bytes, owner);
    }

    /// Counts reserved bytes for another query.
    fn transfer(&self, part: Part, bytes: usize, from: Owner, to: Owner) {
        if from != to && bytes > 0 {
            let mut state = self.state.lock();
            state.release(part, bytes, from);
            state.take(part, bytes, to);
        }
    }

    fn release(self: &Arc<Self>, part: Part, bytes: usize, owner: Owner) {
        if bytes > 0 {
            self.state.lock().release(part, bytes, owner);
            self.serve();
        }
    }

    /// Grants free memory to waiting reservations.
    fn serve(self: &Arc<Self>) {
        let granted = self.state.lock().grant(&self.shares);
        // Outside the lock: if a waiter is gone, its permit is dropped and the memory goes to the next one.
        for waiter in granted {
            drop(waiter.granted.send(Permit::new(Arc::clone(self), waiter.part, waiter.bytes, waiter.owner)));
        }
    }

    fn is_never(&self, part: Part, bytes: usize) -> bool {
        bytes > self.most(part)
    }

    /// The most that a part can have at once, in bytes: its ceiling, or the budget without the guarantees of others
    /// and without the ledger, which does not return its memory.
    #[must_use]
    pub fn most(&self, part: Part) -> usize {
        let guaranteed = Part::ALL.into_iter().filter(|other| *other != part);
        let guaranteed: usize = guaranteed.map(|other| self.shares.of(other).guaranteed).sum();
        let ledger = if part == Part::Ledger { 0 } else { self.used(Part::Ledger) };
        let share = self.shares.of(part);
        share.ceiling.min((self.shares.budget() - guaranteed).saturating_sub(ledger).max(share.guaranteed))
    }

    /// The most that one patient reservation gets.
    #[must_use]
    pub fn most_patiently(&self, part: Part) -> usize {
        self.most(part).saturating_sub(self.headroom(part))
    }

    fn headroom(&self, part: Part) -> usize {
        if self.shares.has_headroom(part) { self.most(part) / Shares::HEADROOM_ONE_IN } else { 0 }
    }

    fn refuse(&self, part: Part, bytes: usize, fit: Fit, owner: Owner) -> MemoryExhausted {
        self.refused[part.index()].fetch_add(1, Ordering::Relaxed);
        let Share { ceiling, setting, .. } = self.shares.of(part);
        let setting = if matches!(fit, Fit::Budget(_)) { LIMIT_SETTING } else { setting };

        // A job that is run again may then find the memory that other jobs of its query have now.
        let is_final =
            owner.is_some() && !TenantContext::entered().is_some_and(|context| context.is_retried());
        let is_too_large = is_final && !self.state.lock().fits_alone(&self.shares, part, bytes, owner);
        MemoryExhausted {
            part,
            bytes,
            limit: ceiling,
            setting,
            never: is_too_large || self.is_never(part, bytes),
        }
    }

    /// The shares of all parts.
    #[must_use]
    pub const fn shares(&self) -> &Shares {
        &self.shares
    }

    /// Bytes that a part uses now.
    #[must_use]
    pub fn used(&self, part: Part) -> usize {
        self.state.lock().used(part)
    }

    /// Peak use of a part in bytes.
    #[must_use]
    pub fn peak(&self, part: Part) -> usize {
        self.state.lock().peak(part)
    }

    /// Bytes that all parts use now.
    #[must_use]
    pub fn total(&self) -> usize {
        self.state.lock().total()
    }

    /// Number of refused reservations of a part.
    #[must_use]
    pub fn refused(&self, part: Part) -> u64 {
        self.refused[part.index()].load(Ordering::Relaxed)
    }
}

fn current_owner() -> Owner {
    TenantContext::entered().map(|context| context.number())
}

fn has_priority() -> bool {
    TenantContext::entered().is_some_and(|context| context.has_priority())
}

/// A position in the queue, left when dropped.
struct QueueEntry<'a> {
    governor: &'a Arc<Governor>,
    id: u64,
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.governor.state.lock().leave(self.id);
        // A later reservation may fit now.
        self.governor.serve();
    }
}
