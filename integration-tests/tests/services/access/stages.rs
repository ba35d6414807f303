//! Stages as processes of their own, with TLS on all ports. The querier knows the query-frontend by its certificate,
//! the ingester knows the querier by the secret of the stages, and a client has a token.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};
use reqwest::{Client, StatusCode};
use tempfile::TempDir;
use tokio::time::sleep;
use vivace_integration_tests::{Cluster, Stage, Vivace, VivaceOptions, bounded, eventually};

use super::authority::{Authority, client};
use super::{FOUND_LIMIT, TRACE, caller, span};

const TEST_LIMIT: Duration = Duration::from_secs(240);
/// Processes check their files every 10 s.
const RENEWED_LIMIT: Duration = Duration::from_secs(60);
const QUERY_PAUSE: Duration = Duration::from_millis(100);
const STAGES_SECRET: &str = "0123456789abcdef0123456789abcdef";
const CALL: &str = "/vivace.internal.v2.Querier/Search";

/// A cluster, and a client with a token.
struct Encrypted {
    cluster: Cluster,
    files: TempDir,
    token: String,
    /// It trusts all CAs.
    client: Client,
}

impl Encrypted {
    /// All processes trust both CAs, and have a certificate of the first.
    async fn start(first: &Authority, second: &Authority) -> anyhow::Result<Self> {
        let files = tempfile::tempdir()?;
        let path = |name: &str| files.path().join(name).display().to_string();
        fs::write(path("ca.crt"), first.pem() + &second.pem())?;
        first.sign(path("tls.crt").as_ref(), path("tls.key").as_ref())?;
        let maker = Vivace::prepare(VivaceOptions::embedded())?;
        let (token, entry) = caller(&maker, &["tester", "--verbs", "write,read,admin"]).await?;
        fs::write(path("credentials.yaml"), entry)?;
        let settings = [
            ("VIVACE_TLS_CERTIFICATE_FILE", &*path("tls.crt")),
            ("VIVACE_TLS_KEY_FILE", &*path("tls.key")),
            ("VIVACE_TLS_CA_FILE", &*path("ca.crt")),
            ("VIVACE_TLS_CLIENT_CERTIFICATE", "optional"),
            ("VIVACE_ACCESS_MODES", "tokens"),
            ("VIVACE_ACCESS_CREDENTIALS_FILE", &*path("credentials.yaml")),
            ("VIVACE_ACCESS_INTERNAL_TOKEN", STAGES_SECRET),
        ];
        let mut cluster = Cluster::start_with(1, 0, &settings).await?;
        // It asks nobody for a certificate.
        let ingester =
            cluster.options("ingester", Stage::Ingester).set("VIVACE_TLS_CLIENT_CERTIFICATE", "none");
        cluster.ingesters.push(Vivace::start(ingester).await?);
        // The querier knows it by its certificate alone.
        let frontend = &mut cluster.frontend;
        frontend.reconfigure(|options| options.set("VIVACE_ACCESS_INTERNAL_TOKEN", ""));
        restart(frontend).await?;
        Ok(Self { cluster, files, token, client: client(&[first, second])? })
    }

    /// Every port.
    fn ports(&self) -> Vec<String> {
        let Cluster { distributor, querier, frontend, ingesters, .. } = &self.cluster;
        let stages = [querier, frontend, &ingesters[0]];
        let mut ports = vec![distributor.otlp_grpc(), distributor.otlp_http(), distributor.api()];
        ports.extend(stages.iter().flat_map(|stage| [stage.api(), internal(stage)]));
        ports
    }

    async fn send(&self) -> anyhow::Result<()> {
        let request = self.client.post(format!("{}/v1/traces", self.cluster.distributor.otlp_http()));
        request.bearer_auth(&self.token).json(&span()).send().await?.error_for_status()?;
        Ok(())
    }

