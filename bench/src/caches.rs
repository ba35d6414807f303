//! Measures queries by where they find what they read of blocks: in a slow S3 server, in memory, on disk, in memcached.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use futures::TryStreamExt;
use object_store::local::LocalFileSystem;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_integration_tests::{Memcached, S3Server};

use crate::{Cost, SearchCase, Server};

/// Where blocks and ledger are in the bucket.
const PREFIX: &str = "bench";
/// How long caches are written in the background after a query.
const WRITES: Duration = Duration::from_secs(1);

/// The same query four times.
#[derive(Clone, Copy, Debug)]
pub struct CacheReport {
    /// With nothing cached.
    pub cold: Cost,
    /// Again.
    pub memory: Cost,
    /// After a restart, with what was written to disk.
    pub disk: Cost,
    /// After a restart, with what was written to memcached.
    pub memcached: Cost,
}

/// Starts an S3 server that holds a copy of the blocks and the ledger in `data`, and returns the settings of a server
/// of Vivace that uses it.
///
/// # Errors
/// When it does not start, or a file cannot be copied.
pub async fn copy_to_s3(data: &Path) -> Result<(S3Server, Vec<(String, String)>)> {
    let server = S3Server::start().await?;
    let (from, to) = (LocalFileSystem::new_with_prefix(data.join("store"))?, server.store(PREFIX)?);
    let mut files = from.list(None);
    while let Some(file) = files.try_next().await? {
        to.put(&file.location, from.get(&file.location).await?.bytes().await?.into()).await?;
    }
    let mut settings = server.environment();
    settings.push(("VIVACE_STORAGE_URL".into(), server.url(PREFIX)));
    Ok((server, settings))
}

/// Runs a query for spans in `range` (seconds since the epoch), with `settings` and a store that answers each request
/// for a block after `latency`. `cache` is a folder that is emptied.
///
/// # Errors
/// When a server does not start, or does not answer.
pub async fn measure_caches(
    case: &SearchCase,
    [binary, data, cache]: [&Path; 3],
    settings: &[(String, String)],
    latency: Duration,
    range: &Range<u64>,
) -> Result<CacheReport> {
    if cache.exists() {
        std::fs::remove_dir_all(cache)?;
    }
    let memcached = Memcached::start().await?;
    let on_disk = ("VIVACE_CACHE_DISK_FOLDER", cache.display().to_string());
    let shared = ("VIVACE_CACHE_MEMCACHED_SERVERS", memcached.address());
    let start = async |caches: &[(&str, String)]| {
        let slow = ("VIVACE_FAIL_POINTS", format!("store.read=sleep({})", latency.as_millis()));
        let more = caches.iter().chain([&slow]).map(|(name, value)| ((*name).to_owned(), value.clone()));
        Server::start(binary, data, &settings.iter().cloned().chain(more).collect::<Vec<_>>()).await
    };
    let server = start(&[on_disk.clone(), shared.clone()]).await?;
    let cold = case.cost(&server, range).await?;
    let memory = case.cost(&server, range).await?;
    tokio::time::sleep(WRITES).await;
    server.kill()?;
    let server = start(&[on_disk]).await?;
    let disk = case.cost(&server, range).await?;
    server.kill()?;
    let memcached = case.cost(&start(&[shared]).await?, range).await?;
    Ok(CacheReport { cold, memory, disk, memcached })
}
