//! Starts a Prometheus server on loopback.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::sleep;
use vivace_testkit::Process;

use crate::bounded::eventually;
use crate::ports::free_port;
use crate::tools::tool;

const START_LIMIT: Duration = Duration::from_secs(60);
/// Until then the last spans are counted, also after the server was down.
const COUNTED_LIMIT: Duration = Duration::from_secs(60);
/// Samples are written every 15 s: by then those of another tick are there.
const NEXT_TICK: Duration = Duration::from_secs(18);

/// A Prometheus server that takes samples by remote write, and at first scrapes nothing. Its data outlives a restart.
#[derive(Debug)]
pub struct Prometheus {
    process: Option<Process>,
    folder: TempDir,
    port: u16,
    features: &'static str,
}

impl Prometheus {
    /// Starts the server and waits until it is ready.
    ///
    /// # Errors
    /// When the tools are missing or the server does not start.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with("exemplar-storage,native-histograms").await
    }

    /// As [`Self::start`], but it refuses native histograms, as the server does by default.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_without_native_histograms() -> anyhow::Result<Self> {
        Self::start_with("exemplar-storage").await
    }

    async fn start_with(features: &'static str) -> anyhow::Result<Self> {
        let mut server = Self { process: None, folder: tempfile::tempdir()?, port: free_port()?, features };
        fs::write(server.folder.path().join("prometheus.yml"), "")?;
        server.restart().await?;
        Ok(server)
    }

    /// Starts it again after [`Self::sigkill`], on the same port and data.
    ///
    /// # Errors
    /// When the server does not start.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new(tool("prometheus/usr/bin/prometheus")?);
        command.current_dir(self.folder.path()).args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--web.enable-remote-write-receiver",
            &format!("--enable-feature={}", self.features),
            &format!("--web.listen-address=127.0.0.1:{}", self.port),
        ]);
        let log = self.folder.path().join("output.log");
        self.process = Some(Process::spawn_guarded("Prometheus", &command, &log)?);
        let http = reqwest::Client::new();
        eventually(START_LIMIT, || {
            let answer = http.get(format!("{}/-/ready", self.address())).send();
            async { Ok(answer.await?.error_for_status()?) }
        })
        .await?;
        eprintln!("prometheus: server answers on {}", self.address());
        Ok(())
    }

    /// Kills it with SIGKILL.
    ///
    /// # Errors
    /// When it does not run.
    pub fn sigkill(&mut self) -> anyhow::Result<()> {
        self.process.take().context("it does not run")?.sigkill()
    }

    /// Restarts it with this configuration.
    ///
    /// # Errors
    /// When the server does not start.
    pub async fn reconfigure(&mut self, config: &Value) -> anyhow::Result<()> {
        self.sigkill()?;
        fs::write(self.folder.path().join("prometheus.yml"), config.to_string())?;
        self.restart().await
    }

    /// `host:port`
    #[must_use]
    pub fn host(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn address(&self) -> String {
        format!("http://{}", self.host())
    }

    /// Where samples are written to.
    #[must_use]
    pub fn write_url(&self) -> String {
        format!("{}/api/v1/write", self.address())
    }

    /// By how much all series of a selector grew in the last hour together, at the time of the newest sample. Elsewhere
    /// Prometheus estimates what happened since the last one.
    ///
    /// # Errors
    /// When there is no such series.
    pub async fn increase(&self, selector: &str) -> anyhow::Result<f64> {
        let newest = self.query(&format!("max(timestamp({selector}))"), None).await?;
        self.query(&format!("sum(increase({selector}[1h]))"), Some(newest)).await
    }

    /// Waits until span metrics count that many spans, and checks that the next tick counts none again.
    ///
    /// # Errors
    /// When a counter grew by another number.
    pub async fn counted_once(&self, spans: usize) -> anyhow::Result<()> {
        let check = || self.all_counted(spans);
        eventually(COUNTED_LIMIT, check).await.context("not all spans are counted once")?;
        sleep(NEXT_TICK).await;
        check().await.context("the next tick counts spans again")
    }

    async fn all_counted(&self, spans: usize) -> anyhow::Result<()> {
        for selector in [
            "traces_spanmetrics_calls_total",
            "traces_spanmetrics_latency_count",
            "traces_spanmetrics_latency_bucket{le=\"+Inf\"}",
        ] {
            let counted = self.increase(selector).await?;
            ensure!(counted.round() == spans as f64, "{selector}: {counted} of {spans} spans");
        }
        Ok(())
    }

    /// The only value of an instant query, at a time in seconds since the epoch, or now.
    ///
    /// # Errors
    /// When there is no answer with one value.
    pub async fn query(&self, query: &str, time: Option<f64>) -> anyhow::Result<f64> {
        let time = time.map(|time| time.to_string());
        let time = time.as_deref().map(|time| ("time", time));
        let parameters: Vec<_> = [("query", query)].into_iter().chain(time).collect();
        let answer = self.get("query", &parameters).await?;
        let results = answer["result"].as_array().context("no results")?;
        ensure!(results.len() == 1, "{query} has {} results", results.len());
        value(&results[0])
    }

    /// All values of an instant query. The keys are the values of the labels, in the order of their names, with spaces
    /// between them.
    ///
    /// # Errors
    /// When there is no answer.
    pub async fn table(&self, query: &str, time: f64) -> anyhow::Result<BTreeMap<String, f64>> {
        let answer = self.get("query", &[("query", query), ("time", &time.to_string())]).await?;
        let row = |result: &Value| -> anyhow::Result<_> {
            let labels: BTreeMap<String, String> = serde_json::from_value(result["metric"].clone())?;
            let labels: Vec<_> = labels.into_values().collect();
            Ok((labels.join(" "), value(result)?))
        };
        answer["result"].as_array().context("no results")?.iter().map(row).collect()
    }

    /// The data of any answer of the API: `path` is what follows `/api/v1/`.
    ///
    /// # Errors
    /// When it answers with an error.
    pub async fn get(&self, path: &str, parameters: &[(&str, &str)]) -> anyhow::Result<Value> {
        let mut url = reqwest::Url::parse(&format!("{}/api/v1/{path}", self.address()))?;
        url.query_pairs_mut().extend_pairs(parameters);
        let mut answer: Value = reqwest::get(url).await?.error_for_status()?.json().await?;
        Ok(answer["data"].take())
    }
}

/// The value of one result.
fn value(result: &Value) -> anyhow::Result<f64> {
    Ok(result["value"][1].as_str().context("no value")?.parse()?)
}
