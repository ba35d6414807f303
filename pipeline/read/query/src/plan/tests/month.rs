//! The ledger, the digests and the rollups of one partition with a month of spans. No file of them exists.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use object_store::ObjectStore;
use object_store::memory::InMemory;
use prost::Message;
use serde_json::json;
use vivace_digest::samples::{Header, TIERS, Tier, TierFile};
use vivace_digest::{DigestCatalog, DigestFolder, DigestMeta, SectionKind};
use vivace_job::FollowUp;
use vivace_ledger::{BlockMeta, Entry, EntryBody, PartitionState};
use vivace_model::reach::ReachRule;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, TenantId, UnixNanos};
use vivace_rollups::{Coverage, DayFiles, RollupFolder, Tail, UsableFile, Windows};

use crate::plan::{
    Inventory, Plan, Planner, Remainder, RollupPlanner, RollupRead, SearchQuery, Work, examples,
};
use crate::plan_report::Reason;
use crate::view::{PlannedPartition, TenantRollups};
use crate::{Caller, Config};

pub(super) const DAY: u64 = 24 * HOUR;
/// A midnight.
pub(super) const NOW: UnixNanos = UnixNanos::from_secs(1_779_494_400);

const TOPIC: &str = "vivace.spans";
const DAYS: u64 = 30;
const BLOCKS_PER_DAY: u64 = 4;
/// 2,000 spans a second.
const SPANS_PER_MINUTE: u64 = 120_000;
const SPAN_BYTES: u64 = 45;

/// Each day has a digest of its blocks, and a rollup file. The block of the last minute has neither.
pub(super) struct Month {
    pub(super) config: Config,
    pub(super) counts: TenantRollups,
    partition: PlannedPartition,
    rule: ReachRule,
}

/// A query whose jobs of rollups have answered.
pub(super) struct AfterCounts<'a> {
    /// These jobs.
    pub(super) first_plan: Plan,
    counts: Result<Remainder, Reason>,
    without_counts: Planner<'a>,
}

impl AfterCounts<'_> {
    pub(super) const fn planner(&self) -> Planner<'_> {
        Planner { counts: self.counts.as_ref(), ..self.without_counts }
    }
}

pub(super) fn caller() -> Caller {
    Caller::new(vec![TenantId::default()], None)
}

impl Month {
    pub(super) fn new() -> Self {
        let first = NOW.0 - DAYS * DAY;
        let block_time = DAY / BLOCKS_PER_DAY;

        let mut blocks = Vec::new();
        for number in 0..DAYS * BLOCKS_PER_DAY {
            let start = first + number * block_time;
            blocks.push(block(number, start, (start + block_time).min(NOW.0 - MINUTE)));
        }

        let mut catalog = DigestCatalog::default();
        for (number, day) in (0..).zip(blocks.chunks(BLOCKS_PER_DAY as usize)) {
            catalog.digests.push(digest(number, day));
        }
        blocks.push(block(DAYS * BLOCKS_PER_DAY, NOW.0 - MINUTE, NOW.0));

        let tenant = TenantId::default();
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let counts = TenantRollups {
            tenant: tenant.clone(),
            folder: RollupFolder::new(&store, TOPIC, &tenant),
            catalog: Arc::default(),
            coverage: Arc::new(coverage_of(&blocks)),
            as_of: None,
        };

        let folder = DigestFolder::new(&store, TOPIC, Partition(0), &tenant);
        let partition =
            PlannedPartition::without_loss(state_of(blocks)).with_catalog(tenant, folder, catalog);

        let config = Config::default();
        let rule = ReachRule::new(config.trace_slack, config.trace_slack_without_root, NOW);
        Self { config, counts, partition, rule }
    }

    pub(super) fn inventory(&self, query: &SearchQuery) -> Inventory {
        let mut inventory = Inventory::default();
        inventory.add(query, &self.partition);
        inventory
    }

