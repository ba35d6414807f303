//! The memory that jobs reserve for blocks whose files are tiny, and whose lists are large once they are decoded.

use std::time::Duration;

use tokio::time::sleep;
use vivace_memory::Part;
use vivace_model::ByteSize;
use vivace_proto::otlp::trace::span::Event;

use super::fixture::{Fixture, paused};
use crate::testing::spans;

const EVENTS_PER_BLOCK: usize = 200_000;
/// Less than any decoded event takes.
const EVENT_BYTES_MIN: usize = 24;

/// Stores three blocks, each with one span of equal events.
async fn ingest_repetitive_lists(fixture: &Fixture) {
    for trace in 1..=3 {
        let mut data = spans(&[(trace, fixture.now().0)]);
        data.resource_spans[0].scope_spans[0].spans[0].events = vec![Event::default(); EVENTS_PER_BLOCK];
        fixture.ingest_data(&data).await;
    }
}

#[test]
fn a_merge_reserves_the_decoded_lists_of_its_inputs() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        fixture.config.digests_enabled = false;
        ingest_repetitive_lists(&fixture).await;

        fixture.start("a");
        sleep(Duration::from_secs(600)).await;

        assert_eq!(fixture.state().await.live().len(), 1);
        assert!(fixture.memory.peak(Part::Decode) >= 3 * EVENTS_PER_BLOCK * EVENT_BYTES_MIN);
    });
}

#[test]
fn a_digest_reserves_the_decoded_lists_of_a_row_group() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        // No block is merged.
        fixture.config.block_bytes_max = ByteSize(1);
        ingest_repetitive_lists(&fixture).await;

        fixture.start("a");
        sleep(Duration::from_secs(600)).await;

        assert_eq!(fixture.state().await.live().len(), 3);
        assert!(fixture.memory.peak(Part::Decode) >= EVENTS_PER_BLOCK * EVENT_BYTES_MIN);
    });
}
