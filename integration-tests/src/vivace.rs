//! Starts the binary as a child process, with ports and data that outlive a restart.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use reqwest::Certificate;
use tempfile::TempDir;
use vivace_api::Client;
use vivace_testkit::Process;

use crate::control_group::ControlGroup;
use crate::network::Host;
use crate::ports::free_port;
use crate::settings::{self, Ports, Stage};
use crate::tools::vivace_binary;

const READY_LIMIT: Duration = Duration::from_secs(60);
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// What to start and with which settings.
#[derive(Clone, Debug)]
pub struct VivaceOptions {
    name: String,
    stage: Stage,
    settings: BTreeMap<String, String>,
    group: Option<Arc<ControlGroup>>,
    binary: Option<PathBuf>,
    host: Option<Host>,
}

impl VivaceOptions {
    /// All stages in one process, on the embedded log and a local folder.
    #[must_use]
    pub fn embedded() -> Self {
        Self::stage("vivace", Stage::All)
    }

    /// One stage under a name that tells it from others of its kind in logs.
    #[must_use]
    pub fn stage(name: &str, stage: Stage) -> Self {
        Self {
            name: name.to_owned(),
            stage,
            settings: BTreeMap::new(),
            group: None,
            binary: None,
            host: None,
        }
    }

    /// Sets a variable.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl Into<String>) -> Self {
        self.settings.insert(name.to_owned(), value.into());
        self
    }

    /// Sets variables.
    #[must_use]
    pub fn set_all(mut self, variables: &[(String, String)]) -> Self {
        self.settings.extend(variables.iter().cloned());
        self
    }

    /// Seals blocks at this age and keeps recent data no longer, so that spans are soon read from blocks.
    #[must_use]
    pub fn blocks_every(self, age: Duration) -> Self {
        let age = format!("{}ms", age.as_millis());
        self.set(settings::BLOCK_AGE_MAX, age.clone()).set(settings::RECENT_RETENTION, age)
    }

    /// Runs in this control group, also the operator's commands.
    #[must_use]
    pub fn within(mut self, group: &Arc<ControlGroup>) -> Self {
        self.group = Some(Arc::clone(group));
        self
    }

    /// Runs on this host, and listens on its address.
    #[must_use]
    pub const fn on(mut self, host: Host) -> Self {
        self.host = Some(host);
        self
    }

    /// Runs this binary, or the one under test.
    #[must_use]
    pub fn binary(mut self, binary: Option<&Path>) -> Self {
        self.binary = binary.map(Path::to_owned);
        self
    }

    /// Sets the number of partitions of the spans topic.
    #[must_use]
    pub fn partitions(self, count: u32) -> Self {
        self.set(settings::PARTITIONS, count.to_string())
    }
}

/// The binary as a process of its own, with ports and a data folder that outlive restarts.
#[derive(Debug)]
pub struct Vivace {
    options: VivaceOptions,
    process: Option<Process>,
    ports: Ports,
    folder: TempDir,
}

impl Vivace {
    /// Starts it without waiting until it is ready: some stages become so only together.
    ///
    /// # Errors
    /// When the binary is missing.
    pub fn launch(options: VivaceOptions) -> anyhow::Result<Self> {
        let mut vivace = Self::prepare(options)?;
        vivace.spawn()?;
        Ok(vivace)
    }

    /// Chooses its ports and folder, and does not start it yet.
    ///
    /// # Errors
    /// When there are no free ports.
    pub fn prepare(options: VivaceOptions) -> anyhow::Result<Self> {
        let ports = Ports {
            address: options.host.map_or(Ipv4Addr::LOCALHOST, |host| host.address),
            otlp_grpc: free_port()?,
            otlp_http: free_port()?,
            http: free_port()?,
            grpc: free_port()?,
        };
        Ok(Self { options, process: None, ports, folder: tempfile::tempdir()? })
    }

    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// When the binary is missing or does not become ready.
    pub async fn start(options: VivaceOptions) -> anyhow::Result<Self> {
        let mut vivace = Self::launch(options)?;
        vivace.wait_ready().await?;
        Ok(vivace)
    }

