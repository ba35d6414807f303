//! The querier in this process.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio_util::sync::CancellationToken;
use vivace_block::BlockReader;
use vivace_memory::{Claim, Demand, Part};
use vivace_model::ByteSize;
use vivace_querier::{Dependencies, FAIL_POINTS, Metrics, Querier, RecentServices};
use vivace_storage::{CacheMetrics, CachedStore};

use super::{GROUPS, LIMIT, Phase, RunsOn, StageSpec, Wiring, demand, scale_all};
use crate::settings::Settings;

/// What a querier sends back.
const ANSWERS: ByteSize = ByteSize::mib(128);

/// A follower learns that records are committed up to this much later than its leader.
const FOLLOWER_DELAY: Duration = Duration::from_millis(500);

pub(super) static QUERIER: StageSpec = StageSpec {
    name: "querier",
    task: "searches blocks and recent data",
    phase: Phase::Answer,
    runs_on: RunsOn::Queries,
    serves_grpc: true,
    // Readers of partitions without an owner reserve no memory, so leave room for them.
    reads_spans: true,
    needs_store: true,
    writes_ledger: false,
    fail_points: FAIL_POINTS,
    demands: |settings, _| demands(settings),
    scale: |settings, shares| {
        let Settings { reader, querier, cache, .. } = settings;
        // A search for full traces needs footers and ids several times, so their caches may use what other parts leave.
        let sizes = [
            &mut reader.filter_cache_bytes,
            &mut reader.facts_cache_bytes,
            &mut reader.small_file_cache_bytes,
            &mut cache.write_bytes_max,
            &mut querier.search_recent_bytes_max,
            &mut querier.job_bytes_max,
        ];
        scale_all(sizes, shares, Claim::Elastic);
    },
    register_metrics: |registry| drop((Metrics::new(registry), CacheMetrics::new(registry))),
    preflight: None,
    start: |wiring| {
        start(wiring);
        ready(Ok(())).boxed_local()
    },
    dry_run: None,
    status: None,
};

fn demands(settings: &Settings) -> Vec<Demand> {
    let Settings { reader, querier, cache, .. } = settings;
    let caches = [
        reader.filter_cache_bytes,
        reader.index_cache_bytes,
        reader.runs_cache_bytes,
        reader.facts_cache_bytes,
        reader.small_file_cache_bytes,
        ByteSize(cache.write_bytes_max.0.saturating_mul(cache.tiers())),
    ];
    let caches = ByteSize(caches.iter().map(|bytes| bytes.0).fold(0, u64::saturating_add));
    let tail = querier.search_recent_bytes_max;
    let searched = vivace_querier::PIECE_BYTES.0.saturating_mul(querier.search_pieces_max as u64);
    let decode = ByteSize(searched.saturating_add(querier.job_bytes_max.0));
    vec![
        demand(Part::Caches, caches, "VIVACE_BLOCK_READER_*_CACHE_BYTES", Claim::Elastic),
        demand(Part::Tail, tail, "VIVACE_QUERIER_SEARCH_RECENT_BYTES_MAX", Claim::Elastic),
        demand(Part::Decode, decode, "VIVACE_QUERIER_JOB_BYTES_MAX", Claim::Elastic),
        demand(Part::Groups, GROUPS, LIMIT, Claim::Elastic),
        demand(Part::Answers, ANSWERS, LIMIT, Claim::Elastic),
    ]
}

fn start(wiring: &mut Wiring) {
    let Settings { mut querier, reader, cache, topics, kafka, .. } = wiring.settings.clone();
    if !kafka.rack.trim().is_empty() {
        querier.catch_up_wait += FOLLOWER_DELAY;
    }

    let mut recent = RecentServices::default().with_client(wiring.client.clone());
    if let Some(local) = &wiring.offers.recent {
        recent = recent.with_local(wiring.address.clone(), Arc::clone(local));
    }
    let caches;
    let dependencies = {
        let mut registry = wiring.registry.lock();
        let block_metrics = vivace_block::Metrics::new(&mut registry);
        let (inner, metrics) = (Arc::clone(&wiring.queries_store), CacheMetrics::new(&mut registry));
        let store = Arc::new(CachedStore::new(inner, &cache, &wiring.memory, &metrics));
        caches = Arc::clone(&store);
        Dependencies {
            blocks: Arc::new(BlockReader::with_memory(store, reader, &wiring.memory, block_metrics)),
            is_remote: !vivace_storage::is_local(&wiring.settings.process.storage_url),
            store: Arc::clone(&wiring.queries_store),
            clock: Arc::new(vivace_model::SystemClock),
            log: Arc::clone(&wiring.log),
            spans_topic: topics.spans,
            owners_topic: topics.owners,
            recent,
            memory: Arc::clone(&wiring.memory),
            metrics: Metrics::new(&mut registry),
        }
    };
    let querier = Querier::new(querier, dependencies);
    wiring.offers.querier = Some(querier.service());
    if !wiring.embedded {
        wiring.offers.grpc.add_service(querier.server());
    }
    let write = async move |shutdown: CancellationToken| {
        shutdown.run_until_cancelled(caches.write()).await;
        shutdown.cancelled().await;
        Ok::<_, Infallible>(())
    };
    wiring.supervisor.spawn_on(&wiring.queries, Phase::Answer as u8, "caches", write);
    let ready = wiring.readiness.check(QUERIER.name);
    wiring.spawn(&QUERIER, |shutdown| querier.run(ready, shutdown));
}
