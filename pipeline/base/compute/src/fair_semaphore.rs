//! A semaphore that tenants share fairly, for jobs, queries and reads.
//! Owns: waiting for a permit, and the limit of waiters. Does not own: who is next (`fair_queue`).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{Instrument, Span, info_span};

use crate::TenantContext;
use crate::fair_queue::FairQueue;

/// The cost of a permit says nothing about how short a query is.
const NONE_IS_SHORT: u64 = 0;

/// A limited number of permits. Clones share them. While all are taken, other tenants get as many again at most.
#[derive(Clone, Debug)]
pub struct FairSemaphore {
    queue: Arc<Mutex<FairQueue<Waiter>>>,
    waiting_max: usize,
}

#[derive(Debug)]
struct Waiter {
    permits: usize,
    granted: oneshot::Sender<FairPermit>,
}

/// The queue of waiters is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many wait already")]
pub struct QueueFull;

/// A permit of the context that asked for it. It is released when it is dropped.
#[derive(Debug)]
pub struct FairPermit {
    semaphore: FairSemaphore,
    context: TenantContext,
    permits: usize,
    cost: u64,
}

/// A place in the queue, left when it is dropped.
struct QueueEntry<'a> {
    semaphore: &'a FairSemaphore,
    context: TenantContext,
    number: u64,
}

impl FairSemaphore {
    /// Creates a semaphore for whose `permits` at most `waiting_max` callers may wait. If more wait, the tenant with
    /// most of them loses its newest.
    #[must_use]
    pub fn new(permits: usize, waiting_max: usize) -> Self {
        Self { queue: Arc::new(Mutex::new(FairQueue::new(permits, NONE_IS_SHORT))), waiting_max }
    }

    /// Waits for a permit of the current [`TenantContext`]. `cost` is what its tenant uses with it, in any unit.
    /// Cancel-safe.
    ///
    /// # Errors
    /// [`QueueFull`] at once, or later when other tenants need the place.
    pub async fn acquire(&self, cost: u64) -> Result<FairPermit, QueueFull> {
        self.acquire_within(usize::MAX, cost).await
    }

    /// As [`Self::acquire`], while the tenant has fewer than `tenant_max` permits.
    ///
    /// # Errors
    /// As [`Self::acquire`].
    pub async fn acquire_within(&self, tenant_max: usize, cost: u64) -> Result<FairPermit, QueueFull> {
        self.wait(1, tenant_max, cost).await
    }

    /// As [`Self::acquire`], for several permits. It takes them as soon as one is free, so that it cannot starve.
    ///
    /// # Errors
    /// As [`Self::acquire`].
    pub async fn acquire_many(&self, permits: usize, cost: u64) -> Result<FairPermit, QueueFull> {
        self.wait(permits.max(1), usize::MAX, cost).await
    }

    async fn wait(&self, permits: usize, tenant_max: usize, cost: u64) -> Result<FairPermit, QueueFull> {
        let context = TenantContext::current();
        let (granted, permit) = oneshot::channel();
        let number = self.queue.lock().push(context.clone(), tenant_max, Waiter { permits, granted });
        let _entry = QueueEntry { semaphore: self, context, number };
        self.serve();
        self.shed();
        let waits = if permit.is_empty() { info_span!("wait for turn") } else { Span::none() };
        let mut permit = permit.instrument(waits).await.map_err(|_| QueueFull)?;
        permit.cost = cost;
        Ok(permit)
    }

    /// Permits of the current context's tenant.
    #[must_use]
    pub fn acquired_by_tenant(&self) -> usize {
        self.queue.lock().running_of(TenantContext::current().tenant())
    }

    /// The number of waiters.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queue.lock().waiting()
    }

    /// Gives out all permits that are free.
    fn serve(&self) {
        loop {
            let mut queue = self.queue.lock();
            let Some((context, Waiter { permits, granted })) = queue.begin() else { return };
            queue.resize(&context, 1, permits);
            drop(queue);
            // If the caller is gone, the permit ends here.
            drop(granted.send(FairPermit { semaphore: self.clone(), context, permits, cost: 0 }));
        }
    }

    /// Refuses the waiters beyond the limit.
    fn shed(&self) {
        let mut queue = self.queue.lock();
        while queue.waiting() > self.waiting_max {
            drop(queue.shed());
        }
    }
}

