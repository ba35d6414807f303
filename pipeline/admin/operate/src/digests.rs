//! Deletes the digests and counts of blocks that were removed, and audits the others.

use vivace_digest::{DigestError, DigestFolder};
use vivace_ledger::PartitionState;
use vivace_model::{Partition, TenantId};
use vivace_rollups::RollupFolder;

use crate::Bucket;

async fn folders(bucket: &Bucket, partition: Partition) -> Result<Vec<DigestFolder>, DigestError> {
    let Bucket { store, topic, .. } = bucket;
    let tenants = DigestFolder::tenants(store, topic, partition).await?;
    Ok(tenants.iter().map(|tenant| DigestFolder::new(store, topic, partition, tenant)).collect())
}

/// Deletes every obsolete digest, and those of blocks that are not live, also if an interrupted command has left them.
pub(crate) async fn delete_stale(bucket: &Bucket, state: &PartitionState) -> Result<(), DigestError> {
    for folder in folders(bucket, state.partition()).await? {
        folder.purge(|block| state.live().contains(block)).await?;
    }
    Ok(())
}

/// Deletes the rollup files that may have removed spans: of the tenants that `is_affected` selects, and of those with
/// an earlier redaction, which may have been interrupted. Nothing says what obsolete folders have, so they go, too.
pub(crate) async fn delete_stale_counts(
    bucket: &Bucket,
    states: &[PartitionState],
    is_affected: impl Fn(&TenantId) -> bool,
) -> Result<(), DigestError> {
    let Bucket { store, topic, clock, .. } = bucket;
    let may_have_removed =
        |tenant: &TenantId| is_affected(tenant) || states.iter().any(|state| state.may_have_redacted(tenant));

    for tenant in RollupFolder::tenants(store, topic).await? {
        if may_have_removed(&tenant) {
            RollupFolder::new(store, topic, &tenant).purge(states, clock.now()).await?;
        }
    }
    DigestFolder::delete_obsolete(&**store, topic, RollupFolder::NAME).await
}

/// Finds missing digests, and if `deep` damaged ones.
pub(crate) async fn audit(bucket: &Bucket, partition: Partition, deep: bool) -> Vec<DigestError> {
    let folders = match folders(bucket, partition).await {
        Ok(folders) => folders,
        Err(error) => return vec![error],
    };

    let mut found = Vec::new();
    for folder in folders {
        found.extend(faults(&folder, deep).await.unwrap_or_else(|error| vec![error]));
    }

    found.extend(audit_counts(bucket, partition, deep).await.unwrap_or_else(|error| vec![error]));
    found
}

/// Counts belong to no partition, so they are audited with the first one that has a ledger.
async fn audit_counts(
    bucket: &Bucket,
    partition: Partition,
    deep: bool,
) -> Result<Vec<DigestError>, DigestError> {
    let mut found = Vec::new();
    if bucket.partitions().await.map_err(DigestError::build)?.first() != Some(&partition) {
        return Ok(found);
    }

    for tenant in RollupFolder::tenants(&bucket.store, &bucket.topic).await? {
        let folder = RollupFolder::new(&bucket.store, &bucket.topic, &tenant);
        found.extend(count_faults(&folder, deep).await.unwrap_or_else(|error| vec![error]));
    }
    Ok(found)
}

async fn count_faults(folder: &RollupFolder, deep: bool) -> Result<Vec<DigestError>, DigestError> {
    let listed = folder.catalog().await?.listed();
    let files = folder.files().await?;

    let mut faults = Vec::new();
    for (id, meta) in listed {
        if (deep || !files.contains(&id))
            && let Err(error) = folder.verify(id, meta).await
            && folder.catalog().await?.listed().contains_key(&id)
        {
            faults.push(error);
        }
    }
    Ok(faults)
}

async fn faults(folder: &DigestFolder, deep: bool) -> Result<Vec<DigestError>, DigestError> {
    let (catalog, files, mut faults) = (folder.catalog().await?, folder.files().await?, Vec::new());
    for digest in catalog.digests.iter().filter(|digest| deep || !files.contains(&digest.id)) {
        // The compactor may have deleted it meanwhile.
        if let Err(error) = folder.verify(digest).await
            && folder.catalog().await?.digests.contains(digest)
        {
            faults.push(error);
        }
    }
    Ok(faults)
}
