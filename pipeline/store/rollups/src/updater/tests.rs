//! What updates count, and what they leave alone.

mod bucket;
mod days;
mod interleavings;
mod late_spans;
mod old_days;

use object_store::ObjectStoreExt;
use vivace_digest::DigestFolder;
use vivace_doubles::store::Faults;
use vivace_ledger::EntryBody;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};

use self::bucket::{Bucket, MIDNIGHT, TOPIC, span};
use super::*;
use crate::catalog::{Advance, Bases, DayFile, Head, ListedFile, Marks, Recount, Summary};
use crate::schedule::{Job, Schedule};
use crate::table::FileKind;
use crate::windows::WindowSums;
use crate::{Coverage, FORMAT, Window};

const NOON: u64 = MIDNIGHT - 12 * HOUR;
const QUIET: Duration = Duration::from_mins(4);

/// One update by a compactor that has both partitions.
async fn update(bucket: &Bucket) -> Activity {
    let dependencies = bucket.dependencies();
    let policy =
        Policy { quiet_after: QUIET, settle_after: Duration::MAX, grace: Duration::MAX, ..Policy::default() };
    let mut updater = Updater::of_states(&dependencies, &bucket.states(), policy);

    updater.update(&bucket.tenant, &mut Progress::default(), &|_| false).await.unwrap();
    updater.take_activity()
}

async fn update_when_quiet(bucket: &Bucket) -> Activity {
    bucket.clock.advance(QUIET + Duration::from_secs(1));
    update(bucket).await
}

fn head_file(catalog: &RollupCatalog, tenant: &TenantId) -> Vec<u8> {
    Head::of(catalog, &Bases::new()).unwrap().encode(tenant).unwrap()
}

fn windows(times: &[u64]) -> Windows {
    times.iter().map(|time| Window::of(UnixNanos(*time))).collect()
}

#[tokio::test]
async fn a_back_fill_in_order_is_counted_once_although_blocks_cut_its_traces() {
    let bucket = Bucket::new(1);
    let mut added = 0;

    for number in 1..=6 {
        let end = NOON + number * 2 * MINUTE;
        let child = span(100 + number, number - 1, end - 2 * MINUTE + SECOND);
        bucket.ingest(0, &[child, span(number, 0, end)]).await;

        added += update(&bucket).await.added_spans;
        let (coverage, scanned) = bucket.check().await;
        assert_eq!((scanned, coverage.lagging.len()), (1, 0));
    }

    bucket.merge(&bucket.states()[0].live().to_vec(), 2, 0).await;
    assert_eq!(bucket.check().await.1, 1);

    let last = update_when_quiet(&bucket).await;
    assert_eq!((added + last.added_spans, last.recounted_spans), (12, 0));
    assert_eq!(bucket.check().await.1, 0);
}

#[tokio::test]
async fn a_missing_parent_costs_a_recount_only_when_it_arrives() {
    let bucket = Bucket::new(2);
    bucket.ingest(0, &[span(2, 1, NOON), span(3, 0, NOON + HOUR)]).await;
    update_when_quiet(&bucket).await;
    assert!(bucket.check().await.0.lagging.is_empty());
    assert!(update_when_quiet(&bucket).await.written.is_empty());

    let mut parent = span(1, 0, NOON - HOUR);
    parent.end_time_unix_nano = NOON + SECOND;
    bucket.ingest(0, &[parent]).await;
    update(&bucket).await;
    let (coverage, scanned) = bucket.check().await;
    assert_eq!((coverage.lagging, scanned), (windows(&[NOON - HOUR, NOON]), 0));

    assert_eq!(update_when_quiet(&bucket).await.recounted_spans, 2);
    let catalog = bucket.folder().catalog().await.unwrap();
    assert!(catalog.lagging.is_empty() && catalog.orphans.is_empty());
}

