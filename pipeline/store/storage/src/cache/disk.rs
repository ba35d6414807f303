//! Entries in a folder on a local disk: a file for each, named after it.
//! Owns: the files, their total size, and when unused ones are deleted.
//! Does not own: whether their content is right.
//! There is no index on disk that could get lost: the folder is listed at the first use. Files of others in it are left
//! alone. If the folder is deleted, it is made again.

mod files;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;
use vivace_runtime::BoxError;

use self::files::Files;
use super::tier::EntryStore;

/// Threads that read or write files at the same time. If the disk hangs, no more of them do.
const THREADS_MAX: usize = 16;
/// Interval of searches for expired files.
const EXPIRE_EVERY: Duration = Duration::from_mins(30);
/// Ending of a file that is not complete yet.
const INCOMPLETE: &str = "incomplete";

/// The folder.
#[derive(Debug)]
pub(super) struct DiskFolder {
    folder: Arc<Folder>,
    threads: Arc<Semaphore>,
}

#[derive(Debug)]
struct Folder {
    path: PathBuf,
    /// Whether the files of earlier processes are known.
    listed: Mutex<bool>,
    files: Mutex<Files>,
    size: Gauge,
}

impl DiskFolder {
    /// A cache in `path`, which is created and listed at the first use. `size` shows its size.
    pub(super) fn new(path: PathBuf, bytes_max: u64, size: Gauge) -> Self {
        let files = Mutex::new(Files::new(bytes_max));
        let folder = Arc::new(Folder { path, listed: Mutex::new(false), files, size });
        Self { folder, threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// Runs work on a thread that may wait for the disk. Those of `vivace_compute` may not: they are few.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> Result<T, BoxError> {
        let thread = Arc::clone(&self.threads).acquire_owned().await?;
        let folder = Arc::clone(&self.folder);
        let work = move || {
            let _thread = thread;
            folder.list_once()?;
            work(&folder)
        };
        Ok(spawn_blocking(work).await??)
    }
}

#[async_trait]
impl EntryStore for DiskFolder {
    async fn get(&self, names: Vec<u128>) -> Result<Vec<Option<Bytes>>, BoxError> {
        self.run(move |folder| names.into_iter().map(|name| folder.read(name)).collect()).await
    }

    async fn put(&self, name: u128, entry: Bytes) -> Result<(), BoxError> {
        self.run(move |folder| folder.write(name, &entry)).await
    }

