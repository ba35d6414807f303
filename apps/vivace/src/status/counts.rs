//! The sections of the overview that come from metrics alone. Each counts since the start of the processes.

use std::collections::BTreeSet;

use vivace_api::status::{Backlog, Cache, Quantiles, Refusal, Repair};
use vivace_distributor::{RefusalCause, RefusalTally};

use super::samples::{self as metrics, Samples};

/// What became of requests with spans that were not refused.
const NOT_REFUSED: [&str; 3] = ["accepted", "partial", "cancelled"];
/// Statuses of queries that a limit or an outage has ended.
const REFUSED_QUERIES: [(&str, &str); 4] =
    [("422", "too_large"), ("429", "busy"), ("503", "unavailable"), ("504", "timeout")];

/// The time from the acknowledgement until a search finds a trace, as probers have measured it.
pub(super) fn queryable(samples: &Samples) -> Option<Quantiles> {
    let bucket = |(bound, count): (&str, u64)| Some((bound.parse().ok()?, count as f64));
    let mut buckets: Vec<(f64, f64)> = samples.series(metrics::FOUND_SECONDS).filter_map(bucket).collect();
    buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
    Some(Quantiles { p50: quantile(&buckets, 0.5)?, p99: quantile(&buckets, 0.99)? })
}

/// Interpolates in buckets of upper bound and cumulative count, as Prometheus does.
fn quantile(buckets: &[(f64, f64)], share: f64) -> Option<f64> {
    let rank = share * buckets.last().filter(|(_, all)| *all > 0.0)?.1;
    let index = buckets.iter().position(|(_, count)| *count >= rank)?;
    let ((low, below), (high, count)) =
        (buckets[..index].last().copied().unwrap_or_default(), buckets[index]);
    Some(if high.is_finite() { low + (high - low) * (rank - below) / (count - below) } else { low })
}

pub(super) fn backlog(samples: &Samples) -> Option<Backlog> {
    let seconds = samples.series(metrics::BACKLOG_SECONDS).map(|(_, seconds)| seconds).max()?;
    Some(Backlog { blocks: samples.series(metrics::BACKLOG_BLOCKS).map(|(_, blocks)| blocks).sum(), seconds })
}

/// The causes that none of the other counters of this table includes.
const UNCOUNTED_CAUSES: [RefusalCause; 11] = [
    RefusalCause::UnknownPath,
    RefusalCause::QueryPort,
    RefusalCause::Method,
    RefusalCause::ContentType,
    RefusalCause::Origin,
    RefusalCause::Host,
    RefusalCause::UnexpectedTls,
    RefusalCause::MissingTls,
    RefusalCause::Handshake,
    RefusalCause::MissingCertificate,
    RefusalCause::Connections,
];

pub(super) fn refusals(samples: &Samples, senders: &[RefusalTally]) -> Vec<Refusal> {
    let mut refusals = Vec::new();
    for (what, metric) in [
        ("spans", metrics::DISCARDED_SPANS),
        ("access", metrics::ACCESS_REFUSED),
        ("memory", metrics::MEMORY_REFUSED),
    ] {
        let refusal = |(reason, count): (&str, u64)| Refusal {
            what: what.to_owned(),
            reason: reason.to_owned(),
            count,
        };
        refusals.extend(samples.series(metric).map(refusal));
    }
    // A request that was refused unread has no span count.
    for (outcome, count) in samples.series(metrics::SPAN_REQUESTS) {
        if !NOT_REFUSED.contains(&outcome) {
            refusals.push(Refusal {
                what: "spans".to_owned(),
                reason: format!("{outcome} (whole requests)"),
                count,
            });
        }
    }
    for cause in UNCOUNTED_CAUSES {
        let count = senders.iter().filter(|tally| tally.cause == cause).map(|tally| tally.count).sum();
        refusals.push(Refusal { what: "senders".to_owned(), reason: cause.name().to_owned(), count });
    }
    for (status, reason) in REFUSED_QUERIES {
        let series = samples.series(metrics::ROUTE_QUERIES).filter(|(labels, _)| labels.ends_with(status));
        let count = series.map(|(_, count)| count).sum();
        refusals.push(Refusal { what: "queries".to_owned(), reason: reason.to_owned(), count });
    }
    refusals.retain(|refusal| refusal.count > 0);
    refusals.sort_by(|left, right| left.what.cmp(&right.what));
    refusals
}

pub(super) fn repairs(samples: &Samples) -> Option<Vec<Repair>> {
    let repairs =
        samples.series(metrics::REPAIRS).map(|(kind, count)| Repair { reason: kind.to_owned(), count });
    samples.has(metrics::DISTRIBUTOR).then(|| repairs.collect())
}

pub(super) fn caches(samples: &Samples) -> Vec<Cache> {
    let count = |metric, labels: &str| samples.get(metric, labels).unwrap_or(0);
    let mut caches = vec![Cache {
        name: "results".to_owned(),
        hits: count(metrics::RESULT_HITS, ""),
        misses: count(metrics::RESULT_MISSES, ""),
        bytes: samples.get(metrics::RESULT_BYTES, ""),
    }];
    let series = samples.series(metrics::BLOCK_HITS).chain(samples.series(metrics::BLOCK_MISSES));
    caches.extend(series.map(|(name, _)| name).collect::<BTreeSet<_>>().into_iter().map(|name| Cache {
        name: name.to_owned(),
        hits: count(metrics::BLOCK_HITS, name),
        misses: count(metrics::BLOCK_MISSES, name),
        bytes: samples.get(metrics::BLOCK_BYTES, name),
    }));
    for (tier, bytes) in [("Disk", samples.get(metrics::DISK_BYTES, "")), ("Memcached", None)] {
        let lookups = samples.series(metrics::TIER_LOOKUPS).filter(|(labels, _)| labels.starts_with(tier));
        let lookups: u64 = lookups.map(|(_, count)| count).sum();
        let hits = count(metrics::TIER_LOOKUPS, &format!("{tier} Hit"));
        if lookups > 0 {
            caches.push(Cache { name: tier.to_lowercase(), hits, misses: lookups - hits, bytes });
        }
    }
    caches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_lie_in_their_buckets() {
        let of = |counts: [u64; 3]| {
            let line = |(bound, count)| {
                format!("vivace_probe_found_by_search_seconds_bucket{{le=\"{bound}\"}} {count}\n")
            };
            queryable(&Samples::of(
                &["2.0", "10.0", "+Inf"].into_iter().zip(counts).map(line).collect::<String>(),
            ))
        };
        assert_eq!(of([0, 0, 0]), None);
        assert_eq!(of([100, 100, 100]), Some(Quantiles { p50: 1.0, p99: 1.98 }));
        assert_eq!(of([25, 75, 100]), Some(Quantiles { p50: 6.0, p99: 10.0 }));
    }
}
