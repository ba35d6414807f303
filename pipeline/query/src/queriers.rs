//! The queriers that run jobs.
//! Owns: resolving their names regularly, choosing one for each job, and avoiding those that are gone.
//! Does not own: retries (`dispatch`).
//! Guarantee: once a querier is known to be gone, no job goes there while another one can be reached.

mod dispatch;
mod member;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_proto::internal::QuerierService;
use vivace_runtime::GrpcClient;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) use self::dispatch::{Dispatcher, JobFailure, SearchJobAnswer, TraceJobAnswer, UnreadableBlock};
use self::member::{LoadGuard, Member};

/// How often names are resolved.
const RESOLVE_EVERY: Duration = Duration::from_secs(10);
/// How often while no querier is known, or one is gone.
const RESOLVE_PAUSE: Duration = Duration::from_secs(1);
/// How often at most, however many connections fail.
const RESOLVE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// For how long after the last querier has gone jobs wait for another one. Name servers keep answers for some seconds.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(6);
/// A querier is passed over once it has an eighth more jobs than the mean, and this many.
const LOAD_SLACK: usize = 2;

/// All known queriers.
#[derive(Debug)]
pub(crate) struct Queriers {
    names: Vec<String>,
    client: GrpcClient,
    members: RwLock<Vec<Arc<Member>>>,
    turn: AtomicUsize,
    /// Sent each time that the names were resolved.
    known: watch::Sender<usize>,
    /// Notified when a querier is gone.
    losses: Notify,
}

impl Queriers {
    /// A fixed list: the querier of this process.
    pub(crate) fn fixed(services: Vec<QuerierService>) -> Self {
        let queriers = Self::remote(Vec::new(), GrpcClient::default());
        let member = |service| Member::new("local".into(), service);
        queriers.set(services.into_iter().map(member).collect());
        queriers
    }

    /// Queriers by `host:port`; none until [`Queriers::follow`] has resolved the names.
    pub(crate) fn remote(names: Vec<String>, client: GrpcClient) -> Self {
        let (known, losses) = (watch::Sender::new(0), Notify::new());
        Self { names, client, members: RwLock::default(), turn: 0.into(), known, losses }
    }

    /// A querier that is not among `tried`; if all were tried, any. Jobs of one `affinity` go to the same, by
    /// rendezvous hashing with bounded load; others to the least busy. If all are gone, it waits a while for another.
    async fn choose(&self, affinity: Option<u64>, tried: &[Arc<Member>]) -> Option<Arc<Member>> {
        let best = self.best(affinity, tried)?;
        if !best.is_gone() {
            return Some(best);
        }
        let last_loss = self.members.read().iter().filter_map(|member| member.gone_since()).max();
        if let Some(last_loss) = last_loss {
            let mut known = self.known();
            let other = known.wait_for(|_| self.members.read().iter().any(|member| !member.is_gone()));
            // Without one, the attempt says what is wrong.
            drop(timeout_at(last_loss + REPLACEMENT_WAIT, other).await);
        }
        self.best(affinity, tried)
    }

    /// Notes that the connection to a querier has failed.
    fn lost(&self, member: &Member) {
        if !member.is_gone() {
            member.set_reached(false);
            self.losses.notify_one();
        }
    }

    fn best(&self, affinity: Option<u64>, tried: &[Arc<Member>]) -> Option<Arc<Member>> {
        let members = self.members.read();
        let reachable = members.iter().filter(|member| !member.is_gone());
        let (count, load) = reachable.fold((0, 0), |(count, load), it| (count + 1, load + it.load()));
        let load_max = (load + load / 8) / count.max(1) + LOAD_SLACK;
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        // Queriers of equal rank take turns.
        let from = turn.checked_rem(members.len())?;
        let (before, after) = members.split_at(from);
        let is_tried = |member: &Arc<Member>| tried.iter().any(|tried| Arc::ptr_eq(tried, member));
        let key = |member: &&Arc<Member>| {
            let load = member.load();
            let rank =
                affinity.map_or(load as u64, |seed| xxh3_64_with_seed(member.address.as_bytes(), seed));
            (member.is_gone(), is_tried(member), load >= load_max, rank)
        };
        after.iter().chain(before).min_by_key(key).cloned()
    }

    /// The number of queriers that are not gone.
    pub(crate) fn reachable(&self) -> usize {
        self.members.read().iter().filter(|member| !member.is_gone()).count()
    }

    /// The number of known queriers, with its changes.
    pub(crate) fn known(&self) -> watch::Receiver<usize> {
        self.known.subscribe()
    }

    /// Resolves the names until shutdown.
    pub(crate) async fn follow(&self, shutdown: &CancellationToken) {
        if self.names.is_empty() {
            return shutdown.cancelled().await;
        }
        let follow = async {
            loop {
                self.resolve().await;
                let pause = if self.probe().await { RESOLVE_EVERY } else { RESOLVE_PAUSE };
                sleep(RESOLVE_PAUSE_MIN).await;
                tokio::select! {
                    biased;
                    () = self.losses.notified() => {}
                    () = sleep(pause) => {}
                }
            }
        };
        shutdown.run_until_cancelled(follow).await;
    }

    /// If one querier is gone, tries all, so that no job has to: a lost node takes several, and its addresses stay in
    /// the names for a minute. True if there are queriers, and all can be reached.
    async fn probe(&self) -> bool {
        let members = self.members.read().clone();
        if members.iter().any(|member| member.is_gone()) {
            let probes = members.iter().map(|member| async move {
                member.set_reached(GrpcClient::reaches(&member.address).await);
                self.known.send_modify(|_| {});
            });
            join_all(probes).await;
        }
        !members.is_empty() && !members.iter().any(|member| member.is_gone())
    }

    async fn resolve(&self) {
        let mut addresses = BTreeSet::new();
        for name in &self.names {
            match tokio::net::lookup_host(name.as_str()).await {
                Ok(found) => addresses.extend(found),
                Err(error) => {
                    // Keep the old addresses.
                    warn!(name, %error, "failed to look up queriers");
                    return;
                }
            }
        }
        let old = self.members.read().clone();
        let known = |address: &SocketAddr| {
            let address = address.to_string();
            old.iter().find(|member| member.address == address).cloned()
        };
        let members: Vec<_> = addresses
            .iter()
            .map(|address| known(address).unwrap_or_else(|| Member::remote(&self.client, *address)))
            .collect();
        if members.len() != old.len()
            || members.iter().any(|member| !old.iter().any(|old| Arc::ptr_eq(old, member)))
        {
            info!(queriers = members.len(), "queriers have changed");
        }
        self.set(members);
    }

    fn set(&self, members: Vec<Arc<Member>>) {
        let count = members.len();
        *self.members.write() = members;
        self.known.send_replace(count);
    }
}

#[cfg(test)]
mod tests;
