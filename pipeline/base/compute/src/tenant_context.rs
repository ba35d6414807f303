//! The context that names the tenant and the query of a step, for fair queuing.
//! Owns: carrying the name to the steps of a query, however deep. Does not own: the order of the steps (`fair_queue`).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

tokio::task_local! {
    /// The context of the future that is being polled.
    static CURRENT: TenantContext;
}

/// Numbers the contexts of the process.
static CONTEXTS: AtomicU64 = AtomicU64::new(0);

/// All work with priority queues under this name, which no tenant can have.
const PRIORITY_TENANT: &str = "with priority";

/// A query or job of a tenant. Cheap to clone; clones are the same context.
#[derive(Clone, Debug)]
pub struct TenantContext {
    name: Arc<Name>,
    is_retried: bool,
}

#[derive(Debug)]
struct Name {
    tenant: Arc<str>,
    number: u64,
}

/// A weak reference, which shows whether a context still exists.
#[derive(Debug)]
pub(crate) struct WeakContext(Weak<Name>);

impl TenantContext {
    /// A new query or job of a tenant.
    #[must_use]
    pub fn new(tenant: &str) -> Self {
        let name = Name { tenant: tenant.into(), number: CONTEXTS.fetch_add(1, Ordering::Relaxed) };
        Self { name: Arc::new(name), is_retried: false }
    }

    /// New work that must go on however many queries people send, as the watcher's must. It has slots of its own in
    /// each queue, and counts for no tenant.
    #[must_use]
    pub fn with_priority() -> Self {
        Self::new(PRIORITY_TENANT)
    }

    /// Whether it was made by [`Self::with_priority`].
    #[must_use]
    pub fn has_priority(&self) -> bool {
        is_priority(self.tenant())
    }

    /// The same context, for a job that is run again if it finds no memory. By then, the other jobs of its query may
    /// have returned theirs.
    #[must_use]
    pub fn retried(self) -> Self {
        Self { is_retried: true, ..self }
    }

    /// Whether it was marked by [`Self::retried`].
    #[must_use]
    pub const fn is_retried(&self) -> bool {
        self.is_retried
    }

    /// The current context if it is one of this tenant or has priority, otherwise a new one: as far as the steps of a
    /// query run in one process, they are one context.
    #[must_use]
    pub fn of(tenant: &str) -> Self {
        let current =
            Self::entered().filter(|context| context.has_priority() || **context.tenant() == *tenant);
        current.unwrap_or_else(|| Self::new(tenant))
    }

    /// The context whose future is being polled. Outside of any it is a new one, of a tenant without a name.
    #[must_use]
    pub fn current() -> Self {
        Self::entered().unwrap_or_else(|| Self::new(""))
    }

    /// The context whose future is being polled, if there is one.
    #[must_use]
    pub fn entered() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Runs a future as part of this context: its CPU-heavy steps and permits count for the tenant.
    pub async fn run<F: Future>(self, work: F) -> F::Output {
        CURRENT.scope(self, work).await
    }

    /// Runs a function as part of this context, such as one that polls a stream.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), work)
    }

    pub(crate) fn tenant(&self) -> &Arc<str> {
        &self.name.tenant
    }

    /// No other context of the process has this number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.name.number
    }

    pub(crate) fn downgrade(&self) -> WeakContext {
        WeakContext(Arc::downgrade(&self.name))
    }
}

/// Whether work with priority queues under this name.
pub(crate) fn is_priority(tenant: &str) -> bool {
    tenant == PRIORITY_TENANT
}

impl WeakContext {
    pub(crate) fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn steps_know_their_context() {
        assert!(TenantContext::entered().is_none());
        let (outer, inner) = (TenantContext::new("a"), TenantContext::new("b"));
        let number = inner.number();
        let seen = outer.clone().run(async {
            let within = inner.run(async { TenantContext::current() }).await;
            (within.number(), TenantContext::current().number())
        });
        assert_eq!(seen.await, (number, outer.number()));
        assert_eq!(outer.enter(|| TenantContext::current().tenant().to_string()), "a");
        assert_eq!(outer.enter(|| TenantContext::of("a").number()), outer.number());
        assert_ne!(outer.enter(|| TenantContext::of("b").number()), outer.number());
        assert_ne!(
            TenantContext::current().number(),
            TenantContext::current().number(),
            "each is a context of its own"
        );
    }
}
