//! A hierarchical fair queue (least attained service): decides which work begins next, and how much runs at the same
//! time. Pure: no threads, no time. The next work is that of the tenant that has used least, and of its query that has
//! used least. This shares as deficit round robin does, but a tenant that comes does not wait for the end of a round.
//! Guarantees:
//! - Nothing waits while a slot is free, except for the limit of its tenant.
//! - Before the first work of a tenant, each other tenant begins one at most, however many it has queued.
//! - If all slots are taken, a tenant below its share of them begins nevertheless, and so does a short query. Together
//!   they take as many slots again at most.
//! - Work with priority begins at once while it has fewer than half of the slots, however many others have. Beyond
//!   that it shares as one more tenant does. A full queue sheds it last.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::TenantContext;
use crate::tenant_context::{WeakContext, is_priority};

/// The queued and the running work of all tenants.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    slots: usize,
    /// A query is short until it has used this much.
    short: u64,
    running: usize,
    pushed: u64,
    tenants: BTreeMap<Arc<str>, Tenant<T>>,
}

#[derive(Debug)]
struct Tenant<T> {
    /// The cost of its work. At least that of the active tenant that had used least when this one came: a tenant
    /// saves nothing up.
    used: u64,
    running: usize,
    running_max: usize,
    /// What each of its queries would have used by now if all had shared equally.
    share: u64,
    queries: BTreeMap<u64, Query<T>>,
}

#[derive(Debug)]
struct Query<T> {
    context: WeakContext,
    /// The cost of its work. At least the share when this query came: old ones have their turn, however many come.
    used: u64,
    /// The cost of its work.
    cost: u64,
    running: usize,
    waiting: VecDeque<Waiting<T>>,
}

#[derive(Debug)]
struct Waiting<T> {
    number: u64,
    context: TenantContext,
    work: T,
}

impl<T> FairQueue<T> {
    pub(crate) const fn new(slots: usize, short: u64) -> Self {
        Self { slots, short, running: 0, pushed: 0, tenants: BTreeMap::new() }
    }

    /// Work that runs.
    pub(crate) const fn running(&self) -> usize {
        self.running
    }

    /// Work of a tenant that runs.
    pub(crate) fn running_of(&self, tenant: &str) -> usize {
        self.tenants.get(tenant).map_or(0, |tenant| tenant.running)
    }

    /// Work that waits.
    pub(crate) fn waiting(&self) -> usize {
        self.tenants.values().map(Tenant::waiting).sum()
    }

    /// Adds work and returns its number. The tenant runs up to `running_max` at the same time.
    pub(crate) fn push(&mut self, context: TenantContext, running_max: usize, work: T) -> u64 {
        self.pushed += 1;
        let number = self.pushed;
        let tenant = self.enter(&context);
        tenant.running_max = if context.has_priority() { usize::MAX } else { running_max };
        let query = tenant.queries.entry(context.number()).or_insert_with(|| Query::new(&context));
        query.waiting.push_back(Waiting { number, context, work });
        number
    }

    /// Makes a context known. A tenant or query that comes begins with the least that others have used.
    fn enter(&mut self, context: &TenantContext) -> &mut Tenant<T> {
        // If no tenant is active, past usage gives none an advantage.
        let most = || self.tenants.values().map(|tenant| tenant.used).max();
        let start = self.least_used().or_else(most).unwrap_or(0);
        let tenant = self.tenants.entry(Arc::clone(context.tenant())).or_insert_with(Tenant::new);
        if !tenant.is_active() {
            tenant.used = tenant.used.max(start);
        }
        let query = tenant.queries.entry(context.number()).or_insert_with(|| Query::new(context));
        if !query.is_active() {
            query.used = query.used.max(tenant.share);
        }
        tenant
    }

    /// Begins the next work; none if nothing may begin. [`Self::end`] must follow.
    pub(crate) fn begin(&mut self) -> Option<(TenantContext, T)> {
        let (slots, short, running) = (self.slots, self.short, self.running);
        let active = self.tenants.values().filter(|tenant| tenant.is_active()).count();
        let share = slots.div_ceil(active.max(1));
        let may_begin = |tenant: &Tenant<T>, query: &Query<T>| {
            running < slots
                || (running < slots.saturating_add(slots.div_ceil(2)) && query.cost < short)
                || (running < slots.saturating_mul(2) && tenant.running < share)
        };
        let tenants = self.tenants.iter().filter(|(_, tenant)| tenant.running < tenant.running_max);
        let first = tenants.filter_map(|(name, tenant)| {
            let has_own_slot = is_priority(name) && tenant.running < slots.div_ceil(2);
            let first = tenant.first(|query| has_own_slot || may_begin(tenant, query))?;
            Some((if has_own_slot { 0 } else { tenant.used }, first.number, &first.context))
        });
        // Among tenants with equal usage the oldest waiter goes first, or new ones could starve it.
        let (.., context) = first.min_by_key(|(used, number, _)| (*used, *number))?;
        let context = context.clone();
        let tenant = self.tenants.get_mut(context.tenant())?;
        let query = tenant.queries.get_mut(&context.number())?;
        let Waiting { work, .. } = query.waiting.pop_front()?;
        self.running += 1;
        tenant.running += 1;
        query.running += 1;
        // Breaks the tie, so that other tenants with equal usage are next.
        tenant.used = tenant.used.saturating_add(1);
        query.used = query.used.saturating_add(1);
        Some((context, work))
    }