    /// Plans the jobs of rollups, and lets `querier` answer them.
    pub(super) fn after_counts<'a>(
        &'a self,
        query: &'a SearchQuery,
        querier: impl Fn(&RollupRead) -> FollowUp,
    ) -> AfterCounts<'a> {
        let partitions = std::slice::from_ref(&self.partition);
        let planner =
            RollupPlanner { query, tenants: query.caller.tenants(), partitions, config: &self.config };
        let all_counts = Vec::from_iter(query.tries_counts().then(|| self.counts.clone()));

        let (first_plan, counts) = match planner.plan(&all_counts) {
            Ok((plan, mut remainder)) => {
                for work in &plan.jobs {
                    let Work::Rollups(read) = work else { panic!("{work:?}") };
                    planner.follow(&mut remainder, read, querier(read)).unwrap();
                }
                (plan, remainder.failure().map_or(Ok(remainder), Err))
            }
            Err(reason) => (Plan::default(), Err(reason)),
        };
        AfterCounts { first_plan, counts, without_counts: self.planner(query) }
    }

    /// Plans as if nothing were counted.
    pub(super) fn planner<'a>(&'a self, query: &'a SearchQuery) -> Planner<'a> {
        Planner {
            query,
            shard: 0,
            tenants: query.caller.tenants(),
            partition: &self.partition,
            counts: Err(&Reason::NoDigest),
            config: &self.config,
            rule: &self.rule,
        }
    }
}

fn id(number: u64) -> BlockId {
    let mut random = [0; 10];
    random[2..].copy_from_slice(&number.to_be_bytes());
    BlockId::new(NOW, random)
}

/// A block of the spans from `start` to before `end`.
fn block(number: u64, start: u64, end: u64) -> BlockMeta {
    let rows = (end - start) / MINUTE * SPANS_PER_MINUTE;
    BlockMeta {
        id: id(number),
        offsets: OffsetRange::new(Offset(number), Offset(number + 1)),
        level: u32::from(end - start > 5 * MINUTE),
        rows,
        traces: rows / 10,
        bytes: rows * SPAN_BYTES,
        start_min: UnixNanos(start),
        ..examples::block(end - 1)
    }
}

fn digest(number: u64, blocks: &[BlockMeta]) -> Arc<DigestMeta> {
    let section = |kind: &SectionKind| {
        let header = if *kind == SectionKind::Samples { samples_header(blocks) } else { Vec::new() };
        json!({"range": {"start": 0, "end": 100}, "header": BASE64_STANDARD.encode(header)})
    };
    let sections: serde_json::Map<_, _> =
        SectionKind::OF_BLOCKS.iter().map(|kind| (kind.format().into(), section(kind))).collect();
    let blocks: Vec<_> = blocks.iter().map(|block| block.id).collect();

    let meta = json!({"id": id(number), "blocks": blocks, "bytes": 100, "checksum": 0, "sections": sections});
    serde_json::from_str(&meta.to_string()).unwrap()
}

/// Rare traces add a quarter to each tier.
fn samples_header(blocks: &[BlockMeta]) -> Vec<u8> {
    let rows: u64 = blocks.iter().map(|block| block.rows).sum();
    let tier = |one_in: u32| {
        let file = TierFile { rows: rows / u64::from(one_in) * 5 / 4, ..TierFile::default() };
        Tier { one_in, files: vec![file], ..Tier::default() }
    };
    Header { rows, tiers: TIERS.map(tier).into(), ..Header::default() }.encode_to_vec()
}

/// All spans before the newest block are counted, and the partition is not idle.
fn coverage_of(blocks: &[BlockMeta]) -> Coverage {
    let [.., previous, newest] = blocks else { panic!("a month has many blocks") };
    let tail = Tail {
        watermark: newest.start_min,
        complete_until: newest.start_min,
        counted: vec![Arc::new(previous.clone())],
        uncounted: vec![Arc::new(newest.clone())],
    };
    let mut coverage = Coverage::default();
    coverage.tails.insert(Partition(0), tail);

    for day in NOW.0 / DAY - DAYS..NOW.0 / DAY {
        let valid = Windows::of_day(day as u32);
        let file = UsableFile { id: id(day), meta: Arc::default(), valid, invalid: Windows::default() };
        coverage.days.insert(day as u32, DayFiles { files: vec![file], summarized: Vec::new() });
    }
    coverage
}

fn state_of(blocks: Vec<BlockMeta>) -> PartitionState {
    let offsets = OffsetRange::new(Offset(0), Offset(blocks.len() as u64));
    let entry = Entry {
        previous: None,
        version: 1,
        sequence: 1,
        topic: TOPIC.into(),
        partition: Partition(0),
        writer: id(0).to_string(),
        written: NOW,
        body: EntryBody::Ingested { offsets, blocks, rejected: Vec::new(), last: None },
    };
    PartitionState::empty(TOPIC, Partition(0)).apply(&entry).unwrap()
}