    async fn expire(&self) {
        loop {
            let expire = |folder: &Folder| {
                let expired = folder.files.lock().expire();
                folder.delete(expired);
                Ok(())
            };
            if let Err(error) = self.run(expire).await {
                warn!(folder = %self.folder.path.display(), %error, "failed to delete unused entries of the cache");
            }
            sleep(EXPIRE_EVERY).await;
        }
    }
}

/// Deletes all entries of the disk cache in a folder, and no other file. A querier may use the folder meanwhile.
///
/// # Errors
/// If an entry may remain.
pub fn empty_disk_cache(folder: &Path) -> io::Result<()> {
    for file in fs::read_dir(folder)? {
        let file = file?;
        if file.file_name().to_str().and_then(parsed).is_none() {
            continue;
        }
        match fs::remove_file(file.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    Ok(())
}

impl Folder {
    fn file(&self, name: u128) -> PathBuf {
        self.path.join(format!("{name:032x}"))
    }

    /// Lists the folder at the first use. A large one takes longer than callers wait, but only once.
    fn list_once(&self) -> io::Result<()> {
        let mut listed = self.listed.lock();
        if !*listed {
            self.list()?;
            *listed = true;
        }
        Ok(())
    }

    /// Finds the files of earlier processes.
    fn list(&self) -> io::Result<()> {
        fs::create_dir_all(&self.path)?;
        let mut found = Vec::new();
        for file in fs::read_dir(&self.path)? {
            let file = file?;
            let name = file.file_name();
            let Some(name) = name.to_str() else { continue };
            if let Some((name, INCOMPLETE)) = name.split_once('.')
                && parsed(name).is_some()
            {
                fs::remove_file(file.path())?;
            } else if let Some(name) = parsed(name) {
                let meta = file.metadata()?;
                found.push((meta.modified().unwrap_or(SystemTime::UNIX_EPOCH), name, meta.len()));
            }
        }
        found.sort_unstable();
        for (written, name, bytes) in found {
            let evicted = self.files.lock().add_unused(name, bytes, written.elapsed().unwrap_or_default());
            self.delete(evicted);
        }
        Ok(())
    }

    /// Creates the folder if somebody has deleted it, with all files.
    fn recreate(&self) -> io::Result<()> {
        // One at a time: a second one would forget what is written after the first.
        let _listed = self.listed.lock();
        if !self.path.is_dir() {
            fs::create_dir_all(&self.path)?;
            self.files.lock().clear();
        }
        Ok(())
    }

    fn read(&self, name: u128) -> io::Result<Option<Bytes>> {
        if !self.files.lock().touch(name) {
            return Ok(None);
        }
        match fs::read(self.file(name)) {
            Ok(entry) => Ok(Some(entry.into())),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.files.lock().remove(name);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn write(&self, name: u128, entry: &[u8]) -> io::Result<()> {
        let file = self.file(name);
        let incomplete = file.with_extension(INCOMPLETE);
        let write = || fs::write(&incomplete, entry).and_then(|()| fs::rename(&incomplete, &file));
        let written = match write() {
            Err(error) if error.kind() == ErrorKind::NotFound => self.recreate().and_then(|()| write()),
            written => written,
        };
        if let Err(error) = written {
            // Best effort: if it stays, the next start deletes it.
            drop(fs::remove_file(&incomplete));
            if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
                let evicted = self.files.lock().lower_limit(entry.len() as u64);
                self.delete(evicted);
            }
            return Err(error);
        }
        self.add(name, entry.len() as u64);
        Ok(())
    }

    /// Counts a file, and evicts others to make room.
    fn add(&self, name: u128, bytes: u64) {
        let evicted = self.files.lock().add(name, bytes);
        self.delete(evicted);
    }

    /// A file that cannot be deleted is found again at the next start.
    fn delete(&self, names: Vec<u128>) {
        for name in names {
            drop(fs::remove_file(self.file(name)));
        }
        self.size.set(i64::try_from(self.files.lock().bytes()).unwrap_or(i64::MAX));
    }
}

/// The name of an entry's file.
fn parsed(name: &str) -> Option<u128> {
    u128::from_str_radix(name, 16).ok().filter(|parsed| format!("{parsed:032x}") == name)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;
    use crate::cache::UNUSED_CACHED_MAX;

    #[tokio::test(start_paused = true)]
    async fn entries_that_nobody_reads_are_deleted_also_those_of_an_earlier_process() {
        let path = tempfile::tempdir().unwrap();
        let folder = DiskFolder::new(path.path().into(), 1 << 20, Gauge::default());
        let exists = |name| folder.folder.file(name).exists();
        fs::File::create(folder.folder.file(1)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();

        let check = async {
            folder.put(2, "unused".into()).await.unwrap();
            folder.put(3, "used".into()).await.unwrap();
            sleep(UNUSED_CACHED_MAX / 2).await;
            assert_eq!([1, 2, 3].map(exists), [false, true, true]);

            folder.get(vec![3]).await.unwrap();
            sleep(UNUSED_CACHED_MAX / 2).await;
            assert_eq!([2, 3].map(exists), [false, true]);
        };
        tokio::select! {
            () = folder.expire() => panic!("it ends"),
            () = check => {}
        }
    }

    #[tokio::test]
    async fn a_folder_can_be_emptied_while_it_is_used() {
        let path = tempfile::tempdir().unwrap();
        let folder = DiskFolder::new(path.path().into(), 1 << 20, Gauge::default());
        folder.put(1, "entry".into()).await.unwrap();
        fs::write(path.path().join("notes.txt"), "of someone else").unwrap();

        empty_disk_cache(path.path()).unwrap();
        assert_eq!(folder.get(vec![1]).await.unwrap(), [None]);
        assert!(path.path().join("notes.txt").exists());
    }

    #[tokio::test]
    async fn the_folder_is_listed_once_though_the_first_caller_gave_up() {
        let path = tempfile::tempdir().unwrap();
        fs::write(path.path().join(format!("{:032x}", 7)), "entry").unwrap();
        let size = Gauge::default();
        let folder = DiskFolder::new(path.path().into(), 1 << 20, size.clone());
        drop(folder.get(vec![7]).now_or_never());
        let listed = async {
            while size.get() == 0 {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(30), listed).await.unwrap();
        let incomplete = path.path().join(format!("{:032x}.{INCOMPLETE}", 8));
        fs::write(&incomplete, "").unwrap();
        assert_eq!(folder.get(vec![7]).await.unwrap(), [Some(Bytes::from_static(b"entry"))]);
        assert!(incomplete.exists(), "listing the folder deletes it");
    }

    #[tokio::test]
    async fn a_deleted_folder_is_made_again() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("cache");
        let size = Gauge::default();
        let folder = DiskFolder::new(path.clone(), 1 << 20, size.clone());
        for name in [1, 2] {
            folder.put(name, "old".into()).await.unwrap();
        }
        let of_two = size.get();
        fs::remove_dir_all(&path).unwrap();
        assert_eq!(folder.get(vec![1]).await.unwrap(), [None]);
        folder.put(3, "new".into()).await.unwrap();
        assert_eq!(folder.get(vec![2, 3]).await.unwrap(), [None, Some(Bytes::from_static(b"new"))]);
        assert_eq!(size.get() * 2, of_two, "deleted files take no room");
    }
}
