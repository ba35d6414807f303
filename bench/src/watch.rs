//! What watching for incidents costs: the CPU time of a server beside that of one which does not watch.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use futures::future::try_join_all;
use vivace_model::{Clock, SystemClock};

use crate::traffic::Traffic;
use crate::{LoadOptions, Server, fresh, send};

/// Spans per second.
const RATE: u64 = 2000;
/// While the history is sent, a payload has the spans of so many seconds.
const CATCH_UP_SECONDS: u64 = 60;
/// The time for sending the history, and for its merges and digests.
const WARM_UP: Duration = Duration::from_mins(6);

/// The benchmark.
#[derive(Args, Debug)]
pub struct Watch {
    #[command(flatten)]
    servers: ServerPair,
    /// The time before now whose spans are sent at full speed.
    #[arg(long, default_value = "90m", value_parser = vivace_model::duration_text::read_duration)]
    history: Duration,
    /// The time that is measured. A calm system gets a full look every five minutes.
    #[arg(long, default_value = "10m", value_parser = vivace_model::duration_text::read_duration)]
    duration: Duration,
}

/// Two servers, of which only the first watches for incidents.
#[derive(Args, Debug)]
pub(crate) struct ServerPair {
    /// The binary to measure.
    #[arg(long, default_value = "target/release/vivace")]
    binary: PathBuf,
    /// Folder for the data of both servers; emptied first.
    #[arg(long, default_value = "target/bench-watch")]
    data: PathBuf,
}

impl Watch {
    /// Runs it, and returns the result.
    ///
    /// # Errors
    /// When a server does not start, or does not take the spans.
    pub async fn run(&self) -> Result<String> {
        let servers = self.servers.start(&[]).await?;

        let first_measured = SystemClock.now().after(WARM_UP);
        let end = first_measured.after(self.duration);
        let seconds = (self.history + WARM_UP + self.duration).as_secs();
        let mut traffic = Traffic::new(seconds * RATE, RATE, end.0);

        send_until(first_measured.0, &mut traffic, &servers).await?;
        let began = SystemClock.now();
        let before = [servers[0].cpu()?, servers[1].cpu()?];
        send_until(end.0, &mut traffic, &servers).await?;

        let seconds = SystemClock.now().since(began).as_secs_f64();
        let percent = |server: usize| {
            anyhow::Ok(100.0 * (servers[server].cpu()?.total() - before[server].total()) / seconds)
        };
        let watching = percent(0)?;
        let other = percent(1)?;
        Ok(format!(
            "Watching {RATE} spans a second takes {:.1} % of a core: a server takes {watching:.1} % with it, and \
             {other:.1} % without.\n",
            watching - other
        ))
    }
}

impl ServerPair {
    pub(crate) async fn start(&self, settings: &[(&str, &str)]) -> Result<[Server; 2]> {
        Ok([self.start_one(true, settings).await?, self.start_one(false, settings).await?])
    }

    async fn start_one(&self, watches: bool, settings: &[(&str, &str)]) -> Result<Server> {
        let data = self.data.join(if watches { "watching" } else { "not-watching" });
        fresh(&data)?;

        let mut settings: Vec<_> =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        settings.push(("VIVACE_INCIDENTS_WATCH".to_owned(), watches.to_string()));
        Server::start(&self.binary, &data, &settings).await
    }
}

/// Sends each server the spans that start before a time, and none before its own.
async fn send_until(end: u64, traffic: &mut Traffic, servers: &[Server]) -> Result<()> {
    let endpoints: Vec<_> = servers.iter().map(|server| LoadOptions::to(server.otlp())).collect();

    while traffic.time() < end {
        let behind = Duration::from_nanos(SystemClock.now().0.saturating_sub(traffic.time()));
        let seconds = behind.as_secs().clamp(1, CATCH_UP_SECONDS);
        let payload = Arc::new(traffic.next_payload(seconds * RATE).context("the traffic has ended early")?);

        tokio::time::sleep(Duration::from_nanos(traffic.time().saturating_sub(SystemClock.now().0))).await;
        try_join_all(endpoints.iter().map(|options| send(&payload, options))).await?;
    }
    Ok(())
}
