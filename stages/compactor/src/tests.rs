//! Compactors at work on a log and a store in memory, in paused time.

mod copies;
mod digests;
mod fixture;
mod holds;
mod ignored_conditions;
mod memory;
mod panics;
mod races;
mod retention;
mod rollups;
mod split_traces;
mod tenants;

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt;
use vivace_block::as_newer_version;
use vivace_doubles::store::Faults;
use vivace_ledger::EntryBody;
use vivace_model::Partition;

use self::fixture::{Fixture, paused};

/// Many small blocks become few, the spans stay what they are, and the files of the old ones go after the grace period.
#[test]
fn many_small_blocks_become_few() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        fixture.ingest(40).await;
        let before = fixture.spans().await;
        fixture.start("a");
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert_eq!(
            fixture.files().await.len(),
            fixture.state().await.live().len() + 40 + fixture.merged_away().await
        );
        let live = fixture.state().await.live().len();
        assert!(live <= 4, "{live} blocks are left");
        assert_eq!(fixture.spans().await, before);
        tokio::time::sleep(fixture.config.grace + Duration::from_secs(120)).await;
        assert_eq!(fixture.files().await, fixture.live_files().await);
        assert_eq!(fixture.spans().await, before);
        fixture.stop().await;
        fixture.check().await;
    });
}

/// Blocks that arrive while a compactor runs are merged, with and without notifications.
#[test]
fn new_blocks_are_merged_with_notifications_and_without() {
    for notifications in [true, false] {
        paused(async {
            let mut fixture = Fixture::new(2).await;
            fixture.start("a");
            tokio::time::sleep(Duration::from_secs(5)).await;
            fixture.ingest(12).await;
            let patience = if notifications {
                fixture.notify().await;
                Duration::from_secs(5)
            } else {
                fixture.config.look_every * 2
            };
            tokio::time::sleep(patience).await;
            let live = fixture.state().await.live().len();
            assert!(live <= 4, "{live} blocks are left, notifications: {notifications}");
            assert_eq!(
                fixture.committed(),
                fixture.notifications().len() as u64,
                "notifications: {notifications}"
            );
            fixture.stop().await;
        });
    }
}

