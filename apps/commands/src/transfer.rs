//! What `vivace backup`, `restore` and `move` share: the site that they work on, progress, and their words.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use tokio::time::timeout;
use vivace_cli::print_error;
use vivace_cli::times::shown;
use vivace_ledger::ledger_folder;
use vivace_log::SharedLog;
use vivace_model::counted;
use vivace_model::quantity::bytes;
use vivace_operate::backup::{Backup, Copier, RestorePoint, before_loss};
use vivace_operate::installation::Site;

use crate::settings::CommandSettings;

const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// The data folder and the bucket of the settings. The client waits for a bucket that is slow or busy.
pub(crate) async fn open_site(settings: &CommandSettings) -> Result<Site> {
    let locations = &settings.locations;
    locations.refuse_old_settings()?;
    let store =
        vivace_storage::open_for_transfer(&locations.storage_url, &locations.data_dir, &ledger_folder())
            .await?;
    Ok(locations.site(store)?)
}

/// Refuses to let root create files that the owner of the data folder could not change.
pub(crate) fn require_owner(settings: &CommandSettings) -> Result<()> {
    let folder = &settings.locations.data_dir;
    let is_foreign = folder.metadata().is_ok_and(|folder| folder.uid() != 0);
    ensure!(
        !(is_foreign && rustix::process::geteuid().is_root()),
        "{} belongs to another user: run this command as that user, for the package with `sudo vivace service run`",
        folder.display()
    );
    Ok(())
}

/// Opens the log of the settings, and creates its topics with at least this many partitions.
pub(crate) async fn target_log(settings: &CommandSettings, partitions: u32) -> Result<SharedLog> {
    let mut config = settings.locations.log.clone();
    if config.topics.partitions < partitions {
        print_error(&format!("The data has {partitions} partitions, so the topics get as many."));
        config.topics.partitions = partitions;
    }
    config.topics.grow |= !config.is_kafka();

    let dir = settings.locations.data_dir.join("log");
    let log = config.open(&dir, &vivace_log::Metrics::default(), settings.server.kafka_tokens()?)?;
    let found = settings.server.ensure_topics(&*log, &config).await?;
    ensure!(
        found >= partitions,
        "the data has {partitions} partitions, but the topics only {found}: add partitions, or set VIVACE_TOPICS_GROW=true"
    );
    Ok(log)
}

/// Reports on stderr how far long work has come.
pub(crate) async fn with_progress<T>(copier: &Copier, work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    loop {
        if let Ok(done) = timeout(PROGRESS_EVERY, &mut work).await {
            return done;
        }
        print_error(&match (copier.written_bytes(), copier.checked_bytes()) {
            (written, 0) => format!("{} so far", bytes(written)),
            (0, checked) => format!("{} so far, checked", bytes(checked)),
            (written, checked) => format!("{} so far, and {} checked", bytes(written), bytes(checked)),
        });
    }
}

/// Removes what interrupted attempts have left in a store that is a folder. No process may run on it.
pub(crate) fn clean_up_store(settings: &CommandSettings) -> Result<()> {
    let locations = &settings.locations;
    if !vivace_storage::is_local(&locations.storage_url) {
        return Ok(());
    }
    let store = locations.store_name()?;
    let cleaned =
        ["blocks", "ledger"].iter().try_for_each(|name| remove_leftovers(&Path::new(&store).join(name)));
    cleaned.with_context(|| format!("all data is there, but {store} was not cleaned up"))
}

/// Whether a file has the name under which the store of a folder writes it, before it renames it.
pub(crate) fn is_partial_file(name: &str) -> bool {
    name.rsplit_once('#').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// Removes what the store of a folder does not list: empty folders, and partial files (`name#1`) of a killed command.
pub(crate) fn remove_leftovers(folder: &Path) -> io::Result<()> {
    if !folder.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_leftovers(&entry.path())?;
        } else if is_partial_file(&entry.file_name().to_string_lossy()) {
            fs::remove_file(entry.path())?;
        }
    }
    if fs::read_dir(folder)?.next().is_none() { fs::remove_dir(folder) } else { Ok(()) }
}

pub(crate) fn describe(point: &RestorePoint) -> String {
    format!(
        "The backup of {} has {}: {} spans in blocks, and {} records of the log. It is restore point {}.",
        shown(point.begun),
        bytes(point.bytes),
        point.block_spans,
        point.records,
        point.number
    )
}

/// A warning if the newest point lacks most spans of an earlier one.
pub(crate) fn describe_loss(backup: &Backup) -> Option<String> {
    let earlier = before_loss(backup.points())?;
    let number = earlier.point.number;
    Some(format!(
        "the newest restore point has {}, but point {number} of {} has {}. If that loss is a mistake, restore with \
         `--point {number}`: it stays until {}. If not, `vivace backup --forget-earlier` deletes it",
        counted(backup.points().last()?.spans(), "span"),
        shown(earlier.point.begun),
        earlier.point.spans(),
        shown(earlier.until)
    ))
}

pub(crate) fn warn_of(warnings: &[String]) {
    for warning in warnings {
        print_error(&format!("warning: {warning}."));
    }
}
