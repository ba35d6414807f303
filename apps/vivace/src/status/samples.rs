//! The metrics that the status needs, read from the text of `/metrics` and added up over processes.
//! Does not own: what they mean (`counts`, `process_report`, `monitor`).

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use prometheus_client::encoding::text;
use vivace_runtime::SharedRegistry;

/// A metric that is read, and the labels by which its series are told apart. Series that differ in others are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Metric {
    name: &'static str,
    labels: &'static [&'static str],
}

macro_rules! metrics {
    ($($constant:ident = $name:literal $labels:expr;)*) => {
        $(pub(super) const $constant: Metric = Metric { name: $name, labels: &$labels };)*
        const METRICS: &[Metric] = &[$($constant),*];
    };
}

metrics! {
    // Every process with that stage has these three.
    DISTRIBUTOR = "vivace_distributor_spans_received_total" [];
    INGESTER = "vivace_ingester_partitions" [];
    QUERIER = "vivace_querier_jobs_running" [];
    RECEIVED_SPANS = "vivace_distributor_acknowledged_spans_total" ["tenant"];
    RECEIVED_BYTES = "vivace_distributor_acknowledged_bytes_total" ["tenant"];
    DISCARDED_SPANS = "vivace_distributor_discarded_spans_total" ["reason"];
    SPAN_REQUESTS = "vivace_distributor_requests_total" ["outcome"];
    SENDER_REFUSALS = "vivace_distributor_refusals_total" ["tenant", "cause"];
    LAST_REFUSAL = "vivace_distributor_last_refusal_timestamp_seconds" ["tenant", "cause"];
    REPAIRS = "vivace_distributor_repairs_total" ["kind"];
    LAG = "vivace_ingester_lag_records" ["partition"];
    BACKLOG_BLOCKS = "vivace_compactor_backlog_blocks" ["partition"];
    BACKLOG_SECONDS = "vivace_compactor_backlog_seconds" ["partition"];
    ROUTE_QUERIES = "vivace_query_frontend_requests_total" ["route", "status_code"];
    ACCESS_REFUSED = "vivace_access_refused_total" ["reason"];
    MEMORY_REFUSED = "vivace_memory_refused_total" ["part"];
    RESULT_HITS = "vivace_query_frontend_result_cache_hits_total" [];
    RESULT_MISSES = "vivace_query_frontend_result_cache_misses_total" [];
    RESULT_BYTES = "vivace_query_frontend_result_cache_bytes" [];
    BLOCK_HITS = "vivace_block_cache_hits_total" ["cache"];
    BLOCK_MISSES = "vivace_block_cache_misses_total" ["cache"];
    BLOCK_BYTES = "vivace_block_cache_bytes" ["cache"];
    TIER_LOOKUPS = "vivace_cache_lookups_total" ["tier", "outcome"];
    DISK_BYTES = "vivace_cache_disk_bytes" [];
    FOUND_SECONDS = "vivace_probe_found_by_search_seconds_bucket" ["le"];
    START_TIME = "process_start_time_seconds" [];
    CHAINS_REPLACED = "vivace_ledger_chains_replaced_total" [];
    CLOCK_SUSPECT = "vivace_compactor_clock_suspect" [];
    REMOTE_WRITE_UP = "vivace_metrics_generator_remote_write_up" ["target"];
    TICK_TIME = "vivace_metrics_generator_tick_timestamp_seconds" ["slot", "target"];
    PROBES_ACKNOWLEDGED = "vivace_probe_acknowledged_total" [];
    PROBES_REFUSED = "vivace_probe_refused_total" [];
    PROBE_ERRORS = "vivace_probe_errors_total" [];
    PROBE_COUNTS = "vivace_probe_counts_total" [];
    PROBES_FOUND_BY_ID = "vivace_probe_found_by_id_total" [];
    PROBES_FOUND_BY_SEARCH = "vivace_probe_found_by_search_total" [];
    PROBES_MISSING = "vivace_probe_missing_total" [];
    PROBES_TWICE = "vivace_probe_twice_total" [];
    PROBES_STRANGE = "vivace_probe_strange_total" [];
    PROBE_MISCOUNTS = "vivace_probe_miscounts_total" [];
}

/// Values by metric and labels. The values of several labels are joined by a space.
#[derive(Debug, Default)]
pub(super) struct Samples(BTreeMap<Metric, BTreeMap<String, f64>>);