impl FairPermit {
    /// Replaces the estimated cost by the actual one.
    pub fn set_cost(&mut self, cost: u64) {
        self.cost = cost;
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let mut queue = self.semaphore.queue.lock();
        queue.resize(&self.context, self.permits, 1);
        queue.end(&self.context, self.cost);
        drop(queue);
        self.semaphore.serve();
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        drop(self.semaphore.queue.lock().remove(&self.context, self.number));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;

    /// A permit of a new query of the tenant.
    async fn acquire(semaphore: &FairSemaphore, tenant: &str) -> Result<FairPermit, QueueFull> {
        TenantContext::new(tenant).run(semaphore.acquire(1)).await
    }

    #[tokio::test]
    async fn a_turn_goes_on_when_it_ends_and_when_its_caller_is_gone() {
        let semaphore = FairSemaphore::new(1, 10);
        let first = acquire(&semaphore, "a").await.unwrap();
        let mut next = pin!(acquire(&semaphore, "a"));
        assert!(poll!(&mut next).is_pending());
        {
            let mut gone = pin!(acquire(&semaphore, "a"));
            assert!(poll!(&mut gone).is_pending());
            assert_eq!(semaphore.waiting(), 2);
        }
        assert_eq!(semaphore.waiting(), 1, "who is gone waits no more");
        drop(first);
        let next = next.now_or_never().unwrap().unwrap();
        let mut last = Box::pin(acquire(&semaphore, "a"));
        assert!(poll!(&mut last).is_pending());
        drop(next);
        // It was granted, but nobody took it.
        drop(last);
        drop(acquire(&semaphore, "a").now_or_never().unwrap().unwrap());
    }

    #[tokio::test]
    async fn another_tenant_neither_waits_nor_is_refused() {
        let semaphore = FairSemaphore::new(2, 3);
        let running = [acquire(&semaphore, "a").await.unwrap(), acquire(&semaphore, "a").await.unwrap()];
        let mut waiting: Vec<_> = (0..3).map(|_| Box::pin(acquire(&semaphore, "a"))).collect();
        for waits in &mut waiting {
            assert!(poll!(waits).is_pending());
        }
        assert_eq!(acquire(&semaphore, "a").await.unwrap_err(), QueueFull);
        let other = acquire(&semaphore, "b").await.unwrap();
        let mut second = pin!(acquire(&semaphore, "b"));
        assert!(poll!(&mut second).is_pending(), "it has its share");
        let newest = waiting.pop().unwrap().now_or_never().unwrap();
        assert_eq!(newest.unwrap_err(), QueueFull, "it made room");
        drop(other);
        second.now_or_never().unwrap().unwrap();
        drop(running);
    }

    #[tokio::test]
    async fn work_with_priority_has_its_own_permits_and_is_refused_last() {
        let semaphore = FairSemaphore::new(2, 1);
        let mut running = Vec::new();
        for tenant in ["a", "b", "c", "d"] {
            running.push(acquire(&semaphore, tenant).await.unwrap());
        }
        let mut waiting = pin!(acquire(&semaphore, "e"));
        assert!(poll!(&mut waiting).is_pending());

        let with_priority = || TenantContext::with_priority().run(semaphore.acquire_within(0, 1));
        let first = with_priority().now_or_never().unwrap().unwrap();
        let mut second = pin!(with_priority());
        assert!(poll!(&mut second).is_pending(), "its permits are limited, too");
        assert_eq!(waiting.now_or_never().unwrap().unwrap_err(), QueueFull);

        drop(first);
        second.now_or_never().unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_tenant_has_no_more_turns_than_its_limit() {
        let semaphore = FairSemaphore::new(10, 10);
        let context = TenantContext::new("a");
        let first = context.clone().run(semaphore.acquire_within(1, 1)).await.unwrap();
        let mut second = pin!(context.clone().run(semaphore.acquire_within(1, 1)));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(context.enter(|| semaphore.acquired_by_tenant()), 1);
        drop(first);
        second.now_or_never().unwrap().unwrap();
    }
}
