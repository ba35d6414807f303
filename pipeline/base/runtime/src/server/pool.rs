//! The connections of all ports of a process, which share its memory and its file descriptors.
//! Owns: admitting connections and requests, and choosing which connection is evicted: the least recently used.
//! Does not own: how a connection closes (`connection`), the limit on memory (vivace-memory).
//! Guarantee: nothing is refused while a connection that waits for its client could make room.
//!
//! An evicted connection may take a moment to close, so that it cuts off no request. Its room is given away at once,
//! and such connections have limits of their own.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio_util::sync::CancellationToken;

use super::activity::Activity;
use super::turn::{Turn, Turns};

/// Evicted connections that may still be open before new connections have to wait.
const CLOSING_MAX: usize = 256;
/// They get at most one N-th of the file descriptors.
const CLOSING_FILES_ONE_IN: usize = 8;
/// Memory of evicted connections that may still be in use before work is refused. New connections wait at half of
/// it.
const CLOSING_BYTES_MAX: usize = 24 << 20;
/// The first connections of a port do not wait for a flood at another port, and may have large buffers.
const FIRST_CONNECTIONS: usize = 16;

/// Where ports reserve the memory of their connections and requests.
pub trait BufferMemory: Debug + Send + Sync {
    /// Changes the one reservation of all ports to `bytes`, or as near to it as is possible without waiting. Returns
    /// its new size.
    fn resize(&self, bytes: usize) -> usize;
}

/// Grants everything, for tools and tests.
#[derive(Debug)]
struct Uncounted;

impl BufferMemory for Uncounted {
    fn resize(&self, bytes: usize) -> usize {
        bytes
    }
}

/// The open connections of the ports that share it. By default it has no limits but those of each port.
#[derive(Debug)]
pub struct ConnectionPool {
    memory: Box<dyn BufferMemory>,
    /// Connections that are not closing, of all ports together.
    open_max: usize,
    closing_max: usize,
    turns: Turns,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The connections that are not closing.
    open: HashMap<u64, Entry>,
    /// Their memory.
    open_bytes: usize,
    by_port: HashMap<&'static str, usize>,
    by_client: HashMap<Client, usize>,
    /// The memory of each evicted connection that has not ended yet.
    closing: HashMap<u64, usize>,
    admitted: u64,
}

#[derive(Debug)]
struct Entry {
    client: Client,
    /// The memory of its buffers and its requests.
    bytes: usize,
    activity: Arc<Activity>,
    evicted: CancellationToken,
    /// The metric of its port.
    evictions: Counter,
}

/// A client of one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Client {
    port: &'static str,
    network: IpAddr,
}

impl Client {
    /// A client is its IPv4 address, or the /64 network of its IPv6 address, as it may use any address of that.
    pub(super) fn new(port: &'static str, address: IpAddr) -> Self {
        let network = match address.to_canonical() {
            IpAddr::V6(Ipv6Addr::LOCALHOST) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        };
        Self { port, network }
    }
}

/// How many connections a port may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct PortLimits {
    pub(super) connections_max: usize,
    pub(super) per_client_max: usize,
}

/// Why a connection is not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoRoom {
    /// Its client has as many connections as it may, and all are busy.
    Address,
    /// The port or the process is full of busy connections.
    Busy,
    /// There is room as soon as evicted connections have closed.
    Closing,
}

/// Why a request is refused, or its body ends early.
#[derive(Debug, thiserror::Error)]
#[error("no memory is free for the request, try again later or raise VIVACE_MEMORY_LIMIT")]
pub(super) struct NoMemory;

impl Default for ConnectionPool {
    fn default() -> Self {
        Self::uncounted(usize::MAX)
    }
}

