//! Entries on a memcached server.
//! Owns: its connections. Does not own: which server has an entry, and timeouts.

mod connection;

use std::{fmt, io};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use vivace_runtime::BoxError;

use self::connection::Connection;
use super::UNUSED_CACHED_MAX;
use super::tier::EntryStore;

/// Connections to a server. It has 1,024 for all its clients.
const CONNECTIONS_MAX: usize = 16;
/// Seconds after which the server forgets an entry, whether it is read or not.
const ENTRY_SECONDS_MAX: u32 = UNUSED_CACHED_MAX.as_secs() as u32;

/// The server.
pub(super) struct MemcachedServer {
    /// `host:port`.
    address: String,
    idle: Mutex<Vec<Connection>>,
    permits: Semaphore,
}

impl MemcachedServer {
    pub(super) fn new(address: &str) -> Self {
        Self { address: address.to_owned(), idle: Mutex::default(), permits: Semaphore::new(CONNECTIONS_MAX) }
    }

    /// Takes a connection. A request that is given up drops it, so nobody reads the rest of its answer.
    async fn connection(&self) -> io::Result<Connection> {
        let idle = self.idle.lock().pop();
        match idle {
            Some(connection) => Ok(connection),
            None => Connection::open(&self.address).await,
        }
    }

    /// Keeps the connection for later. If it broke, the others probably did, too.
    fn release<T>(&self, connection: Connection, result: io::Result<T>) -> Result<T, BoxError> {
        let mut idle = self.idle.lock();
        match &result {
            Ok(_) => idle.push(connection),
            Err(_) => idle.clear(),
        }
        Ok(result?)
    }
}

/// The name of an entry on a server that others may use, too.
fn key(name: u128) -> String {
    format!("vivace-{name:032x}")
}

#[async_trait]
impl EntryStore for MemcachedServer {
    async fn get(&self, names: Vec<u128>) -> Result<Vec<Option<Bytes>>, BoxError> {
        let _permit = self.permits.acquire().await?;
        let mut connection = self.connection().await?;
        let keys: Vec<String> = names.into_iter().map(key).collect();
        let found = connection.get(&keys).await;
        self.release(connection, found)
    }

    async fn put(&self, name: u128, entry: Bytes) -> Result<(), BoxError> {
        let _permit = self.permits.acquire().await?;
        let mut connection = self.connection().await?;
        let stored = connection.set(&key(name), &entry, ENTRY_SECONDS_MAX).await;
        self.release(connection, stored)
    }
}

impl fmt::Debug for MemcachedServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MemcachedServer({})", self.address)
    }
}
