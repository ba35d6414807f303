//! Disk operations of the embedded log that tests can make fail.
//! Owns: the trait, and small durable files. Does not own: the content of files.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, IoSlice, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::LogError;

/// Writes and syncs of segment files.
pub(super) trait Disk: Send + Sync + fmt::Debug {
    /// Appends some of the buffers to the file and returns the number of bytes.
    fn write(&self, file: &File, buffers: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Makes what was written durable.
    fn sync(&self, file: &File) -> io::Result<()>;

    /// Truncates the file.
    fn cut(&self, file: &File, length: u64) -> io::Result<()>;
}

/// The real disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct SystemDisk;

impl Disk for SystemDisk {
    fn write(&self, mut file: &File, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        file.write_vectored(buffers)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }

    fn cut(&self, file: &File, length: u64) -> io::Result<()> {
        file.set_len(length)
    }
}

/// Writes all of the buffers.
pub(super) fn write_all(disk: &dyn Disk, file: &File, mut buffers: &mut [IoSlice<'_>]) -> io::Result<()> {
    // Skip leading empty buffers: writing 0 bytes would look like an error.
    IoSlice::advance_slices(&mut buffers, 0);
    while !buffers.is_empty() {
        match disk.write(file, buffers) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut buffers, written),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Syncs a folder: without it the name of a synced file can be lost in a power failure.
pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Whether the path no longer leads to the open file. Writes to such a file succeed, and nobody will find them.
pub(super) fn is_gone(file: &File, path: &Path) -> bool {
    match (file.metadata(), fs::metadata(path)) {
        (Ok(open), Ok(named)) => (open.dev(), open.ino()) != (named.dev(), named.ino()),
        _ => true,
    }
}

/// Replaces a small file atomically.
pub(super) fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let write = || {
        let mut file = File::create(&new)?;
        file.write_all(bytes)?;
        file.sync_data()?;
        fs::rename(&new, path)
    };
    write().inspect_err(|_| fs::remove_file(&new).unwrap_or_default())
}

/// Adds the failed action to an error.
pub(super) fn storage(action: impl Into<String>) -> impl FnOnce(io::Error) -> LogError {
    |source| LogError::Storage { action: action.into(), source }
}

/// The error for a small file that cannot be read.
pub(super) fn damaged_file(path: &Path, error: &serde_json::Error) -> LogError {
    let path = path.display();
    LogError::Corrupt(format!("{path} is damaged, or a newer version of Vivace wrote it: {error}"))
}
