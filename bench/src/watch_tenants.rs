//! What watching many small tenants costs, and how far the watcher trails, beside a server that does not watch.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use tokio::time::{Instant, sleep_until};
use vivace_model::{Clock, SystemClock};

use crate::process::metric;
use crate::traffic::Traffic;
use crate::{LoadOptions, Server, fresh, send};

const MINUTE: Duration = Duration::from_mins(1);
/// The spans that a tenant sends in a minute, which it rounds up to whole traces.
const SPANS: u64 = 9;
/// The minutes before each measurement. They cover the first blocks, and later the last ones.
const SETTLING_MINUTES: u32 = 4;
/// The minutes of each measurement.
const MEASURED_MINUTES: u32 = 5;
/// Interval of reading the lag.
const LAG_EVERY: Duration = Duration::from_secs(10);

/// The benchmark.
#[derive(Args, Debug)]
pub struct WatchTenants {
    /// The binary to measure.
    #[arg(long, default_value = "target/dist/vivace")]
    binary: PathBuf,
    /// Folder for the data of both servers; emptied first.
    #[arg(long, default_value = "target/bench-watch")]
    data: PathBuf,
    /// The number of tenants. They share 16 partitions.
    #[arg(long, default_value_t = 200)]
    tenants: u32,
}

/// What a server has used so far.
struct Usage {
    cpu_seconds: f64,
    store_requests: f64,
}

impl WatchTenants {
    /// Runs it, and returns a table.
    ///
    /// # Errors
    /// When a server does not start, or does not take the spans.
    pub async fn run(&self) -> Result<String> {
        let servers = [self.start(true).await?, self.start(false).await?];
        let mut table = format!(
            "| {} tenants | % of a core for watching | its store requests a minute | largest lag, seconds |\n\
             | --- | ---: | ---: | ---: |\n",
            self.tenants
        );

        for (name, senders) in [("each sends a trace a minute", self.tenants), ("none sends", 0)] {
            pass(&servers, senders, SETTLING_MINUTES).await?;
            let before = Usage::of_watching(&servers).await?;
            let lag = pass(&servers, senders, MEASURED_MINUTES).await?;
            let after = Usage::of_watching(&servers).await?;

            let minutes = f64::from(MEASURED_MINUTES);
            let percent = 100.0 * (after.cpu_seconds - before.cpu_seconds) / (minutes * MINUTE.as_secs_f64());
            let requests = (after.store_requests - before.store_requests) / minutes;
            table += &format!("| {name} | {percent:.1} | {requests:.0} | {lag} |\n");
        }
        Ok(table)
    }

    async fn start(&self, watches: bool) -> Result<Server> {
        let data = self.data.join(if watches { "watching" } else { "not-watching" });
        fresh(&data)?;

        let settings = [
            ("VIVACE_INCIDENTS_WATCH", watches.to_string()),
            ("VIVACE_MULTITENANCY_ENABLED", true.to_string()),
            ("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", true.to_string()),
            ("VIVACE_TOPICS_PARTITIONS", 16.to_string()),
        ];
        Server::start(&self.binary, &data, &settings.map(|(name, value)| (name.to_owned(), value))).await
    }
}

impl Usage {
    /// What the first server has used beyond the second.
    async fn of_watching(servers: &[Server; 2]) -> Result<Self> {
        let watching = Self::of(&servers[0]).await?;
        let other = Self::of(&servers[1]).await?;
        Ok(Self {
            cpu_seconds: watching.cpu_seconds - other.cpu_seconds,
            store_requests: watching.store_requests - other.store_requests,
        })
    }

    async fn of(server: &Server) -> Result<Self> {
        let store_requests = metric(server.client(), "vivace_store_requests_total").await? as f64;
        Ok(Self { cpu_seconds: server.cpu()?.total(), store_requests })
    }
}

/// Lets some tenants send for some minutes. Returns the largest lag of any tenant, in seconds.
async fn pass(servers: &[Server; 2], senders: u32, minutes: u32) -> Result<u64> {
    let mut lag = 0;
    let mut next = Instant::now();

    for _ in 0..minutes {
        for tenant in 0..senders {
            send_trace(servers, tenant).await?;
        }
        for _ in 0..MINUTE.as_secs() / LAG_EVERY.as_secs() {
            next += LAG_EVERY;
            sleep_until(next).await;
            lag = lag.max(largest_lag(&servers[0]).await?);
        }
    }
    Ok(lag)
}

async fn send_trace(servers: &[Server; 2], tenant: u32) -> Result<()> {
    let now = SystemClock.now().0;
    let payload = Traffic::seeded(now, SPANS, 1, now).next_payload(SPANS).context("there is no trace")?;
    let payload = Arc::new(payload);

    for server in servers {
        let tenant = Some(format!("tenant-{tenant}"));
        let options = LoadOptions { tenant, connections: 1, in_flight: 1, ..LoadOptions::to(server.otlp()) };
        send(&payload, &options).await?;
    }
    Ok(())
}

async fn largest_lag(server: &Server) -> Result<u64> {
    let text = server.client().get("/metrics").send().await?.text();
    let series = text.lines().filter(|line| line.starts_with("vivace_incidents_lag_seconds{"));

    let mut largest = 0;
    for line in series {
        largest = largest.max(line.rsplit(' ').next().unwrap_or_default().parse()?);
    }
    Ok(largest)
}
