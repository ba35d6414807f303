//! The answer of `/api/status/overview`, as a pure function of the inputs.
//! Guarantee: what is unknown is null, never zero, and `missing` says why.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use vivace_api::status::{PartitionStatus, SizeClass, StatusOverview, Stored, TenantStatus};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::UnixNanos;

use super::inputs::Inputs;
use super::log_state::LogState;
use super::process_report::{Phase, ProcessReport};
use super::samples::{self as metrics, Samples};
use super::sources::SETTING;
use super::{counts, problems, senders};
use crate::version::BUILD;

/// The largest block of each size class but the last.
const CLASS_BYTES_MAX: [u64; 5] = [1 << 20, 4 << 20, 16 << 20, 64 << 20, 256 << 20];

pub(super) fn overview(inputs: Inputs) -> StatusOverview {
    let problems = problems::find(&inputs);
    let Inputs { now, disk, stages, processes, states, log, samples, refusals, missing, .. } = inputs;
    let blocks = || states.iter().flat_map(|state| state.live().iter());
    let mut overview = StatusOverview {
        version: BUILD.version.to_owned(),
        at_unix_ms: now.as_millis(),
        stages: stages.into_iter().map(str::to_owned).collect(),
        problems,
        partitions: partitions(&states, &log, &samples),
        queryable_seconds: counts::queryable(&samples),
        blocks: (!states.is_empty()).then(|| size_classes(blocks())),
        backlog: counts::backlog(&samples),
        disk,
        refusals: counts::refusals(&samples, &refusals),
        refused_senders: senders::recent(&refusals, now),
        repairs: counts::repairs(&samples),
        caches: counts::caches(&samples),
        tenants: (!states.is_empty()).then(|| tenants(blocks(), &samples)),
        missing: [log.missing, missing, transitions(&processes)].concat(),
        prober_advice: None,
    };
    explain_unknown(&mut overview, &samples);
    overview
}

fn explain_unknown(overview: &mut StatusOverview, samples: &Samples) {
    if overview.partitions.iter().any(|row| row.stored_end.is_none()) {
        let sentence = "Blocks of partitions whose ledger is not read are left out: see the problems.";
        overview.missing.push(sentence.to_owned());
    }
    if overview.problems.is_empty() && overview.partitions.iter().any(|row| row.owner.is_none()) {
        overview
            .missing
            .push("An ingester has just started, and not all partitions have an owner yet.".to_owned());
    }
    let lacks_lag = overview.partitions.iter().any(|row| row.owner.is_some() && row.lag.is_none());
    for (is_unknown, what, stage) in [
        (overview.repairs.is_none(), "Received, refused and repaired spans are", "distributor"),
        (lacks_lag, "The lag of partitions is", "ingester"),
        (!samples.has(metrics::QUERIER), "The caches of blocks are", "querier"),
        (overview.backlog.is_none(), "The backlog is", "compactor"),
    ] {
        if is_unknown && overview.stages.iter().any(|own| own == stage) {
            overview.missing.push(format!("{what} unknown until the {stage} has started: look again soon."));
        } else if is_unknown {
            overview
                .missing
                .push(format!("{what} unknown: check that {stage}s run, and that {SETTING} names them."));
        }
    }
    if overview.queryable_seconds.is_none() {
        let advice = format!(
            "No prober has measured the time until spans are queryable: run `vivace probe`, and add its port to \
             {SETTING}, such as http://127.0.0.1:3201."
        );
        overview.missing.push(advice.clone());
        overview.prober_advice = Some(advice);
    }
}

fn add_block(stored: &mut Stored, block: &BlockMeta) {
    stored.blocks += 1;
    stored.bytes += block.bytes;
    stored.spans += block.rows;
}

/// Sentences about the processes that start or stop.
fn transitions(processes: &[ProcessReport]) -> Vec<String> {
    let sentences = processes.iter().filter_map(|process| {
        let name = process.name.as_deref().unwrap_or("This process");
        match process.phase {
            Phase::Starting => Some(format!("{name} is starting: look again soon.")),
            Phase::Stopping => Some(format!("{name} is shutting down.")),
            Phase::Running => None,
        }
    });
    sentences.collect()
}

fn partitions(states: &[PartitionState], log: &LogState, samples: &Samples) -> Vec<PartitionStatus> {
    let states: HashMap<_, _> = states.iter().map(|state| (state.partition().0, state)).collect();
    let rows = (0..).zip(&log.watermarks).map(|(partition, there)| {
        let state = states.get(&partition);
        let owner = log.owners.as_ref().and_then(|owners| owners.get(&partition).cloned());
        let unstored =
            there.zip(state).map(|(there, state)| there.end.0.saturating_sub(state.end().max(there.start).0));
        let measured = samples.get(metrics::LAG, &partition.to_string());
        let lag = match (measured, unstored) {
            // The next owner begins where the blocks end.
            (_, Some(unstored)) if unstored == 0 || log.owners.is_some() && owner.is_none() => Some(unstored),
            // An ingester measures only twice a minute.
            (Some(measured), Some(unstored)) => Some(measured.min(unstored)),
            _ => measured,
        };
        PartitionStatus {
            partition,
            owner,
            log_end: there.map(|there| there.end.0),
            stored_end: state.map(|state| state.end().0),
            lag,
            blocks: state.map(|state| state.live().len()),
            bytes: state.map(|state| state.live().iter().map(|block| block.bytes).sum()),
            newest_block_unix_ms: state
                .and_then(|state| state.live().iter().map(|block| block.created.as_millis()).max()),
        }
    });
    rows.collect()
}

