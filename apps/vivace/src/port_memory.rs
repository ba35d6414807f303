//! The memory of all ports: how much their connections and requests may have, and how much of it they keep when other
//! work needs it.
//! Does not own: what a connection takes, and which one is closed (vivace-runtime).

use std::sync::Arc;

use parking_lot::Mutex;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::ByteSize;
use vivace_runtime::{BufferMemory, ConnectionPool, connection_files_max};

/// Ports always get one N-th of the limit, so that queries cannot keep senders out. That is a quarter of what the
/// budget leaves to the allocator.
const CERTAIN_ONE_IN: u64 = 32;
/// Ports never borrow the last N-th of the budget, so that small requests need not evict connections.
const UNBORROWED_ONE_IN: usize = 16;
/// A reservation of this size is that of a large request. Others grow by frames of at most 256 KiB.
const LARGE_REQUEST_BYTES: usize = 1 << 20;

/// The connections of this process. Idle ones are closed when other work lacks their memory.
pub(crate) fn connection_pool(governor: &Arc<Governor>) -> Arc<ConnectionPool> {
    let memory = PortMemory::new(governor);
    let certain = memory.certain;
    let borrows = memory.borrows;
    let pool = Arc::new(ConnectionPool::new(Box::new(memory), connection_files_max()));

    // The pool has the governor, so strong references would keep both for ever.
    let weak_pool = Arc::downgrade(&pool);
    let weak_governor = Arc::downgrade(governor);
    governor.register_connections(move |lacking| {
        let Some((pool, governor)) = weak_pool.upgrade().zip(weak_governor.upgrade()) else { return };
        let bytes = if borrows { repayment(&governor, lacking) } else { lacking };
        if bytes > 0 {
            pool.release(bytes, certain);
        }
    });
    pool
}

/// What connections give back of borrowed memory when a request lacks some.
///
/// A burst of small requests gets only what connections never borrow, and its senders retry. Evicted senders would
/// connect again at once, and their pages would leave the process too late. A large request could never pass like that.
fn repayment(governor: &Governor, lacking: usize) -> usize {
    let budget = governor.shares().budget();
    if lacking >= LARGE_REQUEST_BYTES {
        // Small requests go on beside it.
        return lacking + budget / UNBORROWED_ONE_IN;
    }
    let has_borrowed = governor.used(Part::Connections) > governor.shares().of(Part::Connections).ceiling;
    let is_burst = governor.used(Part::InFlight) > budget / UNBORROWED_ONE_IN;
    if has_borrowed && is_burst { 0 } else { lacking }
}

#[derive(Debug)]
struct PortMemory {
    governor: Arc<Governor>,
    permit: Mutex<Permit>,
    /// Bytes that are never refused.
    certain: usize,
    /// Whether only senders use the memory of this process. Then their connections may borrow what is set aside for
    /// their requests. In other processes, that would starve the caches.
    borrows: bool,
}

impl PortMemory {
    fn new(governor: &Arc<Governor>) -> Self {
        let shares = governor.shares();
        Self {
            governor: Arc::clone(governor),
            permit: Mutex::new(governor.empty(Part::Connections)),
            certain: ByteSize(shares.limit().bytes.0 / CERTAIN_ONE_IN).as_usize(),
            borrows: Part::ALL
                .into_iter()
                .all(|part| part == Part::InFlight || shares.of(part).guaranteed == 0),
        }
    }
}

impl BufferMemory for PortMemory {
    fn resize(&self, bytes: usize) -> usize {
        let mut permit = self.permit.lock();
        if self.borrows {
            let budget = self.governor.shares().budget();
            let others = self.governor.total() - permit.bytes();
            let unborrowed = budget / UNBORROWED_ONE_IN;
            // A burst takes all that is free. Connections may still grow a little, and requests then get less.
            let unused = budget.saturating_sub(others.saturating_sub(unborrowed).max(unborrowed));
            // Only `repayment` takes borrowed memory back.
            let most = unused.max(permit.bytes()).max(self.certain);
            permit.force_resize(bytes.min(most));
            return permit.bytes();
        }

        // At the ceiling, connections are evicted. The governor would count that as refused work.
        let bytes = bytes.min(self.governor.shares().of(Part::Connections).ceiling.max(self.certain));
        if bytes <= self.certain || permit.resize(bytes).is_err() {
            let kept = permit.bytes().max(self.certain);
            permit.force_resize(bytes.min(kept));
        }
        permit.bytes()
    }
}

