//! The clients of Azure and Google over the life of a bucket: the check of racing writers, blocks, a crash, a merge
//! that is uploaded in parts, deletion, overrides, queries, the audit, and retention.

mod azure;
mod google;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::TryStreamExt;
use object_store::ObjectStore;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use vivace_integration_tests::{
    Acknowledged, Checker, SHOP_SECONDS, Sender, Vivace, VivaceOptions, all_stored_once, bounded, eventually,
};
use vivace_sample::{Options, Shop};
use vivace_testkit::attribute;

const LIMIT: Duration = Duration::from_secs(90);
/// A merge uploads a larger file in parts.
const PART_BYTES: u64 = 8 << 20;

/// The settings that lead to an emulator, and a client of it.
struct Bucket {
    options: VivaceOptions,
    store: Arc<dyn ObjectStore>,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Azurite"]
async fn spans_live_and_expire_in_azure() {
    bounded(LIMIT * 3, async {
        let (bucket, _emulator) = azure::start().await.expect("Azurite starts");
        for (name, value, advice) in [
            ("AZURE_STORAGE_ACCOUNT_KEY", "d3Jvbmc=", "To do: check the credentials (AZURE_*)"),
            ("VIVACE_STORAGE_URL", "az://missing", "To do: create the bucket"),
        ] {
            let mut wrong = Vivace::launch(bucket.options.clone().set(name, value)).unwrap();
            wrong.process().unwrap().printed(advice, LIMIT).await.unwrap();
        }
        let mut vivace = prepare(&bucket).unwrap();
        life_cycle(&mut vivace, &bucket).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and S3"]
async fn spans_live_and_expire_in_google() {
    bounded(LIMIT * 3, async {
        let (bucket, _emulator) = google::start().await.expect("MinIO starts");
        let mut vivace = prepare(&bucket).unwrap();
        life_cycle(&mut vivace, &bucket).await.unwrap();
    })
    .await;
}

fn prepare(bucket: &Bucket) -> Result<Vivace> {
    let options = bucket.options.clone().partitions(1).blocks_every(Duration::from_secs(1));
    Vivace::prepare(options.set("VIVACE_COMPACTOR_LOOK_EVERY", "500ms"))
}

async fn start_with(vivace: &mut Vivace, settings: &[(&str, &str)]) -> Result<()> {
    vivace.reconfigure(|options| {
        settings.iter().fold(options, |options, (name, value)| options.set(name, *value))
    });
    vivace.spawn()?;
    vivace.wait_ready().await
}

async fn life_cycle(vivace: &mut Vivace, bucket: &Bucket) -> Result<()> {
    let (sent, http) = (Arc::<Acknowledged>::default(), reqwest::Client::new());
    let overrides = vivace.api() + "/api/overrides";
    let limits = json!({"cost_attribution": {"dimensions": {"resource.team": "team"}}});
    start_with(vivace, &[]).await?;
    http.patch(&overrides).json(&limits).send().await?.error_for_status()?;
    for seed in [1, 2] {
        send(vivace, &sent, seed).await?;
        all_stored_once(&bucket.store, &sent, 1).await?;
    }
    vivace.sigkill()?;

    start_with(vivace, &[("VIVACE_COMPACTOR_SETTLE_AFTER", "1s"), ("VIVACE_COMPACTOR_GRACE", "1s")]).await?;
    wait_for_blocks(bucket, |sizes| matches!(sizes, [merged] if *merged > PART_BYTES)).await?;
    all_stored_once(&bucket.store, &sent, 1).await?;
    Checker::new(vivace.client(), Arc::clone(&sent)).check("all is merged", 5).await?;
    let counted = vivace.client().count("{ } | count_over_time()", SHOP_SECONDS).await?;
    ensure!(counted == sent.span_count() as u64, "{counted} spans are counted");
    ensure!(http.get(&overrides).send().await?.json::<serde_json::Value>().await? == limits);
    vivace.sigterm().await?;
    ensure!(vivace.operate(&["audit", "--deep"]).await?.status.success());

    start_with(vivace, &[("VIVACE_COMPACTOR_RETENTION", "1s")]).await?;
    ensure!(vivace.operate(&["retention", "--confirm"]).await?.status.success());
    wait_for_blocks(bucket, <[u64]>::is_empty).await?;
    vivace.sigterm().await
}

/// Sends traces of the shop, with 5 MiB that cannot be compressed.
async fn send(vivace: &Vivace, sent: &Arc<Acknowledged>, seed: u64) -> Result<()> {
    let (mut shop, mut random) =
        (Shop::new(Options { seed, ..Options::default() }), ChaCha8Rng::seed_from_u64(seed));
    let mut requests = vec![shop.next_request()];
    requests.extend(shop.drain());
    let scopes = requests
        .iter_mut()
        .flat_map(|request| &mut request.resource_spans)
        .flat_map(|group| &mut group.scope_spans);
    let spans: Vec<_> = scopes.flat_map(|scope| &mut scope.spans).collect();
    let mut noise = vec![0_u8; (5 << 20) / spans.len()];
    for span in spans {
        random.fill(&mut noise[..]);
        span.attributes.push(attribute("noise", Value::BytesValue(noise.clone())));
    }
    let mut sender = Sender::new(&vivace.otlp_grpc(), sent)?;
    for request in requests {
        sender.send(request).await?;
    }
    Ok(())
}

/// Waits until the sizes of all block files, also of replaced ones, are as expected.
async fn wait_for_blocks(bucket: &Bucket, expected: fn(&[u64]) -> bool) -> Result<()> {
    eventually(LIMIT, || async {
        let files: Vec<_> = bucket.store.list(Some(&"blocks".into())).try_collect().await?;
        let blocks = files.iter().filter(|file| file.location.extension() == Some("parquet"));
        let sizes: Vec<_> = blocks.map(|file| file.size).collect();
        ensure!(expected(&sizes), "there are blocks of {sizes:?} bytes");
        Ok(())
    })
    .await
}
