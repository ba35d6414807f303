//! An upgrade changes no answer, and the current version uses the digests and rollups that it finds or rebuilds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use serde_json::Value;
use vivace_integration_tests::{
    Acknowledged, Cluster, SHOP_SECONDS, SPANS_TOPIC, Sender, Stage, Vivace, all_stored_once, bounded,
    eventually, read_ledger,
};
use vivace_ledger::Chain;
use vivace_model::{Partition, SystemClock, TenantId};
use vivace_rollups::{Coverage, RollupFolder};
use vivace_sample::{Options, Shop};

use super::{BLOCK_AGE, TEST_LIMIT, previous_binary, restart};

const WAIT: Duration = Duration::from_secs(90);
const DAY: Range<u64> = SHOP_SECONDS.start..SHOP_SECONDS.start + 24 * 3600;
/// Each request, the list in its answer, and the fields of its items that are compared.
const QUERIES: [(&str, &str, &[&str]); 10] = [
    ("/api/search?order=slowest&limit=3&q={ kind = server }", "traces", &["traceID", "durationMs"]),
    ("/api/search?q={ span.request.id = `$RARE` || span.turns.*.text = `none` }", "traces", &["traceID"]),
    ("/api/metrics/services?extrapolate=true", "services", &["name", "requests"]),
    ("/api/search?q={ span.request.id = `$RARE` }", "traces", &["traceID", "durationMs"]),
    ("/api/search?q={ span.request.id = `$RARE` } >> { }", "traces", &["traceID"]),
    ("/api/metrics/query_range?step=1h&q={ } | rate() by (name)", "series", &["labels", "samples"]),
    ("/api/metrics/services", "services", &["name", "requests", "p95"]),
    ("/api/metrics/service-map", "edges", &["from", "to", "requests"]),
    ("/api/v2/search/tags?scope=span", "scopes", &["tags"]),
    ("/api/v2/search/tag/span.http.route/values", "tagValues", &["value"]),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn an_upgrade_changes_no_answer() {
    bounded(TEST_LIMIT, Box::pin(async { upgrade().await.expect("all answers agree") })).await;
}

/// Without a previous version, the current one takes both parts.
async fn upgrade() -> Result<()> {
    let previous = previous_binary();
    let mut bucket = Bucket::start(previous.as_deref()).await?;
    bucket.store_and_merge().await?;
    let before = bucket.answers().await.context("before the upgrade")?;

    let Bucket { cluster, compactor, .. } = &mut bucket;
    for process in [compactor, &mut cluster.ingesters[0]] {
        restart(process, None).await?;
    }
    bucket.wait_for_digests().await?;
    bucket.uses_digests().await?;

    let after = bucket.answers().await.context("after the upgrade")?;
    for (((path, ..), before), after) in QUERIES.iter().zip(before).zip(after) {
        ensure!(after == before, "{path} gives {after:?}, but gave {before:?}");
    }

    let operator = Vivace::prepare(bucket.cluster.options("operator", Stage::All))?;
    let audit = operator.operate(&["audit", "--deep"]).await?.status;
    ensure!(audit.success(), "the audit ended with {audit}");
    Ok(())
}

/// The compared fields of the items of an answer.
type Answer = Vec<Vec<Value>>;

/// One partition, and all that was sent to it.
struct Bucket {
    cluster: Cluster,
    compactor: Vivace,
    sent: Arc<Acknowledged>,
}

impl Bucket {
    async fn start(binary: Option<&Path>) -> Result<Self> {
        let cluster = Cluster::start_with_acls(binary, 1, 1, BLOCK_AGE).await?;
        let options = cluster
            .options("compactor", Stage::Compactor)
            .binary(binary)
            .set("VIVACE_COMPACTOR_LOOK_EVERY", "1s")
            .set("VIVACE_COMPACTOR_SETTLE_AFTER", "3s")
            .set("VIVACE_COMPACTOR_LEVELS_MAX", "64")
            .set("VIVACE_COMPACTOR_BLOCK_BYTES_MAX", "2MiB")
            .set("VIVACE_COMPACTOR_GRACE", "1s");
        Ok(Self { cluster, compactor: Vivace::prepare(options)?, sent: Arc::default() })
    }

    /// Sends spans, and waits until the compactor has left one block for each day.
    async fn store_and_merge(&mut self) -> Result<()> {
        let store = self.cluster.store()?;
        let mut shop =
            Shop::new(Options { seed: 0, trace_interval: Duration::from_secs(120), ..Options::default() });
        let mut sender = Sender::new(&self.cluster.distributor.otlp_grpc(), &self.sent)?;
        let requests: Vec<_> = (0..10).map(|_| shop.next_request()).collect();
        for request in requests.into_iter().chain(shop.drain()) {
            sender.send(request).await?;
        }
        all_stored_once(&store, &self.sent, 1).await?;
        self.compactor.spawn()?;
        self.compactor.wait_ready().await?;
        eventually(WAIT, || async {
            let live: Vec<_> =
                read_ledger(&store).await?.into_values().flat_map(|chain| chain.live).collect();
            let days: BTreeSet<_> = live.iter().map(|path| path.parent()).collect();
            ensure!(live.len() == days.len(), "{} blocks are live", live.len());
            Ok(())
        })
        .await
    }

    /// Waits until the block has a digest, and its spans are in rollups.
    async fn wait_for_digests(&self) -> Result<()> {
        let store = self.cluster.store()?;
        eventually(WAIT, || async {
            let files = store.list(Some(&"digests".into())).map_ok(|file| file.location.to_string());
            let files: Vec<_> = files.try_collect().await?;
            let has_digest = files.iter().any(|path| path.ends_with(".digest") && !path.contains("/counts"));
            ensure!(has_digest, "the digest of the block is missing");
            self.counts_are_complete().await
        })
        .await
    }

    /// Checks that all spans are counted.
    async fn counts_are_complete(&self) -> Result<()> {
        let store = self.cluster.store()?;
        let tenant = TenantId::default();
        let folder = RollupFolder::new(&store, SPANS_TOPIC, &tenant);
        let catalog = folder.catalog().await?;
        let state = Chain::new(store, SPANS_TOPIC, Partition(0), Arc::new(SystemClock)).load().await?;
        let coverage =
            Coverage::new(&catalog, &tenant, &[state]).context("the catalog is ahead of the ledger")?;

        ensure!(coverage.stale.is_empty(), "these windows are stale: {:?}", coverage.stale);
        for tail in coverage.tails.values() {
            ensure!(
                tail.counted.is_empty() && tail.uncounted.is_empty(),
                "some spans are not counted: {tail:?}"
            );
        }
        for file in coverage.days.values().flat_map(|day| &day.files) {
            ensure!(file.invalid.is_empty(), "a file has invalid windows: {file:?}");
        }
        ensure!(
            folder.files().await?.iter().eq(catalog.listed().keys()),
            "a replaced file is not deleted yet"
        );
        Ok(())
    }

    /// With digests, a new querier learns that an id is absent by one small read. Without, it reads the small block.
    /// With counts, it scans few spans to count all.
    async fn uses_digests(&mut self) -> Result<()> {
        restart(&mut self.cluster.querier, None).await?;
        restart(&mut self.cluster.frontend, None).await?;
        let answer =
            self.cluster.frontend.client().get(&format!("/api/v2/traces/{}", "7e".repeat(16))).send().await?;
        let bytes: u64 = answer.cost("store_bytes")?;
        ensure!(bytes < 30_000, "a lookup has read {bytes} bytes");

        let api = self.cluster.frontend.client();
        let count: Value =
            api.get("/api/metrics/query?q={ } | count_over_time()").during(&DAY).send().await?.json()?;
        let scanned: usize = count["metrics"]["inspectedSpans"].as_str().unwrap_or("0").parse()?;
        ensure!(scanned < self.sent.span_count() / 10, "a count has scanned {scanned} spans");
        Ok(())
    }

    /// Compares the count and some traces with what was sent, and returns the answers to the other queries.
    async fn answers(&self) -> Result<Vec<Answer>> {
        let api = self.cluster.frontend.client();
        let count = api.count("{ } | count_over_time()", DAY).await?;
        ensure!(count as usize == self.sent.span_count(), "{count} spans are counted");
        for id in self.sent.sample(5, 2) {
            let trace: Value = api.get(&format!("/api/v2/traces/{id}")).send().await?.json()?;
            let found = trace.to_string().matches("startTimeUnixNano").count();
            let expected = self.sent.acknowledged_of(id).len();
            ensure!(found == expected, "trace {id} has {found} of {expected} spans");
        }

        let values: Value = api.get("/api/search/tag/request.id/values?limit=10000").send().await?.json()?;
        let rare = values["tagValues"][0].as_str().context("no span has a request id")?;
        let mut answers = Vec::new();
        for (path, list, fields) in QUERIES {
            let answer: Value = api.get(&path.replace("$RARE", rare)).during(&DAY).send().await?.json()?;
            let items = answer[list].as_array().filter(|items| !items.is_empty());
            let items = items.with_context(|| format!("{path} found nothing"))?.iter();

            let mut items: Answer =
                items.map(|item| fields.iter().map(|field| item[field].clone()).collect()).collect();
            if list == "edges" {
                items.sort_by_key(|edge| Value::from(edge.clone()).to_string());
            }
            answers.push(items);
        }
        Ok(answers)
    }
}
