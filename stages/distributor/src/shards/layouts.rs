//! The number of partitions and the configured shard sizes: now, and for as long as earlier spans may be resent.
//! Does not own: automatic shards (`schedule`), agreeing with other processes (`handover`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivace_model::{Limits, TenantId, TenantLimits, UnixNanos};

use super::timeline::Timeline;

/// What an operator has decided about the partitions of traces, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LayoutHistory {
    partitions: Timeline<u32>,
    shard_sizes: Timeline<ShardSizes>,
}

/// A size is none if it is automatic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ShardSizes {
    others: Option<u32>,
    tenants: BTreeMap<TenantId, Option<u32>>,
}

/// Follows the layout of this process.
#[derive(Debug, Default)]
pub(crate) struct Layouts(Mutex<Option<Followed>>);

#[derive(Debug)]
struct Followed {
    history: Arc<LayoutHistory>,
    /// What the latest shard sizes were made of.
    limits: Arc<Limits>,
}

impl ShardSizes {
    fn of(limits: &Limits) -> Self {
        let size_of = |limits: &TenantLimits| (!limits.automatic_shard).then_some(limits.shard_size);
        let others = size_of(limits.others());

        let sizes = limits.tenants().iter().map(|(tenant, limits)| (tenant.clone(), size_of(limits)));
        Self { others, tenants: sizes.filter(|(_, size)| *size != others).collect() }
    }
}

impl LayoutHistory {
    /// The partitions for spans of this time. A topic that was recreated may have lost some since.
    pub(super) fn partitions(&self, time: UnixNanos) -> u32 {
        (*self.partitions.at(time)).max(1).min(self.partitions.latest)
    }

    /// The shard size for spans of this time; none if it is automatic.
    pub(crate) fn shard_size(&self, tenant: &TenantId, time: UnixNanos) -> Option<u32> {
        let sizes = self.shard_sizes.at(time);
        sizes.tenants.get(tenant).copied().unwrap_or(sizes.others)
    }

    /// Whether other shard sizes are about to apply.
    pub(crate) fn is_pending(&self, now: UnixNanos) -> bool {
        self.shard_sizes.is_pending(now)
    }

    /// What a distributor with these limits goes by, of histories in the order in which they were published. Above all,
    /// it has to agree with those that have the same shard sizes.
    pub(crate) fn choose(mut published: Vec<Self>, limits: &Limits) -> Option<Self> {
        let sizes = ShardSizes::of(limits);
        let has_sizes = |history: &Self| history.shard_sizes.latest == sizes;

        if published.iter().any(has_sizes) {
            published.retain(has_sizes);
        }
        published.into_iter().reduce(Self::or_newer)
    }

    fn or_newer(self, next: Self) -> Self {
        Self {
            partitions: self.partitions.or_newer(next.partitions),
            shard_sizes: self.shard_sizes.or_newer(next.shard_sizes),
        }
    }
}

impl Layouts {
    /// Goes on with the history of other processes. Call it before the first update.
    pub(crate) fn inherit(&self, history: LayoutHistory) {
        *self.0.lock() = Some(Followed { history: Arc::new(history), limits: Arc::default() });
    }

    /// Changes the shard sizes when the other processes do. If these have done so already, its own time stays: retries
    /// must go where it has sent their requests since.
    pub(crate) fn agree(&self, published: LayoutHistory, now: UnixNanos) {
        if let Some(Followed { history, .. }) = &mut *self.0.lock()
            && published.is_pending(now)
            && published.shard_sizes.has_change_of(&history.shard_sizes)
        {
            Arc::make_mut(history).shard_sizes = published.shard_sizes;
        }
    }

    /// Notes the partitions, which apply now, and the shard sizes, which apply after `settle`. `read` is called under
    /// the lock, or a slow caller could bring back an old layout.
    pub(crate) fn update(
        &self,
        now: UnixNanos,
        settle: Duration,
        read: impl FnOnce() -> (u32, Arc<Limits>),
    ) -> Arc<LayoutHistory> {
        let mut followed = self.0.lock();
        let (partitions, limits) = read();

        let followed = followed.get_or_insert_with(|| {
            let shard_sizes = Timeline::new(ShardSizes::of(&limits));
            let history = LayoutHistory { partitions: Timeline::new(partitions), shard_sizes };
            Followed { history: Arc::new(history), limits: Arc::clone(&limits) }
        });

        if partitions != followed.history.partitions.latest || !Arc::ptr_eq(&limits, &followed.limits) {
            let history = Arc::make_mut(&mut followed.history);
            history.partitions.change_to(partitions, now, Duration::ZERO);
            history.shard_sizes.change_to(ShardSizes::of(&limits), now, settle);
            followed.limits = limits;
        }
        Arc::clone(&followed.history)
    }
}
