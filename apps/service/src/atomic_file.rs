//! Replaces files of settings and credentials.
//! Guarantee: a reader, also after a crash, finds the old content or the new one, never with wrong permissions.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use rustix::io::Errno;
use vivace_cli::print_error;

/// The extended attribute that `setfacl` writes, and the most that any attribute has.
const ACL: &str = "system.posix_acl_access";
const ACL_BYTES_MAX: usize = 64 << 10;

/// The error for a file that lacks an extended attribute.
#[cfg(not(target_os = "macos"))]
const NO_SUCH_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(target_os = "macos")]
const NO_SUCH_ATTRIBUTE: Errno = Errno::NOATTR;

/// No person would name a file so, as with `.new` or `.tmp`: a file of this name is deleted.
const TEMPORARY_SUFFIX: &str = ".vivace-unfinished";

/// Who owns a file, and who may read it.
#[derive(Clone, Debug)]
pub(crate) struct Ownership {
    /// `None`: that of this process.
    user: Option<u32>,
    group: Option<u32>,
    mode: u32,
    acl: Option<Vec<u8>>,
}

impl Ownership {
    pub(crate) const fn new(group: Option<u32>, mode: u32) -> Self {
        Self { user: None, group, mode, acl: None }
    }

    fn of(path: &Path) -> io::Result<Self> {
        let mut buffer = vec![0; ACL_BYTES_MAX];
        let acl = match getxattr(path, ACL, &mut buffer[..]) {
            Ok(length) => Some(buffer[..length].to_vec()),
            Err(NO_SUCH_ATTRIBUTE | Errno::NOTSUP) => None,
            Err(error) => return Err(error.into()),
        };

        let metadata = fs::metadata(path)?;
        Ok(Self {
            user: Some(metadata.uid()),
            group: Some(metadata.gid()),
            mode: metadata.mode() & 0o7777,
            acl,
        })
    }
}

/// The content and ownership of a file, if it exists.
pub(crate) fn read(path: &Path) -> Result<Option<(Vec<u8>, Ownership)>> {
    match fs::read(path).and_then(|content| Ok((content, Ownership::of(path)?))) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("failed to read {}", path.display())),
    }
}

/// Creates or replaces a file.
pub(crate) fn write(path: &Path, content: &[u8], ownership: &Ownership) -> Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY_SUFFIX);
    let temporary = PathBuf::from(temporary);

    // A killed command may have left it.
    remove(&temporary)?;
    let written = write_new(&temporary, content, ownership)
        .and_then(|()| fs::rename(&temporary, path))
        .and_then(|()| File::open(folder_of(path))?.sync_all());

    let cleaned = remove(&temporary);
    written.with_context(|| format!("failed to write {}", path.display())).and(cleaned)
}

fn write_new(path: &Path, content: &[u8], ownership: &Ownership) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;

    fchown(&file, ownership.user, ownership.group)?;
    file.set_permissions(Permissions::from_mode(ownership.mode))?;
    if let Some(acl) = &ownership.acl {
        fsetxattr(&file, ACL, acl, XattrFlags::empty())?;
    }
    file.sync_all()
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("failed to remove {}", path.display())),
    }
}

/// Makes other commands wait with their edits in the folder of a file, until the result is dropped. Otherwise one could
/// undo another's revocation. A lock on the file itself would be lost when it is replaced.
pub(crate) fn lock_folder_of(path: &Path) -> Result<File> {
    let folder = folder_of(path);
    let lock = || {
        let opened = File::open(folder)?;
        match opened.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                print_error(&format!("Waiting for another command that changes {}.", folder.display()));
                opened.lock()?;
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        Ok(opened)
    };
    lock().with_context(|| format!("failed to lock {}", folder.display()))
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
