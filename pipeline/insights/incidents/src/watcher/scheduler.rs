//! The scheduler that every query-frontend runs: twice a minute, it gives a turn to each tenant that is due.
//! Owns: which tenants are watched. Does not own: a turn (`tenant_watcher`).
//! Guarantee: no turn waits for the end of another, except for a permit, and those are given in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use reqwest::Url;
use tokio::time::{MissedTickBehavior, interval, sleep};
use vivace_endpoint::api::Api;
use vivace_model::{TenantId, UnixNanos};
use vivace_runtime::Readiness;
use vivace_storage::{DocumentError, watch};

use super::config::IncidentsConfig;
use super::destination::SendError;
use super::metrics::IncidentMetrics;
use super::sender::Explainer;
use super::shared::{Shared, TURN_EVERY};
use super::stores::IncidentStores;
use super::tenant_watcher::TenantWatcher;
use super::{old_journal, retention};

/// A tenant begins to be watched if it has got spans within this time.
const ACTIVE_WITHIN: Duration = Duration::from_hours(1);
/// Time after its last span for which a tenant is still watched. A daily job has then missed three runs.
const IDLE_MAX: Duration = Duration::from_hours(4 * 24);
/// Interval of reading the states of all tenants, to find open incidents and expired records of inactive ones.
const SWEEP_EVERY: Duration = Duration::from_hours(6);

/// When each tenant has last got spans.
type LastSpans = BTreeMap<TenantId, UnixNanos>;

/// Watches for incidents.
pub struct Watcher {
    shared: Arc<Shared>,
    /// A tenant has none while its turn runs.
    tenants: BTreeMap<TenantId, Option<Box<TenantWatcher>>>,
    next_sweep: UnixNanos,
}

impl Watcher {
    /// A watcher that looks at nothing until it runs. `page` is the URL of the web UI, for links.
    ///
    /// # Errors
    /// If the settings are invalid.
    pub fn new(
        api: Arc<Api>,
        explainer: Explainer,
        config: IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
        readiness: &Readiness,
    ) -> Result<Self, SendError> {
        let shared = Shared::new(api, explainer, config, page, metrics, readiness)?;
        Ok(Self { shared: Arc::new(shared), tenants: BTreeMap::new(), next_sweep: UnixNanos(0) })
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        sleep(TURN_EVERY).await;

        let api = &self.shared.api;
        let store = &IncidentStores::of(api).records;
        self.shared.note(Box::pin(old_journal::import(store, api.engine.has_tenants(), api.now())).await);

        let mut ticks = interval(TURN_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut turns = FuturesUnordered::new();
        let mut sweep = None;

        loop {
            tokio::select! {
                biased;
                Some(tenant) = turns.next() => self.end_turn(tenant),
                Some(swept) = OptionFuture::from(sweep.as_mut()) => {
                    sweep = None;
                    self.end_sweep(swept);
                }
                _ = ticks.tick() => {
                    let last_spans = self.last_spans();
                    sweep = sweep.or_else(|| self.begin_sweep(&last_spans));
                    turns.extend(self.begin_turns(&last_spans));
                }
            }
        }
    }

    /// One tick, until all its work has ended.
    pub async fn round(&mut self) {
        let last_spans = self.last_spans();
        if let Some(sweep) = self.begin_sweep(&last_spans) {
            self.end_sweep(sweep.await);
        }
        for tenant in futures::future::join_all(self.begin_turns(&last_spans)).await {
            self.end_turn(tenant);
        }
    }

    /// A merged block says only when its spans ended. One of the future counts from the time of the merge.
    fn last_spans(&self) -> LastSpans {
        let mut last_spans = LastSpans::new();
        for partition in self.shared.api.engine.partitions() {
            for block in partition.live().iter() {
                let last = last_spans.entry(block.tenant.clone()).or_default();
                let stored = if block.level == 0 { block.created } else { block.end_max.min(block.created) };
                *last = stored.max(*last);
            }
        }
        last_spans
    }

    fn add(&mut self, tenant: &TenantId) {
        if self.shared.config.watches(tenant) && !self.tenants.contains_key(tenant) {
            let watcher = TenantWatcher::new(Arc::clone(&self.shared), tenant.clone());
            self.tenants.insert(tenant.clone(), Some(Box::new(watcher)));
        }
    }

    fn begin_turns(&mut self, last_spans: &LastSpans) -> Vec<BoxFuture<'static, Box<TenantWatcher>>> {
        let now = self.shared.api.now();
        for (tenant, _) in last_spans.iter().filter(|(_, last)| now.since(**last) <= ACTIVE_WITHIN) {
            self.add(tenant);
        }

        let mut turns = Vec::new();
        self.tenants.retain(|tenant, slot| {
            let Some(watcher) = slot else { return true };
            let last_span = last_spans.get(tenant).copied().unwrap_or_default();
            if watcher.is_idle() && now.since(last_span) > IDLE_MAX {
                return false;
            }

            if let Some(mut watcher) = slot.take_if(|watcher| watcher.is_due(now, last_span)) {
                let turn = async move {
                    watcher.turn().await;
                    watcher
                };
                turns.push(turn.boxed());
            }
            true
        });
        turns
    }

    fn end_turn(&mut self, watcher: Box<TenantWatcher>) {
        self.tenants.insert(watcher.tenant().clone(), Some(watcher));
    }

    /// Between sweeps, an installation without traffic sends no request.
    fn begin_sweep(&self, last_spans: &LastSpans) -> Option<BoxFuture<'static, Option<BTreeSet<TenantId>>>> {
        if self.shared.api.now() < self.next_sweep {
            return None;
        }

        let shared = Arc::clone(&self.shared);
        let last_spans = last_spans.clone();
        let sweeping = async move {
            let swept = sweep(&shared, &last_spans).await;
            swept.map_err(|error| shared.note(Err(error))).ok()
        };
        Some(sweeping.boxed())
    }

    /// A sweep that has failed is repeated at the next tick.
    fn end_sweep(&mut self, unfinished: Option<BTreeSet<TenantId>>) {
        let Some(unfinished) = unfinished else { return };

        self.next_sweep = self.shared.api.now().after(SWEEP_EVERY);
        for tenant in &unfinished {
            self.add(tenant);
        }
    }
}

/// Applies retention to the records of inactive tenants, and returns those that must still be watched. These include
/// the tenants that have spans and no records, as after an upgrade or a restore, because pages wait for their records.
async fn sweep(shared: &Shared, last_spans: &LastSpans) -> Result<BTreeSet<TenantId>, DocumentError> {
    let store = &IncidentStores::of(&shared.api).records;
    let mut unfinished: BTreeSet<_> = last_spans.keys().cloned().collect();

    for tenant in watch::tenants(&**store.bucket()).await? {
        unfinished.remove(&tenant);
        let is_watched = shared.config.watches(&tenant);
        let idle = shared.api.now().since(last_spans.get(&tenant).copied().unwrap_or_default());
        if is_watched && idle <= ACTIVE_WITHIN {
            continue;
        }

        let mut documents = store.unshared(&tenant);
        documents.state.refresh().await?;
        if is_watched && !documents.state.value().is_idle() {
            unfinished.insert(tenant);
            continue;
        }

        if documents.state.exists() && idle <= IDLE_MAX {
            unfinished.insert(tenant.clone());
        }
        shared.note(retention::sweep(&shared.api.engine, store, &tenant, documents).await);
    }
    Ok(unfinished)
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("config", &self.shared.config).finish_non_exhaustive()
    }
}
