//! Measures the way through Kafka under a steady load: requests arrive at random times, and none waits for another.
//! No block is written meanwhile.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::stream::{FuturesUnordered, StreamExt};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::{Channel, Endpoint};
use vivace_integration_tests::{KafkaBroker, Stage, Zones};

use super::data_set::{END, TOPIC};
use super::installation::{Installation, Pod, cpu_of};
use super::options::{Binary, Stack};
use super::table::{Cell, Row};
use crate::send::export;
use crate::traffic::{Batches, Traffic};
use crate::{CpuSeconds, LoadOptions, Payload, quantile, send};

const END_NANOS: u64 = END * 1_000_000_000;
const INGESTED: &str = "vivace_ingester_spans_total";
/// A sender sends its next request no sooner. SDKs export every five seconds.
const SENDER_PAUSE: Duration = Duration::from_secs(1);
/// Before a measurement, the senders of its kind connect for so many seconds.
const SETTLE_SECONDS: u64 = 3;
/// The spans of the sender that waits for each answer.
const SERIAL_SPANS: u64 = 30_000;

/// The distributor and the ingester on one broker.
struct Pipeline<'a> {
    distributor: Pod,
    ingester: Pod,
    installation: Installation<'a>,
    senders: Senders,
}

/// What they have used so far.
struct Usage {
    /// CPU-seconds of distributor, ingester and broker.
    cpu: [f64; 3],
    bytes: u64,
    batches: u64,
}

/// As many senders as the rate needs, each with a connection of its own.
struct Senders {
    endpoint: Endpoint,
    /// With the time of their last answer, oldest first.
    idle: VecDeque<(Instant, Channel)>,
    random: ChaCha8Rng,
    /// Payloads so far.
    payloads: u64,
    spans: u64,
}

/// The rows of each kind of senders, of a sender that waits for each answer beside them, and of an idle installation.
pub(super) async fn one_broker(options: &Stack, binary: &Binary) -> Result<Vec<Row>> {
    let mut pipeline = Pipeline::start(options, binary).await?;
    pipeline.send(Batches::Sdk, options.rate, options.warm_up).await?;

    let mut rows = Vec::new();
    for batches in &options.batches {
        rows.push(pipeline.measure(*batches).await?);
    }
    rows.push(pipeline.serial().await?);
    rows.push(pipeline.idle().await?);
    Ok(rows)
}

/// The traffic between three zones with a broker and an ingester each. One distributor gets all spans.
pub(super) async fn three_zones(options: &Stack, binary: &Binary) -> Result<Vec<Row>> {
    let zones = Zones::start(|stage| {
        let stage = stage.binary(Some(&binary.path)).partitions(options.partitions);
        stage.set("VIVACE_INGESTER_BLOCK_AGE_MAX", "1h").set_all(&options.settings)
    });
    let zones = zones.await?;
    let mut senders = Senders::to(&zones.zones[0].distributor.otlp_grpc())?;

    let mut rows = Vec::new();
    for batches in &options.batches {
        let settle = senders.payload(*batches, options.rate, options.warm_up / 2 + SETTLE_SECONDS)?;
        let payload = senders.payload(*batches, options.rate, options.seconds)?;
        senders.send(&settle, options.rate).await?;

        let before = zones.network.bytes_between()?;
        let waits = senders.send(&payload, options.rate).await?;
        let bytes = (zones.network.bytes_between()? - before) as f64 / payload.spans as f64;

        let mut cells = vec![("bytes a span between zones", bytes, 0)];
        cells.extend(acknowledgements(&waits));
        let table = "A steady load over three zones";
        rows.push(Row { table, name: batches.name().into(), cells, note: String::new() });
    }
    Ok(rows)
}

impl<'a> Pipeline<'a> {
    async fn start(options: &'a Stack, binary: &'a Binary) -> Result<Self> {
        let installation =
            Installation::on(KafkaBroker::start_optimised(), options, binary, options.partitions).await?;
        let settings = [("VIVACE_INGESTER_BLOCK_AGE_MAX", "1h".to_owned())];
        let distributor = installation.start_stage(Stage::Distributor, &settings).await?;
        let ingester = installation.start_stage(Stage::Ingester, &settings).await?;

        let senders = Senders::to(&distributor.vivace.otlp_grpc())?;
        Ok(Self { distributor, ingester, installation, senders })
    }

    /// Sends, and waits until the ingester has all. Returns the spans, and the wait for each answer.
    async fn send(&mut self, batches: Batches, rate: u64, seconds: u64) -> Result<(f64, Vec<f64>)> {
        let payload = self.senders.payload(batches, rate, seconds)?;
        let waits = self.senders.send(&payload, rate).await?;
        self.ingester.wait_for(INGESTED, self.senders.spans).await?;
        Ok((payload.spans as f64, waits))
    }

    async fn measure(&mut self, batches: Batches) -> Result<Row> {
        let &Stack { rate, seconds, .. } = self.installation.options;
        self.send(batches, rate, SETTLE_SECONDS).await?;

        let before = self.usage()?;
        let (spans, waits) = self.send(batches, rate, seconds).await?;
        let after = self.usage()?;

        let mut cells = after.cpu_since(&before, 1e6 / spans);
        cells.push(("bytes a span", (after.bytes - before.bytes) as f64 / spans, 0));
        cells.push(("spans a batch", spans / (after.batches - before.batches) as f64, 0));
        cells.extend(acknowledgements(&waits));

        let note = format!("{:.0} spans a request", spans / waits.len() as f64);
        let table = "A steady load, CPU-seconds per million spans";
        Ok(Row { table, name: batches.name().into(), cells, note })
    }

