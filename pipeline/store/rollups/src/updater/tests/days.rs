//! Catalogs that have day files.

use vivace_model::Offset;

use super::*;
use crate::sources::Source;

/// Counts all spans, and stores all days.
async fn store_all(bucket: &Bucket, dependencies: &Dependencies) -> RollupCatalog {
    let policy = Policy { head_bytes_max: Some(0), ..Policy::default() };
    settle(bucket, &mut Updater::of_states(dependencies, &bucket.states(), policy)).await
}

async fn settle(bucket: &Bucket, updater: &mut Updater<'_>) -> RollupCatalog {
    // The last recount changes a day once more.
    for _ in 0..2 {
        let mut progress = Progress { has_more: true, ..Progress::default() };
        while progress.has_more {
            updater.update(&bucket.tenant, &mut progress, &|_| false).await.unwrap();
        }
    }
    bucket.folder().catalog().await.unwrap()
}

async fn with_two_days(seed: u64) -> (Bucket, [Arc<BlockMeta>; 2]) {
    let bucket = Bucket::new(seed);
    let older = bucket.ingest(0, &[span(1, 0, NOON - DAY)]).await;
    let newer = bucket.ingest(0, &[span(2, 0, NOON - DAY), span(3, 0, NOON)]).await;
    (bucket, [older, newer])
}

#[tokio::test]
async fn a_small_tenant_has_only_the_head() {
    let (bucket, _) = with_two_days(1).await;
    let catalog = count_all(&bucket.dependencies(), &bucket.tenant, &bucket.states(), Default::default())
        .await
        .unwrap();
    assert_eq!((catalog.files.len(), catalog.day_files.len()), (2, 0));
}

#[tokio::test]
async fn changes_leave_day_files_alone_and_these_end_with_their_spans() {
    let (bucket, [older, newer]) = with_two_days(2).await;
    let stored = store_all(&bucket, &bucket.dependencies()).await.day_files;
    assert_eq!(stored.len(), 2);

    let third = bucket.ingest(0, &[span(4, 0, NOON + HOUR)]).await;
    bucket.append(0, EntryBody::Expired { blocks: vec![older.id] }).await;
    update_when_quiet(&bucket).await;
    assert_eq!(bucket.check().await.1, 0);
    assert_eq!(bucket.folder().catalog().await.unwrap().day_files, stored);

    bucket.append(0, EntryBody::Expired { blocks: vec![newer.id, third.id] }).await;
    assert_eq!(store_all(&bucket, &bucket.dependencies()).await, RollupCatalog::default());
    assert_eq!(bucket.folder().files().await.unwrap(), BTreeSet::new());
}

#[tokio::test]
async fn a_lost_day_file_is_stored_again_from_the_cache_and_otherwise_all_is_counted_again() {
    let (bucket, _) = with_two_days(3).await;
    let dependencies = bucket.dependencies();
    let policy = Policy { head_bytes_max: Some(0), ..Policy::default() };
    let mut updater = Updater::of_states(&dependencies, &bucket.states(), policy);
    let mut catalog = settle(&bucket, &mut updater).await;

    for is_cached in [true, false] {
        let lost = catalog.day_files.values().next().unwrap().id;
        bucket.folder().delete(lost).await.unwrap();
        assert!(matches!(bucket.folder().catalog().await, Err(DigestError::Missing { .. })));

        let earlier_files = catalog.files;
        catalog = if is_cached {
            settle(&bucket, &mut updater).await
        } else {
            store_all(&bucket, &dependencies).await
        };
        assert_eq!(catalog.files == earlier_files, is_cached);
        assert_eq!((catalog.day_files.len(), bucket.check().await.1), (2, 0));
    }
}

#[tokio::test]
async fn a_redaction_spares_a_day_file_that_is_about_to_be_listed() {
    let (bucket, _) = with_two_days(4).await;
    let catalog = count_all(&bucket.dependencies(), &bucket.tenant, &bucket.states(), Default::default())
        .await
        .unwrap();
    let (_, day) = catalog.by_day().pop_first().unwrap();

    let id = DigestId::new(NOW, [1; 10]);
    let bytes = day.encode(&bucket.tenant).unwrap().into();
    bucket.folder().write_day(id, &Arc::new(day), bytes).await.unwrap();
    bucket.folder().purge(&bucket.states(), NOW).await.unwrap();
    assert!(bucket.folder().files().await.unwrap().contains(&id));
}

#[tokio::test]
async fn the_head_of_512_partitions_and_30_days_has_only_what_has_changed() {
    let (bucket, [block, _]) = with_two_days(5).await;
    let random = Random::seeded(1);
    let add_blocks = |catalog: &mut RollupCatalog, end: u64| {
        let windows = Windows::between(UnixNanos(end - 10 * MINUTE), UnixNanos(end));
        catalog.tokens.add(&WindowSums::filled(&windows, 1));

        for partition in (0..512).map(Partition) {
            let mut block = BlockMeta::clone(&block);
            block.id = BlockId::new(UnixNanos(end), random.bytes());
            block.end_max = UnixNanos(end + bucket.below(SECOND));
            block.offsets.end = Offset(block.offsets.end.0 + 1 + u32::from_le_bytes(random.bytes()) as u64);

            let spans = WindowSums::filled(&windows, bucket.below(1 << 20) as u32);
            let sources = Arc::make_mut(catalog.partitions.entry(partition).or_default());
            sources.insert(&block, Source::read(&block, spans, None));
        }
    };

    let mut catalog = RollupCatalog::default();
    for days in 0..30 {
        add_blocks(&mut catalog, NOON - days * DAY);
    }

    let mut bases = Bases::new();
    for (number, day) in catalog.by_day() {
        let id = DigestId::new(NOW, random.bytes());
        catalog.day_files.insert(number, DayFile { id, meta: FileMeta::default() });
        bases.insert(id, Arc::new(day));
    }
    add_blocks(&mut catalog, NOON + HOUR);

    let file = Head::of(&catalog, &bases).unwrap().encode(&bucket.tenant).unwrap();
    assert!(file.len() < 64 << 10, "{} bytes", file.len());
    let read = Head::decode(&file, &bucket.tenant).unwrap().into_catalog(&bases).unwrap();
    assert!(read == catalog);

    // A reader copies the sources of the day that has changed, and no others.
    let copied: usize = read.partitions.values().map(|sources| sources.blocks.unshared().count()).sum();
    assert_eq!(copied, 2 * 512);
}
