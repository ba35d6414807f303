//! Carries the points that a backup had before a run over into its new manifest.
//! Guarantee: a point that stays has no trace of the journal of redactions. No point leaves before its time without a
//! warning, and none that has what the installation has lost.

use std::cmp::Reverse;

use object_store::path::Path;

use super::archive::Backup;
use super::destination::{Destination, Needed};
use super::files::Copier;
use super::manifest::Manifest;
use super::points::{self, Keep, RestorePoint};
use super::purge::Purge;
use super::records::LogSource;
use super::succession::{Succession, succession};
use crate::Bucket;
use crate::admin_error::{AdminError, Result};

pub(super) struct Earlier<'a> {
    pub(super) from: &'a Bucket,
    pub(super) log: &'a LogSource,
    pub(super) to: &'a Destination,
    pub(super) previous: &'a Backup,
    pub(super) copier: &'a Copier,
    pub(super) keep: Keep,
    /// What the destination can still take.
    pub(super) room_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Carried {
    /// The files of the points that stay.
    pub(super) needed: Needed,
    /// The blocks that were written without redacted traces, and their sizes.
    pub(super) written: Vec<(Path, u64)>,
    pub(super) warnings: Vec<String>,
}

impl Earlier<'_> {
    /// Lists the points that stay in the new manifest, without the traces that were redacted since the last run.
    pub(super) async fn carry_over(&self, newest: &mut Manifest) -> Result<Carried> {
        let last = &self.previous.manifest;
        let mut carried = Carried::default();
        let succession = self.follow(newest, &mut carried.warnings).await?;

        let purge = Purge::of_new_redactions(self.from, self.to, last, newest, self.copier, self.room_bytes);
        let mut purge = purge.await?;

        // A purge may lack the room for a point, so none may stand in for another then.
        let may_thin = purge.is_none();
        let mut aged = self.aged_points(newest, &mut carried.warnings);
        if succession == Succession::Salvaged
            && self.keep.rescues
            && let Some(number) = points::note_salvage(&mut aged)
        {
            carried.warnings.push(format!(
                "the ledger was salvaged, and may lack the oldest spans of restore point {number}. That point stays for \
                 30 days"
            ));
        }
        let mut kept = points::kept(aged, newest.point(), self.keep, may_thin);
        let all: Vec<_> = kept.iter().cloned().chain([newest.point()]).collect();
        let protected = points::protected(&all);

        // The most valuable points get the room for a purge.
        kept.sort_by_key(|point| Reverse((protected.contains(&point.number), point.number)));
        for point in kept {
            let is_protected = protected.contains(&point.number);
            let carry = self.carry(&point, is_protected, purge.as_mut(), &mut carried.warnings);
            let Some(manifest) = Box::pin(carry).await? else { continue };

            carried.needed.add(&manifest);
            let RestorePoint { superseded, is_seamless, precedes_salvage, .. } = point;
            newest.earlier.push(RestorePoint {
                superseded,
                is_seamless,
                precedes_salvage,
                ..manifest.point()
            });
        }

        newest.earlier.sort_by_key(|point| point.number);
        carried.written.extend(purge.iter().flat_map(Purge::written));
        Ok(carried)
    }

    /// The points of the backup, older by the time since the last run as far as that is credible.
    fn aged_points(&self, newest: &mut Manifest, warnings: &mut Vec<String>) -> Vec<RestorePoint> {
        let last = &self.previous.manifest;
        newest.pace.clone_from(&last.pace);
        let elapsed = newest.pace.step(last.begun, newest.begun);

        let would_delete_all = !last.earlier.is_empty()
            && !self.keep.period.is_zero()
            && newest.begun.since(last.begun) >= self.keep.period;
        if newest.begun < last.begun {
            warnings.push(format!(
                "this machine's clock is behind the time of restore point {}: check it. Higher numbers are later \
                 points, whatever their times say",
                last.number
            ));
        } else if elapsed.is_none() && would_delete_all {
            warnings.push(format!(
                "the last backup is of {}, and this machine's clock says {}. In case it is wrong, that time does not \
                 count towards --keep",
                last.begun.date(),
                newest.begun.date()
            ));
        }

        let mut points = self.previous.points.clone();
        points::age(&mut points, elapsed.unwrap_or_default(), newest.begun);
        points
    }

    /// Notes how the new point follows the last one.
    async fn follow(&self, newest: &mut Manifest, warnings: &mut Vec<String>) -> Result<Succession> {
        let succession = succession(self.from, self.log, self.previous, newest).await?;
        newest.is_seamless = succession == Succession::Seamless;

        if succession == Succession::Fork {
            warnings.push(format!(
                "this data does not go on from restore point {}, and lacks its newest spans. That is right after \
                 restoring an earlier point. If two servers back up to this destination, give each its own",
                self.previous.manifest.number
            ));
        }
        Ok(succession)
    }

    /// The manifest by which a point stays; `None` if it cannot.
    async fn carry(
        &self,
        point: &RestorePoint,
        is_protected: bool,
        purge: Option<&mut Purge<'_>>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Manifest>> {
        let number = point.number;
        let backup = match self.previous.at(number).await {
            Err(error) if error.unusable_file().is_some() => {
                warnings.push(format!("restore point {number} is lost: {error}"));
                return Ok(None);
            }
            opened => opened?,
        };
        let manifest = match purge {
            Some(purge) => Box::pin(purge.rewrite(&backup)).await?,
            None => Some(backup.manifest),
        };

        let Some(manifest) = manifest else {
            if is_protected {
                return Err(AdminError::Refused(format!(
                    "the destination has no room to remove redacted traces from restore point {number}, which has \
                     spans that the installation has lost. Make room, or delete it with `--forget-earlier`"
                )));
            }
            warnings.push(format!("restore point {number} was deleted: there is no room to redact it"));
            return Ok(None);
        };

        // The copies of the last point may be damaged.
        if manifest.id != point.id || manifest.id == self.previous.manifest.id {
            self.to.write_copies(&manifest).await?;
        }
        Ok(Some(manifest))
    }
}
