//! Every kind of Kafka client signs in by tokens, at a real broker that ends a session when its token expires.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use vivace_integration_tests::{
    Acknowledged, KafkaBroker, Load, LoadOptions, Vivace, VivaceOptions, all_stored_once, bounded, eventually,
};
use vivace_model::{Clock, SystemClock};

const LIMIT: Duration = Duration::from_secs(120);
const TOKEN_SECONDS: u64 = 6;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn oauth_and_amazons_iam_open_a_broker_that_wants_tokens() {
    bounded(LIMIT * 2, async {
        let (_kafka, [oauth, iam]) = KafkaBroker::start_with_tokens().await.expect("the broker starts");
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = format!("http://{}", listener.local_addr().unwrap());
        let keys = json!({"AccessKeyId": "temporary", "SecretAccessKey": "secret", "Token": "session",
            "Expiration": "2200-01-01T00:00:00Z"});
        let routes = Router::new().route("/token", post(issue)).route("/keys", get(Json(keys)));
        let (issued, mut server) = (Arc::<AtomicU32>::default(), JoinSet::new());
        server.spawn(axum::serve(listener, routes.with_state(Arc::clone(&issued))).into_future());

        let client = options(&oauth, "OAUTHBEARER")
            .set("VIVACE_KAFKA_SASL_TOKEN_URL", format!("{provider}/token"))
            .set("VIVACE_KAFKA_SASL_SCOPE", "kafka api://traces")
            .set("VIVACE_KAFKA_SASL_USERNAME", "vivace");
        let wrong = Vivace::launch(client.clone().set("VIVACE_KAFKA_SASL_PASSWORD", "wrong")).unwrap();
        let vivace = Vivace::start(client.set("VIVACE_KAFKA_SASL_PASSWORD", "a:b")).await.unwrap();
        spans_are_stored_across_renewals(&vivace, &issued).await.unwrap();
        shows(&vivace, "/metrics", "vivace_topic_lag_records{").await.expect("commits can be read");
        shows(&wrong, "/ready?detail", "401 Unauthorized: invalid_client").await.unwrap();

        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, jwt(600)).unwrap();
        let file = file.path().display().to_string();
        grows_topics(options(&oauth, "OAUTHBEARER").set("VIVACE_KAFKA_SASL_TOKEN_FILE", &file), 3)
            .await
            .unwrap();
        grows_topics(pod_identity(&iam, &provider, &file), 4).await.unwrap();
    })
    .await;
}

fn options(brokers: &str, mechanism: &str) -> VivaceOptions {
    VivaceOptions::embedded()
        .partitions(2)
        .blocks_every(Duration::from_secs(1))
        .set("VIVACE_KAFKA_BROKERS", brokers)
        .set("VIVACE_KAFKA_PARTITIONS_PER_PRODUCER", "1")
        .set("VIVACE_KAFKA_SECURITY_PROTOCOL", "sasl_plaintext")
        .set("VIVACE_KAFKA_SASL_MECHANISM", mechanism)
}

/// As on EKS. No credentials of the machine that runs the test are used.
fn pod_identity(brokers: &str, provider: &str, file: &str) -> VivaceOptions {
    let unset = [
        "ACCESS_KEY_ID",
        "SECRET_ACCESS_KEY",
        "WEB_IDENTITY_TOKEN_FILE",
        "CONTAINER_CREDENTIALS_RELATIVE_URI",
    ];
    options(brokers, "AWS_MSK_IAM")
        .set_all(&unset.map(|name| (format!("AWS_{name}"), String::new())))
        .set("AWS_METADATA_ENDPOINT", provider)
        .set("AWS_REGION", "eu-west-1")
        .set("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{provider}/keys"))
        .set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file)
}

/// An unsigned token, which Kafka's default validator takes until it expires.
fn jwt(seconds: u64) -> String {
    let parts =
        [json!({"alg": "none"}), json!({"sub": "vivace", "exp": SystemClock.now().as_secs() + 1 + seconds})];
    parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()) + ".").concat()
}

async fn issue(
    State(issued): State<Arc<AtomicU32>>,
    headers: HeaderMap,
    form: String,
) -> (StatusCode, Json<Value>) {
    let is_known = headers["authorization"] == format!("Basic {}", BASE64_STANDARD.encode("vivace:a%3Ab"));
    if !is_known || form != "grant_type=client_credentials&scope=kafka%20api%3A%2F%2Ftraces" {
        return (StatusCode::UNAUTHORIZED, Json(json!({"error": "invalid_client"})));
    }
    issued.fetch_add(1, Ordering::Relaxed);
    (StatusCode::OK, Json(json!({"access_token": jwt(TOKEN_SECONDS), "expires_in": TOKEN_SECONDS})))
}

async fn spans_are_stored_across_renewals(vivace: &Vivace, issued: &AtomicU32) -> Result<()> {
    let (sent, before) = (Arc::<Acknowledged>::default(), issued.load(Ordering::Relaxed));
    let load = LoadOptions { senders: 1, spans: 1_000_000, spans_per_second: 500, seed: 1 };
    let load = Load::start(&vivace.otlp_grpc(), &sent, load)?;
    eventually(LIMIT, || async {
        ensure!(issued.load(Ordering::Relaxed) >= before + 3, "the token of the start has not expired");
        Ok(())
    })
    .await?;
    load.stop().await?;
    all_stored_once(&vivace.store()?, &sent, 2).await
}

async fn shows(vivace: &Vivace, path: &str, expected: &str) -> Result<()> {
    let client = reqwest::Client::new();
    eventually(LIMIT, || async {
        let text = client.get(vivace.api() + path).send().await?.text().await?;
        ensure!(text.contains(expected), "{text}");
        Ok(())
    })
    .await
}

async fn grows_topics(options: VivaceOptions, partitions: u32) -> Result<()> {
    let vivace = Vivace::prepare(options.partitions(partitions).set("VIVACE_TOPICS_GROW", "true"))?;
    let output = vivace.operate(&["topics", "ensure"]).await?;
    ensure!(String::from_utf8(output.stdout)?.contains(&format!("vivace.spans: {partitions} partitions")));
    Ok(())
}
