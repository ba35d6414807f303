//! Reads a backup: finds its restore points, and the files of one.
//! Guarantee: a point exists once its manifest does, and that names every file with its checksum. One damaged copy of
//! a manifest or of the ledger costs nothing.

use std::sync::Arc;

use bytes::Bytes;
use object_store::ObjectStore;
use object_store::path::Path;
use vivace_ledger::ledger_folder;
use vivace_model::Partition;

use super::damaged;
use super::files::{Copier, SourceFile, read, sizes};
use super::manifest::{MANIFESTS, Manifest, RUNS, bucket_folders};
use super::points::RestorePoint;
use crate::admin_error::{AdminError, Result, failed};
use crate::installation::InstallationId;
use crate::redact::journal;

/// A backup, at one of its restore points.
#[derive(Debug)]
pub struct Backup {
    pub(super) store: Arc<dyn ObjectStore>,
    /// The highest number in `manifests/`.
    pub(super) commit: u64,
    pub(super) manifest: Manifest,
    /// All points, oldest first.
    pub(super) points: Vec<RestorePoint>,
}

impl Backup {
    /// Reads the newest point of the backup in a store; `None` if none was completed there.
    ///
    /// # Errors
    /// If no copy of the manifest can be read, or it has a newer format.
    pub async fn open(store: Arc<dyn ObjectStore>) -> Result<Option<Self>> {
        let number = |path: &Path| path.filename()?.strip_suffix(".json.zst")?.parse::<u64>().ok();
        let commit = sizes(&*store, MANIFESTS).await?.keys().filter_map(number).max();

        let manifest = match commit {
            None => newest_copy(&*store).await?,
            Some(commit) => match read_manifest(&*store, &Manifest::path(commit)).await {
                Err(error) if error.unusable_file().is_some() => {
                    Some(newest_copy(&*store).await?.ok_or(error)?)
                }
                read => Some(read?),
            },
        };
        let Some(mut manifest) = manifest else { return Ok(None) };

        let commit = commit.unwrap_or(0).max(manifest.number);
        // Version 0.4 does not number its points.
        if manifest.number == 0 {
            manifest.number = commit;
        }
        Ok(Some(Self::new(store, commit, manifest)))
    }

    pub(super) fn new(store: Arc<dyn ObjectStore>, commit: u64, newest: Manifest) -> Self {
        let mut points = newest.earlier.clone();
        points.push(newest.point());
        Self { store, commit, manifest: newest, points }
    }

    /// The same backup at another point.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if there is no such point; or no copy of its manifest can be read.
    pub async fn at(&self, number: u64) -> Result<Self> {
        let Some(point) = self.points.iter().find(|point| point.number == number) else {
            let numbers: Vec<_> = self.points.iter().map(|point| point.number.to_string()).collect();
            return Err(AdminError::Refused(format!(
                "the backup has no restore point {number}, only {}",
                numbers.join(", ")
            )));
        };
        let mut manifest = match point.id == self.manifest.id {
            true => self.manifest.clone(),
            false => read_either_copy(&*self.store, &point.id).await?,
        };

        // Identity and redactions belong to the whole backup.
        manifest.installation.clone_from(&self.manifest.installation);
        let journal = self.manifest.files.iter().filter(|(name, _)| name.starts_with(journal::FOLDER));
        manifest.files.extend(journal.map(|(name, checksum)| (name.clone(), *checksum)));

        Ok(Self {
            store: Arc::clone(&self.store),
            commit: self.commit,
            manifest,
            points: self.points.clone(),
        })
    }

    /// The point that is opened.
    #[must_use]
    pub fn point(&self) -> RestorePoint {
        self.manifest.point()
    }

    /// All points, oldest first.
    #[must_use]
    pub fn points(&self) -> &[RestorePoint] {
        &self.points
    }

