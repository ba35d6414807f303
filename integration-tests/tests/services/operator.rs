//! The operator's commands on a real process: audit, replay and redaction of its bucket, growing topics, and preparing
//! them on Kafka.

use std::sync::Arc;
use std::time::Duration;

use vivace_integration_tests::{
    Acknowledged, Checker, KafkaBroker, Load, LoadOptions, Vivace, VivaceOptions, all_stored_once, bounded,
    read_ledger,
};

const TEST_LIMIT: Duration = Duration::from_secs(180);
const LOAD: LoadOptions = LoadOptions { senders: 3, spans: 20_000, spans_per_second: 10_000, seed: 7 };
const ALL: usize = usize::MAX;
/// Traces to look up where the blocks are checked, too.
const SAMPLE: usize = 300;

/// Runs a command, which has to end with that code, and gives what it printed.
async fn run(vivace: &Vivace, arguments: &[&str], code: i32) -> String {
    let output = vivace.operate(arguments).await.expect("it runs");
    assert_eq!(output.status.code(), Some(code), "vivace {}", arguments.join(" "));
    String::from_utf8(output.stdout).expect("text")
}

async fn restart(vivace: &mut Vivace) {
    vivace.spawn().expect("it starts");
    vivace.wait_ready().await.expect("it is ready again");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn a_damaged_bucket_is_found_and_rebuilt() {
    bounded(TEST_LIMIT, async {
        let options = VivaceOptions::embedded().partitions(2).blocks_every(Duration::from_secs(1));
        let mut vivace = Vivace::start(options).await.expect("vivace starts");
        let noted = Arc::new(Acknowledged::default());
        let load = Load::start(&vivace.otlp_grpc(), &noted, LOAD).expect("the load starts");
        load.finished().await.expect("everything is acknowledged");
        run(&vivace, &["audit"], 0).await;
        vivace.sigterm().await.expect("it stops well");
        let report = run(&vivace, &["audit", "--deep", "--log", "true", "--json"], 0).await;
        assert!(report.contains(r#""verdict": "clean""#));
        let files = run(&vivace, &["blocks", "--files"], 0).await;
        assert!(run(&vivace, &["blocks", "--duckdb"], 0).await.contains("read_parquet(['/"));
        std::fs::remove_file(files.lines().next().expect("a block")).expect("it is there");
        assert!(run(&vivace, &["audit"], 1).await.contains("its file is missing"));
        run(&vivace, &["replay", "--partition", "all", "--dry-run"], 0).await;
        run(&vivace, &["audit"], 1).await;
        run(&vivace, &["replay", "--partition", "all", "--reason", "a test"], 0).await;
        let report = run(&vivace, &["audit", "--deep"], 0).await;
        assert!(report.contains("generation 1") && report.contains("are kept"), "{report}");
        run(&vivace, &["replay", "--partition", "all", "--discard-old"], 0).await;
        run(&vivace, &["audit", "--deep"], 0).await;
        restart(&mut vivace).await;
        let mut checker = Checker::new(vivace.client(), Arc::clone(&noted));
        checker.check("rebuilt", ALL).await.expect("whole");
        let store = vivace.store().expect("a store");
        all_stored_once(&store, &noted, 2).await.expect("stored once");
        let trace = noted.sample(1, 1)[0].to_string();
        let before: u64 = read_ledger(&store).await.expect("whole").values().map(|chain| chain.rows).sum();
        run(&vivace, &["redact", "--trace-id", &trace], 0).await;
        run(&vivace, &["redact", "--trace-id", &trace, "--yes", "--grace", "0s"], 0).await;
        let left = run(&vivace, &["redact", "--trace-id", &trace], 0).await;
        assert!(left.contains("0 spans in 0 blocks"), "{left}");
        let after: u64 = read_ledger(&store).await.expect("whole").values().map(|chain| chain.rows).sum();
        assert!(after < before);
        run(&vivace, &["audit", "--deep"], 0).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn more_partitions_lose_no_trace() {
    bounded(TEST_LIMIT, async {
        let options = VivaceOptions::embedded().partitions(2).blocks_every(Duration::from_secs(1));
        let mut vivace = Vivace::start(options).await.expect("vivace starts");
        let noted = Arc::new(Acknowledged::default());
        let load = Load::start(&vivace.otlp_grpc(), &noted, LOAD).expect("the load starts");
        load.finished().await.expect("everything is acknowledged");
        // Some records are in blocks, others only in the topic.
        vivace.sigkill().expect("it ran");
        vivace.reconfigure(|options| options.partitions(5).set("VIVACE_TOPICS_GROW", "true"));
        restart(&mut vivace).await;
        let load = LoadOptions { seed: 1_000, ..LOAD };
        let load = Load::start(&vivace.otlp_grpc(), &noted, load).expect("the load starts");
        load.finished().await.expect("everything is acknowledged");
        let mut checker = Checker::new(vivace.client(), Arc::clone(&noted));
        checker.check("grown", SAMPLE).await.expect("whole");
        vivace.sigterm().await.expect("it stops well");
        restart(&mut vivace).await;
        checker.check("grown and started again", SAMPLE).await.expect("whole");
        let store = vivace.store().expect("a store");
        all_stored_once(&store, &noted, 5).await.expect("stored once");
        run(&vivace, &["audit", "--deep"], 0).await;
        vivace.sigterm().await.expect("it stops well");
        vivace.reconfigure(|options| options.partitions(3));
        restart(&mut vivace).await;
        checker.check("with a smaller setting", SAMPLE).await.expect("whole");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn topics_are_prepared_without_a_bucket() {
    bounded(TEST_LIMIT, async {
        let mut kafka = KafkaBroker::start().await.expect("the broker starts");
        // Stages may not create topics here, and there is no such bucket.
        let options = VivaceOptions::embedded()
            .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
            .set("VIVACE_KAFKA_TOPICS_CREATE", "false")
            .set("VIVACE_STORAGE_URL", "s3://nowhere")
            .partitions(3);
        let mut vivace = Vivace::prepare(options).expect("free ports");
        kafka.kill().expect("it ran");
        let (output, restarted) = tokio::join!(vivace.operate(ENSURE), kafka.restart());
        restarted.expect("the broker is back");
        assert!(output.expect("it runs").status.success(), "it waits for the broker");

        let (made, said) = ensure(&vivace, 0).await;
        assert!(made.contains("vivace.spans: 3 partitions") && !said.contains("retention"), "{made}{said}");
        vivace.reconfigure(|options| options.set("VIVACE_TOPICS_RETENTION", "2h"));
        let (_, said) = ensure(&vivace, 0).await;
        assert!(said.contains("another retention") && said.contains("2h"), "{said}");
        vivace.reconfigure(|options| options.set("VIVACE_TOPICS_RETENTION", "1day"));
        let (_, said) = ensure(&vivace, 0).await;
        assert!(!said.contains("retention"), "it has not changed it: {said}");

        vivace.reconfigure(|options| options.partitions(5));
        let (_, said) = ensure(&vivace, 1).await;
        assert!(said.contains("has 3 partitions, but 5 are set"), "{said}");
        vivace.reconfigure(|options| options.set("VIVACE_TOPICS_GROW", "true"));
        let (grown, _) = ensure(&vivace, 0).await;
        assert!(grown.contains("vivace.spans: 5 partitions"), "{grown}");
        vivace.reconfigure(|options| options.partitions(4));
        let (kept, _) = ensure(&vivace, 0).await;
        assert!(kept.contains("vivace.spans: 5 partitions"), "{kept}");
    })
    .await;
}

const ENSURE: &[&str] = &["topics", "ensure"];

/// Runs `vivace topics ensure`, which has to end with that code, and gives what it printed and logged.
async fn ensure(vivace: &Vivace, code: i32) -> (String, String) {
    let output = vivace.operate(ENSURE).await.expect("it runs");
    assert_eq!(output.status.code(), Some(code));
    (String::from_utf8(output.stdout).expect("text"), String::from_utf8(output.stderr).expect("text"))
}
