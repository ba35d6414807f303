//! The location of a backup, as an operator types it.
//! Guarantee: a mistyped URL is refused, and does not become a folder of this machine.

use std::fmt;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use object_store::ObjectStore;
use vivace_storage::{BACKUP_PREFIX, Keys};

use crate::wording::explain;

const SCHEMES: [&str; 10] = ["s3", "s3a", "gs", "az", "adl", "azure", "abfs", "abfss", "https", "file"];

/// Where a backup is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    /// An absolute path.
    Folder(PathBuf),
    /// The URL of a bucket or prefix.
    Bucket(String),
}

impl Location {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let path = text.strip_prefix("file://").filter(|path| path.starts_with('/')).unwrap_or(text);
        if path.contains("://") {
            return Ok(Self::Bucket(text.to_owned()));
        }
        if path.trim().is_empty() {
            bail!("the location of the backup is empty: name a folder, or a URL such as s3://bucket/prefix");
        }
        if path == "~" || path.starts_with("~/") {
            bail!("no shell has expanded the ~ of {text:?}: write the whole path");
        }
        if looks_remote(path) {
            bail!(
                "{text:?} is neither a URL, such as s3://bucket/prefix, nor a plain folder. Mount the share of another \
                 machine first. If you do mean a folder here, write ./{text}"
            );
        }
        Ok(Self::Folder(path::absolute(path)?))
    }

    pub(crate) fn folder(&self) -> Option<&Path> {
        match self {
            Self::Folder(folder) => Some(folder),
            Self::Bucket(_) => None,
        }
    }

    /// Opens it, and makes sure that it answers.
    pub(crate) async fn open(&self) -> Result<Arc<dyn ObjectStore>> {
        let url = match self {
            Self::Folder(folder) => format!("file://{}", folder.display()),
            Self::Bucket(url) => url.clone(),
        };
        let keys = Keys::of_backup();
        let opened = vivace_storage::open_backup(&url, keys, &"manifests".into()).await;

        // The errors of a store name the variables of its cloud without a prefix.
        opened.map_err(|error| {
            let mut text = explain(&error.into());
            if keys == Keys::Backup && self.folder().is_none() {
                text += &format!(
                    ". The backup has variables of its own, so write {BACKUP_PREFIX} before each name"
                );
            }
            anyhow!(text)
        })
    }
}

/// Whether it begins like `s3:/bucket`, `s3//bucket` or `host:path`. A colon in a time of day does not count.
fn looks_remote(path: &str) -> bool {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_digit = |character: char| character.is_ascii_digit();
    let is_scheme = |name: &str| SCHEMES.iter().any(|scheme| scheme.eq_ignore_ascii_case(name));

    match first.split_once(':') {
        Some((before, after)) => {
            is_scheme(before) || !(before.ends_with(is_digit) && after.starts_with(is_digit))
        }
        None => is_scheme(first) && rest.starts_with('/'),
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => folder.display().fmt(f),
            Self::Bucket(url) => url.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_looks_like_another_machine_is_no_folder() {
        for mistyped in [
            "s3:/a/b",
            "s3:a/b",
            "S3:1",
            "s3//a",
            "gs:",
            "nas:/a",
            "nas:a",
            "me@nas:a",
            "10.0.0.5:/a",
            "~/a",
            " ",
        ] {
            assert!(Location::parse(mistyped).is_err(), "{mistyped}");
        }
        for folder in ["a", "s3/a", "./s3:/a", "/mnt/a:b", "a/b:c", "2026-01-01T10:00", "file:///a", "~a"] {
            assert!(Location::parse(folder).unwrap().folder().unwrap().is_absolute(), "{folder}");
        }
        assert_eq!(Location::parse("s3://a/b").unwrap(), Location::Bucket("s3://a/b".into()));
    }
}
