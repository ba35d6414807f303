//! Three distributors on one Kafka limit a tenant to one rate for all of them, however unevenly its senders are
//! distributed, and also after one of them is killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use vivace_integration_tests::{KafkaBroker, Stage, Vivace, VivaceOptions, bounded};
use vivace_testkit::export_request;

const TEST_LIMIT: Duration = Duration::from_secs(240);
const DISTRIBUTORS: usize = 3;

/// Spans per second that the tenant `shop` may send through all distributors together.
const RATE: u64 = 1000;
/// What each distributor may take at once. It is small, so that bursts hardly count.
const BURST: u64 = 200;
/// The accepted rate may be so far from [`RATE`]. With a limit for each distributor it would be 2.5 times as high, with
/// equal parts a third if only one is used.
const TOLERANCE: f64 = 0.25;

/// Until the shares fit the senders again: a killed distributor is missed after three seconds.
const SETTLE: Duration = Duration::from_secs(8);
const WINDOW: Duration = Duration::from_secs(20);

/// Spans in a request.
const SPANS: u64 = 50;
/// Requests at the same time to one distributor.
const CONNECTIONS: u64 = 4;

/// Spans by what became of them.
#[derive(Debug, Default)]
struct Counts {
    accepted: AtomicU64,
    refused: AtomicU64,
    failed: AtomicU64,
}

/// Senders of a tenant to one distributor. They send at the same rate whether they are refused or not.
#[derive(Debug)]
struct Senders {
    counts: Arc<Counts>,
    _tasks: JoinSet<()>,
}

impl Senders {
    fn start(distributor: &Vivace, tenant: &'static str, spans_per_second: u64) -> Self {
        let (counts, mut tasks) = (Arc::new(Counts::default()), JoinSet::new());
        let pause = Duration::from_secs_f64((SPANS * CONNECTIONS) as f64 / spans_per_second as f64);
        for _ in 0..CONNECTIONS {
            let url = format!("{}/v1/traces", distributor.otlp_http());
            tasks.spawn(send(url, tenant, pause, Arc::clone(&counts)));
        }
        Self { counts, _tasks: tasks }
    }
}

async fn send(url: String, tenant: &str, pause: Duration, counts: Arc<Counts>) {
    let (client, body) = (reqwest::Client::new(), spans());
    let mut next = Instant::now();
    loop {
        let request = client.post(&url).header("content-type", "application/x-protobuf");
        let request = request.header("x-scope-orgid", tenant).body(body.clone());
        let count = match request.send().await.map(|answer| answer.status().as_u16()) {
            Ok(200) => &counts.accepted,
            Ok(429) => &counts.refused,
            Ok(_) | Err(_) => &counts.failed,
        };
        count.fetch_add(SPANS, Ordering::Relaxed);
        next = (next + pause).max(Instant::now());
        sleep_until(next).await;
    }
}

fn spans() -> Vec<u8> {
    let span = |number: u64| Span {
        trace_id: vec![7; 16],
        span_id: (number + 1).to_be_bytes().to_vec(),
        name: "op".to_owned(),
        start_time_unix_nano: 1,
        end_time_unix_nano: 2,
        ..Span::default()
    };
    export_request((0..SPANS).map(span).collect()).encode_to_vec()
}

/// Checks that these senders together get the tenant's rate.
async fn get_the_rate(senders: &[Senders], when: &str) {
    let accepted =
        || senders.iter().map(|senders| senders.counts.accepted.load(Ordering::Relaxed)).sum::<u64>();
    sleep(SETTLE).await;
    let (before, began) = (accepted(), Instant::now());
    sleep(WINDOW).await;
    let per_second = (accepted() - before) as f64 / began.elapsed().as_secs_f64();
    eprintln!("global rate: {when}: {per_second:.0} spans per second, {senders:?}");
    let allowed = RATE as f64 * (1.0 - TOLERANCE)..RATE as f64 * (1.0 + TOLERANCE);
    assert!(allowed.contains(&per_second), "{when}: {per_second:.0} spans per second, not {allowed:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn distributors_share_the_rate_of_a_tenant() {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaBroker::start().await.expect("the broker starts");
        let folder = tempfile::tempdir().expect("a folder");
        let overrides = folder.path().join("overrides.yaml");
        let limits = format!("rate_strategy: global, rate_limit_spans: {RATE}, burst_size_spans: {BURST}");
        std::fs::write(&overrides, format!("overrides: {{ shop: {{ ingestion: {{ {limits} }} }} }}\n"))
            .expect("a file");
        let mut distributors = Vec::new();
        for number in 0..DISTRIBUTORS {
            let options = VivaceOptions::stage(&format!("distributor-{number}"), Stage::Distributor)
                .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
                .set("VIVACE_STORAGE_URL", format!("file://{}", folder.path().display()))
                .set("VIVACE_MULTITENANCY_ENABLED", "true")
                .set("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true")
                .set("VIVACE_OVERRIDES_FILE", overrides.display().to_string());
            // One after the other: the first one makes the topics.
            distributors.push(Vivace::start(options).await.expect("a distributor starts"));
        }
        let others: Vec<_> =
            distributors.iter().map(|distributor| Senders::start(distributor, "bank", RATE / 4)).collect();

        let mut senders = vec![Senders::start(&distributors[0], "shop", 3 * RATE)];
        get_the_rate(&senders, "one distributor gets everything").await;

        senders.push(Senders::start(&distributors[1], "shop", RATE));
        senders.push(Senders::start(&distributors[2], "shop", RATE / 2));
        get_the_rate(&senders, "three get different amounts").await;

        // The other two had a third of the rate.
        distributors[0].sigkill().expect("it ran");
        senders.remove(0);
        get_the_rate(&senders, "the busiest distributor was killed").await;

        for Senders { counts, .. } in &others {
            assert_eq!(counts.refused.load(Ordering::Relaxed), 0, "another tenant is held to the rate");
        }
        for Senders { counts, .. } in &others[1..] {
            assert!(counts.accepted.load(Ordering::Relaxed) > 0, "another tenant sends nothing: {counts:?}");
            assert_eq!(counts.failed.load(Ordering::Relaxed), 0, "another tenant notices the end of one");
        }
    })
    .await;
}
