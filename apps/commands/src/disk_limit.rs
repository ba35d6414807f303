//! The limit on the data folder, for `vivace retention` and `vivace restore`.
//! Does not own: keeping it (`vivace_disk`).

use anyhow::{Context, Result};
use vivace_disk::{DiskLimit, LimitPreview, confirm_limit, forget_limit, held_limit, preview_limit};
use vivace_ledger::PartitionState;
use vivace_model::UnixNanos;
use vivace_operate::installation::Locations;

/// What the limit would delete of these blocks; none if no limit applies to them.
pub(crate) async fn preview(
    locations: &Locations,
    states: Vec<PartitionState>,
    now: UnixNanos,
) -> Result<Option<LimitPreview>> {
    let Some(limit) = locations.disk_limit.filter(|_| has_own_blocks(locations)) else {
        return Ok(None);
    };
    let preview =
        preview_limit(limit, &mut locations.meter()?, locations.open_data_folder()?, states, now).await;
    preview.map(Some).context("failed to measure the data folder")
}

/// Lets the keeper apply the limit without a day to undo it. Returns the limit that stays on hold, if it has another.
pub(crate) async fn confirm(locations: &Locations, now: UnixNanos) -> Result<Option<DiskLimit>> {
    if !has_own_blocks(locations) {
        return Ok(None);
    }

    let folder = locations.open_data_folder()?;
    let limit = locations.disk_limit;
    if let Some(limit) = limit {
        confirm_limit(&*folder, limit, now).await.context("failed to store the confirmation")?;
    }

    let held = held_limit(&*folder).await.context("failed to read the record of the disk limit")?;
    Ok(held.filter(|held| Some(*held) != limit))
}

/// Gives restored blocks a day before the limit deletes any of them.
pub(crate) async fn forget(locations: &Locations) -> Result<()> {
    if !has_own_blocks(locations) {
        return Ok(());
    }
    forget_limit(&*locations.open_data_folder()?)
        .await
        .context("failed to update the record of the disk limit")
}

/// Whether a limit on the data folder applies to blocks.
fn has_own_blocks(locations: &Locations) -> bool {
    locations.storage_url.is_empty() && !locations.log.is_kafka()
}