impl Samples {
    /// The samples of a page.
    pub(super) fn of(page: &str) -> Self {
        let mut samples = Self::default();
        for (metric, labels, value) in page.lines().filter_map(parse) {
            samples.add(metric, labels, value);
        }
        samples
    }

    /// The samples of this process. It blocks, because it goes through all metrics.
    pub(super) fn of_registry(registry: &SharedRegistry) -> Result<Self> {
        let mut page = String::new();
        text::encode(&mut page, &registry.lock()).context("failed to encode the metrics")?;
        Ok(Self::of(&page))
    }

    /// Drops all other metrics.
    pub(super) fn only(mut self, metrics: &[Metric]) -> Self {
        self.0.retain(|metric, _| metrics.contains(metric));
        self
    }

    /// Adds those of another process.
    pub(super) fn merge(&mut self, other: Self) {
        for (metric, series) in other.0 {
            series.into_iter().for_each(|(labels, value)| self.add(metric, labels, value));
        }
    }

    fn add(&mut self, metric: Metric, labels: String, value: f64) {
        let known = self.0.entry(metric).or_default().entry(labels).or_default();
        // While a partition moves, two processes report it. Times do not add up either.
        let takes_largest = metric.labels == ["partition"] || metric == LAST_REFUSAL;
        *known = if takes_largest { known.max(value) } else { *known + value };
    }

    /// Whether any process has the metric.
    pub(super) fn has(&self, metric: Metric) -> bool {
        self.0.contains_key(&metric)
    }

    /// The value of a series.
    pub(super) fn get(&self, metric: Metric, labels: &str) -> Option<u64> {
        self.0.get(&metric)?.get(labels).map(|value| *value as u64)
    }

    /// All series of a metric.
    pub(super) fn series(&self, metric: Metric) -> impl Iterator<Item = (&str, u64)> {
        self.0.get(&metric).into_iter().flatten().map(|(labels, value)| (labels.as_str(), *value as u64))
    }
}

/// Reads `name{label="value",…} number`; none for comments and other metrics. No value of ours has a quote.
fn parse(line: &str) -> Option<(Metric, String, f64)> {
    let (name, rest) = line.split_at(line.find(['{', ' '])?);
    let metric = *METRICS.iter().find(|metric| metric.name == name)?;
    let (labels, rest) = rest.strip_prefix('{').map_or(Some(("", rest)), |rest| rest.split_once("} "))?;
    let value_of = |name: &&str| {
        labels.split(',').find_map(|label| label.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
    };
    let values: Vec<_> = metric.labels.iter().map(value_of).collect::<Option<_>>()?;
    Some((metric, values.join(" "), rest.split_whitespace().next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_added_and_partitions_count_once() {
        let page = r#"# HELP vivace_ingester_lag_records Records.
vivace_ingester_lag_records{partition="1"} 7
vivace_query_frontend_requests_total{route="/api/traces/{id}",status_code="429"} 2
vivace_query_frontend_requests_total{route="/api/search",status_code="429"} 3
vivace_cache_lookups_total{outcome="Hit",tier="Disk"} 4
vivace_cache_disk_bytes 1e3
vivace_querier_jobs_running many
vivace_distributor_repairs_total{kind="cut
"#;
        let mut samples = Samples::of(page);
        samples.merge(Samples::of(page));
        assert_eq!(samples.get(LAG, "1"), Some(7));
        let queries: Vec<_> = samples.series(ROUTE_QUERIES).collect();
        assert_eq!(queries, [("/api/search 429", 6), ("/api/traces/{id} 429", 4)]);
        assert_eq!(
            (samples.get(TIER_LOOKUPS, "Disk Hit"), samples.get(DISK_BYTES, "")),
            (Some(8), Some(2000))
        );
        assert!(!samples.has(QUERIER) && !samples.has(REPAIRS));
    }

    /// Another test compares that page with the code.
    #[test]
    fn all_metrics_exist_with_their_labels() {
        let page = include_str!("../../../../docs/reference/metrics.md");
        for Metric { name, labels } in METRICS {
            let start = format!("- `{}` (", name.trim_end_matches("_bucket"));
            let row = page.lines().find(|row| row.starts_with(&start)).expect(name);
            assert!(
                labels.iter().all(|label| *label == "le" || row.contains(&format!("`{label}`"))),
                "{row}"
            );
        }
    }
}