    /// Starts it again on the same ports and data, after [`Self::sigkill`] or [`Self::sigterm`]; does not wait until it
    /// is ready.
    ///
    /// # Errors
    /// When the binary cannot be started.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        eprintln!("{}: starting, API on {}", self.options.name, self.api());
        let mut command = self.command()?;
        command.args(self.options.stage.argument());
        let log = self.folder.path().join("output.log");
        self.process = Some(Process::spawn_guarded(&self.options.name, &command, &log)?);
        Ok(())
    }

    /// Runs an operator's command with its settings and returns the output. Commands that need the embedded log need it
    /// to be stopped.
    ///
    /// # Errors
    /// When the binary cannot be started.
    pub async fn operate(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let mut command = tokio::process::Command::from(self.command()?);
        let output = command.args(arguments).output().await?;
        let (out, complaints) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        eprintln!(
            "{}: vivace {}: {}\n{out}{complaints}",
            self.options.name,
            arguments.join(" "),
            output.status
        );
        Ok(output)
    }

    fn command(&self) -> anyhow::Result<Command> {
        let binary = self.options.binary.clone().map_or_else(vivace_binary, Ok)?;
        let mut command = match &self.options.group {
            Some(group) => group.command(&binary),
            None => Command::new(&binary),
        };
        if let Some(host) = self.options.host {
            command = host.command(&command);
        }
        command.current_dir(self.folder.path());
        // The binary refuses variables it does not know, so none of the caller's may reach it.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("VIVACE_") {
                command.env_remove(name);
            }
        }
        command.env("RUST_BACKTRACE", "1");
        command.envs(settings::base(self.options.stage, &self.ports, self.folder.path()));
        command.envs(settings::without_standard_ports());
        command.envs(&self.options.settings);
        Ok(command)
    }

    /// Changes the settings of its next start.
    pub fn reconfigure(&mut self, change: impl FnOnce(VivaceOptions) -> VivaceOptions) {
        self.options = change(self.options.clone());
    }

    /// Waits until `/ready` answers OK.
    ///
    /// # Errors
    /// When it ends before, or does not become ready in time.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        let http = self.http_client()?;
        let address = format!("{}/ready", self.api());

        let probe = || async {
            let answer = http.get(&address).timeout(Duration::from_secs(2)).send().await?;
            ensure!(answer.status().is_success(), "/ready: {}", answer.text().await?);
            Ok(())
        };
        self.process()?.ready(READY_LIMIT, probe).await
    }

    /// A client that trusts the CAs of its settings.
    fn http_client(&self) -> anyhow::Result<reqwest::Client> {
        let mut client = reqwest::Client::builder();
        if let Some(file) = self.options.settings.get(settings::TLS_CA_FILE) {
            client = client.tls_certs_only(Certificate::from_pem_bundle(&fs::read(file)?)?);
        }
        Ok(client.build()?)
    }

    /// Kills it with SIGKILL.
    ///
    /// # Errors
    /// When it had ended by itself before.
    pub fn sigkill(&mut self) -> anyhow::Result<()> {
        eprintln!("{}: SIGKILL", self.options.name);
        let mut process = self.process.take().context("it does not run")?;
        process.running()?;
        process.sigkill()
    }

    /// Stops it gracefully.
    ///
    /// # Errors
    /// When it does not stop in time, or not well.
    pub async fn sigterm(&mut self) -> anyhow::Result<()> {
        eprintln!("{}: SIGTERM", self.options.name);
        let process = self.process.as_mut().context("it does not run")?;
        process.running()?;
        process.sigterm()?;
        let status: ExitStatus = process.exited(STOP_LIMIT).await?;
        ensure!(status.success(), "{} stopped with {status}", self.options.name);
        self.process = None;
        Ok(())
    }

    /// Stops it gracefully if it runs, and restarts it with these fail points; does not wait until it is ready, as it
    /// may fail before.
    ///
    /// # Errors
    /// When it does not stop or start.
    pub async fn restart_failing(&mut self, points: &str) -> anyhow::Result<()> {
        if self.process.is_some() {
            self.sigterm().await?;
        }
        self.reconfigure(|options| options.set(settings::FAIL_POINTS, points));
        self.spawn()
    }

    /// Waits until it ends by a signal, as by a fail point.
    ///
    /// # Errors
    /// When it does not, or ends otherwise.
    pub async fn killed(&mut self, limit: Duration) -> anyhow::Result<()> {
        let status = self.process()?.exited(limit).await?;
        ensure!(status.code().is_none(), "{} ended by itself: {status}", self.options.name);
        self.process = None;
        Ok(())
    }

    /// The process, for its signals and output.
    ///
    /// # Errors
    /// When it does not run.
    pub fn process(&mut self) -> anyhow::Result<&mut Process> {
        self.process.as_mut().with_context(|| format!("{} does not run", self.options.name))
    }

    /// Checks that it has not ended by itself.
    ///
    /// # Errors
    /// When it has.
    pub fn running(&mut self) -> anyhow::Result<()> {
        self.process.as_mut().context("it does not run")?.running()
    }

    /// OTLP over gRPC: `http://host:port`, or `https` with a certificate.
    #[must_use]
    pub fn otlp_grpc(&self) -> String {
        self.url(self.ports.otlp_grpc)
    }

    /// OTLP over HTTP, likewise.
    #[must_use]
    pub fn otlp_http(&self) -> String {
        self.url(self.ports.otlp_http)
    }

    /// The API, likewise.
    #[must_use]
    pub fn api(&self) -> String {
        self.url(self.ports.http)
    }

    fn url(&self, port: u16) -> String {
        let is_encrypted = self.options.settings.contains_key(settings::TLS_CERTIFICATE_FILE);
        format!("{}://{}", if is_encrypted { "https" } else { "http" }, self.ports.at(port))
    }

    /// Where other stages reach this one: `host:port`.
    #[must_use]
    pub fn internal(&self) -> String {
        self.ports.at(self.ports.grpc)
    }

    /// A client of its API.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(&self.api()).expect("a loopback address is a URL")
    }

    /// The folder where it keeps blocks and ledger, if no other storage was set.
    #[must_use]
    pub fn storage_folder(&self) -> PathBuf {
        self.folder.path().join(settings::STORAGE_FOLDER)
    }

    /// The same as a store.
    ///
    /// # Errors
    /// When the folder is not there.
    pub fn store(&self) -> anyhow::Result<Arc<dyn ObjectStore>> {
        let folder = self.storage_folder();
        ensure!(folder.is_dir(), "no {}; there is {:?}", folder.display(), entries(self.folder.path()));
        Ok(Arc::new(LocalFileSystem::new_with_prefix(folder)?))
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let below =
        |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    below(folder).chain(below(&folder.join("data"))).collect()
}
