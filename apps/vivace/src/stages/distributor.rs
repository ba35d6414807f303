//! The distributor in this process.

use std::sync::Arc;

use anyhow::Result;
use futures::FutureExt;
use vivace_access::{Need, Port};
use vivace_distributor::{
    AutoPorts, Distributor, FAIL_POINTS, Metrics, SenderRefusals, UsageMetrics, try_ports,
};
use vivace_log::{KafkaConfig, KafkaLog, SharedLog};
use vivace_memory::{Claim, Demand, Part};
use vivace_model::{ByteSize, Random};
use vivace_runtime::{SharedRegistry, metrics_page};

use super::{OtlpPorts, Phase, RunsOn, StageSpec, Wiring, demand};
use crate::kafka_tokens;
use crate::settings::Settings;

/// Readers of external topics: so many fetch so much at once, and more of them fetch less.
const FOREIGN_READERS: u32 = 4;
const FOREIGN_FETCH: ByteSize = ByteSize::mib(1);
/// Memory that these readers usually need.
const FOREIGN_MEMORY: ByteSize = ByteSize::mib(16);

pub(super) static DISTRIBUTOR: StageSpec = StageSpec {
    name: "distributor",
    task: "receives spans and appends them to Kafka",
    phase: Phase::Intake,
    runs_on: RunsOn::Ingest,
    serves_grpc: false,
    reads_spans: false,
    needs_store: false,
    writes_ledger: false,
    fail_points: FAIL_POINTS,
    demands: |settings, _| demands(settings),
    scale: |settings, shares| {
        let bytes = &mut settings.distributor.inflight_bytes_max;
        *bytes = ByteSize(bytes.0.min(shares.of(Part::InFlight).ceiling as u64));
    },
    register_metrics: |registry| drop((Metrics::new(registry), SenderRefusals::new(registry))),
    preflight: Some(|settings| async { Ok(try_ports(&settings.distributor)?) }.boxed_local()),
    start: |wiring| start(wiring).boxed_local(),
    dry_run: None,
    status: None,
};

fn demands(settings: &Settings) -> Vec<Demand> {
    let bytes = settings.distributor.inflight_bytes_max;
    let setting = "VIVACE_DISTRIBUTOR_INFLIGHT_BYTES_MAX";
    // Only the rare large request needs more. To guarantee that would take memory from an ingester all the time.
    let usual = ByteSize(bytes.0 / 3);
    let mut demands = vec![
        demand(Part::InFlight, usual, setting, Claim::Guaranteed),
        demand(Part::InFlight, ByteSize(bytes.0 - usual.0), setting, Claim::Elastic),
    ];
    if settings.log().is_kafka() {
        // The client's copies of records.
        let queue = settings.kafka.queue_bytes_max;
        demands.push(demand(Part::InFlight, queue, "VIVACE_KAFKA_QUEUE_BYTES_MAX", Claim::Guaranteed));
    }
    if !settings.distributor.topic_names().is_empty() {
        demands.push(demand(Part::InFlight, FOREIGN_MEMORY, setting, Claim::Guaranteed));
    }
    demands
}

fn auto_ports(settings: &Settings) -> AutoPorts {
    let stay_closed = settings.log().is_kafka() || !settings.may_share_otlp_ip();
    match (stay_closed, settings.restricts_senders()) {
        (true, _) => AutoPorts::None,
        (false, true) => AutoPorts::Tcp,
        (false, false) => AutoPorts::All,
    }
}

/// The brokers of the external topics. It has clients of its own, so that their faults are not the log's.
fn external_log(settings: &Settings) -> Result<SharedLog> {
    let config = KafkaConfig {
        brokers: settings.foreign_brokers().to_owned(),
        // The process is a member for each topic, and members with the same id would fence each other.
        group_instance_id: None,
        fetch_bytes_max: settings.kafka.fetch_bytes_max.min(FOREIGN_FETCH),
        ..settings.kafka.clone()
    };
    let tokens = kafka_tokens::start(&config)?;
    Ok(KafkaLog::read_only(config, FOREIGN_READERS, tokens)?)
}

async fn start(wiring: &mut Wiring) -> Result<()> {
    let Settings { distributor, topics, process, .. } = &wiring.settings;
    // The first request must know how large a record may be. The follower of the topics asks again, and logs errors.
    let [spans, ..] = topics.specs();
    drop(wiring.log.weaknesses(&spans).await);
    let metrics = Metrics::new(&mut wiring.registry.lock());
    wiring.ports.refusals.register(&mut wiring.registry.lock());
    let distributor = Distributor::new(
        distributor.clone(),
        Arc::clone(&wiring.log),
        topics.spans.clone(),
        topics.partitions,
        metrics,
    );
    let distributor = distributor
        .partitions(wiring.written_partitions.clone())
        .layout_topic(topics.usage.clone())
        .auto_ports(auto_ports(&wiring.settings))
        .multitenancy(process.multitenancy_enabled)
        .clock(Arc::clone(&wiring.clock))
        .memory(Arc::clone(&wiring.memory))
        .refusals(wiring.ports.refusals.clone())
        .room(wiring.room.clone())
        .connections(wiring.ports.metrics.clone(), wiring.ports.guarded(Port::Otlp));
    let usage = SharedRegistry::default();
    let mut distributor =
        distributor.limits(wiring.limits.clone()).usage_metrics(UsageMetrics::new(&mut usage.lock()));
    let pages = std::mem::take(&mut wiring.offers.pages);
    wiring.offers.pages = pages.route("/usage_metrics", Need::Operator, metrics_page(usage));
    // The embedded log has one distributor, to which global rates belong alone.
    if !wiring.embedded {
        distributor = distributor.usage_topic(topics.usage.clone(), &Random::from_system());
    }
    if !wiring.settings.distributor.topic_names().is_empty() {
        let log = external_log(&wiring.settings)?;
        distributor = distributor.external_log(log, wiring.readiness.clone(), Random::from_system());
    }
    let distributor = distributor.bind().await?;
    wiring.offers.receivers = distributor.addresses().collect();
    wiring.readiness.check(DISTRIBUTOR.name).ready();
    wiring.offers.otlp =
        Some(OtlpPorts { grpc: distributor.grpc_address(), http: distributor.http_address() });
    wiring.spawn(&DISTRIBUTOR, |shutdown| distributor.run(shutdown));
    Ok(())
}
