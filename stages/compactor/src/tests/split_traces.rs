//! Retention of traces whose spans are in blocks that are never merged.

use std::time::Duration;

use object_store::ObjectStoreExt;
use vivace_model::{MatchingTraces, RetentionLimits, SlowTraces};
use vivace_proto::otlp::trace::Status;

use super::fixture::{Fixture, paused};
use crate::testing::{days, spans};

const HOUR: Duration = Duration::from_secs(3600);

/// A block every 20 hours, with spans of these traces and names. A span named "root" is the parent of the others.
async fn with_blocks(blocks: &[&[(u8, &str)]]) -> Fixture {
    let mut fixture = Fixture::new(1).await;
    fixture.config.look_every = HOUR;
    tokio::time::sleep(23 * HOUR).await;
    for (number, block) in (100..).zip(blocks) {
        let mut data = spans(&block.iter().map(|(trace, _)| (*trace, fixture.now().0)).collect::<Vec<_>>());
        for (span, (_, name)) in data.resource_spans[0].scope_spans[0].spans.iter_mut().zip(*block) {
            span.name = (*name).to_owned();
            span.status = (*name == "failed").then(|| Status { code: 2, message: String::new() });
            if *name != "root" {
                span.parent_span_id = std::mem::replace(&mut span.span_id, vec![number; 8]);
            }
        }
        fixture.ingest_data(&data).await;
        tokio::time::sleep(20 * HOUR).await;
    }
    fixture
}

/// The trace of each span that is left when the retention of all traces is over.
async fn kept(fixture: &mut Fixture, classes: RetentionLimits) -> Vec<u8> {
    fixture.retention = RetentionLimits { keep: days(4), ..classes };
    fixture.start("a");
    fixture.pass_days(6).await;
    fixture.stop().await;
    fixture.check().await;
    fixture.spans().await.into_iter().map(|(trace, _)| trace).collect()
}

fn errors() -> RetentionLimits {
    RetentionLimits { errors: days(30), ..RetentionLimits::default() }
}

#[test]
fn each_class_goes_by_the_whole_trace() {
    let first = [(1, "failed"), (2, "root"), (3, "root"), (4, "root"), (5, "root")];
    let second = [(1, "root"), (2, "failed"), (3, "pay"), (4, "step"), (6, "pay")];
    let slow = SlowTraces { min: HOUR, keep: days(30) };
    let matching =
        Some(MatchingTraces { query: "{ name = `root` } > { name = `pay` }".into(), keep: days(30) });
    let by_role = Some(MatchingTraces { query: "{ span:origin }".into(), keep: days(30) });
    for (classes, expected) in [
        (errors(), vec![1, 1, 2, 2]),
        (RetentionLimits { matching: by_role, ..RetentionLimits::default() }, vec![1, 1, 2, 2]),
        (RetentionLimits { slow, ..RetentionLimits::default() }, vec![1, 1, 2, 2, 3, 3, 4, 4]),
        (RetentionLimits { matching, ..RetentionLimits::default() }, vec![3, 3]),
    ] {
        paused(async {
            let mut fixture = with_blocks(&[&first, &second]).await;
            assert_eq!(kept(&mut fixture, classes).await, expected);
        });
    }
}

#[test]
fn a_trace_of_several_days_is_kept_for_an_error_at_either_end() {
    paused(async {
        let steps = [(1, "step"), (2, "step"), (3, "step")];
        let (first, last) = ([(1, "failed"), (2, "root"), (3, "root")], [(1, "root"), (2, "failed")]);
        let mut fixture = with_blocks(&[&first, &steps, &steps, &last]).await;
        assert_eq!(kept(&mut fixture, errors()).await, [1, 1, 1, 1, 2, 2, 2, 2]);
    });
}

#[test]
fn no_trace_is_dropped_beside_a_block_that_cannot_be_read() {
    paused(async {
        let mut fixture = with_blocks(&[&[(1, "root")], &[(1, "failed")]]).await;
        let (store, path) = (fixture.store.inner(), fixture.live_files().await.remove(1));
        let size = store.head(&path).await.unwrap().size;
        store.put(&path, vec![0_u8; size as usize].into()).await.unwrap();
        fixture.retention = RetentionLimits { keep: days(4), ..errors() };
        fixture.start("a");
        fixture.pass_days(3).await;
        fixture.stop().await;
        assert_eq!((fixture.metrics.rows_out.get(), fixture.metrics.expired_rows.get()), (1, 0));
    });
}
