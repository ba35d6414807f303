//! What many small tenants cost with the watcher and without it, and how far the watcher trails.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use tokio::time::{Instant, sleep_until};
use vivace_model::{Clock, SystemClock};
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_sample::{Options, Shop};

use crate::process::metric;
use crate::watch::ServerPair;
use crate::{LoadOptions, Payload, Server, send};

const MINUTE: Duration = Duration::from_mins(1);
/// The minutes before each measurement. They cover the first blocks, and later the last ones.
const SETTLING_MINUTES: u32 = 4;
/// Interval of a tenant's traces, and of reading the lag.
const TRACE_EVERY: Duration = Duration::from_secs(10);

/// The benchmark.
#[derive(Args, Debug)]
pub struct WatchTenants {
    #[command(flatten)]
    servers: ServerPair,
    /// The number of tenants. They share 16 partitions.
    #[arg(long, default_value_t = 200)]
    tenants: u32,
    /// The minutes of each measurement. The counts of a small tenant are stored every 20 minutes.
    #[arg(long, default_value_t = 20)]
    minutes: u32,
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
        let settings = [
            ("VIVACE_MULTITENANCY_ENABLED", "true"),
            ("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true"),
            ("VIVACE_TOPICS_PARTITIONS", "16"),
        ];
        let servers = self.servers.start(&settings).await?;
        let mut table = format!(
            "| {} tenants | % of a core | without the watcher | store requests a minute | without the watcher \
             | largest lag, seconds |\n| --- | ---: | ---: | ---: | ---: | ---: |\n",
            self.tenants
        );

        for (name, senders) in [("each sends six traces a minute", self.tenants), ("none sends", 0)] {
            pass(&servers, senders, SETTLING_MINUTES).await?;
            let before = Usage::of_both(&servers).await?;
            let lag = pass(&servers, senders, self.minutes).await?;
            let after = Usage::of_both(&servers).await?;

            let minutes = f64::from(self.minutes);
            let [percent, unwatched_percent] = [0, 1].map(|server| {
                100.0 * (after[server].cpu_seconds - before[server].cpu_seconds)
                    / (minutes * MINUTE.as_secs_f64())
            });
            let [requests, unwatched_requests] =
                [0, 1].map(|server| (after[server].store_requests - before[server].store_requests) / minutes);
            table += &format!(
                "| {name} | {percent:.1} | {unwatched_percent:.1} | {requests:.0} | {unwatched_requests:.0} | {lag} |\n"
            );
        }
        Ok(table)
    }
}

impl Usage {
    async fn of_both(servers: &[Server; 2]) -> Result<[Self; 2]> {
        Ok([Self::of(&servers[0]).await?, Self::of(&servers[1]).await?])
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

    for _ in 0..u64::from(minutes) * MINUTE.as_secs() / TRACE_EVERY.as_secs() {
        for tenant in 0..senders {
            send_trace(servers, tenant).await?;
        }

        next += TRACE_EVERY;
        sleep_until(next).await;
        lag = lag.max(largest_lag(&servers[0]).await?);
    }
    Ok(lag)
}

async fn send_trace(servers: &[Server; 2], tenant: u32) -> Result<()> {
    let now = SystemClock.now().0;
    let trace = Shop::new(Options { seed: now, start: now, ..Options::default() }).next_trace();
    let spans = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);

    let mut payload = Payload { spans: spans.map(|scope| scope.spans.len()).sum(), ..Payload::default() };
    payload.push(&ExportTraceServiceRequest { resource_spans: trace.resource_spans });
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
