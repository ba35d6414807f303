//! Three zones, each a host with a broker and the stages. All share a folder as their bucket.

use std::path::Path;

use futures::future::try_join_all;
use tempfile::TempDir;

use crate::kafka::KafkaBroker;
use crate::network::{Host, Network};
use crate::settings::{self, Stage};
use crate::vivace::{Vivace, VivaceOptions};

const ZONES: u8 = 3;

/// An installation over three zones. The process must run in [a network of its own](crate::leave_for_own_network).
#[derive(Debug)]
pub struct Zones {
    /// By number.
    pub zones: Vec<Zone>,
    /// What connects them.
    pub network: Network,
    _bucket: TempDir,
}

/// The processes of one zone.
#[derive(Debug)]
pub struct Zone {
    /// It is also one of the controllers.
    pub broker: KafkaBroker,
    /// Takes the zone's spans.
    pub distributor: Vivace,
    /// Owns partitions of all zones.
    pub ingester: Vivace,
    /// Merges the blocks of some partitions.
    pub compactor: Vivace,
    /// Takes jobs of all zones.
    pub querier: Vivace,
    /// Takes the zone's queries.
    pub frontend: Vivace,
}

impl Zones {
    /// Starts all processes, and waits until they are ready. `configure` adds to the options of each stage.
    ///
    /// # Errors
    /// When anything does not start.
    pub async fn start(configure: impl Fn(VivaceOptions) -> VivaceOptions) -> anyhow::Result<Self> {
        let network = Network::create(ZONES).await?;
        let hosts = network.hosts();
        let brokers =
            try_join_all((0..hosts.len()).map(|zone| KafkaBroker::start_in_zone(zone, hosts))).await?;
        let addresses = brokers.iter().map(KafkaBroker::brokers).collect::<Vec<_>>().join(",");
        let bucket = tempfile::tempdir()?;

        let mut zones = Vec::new();
        for (number, (broker, host)) in brokers.into_iter().zip(hosts).enumerate() {
            let prepare =
                |stage| Vivace::prepare(configure(options(stage, number, *host, &addresses, bucket.path())));
            zones.push(Zone {
                broker,
                distributor: prepare(Stage::Distributor)?,
                ingester: prepare(Stage::Ingester)?,
                compactor: prepare(Stage::Compactor)?,
                querier: prepare(Stage::Querier)?,
                frontend: prepare(Stage::QueryFrontend)?,
            });
        }

        let queriers = zones.iter().map(|zone| zone.querier.internal()).collect::<Vec<_>>().join(",");
        for zone in &mut zones {
            let ingester = zone.ingester.internal();
            zone.ingester.reconfigure(|options| options.set(settings::ADVERTISE_ADDRESS, ingester));
            zone.frontend.reconfigure(|options| options.set(settings::QUERIERS, &queriers));
        }

        let mut started = Self { zones, network, _bucket: bucket };
        started.start_stages().await?;
        Ok(started)
    }

    async fn start_stages(&mut self) -> anyhow::Result<()> {
        let mut stages: Vec<_> = self.zones.iter_mut().flat_map(Zone::stages).collect();

        // The first process makes the topics.
        let (first, others) = stages.split_at_mut(1);
        for group in [first, others] {
            group.iter_mut().try_for_each(|stage| stage.spawn())?;
            try_join_all(group.iter_mut().map(|stage| stage.wait_ready())).await?;
        }
        Ok(())
    }
}

impl Zone {
    /// All its processes of Vivace.
    pub const fn stages(&mut self) -> [&mut Vivace; 5] {
        [
            &mut self.distributor,
            &mut self.ingester,
            &mut self.compactor,
            &mut self.querier,
            &mut self.frontend,
        ]
    }
}

fn options(stage: Stage, zone: usize, host: Host, brokers: &str, bucket: &Path) -> VivaceOptions {
    VivaceOptions::stage(&format!("{}-{zone}", stage.argument().unwrap_or_default()), stage)
        .on(host)
        .set(settings::KAFKA_BROKERS, brokers)
        .set(settings::REPLICATION, ZONES.to_string())
        .set(settings::RACK, KafkaBroker::rack(zone))
        .set(settings::STORAGE_URL, format!("file://{}", bucket.display()))
        .set(settings::MEMORY_LIMIT, "600MiB")
}
