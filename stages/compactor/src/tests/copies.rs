//! Copies of spans go although their originals are in a block that is not merged with them.

use std::time::Duration;

use object_store::ObjectStoreExt;
use vivace_ledger::EntryBody;
use vivace_proto::otlp::trace::TracesData;
use vivace_testkit::attribute;

use super::fixture::{Fixture, paused};
use crate::testing::spans;

const SECOND: u64 = 1_000_000_000;

/// A span of each of these traces, one second after the other.
fn starts(first: u64, traces: std::ops::Range<u8>) -> Vec<(u8, u64)> {
    traces.map(|trace| (trace, first + u64::from(trace) * SECOND)).collect()
}

async fn compact_all(fixture: &mut Fixture) {
    fixture.start("a");
    tokio::time::sleep(fixture.config.settle_after * 2).await;
    fixture.stop().await;
    fixture.check().await;
}

#[test]
fn an_import_that_is_repeated_on_another_day_is_stored_once() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        // With several row groups, Bloom filters are asked.
        fixture.block.row_group_rows_max = 8;
        let first = fixture.now().0 - 1000 * SECOND;
        fixture.ingest_spans(&starts(first, 1..100)).await;

        fixture.pass_days(1).await;
        fixture.ingest_spans(&starts(first, 1..100)).await;
        compact_all(&mut fixture).await;
        assert_eq!(fixture.spans().await, starts(first, 1..100));
        assert_eq!(fixture.state().await.live().len(), 1);

        fixture.pass_days(1).await;
        for traces in [90..110, 100..120, 20..30] {
            fixture.ingest_spans(&starts(first, traces)).await;
        }
        compact_all(&mut fixture).await;
        assert_eq!(fixture.spans().await, starts(first, 1..120));
        assert_eq!(fixture.metrics.duplicates.get(), 99 + 10 + 10 + 10);

        let dropped = fixture.entries().await.into_iter().filter_map(|entry| match entry.body {
            EntryBody::Compacted { duplicates, expired, .. } => Some((duplicates, expired)),
            _ => None,
        });
        let (duplicates, expired): (Vec<u64>, Vec<u64>) = dropped.unzip();
        assert_eq!(duplicates.iter().sum::<u64>(), fixture.metrics.duplicates.get());
        assert_eq!(expired.iter().sum::<u64>(), 0);
    });
}

#[test]
fn only_a_span_with_the_same_content_is_a_copy_whichever_attributes_have_columns() {
    let with_attributes = |first: u64, traces, keys: &[&str], value: &str| -> TracesData {
        let mut data = spans(&starts(first, traces));
        for span in &mut data.resource_spans[0].scope_spans[0].spans {
            span.attributes = keys.iter().map(|key| attribute(key, value)).collect();
        }
        data
    };

    paused(async {
        let mut fixture = Fixture::new(2).await;
        let first = fixture.now().0 - 1000 * SECOND;
        fixture.ingest_data(&with_attributes(first, 1..4, &["a", "b"], "same")).await;

        fixture.pass_days(1).await;
        fixture.block.columns_max = 1;
        fixture.ingest_data(&with_attributes(first, 1..3, &["b", "a"], "same")).await;
        fixture.ingest_data(&with_attributes(first, 3..4, &["b", "a"], "other")).await;
        compact_all(&mut fixture).await;
        assert_eq!(fixture.spans().await, [starts(first, 1..4), starts(first, 3..4)].concat());
    });
}

#[test]
fn a_copy_stays_if_its_original_cannot_be_read() {
    paused(async {
        let mut fixture = Fixture::new(3).await;
        let first = fixture.now().0 - 1000 * SECOND;
        fixture.ingest_spans(&starts(first, 1..10)).await;
        fixture.store.inner().put(&fixture.live_files().await[0], "damaged".into()).await.unwrap();

        fixture.pass_days(1).await;
        fixture.ingest_spans(&starts(first, 1..10)).await;
        compact_all(&mut fixture).await;
        assert_eq!(fixture.state().await.live().iter().map(|block| block.rows).sum::<u64>(), 18);
    });
}

#[test]
fn one_of_many_copies_stays_when_compactors_race() {
    for seed in 0..20 {
        paused(async {
            let mut fixture = Fixture::new(seed).await;
            let first = fixture.now().0 - 1000 * SECOND;
            for _day in 0..4 {
                for _block in 0..=seed % 4 {
                    fixture.ingest_spans(&starts(first, 1..10)).await;
                }
                fixture.pass_days(1).await;
            }

            let slow_max = Duration::from_secs(1);
            fixture.store.set_faults(vivace_doubles::store::Faults {
                slow: 0.5,
                slow_max,
                ..vivace_doubles::store::Faults::NONE
            });
            fixture.start("b");
            compact_all(&mut fixture).await;
            assert_eq!(fixture.spans().await, starts(first, 1..10), "seed {seed}");
        });
    }
}
