//! Redaction and audit of a bucket with digests.

use vivace_digest::DigestFolder;
use vivace_query_fixture::digest_blocks;
use vivace_rollups::{Dependencies, RollupFolder, count_all};

use super::*;

/// Two blocks with a digest each. Returns the one without the secret.
async fn digested(rig: &Rig) -> (BlockMeta, DigestFolder) {
    let block = rig.ingest(&[1, 2]).await;
    rig.ingest(&[5, 9]).await;
    digest_blocks(&rig.bucket.store, &rig.state().await, 1).await.unwrap();
    (block, DigestFolder::new(&rig.bucket.store, &rig.bucket.topic, P, &TenantId::default()))
}

#[tokio::test]
async fn a_redaction_leaves_no_digest_of_its_spans_even_if_it_was_interrupted() {
    let rig = Rig::new();
    let (kept, folder) = digested(&rig).await;
    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let found = redactor.find(&Target::Query("{ name = \"secret\" }".into()), None).await.unwrap();
    redactor.remove(&found, "interrupted").await.unwrap();
    redactor.delete_replaced(&redactor.remove(&found, "again").await.unwrap()).await.unwrap();
    let digests = folder.catalog().await.unwrap().digests;
    assert_eq!(digests.iter().map(|digest| &digest.blocks[..]).collect::<Vec<_>>(), [[kept.id]]);
    assert_eq!(folder.files().await.unwrap(), [digests[0].id].into());
}

#[tokio::test]
async fn a_missing_digest_is_a_warning_and_a_damaged_one_fails_a_deep_audit() {
    let rig = Rig::new();
    let (_, folder) = digested(&rig).await;
    assert!(rig.audit().await.warnings.is_empty());
    let digests = folder.catalog().await.unwrap().digests;
    folder.delete(digests[0].id).await.unwrap();
    rig.bucket.store.put(&folder.path(digests[1].id), "damaged".into()).await.unwrap();
    let report = rig.audit().await;
    let [missing] = &report.warnings.listed[..] else { panic!("{report:?}") };
    let [damaged] = &report.violations.listed[..] else { panic!("{report:?}") };
    assert!(missing.contains("does not exist") && damaged.contains("is damaged"), "{report:?}");
}

async fn count(rig: &Rig) -> RollupFolder {
    rig.clock.advance(Duration::from_mins(1));
    let Bucket { store, topic, clock, .. } = &rig.bucket;
    let dependencies = Dependencies {
        store: Arc::clone(store),
        reader: BlockReader::new(Arc::clone(store), ReaderConfig::default(), Metrics::default()),
        clock: Arc::clone(clock),
        random: Random::seeded(clock.now().0),
        memory: vivace_memory::Governor::unlimited(),
        attributes: Vec::new(),
    };

    count_all(&dependencies, &TenantId::default(), &[rig.state().await], Default::default()).await.unwrap();
    RollupFolder::new(store, topic, &TenantId::default())
}

#[tokio::test]
async fn a_redaction_deletes_listed_and_unlisted_count_files_even_if_it_was_interrupted() {
    let rig = Rig::new();
    rig.ingest(&[5, 9]).await;
    let folder = count(&rig).await;
    let unlisted = folder.path(BlockId::new(rig.clock.now(), [1; 10]));
    rig.bucket.store.put(&unlisted, "secret".into()).await.unwrap();
    assert_eq!(folder.files().await.unwrap().len(), 2);

    let obsolete = DigestFolder::new(&rig.bucket.store, &rig.bucket.topic, "counts", &TenantId::default());
    let old_file = obsolete.path(BlockId::new(rig.clock.now(), [2; 10]));
    rig.bucket.store.put(&old_file, "secret".into()).await.unwrap();

    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let found = redactor.find(&Target::Query("{ name = \"secret\" }".into()), None).await.unwrap();
    redactor.remove(&found, "interrupted").await.unwrap();
    let done = redactor.remove(&found, "again").await.unwrap();
    redactor.delete_replaced(&done).await.unwrap();
    assert_eq!(folder.files().await.unwrap(), BTreeSet::new());
    assert_eq!(obsolete.files().await.unwrap(), BTreeSet::new());
    assert!(rig.audit().await.warnings.is_empty());

    // What is counted afterwards stays.
    count(&rig).await;
    redactor.delete_replaced(&done).await.unwrap();
    assert_eq!(folder.files().await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_audit_finds_damaged_and_missing_count_files() {
    let rig = Rig::new();
    rig.ingest(&[1, 2]).await;
    let folder = count(&rig).await;
    let id = folder.files().await.unwrap().pop_first().unwrap();
    assert!(rig.audit().await.violations.is_empty());

    rig.bucket.store.put(&folder.path(id), "damaged".into()).await.unwrap();
    assert!(rig.audit().await.violations.listed[0].contains("is damaged"));

    folder.delete(id).await.unwrap();
    assert!(rig.audit().await.warnings.listed[0].contains("does not exist"));
}