#[tokio::test]
async fn a_child_of_a_distant_parent_is_recounted() {
    let bucket = Bucket::new(1);
    bucket.ingest(0, &[span(1, 0, NOON - HOUR)]).await;
    bucket.ingest(0, &[span(3, 0, NOON - HOUR / 2)]).await;
    update_when_quiet(&bucket).await;

    bucket.ingest(0, &[span(2, 1, NOON)]).await;
    update_when_quiet(&bucket).await;
    assert_eq!(bucket.check().await.0.lagging, windows(&[NOON]));

    assert_eq!(update_when_quiet(&bucket).await.recounted_spans, 1);
    assert!(bucket.folder().catalog().await.unwrap().orphans.is_empty());
}

#[tokio::test]
async fn a_removed_span_has_only_its_window_recounted() {
    let bucket = Bucket::new(3);
    let block = bucket.ingest(0, &[span(1, 0, NOON), span(2, 0, NOON + HOUR)]).await;
    bucket.ingest(1, &[span(3, 0, NOON), span(4, 0, NOON + 2 * HOUR)]).await;
    assert_eq!(update_when_quiet(&bucket).await.written.len(), 1);

    let older_states = bucket.states();
    bucket.merge(&[block], 1, 1).await;
    assert_eq!(bucket.check().await.0.stale, windows(&[NOON, NOON + HOUR]));

    assert_eq!(update(&bucket).await.recounted_spans, 1);
    assert_eq!(bucket.check().await.1, 0);
    let catalog = bucket.folder().catalog().await.unwrap();
    assert!(catalog.files.iter().all(|file| file.invalid.is_empty()));
    assert!(Coverage::new(&catalog, &bucket.tenant, &older_states).is_none());

    // Only the retired file still has the span.
    bucket.folder().purge(&bucket.states(), bucket.clock.now()).await.unwrap();
    assert_eq!(bucket.folder().files().await.unwrap(), catalog.listed().into_keys().collect());
}

#[tokio::test]
async fn counts_of_another_format_are_not_used_but_rebuilt_and_deleted() {
    let bucket = Bucket::new(3);
    bucket.ingest(0, &[span(1, 0, NOON), span(2, 0, NOON + HOUR)]).await;
    update_when_quiet(&bucket).await;

    let catalog = bucket.folder().catalog().await.unwrap();
    let text = zstd::decode_all(&head_file(&catalog, &bucket.tenant)[..]).unwrap();
    let older = String::from_utf8(text).unwrap().replace(FORMAT, "counts/1");
    let store = bucket.store.inner();
    let path = DigestFolder::new(store, TOPIC, RollupFolder::NAME, &bucket.tenant).catalog_path();
    store.put(&path, zstd::encode_all(older.as_bytes(), 1).unwrap().into()).await.unwrap();
    assert_eq!(bucket.check().await.1, 2);

    bucket.clock.advance(Duration::from_hours(2));
    update(&bucket).await;
    assert_eq!(bucket.check().await.1, 0);
    assert!(bucket.folder().files().await.unwrap().iter().all(|id| !catalog.names(*id)));
}

#[tokio::test]
async fn windows_that_are_about_to_expire_are_not_recounted() {
    let bucket = Bucket::new(4);
    let first = bucket.ingest(0, &[span(1, 0, NOON)]).await;
    bucket.ingest(1, &[span(2, 0, NOON)]).await;
    update_when_quiet(&bucket).await;
    bucket.append(0, EntryBody::Expired { blocks: vec![first.id] }).await;

    let dependencies = bucket.dependencies();
    let mut updater = Updater::of_states(&dependencies, &bucket.states(), Policy::default());
    let mut progress = Progress::default();
    updater.update(&bucket.tenant, &mut progress, &|_| true).await.unwrap();

    assert!(!progress.has_more && !progress.is_waiting);
    assert_eq!(bucket.check().await.1, 1);
    assert!(bucket.folder().files().await.unwrap().is_empty());
}

