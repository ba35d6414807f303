//! Replicas on one bucket in memory.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_api::saved::{KeptTrace, NewView, SavedView};
use vivace_memory::Governor;
use vivace_model::{TenantId, TraceId, UnixNanos};
use vivace_storage::redactions::RedactedTraces;

use crate::error::Result;
use crate::traces::TRACES_MAX;
use crate::views::{PINS_MAX, VIEWS_MAX};
use crate::{Kind, SavedError, SavedFile, SavedStore, Viewer};

/// Uploads take a while, so all writers see the same files first.
fn replicas<const COUNT: usize>() -> [SavedStore; COUNT] {
    let slow = ThrottleConfig { wait_put_per_call: Duration::from_millis(10), ..ThrottleConfig::default() };
    let bucket: Arc<dyn ObjectStore> = Arc::new(ThrottledStore::new(InMemory::new(), slow));
    std::array::from_fn(|_| SavedStore::new(Arc::clone(&bucket), &Governor::unlimited()))
}

fn id(number: usize) -> TraceId {
    TraceId::from_bytes((number as u128).to_be_bytes())
}

async fn save(store: &SavedStore, number: usize, pinned: bool) -> Result<SavedView> {
    let view = NewView { name: "Slow".into(), url: format!("search?limit={number}"), pinned };
    store.save(&Viewer::default(), view, "on-call".into(), UnixNanos::from_secs(number as u64)).await
}

async fn keep(store: &SavedStore, number: usize, comment: &str) -> Result<KeptTrace> {
    let tenant = TenantId::default();
    let included = store.copies(&tenant, id(number)).await?;
    let new = KeptTrace { comment: comment.into(), kept_ms: comment.len() as u64, ..KeptTrace::default() };
    store.keep(&tenant, id(number), new, b"spans".to_vec(), &included).await
}

async fn files(store: &SavedStore) -> Vec<SavedFile> {
    SavedFile::list(&*store.bucket, None).await.unwrap()
}

/// Writes only the journal, as a redaction does that crashes afterwards.
async fn redact(store: &SavedStore, number: usize) {
    let mut traces = RedactedTraces::default();
    traces.insert(None, *id(number).as_bytes());
    store.bucket.put(&format!("redactions/{number}.started").into(), traces.encode().into()).await.unwrap();
}

#[test]
fn a_path_names_its_file() {
    for kind in [Kind::View, Kind::Pin(7), Kind::Trace(id(7))] {
        let file = SavedFile::of_content(&"a!-_.*'()".parse().unwrap(), kind, b"{}");
        assert_eq!(SavedFile::parse(&file.path(), 2), Some(file));
    }
    assert_eq!(SavedFile::parse(&"saved/a/views/0000000000000007.json.bak".into(), 2), None);
}

