//! The number of partitions and the configured shard sizes: now, and for as long as earlier spans may be resent.
//! Does not own: automatic shards (`schedule`), handing it on to the next process (`handover`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivace_model::{Limits, RESEND_WINDOW, TenantId, TenantLimits, UnixNanos};

/// Spans of up to this age keep their sharding: they may be five minutes old when they are first sent. Older ones go
/// by the clock, or an import would stay in one partition.
pub(super) const SPAN_AGE_MAX: Duration = RESEND_WINDOW.saturating_add(Duration::from_mins(5));

/// What an operator has decided about the partitions of traces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(super) partitions: u32,
    /// None: automatic.
    shard_size: Option<u32>,
    /// The tenants that have another size.
    tenants: BTreeMap<TenantId, Option<u32>>,
}

/// The current layout and the earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LayoutHistory {
    pub(super) current: Layout,
    /// Oldest first.
    earlier: Vec<EarlierLayout>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct EarlierLayout {
    layout: Layout,
    until: UnixNanos,
}

/// Follows the layout of this process.
#[derive(Debug, Default)]
pub(crate) struct Layouts(Mutex<Followed>);

#[derive(Debug, Default)]
struct Followed {
    history: Arc<LayoutHistory>,
    /// What the current layout was made of.
    limits: Arc<Limits>,
}

impl Layout {
    fn new(partitions: u32, limits: &Limits) -> Self {
        let size_of = |limits: &TenantLimits| (!limits.automatic_shard).then_some(limits.shard_size);
        let shard_size = size_of(limits.others());

        let sizes = limits.tenants().iter().map(|(tenant, limits)| (tenant.clone(), size_of(limits)));
        Self { partitions, shard_size, tenants: sizes.filter(|(_, size)| *size != shard_size).collect() }
    }

    /// None if it is automatic.
    pub(crate) fn shard_size(&self, tenant: &TenantId) -> Option<u32> {
        self.tenants.get(tenant).copied().unwrap_or(self.shard_size)
    }
}

impl LayoutHistory {
    /// The layout for spans of this time.
    pub(crate) fn at(&self, time: UnixNanos) -> &Layout {
        let earlier =
            self.earlier.iter().find(|earlier| time < earlier.until && earlier.layout.partitions > 0);
        earlier.map_or(&self.current, |earlier| &earlier.layout)
    }

    fn change_to(&mut self, layout: Layout, now: UnixNanos) {
        let previous = std::mem::replace(&mut self.current, layout);
        if previous != self.current && previous.partitions > 0 {
            self.earlier.push(EarlierLayout { layout: previous, until: now });
        }
        self.earlier.retain(|earlier| now.since(earlier.until) <= SPAN_AGE_MAX);
    }
}

impl Layouts {
    /// Goes on with the history of another process. Call it before the first update.
    pub(super) fn inherit(&self, history: LayoutHistory) {
        *self.0.lock() = Followed { history: Arc::new(history), limits: Arc::default() };
    }

    /// Notes what applies now. `read` is called under the lock, or a slow caller could bring back an old layout.
    pub(crate) fn update(
        &self,
        now: UnixNanos,
        read: impl FnOnce() -> (u32, Arc<Limits>),
    ) -> Arc<LayoutHistory> {
        let mut followed = self.0.lock();
        let (partitions, limits) = read();

        if partitions != followed.history.current.partitions || !Arc::ptr_eq(&limits, &followed.limits) {
            Arc::make_mut(&mut followed.history).change_to(Layout::new(partitions, &limits), now);
            followed.limits = limits;
        }
        Arc::clone(&followed.history)
    }
}
