//! What the URL of a store says about its place.

use std::path::{Path, PathBuf};

use object_store::ObjectStoreScheme;
use reqwest::Url;

/// What messages call the URL of the installation's store.
pub(crate) const STORAGE_URL: &str = "VIVACE_STORAGE_URL";

/// Folder of blocks and ledger below the data folder, while no storage URL is set.
pub(crate) const LOCAL_FOLDER: &str = "store";

/// Whether the store is a folder of this machine, so that its times are by our clock.
#[must_use]
pub fn is_local(url: &str) -> bool {
    local(url, Path::new("")).is_some()
}

/// The folder, if the store is one of this machine.
#[must_use]
pub fn local(url: &str, data_dir: &Path) -> Option<PathBuf> {
    if url.is_empty() { Some(data_dir.join(LOCAL_FOLDER)) } else { folder_of(url) }
}

/// The folder that a URL names, if it is one of a folder. The only host that it may have is this machine.
pub(crate) fn folder_of(url: &str) -> Option<PathBuf> {
    let path = url.strip_prefix("file://")?;
    Some(path.strip_prefix("localhost").filter(|path| path.starts_with('/')).unwrap_or(path).into())
}

/// Chooses the variables of the URL's cloud: S3, Google or Azure.
pub(crate) fn variables_of(url: &str, [s3, google, azure]: [&'static str; 3]) -> &'static str {
    match Url::parse(url).ok().and_then(|url| ObjectStoreScheme::parse(&url).ok()) {
        Some((ObjectStoreScheme::GoogleCloudStorage, _)) => google,
        Some((ObjectStoreScheme::MicrosoftAzure, _)) => azure,
        _ => s3,
    }
}
