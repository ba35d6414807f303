//! Reads back some of the blocks that a backup has, so that a run copies damaged ones again while it still can.
//! Guarantee: however often backups run, they read all blocks in about [`SCRUB_PERIOD`].

use std::collections::HashMap;
use std::time::Duration;

use object_store::path::Path;
use vivace_model::UnixNanos;

use super::archive::Backup;
use super::error::{BackupError, Result};
use super::files::{Checksum, Copier};
use super::manifest::{BLOCKS, Files};

const SCRUB_PERIOD: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Each run reads this much, and so all of a small backup.
const SCRUB_BYTES_MIN: u64 = 64 << 20;

/// The files of the previous point, after some were read back.
#[derive(Debug, Default)]
pub(super) struct Scrubbed {
    /// The files that are not known to be damaged.
    pub(super) sound: Files,
    pub(super) damage: Vec<BackupError>,
    /// The last block that was read.
    pub(super) last: String,
}

pub(super) async fn scrub(
    previous: Option<&Backup>,
    present: &HashMap<Path, u64>,
    now: UnixNanos,
    copier: &Copier,
) -> Result<Scrubbed> {
    let Some(Backup { store, manifest, .. }) = previous else { return Ok(Scrubbed::default()) };
    let mut blocks = manifest.files_in(&Path::from(BLOCKS));
    let next = blocks.partition_point(|block| block.path.as_ref() <= manifest.scrubbed_to.as_str());
    blocks.rotate_left(next);

    let share = now.since(manifest.begun).as_secs_f64() / SCRUB_PERIOD.as_secs_f64();
    let all_bytes: u64 = blocks.iter().map(|block| block.bytes).sum();
    let mut budget = SCRUB_BYTES_MIN.max((all_bytes as f64 * share) as u64);
    let mut last = String::new();
    // The listing shows a missing or truncated block at no cost.
    blocks.retain(|block| {
        let is_due = budget > 0;
        if is_due {
            budget = budget.saturating_sub(block.bytes);
            last = block.path.to_string();
        }
        is_due || present.get(&block.path) != Some(&block.bytes)
    });

    let mut sound = manifest.files.clone();
    for block in &blocks {
        sound
            .entry(block.path.to_string())
            .and_modify(|file| *file = Checksum { is_verified: true, ..*file });
    }
    let damage = copier.copy_all(blocks, store, None).await?;
    for path in damage.iter().filter_map(BackupError::unusable_file) {
        sound.remove(path.as_ref());
    }
    Ok(Scrubbed { sound, damage, last })
}
