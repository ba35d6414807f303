//! The headers that say what an answer cost and lacks. Tempo's and Jaeger's messages have no fields for that, and
//! clients in Go refuse unknown ones.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use vivace_proto::internal::JobCosts;
use vivace_query::{
    Engine, FAR_TRACES, Freshness, OTHER_TOPIC, PLAIN_ROLES, QueryResult, SHARD_CHANGED, Trace,
    UNJOINED_TRACE, WITHOUT_BUCKET, WITHOUT_LOG, Warnings, rfc_3339,
};

/// Browsers and Grafana show it, and proxies keep it.
const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");
/// Names the offset of each partition below which the answer is complete.
const COMPLETE_THROUGH: HeaderName = HeaderName::from_static("x-vivace-complete-through");
const BLOCKS_INSPECTED: HeaderName = HeaderName::from_static("x-vivace-blocks-inspected");
const BLOCKS_SKIPPED: HeaderName = HeaderName::from_static("x-vivace-blocks-skipped");
const BYTES_READ: HeaderName = HeaderName::from_static("x-vivace-bytes-read");
/// Names the files that are missing in an answer.
const DAMAGED_BLOCKS: HeaderName = HeaderName::from_static("x-vivace-damaged-blocks");
/// Says why an answer lacks spans of the remote source.
const REMOTE_WARNING: HeaderName = HeaderName::from_static("x-vivace-history-gap");
/// Says why else an answer is partial.
pub const WARNING: HeaderName = HeaderName::from_static("x-vivace-warning");
/// Marks an answer that a limit of the server has cut. Its body says which.
const TRUNCATED: HeaderName = HeaderName::from_static("x-vivace-truncated");
/// The warning of an answer that does without some parts. Their errors may be too long for a header.
const OMITTED: &str = "the answer is partial, and its message says what it lacks";
/// Proxies and clients refuse longer headers.
const HEADER_BYTES_MAX: usize = 4 << 10;

/// The costs of an answer, the spans that it lacks, and how current it is.
pub fn describe<T>(answer: &QueryResult<T>) -> HeaderMap {
    let mut headers = describe_gaps(&answer.warnings);
    if let Some(costs) = server_timing(answer.totals.costs) {
        headers.insert(SERVER_TIMING, costs);
    }
    if answer.warnings.is_cut() {
        headers.insert(TRUNCATED, HeaderValue::from_static("true"));
    }

    let Freshness { as_of, roles_may_lag, plain_history, deleted_before } = answer.totals.freshness;
    if let Some(time) = as_of.and_then(|time| printable(&rfc_3339(time))) {
        headers.insert(Freshness::AS_OF_HEADER, time);
    }
    if let Some(time) = deleted_before.and_then(|time| printable(&rfc_3339(time))) {
        headers.insert(Freshness::DELETED_HEADER, time);
    }
    if plain_history {
        headers.insert(Freshness::HISTORY_HEADER, HeaderValue::from_static("true"));
    }
    if roles_may_lag {
        headers.insert(Freshness::ROLES_HEADER, HeaderValue::from_static("true"));
    }
    headers
}

/// The spans that an answer lacks for another reason than a limit.
pub fn describe_gaps(warnings: &Warnings) -> HeaderMap {
    let loss = warnings.loss_message();
    let expiry = warnings.expiry_message();
    let has_omissions = !warnings.omitted.is_empty();
    let Warnings {
        damaged,
        damaged_records,
        remote,
        far_traces,
        unjoined_trace,
        shard_changed,
        without_log,
        without_bucket,
        other_topic,
        plain_roles,
        ..
    } = warnings;
    let warnings = [
        (without_log, WITHOUT_LOG),
        (without_bucket, WITHOUT_BUCKET),
        (other_topic, OTHER_TOPIC),
        (far_traces, FAR_TRACES),
        (unjoined_trace, UNJOINED_TRACE),
        (shard_changed, SHARD_CHANGED),
        (plain_roles, PLAIN_ROLES),
        (&has_omissions, OMITTED),
    ];
    let mut warnings: Vec<_> =
        warnings.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect();
    warnings.extend(loss.as_deref());
    warnings.extend(damaged_records.iter().map(String::as_str));
    warnings.extend(expiry.as_deref());

    let mut bytes = 0;
    let paths = damaged.iter().map(|file| file.path.as_str()).take_while(|path| {
        bytes += path.len() + 1;
        bytes <= HEADER_BYTES_MAX
    });
    let headers = [
        (DAMAGED_BLOCKS, printable(&Vec::from_iter(paths).join(","))),
        (REMOTE_WARNING, remote.as_ref().and_then(|gap| printable(&gap.message))),
        (WARNING, printable(&warnings.join("; "))),
    ];
    headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// As [`describe`], with what a lookup has read, and through which offsets it is complete.
pub fn describe_trace<T>(engine: &Engine, found: &QueryResult<Trace<T>>) -> HeaderMap {
    let mut headers = describe(found);
    let topic = engine.topic();
    let through =
        found.value.through.iter().map(|(partition, offset)| format!("{topic}/{partition}@{offset}"));
    let through = through.collect::<Vec<_>>().join(",");
    if through.len() <= HEADER_BYTES_MAX
        && let Ok(value) = HeaderValue::from_str(&through)
    {
        headers.insert(COMPLETE_THROUGH, value);
    }
    headers.insert(BLOCKS_INSPECTED, found.totals.blocks.into());
    headers.insert(BLOCKS_SKIPPED, found.value.blocks_skipped.into());
    headers.insert(BYTES_READ, found.totals.bytes_inspected.into());
    headers
}

/// A message as the value of a header, unless it is empty.
pub fn printable(text: &str) -> Option<HeaderValue> {
    let text = text.replace(|char: char| !char.is_ascii_graphic(), " ");
    HeaderValue::try_from(text).ok().filter(|value| !value.is_empty())
}

/// Processor time of the queriers in milliseconds, requests to the object store, and bytes by where they came from.
fn server_timing(costs: Option<JobCosts>) -> Option<HeaderValue> {
    let JobCosts { store_requests, store_bytes, memcached_bytes, disk_bytes, memory_bytes, cpu } =
        costs.unwrap_or_default();
    let millis = cpu as f64 / 1e6;
    let text = format!(
        "cpu;dur={millis:.3}, store_requests;val={store_requests}, store_bytes;val={store_bytes}, \
         memcached_bytes;val={memcached_bytes}, disk_bytes;val={disk_bytes}, memory_bytes;val={memory_bytes}"
    );
    HeaderValue::try_from(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_costs_are_named() {
        let costs = JobCosts {
            store_requests: 1,
            store_bytes: 2,
            memcached_bytes: 3,
            disk_bytes: 4,
            memory_bytes: 5,
            cpu: 6_543_210,
        };
        assert_eq!(
            server_timing(Some(costs)).unwrap(),
            "cpu;dur=6.543, store_requests;val=1, store_bytes;val=2, memcached_bytes;val=3, disk_bytes;val=4, \
             memory_bytes;val=5"
        );
    }
}
