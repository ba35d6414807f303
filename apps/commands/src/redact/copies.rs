//! Says where redacted spans remain outside of blocks, and for how long. Deletes the files that no store lists.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use vivace_model::UnixNanos;
use vivace_model::duration_text::format_duration;
use vivace_operate::installation::Moved;
use vivace_storage::UNUSED_CACHED_MAX;

use crate::settings::CommandSettings;
use crate::transfer::is_partial_file;

/// One line for each place.
pub(super) fn describe(settings: &CommandSettings) -> String {
    let mut copies = if settings.locations.log.is_kafka() { on_kafka(settings) } else { Vec::new() };
    copies.push(
        "backups: until the next `vivace backup` to each destination, which purges these traces from all its \
         restore points. A query does not find traces that only backups still have: remove those by --trace-id, or \
         delete the older points by `vivace backup --forget-earlier`"
            .into(),
    );
    copies.push(format!(
        "disk caches of other queriers, and memcached: at most {}; memory: until it is reused",
        format_duration(UNUSED_CACHED_MAX)
    ));
    copies.push(
        "values in the names and queries of saved views, which `vivace saved` lists: until they are deleted"
            .into(),
    );
    copies.push("labels and exemplars of span metrics in Prometheus: for its retention".into());

    if !settings.locations.storage_url.is_empty() {
        copies.push(
            "versions, replicas and soft-deleted files of the bucket: until its lifecycle rules delete them"
                .into(),
        );
    }
    let history_url = &settings.history_url;
    if !history_url.is_empty() {
        copies.push(format!(
            "the old Tempo at {history_url}: remove the traces there, too. After a redaction, queries ask it only with \
             VIVACE_QUERY_FRONTEND_HISTORY_DESPITE_REDACTIONS=true"
        ));
    }
    format!("\ncopies that a redaction does not delete at once:\n- {}\n", copies.join("\n- "))
}

/// An old store or log that a move has left in the data folder. Nothing expires there.
pub(super) fn left_by_move(settings: &CommandSettings) -> Option<PathBuf> {
    let is_moved = |moved: &Moved| settings.locations.data_dir.join(moved.mark()).exists();
    let folders = [Moved::Store, Moved::Log].into_iter().filter(is_moved);
    folders.map(|moved| settings.locations.folder_of(moved)).find(|folder| folder.exists())
}

/// Deletes the halves of files with values of spans that a killed process has left in a store that is a folder. Nothing
/// can read them, and an upload that loses its file is repeated.
pub(super) fn delete_partial_files(settings: &CommandSettings, written_before: UnixNanos) -> Result<()> {
    if !vivace_storage::is_local(&settings.locations.storage_url) {
        return Ok(());
    }
    let store = PathBuf::from(settings.locations.store_name()?);
    for folder in ["blocks", "digests", "saved", "watch", "metrics-generator"].map(|name| store.join(name)) {
        delete_partial_below(&folder, written_before).with_context(|| {
            format!("the traces are removed, but {} was not cleaned up", folder.display())
        })?;
    }
    Ok(())
}

fn delete_partial_below(path: &Path, written_before: UnixNanos) -> io::Result<()> {
    let delete = || {
        let metadata = path.symlink_metadata()?;
        if metadata.is_dir() {
            return fs::read_dir(path)?
                .try_for_each(|entry| delete_partial_below(&entry?.path(), written_before));
        }
        let written = UnixNanos::from_secs(metadata.mtime().cast_unsigned());
        let is_partial = path.file_name().is_some_and(|name| is_partial_file(&name.to_string_lossy()));
        if is_partial && written <= written_before { fs::remove_file(path) } else { Ok(()) }
    };
    match delete() {
        // A running process deletes and renames files, too.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}

fn on_kafka(settings: &CommandSettings) -> Vec<String> {
    let topics = &settings.locations.log.topics;
    vec![
        format!(
            "records in the topic {}: {} (VIVACE_TOPICS_RETENTION) plus a segment; `vivace topics ensure` shows if \
             the topic has other settings",
            topics.spans,
            format_duration(topics.retention)
        ),
        format!(
            "rejected records in {}: {} (VIVACE_TOPICS_REJECTED_RETENTION) plus a segment",
            topics.rejected,
            format_duration(topics.rejected_retention)
        ),
        orphans(settings),
        "labels of span metrics in checkpoints: while their series is active".into(),
    ]
}

fn orphans(settings: &CommandSettings) -> String {
    let compactor = &settings.compactor;
    if compactor.orphans_every.is_zero() {
        return "files that a crash has left: until you delete them; `vivace audit` lists them".into();
    }
    let lifetime = format_duration(compactor.orphan_age_min.saturating_add(compactor.orphans_every));
    format!("files that a crash has left: at most {lifetime} (by VIVACE_COMPACTOR_ORPHAN_AGE_MIN)")
}
