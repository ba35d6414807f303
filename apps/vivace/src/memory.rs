//! Divides the memory limit of the process among its stages.
//! Owns: which demands count in a process, and reduced settings if the limit is too small.
//! Does not own: the demands of a stage (its file in `stages/`), the accounting (`vivace_memory`), how stages react to
//! a shortage.

use std::sync::Arc;

use tracing::info;
use vivace_memory::{AllocatorStats, Claim, Demand, Governor, Limit, Part, Shares};
use vivace_model::ByteSize;

use crate::settings::Settings;
use crate::stages::StageSpec;

/// Memory for the Kafka readers of all partitions together, but no less than [`READER_MIN`] for each.
const READERS: ByteSize = ByteSize::mib(64);
const READER_MIN: ByteSize = ByteSize::mib(2);
/// Smallest useful fetch.
const FETCH_MIN: ByteSize = ByteSize::kib(256);
/// A reader of Kafka holds two fetches, and one that has just arrived.
const FETCHES: u64 = 3;

/// Only a large recent trace, or a query of very many list values, needs this, so nothing is set aside.
const VALUES: Demand =
    Demand { part: Part::Values, bytes: u64::MAX, setting: "VIVACE_MEMORY_LIMIT", claim: Claim::Spare };
/// Connections take what is not set aside for others.
const CONNECTIONS: Demand =
    Demand { part: Part::Connections, bytes: u64::MAX, setting: "VIVACE_MEMORY_LIMIT", claim: Claim::Spare };

/// The governor of a process that runs these stages, and the settings that fit into its limit.
pub(crate) fn share_out(mut settings: Settings, stages: &[&StageSpec]) -> (Settings, Arc<Governor>) {
    let limit = Limit::detect(settings.memory.limit);
    let demands = demands(&settings, stages, limit);
    let mut shares = Shares::new(limit, &demands);
    // Both merges and queries decode.
    if demands.iter().filter(|demand| demand.part == Part::Decode).count() > 1 {
        shares = shares.with_headroom(Part::Decode);
    }

    scale(&mut settings, stages, &shares);
    (settings, Governor::new(shares))
}

/// Logs the limit and its parts.
pub(crate) fn announce(memory: &Governor) {
    let (shares, limit) = (memory.shares(), memory.shares().limit());
    info!(
        limit_mib = limit.bytes.0 >> 20,
        source = limit.source.name(),
        budget_mib = shares.budget() >> 20,
        shares = shares.describe(),
        scaled = shares.is_scaled(),
        "memory shared out"
    );
}

/// Statistics of the allocator.
pub(crate) fn allocator_stats() -> Option<AllocatorStats> {
    // The statistics are updated only when the epoch advances.
    tikv_jemalloc_ctl::epoch::advance().ok()?;
    let allocated = tikv_jemalloc_ctl::stats::allocated::read().ok()? as u64;
    let resident = tikv_jemalloc_ctl::stats::resident::read().ok()? as u64;
    // Both are 0 if jemalloc is not the allocator of the process.
    (resident > 0).then_some(AllocatorStats { allocated, resident })
}

fn demands(settings: &Settings, stages: &[&StageSpec], limit: Limit) -> Vec<Demand> {
    let mut demands: Vec<_> = stages.iter().flat_map(|stage| (stage.demands)(settings, limit)).collect();
    demands.extend([CONNECTIONS, VALUES]);
    if settings.log().is_kafka() && read_spans(stages) {
        let (bytes, setting) = (readers(settings).0, "VIVACE_KAFKA_FETCH_BYTES_MAX");
        demands.push(Demand { part: Part::InFlight, bytes, setting, claim: Claim::Guaranteed });
    }
    demands
}

fn read_spans(stages: &[&StageSpec]) -> bool {
    stages.iter().any(|stage| stage.reads_spans)
}

fn readers(settings: &Settings) -> ByteSize {
    let partitions = u64::from(settings.topics.partitions);
    let most = settings.kafka.fetch_bytes_max.0.saturating_mul(FETCHES * partitions);
    ByteSize(most.min(READERS.0).max(READER_MIN.0 * partitions))
}