    async fn serial(&mut self) -> Result<Row> {
        let rate = self.installation.options.rate.div_ceil(5);
        let beside = self.senders.payload(Batches::Sdk, rate, SETTLE_SECONDS + 3)?;
        let own = Arc::new(self.senders.payload(Batches::Collector, SERIAL_SPANS, 1)?);

        let load = LoadOptions {
            connections: 1,
            in_flight: 1,
            ..LoadOptions::to(self.distributor.vivace.otlp_grpc())
        };
        let serial = async {
            sleep(Duration::from_secs(SETTLE_SECONDS)).await;
            send(&own, &load).await
        };
        let (sent, _) = futures::try_join!(serial, self.senders.send(&beside, rate))?;

        let table = "A sender that waits for each answer";
        let cells = vec![("spans a second", sent.spans_per_second, 0)];
        Ok(Row {
            table,
            name: "beside SDKs".into(),
            cells,
            note: format!("which send {rate} spans a second"),
        })
    }

    async fn idle(&mut self) -> Result<Row> {
        let seconds = self.installation.options.seconds;
        self.ingester.wait_for(INGESTED, self.senders.spans).await?;
        self.senders.idle.clear();

        let before = self.usage()?;
        sleep(Duration::from_secs(seconds)).await;
        let cells = self.usage()?.cpu_since(&before, 1e3 / seconds as f64);
        Ok(Row { table: "Without spans, millicores", name: "idle".into(), cells, note: String::new() })
    }

    fn usage(&mut self) -> Result<Usage> {
        let kafka = &mut self.installation.kafka;
        let broker = cpu_of(kafka.process()?)? - cpu_of_compilers(kafka.process()?.id())?;
        let cpu = [self.distributor.cpu()?, self.ingester.cpu()?, broker];
        Ok(Usage { cpu, bytes: kafka.topic_bytes(TOPIC)?, batches: kafka.topic_batches(TOPIC)? })
    }
}

impl Usage {
    fn cpu_since(&self, before: &Self, scale: f64) -> Vec<Cell> {
        let names = ["distributor", "ingester", "broker"].into_iter().enumerate();
        let mut cells: Vec<Cell> =
            names.map(|(index, name)| (name, (self.cpu[index] - before.cpu[index]) * scale, 1)).collect();
        cells.push(("all", cells.iter().map(|cell| cell.1).sum(), 1));
        cells
    }
}

impl Senders {
    fn to(url: &str) -> Result<Self> {
        let endpoint = Endpoint::from_shared(url.to_owned())?;
        Ok(Self {
            endpoint,
            idle: VecDeque::new(),
            random: ChaCha8Rng::seed_from_u64(1),
            payloads: 0,
            spans: 0,
        })
    }

    /// Spans that were not sent before. The caller must send them.
    fn payload(&mut self, batches: Batches, rate: u64, seconds: u64) -> Result<Payload> {
        self.payloads += 1;
        let spans = (rate * seconds).max(1);
        let mut traffic = Traffic::seeded(self.payloads, spans, rate, END_NANOS).in_batches(batches);
        let payload = traffic.next_payload(spans).context("too few spans")?;

        self.spans += payload.spans as u64;
        Ok(payload)
    }

    /// Returns the milliseconds until each acknowledgement, ascending.
    async fn send(&mut self, payload: &Payload, rate: u64) -> Result<Vec<f64>> {
        let mean_gap = payload.spans as f64 / payload.requests.len() as f64 / rate as f64;
        let mut requests = payload.requests.iter().peekable();
        let mut pending = FuturesUnordered::new();
        let mut waits = Vec::new();
        let mut due = Instant::now();

        loop {
            tokio::select! {
                () = sleep_until(due), if requests.peek().is_some() => {
                    due += Duration::from_secs_f64(-mean_gap * (1.0 - self.random.random::<f64>()).ln());
                    let channel = self.rested();
                    let request = requests.next().context("it was there")?.clone();
                    pending.push(async move {
                        let sent_at = Instant::now();
                        export(channel.clone(), tonic::Request::new(request)).await.map(|()| (sent_at, channel))
                    });
                }
                Some(answer) = pending.next() => {
                    let (sent_at, channel) = answer.context("a request has failed")?;
                    waits.push(sent_at.elapsed().as_secs_f64() * 1e3);
                    self.idle.push_back((Instant::now(), channel));
                }
                else => break,
            }
        }

        waits.sort_by(f64::total_cmp);
        Ok(waits)
    }

    /// The connection of a sender that has had its pause, or of a new one.
    fn rested(&mut self) -> Channel {
        let rested = self.idle.pop_front_if(|(answered_at, _)| answered_at.elapsed() >= SENDER_PAUSE);
        rested.map_or_else(|| self.endpoint.connect_lazy(), |(_, channel)| channel)
    }
}

fn acknowledgements(waits: &[f64]) -> [Cell; 2] {
    [("ack p50, ms", quantile(waits, 0.5), 0), ("p99", quantile(waits, 0.99), 0)]
}

/// The CPU-seconds of a JVM's compilers, which a broker spends only in its first minutes.
fn cpu_of_compilers(pid: u32) -> Result<f64> {
    let mut seconds = 0.0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = format!("{pid}/task/{}", thread?.file_name().display());
        // Other threads may have ended meanwhile.
        let name = std::fs::read_to_string(Path::new("/proc").join(&thread).join("comm"));
        if name.is_ok_and(|name| name.contains(" Compiler")) {
            seconds += CpuSeconds::of(&thread)?.total();
        }
    }
    Ok(seconds)
}