#[cfg(test)]
mod tests {
    use vivace_runtime::Environment;

    use super::*;
    use crate::memory::share_out;
    use crate::settings::Settings;
    use crate::stages::STAGES;

    /// The ports of a process with this limit and one stage, or all. Idle ones give back what they are asked for.
    fn ports(stage: Option<&str>, limit: &str, are_idle: bool) -> Arc<PortMemory> {
        let stages = STAGES.iter().copied().filter(|spec| stage.is_none_or(|name| name == spec.name));
        let variables = [
            ("VIVACE_KAFKA_BROKERS", stage.map_or("", |_| "kafka:9092")),
            ("VIVACE_LISTEN_IP", "127.0.0.1"),
            ("VIVACE_MEMORY_LIMIT", limit),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (settings, _) = Settings::load(Environment::new(variables)).unwrap();
        let (_, governor) = share_out(settings, &Vec::from_iter(stages));

        let ports = Arc::new(PortMemory::new(&governor));
        let asked = Arc::clone(&ports);
        governor.register_connections(move |bytes| {
            if are_idle {
                asked.resize(asked.governor.used(Part::Connections).saturating_sub(bytes));
            }
        });
        ports
    }

    #[test]
    fn the_charts_distributor_lends_its_memory_to_connections_and_takes_it_back_for_requests() {
        let ports = ports(Some("distributor"), "400MiB", true);
        let governor = &ports.governor;
        assert_eq!(ports.resize(1 << 30) >> 20, 290);

        let usual = governor.reserve(Part::InFlight, 64 << 20).unwrap();
        assert!(governor.total() <= governor.shares().budget());
        drop(usual);
        let _largest = governor.reserve(Part::InFlight, governor.most(Part::InFlight)).unwrap();
        assert!(governor.total() <= governor.shares().budget());
    }

    #[test]
    fn requests_get_no_memory_that_busy_connections_still_use() {
        let ports = ports(Some("distributor"), "400MiB", false);
        ports.resize(1 << 30);

        let _first = ports.governor.reserve(Part::InFlight, 16 << 20).unwrap();
        let refusal = ports.governor.reserve(Part::InFlight, 16 << 20).unwrap_err();
        assert!(!refusal.never && ports.governor.used(Part::InFlight) == 16 << 20);
    }

    #[test]
    fn requests_do_not_shrink_what_connections_have_or_may_borrow() {
        let ports = ports(Some("distributor"), "400MiB", false);
        ports.resize(280 << 20);
        let mut burst = ports.governor.reserve(Part::InFlight, 30 << 20).unwrap();
        let borrowed = ports.resize(1 << 30);
        assert_eq!(borrowed >> 20, 290);

        burst.force_resize(64 << 20);
        assert_eq!(ports.resize(borrowed), borrowed);
    }

    #[test]
    fn a_burst_of_small_requests_does_not_replace_all_connections() {
        let ports = ports(Some("distributor"), "400MiB", false);
        let governor = &ports.governor;
        ports.resize(200 << 20);
        assert_eq!(repayment(governor, 1000), 1000);

        let _burst = governor.reserve(Part::InFlight, 20 << 20).unwrap();
        assert_eq!(repayment(governor, 1000), 0);
        assert!(repayment(governor, 8 << 20) > 8 << 20);
    }

    #[test]
    fn connections_and_queries_do_not_keep_each_other_out() {
        let ports = ports(None, "300MiB", true);
        let governor = &ports.governor;
        let ceiling = governor.shares().of(Part::Connections).ceiling;
        assert_eq!(ports.resize(ceiling), ceiling);
        assert_eq!(ports.resize(ceiling + 1), ceiling);

        let _query = governor.reserve(Part::Answers, governor.most(Part::Answers)).unwrap();
        assert!(governor.used(Part::Connections) < ceiling);
        assert_eq!(ports.resize(ports.certain), ports.certain);
    }
}