fn size_classes(blocks: impl Iterator<Item = Arc<BlockMeta>>) -> Vec<SizeClass> {
    let bounds = CLASS_BYTES_MAX.into_iter().map(Some).chain([None]);
    let mut classes: Vec<_> =
        bounds.map(|bytes_max| SizeClass { bytes_max, stored: Stored::default() }).collect();
    for block in blocks {
        let class = CLASS_BYTES_MAX.partition_point(|bytes_max| *bytes_max < block.bytes);
        add_block(&mut classes[class].stored, &block);
    }
    classes
}

/// The tenants that have blocks or have sent spans, by name.
fn tenants(blocks: impl Iterator<Item = Arc<BlockMeta>>, samples: &Samples) -> Vec<TenantStatus> {
    let senders = samples.series(metrics::RECEIVED_SPANS).filter(|(tenant, _)| !tenant.is_empty());
    let mut tenants: BTreeMap<String, (Stored, Option<UnixNanos>)> =
        senders.map(|(tenant, _)| (tenant.to_owned(), Default::default())).collect();
    for block in blocks {
        let (stored, oldest) = tenants.entry(block.tenant.as_str().to_owned()).or_default();
        add_block(stored, &block);
        *oldest = Some(oldest.map_or(block.start_min, |oldest| oldest.min(block.start_min)));
    }
    // Metrics name a limited number of tenants, and the others share the empty name.
    let all_are_named =
        samples.has(metrics::DISTRIBUTOR) && samples.get(metrics::RECEIVED_SPANS, "").is_none();
    let received = |metric, tenant: &str| samples.get(metric, tenant).or(all_are_named.then_some(0));
    let rows = tenants.into_iter().map(|(tenant, (stored, oldest))| TenantStatus {
        stored,
        oldest_unix_ms: oldest.map(UnixNanos::as_millis),
        received_spans: received(metrics::RECEIVED_SPANS, &tenant),
        received_bytes: received(metrics::RECEIVED_BYTES, &tenant),
        tenant,
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use vivace_model::{Offset, OffsetRange, Partition};
    use vivace_runtime::Readiness;

    use super::*;

    /// Of a query-frontend alone, with two partitions of ten records; the first has an owner.
    fn overview(states: Vec<PartitionState>, readiness: &Readiness, page: &str) -> Value {
        let log = LogState {
            watermarks: vec![Some(OffsetRange { start: Offset(0), end: Offset(10) }); 2],
            owners: Some(HashMap::from([(0, "a:1".to_owned())])),
            ..LogState::default()
        };
        let samples = Samples::of(page);
        let processes = vec![ProcessReport::new(None, readiness.report().into(), &samples, UnixNanos(0))];
        let stages = vec!["query-frontend"];
        json!(super::overview(Inputs { stages, processes, states, log, samples, ..Inputs::default() }))
    }

    #[test]
    fn what_is_unknown_is_null_and_explained() {
        let readiness = Readiness::default();
        readiness.dependency("store").not_ready("no answer");
        readiness.dependency("ingester").partition(1, "refused", Some("damaged".into()));
        let found = overview(Vec::new(), &readiness, "");
        let problems = found["problems"].as_array().unwrap();
        let names: Vec<_> = problems.iter().map(|problem| &problem["name"]).collect();
        assert_eq!(names, ["store", "ingester", "partitions"]);
        for unknown in ["queryableSeconds", "blocks", "backlog", "repairs", "tenants"] {
            assert_eq!(found.get(unknown), Some(&Value::Null), "{unknown}");
        }
        let partition = json!({"partition": 0, "owner": "a:1", "logEnd": 10, "storedEnd": null, "lag": null,
            "blocks": null, "bytes": null, "newestBlockUnixMs": null});
        assert_eq!(found["partitions"][0], partition);
        for word in ["ledger", "distributors", "ingesters", "queriers", "compactors", "prober"] {
            assert!(found["missing"].to_string().contains(word), "{word}: {}", found["missing"]);
        }
        assert_eq!(found["missing"].as_array().unwrap().last(), Some(&found["proberAdvice"]));
    }

    #[test]
    fn without_an_owner_all_that_is_not_stored_lags() {
        let states = (0..2).map(|number| PartitionState::empty("spans", Partition(number))).collect();
        let found =
            overview(states, &Readiness::default(), "vivace_ingester_lag_records{partition=\"0\"} 3\n");
        assert_eq!([&found["partitions"][0]["lag"], &found["partitions"][1]["lag"]], [3, 10]);
    }
}
