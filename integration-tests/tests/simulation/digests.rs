//! A property: each query has the same answer without digests and counts, with them, and with damaged or stale ones.
//! A seed makes some days of a bucket, with a real ingester, compactor and redaction. Random queries, some with a mask,
//! then run on copies of the bucket that differ only in `digests/`. Each kind of query must have read such files, and
//! fewer blocks because of them. An answer may differ if it says that roles lag, but its total may not.

mod history;
mod queries;
mod traces;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use vivace_api::Freshness;

use self::history::History;
use self::queries::{Query, QueryKind};
use crate::damage::{Files, damaged, files};
use crate::plan::dice;
use crate::reader::QueryPath;
use crate::run::{in_paused_time, until};

/// Queries of each kind in one comparison.
const QUERIES: usize = 4;

/// What all comparisons have found.
#[derive(Debug, Default)]
struct Findings {
    differences: Vec<String>,
    reads: BTreeMap<QueryKind, KindReads>,
}

/// The state of the bucket in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// The compactor has counted and recounted everything.
    Settled,
    /// It has left out the recounts of windows that are about to expire.
    Expiring,
    /// It has not seen the newest spans.
    Recent,
}

/// Requests to the store, for one kind of query.
#[derive(Debug, Default)]
struct KindReads {
    digests: u64,
    blocks_with: u64,
    blocks_without: u64,
}

/// Checks the property for these seeds.
pub(crate) fn check(seeds: Range<u64>) {
    let mut findings = Findings::default();
    for seed in seeds {
        in_paused_time(Box::pin(findings.add(seed)));
    }
    eprintln!("{:?}", findings.reads);
    assert!(findings.differences.is_empty(), "{}", findings.differences.join("\n"));
    for (kind, reads) in findings.reads {
        // A job for a slow trace or for late spans reads whole row groups, of which these buckets have only a few.
        let saves_reads =
            reads.blocks_with < reads.blocks_without || matches!(kind, QueryKind::Slowest | QueryKind::Total);
        let is_used = reads.digests > 0 && saves_reads;
        assert!(is_used, "{kind:?} did not use digests: {reads:?}");
    }
}

impl Findings {
    async fn add(&mut self, seed: u64) {
        let (mut history, mut dice) = (History::begin(seed).await, dice(seed, "queries"));
        let derives = History::derives(seed);
        if derives {
            history.ingest_complete().await;
        }
        history.ingest(if derives { 1 } else { 3 }).await;
        let stale = files(&history.world, "digests").await;
        history.ingest(2).await;
        self.compare(&history, &stale, Round::Settled, &mut dice).await;

        // A release that knows no digests leaves these behind when it redacts and expires traces.
        let stale = files(&history.world, "digests").await;
        history.redact().await;
        history.expire().await;
        history.ingest(1).await;
        self.compare(&history, &stale, Round::Expiring, &mut dice).await;

        history.add_recent().await;
        self.compare(&history, &stale, Round::Recent, &mut dice).await;
    }

    async fn compare(&mut self, history: &History, stale: &Files, round: Round, dice: &mut ChaCha8Rng) {
        let intact = files(&history.world, "digests").await;
        for kind in QueryKind::ALL.into_iter().filter(|kind| round != Round::Expiring || kind.uses_counts()) {
            let queries: Vec<_> = (0..QUERIES).map(|number| kind.query(history, number == 0, dice)).collect();
            let some_damaged = intact.iter().filter_map(|(path, file)| {
                Some((
                    path.clone(),
                    if dice.random_bool(0.4) { damaged(file, &intact, dice)? } else { file.clone() },
                ))
            });
            let reads = self.reads.entry(kind).or_default();
            let (expected, path) = answers(history, &Files::new(), &queries).await;
            reads.blocks_without += path.store.block_reads();
            for (name, digests) in
                [("intact", &intact), ("damaged", &some_damaged.collect()), ("stale", stale)]
            {
                let (found, path) = answers(history, digests, &queries).await;
                if name == "intact" {
                    reads.blocks_with += path.store.block_reads();
                    reads.digests +=
                        if kind.uses_counts() { path.store.count_reads() } else { path.store.digest_reads() };
                }
                for ((query, expected), found) in queries.iter().zip(&expected).zip(&found) {
                    let may_lag = name != "intact" || round != Round::Settled;
                    if may_lag && found[Freshness::ROLES_HEADER] == true {
                        continue;
                    }

                    // Uncounted spans after the range cause the warning, too. The numbers must be equal all the same.
                    let mut found = found.clone();
                    if let Some(fields) = found.as_object_mut() {
                        fields.remove(Freshness::ROLES_HEADER);
                    }

                    let seed = history.world.plan.seed;
                    let describe = |place| format!("SEED={seed}, {name} digests, {query}\n    {place}");
                    self.differences.extend(difference(expected, &found).map(describe));
                }
            }
        }
    }
}

/// Asks new processes, on a copy of the bucket with these digests.
async fn answers(history: &History, digests: &Files, queries: &[Query]) -> (Vec<Value>, Arc<QueryPath>) {
    let (world, store) = (&history.world, InMemory::new());
    for (path, file) in [files(world, "ledger").await, files(world, "blocks").await, digests.clone()].concat()
    {
        store.put(&path, file.into()).await.expect("memory takes it");
    }
    let path = QueryPath::start(world, Arc::new(store), std::slice::from_ref(&history.node));
    let ready = async || path.readiness.state().map_err(|error| error.to_string());
    until(world, Duration::from_secs(60), "the query path", ready).await;
    let mut answers = Vec::new();
    for query in queries {
        let answer = query.ask(&path).await;
        answers.push(answer.unwrap_or_else(|error| panic!("SEED={}, {query}: {error}", world.plan.seed)));
    }
    (answers, path)
}

/// Where two answers first differ, apart from costs, exemplars and the rounding of sums.
fn difference(without: &Value, with: &Value) -> Option<String> {
    match (without, with) {
        (Value::Object(first), Value::Object(second)) => (first.keys().chain(second.keys()))
            .filter(|key| *key != "exemplars" && !(*key == "metrics" && without[key].is_object()))
            // The example of an error group.
            .filter(|key| !(first.contains_key("healed") && ["traceID", "spanID"].contains(&key.as_str())))
            .find_map(|key| Some(format!(".{key}{}", difference(&without[key], &with[key])?))),
        (Value::Array(first), Value::Array(second)) => (0..first.len().max(second.len()))
            .find_map(|index| Some(format!("[{index}]{}", difference(&without[index], &with[index])?))),
        _ => {
            let floats = without.as_f64().zip(with.as_f64()).filter(|_| without.is_f64());
            let is_same = without == with || floats.is_some_and(|(a, b)| (a - b).abs() <= a.abs() * 1e-12);
            (!is_same).then(|| {
                format!(": {:.300} without digests, {:.300} with", without.to_string(), with.to_string())
            })
        }
    }
}
