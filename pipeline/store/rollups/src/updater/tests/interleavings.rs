//! A property: whatever happens to the ledger while updaters race on a failing store, every catalog agrees with a model
//! of the spans, and afterwards everything gets counted.

use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use tokio::time::sleep;
use vivace_doubles::store::Faults;
use vivace_ledger::EntryBody;
use vivace_model::time_units::MINUTE;
use vivace_model::{Clock, Offset, OffsetRange};
use vivace_proto::otlp::trace::Span;

use super::bucket::{Bucket, TOPIC, span};
use crate::{Policy, Progress, Updater, count_all};

const SEEDS: u64 = 6;
const STEPS: usize = 50;
const REQUEST: Duration = Duration::from_millis(100);

#[tokio::test(start_paused = true)]
async fn every_catalog_agrees_with_the_ledger() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let bucket = Bucket::new(seed);
        bucket.store.set_faults(Faults {
            slow: 1.0,
            slow_max: REQUEST,
            error_before: 0.005,
            error_after: 0.005,
            repeated: 0.1,
            ..Faults::NONE
        });

        // The third has not heard that it has lost its partitions.
        let updaters = join_all([0..1, 1..2, 0..2].map(|partitions| update_for_ever(&bucket, partitions)));
        tokio::select! {
            biased;
            () = Box::pin(change_and_check(&bucket)) => {}
            _ = updaters => {}
        }

        bucket.store.heal().await;
        bucket.clock.advance(Duration::from_hours(2));
        let catalog = count_all(&bucket.dependencies(), &bucket.tenant, &bucket.states(), Default::default())
            .await
            .unwrap();
        let (coverage, scanned) = bucket.check().await;
        assert!(scanned == 0 && coverage.lagging.is_empty(), "{coverage:?}");
        assert!(catalog.files.iter().all(|file| file.invalid.is_empty()));
        assert_eq!(
            bucket.folder().files().await.unwrap().len(),
            coverage.days.len() + catalog.day_files.len()
        );
    }
}

async fn update_for_ever(bucket: &Bucket, partitions: Range<usize>) {
    let dependencies = bucket.dependencies();
    let quiet_after = Duration::from_secs(bucket.below(120));
    // Each change makes the head too large for some, so day files are replaced while others write.
    let head_bytes_max = (partitions.len() == 1).then_some(0);
    let policy = Policy {
        quiet_after,
        settle_after: 2 * quiet_after,
        grace: Duration::MAX,
        head_bytes_max,
        provisional_spans_min: Some(bucket.below(3)),
        ..Policy::default()
    };
    let mut updater = Updater::of_states(&dependencies, &bucket.states(), policy);
    let mut progress = Progress::default();

    loop {
        updater.assign(&bucket.states()[partitions.clone()]);
        if let Err(error) = updater.update(&bucket.tenant, &mut progress, &|_| false).await {
            println!("{error}");
        }
        let failures = updater.take_activity().failures;
        assert!(failures.is_empty(), "{failures:?}");
        sleep(5 * REQUEST).await;
    }
}

async fn change_and_check(bucket: &Bucket) {
    let store = bucket.store.inner();
    let path = Path::from(format!("digests/{TOPIC}/counts-4/tenant={}/catalog.json.zst", bucket.tenant));
    let mut steps_with_files = 0;

    for _ in 0..STEPS {
        let earlier = store.get(&path).await;
        change_ledger(bucket).await;
        bucket.check().await;

        bucket.clock.advance(Duration::from_secs(bucket.below(60)));
        sleep(REQUEST * bucket.below(20) as u32).await;
        steps_with_files += usize::from(!bucket.check().await.0.days.is_empty());

        // A store without compare-and-swap loses updates, and an operator may delete the catalog.
        match (earlier, bucket.below(30)) {
            (Ok(_), 0) => store.delete(&path).await.unwrap(),
            (Ok(earlier), 1..=3) => {
                drop(store.put(&path, earlier.bytes().await.unwrap().into()).await.unwrap())
            }
            _ => {}
        }
    }
    assert!(steps_with_files > STEPS / 4, "only {steps_with_files} checks have read files");
}

async fn change_ledger(bucket: &Bucket) {
    let partition = bucket.below(2) as usize;
    let state = bucket.states().remove(partition);
    let live = state.live().to_vec();
    // They need not be neighbours, so the offsets of their merge may enclose other blocks.
    let some: Vec<_> = live.iter().filter(|_| bucket.below(2) == 0).cloned().collect();

    match if some.is_empty() { u64::MAX } else { bucket.below(16) } {
        0..=3 => bucket.merge(&some, 1 + bucket.below(2) as usize, 0).await,
        4 | 5 => bucket.merge(&some, 1, 1).await,
        6 => bucket.append(partition, EntryBody::Expired { blocks: vec![some[0].id] }).await,
        7 => {
            // Each window keeps its number of spans.
            let mut spans = bucket.spans_of(&live);
            spans[0].end_time_unix_nano -= 1;

            let offsets = OffsetRange::new(Offset(0), state.end());
            let replay = EntryBody::Replayed {
                generation: state.generation() + 1,
                offsets,
                inputs: state.live().ids().collect(),
                outputs: vec![bucket.write(partition, offsets, 0, &spans).await],
                abandoned: Vec::new(),
                rejected: Vec::new(),
                last: None,
                reason: "a test".into(),
            };
            bucket.append(partition, replay).await;
        }
        _ => drop(bucket.ingest(partition, &[(); 3].map(|()| random_span(bucket))).await),
    }
}

/// Some are late, some early, and some lack their parent.
fn random_span(bucket: &Bucket) -> Span {
    let now = bucket.clock.now().0;
    let start = match bucket.below(6) {
        0 => now - bucket.below(30 * MINUTE),
        1 => now + bucket.below(5 * MINUTE),
        _ => now - bucket.below(MINUTE),
    };
    span(1000 + bucket.below(1 << 30), u64::from(bucket.below(8) == 0), start)
}