/// Reduces settings to the share of their part.
fn scale(settings: &mut Settings, stages: &[&StageSpec], shares: &Shares) {
    if read_spans(stages) {
        let partitions = u64::from(settings.topics.partitions);
        let each = shares.scaled(readers(settings), Claim::Guaranteed).0 / partitions / FETCHES;
        let fetch = &mut settings.kafka.fetch_bytes_max;
        *fetch = ByteSize(each.max(FETCH_MIN.0).min(fetch.0));
    }
    for stage in stages {
        (stage.scale)(settings, shares);
    }
    let kafka = &mut settings.kafka;
    kafka.queue_bytes_max = shares.scaled(kafka.queue_bytes_max, Claim::Guaranteed).max(kafka.usual_record());
}

#[cfg(test)]
mod tests {
    use vivace_memory::LimitSource;
    use vivace_runtime::Environment;

    use super::*;
    use crate::stages::STAGES;

    /// All stages in one process, or the one with that name.
    const ALL: &str = "";

    fn started(name: &str, limit_mib: u64, kafka: bool) -> (Settings, Shares) {
        let stages: Vec<_> =
            STAGES.iter().copied().filter(|stage| [ALL, stage.name].contains(&name)).collect();
        let brokers = if kafka { "kafka:9092" } else { "" };
        let variables = [
            ("VIVACE_KAFKA_BROKERS", brokers),
            ("VIVACE_TOPICS_PARTITIONS", "16"),
            ("VIVACE_MEMORY_LIMIT", &format!("{limit_mib}MiB")),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (mut settings, _) = Settings::load(Environment::new(variables)).unwrap();
        let limit = Limit { bytes: ByteSize::mib(limit_mib), source: LimitSource::Cgroup };
        let shares = Shares::new(limit, &demands(&settings, &stages, limit));
        scale(&mut settings, &stages, &shares);
        (settings, shares)
    }

    /// The rows of the table of stages, and everything in one process of a small machine.
    #[test]
    fn every_stage_starts_inside_its_row_without_a_setting() {
        for (name, limit_mib, kafka) in [
            ("distributor", 400, true),
            ("ingester", 600, true),
            ("querier", 400, true),
            ("query-frontend", 500, true),
            ("compactor", 700, true),
            ("metrics-generator", 400, true),
            (ALL, 600, false),
            (ALL, 24 << 10, false),
        ] {
            let (settings, shares) = started(name, limit_mib, kafka);
            settings.distributor.validate().unwrap();
            settings.ingester.validate().unwrap();
            settings.kafka.validate().unwrap();
            settings.reader.validate().unwrap();
            settings.querier.validate().unwrap();
            settings.query_frontend.validate().unwrap();
            settings.metrics_generator.validate().unwrap();
            let guaranteed: usize = Part::ALL.iter().map(|part| shares.of(*part).guaranteed).sum();
            assert!(guaranteed <= shares.budget(), "{name}");
            assert!(shares.budget() < (limit_mib << 20) as usize);
        }
    }

    #[test]
    fn a_large_limit_reduces_no_setting_and_enlarges_the_open_blocks() {
        let (settings, shares) = started(ALL, 24 << 10, true);
        assert!(!shares.is_scaled());
        assert_eq!(settings.ingester.memory_bytes_max, ByteSize::mib(8 << 10));
        assert_eq!(shares.of(Part::Recent).setting, "VIVACE_INGESTER_MEMORY_BYTES_MAX");
        // Sixteen partitions: what their readers hold is bounded together.
        assert!(settings.kafka.fetch_bytes_max < ByteSize::mib(2));
    }

    #[test]
    fn memory_that_is_set_does_not_grow_with_the_limit() {
        let variables = [("VIVACE_MEMORY_LIMIT", "6GiB"), ("VIVACE_INGESTER_MEMORY_BYTES_MAX", "384MiB")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (settings, _) = Settings::load(Environment::new(variables)).unwrap();
        assert_eq!(settings.ingester.memory_bytes_max, ByteSize::mib(384));
    }

    #[test]
    fn a_small_querier_does_not_reduce_its_caches_of_footers_and_ids() {
        let (Settings { reader, .. }, _) = started("querier", 400, true);
        assert_eq!([reader.index_cache_bytes, reader.runs_cache_bytes], [ByteSize::mib(64); 2]);
        assert!(reader.small_file_cache_bytes < ByteSize::mib(32));
    }

    #[test]
    fn an_ingester_of_600_mib_keeps_most_for_recent_data() {
        let (settings, shares) = started("ingester", 600, true);
        assert!(shares.is_scaled());
        let recent = shares.of(Part::Recent);
        assert_eq!(recent.ceiling, settings.ingester.memory_bytes_max.as_usize());
        assert!((280 << 20..384 << 20).contains(&recent.ceiling), "{recent:?}");
    }
}
