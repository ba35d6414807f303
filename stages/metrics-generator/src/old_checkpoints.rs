//! Moves the checkpoints that releases up to 0.7 stored under a name with the secrets of the receiver's URL.
//! Guarantee: no file is deleted before all are copied, and none is overwritten. So several processes may move them at
//! once, and the next one finishes a move that was interrupted.

use std::io::{self, ErrorKind};

use futures::TryStreamExt;
use futures::future::try_join_all;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use tracing::info;
use vivace_model::causes;
use vivace_runtime::HIDDEN;

use crate::checkpoints::{answered, folder_of};
use crate::shared::{NamedReceiver, Shared};

/// Number of files that are copied or deleted at once. A slot has about 500, and only its snapshots are large.
const FILES_AT_ONCE: usize = 4;

/// Moves the checkpoints of all slots, since a slot also reads those of the others. Tries until that succeeds.
pub(crate) async fn move_to_current_name(shared: &Shared, receiver: &NamedReceiver) {
    let old_name = receiver.remote_write.old_name();
    if old_name == receiver.name {
        return;
    }

    shared
        .retries()
        .until_success("move the checkpoints of an earlier release", || async {
            let moved = move_folder(shared, &old_name, &receiver.name).await;
            // The errors of a store name the file.
            moved.map_err(|error| io::Error::other(causes(&error).replace(&old_name, HIDDEN)))
        })
        .await;
}

async fn move_folder(shared: &Shared, old_name: &str, name: &str) -> Result<(), Error> {
    let store = shared.dependencies.store.as_ref();
    let topic_folder = Path::from(folder_of(&shared.topics.spans));
    let old_folder = topic_folder.clone().join(old_name);
    let folder = topic_folder.clone().join(name);

    // The old name may be too long for the store, which then refuses to list it.
    let receivers = answered(store.list_with_delimiter(Some(&topic_folder))).await?;
    if !receivers.common_prefixes.contains(&old_folder) {
        return Ok(());
    }

    let listing = store.list(Some(&old_folder)).map_ok(|file| file.location);
    let files: Vec<Path> = answered(listing.try_collect()).await?;
    for chunk in files.chunks(FILES_AT_ONCE) {
        try_join_all(chunk.iter().map(|file| copy(store, file, &old_folder, &folder))).await?;
    }
    for chunk in files.chunks(FILES_AT_ONCE) {
        try_join_all(chunk.iter().map(|file| delete(store, file))).await?;
    }

    // A file system keeps the empty folders, and the fragments of interrupted writes.
    if let Some(root) = &shared.dependencies.store_folder
        && let Err(error) = tokio::fs::remove_dir_all(root.join(old_folder.as_ref())).await
        && error.kind() != ErrorKind::NotFound
    {
        return Err(Error::Generic { store: "checkpoints", source: error.into() });
    }

    info!(receiver = name, files = files.len(), "checkpoints were moved to a name without secrets");
    Ok(())
}

async fn copy(store: &dyn ObjectStore, file: &Path, old_folder: &Path, folder: &Path) -> Result<(), Error> {
    let target: Path = folder.parts().chain(file.parts().skip(old_folder.parts_count())).collect();
    let copying = async {
        let content = store.get(file).await?.bytes().await?;
        store.put_opts(&target, content.into(), PutMode::Create.into()).await
    };

    match answered(copying).await {
        // Another process, or an earlier attempt, has copied it.
        Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
        // S3 also gives this answer while another write is under way, which may still fail.
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
            answered(store.head(&target)).await.map(drop)
        }
        Err(error) => Err(error),
    }
}

async fn delete(store: &dyn ObjectStore, file: &Path) -> Result<(), Error> {
    match answered(store.delete(file)).await {
        Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