impl ConnectionPool {
    /// A pool whose connections use at most this memory, and this many file descriptors.
    #[must_use]
    pub fn new(memory: Box<dyn BufferMemory>, files_max: usize) -> Self {
        let closing_max = (files_max / CLOSING_FILES_ONE_IN).clamp(1, CLOSING_MAX);
        let open_max = files_max.saturating_sub(closing_max).max(1);
        Self { memory, open_max, closing_max, turns: Turns::new(), state: Mutex::default() }
    }

    /// A pool whose memory has no limit.
    pub(super) fn uncounted(files_max: usize) -> Self {
        Self::new(Box::new(Uncounted), files_max)
    }

    /// Gives up to `bytes` back to other work by evicting connections, but keeps `kept_bytes`.
    pub fn release(&self, bytes: usize, kept_bytes: usize) {
        let mut state = self.state.lock();
        let spare = state.open_bytes.saturating_sub(kept_bytes);
        if state.closing_bytes() <= CLOSING_BYTES_MAX {
            state.evict(bytes.min(spare), |_| true);
        }
        self.memory.resize(state.open_bytes);
    }

    /// Evicts the connection that has been idle for longest, if one is.
    pub(super) fn evict_one(&self) {
        self.release(1, 0);
    }

    /// Makes room for a connection whose buffers take `bytes`, within the limits of its port.
    pub(super) fn admit(
        self: &Arc<Self>,
        client: Client,
        bytes: usize,
        limits: PortLimits,
        evictions: &Counter,
    ) -> Result<Place, NoRoom> {
        let mut state = self.state.lock();
        let is_among_first = state.of_port(client.port) < FIRST_CONNECTIONS;
        let is_client_full = state.by_client.get(&client).is_some_and(|open| *open >= limits.per_client_max);
        let is_port_full = |state: &State| state.of_port(client.port) >= limits.connections_max;
        let lacks_files = |state: &State| state.open.len() >= self.open_max;

        let must_evict =
            is_client_full || is_port_full(&state) || lacks_files(&state) || self.lacking(&state, bytes) > 0;
        let too_many_close = match is_among_first {
            true => state.closing.len() >= self.closing_max + FIRST_CONNECTIONS,
            false => state.closing.len() >= self.closing_max || state.closing_bytes() > CLOSING_BYTES_MAX / 2,
        };
        if must_evict && too_many_close {
            return Err(NoRoom::Closing);
        }

        if is_client_full && !state.evict(1, |other| other == client) {
            return Err(NoRoom::Address);
        }
        if is_port_full(&state) && !state.evict(1, |other| other.port == client.port)
            || lacks_files(&state) && !state.evict(1, |_| true)
            || !self.make_room(&mut state, bytes)
        {
            return Err(NoRoom::Busy);
        }

        let activity = Arc::new(Activity::new());
        let evicted = CancellationToken::new();
        let number = state.insert(Entry {
            client,
            bytes,
            activity: Arc::clone(&activity),
            evicted: evicted.clone(),
            evictions: evictions.clone(),
        });
        let turn = Mutex::new(self.turns.join());
        Ok(Place { pool: Arc::clone(self), number, activity, evicted, is_among_first, turn })
    }

    /// Reserves `bytes` more, as far as that is possible. Returns how many are lacking.
    fn lacking(&self, state: &State, bytes: usize) -> usize {
        let wanted = state.open_bytes + bytes;
        wanted.saturating_sub(self.memory.resize(wanted))
    }

    /// Reserves `bytes` more, and evicts connections if necessary. False if that is not enough.
    fn make_room(&self, state: &mut State, bytes: usize) -> bool {
        let lacking = self.lacking(state, bytes);
        lacking == 0 || state.closing_bytes() <= CLOSING_BYTES_MAX && state.evict(lacking, |_| true)
    }
}

impl State {
    fn of_port(&self, port: &str) -> usize {
        self.by_port.get(port).copied().unwrap_or(0)
    }

    fn closing_bytes(&self) -> usize {
        self.closing.values().sum()
    }

