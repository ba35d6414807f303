//! Checks that of several writers that create one file, exactly one succeeds (`If-None-Match: *`).
//! The ledger needs that. This is the check of a start; the ledger has a cheaper one before each entry.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use futures::future::join_all;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, PutOptions};
use tracing::{debug, warn};
use vivace_model::{Random, backoff};

use crate::explained::is_unsupported;
use crate::health::CHECK_FOLDER;

/// Writers that create the same file at the same time. Some stores refuse a second writer only if it comes later.
pub const CHECK_WRITERS: usize = 4;
/// Time between attempts while the store does not answer.
const PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_secs(1), Duration::from_mins(5));

/// The store does not honour conditional writes. The text says how it fails, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnfitStore(String);

/// Lets several writers create a new file, until the store answers.
pub async fn check_conditional_writes(store: &dyn ObjectStore, random: &Random) -> Result<(), UnfitStore> {
    let mut is_logged = false;
    (|| check_once(store, random))
        .retry(backoff::jittered(PAUSES, random))
        .notify(|error, _| {
            if std::mem::replace(&mut is_logged, true) {
                debug!(%error, "the store cannot be checked yet");
            } else {
                warn!(%error, "the store cannot be checked yet, trying again");
            }
        })
        .await
        .expect("the retries never end")
}

/// The verdict, or the failure of a request that has prevented one.
async fn check_once(store: &dyn ObjectStore, random: &Random) -> Result<Result<(), UnfitStore>, Error> {
    // The file of an earlier start would refuse all writers, whatever the store does about new ones.
    let name = format!("{:032x}", u128::from_be_bytes(random.bytes()));
    let path = Path::from_iter([CHECK_FOLDER, &name]);
    let puts =
        (0..CHECK_WRITERS).map(|_| store.put_opts(&path, "".into(), PutOptions::from(PutMode::Create)));

    let mut created = 0;
    let mut refused = 0;
    let mut failed = None;
    for put in join_all(puts).await {
        match put {
            Ok(_) => created += 1,
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => refused += 1,
            Err(error) if is_unsupported(&error) => {
                return Ok(Err(UnfitStore(format!(
                    "the object store cannot create a file only if it is absent (`If-None-Match: *`), so no span can be \
                     stored: {error}. docs/reference/buckets.md names stores that work"
                ))));
            }
            Err(error) => failed = Some(error),
        }
    }

    if created == 0 && refused > 1 {
        match create_alone(store, &path).await {
            Ok(()) => created = 1,
            Err(Error::NotFound { .. }) if failed.is_none() => {
                let problem = "the object store refuses to create a new file with `If-None-Match: *`, as if it \
                               existed, so no span can be stored. docs/reference/buckets.md names stores that work";
                return Ok(Err(UnfitStore(problem.into())));
            }
            Err(error) => return Err(error),
        }
    }
    if created > 0
        && let Err(error) = store.delete(&path).await
    {
        debug!(%error, %path, "an empty file stays in the store");
    }

    if created > 1 {
        let problem = "the object store lets several writers create the same file, although they say \
                       `If-None-Match: *`: spans would get lost. Ceph does that in a bucket with versioning. To do: \
                       suspend versioning, or use a store that works (docs/reference/buckets.md)";
        return Ok(Err(UnfitStore(problem.into())));
    }
    match failed {
        Some(error) if created == 0 || refused == 0 => Err(error),
        _ => Ok(Ok(())),
    }
}

/// Creates the file that all writers were refused, or finds it. A sound store may refuse them all: they may have
/// conflicted, or the winner has lost its answer, and has retried.
async fn create_alone(store: &dyn ObjectStore, path: &Path) -> Result<(), Error> {
    match store.put_opts(path, "".into(), PutOptions::from(PutMode::Create)).await {
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => store.get(path).await.map(drop),
        put => put.map(drop),
    }
}