#[tokio::test]
async fn absurd_times_cost_bounded_work_and_the_newest_days_come_first() {
    let bucket = Bucket::new(5);
    let mut spans = vec![span(1, 0, 0), span(2, 0, NOON)];
    for days in 1..3000 {
        spans.extend([span(10_000 + days, 0, NOON - days * DAY), span(20_000 + days, 0, NOON + days * DAY)]);
    }
    bucket.ingest(0, &spans).await;

    assert_eq!(update(&bucket).await.written.len(), 16);
    let (coverage, _) = bucket.check().await;
    assert!(coverage.days.into_keys().eq(20_000 - 16..20_000));

    let catalog = bucket.folder().catalog().await.unwrap();
    assert_eq!(catalog.tokens.len(), 1000);
    assert!(head_file(&catalog, &bucket.tenant).len() < 8000);
}

#[tokio::test]
async fn a_long_history_is_rebuilt_from_its_end() {
    let bucket = Bucket::new(6);
    for hours in (1..=70).rev() {
        let block = bucket.ingest(0, &[span(hours, 0, MIDNIGHT - hours * HOUR)]).await;
        bucket.merge(&[block], 1, 0).await;
    }

    update_when_quiet(&bucket).await;
    let (coverage, scanned) = bucket.check().await;
    assert_eq!(scanned, 62);
    assert!(!coverage.stale.overlaps(&(UnixNanos(MIDNIGHT - 8 * HOUR)..UnixNanos(MIDNIGHT))));

    let catalog = count_all(&bucket.dependencies(), &bucket.tenant, &bucket.states(), Default::default())
        .await
        .unwrap();
    assert_eq!((bucket.check().await.1, catalog.files.len()), (0, 3));
}

#[tokio::test]
async fn a_damaged_block_leaves_only_its_own_time_uncounted() {
    use object_store::ObjectStoreExt;

    let bucket = Bucket::new(7);
    let damaged = bucket.ingest(0, &[span(1, 0, NOON)]).await;
    bucket.ingest(0, &[span(2, 0, NOON + HOUR)]).await;
    bucket.store.inner().put(&damaged.path(), vec![0; damaged.bytes as usize].into()).await.unwrap();

    assert_eq!(update_when_quiet(&bucket).await.failures.len(), 1);
    let (coverage, scanned) = bucket.check().await;
    assert_eq!((coverage.stale, scanned), (windows(&[NOON]), 1));
}

#[tokio::test(start_paused = true)]
async fn no_file_outlasts_a_redaction_that_races_with_its_count() {
    for millis in (0..1500).step_by(50) {
        let bucket = Bucket::new(8);
        let block = bucket.ingest(0, &[span(1, 0, NOON)]).await;
        bucket.store.set_faults(Faults { slow: 1.0, slow_max: Duration::from_millis(100), ..Faults::NONE });

        let redaction = async {
            tokio::time::sleep(Duration::from_millis(millis)).await;
            bucket.merge(&[block], 1, 1).await;
            bucket.folder().purge(&bucket.states(), bucket.clock.now()).await.unwrap();
        };
        tokio::join!(update_when_quiet(&bucket), redaction);
        assert!(bucket.folder().files().await.unwrap().is_empty(), "after {millis} ms");
    }
}

#[test]
fn the_catalog_of_another_tenant_is_damaged() {
    let file = head_file(&RollupCatalog::default(), &"other".parse().unwrap());
    assert!(Head::decode(&file, &TenantId::default()).is_err());
}

const NOW: UnixNanos = UnixNanos(MIDNIGHT);

/// A file of the first day, with its number as the token of one window.
fn file(number: u8, window: u32, mebibytes: u64) -> ListedFile {
    let meta = FileMeta { bytes: mebibytes << 20, ..FileMeta::default() };
    let id = DigestId::new(NOW.after(Duration::from_millis(number.into())), [0; 10]);
    ListedFile::new(id, meta, 0, FileKind::Fine, WindowSums::from_iter([(Window(window), number.into())]))
}

