//! What `vivace backup`, `restore` and `move` share: the location of a backup, the target, and progress.

use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use object_store::ObjectStore;
use tokio::time::timeout;
use vivace_log::SharedLog;
use vivace_operate::backup::{Contents, Copier};

use super::{bytes, shown};
use crate::settings::Settings;
use crate::{explain, kafka_tokens, print_error, topics};

const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// The folder that the location of a backup names, unless it is in a bucket.
pub(super) fn folder(location: &str) -> Result<Option<PathBuf>> {
    let path = location.strip_prefix("file://").filter(|path| path.starts_with('/')).unwrap_or(location);
    Ok(if path.contains("://") { None } else { Some(path::absolute(path)?) })
}

/// Opens the location of a backup, and makes sure that it answers.
pub(super) async fn open(location: &str) -> Result<Arc<dyn ObjectStore>> {
    let url =
        folder(location)?.map_or_else(|| location.to_owned(), |path| format!("file://{}", path.display()));
    let opened = async {
        let store = vivace_storage::open_existing(&url, Path::new(""))?;
        store.list_with_delimiter(None).await?;
        anyhow::Ok(store)
    };
    // The errors of a store name the setting that its URL usually comes from.
    opened.await.map_err(|error| anyhow!(explain(&error).replace("VIVACE_STORAGE_URL", "the backup's URL")))
}

/// Refuses to let root create files that the owner of the data folder could not change.
pub(super) fn require_owner(settings: &Settings) -> Result<()> {
    let folder = &settings.process.data_dir;
    let is_foreign = folder.metadata().is_ok_and(|folder| folder.uid() != 0);
    ensure!(
        !(is_foreign && rustix::process::geteuid().is_root()),
        "{} belongs to another user: run this command as that user, for the package with `sudo vivace service run`",
        folder.display()
    );
    Ok(())
}

/// Opens the log of the settings, and creates its topics with at least this many partitions.
pub(super) async fn target_log(settings: &Settings, partitions: u32) -> Result<SharedLog> {
    let mut settings = settings.clone();
    if settings.topics.partitions < partitions {
        print_error(&format!("The data has {partitions} partitions, so the topics get as many."));
        settings.topics.partitions = partitions;
    }
    settings.topics.grow |= !settings.log().is_kafka();
    let (dir, tokens) = (settings.process.data_dir.join("log"), kafka_tokens::start(&settings.kafka)?);
    let log = settings.log().open(&dir, &vivace_log::Metrics::default(), tokens)?;
    let found = topics::ensure_all(&*log, &settings, drop).await?.counts.writable();
    ensure!(
        found >= partitions,
        "the data has {partitions} partitions, but the topics only {found}: add partitions, or set VIVACE_TOPICS_GROW=true"
    );
    Ok(log)
}

/// Reports on stderr how far long work has come.
pub(super) async fn with_progress<T>(copier: &Copier, work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    loop {
        match timeout(PROGRESS_EVERY, &mut work).await {
            Ok(done) => return done,
            Err(_) => print_error(&format!("{} so far", bytes(copier.bytes()))),
        }
    }
}

pub(super) fn describe(contents: Contents) -> String {
    let Contents { begun, spans, records, .. } = contents;
    let (begun, size) = (shown(begun), bytes(contents.bytes));
    format!("The backup of {begun} has {size}: {spans} spans in blocks, and {records} records of the log.")
}