    async fn find(&self) -> anyhow::Result<()> {
        let request = self.client.get(format!("{}/api/traces/{TRACE}", self.cluster.frontend.api()));
        let answer = request.bearer_auth(&self.token).send().await?.error_for_status()?;
        ensure!(answer.text().await?.contains("pay"), "another trace");
        Ok(())
    }

    /// Finds the span in the recent data of the ingester. Without it, the querier would read the log.
    async fn find_recent(&self) -> anyhow::Result<()> {
        let before = self.recent_requests().await?;
        self.find().await?;
        ensure!(self.recent_requests().await? > before, "the ingester was not asked");
        Ok(())
    }

    async fn recent_requests(&self) -> anyhow::Result<u64> {
        let request = self.client.get(format!("{}/metrics", self.cluster.ingesters[0].api()));
        let text = request.bearer_auth(&self.token).send().await?.error_for_status()?.text().await?;
        let value = text.lines().find_map(|line| line.strip_prefix("vivace_ingester_recent_requests_total "));
        Ok(value.context("no such metric")?.parse()?)
    }

    /// Only stages may use their ports, whatever the token of a client permits.
    async fn refuses_clients(&self) -> anyhow::Result<()> {
        for stage in [&self.cluster.querier, &self.cluster.ingesters[0]] {
            let call = |token: &str| self.client.post(internal(stage) + CALL).bearer_auth(token).send();
            ensure!(call(&self.token).await?.status() == StatusCode::UNAUTHORIZED, "a client called a stage");
            ensure!(call(STAGES_SECRET).await?.status() != StatusCode::UNAUTHORIZED, "the secret is unknown");
        }
        Ok(())
    }

    /// Waits until all ports have a certificate of this CA, while queries go on.
    async fn renewed(&self, authority: &Authority) -> anyhow::Result<()> {
        let renewed = eventually(RENEWED_LIMIT, || async {
            // It makes new connections.
            let stranger = client(&[authority])?;
            for port in self.ports() {
                stranger.get(&port).send().await.context(port)?;
            }
            Ok(())
        });
        let failed = async {
            loop {
                if let Err(error) = self.find().await {
                    return error;
                }
                sleep(QUERY_PAUSE).await;
            }
        };
        tokio::select! {
            renewed = renewed => renewed,
            error = failed => Err(error.context("a query failed")),
        }
    }
}

async fn restart(stage: &mut Vivace) -> anyhow::Result<()> {
    stage.sigkill()?;
    stage.spawn()?;
    stage.wait_ready().await
}

/// The port for other stages.
fn internal(stage: &Vivace) -> String {
    format!("https://{}", stage.internal())
}

async fn check() -> anyhow::Result<()> {
    let (first, second) = (Authority::new("first")?, Authority::new("second")?);
    let mut vivace = Encrypted::start(&first, &second).await?;
    let stranger = client(&[&second])?;
    for port in vivace.ports() {
        ensure!(stranger.get(&port).send().await.is_err(), "{port} has a certificate of another authority");
        let plain = port.replace("https", "http");
        ensure!(vivace.client.get(&plain).send().await.is_err(), "{plain} answers");
    }
    vivace.send().await?;
    eventually(FOUND_LIMIT, || vivace.find_recent()).await?;
    vivace.refuses_clients().await?;

    let path = |name: &str| vivace.files.path().join(name);
    second.sign(&path("tls.crt"), &path("tls.key"))?;
    vivace.renewed(&second).await?;
    // A querier that trusts the second CA only: the others call it, and it calls them, with what they reloaded.
    fs::write(path("ca.crt"), second.pem())?;
    restart(&mut vivace.cluster.querier).await?;
    eventually(FOUND_LIMIT, || vivace.find_recent()).await?;
    vivace.cluster.running()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka, S3 and the binary"]
async fn stages_with_certificates_answer_while_these_are_renewed() {
    bounded(TEST_LIMIT, check()).await.expect("encrypted, and only for those who may");
}
