//! What goes wrong in the last zone, or between it and the others.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::time::{Instant, sleep};
use vivace_integration_tests::{Acknowledged, Vivace, Zones};

/// The zone that has the fault.
pub(super) const FAULTY: usize = 2;
/// Its interface at the router, as packets from it and to it pass that.
const OUTGOING: &str = "iifname zone2";
const INCOMING: &str = "oifname zone2";

/// Long enough for new leaders and a rebalance, and for spans that only they have.
const FAULT_TIME: Duration = Duration::from_secs(30);
const UNREADY_LIMIT: Duration = Duration::from_secs(60);
const REBALANCE_TIME: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A cell of the matrix.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The zone loses the others without a word.
    Silent,
    /// It hears the others, but they do not hear it.
    OneWay,
    /// Only its broker loses the others. All stages reach both the deposed leader and the new ones.
    Brokers,
    /// A fifth of its packets are lost.
    Lossy,
    /// It is cut off again and again, for about as long as the controller waits for a broker.
    Flapping,
    /// Its broker and stages are killed, and start again.
    Lost,
    /// Its broker replicates too slowly to stay in sync.
    SlowFollower,
    /// All ingesters are killed, and have to catch up while the load goes on.
    CatchingUp,
    /// Each process is restarted in turn, as in a rolling update.
    Upgrade,
}

impl Fault {
    pub(super) const ALL: [Self; 9] = [
        Self::Silent,
        Self::OneWay,
        Self::Brokers,
        Self::Lossy,
        Self::Flapping,
        Self::Lost,
        Self::SlowFollower,
        Self::CatchingUp,
        Self::Upgrade,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::OneWay => "one-way",
            Self::Brokers => "brokers",
            Self::Lossy => "lossy",
            Self::Flapping => "flapping",
            Self::Lost => "lost",
            Self::SlowFollower => "slow-follower",
            Self::CatchingUp => "catching-up",
            Self::Upgrade => "upgrade",
        }
    }

    /// The load of each zone.
    pub(super) const fn spans_per_second(self) -> usize {
        match self {
            Self::SlowFollower | Self::CatchingUp => 1000,
            _ => 300,
        }
    }

    /// Lets the fault happen, and ends it. Returns what it has measured meanwhile.
    pub(super) async fn inject(
        self,
        zones: &mut Zones,
        noted: &Acknowledged,
    ) -> anyhow::Result<Option<String>> {
        let both_ways = |expression: &str| [OUTGOING, INCOMING].map(|way| format!("{way} {expression}"));

        match self {
            Self::Silent => return cut_off(zones, &[OUTGOING, INCOMING]).await.map(Some),
            Self::OneWay => return cut_off(zones, &[OUTGOING]).await.map(Some),
            Self::Brokers => return depose(zones, &both_ways("tcp dport 9093-9094"), noted).await.map(Some),
            Self::Lossy => drop_for(zones, &both_ways("numgen random mod 5 0"), FAULT_TIME).await?,
            Self::Flapping => {
                for seconds in [3, 8, 12] {
                    drop_for(zones, &[OUTGOING, INCOMING], Duration::from_secs(seconds)).await?;
                    sleep(Duration::from_secs(4)).await;
                }
            }
            Self::Lost => lose(zones).await?,
            Self::SlowFollower => {
                let replication = format!("{INCOMING} tcp sport 9094 limit rate over 20 kbytes/second");
                drop_for(zones, &[replication], FAULT_TIME).await?;
            }
            Self::CatchingUp => {
                zones.zones.iter_mut().try_for_each(|zone| zone.ingester.sigkill())?;
                sleep(FAULT_TIME).await;
                zones.zones.iter_mut().try_for_each(|zone| zone.ingester.spawn())?;
            }
            Self::Upgrade => roll(zones).await?,
        }
        Ok(None)
    }
}

async fn drop_for(zones: &Zones, expressions: &[impl AsRef<str>], time: Duration) -> anyhow::Result<()> {
    expressions.iter().try_for_each(|expression| zones.network.drop_packets(expression.as_ref()))?;
    sleep(time).await;
    zones.network.heal()
}

/// The zone must leave the load balancer, and the others must stay in it.
async fn cut_off(zones: &Zones, expressions: &[&str]) -> anyhow::Result<String> {
    expressions.iter().try_for_each(|expression| zones.network.drop_packets(expression))?;
    let began = Instant::now();
    let mut unready_after = None;

    while unready_after.is_none() || began.elapsed() < FAULT_TIME {
        let mut has_left = true;
        for (number, zone) in zones.zones.iter().enumerate() {
            for stage in [&zone.distributor, &zone.querier, &zone.frontend] {
                let answer = stage.client().get("/ready").send().await;
                has_left &= number != FAULTY || answer.is_err();
                ensure!(number == FAULTY || answer.is_ok(), "zone {number}, {}: {answer:?}", stage.api());
            }
        }

        ensure!(has_left || unready_after.is_none(), "the zone is ready again while it is cut off");
        unready_after = unready_after.or(has_left.then(|| began.elapsed()));
        ensure!(has_left || began.elapsed() < UNREADY_LIMIT, "the zone is still ready");
        sleep(LOOK_EVERY).await;
    }

    zones.network.heal()?;
    Ok(format!("unready after {} s", unready_after.unwrap_or_default().as_secs()))
}

/// The ingesters keep their partitions, so they have to find the new leaders.
async fn depose(zones: &Zones, expressions: &[String], noted: &Acknowledged) -> anyhow::Result<String> {
    let ingested = async || {
        let mut spans = 0.0;
        for zone in &zones.zones {
            let page = zone.ingester.client().get("/metrics").send().await?.text();
            let count = page.lines().find_map(|line| line.strip_prefix("vivace_ingester_spans_total "));
            spans += count.context("an ingester does not count its spans")?.parse::<f64>()?;
        }
        anyhow::Ok(spans)
    };

    // They count the spans of a partition again when it moves, as it may still do after an earlier fault.
    sleep(REBALANCE_TIME).await;
    let surplus = ingested().await? - noted.span_count() as f64;
    expressions.iter().try_for_each(|expression| zones.network.drop_packets(expression))?;
    let began = Instant::now();

    let mut paused = 0;
    let mut behind = 0;
    while began.elapsed() < FAULT_TIME {
        let acknowledged = noted.span_count();
        sleep(LOOK_EVERY).await;
        paused += u32::from(noted.span_count() == acknowledged);
        behind += u32::from(ingested().await? - surplus < acknowledged as f64);
    }

    zones.network.heal()?;
    Ok(format!("no acknowledgement for {paused} s; ingesters behind for {behind} s"))
}

async fn lose(zones: &mut Zones) -> anyhow::Result<()> {
    // A dead host resets no connection.
    [OUTGOING, INCOMING].iter().try_for_each(|expression| zones.network.drop_packets(expression))?;
    let zone = &mut zones.zones[FAULTY];
    zone.broker.kill()?;
    zone.stages().into_iter().try_for_each(Vivace::sigkill)?;

    sleep(FAULT_TIME).await;
    zones.network.heal()?;
    zone.stages().into_iter().try_for_each(Vivace::spawn)?;
    zone.broker.restart().await
}

async fn roll(zones: &mut Zones) -> anyhow::Result<()> {
    for zone in &mut zones.zones {
        for stage in zone.stages() {
            stage.sigterm().await?;
            stage.spawn()?;
            stage.wait_ready().await?;
        }
    }
    Ok(())
}
