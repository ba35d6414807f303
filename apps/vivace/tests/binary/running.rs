//! A process on ports of the system's choosing, which its log names.
//! Guarantee: each request and each wait has a limit, and a test that fails shows the end of the process's log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::LazyLock;
use std::time::Duration;

use reqwest::Client;
use serde_json::Value;
use tempfile::NamedTempFile;
use tokio::time::sleep;
use vivace_testkit::Process;

const WAIT_MAX: Duration = Duration::from_secs(120);
/// Pause between two checks of a condition.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The client of all tests, since a new one reads all of the system's CA certificates. It keeps no connections: they
/// end with the runtime of their test.
pub(crate) fn http() -> Client {
    static CLIENT: LazyLock<Client> =
        LazyLock::new(|| Client::builder().pool_max_idle_per_host(0).timeout(WAIT_MAX).build().unwrap());
    CLIENT.clone()
}

/// Runs until it is stopped or dropped.
pub(crate) struct Running {
    process: Process,
    /// After the process, which reads it when it is dropped.
    _log: NamedTempFile,
    /// The sum of all pauses so far. Unlike the age of the process, it does not grow with the machine's load.
    waited: Duration,
}

/// What the log says of a port.
#[derive(Debug, Default)]
pub(crate) struct Port {
    pub(crate) address: String,
    pub(crate) routes: BTreeSet<String>,
}

/// The binary with a clean environment and this data folder.
pub(crate) fn vivace(data: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vivace"));
    command.env_clear().env("VIVACE_DATA_DIR", data);
    command
}

/// The binary with this memory limit. Its queries have all the time that a slow machine needs.
pub(crate) fn limited_vivace(data: &Path, limit_mib: u64) -> Command {
    let mut command = vivace(data);
    command.env("VIVACE_MEMORY_LIMIT", format!("{limit_mib}MiB"));
    command.envs([("VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT", "1h"), ("VIVACE_QUERIER_JOB_CPU_MAX", "1h")]);
    command
}

/// The same without merges, digests and the watcher. When these take memory depends on the speed of the machine.
pub(crate) fn idle_vivace(data: &Path, limit_mib: u64) -> Command {
    let mut command = limited_vivace(data, limit_mib);
    command.envs([
        ("VIVACE_COMPACTOR_INPUTS_MIN", "32"),
        ("VIVACE_COMPACTOR_DIGESTS_ENABLED", "false"),
        ("VIVACE_INCIDENTS_WATCH", "false"),
    ]);
    command
}

impl Running {
    /// Starts it, and waits until it is ready.
    pub(crate) async fn start(command: &mut Command) -> Self {
        Self::start_at(command, "127.0.0.1:0").await
    }

    /// Does the same with this address for OTLP over HTTP, which the ports of Zipkin and Jaeger follow.
    pub(crate) async fn start_at(command: &mut Command, otlp_http: &str) -> Self {
        let mut running = Self::launch(command, otlp_http);
        while !running.is_ready().await {
            running.wait_a_moment().await;
        }
        running
    }

    /// Starts it without waiting.
    pub(crate) fn launch(command: &mut Command, otlp_http: &str) -> Self {
        let log = NamedTempFile::new().unwrap();
        for port in ["HTTP", "ADMIN", "GRPC", "DISTRIBUTOR_GRPC"] {
            command.env(format!("VIVACE_{port}_LISTEN"), "127.0.0.1:0");
        }
        command.env("VIVACE_DISTRIBUTOR_HTTP_LISTEN", otlp_http);
        command.env("VIVACE_LOG_LEVEL", "info,vivace_runtime=debug").env("VIVACE_LOG_FORMAT", "json");

        let process = Process::spawn("vivace", command, log.path()).unwrap();
        Self { process, _log: log, waited: Duration::ZERO }
    }

    /// Fails if the process has ended, or the wait takes too long.
    pub(crate) async fn wait_a_moment(&mut self) {
        self.process.running().unwrap();
        if self.waited > WAIT_MAX {
            panic!("timed out; /ready says {:?}", self.get("/ready").await.unwrap().text().await);
        }

        self.waited += POLL_PAUSE;
        sleep(POLL_PAUSE).await;
    }

    async fn is_ready(&self) -> bool {
        let ports = self.ports();
        let is_open = |name: &str| ports.get(name).is_some_and(|port| !port.address.is_empty());
        // The distributor serves that of sampling last. Only the line of the start names those of UDP.
        is_open("http")
            && is_open("otlp_http")
            && is_open("jaeger_sampling")
            && self.log().contains("by Jaeger")
            && self.get("/ready").await.is_ok_and(|answer| answer.status().is_success())
    }

    /// Asks the port of the query API.
    pub(crate) async fn get(&self, path: &str) -> reqwest::Result<reqwest::Response> {
        http().get(format!("http://{}{path}", self.ports()["http"].address)).send().await
    }

    /// Sends OTLP in JSON.
    pub(crate) async fn send_spans(&self, body: &Value) {
        let url = format!("http://{}/v1/traces", self.ports()["otlp_http"].address);
        assert_eq!(http().post(url).json(body).send().await.unwrap().status(), 200);
    }

    /// Stops it as an operator does.
    pub(crate) async fn stop(&mut self) {
        let ended = self.terminate().await;
        assert!(ended.success(), "{ended}");
    }

    /// Sends SIGTERM, and waits for its exit.
    pub(crate) async fn terminate(&mut self) -> ExitStatus {
        self.process.sigterm().unwrap();
        self.process.exited(WAIT_MAX).await.unwrap()
    }

    pub(crate) fn log(&self) -> String {
        self.process.output()
    }

    pub(crate) fn ports(&self) -> BTreeMap<String, Port> {
        let mut ports: BTreeMap<String, Port> = BTreeMap::new();
        // The last line may not be complete yet.
        let log = self.log();
        for line in log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
            match line["message"].as_str() {
                Some("port is open") => ports.entry(text("server")).or_default().address = text("address"),
                Some("port has routes") => {
                    let routes = text("routes");
                    let routes = routes.split_whitespace().map(str::to_owned);
                    ports.entry(text("server")).or_default().routes.extend(routes);
                }
                _ => {}
            }
        }
        ports
    }
}
