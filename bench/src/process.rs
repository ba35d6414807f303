//! A Vivace process, and its resource usage.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use vivace_api::Client;
use vivace_integration_tests::free_port;
use vivace_testkit::{Process, memory_bytes};

/// Clock ticks per second of `/proc/<pid>/stat`; 100 on every Linux that matters.
const TICKS_PER_SECOND: f64 = 100.0;
/// Timeout of a start.
const START_MAX: Duration = Duration::from_secs(60);
/// A process is idle while it uses less than this share of a core.
const IDLE_SHARE: f64 = 0.1;
/// A compactor that is idle for this time has finished.
pub(crate) const IDLE: Duration = Duration::from_secs(3);
/// Longest wait for an idle process.
const BUSY_MAX: Duration = Duration::from_secs(2 * 3600);

/// CPU time that a process has used.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub struct CpuSeconds {
    /// In its own code.
    pub user: f64,
    /// In the kernel.
    pub system: f64,
}

impl CpuSeconds {
    /// Both together.
    #[must_use]
    pub const fn total(self) -> f64 {
        self.user + self.system
    }
}

/// A running server; ended with SIGKILL when dropped.
#[derive(Debug)]
pub struct Server {
    process: Process,
    ports: [u16; 4],
    client: Client,
}

/// No blocks are written by age while recent data is measured, and no merges run; other settings are the defaults.
#[must_use]
pub fn settings(block_age_max: &str) -> Vec<(String, String)> {
    let set = [
        ("VIVACE_INGESTER_BLOCK_AGE_MAX", block_age_max),
        ("VIVACE_COMPACTOR_INPUTS_MIN", "1000"),
        ("VIVACE_COMPACTOR_INPUTS_MAX", "1000"),
        ("VIVACE_COMPACTOR_SETTLE_AFTER", "100years"),
    ];
    set.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Settings with which existing blocks stay as they are, however old: no merges and no retention.
#[must_use]
pub fn unchanging() -> Vec<(String, String)> {
    let mut settings = settings("1h");
    settings.push(("VIVACE_COMPACTOR_RETENTION".into(), "0s".into()));
    settings
}

/// Empties or makes a folder.
///
/// # Errors
/// When that fails.
pub fn fresh(data: &Path) -> Result<()> {
    if data.exists() {
        std::fs::remove_dir_all(data).context("failed to empty the data folder")?;
    }
    Ok(std::fs::create_dir_all(data)?)
}

impl Server {
    /// Starts `binary` embedded on `data`, with ports of its own and more settings, and waits until it is ready.
    ///
    /// # Errors
    /// When it can't be started or does not become ready.
    pub async fn start(binary: &Path, data: &Path, settings: &[(String, String)]) -> Result<Self> {
        let ports = free_ports()?;
        let listen = |index: usize| format!("127.0.0.1:{}", ports[index]);
        let client = Client::new(&format!("http://{}", listen(2)))?;

        let mut command = Command::new(binary);
        command
            .env("VIVACE_DATA_DIR", data)
            .env("VIVACE_DISTRIBUTOR_GRPC_LISTEN", listen(0))
            .env("VIVACE_DISTRIBUTOR_HTTP_LISTEN", listen(1))
            .env("VIVACE_HTTP_LISTEN", listen(2))
            .env("VIVACE_GRPC_LISTEN", listen(3))
            .env("VIVACE_ADMIN_LISTEN", "127.0.0.1:0")
            .envs(settings.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::null());

        // The log is that of the last start only.
        let log = data.with_extension("log");
        std::fs::File::create(&log)?;
        let mut process = Process::spawn(&binary.display().to_string(), &mut command, &log)?;

        let probe = || async {
            client.get("/ready").send().await?;
            Ok(())
        };
        process.ready(START_MAX, probe).await?;
        Ok(Self { process, ports, client })
    }

    /// `http://host:port` of OTLP gRPC.
    #[must_use]
    pub fn otlp(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0])
    }

    /// A client that keeps its connection to this server.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a search that reads no block, so that the next request does not pay for the start of the process.
    pub(crate) async fn prime(&self) -> Result<()> {
        self.client.search("{}", 1..2).await?;
        Ok(())
    }

    /// CPU time used so far.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn cpu(&self) -> Result<CpuSeconds> {
        CpuSeconds::of(&self.process.id().to_string())
    }

    /// Peak resident memory so far, in bytes.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn peak_bytes(&self) -> Result<u64> {
        peak_bytes(self.process.id())
    }

    /// Kills it, as a crash would.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn kill(mut self) -> Result<()> {
        self.process.sigkill()
    }
}

impl CpuSeconds {
    /// What a process, by its number or `self`, has used so far.
    ///
    /// # Errors
    /// When it is gone.
    pub fn of(process: &str) -> Result<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
        // The name, in parentheses, may hold spaces; utime and stime are the 12th and 13th fields after it.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let ticks = |index: usize| -> Result<f64> {
            Ok(fields.get(index).context("short /proc/stat")?.parse::<f64>()? / TICKS_PER_SECOND)
        };
        Ok(Self { user: ticks(11)?, system: ticks(12)? })
    }
}

/// Peak resident memory of a process, in bytes.
pub(crate) fn peak_bytes(pid: u32) -> Result<u64> {
    let (_, peak) = memory_bytes(pid)?;
    Ok(peak)
}

/// The sum of all series of a metric.
pub(crate) async fn metric(process: &Client, name: &str) -> Result<u64> {
    let text = process.get("/metrics").send().await?.text();
    let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
    series.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<u64>()?)).sum()
}

/// Waits until a process has been idle for an interval.
pub(crate) async fn wait_idle(
    interval: Duration,
    mut cpu_seconds: impl FnMut() -> Result<f64>,
) -> Result<()> {
    let began = tokio::time::Instant::now();
    while began.elapsed() < BUSY_MAX {
        let before = cpu_seconds()?;
        tokio::time::sleep(interval).await;
        if cpu_seconds()? - before <= IDLE_SHARE * interval.as_secs_f64() {
            return Ok(());
        }
    }
    bail!("it was still busy after {BUSY_MAX:?}")
}

pub(crate) fn free_ports() -> Result<[u16; 4]> {
    Ok([free_port()?, free_port()?, free_port()?, free_port()?])
}