/// Query-frontends hear of compactions and expiries. These notifications leave no lag, and cause no further ones.
#[test]
fn the_newest_entry_gets_a_notification() {
    paused(async {
        let mut fixture = Fixture::new(9).await;
        fixture.retention.keep = Duration::from_secs(24 * 60 * 60);
        fixture.ingest(12).await;
        fixture.start("a");
        tokio::time::sleep(fixture.config.look_every / 2).await;
        assert!(fixture.committed() > 0 && fixture.committed() == fixture.notifications().len() as u64);
        fixture.pass_days(3).await;
        fixture.stop().await;
        let entries = fixture.entries().await;
        assert!(matches!(entries[12].body, EntryBody::Compacted { .. }));
        assert!(matches!(entries.last().unwrap().body, EntryBody::Expired { .. }));
        let notification = |sequence: usize| format!(r#"{{"partition":0,"sequence":{sequence}}}"#);
        let notifications = fixture.notifications();
        assert_eq!(*notifications.last().unwrap(), notification(entries.len()));
        assert!((2..=entries.len() - 12).contains(&notifications.len()), "{notifications:?}");
    });
}

#[test]
fn a_log_that_takes_no_notifications_delays_no_merge() {
    let live_blocks = |delay| {
        paused(async move {
            let mut fixture = Fixture::new(9).await;
            fixture.ingest(40).await;
            fixture.delay_appends(delay);
            fixture.start("a");
            tokio::time::sleep(fixture.config.look_every / 2).await;
            fixture.stop().await;
            fixture.state().await.live().len()
        })
    };
    let usual = live_blocks(Duration::ZERO);
    assert!(usual < 40);
    assert_eq!(live_blocks(Duration::from_secs(3600)), usual);
}

/// A span that was stored twice is there once afterwards, and the ledger says so.
#[test]
fn duplicates_are_counted_in_the_ledger() {
    paused(async {
        let mut fixture = Fixture::new(3).await;
        for _ in 0..4 {
            fixture.ingest_spans(&[(1, 5), (2, 6)]).await;
        }
        fixture.start("a");
        tokio::time::sleep(Duration::from_secs(60)).await;
        fixture.stop().await;
        let entries = fixture.entries().await;
        let duplicates: u64 = entries
            .iter()
            .map(|entry| match &entry.body {
                EntryBody::Compacted { duplicates, .. } => *duplicates,
                _ => 0,
            })
            .sum();
        assert_eq!(duplicates, 6);
        assert_eq!(fixture.spans().await.len(), 2);
        fixture.check().await;
    });
}

/// A new owner of a partition deletes all retired files again; merges do not wait for that.
#[test]
fn merges_go_between_deletions() {
    paused(async {
        let mut fixture = Fixture::new(6).await;
        fixture.ingest(200).await;
        fixture.start("a");
        tokio::time::sleep(Duration::from_secs(120)).await;
        fixture.stop().await;
        tokio::time::sleep(fixture.config.grace * 2).await;
        let retired = u64::try_from(fixture.state().await.retired().len()).unwrap();
        assert!(retired > 200, "{retired} blocks are retired");
        fixture.ingest(6).await;
        let before = fixture.state().await.sequence();
        fixture.store.set_faults(Faults { slow: 1.0, slow_max: Duration::from_secs(2), ..Faults::NONE });
        fixture.start("a");
        while fixture.state().await.sequence() == before {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(fixture.metrics.deleted.get(), 64, "a part of the files, then the merge");
        fixture.store.set_faults(Faults::NONE);
        tokio::time::sleep(fixture.config.look_every).await;
        assert_eq!(fixture.metrics.deleted.get(), retired, "and the rest without waiting for another look");
        fixture.stop().await;
        fixture.check().await;
    });
}

/// A stop in the middle of everything leaves nothing behind but what is live.
#[test]
fn a_stop_leaves_nothing_behind() {
    paused(async {
        let mut fixture = Fixture::new(4).await;
        fixture.ingest(40).await;
        fixture.store.set_faults(Faults { slow: 1.0, slow_max: Duration::from_secs(2), ..Faults::NONE });
        fixture.start("a");
        tokio::time::sleep(Duration::from_secs(7)).await;
        fixture.stop().await;
        let known: Vec<_> = fixture.live_files().await;
        let retired = fixture.state().await.retired().len();
        assert_eq!(fixture.files().await.len(), known.len() + retired);
        fixture.check().await;
    });
}

/// A dry run says what would be done and does nothing.
#[test]
fn a_dry_run_changes_nothing() {
    paused(async {
        let fixture = Fixture::new(5).await;
        fixture.ingest(5).await;
        let (state, files) = (fixture.state().await, fixture.files().await);
        let lines = fixture.compactor("a").dry_run().await.unwrap();
        assert!(lines[0].starts_with("partition 0: merge 5 blocks of single-tenant"), "{lines:?}");
        assert_eq!((fixture.state().await, fixture.files().await), (state, files));
    });
}

/// A damaged entry stops work on its partition only, and is reported, until it is repaired.
#[test]
fn a_damaged_ledger_is_refused_until_it_is_repaired() {
    paused(async {
        let mut fixture = Fixture::new(7).await;
        fixture.ingest(12).await;
        let (spans, good) = (fixture.spans().await, fixture.break_entry(5).await);
        fixture.start("a");
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert!(fixture.metrics.is_refused(Partition(0)));
        fixture.mend_entry(5, good).await;
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert!(!fixture.metrics.is_refused(Partition(0)));
        assert!(fixture.state().await.live().len() < 12, "merged");
        assert_eq!(fixture.spans().await, spans);
        fixture.stop().await;
        fixture.check().await;
    });
}

/// Blocks of a newer version are left alone and named, and all others are merged.
#[test]
fn blocks_of_a_newer_version_are_left_alone() {
    paused(async {
        let mut fixture = Fixture::new(8).await;
        fixture.ingest(40).await;
        let before = fixture.spans().await;
        let state = fixture.state().await;
        let newer = [3, 20].map(|index| Arc::clone(&state.live().to_vec()[index]));
        let store = Arc::clone(fixture.store.inner());
        let mut files = Vec::new();
        for block in &newer {
            let file = store.get(&block.path()).await.unwrap().bytes().await.unwrap();
            store.put(&block.path(), as_newer_version(&file).into()).await.unwrap();
            files.push((block.path(), file));
        }
        let readiness = fixture.start("a");
        tokio::time::sleep(Duration::from_secs(120)).await;
        let state = fixture.state().await;
        assert!(state.live().len() <= 6, "{} blocks are left", state.live().len());
        assert!(newer.iter().all(|block| state.live().contains(block.id)));
        let detail = readiness.report().checks[0].partitions[0].detail.clone().unwrap();
        assert!(detail.contains("2 blocks set aside") && detail.contains("upgrade"), "{detail}");
        assert!(!fixture.metrics.is_refused(Partition(0)));
        // Stands for the upgrade.
        for (path, file) in files {
            store.put(&path, file.into()).await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(2 * 60 * 60)).await;
        assert!(fixture.state().await.live().len() <= 4);
        assert_eq!(fixture.spans().await, before);
        fixture.stop().await;
        fixture.check().await;
    });
}
