//! Sends the samples of a tick, tenant by tenant.
//! Owns: for how long the slot waits for a tenant whose samples the receiver does not take, although it takes those of
//! others: its rate may be limited, or its part of the receiver may be down.
//! Does not own: requests and their repetition ([`crate::remote_write`]).
//! Guarantee: a tenant delays others by two minutes at most before the slot goes on without it. If the receiver takes
//! nothing at all, the slot waits.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};
use vivace_model::{Limits, TenantId};

use crate::remote_write::{Batch, Origin};
use crate::shared::NamedReceiver;
use crate::state::SlotState;
use crate::tenant_metrics::Cursor;

/// The longest time that a tenant can delay others. This budget refills slowly, so it cannot do so at each tick.
const PATIENCE_MAX: Duration = Duration::from_mins(2);
/// What a tenant earns back with each tick whose samples were taken: half of the time that a tick has.
const EARNED: Duration = Duration::from_millis(7500);
/// The time that even a lagging tenant gets while the slot catches up on missed ticks. Otherwise it has the time until
/// the next tick.
const PATIENCE_MIN: Duration = Duration::from_secs(2);

/// Sends the samples of one slot to one receiver.
#[derive(Debug)]
pub(crate) struct Delivery {
    slot: u32,
    /// The patience with tenants that have used some of it.
    patience: BTreeMap<TenantId, Duration>,
}

impl Delivery {
    pub(crate) const fn new(slot: u32) -> Self {
        Self { slot, patience: BTreeMap::new() }
    }

    /// Sends the samples of the newest tick. Ends when the receiver has taken or refused them. Returns the tenants that
    /// are behind: the receiver has not taken all of their samples. `next_tick` is when others begin to wait for them.
    pub(crate) async fn send(
        &mut self,
        receiver: &NamedReceiver,
        state: &SlotState,
        limits: &Limits,
        next_tick: Instant,
    ) -> BTreeSet<TenantId> {
        let sends =
            state.tenants.keys().map(|tenant| send_tenant(self.slot, receiver, state, tenant, limits));
        let mut sends: FuturesUnordered<_> = sends.collect();
        let mut behind: BTreeSet<TenantId> = state.tenants.keys().cloned().collect();
        self.patience.retain(|tenant, _| behind.contains(tenant));
        // Since when the others wait; none while the receiver has not taken the samples of any tenant.
        let mut since: Option<Instant> = None;
        loop {
            let patience = behind.iter().map(|tenant| self.patience(tenant)).max().unwrap_or_default();
            tokio::select! {
                biased;
                sent = sends.next() => {
                    let Some((tenant, has_sent)) = sent else { break };
                    if has_sent {
                        let since = *since.get_or_insert_with(|| Instant::now().max(next_tick));
                        self.taken(tenant, Instant::now().saturating_duration_since(since), &receiver.name);
                    }
                    behind.remove(tenant);
                }
                () = wait_until(since.map(|since| since + patience)) => break,
            }
        }
        for tenant in &behind {
            self.given_up(tenant, &receiver.name);
        }
        behind
    }

    fn patience(&self, tenant: &TenantId) -> Duration {
        self.patience.get(tenant).map_or(PATIENCE_MAX, |patience| (*patience).max(PATIENCE_MIN))
    }

    /// All samples of a tenant were taken, after others had waited that long.
    fn taken(&mut self, tenant: &TenantId, waited: Duration, receiver: &str) {
        let Some(before) = self.patience.get(tenant).copied().or((!waited.is_zero()).then_some(PATIENCE_MAX))
        else {
            return;
        };
        if before.is_zero() {
            info!(slot = self.slot, receiver, %tenant, "the receiver takes the samples of the tenant again");
        }
        let patience = before.saturating_sub(waited) + EARNED;
        if patience < PATIENCE_MAX {
            self.patience.insert(tenant.clone(), patience);
        } else {
            self.patience.remove(tenant);
        }
    }

    fn given_up(&mut self, tenant: &TenantId, receiver: &str) {
        if self.patience.insert(tenant.clone(), Duration::ZERO) != Some(Duration::ZERO) {
            warn!(
                slot = self.slot,
                receiver,
                %tenant,
                "the receiver takes samples, but not those of this tenant: others no longer wait for it. Its \
                 counters go on, but its curves have gaps: check the limits that the receiver has for it"
            );
        }
    }
}

async fn wait_until(end: Option<Instant>) {
    match end {
        Some(end) => sleep_until(end).await,
        None => pending().await,
    }
}

/// Returns whether there was anything to send.
async fn send_tenant<'a>(
    slot: u32,
    receiver: &NamedReceiver,
    state: &'a SlotState,
    tenant: &'a TenantId,
    limits: &Limits,
) -> (&'a TenantId, bool) {
    let Some((metrics, settings)) = state.tenants.get(tenant).zip(state.settings.get(tenant)) else {
        return (tenant, false);
    };
    let mut cursor = Some(Cursor::default());
    let mut next_batch = |batch: &mut Batch| {
        cursor = cursor.take().and_then(|from| metrics.write(from, batch));
        cursor.is_some()
    };
    let origin = Origin {
        slot,
        tenant,
        headers: &limits.of(tenant).remote_write_headers,
        trace_id_label: &settings.trace_id_label_name,
    };
    (tenant, receiver.remote_write.send(&origin, state.tick(), &mut next_batch).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_cannot_delay_others_for_ever() {
        let (slow, quick) = ("slow".parse().unwrap(), "quick".parse().unwrap());
        let mut delivery = Delivery::new(0);
        // Each tick takes it longer than there is time.
        let mut delayed = Duration::ZERO;
        for _ in 0..100 {
            let waited = Duration::from_secs(20).min(delivery.patience(&slow));
            delayed += waited;
            match waited < delivery.patience(&slow) {
                true => delivery.taken(&slow, waited, "prometheus"),
                false => delivery.given_up(&slow, "prometheus"),
            }
            delivery.taken(&quick, Duration::ZERO, "prometheus");
        }
        assert!(delayed < Duration::from_secs(100 * 8), "{delayed:?}");
        assert_eq!(delivery.patience(&quick), PATIENCE_MAX);
        for _ in 0..20 {
            delivery.taken(&slow, Duration::ZERO, "prometheus");
        }
        assert!(delivery.patience.is_empty(), "it has earned everything back");
    }
}
