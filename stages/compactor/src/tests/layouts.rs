//! Merges in a bucket that switches its layout.

use std::time::Duration;

use tokio::time::sleep;
use vivace_model::block::BlockLayout::{ById, ByTime};

use super::fixture::{Fixture, paused};

/// Long enough for a compactor to notice a switch, and to merge all blocks into one.
const SETTLED: Duration = Duration::from_secs(180);

#[test]
fn merges_follow_the_bucket_and_never_go_back_from_slices_of_time() {
    paused(async {
        let mut fixture = Fixture::new(1).await;
        fixture.config.settle_after = Duration::from_secs(90);
        for (bucket, restarts, merged) in [(ById, true, ById), (ByTime, false, ByTime), (ById, true, ByTime)]
        {
            fixture.switch(bucket).await;
            if restarts {
                fixture.stop().await;
                fixture.start("a");
            }
            fixture.ingest(2).await;
            let before = fixture.spans().await;
            sleep(SETTLED).await;
            assert_eq!(fixture.layouts().await, [merged], "{bucket:?}");
            assert_eq!(fixture.spans().await, before);
        }
        fixture.stop().await;
        fixture.check().await;
    });
}

#[test]
fn old_blocks_are_laid_out_by_time_when_they_are_merged() {
    paused(async {
        let mut fixture = Fixture::new(2).await;
        fixture.switch(ById).await;
        fixture.ingest(3).await;
        let before = fixture.spans().await;
        fixture.switch(ByTime).await;
        fixture.start("a");
        sleep(SETTLED).await;
        assert_eq!((fixture.layouts().await, fixture.spans().await), (vec![ByTime], before));
        fixture.stop().await;
    });
}
