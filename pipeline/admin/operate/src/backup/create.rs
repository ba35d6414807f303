//! Adds a restore point to a backup, beside processes that go on writing and deleting.
//!
//! ```text
//! prove that it is ours ─► make room ─► read some blocks back ─► copy ─► purge earlier points ─► commit ─► delete
//! ```
//!
//! Guarantee: the points stay complete until the manifest that replaces them exists.

use std::collections::HashMap;
use std::sync::Arc;

use object_store::path::Path;
use tracing::warn;
use vivace_model::causes;

use super::archive::Backup;
use super::destination::{Destination, delete};
use super::earlier::{Carried, Earlier};
use super::files::Copier;
use super::lineage::require_same_installation;
use super::manifest::Manifest;
use super::point_writer::PointWriter;
use super::points::Keep;
use super::records::LogSource;
use super::room::make_room;
use super::run::Run;
use super::scrub::scrub;
use super::target::Unfinished;
use crate::Bucket;
use crate::admin_error::{AdminError, Result};
use crate::installation::InstallationId;

/// A backup that was just made.
#[derive(Debug)]
pub struct Created {
    /// The backup, at its new point.
    pub backup: Backup,
    /// The size of the files that no point needs any more.
    pub deleted_bytes: u64,
    /// What the operator should know, although the new point lacks nothing because of it.
    pub warnings: Vec<String>,
}

/// Adds a point with the spans of a bucket and its log to the backup in `to`. It keeps damaged blocks as they are,
/// leaves out what else is damaged, and names both in [`Backup::omissions`].
///
/// # Errors
/// [`AdminError::Refused`] if `to` has other files, a backup that this installation cannot continue, or too little
/// room; or something cannot be copied.
pub async fn create(
    from: &Bucket,
    log: &LogSource,
    to: &Destination,
    keep: Keep,
    copier: &Copier,
) -> Result<Created> {
    let begun = from.clock.now();
    Unfinished::refuse(&*from.store).await?;
    let partitions = log.partitions(&from.topic).await?;
    if let Some(last) = from.partitions().await?.pop().filter(|last| last.0 >= partitions) {
        return Err(AdminError::Refused(format!("the ledger has partition {last}, but the topic does not")));
    }

    to.label().await?;
    // The manifest comes before the listing. If that has files of a later backup, this one fails and deletes nothing.
    let mut previous = open_previous(to).await?;
    let installation = identify(from, log, previous.as_ref()).await?;
    let mut present = to.list().await?;
    let mut warnings = Vec::new();
    let freed_bytes = make_room(from, to, &mut previous, &mut present, keep, &mut warnings).await?;

    let scrubbed = scrub(previous.as_ref(), &present, begun, copier).await?;
    let writer = PointWriter::new(from, &*to.store, copier);
    let run = Run { from, log, to: &to.store, writer: &writer, present: &present, scrubbed: &scrubbed };
    let (mut manifest, replaced) = Box::pin(run.copy(partitions, begun)).await?;
    warnings.extend(scrubbed.damage.iter().map(|damage| describe_repair(damage, &manifest)));
    manifest.number = previous.as_ref().map_or(0, |backup| backup.commit) + 1;
    manifest.installation = installation;

    let mut carried = Carried::default();
    if let Some(previous) = &previous {
        let room_bytes = to.free_bytes.unwrap_or(u64::MAX).saturating_add(freed_bytes);
        let room_bytes = room_bytes.saturating_sub(copier.written_bytes());
        let earlier = Earlier { from, log, to, previous, copier, keep, room_bytes };
        carried = Box::pin(earlier.carry_over(&mut manifest)).await?;
    }
    let Carried { mut needed, written, warnings: of_earlier } = carried;
    warnings.extend(of_earlier);
    needed.add(&manifest);
    to.write_copies(&manifest).await?;
    to.commit(manifest.number, &manifest).await?;

    let mut unneeded: HashMap<Path, u64> = present.into_iter().chain(replaced).chain(written).collect();
    unneeded.retain(|path, _| !needed.contains(path));
    delete(&*to.store, unneeded.keys()).await.map_err(|error| AdminError::CleanUp(Box::new(error)))?;

    let deleted_bytes = freed_bytes + unneeded.values().sum::<u64>();
    let backup = Backup::new(Arc::clone(&to.store), manifest.number, manifest);
    warnings.extend(backup.copied_damage());
    Ok(Created { backup, deleted_bytes, warnings })
}

async fn open_previous(to: &Destination) -> Result<Option<Backup>> {
    match Backup::open(Arc::clone(&to.store)).await {
        Err(error) if error.unusable_file().is_some() => Err(AdminError::Refused(format!(
            "{error}, and it has no sound copy. So nothing says whose backup this is: delete it, or use another \
             destination"
        ))),
        Ok(Some(backup)) if backup.manifest.spans_by_day.is_none() => Err(AdminError::Refused(
            "the destination has a backup of version 0.4, which can be restored but not continued: choose a new \
             destination. Redactions do not reach the old one, so delete it once the new backup is complete"
                .into(),
        )),
        opened => opened,
    }
}

/// The identity of the installation, once it is proven that the backup is its own.
async fn identify(
    from: &Bucket,
    log: &LogSource,
    previous: Option<&Backup>,
) -> Result<Option<InstallationId>> {
    let id = InstallationId::read(&*from.store).await?;
    if let Some(previous) = previous {
        Box::pin(require_same_installation(from, log, id.as_ref(), previous)).await?;
    }
    if id.is_some() {
        return Ok(id);
    }

    let of_backup = previous.and_then(|backup| backup.manifest.installation.clone());
    match InstallationId::ensure(from, of_backup.clone()).await {
        Ok(id) => Ok(Some(id)),
        // The keys of a backup may only allow reading. The ledger then proves whose backup it is.
        Err(error) => {
            warn!(
                error = causes(&error),
                "the installation has no identity yet, and gets one at its next start"
            );
            Ok(of_backup)
        }
    }
}

fn describe_repair(damage: &AdminError, manifest: &Manifest) -> String {
    match damage.unusable_file().is_some_and(|path| manifest.files.contains_key(path.as_ref())) {
        true => format!("in the backup, {damage}. It was copied again; check the destination's disk"),
        false => format!("in the backup, {damage}. Earlier restore points lack its spans"),
    }
}