fn add(catalog: &mut RollupCatalog, file: ListedFile, is_lagging: bool) {
    let added = file.tokens.windows();
    let lagging = if is_lagging { added.clone() } else { Windows::default() };
    let advance = Advance {
        token: file.tokens.total() as u32,
        added,
        lagging: Marks { whole: lagging, ..Marks::default() },
        files: vec![file],
        ..Advance::default()
    };
    catalog.apply(&Change::Advance(advance), NOW);
}

#[test]
fn a_recount_survives_merges_and_keeps_newer_spans_and_marks() {
    let mut catalog = RollupCatalog::default();
    add(&mut catalog, file(1, 7, 1), true);
    let snapshot = Arc::new(catalog.clone());

    add(&mut catalog, file(2, 8, 1), false);
    let ListedFile { id, meta, .. } = file(3, 0, 1);
    catalog.apply(&Change::Merge { inputs: catalog.files.clone(), id, meta, kind: FileKind::Fine }, NOW);
    add(&mut catalog, file(4, 7, 1), true);

    let output = ListedFile { tokens: snapshot.tokens.clone(), ..file(5, 7, 1) };
    let recount =
        Recount { snapshot, file: output.clone(), orphans: Windows::default(), related: Marks::default() };
    catalog.apply(&Change::Recount(recount), NOW);

    assert_eq!(catalog.files[0].invalid, output.tokens.windows());
    assert_eq!(catalog.files[1..], [file(4, 7, 1), output]);
    assert!(catalog.stale().is_empty() && catalog.lagging.contains_key(&Window(7)));
}

#[test]
fn a_busy_day_has_few_files_and_a_summary_that_ends_with_its_inputs() {
    let mut catalog = RollupCatalog::default();
    let owned = BTreeSet::from([Partition(0)]);
    let mut merged_bytes = 0;
    let random = Random::seeded(1);

    for number in 1..=250 {
        add(&mut catalog, file(number, number.into(), 8), false);
        catalog.partitions.insert(Partition(0), Arc::default());

        loop {
            let skipped = &Windows::default();
            let schedule = Schedule {
                catalog: &catalog,
                owned: &owned,
                skipped,
                quiet_after: None,
                settle_after: QUIET,
                fine_for: None,
                spans_max: 1,
            };
            let id = DigestId::new(NOW, random.bytes());
            let change = match schedule.next(NOW) {
                Some(Job::Merge(inputs, FileKind::Summary)) => {
                    let inputs = inputs.iter().map(|file| file.id).collect();
                    Change::Summarize { day: 0, summary: Summary { id, meta: FileMeta::default(), inputs } }
                }
                Some(Job::Merge(inputs, kind)) => {
                    let bytes: u64 = inputs.iter().map(|file| file.meta.bytes).sum();
                    merged_bytes += bytes;
                    Change::Merge { inputs, id, meta: FileMeta { bytes, ..FileMeta::default() }, kind }
                }
                Some(Job::Recount(..)) => panic!("nothing is stale"),
                None => break,
            };
            catalog.apply(&change, NOW);
        }
    }
    assert!(merged_bytes <= 2 * 250 * (8 << 20));

    catalog.partitions.clear();
    let day = Coverage::new(&catalog, &TenantId::default(), &[]).unwrap().days.remove(&0).unwrap();
    assert!(day.summarized.len() <= 7, "{day:?}");
    assert_eq!(day.summarized.iter().map(|file| file.valid.len()).sum::<usize>(), 250);

    catalog.apply(&Change::Retire(vec![day.files[0].id]), NOW);
    assert_eq!(catalog.stale(), day.files[0].valid);
    assert!(catalog.summaries.is_empty() && catalog.names(day.summarized[0].id));
}