    /// Changes the number of slots that running work takes. It begins and ends with one.
    pub(crate) fn resize(&mut self, context: &TenantContext, from: usize, to: usize) {
        self.running = self.running - from + to;
        if let Some(tenant) = self.tenants.get_mut(context.tenant()) {
            tenant.running = tenant.running - from + to;
        }
    }

    /// Whether the query has not used much yet.
    pub(crate) fn is_short(&self, context: &TenantContext) -> bool {
        let query =
            self.tenants.get(context.tenant()).and_then(|tenant| tenant.queries.get(&context.number()));
        query.is_none_or(|query| query.cost < self.short)
    }

    /// Ends work that has begun and counts its cost.
    pub(crate) fn end(&mut self, context: &TenantContext, cost: u64) {
        self.charge(context, cost);
        self.running -= 1;
        if let Some(tenant) = self.tenants.get_mut(context.tenant()) {
            tenant.running -= 1;
            if let Some(query) = tenant.queries.get_mut(&context.number()) {
                query.running -= 1;
            }
        }
        self.forget();
    }

    /// Counts the cost of work that ran outside of the queue.
    pub(crate) fn count(&mut self, context: &TenantContext, cost: u64) {
        self.enter(context);
        self.charge(context, cost);
        self.forget();
    }

    fn charge(&mut self, context: &TenantContext, cost: u64) {
        if let Some(tenant) = self.tenants.get_mut(context.tenant()) {
            // Work outside of the queue does not make its query active, but it shares with the others, too.
            let queries = tenant.queries.iter();
            let sharing = queries.filter(|(number, query)| **number == context.number() || query.is_active());
            let sharing = sharing.count().max(1);
            // Beginning costs 1, too.
            let share = cost.saturating_add(1).div_ceil(sharing as u64);
            tenant.share = tenant.share.saturating_add(share);
            tenant.used = tenant.used.saturating_add(cost);
            if let Some(query) = tenant.queries.get_mut(&context.number()) {
                query.used = query.used.saturating_add(cost);
                query.cost = query.cost.saturating_add(cost);
            }
        }
    }

    /// Removes work whose caller is gone; none if it has begun.
    pub(crate) fn remove(&mut self, context: &TenantContext, number: u64) -> Option<T> {
        let query = self.tenants.get_mut(context.tenant())?.queries.get_mut(&context.number())?;
        let place = query.waiting.iter().position(|waiting| waiting.number == number)?;
        let removed = query.waiting.remove(place)?;
        self.forget();
        Some(removed.work)
    }

    /// Removes the newest work of the tenant that has most waiting.
    pub(crate) fn shed(&mut self) -> Option<T> {
        let waiting = self.tenants.iter_mut().filter(|(_, tenant)| tenant.waiting() > 0);
        let (_, tenant) = waiting.max_by_key(|(name, tenant)| (!is_priority(name), tenant.waiting()))?;
        let newest = |query: &&mut Query<T>| query.waiting.back().map(|waiting| waiting.number);
        let shed = tenant.queries.values_mut().max_by_key(newest)?.waiting.pop_back()?;
        Some(shed.work)
    }

    /// Removes everything that waits.
    pub(crate) fn clear(&mut self) -> Vec<T> {
        let queries = self.tenants.values_mut().flat_map(|tenant| tenant.queries.values_mut());
        queries.flat_map(|query| query.waiting.drain(..)).map(|waiting| waiting.work).collect()
    }

    /// The lowest usage of an active tenant.
    fn least_used(&self) -> Option<u64> {
        self.tenants.values().filter(|tenant| tenant.is_active()).map(|tenant| tenant.used).min()
    }

    /// Forgets queries that have ended, and tenants without queries once the others have used as much.
    fn forget(&mut self) {
        for tenant in self.tenants.values_mut() {
            tenant.queries.retain(|_, query| query.is_active() || !query.context.is_gone());
        }
        let least = self.least_used();
        let counts = |tenant: &Tenant<T>| least.is_some_and(|least| tenant.used > least);
        self.tenants.retain(|_, tenant| !tenant.queries.is_empty() || counts(tenant));
    }
}

impl<T> Tenant<T> {
    const fn new() -> Self {
        Self { used: 0, running: 0, running_max: usize::MAX, share: 0, queries: BTreeMap::new() }
    }

    fn waiting(&self) -> usize {
        self.queries.values().map(|query| query.waiting.len()).sum()
    }

    fn is_active(&self) -> bool {
        self.queries.values().any(Query::is_active)
    }

    /// The first work of the query that has used least, of those that may begin.
    fn first(&self, may_begin: impl Fn(&Query<T>) -> bool) -> Option<&Waiting<T>> {
        let queries = self.queries.values().filter(|query| may_begin(query));
        let first = queries.filter_map(|query| Some((query.used, query.waiting.front()?)));
        first.min_by_key(|(used, waiting)| (*used, waiting.number)).map(|(_, waiting)| waiting)
    }
}

impl<T> Query<T> {
    fn new(context: &TenantContext) -> Self {
        Self { context: context.downgrade(), used: 0, cost: 0, running: 0, waiting: VecDeque::new() }
    }

    fn is_active(&self) -> bool {
        self.running > 0 || !self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests;
