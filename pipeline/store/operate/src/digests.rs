//! Deletes the digests of blocks that were removed, and audits the others.

use vivace_digest::{DigestError, DigestFolder};
use vivace_ledger::PartitionState;
use vivace_model::{Partition, causes};

use crate::{Bucket, Findings};

async fn folders(bucket: &Bucket, partition: Partition) -> Result<Vec<DigestFolder>, DigestError> {
    let Bucket { store, topic, .. } = bucket;
    let tenants = DigestFolder::tenants(store, topic, partition).await?;
    Ok(tenants.iter().map(|tenant| DigestFolder::new(store, topic, partition, tenant)).collect())
}

/// Deletes every digest of a block that is not live. That includes those which an interrupted command has left.
pub(crate) async fn delete_stale(bucket: &Bucket, state: &PartitionState) -> Result<(), DigestError> {
    for folder in folders(bucket, state.partition()).await? {
        folder.purge(|block| state.live().contains(block)).await?;
    }
    Ok(())
}

/// Warns of missing digests, and if `deep` of damaged ones. They break no rule, as no answer depends on them.
pub(crate) async fn audit(bucket: &Bucket, partition: Partition, deep: bool, warnings: &mut Findings) {
    let mut warn = |error: DigestError| {
        warnings.add(format!("{}; queries read blocks instead, which is slower", causes(&error)));
    };
    for folder in folders(bucket, partition).await.map_err(&mut warn).unwrap_or_default() {
        faults(&folder, deep).await.unwrap_or_else(|error| vec![error]).into_iter().for_each(&mut warn);
    }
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