    /// The number of partitions of the topic.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.manifest.partitions.len() as u32
    }

    /// What the point has no sound copy of, because it was damaged when the point was made.
    #[must_use]
    pub fn omissions(&self) -> &[String] {
        &self.manifest.omissions
    }

    /// Whether the installation had redacted traces by its last backup.
    pub(crate) fn has_redactions(&self) -> bool {
        !self.manifest.files_in(&Path::from(journal::FOLDER)).is_empty()
    }

    /// The number of blocks that the point has only a damaged copy of.
    #[must_use]
    pub fn damaged_blocks(&self) -> usize {
        self.manifest.files_in(&damaged::folder()).len()
    }

    /// The damage that the point has copied from its installation.
    #[must_use]
    pub fn copied_damage(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for file in self.manifest.files_in(&damaged::folder()) {
            lines.push(format!(
                "the backup keeps the damaged block {} as it was found, and a restore brings it back like that",
                file.target
            ));
        }
        for (name, checksum) in &self.manifest.files {
            if checksum.has_harmless_damage {
                lines.push(format!(
                    "{name} was copied with damaged fingerprints or indexes, but its spans are sound"
                ));
            }
        }
        lines
    }

    /// Reads every file of the point, and returns an error for each that is missing or damaged.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn check(&self, copier: &Copier) -> Result<Vec<AdminError>> {
        let mut problems =
            copier.copy_all(self.manifest.files_in(&Path::default()), &self.store, None).await?;

        let mut manifests = vec![Manifest::path(self.commit)];
        // Version 0.4 writes no copies.
        if self.manifest.spans_by_day.is_some() {
            manifests.extend(Manifest::copies(&self.manifest.id));
        }
        for path in manifests {
            match read_manifest(&*self.store, &path).await {
                Err(error) if error.unusable_file().is_some() => problems.push(error),
                read => drop(read?),
            }
        }
        Ok(problems)
    }

    /// The files of a partition's ledger, with their paths in a bucket.
    pub(super) async fn ledger_files(&self, partition: Partition) -> Result<Vec<(Path, Bytes)>> {
        let chain = ledger_folder().join(self.manifest.topic.as_str()).join(partition.to_string());
        let mut files = Vec::new();
        for path in self.bucket_paths(&chain) {
            let content = self.bucket_file(&path).await?;
            files.push((path, content));
        }
        Ok(files)
    }

    /// The paths in a bucket of the identity, the overrides and the incidents.
    pub(super) fn settings_paths(&self) -> Vec<Path> {
        let mut paths = self.bucket_paths(&Path::default());
        // Besides the chains, this leaves out `ledger/layout.json`, which backups of 0.7 and earlier have.
        paths.retain(|path| !path.prefix_matches(&ledger_folder()) || *path == InstallationId::path());
        paths
    }

    fn bucket_paths(&self, below: &Path) -> Vec<Path> {
        let [folder, _] = bucket_folders(&self.manifest.id);
        let files = self.manifest.files_in(&folder.parts().chain(below.parts()).collect());
        files.iter().map(|file| file.path.parts().skip(folder.parts().count()).collect()).collect()
    }

    /// Reads a file of the ledger or of the settings, or else its spare copy.
    pub(super) async fn bucket_file(&self, path: &Path) -> Result<Bytes> {
        let mut first_error = None;
        for folder in bucket_folders(&self.manifest.id) {
            let saved: Path = folder.parts().chain(path.parts()).collect();
            let Some(checksum) = self.manifest.files.get(saved.as_ref()) else { continue };

            match SourceFile::of_backup(saved, *checksum).read(&*self.store).await {
                Err(error) if error.unusable_file().is_some() => first_error = first_error.or(Some(error)),
                read => return read,
            }
        }
        Err(first_error.unwrap_or_else(|| AdminError::Missing(path.clone())))
    }
}

async fn read_manifest(store: &dyn ObjectStore, path: &Path) -> Result<Manifest> {
    Manifest::decode(path, &read(store, path).await?)
}

async fn read_either_copy(store: &dyn ObjectStore, id: &str) -> Result<Manifest> {
    let [first, spare] = Manifest::copies(id);
    match read_manifest(store, &first).await {
        Err(error) if error.unusable_file().is_some() => read_manifest(store, &spare).await,
        read => read,
    }
}

/// The manifest of the newest run that has a sound copy of it.
async fn newest_copy(store: &dyn ObjectStore) -> Result<Option<Manifest>> {
    let runs = Path::from(RUNS);
    let listed = store.list_with_delimiter(Some(&runs)).await.map_err(failed("list", &runs))?;

    let mut newest: Option<Manifest> = None;
    for id in listed.common_prefixes.iter().filter_map(Path::filename) {
        let manifest = match read_either_copy(store, id).await {
            // The run was interrupted.
            Err(error) if error.unusable_file().is_some() => continue,
            read => read?,
        };
        if newest.as_ref().is_none_or(|other| (other.number, &other.id) < (manifest.number, &manifest.id)) {
            newest = Some(manifest);
        }
    }
    Ok(newest)
}
