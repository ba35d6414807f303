//! Senders that send traces of the sample shop in the background.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use vivace_sample::{Options, Shop};

use crate::acknowledged::Acknowledged;
use crate::sender::Sender;

/// The time, in seconds since the epoch, in which all spans of a load start: from 2026-01-01T00:00:00Z on, for less
/// than an hour.
pub const SHOP_SECONDS: Range<u64> = 1_767_225_000..1_767_229_200;

/// The load of several senders.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// Concurrent senders, each with its own shop and connection.
    pub senders: usize,
    /// Minimum number of spans of all senders together.
    pub spans: usize,
    /// Maximum rate of all senders together; lower if responses are slow.
    pub spans_per_second: usize,
    /// Seed of the shops.
    pub seed: u64,
}

/// Senders that run in the background.
#[derive(Debug)]
pub struct Load {
    tasks: JoinSet<anyhow::Result<()>>,
    noted: Arc<Acknowledged>,
    options: LoadOptions,
    stop: CancellationToken,
}

impl Load {
    /// Starts the senders, to OTLP over gRPC at `http://host:port`.
    ///
    /// # Errors
    /// If that is not a URL.
    pub fn start(address: &str, noted: &Arc<Acknowledged>, options: LoadOptions) -> anyhow::Result<Self> {
        let (mut tasks, stop) = (JoinSet::new(), CancellationToken::new());
        for index in 0..options.senders {
            let sender = Sender::new(address, noted)?;
            tasks.spawn(send(sender, options, options.seed + index as u64, stop.clone()));
        }
        Ok(Self { tasks, noted: Arc::clone(noted), options, stop })
    }

    /// Waits until this share of all spans is acknowledged.
    ///
    /// # Errors
    /// When a sender had to give up, or finished before.
    pub async fn reached(&mut self, part: f64) -> anyhow::Result<()> {
        let requested = (self.options.spans as f64 * part) as usize;
        while self.noted.span_count() < requested {
            while let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            ensure!(!self.tasks.is_empty(), "all senders are done before {requested} spans");
            sleep(Duration::from_millis(20)).await;
        }
        eprintln!("load: {} spans acknowledged", self.noted.span_count());
        Ok(())
    }

    /// Finishes the traces that have begun and waits until they are acknowledged.
    ///
    /// # Errors
    /// When a sender had to give up.
    pub async fn stop(self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.finished().await
    }

    /// Waits until all is sent and acknowledged.
    ///
    /// # Errors
    /// When a sender had to give up.
    pub async fn finished(mut self) -> anyhow::Result<()> {
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        eprintln!("load: all {} spans acknowledged", self.noted.span_count());
        Ok(())
    }
}

/// Runs one sender; every trace that it begins is sent completely.
async fn send(
    mut sender: Sender,
    options: LoadOptions,
    seed: u64,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let mut shop = Shop::new(Options { seed, ..Options::default() });
    let requested = options.spans.div_ceil(options.senders);
    let pause = Duration::from_secs_f64(options.senders as f64 / options.spans_per_second as f64);
    let mut next = Instant::now();
    let mut sent = 0;
    while sent < requested && !stop.is_cancelled() {
        let request = shop.next_request();
        let spans = request.resource_spans.iter().flat_map(|group| &group.scope_spans);
        let spans = spans.map(|scoped| scoped.spans.len()).sum::<usize>();
        sender.send(request).await?;
        sent += spans;
        // After a delay, continue at the same rate instead of catching up.
        next = (next + pause * u32::try_from(spans)?).max(Instant::now());
        sleep_until(next).await;
    }
    for request in shop.drain() {
        sender.send(request).await?;
    }
    Ok(())
}
