//! Opens stores for commands that copy much: backups, restores and moves.
//! Owns: how long they wait, and the variables of a backup's own bucket.
//! Guarantee: a store that is slow or busy is waited for, and one that cannot be reached or refuses fails at once.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use crate::address::STORAGE_URL;
use crate::answer::ErrorResponse;
use crate::explained::{ExplainedStore, explained_as};
use crate::open::{Client, StorageError, open_plain};
use crate::variables::{Variable, of_process};

/// Before the name of a cloud's variable, it makes that one apply to the bucket of a backup alone.
pub const BACKUP_PREFIX: &str = "BACKUP_";

/// What messages call the URL of a backup, which is no setting.
const BACKUP_URL: &str = "the backup's URL";

/// A part of 8 MiB takes this long at about 100 kbit/s.
const REQUEST_TIMEOUT: &str = "10min";
/// Nobody repeats a command, so it waits for several minutes. S3 answers 503 until it has scaled to the load.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_secs(1),
        max_backoff: Duration::from_secs(30),
        base: 3.0,
    },
    max_retries: 20,
    retry_timeout: Duration::from_mins(30),
};

/// Whose variables configure a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// Those of the store: `AWS_*`, `GOOGLE_*` and `AZURE_*`.
    Store,
    /// Those with [`BACKUP_PREFIX`].
    Backup,
}

impl Keys {
    /// The backup's own variables as soon as one is set. The two sets never mix, or the keys of one provider could be
    /// sent to the endpoint of another.
    #[must_use]
    pub fn of_backup() -> Self {
        if Self::Backup.select(of_process()).is_empty() { Self::Store } else { Self::Backup }
    }

    fn select(self, all: Vec<Variable>) -> Vec<Variable> {
        let of_backup = |(name, value): Variable| {
            let name = name.strip_prefix(BACKUP_PREFIX)?;
            let is_of_cloud = ["AWS_", "GOOGLE_", "AZURE_"].iter().any(|cloud| name.starts_with(cloud));
            (is_of_cloud && !value.trim().is_empty()).then(|| (name.to_owned(), value))
        };
        match self {
            Self::Store => all,
            Self::Backup => all.into_iter().filter_map(of_backup).collect(),
        }
    }
}

/// Opens a store whose folder or bucket exists, and makes sure that it answers.
///
/// # Errors
/// As [`crate::open_existing`]; or the store cannot be reached, or refuses a listing of `probe`.
pub async fn open_for_transfer(
    url: &str,
    data_dir: &Path,
    probe: &object_store::path::Path,
) -> Result<Arc<dyn ObjectStore>, StorageError> {
    open_patiently(STORAGE_URL, url, data_dir, Keys::Store, probe).await
}

/// As [`open_for_transfer`], for the folder or bucket of a backup.
///
/// # Errors
/// As [`open_for_transfer`]. They name the backup's URL, not the setting of the store.
pub async fn open_backup(
    url: &str,
    keys: Keys,
    probe: &object_store::path::Path,
) -> Result<Arc<dyn ObjectStore>, StorageError> {
    open_patiently(BACKUP_URL, url, Path::new(""), keys, probe).await
}

async fn open_patiently(
    url_name: &'static str,
    url: &str,
    data_dir: &Path,
    keys: Keys,
    probe: &object_store::path::Path,
) -> Result<Arc<dyn ObjectStore>, StorageError> {
    crate::open::require_folder(url, data_dir)?;
    let quick = Client { url_name, variables: keys.select(of_process()), ..Client::default() };

    if let Err(error) = open_plain(url, data_dir, &quick)?.list_with_delimiter(Some(probe)).await {
        let text = error.to_string();
        let is_busy =
            ErrorResponse::find(&text).is_some_and(|answer| !answer.is_refusal() && !answer.is_unsupported());
        if !is_busy {
            return Err(StorageError::Failed {
                attempt: format!("failed to list {url}"),
                source: explained_as(url_name, url, crate::listing::failure(error)).into(),
            });
        }
    }

    let patient = Client { retry: RETRY, timeout: Some(REQUEST_TIMEOUT), ..quick };
    Ok(Arc::new(ExplainedStore::named(open_plain(url, data_dir, &patient)?, url_name, url)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_a_backup_replace_all_of_the_store() {
        let variables = |names: &[(&str, &str)]| -> Vec<Variable> {
            names.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let all = variables(&[
            ("AWS_ACCESS_KEY_ID", "store"),
            ("AWS_ENDPOINT", "https://store"),
            ("BACKUP_AWS_ACCESS_KEY_ID", "backup"),
            ("BACKUP_AWS_REGION", " "),
            ("BACKUP_DIR", "/of/a/script"),
        ]);
        assert_eq!(Keys::Backup.select(all.clone()), variables(&[("AWS_ACCESS_KEY_ID", "backup")]));
        assert_eq!(Keys::Store.select(all.clone()), all);
    }

    #[tokio::test]
    async fn errors_say_whose_url_is_wrong() {
        let probe = "manifests".into();

        // Each is refused before any request.
        for (url, problem) in [
            ("ftp://a", "\"ftp://a\" must begin with s3://, gs://, az:// or file:///"),
            ("s3:///a", "\"s3:///a\" names no bucket: it must be s3://bucket/folder"),
            (
                "s3://key:secret@a",
                "must not have credentials or parameters in it; use the variables AWS_*, GOOGLE_* and AZURE_*",
            ),
        ] {
            let of_backup = open_backup(url, Keys::Store, &probe).await.unwrap_err();
            assert_eq!(of_backup.to_string(), format!("the backup's URL {problem}"));

            let of_store = open_for_transfer(url, Path::new(""), &probe).await.unwrap_err();
            assert_eq!(of_store.to_string(), format!("VIVACE_STORAGE_URL {problem}"));
        }
    }

    #[test]
    fn a_lasting_problem_names_the_backup() {
        let refusal =
            object_store::Error::Generic { store: "S3", source: "URL scheme is not allowed".into() };
        let error = explained_as(BACKUP_URL, "s3://a", refusal);

        let problem = crate::explained::lasting_problem(&error).unwrap();
        assert!(problem.starts_with("the backup's URL \"s3://a\" cannot be used: "), "{problem}");
    }
}