    fn insert(&mut self, entry: Entry) -> u64 {
        let number = self.admitted;
        self.admitted += 1;
        self.open_bytes += entry.bytes;
        *self.by_port.entry(entry.client.port).or_default() += 1;
        *self.by_client.entry(entry.client).or_default() += 1;
        self.open.insert(number, entry);
        number
    }

    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.open.remove(&number)?;
        self.open_bytes -= entry.bytes;
        *self.by_port.entry(entry.client.port).or_default() -= 1;
        let of_client = self.by_client.entry(entry.client).or_default();
        *of_client -= 1;
        if *of_client == 0 {
            self.by_client.remove(&entry.client);
        }
        Some(entry)
    }

    /// Changes the memory of a connection, whether it is open or closing.
    fn change_bytes(&mut self, number: u64, change: impl Fn(usize) -> usize) {
        if let Some(entry) = self.open.get_mut(&number) {
            entry.bytes = change(entry.bytes);
            self.open_bytes = change(self.open_bytes);
        } else if let Some(bytes) = self.closing.get_mut(&number) {
            *bytes = change(*bytes);
        }
    }

    /// Evicts connections of these clients, the longest silent first, until they have released `bytes`. False if too
    /// few are silent.
    fn evict(&mut self, bytes: usize, is_eligible: impl Fn(Client) -> bool) -> bool {
        let entries = self.open.iter().filter(|(_, entry)| is_eligible(entry.client));
        let mut silent: BinaryHeap<_> = entries
            .filter_map(|(number, entry)| Some(Reverse((entry.activity.silent_since()?, *number))))
            .collect();

        let mut released = 0;
        while released < bytes {
            let Some(Reverse((_, number))) = silent.pop() else { return false };
            let entry = self.remove(number).expect("it was open under this lock");
            released += entry.bytes;
            self.closing.insert(number, entry.bytes);
            entry.evictions.inc();
            entry.evicted.cancel();
        }
        true
    }
}

/// The place of one connection in the pool, until this is dropped.
#[derive(Debug)]
pub(super) struct Place {
    pool: Arc<ConnectionPool>,
    /// Number of connections that the pool admitted before this one.
    pub(super) number: u64,
    pub(super) activity: Arc<Activity>,
    /// Cancelled when the connection has to close.
    pub(super) evicted: CancellationToken,
    /// Whether its port had only a few connections.
    pub(super) is_among_first: bool,
    /// The first connections of a port read without it.
    pub(super) turn: Mutex<Turn>,
}

impl Place {
    /// Reserves memory for a request of this connection.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), NoMemory> {
        let mut state = self.pool.state.lock();
        if !self.pool.make_room(&mut state, bytes) {
            return Err(NoMemory);
        }
        state.change_bytes(self.number, |used| used + bytes);
        Ok(())
    }

    /// Replaces `before` of this connection's bytes by `after`, which are in use already.
    pub(super) fn correct(&self, before: usize, after: usize) {
        let mut state = self.pool.state.lock();
        state.change_bytes(self.number, |used| used + after - before);
        // If nothing can be evicted now, the next reservation tries again.
        self.pool.make_room(&mut state, 0);
    }

    /// Whether so few connections are closing that this one may wait for its client. The other half of the limit is
    /// for those that close at once, so that clients that never answer do not hold up new connections.
    pub(super) fn may_linger(&self) -> bool {
        self.pool.state.lock().closing.len() <= self.pool.closing_max / 2
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.remove(self.number);
        state.closing.remove(&self.number);
        self.pool.memory.resize(state.open_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_an_address_or_a_network() {
        let of = |text: &str| Client::new("test", text.parse().unwrap()).network.to_string();
        assert_eq!(of("192.0.2.7"), "192.0.2.7");
        assert_eq!(of("::ffff:192.0.2.7"), "192.0.2.7");
        assert_eq!(of("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(of("::1"), "127.0.0.1");
    }
}
