//! The ledger and the digests of one partition with a month of spans. No file of them exists.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use object_store::ObjectStore;
use object_store::memory::InMemory;
use prost::Message;
use serde_json::json;
use vivace_digest::calls::Page;
use vivace_digest::samples::{Header, TIERS, Tier, TierFile};
use vivace_digest::{Catalog, DigestFolder, DigestMeta, SectionKind};
use vivace_ledger::{BlockMeta, Entry, EntryBody, PartitionState};
use vivace_model::reach::ReachRule;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, TenantId, UnixNanos};

use crate::plan::{Inventory, Planner, SearchQuery, examples};
use crate::view::PlannedPartition;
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

/// Each day has a digest of its blocks, and one of its calls. The block of the last minute has none.
pub(super) struct Month {
    pub(super) config: Config,
    partition: PlannedPartition,
    rule: ReachRule,
}

/// The fields of a header of calls that the planner reads.
#[derive(Message)]
struct CallsHeader {
    #[prost(uint32, tag = "1")]
    day: u32,
    #[prost(message, repeated, tag = "2")]
    hours: Vec<HourHeader>,
}

#[derive(Message)]
struct HourHeader {
    #[prost(uint32, tag = "1")]
    hour: u32,
    #[prost(uint32, repeated, tag = "2")]
    sources: Vec<u32>,
    #[prost(uint32, tag = "5")]
    minutes: u32,
    #[prost(uint64, repeated, tag = "6")]
    pages: Vec<u64>,
}

pub(super) fn caller() -> Caller {
    Caller::new(vec![TenantId::default()], None)
}

impl Month {
    pub(super) fn new() -> Self {
        Self::with_digests(|number, day| vec![digest(number, day, &SectionKind::OF_BLOCKS, &[])])
    }

    /// Each day has a digest of 0.4, and half of its blocks also have a new one.
    pub(super) fn during_upgrade() -> Self {
        Self::with_digests(|number, day| {
            let earlier = digest(number, day, &[SectionKind::Names, SectionKind::RollupsV1], &[]);
            vec![earlier, digest(number + 2 * DAYS, &day[..day.len() / 2], &SectionKind::OF_BLOCKS, &[])]
        })
    }

    fn with_digests(digests_of_day: impl Fn(u64, &[BlockMeta]) -> Vec<Arc<DigestMeta>>) -> Self {
        let first = NOW.0 - DAYS * DAY;
        let block_time = DAY / BLOCKS_PER_DAY;

        let mut blocks = Vec::new();
        for number in 0..DAYS * BLOCKS_PER_DAY {
            let start = first + number * block_time;
            blocks.push(block(number, start, (start + block_time).min(NOW.0 - MINUTE)));
        }

        let mut catalog = Catalog::default();
        for (number, day) in (0..).zip(blocks.chunks(BLOCKS_PER_DAY as usize)) {
            catalog.digests.extend(digests_of_day(2 * number, day));
            catalog.digests.push(digest(2 * number + 1, day, &[SectionKind::Calls], &calls_header(day)));
        }
        blocks.push(block(DAYS * BLOCKS_PER_DAY, NOW.0 - MINUTE, NOW.0));

        let tenant = TenantId::default();
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let folder = DigestFolder::new(&store, TOPIC, Partition(0), &tenant);
        let partition = PlannedPartition::new(state_of(blocks)).with_catalog(tenant, folder, catalog);

        let config = Config::default();
        let rule = ReachRule::new(config.trace_slack, config.trace_slack_without_root, NOW);
        Self { config, partition, rule }
    }

    pub(super) fn inventory(&self, query: &SearchQuery) -> Inventory {
        let mut inventory = Inventory::default();
        inventory.add(query, &self.partition);
        inventory
    }

    pub(super) fn planner<'a>(&'a self, query: &'a SearchQuery) -> Planner<'a> {
        Planner {
            query,
            shard: 0,
            tenants: query.caller.tenants(),
            partition: &self.partition,
            config: &self.config,
            rule: &self.rule,
            may_split: true,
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

fn digest(number: u64, blocks: &[BlockMeta], kinds: &[SectionKind], header: &[u8]) -> Arc<DigestMeta> {
    let section = |kind: &SectionKind| {
        let header = if *kind == SectionKind::Samples { &samples_header(blocks) } else { header };
        json!({"range": {"start": 0, "end": 100}, "header": BASE64_STANDARD.encode(header)})
    };
    let sections: serde_json::Map<_, _> =
        kinds.iter().map(|kind| (kind.format().into(), section(kind))).collect();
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

/// All hours of a day are counted, but for the last one before now.
fn calls_header(blocks: &[BlockMeta]) -> Vec<u8> {
    let day_start = blocks[0].start_min.0;
    let hours = (0..24_u32).filter(|hour| day_start + u64::from(hour + 1) * HOUR < NOW.0);
    let sources: Vec<_> = (0..blocks.len() as u32).collect();

    // Each hour has all pages but that of open traces.
    let pages = [0, 10].repeat(Page::Open as usize);
    let hours =
        hours.map(|hour| HourHeader { hour, sources: sources.clone(), minutes: 60, pages: pages.clone() });
    CallsHeader { day: (day_start / DAY) as u32, hours: hours.collect() }.encode_to_vec()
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
