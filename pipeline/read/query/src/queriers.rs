//! Discovery and load balancing of the queriers that run jobs.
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

pub(crate) use self::dispatch::{
    Dispatcher, JobFailure, SearchJobAnswer, TraceJobAnswer, UnreadableBlock, WithoutMemory,
};
use self::member::{Member, contains};

/// How often names are resolved.
const RESOLVE_EVERY: Duration = Duration::from_secs(10);
/// How often they are resolved while no querier is known, or one is gone.
const RESOLVE_EVERY_IF_MISSING: Duration = Duration::from_secs(1);
/// The shortest pause between two lookups, however many connections fail.
const RESOLVE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// For how long after the last querier has gone jobs wait for another one. Name servers keep answers for some seconds.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(6);
/// A querier is passed over once its jobs exceed the mean by an eighth, and by `LOAD_SLACK` more.
const LOAD_SLACK_DIVISOR: usize = 8;
const LOAD_SLACK: usize = 2;

/// All known queriers.
#[derive(Debug)]
pub(crate) struct Queriers {
    names: Vec<String>,
    client: GrpcClient,
    members: RwLock<Vec<Arc<Member>>>,
    /// It counts the choices, so that queriers of equal rank take turns.
    turn: AtomicUsize,
    /// The number of members. It is sent whenever the names were resolved or a member was probed.
    known: watch::Sender<usize>,
    /// Notified when a querier is gone.
    losses: Notify,
}

/// What speaks against giving a job to a querier. The fields are compared in their order, and the lowest wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Penalty {
    is_gone: bool,
    was_tried: bool,
    is_overloaded: bool,
    rank: u64,
}

impl Queriers {
    /// A fixed list: the querier of this process.
    pub(crate) fn fixed(services: Vec<QuerierService>) -> Self {
        let queriers = Self::remote(Vec::new(), GrpcClient::default());
        let member = |service| Member::new("local".into(), service);
        queriers.set_members(services.into_iter().map(member).collect());
        queriers
    }

    /// Queriers by `host:port`; none until [`Queriers::follow`] has resolved the names.
    pub(crate) fn remote(names: Vec<String>, client: GrpcClient) -> Self {
        Self {
            names,
            client,
            members: RwLock::default(),
            turn: AtomicUsize::new(0),
            known: watch::Sender::new(0),
            losses: Notify::new(),
        }
    }

    /// The querier for the next attempt of a job. If all are gone, it waits a while for another.
    async fn choose(&self, affinity: Option<u64>, tried: &[Arc<Member>]) -> Option<Arc<Member>> {
        let best = self.best(affinity, tried)?;
        if !best.is_gone() {
            return Some(best);
        }

        self.wait_for_replacement().await;
        self.best(affinity, tried)
    }

    async fn wait_for_replacement(&self) {
        let last_loss = self.members.read().iter().filter_map(|member| member.gone_since()).max();
        let Some(last_loss) = last_loss else { return };

        let mut changes = self.known();
        let replacement = changes.wait_for(|_| self.reachable() > 0);

        // If none comes, the job goes to a querier that is gone, and that error says what is wrong.
        drop(timeout_at(last_loss + REPLACEMENT_WAIT, replacement).await);
    }

    /// Records that the connection to a querier has failed.
    fn report_loss(&self, member: &Member) {
        if !member.is_gone() {
            member.mark_gone();
            self.losses.notify_one();
        }
    }

    /// A querier that is not among `tried`; if all were tried, any. Jobs of one `affinity` go to the same, by
    /// rendezvous hashing with bounded load; others to the least busy.
    fn best(&self, affinity: Option<u64>, tried: &[Arc<Member>]) -> Option<Arc<Member>> {
        let members = self.members.read();
        let load_max = load_max(&members);

        let penalty = |member: &Arc<Member>| {
            let load = member.load();
            Penalty {
                is_gone: member.is_gone(),
                was_tried: contains(tried, member),
                is_overloaded: load >= load_max,
                rank: match affinity {
                    Some(seed) => xxh3_64_with_seed(member.address.as_bytes(), seed),
                    None => load as u64,
                },
            }
        };

        // Of equal queriers the first is chosen, so each choice begins at another one.
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let (before, after) = members.split_at(turn.checked_rem(members.len())?);
        after.iter().chain(before).min_by_key(|member| penalty(member)).cloned()
    }

    /// Whether a querier that is not gone is missing from `tried`.
    fn has_untried(&self, tried: &[Arc<Member>]) -> bool {
        self.members.read().iter().any(|member| !member.is_gone() && !contains(tried, member))
    }

    /// The number of queriers that are not gone.
    pub(crate) fn reachable(&self) -> usize {
        self.members.read().iter().filter(|member| !member.is_gone()).count()
    }

    /// The addresses of the known queriers in other processes.
    pub(crate) fn remote_addresses(&self) -> Vec<SocketAddr> {
        self.members.read().iter().filter_map(|member| member.address.parse().ok()).collect()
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
                let all_reachable = self.probe().await;
                let pause = if all_reachable { RESOLVE_EVERY } else { RESOLVE_EVERY_IF_MISSING };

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
        let is_any_gone = || members.iter().any(|member| member.is_gone());

        if is_any_gone() {
            join_all(members.iter().map(|member| self.probe_member(member))).await;
        }

        !members.is_empty() && !is_any_gone()
    }

    async fn probe_member(&self, member: &Member) {
        if GrpcClient::reaches(&member.address).await {
            member.mark_reachable();
        } else {
            member.mark_gone();
        }

        // This wakes the jobs that wait for a replacement.
        self.known.send_modify(|_| {});
    }

    async fn resolve(&self) {
        // If a lookup fails, the old addresses stay in use.
        let Some(addresses) = self.look_up_names().await else { return };
        let old_members = self.members.read().clone();

        // A querier that is still there keeps its connection and its state.
        let mut members = Vec::new();
        for address in addresses {
            let text = address.to_string();
            let old_member = old_members.iter().find(|member| member.address == text).cloned();
            members.push(old_member.unwrap_or_else(|| Member::remote(&self.client, address)));
        }

        let has_new_members = members.iter().any(|member| !contains(&old_members, member));
        if has_new_members || members.len() != old_members.len() {
            info!(queriers = members.len(), "queriers have changed");
        }

        self.set_members(members);
    }

    /// The addresses of all names; none if a lookup fails.
    async fn look_up_names(&self) -> Option<BTreeSet<SocketAddr>> {
        let mut addresses = BTreeSet::new();

        for name in &self.names {
            match tokio::net::lookup_host(name.as_str()).await {
                Ok(found) => addresses.extend(found),
                Err(error) => {
                    warn!(name, %error, "failed to look up queriers");
                    return None;
                }
            }
        }

        Some(addresses)
    }

    fn set_members(&self, members: Vec<Arc<Member>>) {
        let count = members.len();
        *self.members.write() = members;
        self.known.send_replace(count);
    }
}

/// The number of jobs from which on a querier is passed over.
fn load_max(members: &[Arc<Member>]) -> usize {
    let mut reachable = 0_usize;
    let mut total_load = 0;
    for member in members.iter().filter(|member| !member.is_gone()) {
        reachable += 1;
        total_load += member.load();
    }

    (total_load + total_load / LOAD_SLACK_DIVISOR) / reachable.max(1) + LOAD_SLACK
}

#[cfg(test)]
mod tests;
