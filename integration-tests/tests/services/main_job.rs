//! The main job, once: spans go through real Kafka into real S3, with a process for each stage, and queries find them.
//! It is the one test with services that `make test` runs.

use std::sync::Arc;
use std::time::Duration;

use vivace_integration_tests::{
    Acknowledged, Checker, Cluster, Load, LoadOptions, SHOP_SECONDS, all_stored_once, bounded,
};

const TEST_LIMIT: Duration = Duration::from_secs(300);
const PARTITIONS: u32 = 2;
const BLOCK_AGE: Duration = Duration::from_secs(1);
const LOAD: LoadOptions = LoadOptions { senders: 2, spans: 10_000, spans_per_second: 5_000, seed: 1 };
/// Traces to look up by id; all others are checked in the blocks.
const SAMPLE: usize = 50;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn acknowledged_spans_are_stored_found_and_counted_once() {
    bounded(TEST_LIMIT, async {
        let mut cluster = Cluster::start(PARTITIONS, 1, BLOCK_AGE).await.expect("the cluster starts");
        let sent = Arc::<Acknowledged>::default();
        let load = Load::start(&cluster.distributor.otlp_grpc(), &sent, LOAD).expect("the load starts");
        load.finished().await.expect("everything is acknowledged");
        let mut checker = Checker::new(cluster.frontend.client(), Arc::clone(&sent));
        checker.check("all is sent", SAMPLE).await.expect("traces are complete");

        let store = cluster.store().expect("a store");
        all_stored_once(&store, &sent, PARTITIONS as usize).await.expect("each span is stored once");
        checker.check("all is stored", SAMPLE).await.expect("traces are complete");
        let api = cluster.frontend.client();
        let counted = api.count("{ } | count_over_time()", SHOP_SECONDS).await.expect("a count");
        assert_eq!(counted, sent.span_count() as u64);
        assert!(!api.search("{ status = error }", SHOP_SECONDS).await.expect("an answer").is_empty());
        cluster.running().expect("nothing ended by itself");
    })
    .await;
}