#[tokio::test(start_paused = true)]
async fn views_that_are_saved_at_once_under_one_name_all_stay() {
    let replicas = replicas::<4>();
    let saves = replicas.iter().enumerate().map(|(number, replica)| save(replica, number, number % 2 == 0));
    let saved: Vec<_> = join_all(saves).await.into_iter().map(Result::unwrap).collect();

    assert_eq!(save(&replicas[3], 0, false).await.unwrap(), saved[0], "a repeated request adds nothing");
    assert_eq!(replicas[0].views(&Viewer::default()).await.unwrap().views, saved);

    for view in &saved {
        replicas[1].delete_view(&Viewer::default(), &view.id).await.unwrap();
    }
    assert_eq!(files(&replicas[0]).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_trace_that_is_kept_twice_at_once_has_both_comments() {
    let [one, other] = replicas();
    tokio::try_join!(keep(&one, 1, "slow"), keep(&other, 1, "ticket 7")).unwrap();

    let listed = one.traces(&TenantId::default(), None).await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].comment, "slow; ticket 7");

    for _ in 0..2 {
        assert_eq!(keep(&one, 1, "slow").await.unwrap(), listed[0]);
        assert_eq!(files(&one).await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn limits_hold_for_simultaneous_requests() {
    let [store] = replicas();
    let pins = join_all((0..2 * PINS_MAX).map(|number| save(&store, number, true))).await;
    assert_eq!(pins.iter().flatten().count(), PINS_MAX);

    let views = (PINS_MAX + 1..VIEWS_MAX).map(|_| Kind::View);
    let traces = (1..TRACES_MAX).map(|number| Kind::Trace(id(number)));
    for (number, kind) in views.chain(traces).enumerate() {
        let content = number.to_string();
        let file = SavedFile::of_content(&TenantId::default(), kind, content.as_bytes());
        store.put(&file, content.into()).await.unwrap();
    }

    let saved = join_all([2000, 2001].map(|number| save(&store, number, false))).await;
    assert!(matches!(saved[..], [Ok(_), Err(SavedError::Limit(_))]), "{saved:?}");
    let kept = join_all([2000, 2001].map(|number| keep(&store, number, ""))).await;
    assert_eq!(kept.iter().flatten().count(), 1, "{kept:?}");
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_a_redaction_has_missed_is_deleted_instead_of_read() {
    let [store] = replicas();
    keep(&store, 1, "").await.unwrap();
    let other = keep(&store, 2, "").await.unwrap();

    redact(&store, 1).await;
    assert_eq!(store.copies(&TenantId::default(), id(1)).await.unwrap(), []);
    assert!(matches!(keep(&store, 1, "").await, Err(SavedError::Redacted)));

    // The journal arrives during the upload.
    let ((), kept) = tokio::join!(redact(&store, 3), async {
        tokio::time::sleep(Duration::from_millis(5)).await;
        keep(&store, 3, "").await
    });
    assert!(matches!(kept, Err(SavedError::Redacted)), "{kept:?}");
    assert_eq!(files(&store).await.len(), 1);
    assert_eq!(store.traces(&TenantId::default(), None).await.unwrap(), [other]);

    store.bucket.put(&"redactions/4.started".into(), "damaged".into()).await.unwrap();
    assert!(matches!(store.copies(&TenantId::default(), id(2)).await, Err(SavedError::Damaged { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_file_that_was_copied_from_a_backup_is_no_longer_reported() {
    let [store] = replicas();
    save(&store, 1, false).await.unwrap();
    let file = files(&store).await.remove(0);
    let sound = file.read(&*store.bucket).await.unwrap();
    store.put(&file, "{".into()).await.unwrap();
    store.views(&Viewer::default()).await.unwrap();

    tokio::time::advance(Duration::from_mins(1)).await;
    assert_eq!(store.damaged_files().await.len(), 1);
    store.put(&file, sound).await.unwrap();
    tokio::time::advance(Duration::from_mins(1)).await;
    assert_eq!(store.damaged_files().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_gives_no_wrong_answer() {
    let [store] = replicas();
    save(&store, 1, false).await.unwrap();
    let kept = keep(&store, 1, "slow").await.unwrap();

    for file in files(&store).await {
        let sound = file.read(&*store.bucket).await.unwrap();
        for position in 0..sound.len() {
            let mut damaged = sound.to_vec();
            damaged[position] ^= 1 << (position % 8);
            store.put(&file, damaged.into()).await.unwrap();

            let restarted = SavedStore::new(Arc::clone(&store.bucket), &Governor::unlimited());
            if file.kind == Kind::View {
                assert!(restarted.views(&Viewer::default()).await.unwrap().views[0].damaged);
            } else {
                let described = restarted.describe(&file).await.unwrap().unwrap();
                assert!(described.damaged || described == kept, "{position}");
                assert!(matches!(restarted.spans(&file).await, Err(SavedError::Damaged { .. })));
            }
            assert!(restarted.damaged_files().await.contains(&file));
        }
    }
}
