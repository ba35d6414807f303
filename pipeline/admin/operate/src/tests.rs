//! A bucket in memory with a few blocks, and what operators do with it.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]

mod backups;
mod digests;
mod pairing;
mod redaction;
mod row_groups;

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use prost::Message;
use vivace_block::{BlockReader, Metrics, ReaderConfig, as_newer_version, with_version, write_block};
use vivace_ledger::{BlockMeta, EntryBody, PartitionState, Proposal};
use vivace_model::block::BlockDescription;
use vivace_model::{
    BlockId, Clock, ManualClock, Offset, OffsetRange, Partition, Random, Sharding, TenantId, TraceId,
    UnixNanos,
};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, SealedBlock, to_traces_data};
use vivace_testkit::traces_data;

use crate::*;

const P: Partition = Partition(0);
const NOW: u64 = 1_780_000_000;
const FORCED: DiscardOptions = DiscardOptions { dry_run: false, force: true };

struct Rig {
    bucket: Bucket,
    clock: Arc<ManualClock>,
}

fn trace_id(number: u8) -> [u8; 16] {
    [number; 16]
}

/// Two spans of each trace.
fn traces(numbers: &[u8], batch: u8) -> TracesData {
    let spans = numbers.iter().flat_map(|&number| (0..2u8).map(move |index| (number, index)));
    let span = |(number, index): (u8, u8)| Span {
        trace_id: trace_id(number).to_vec(),
        span_id: vec![batch, number, index, 1, 1, 1, 1, 1],
        name: if number == 9 { "secret".into() } else { format!("span {number}") },
        start_time_unix_nano: (NOW + u64::from(number)) * 1_000_000_000 + u64::from(index),
        end_time_unix_nano: (NOW + u64::from(number)) * 1_000_000_000 + 500,
        ..Span::default()
    };
    traces_data(spans.map(span).collect())
}

fn sealed(traces: &TracesData, config: &BlockConfig) -> SealedBlock {
    let mut open = OpenBlock::new(TenantId::default(), config);
    open.append(&traces.encode_to_vec(), &mut DuplicateFilter::new(1));
    open.seal()
}

impl Rig {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(NOW)));
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let random = Arc::new(Random::seeded(7));
        let (topic, clock_too) = ("vivace.spans".into(), Arc::<ManualClock>::clone(&clock));
        let bucket = Bucket { store, topic, clock: clock_too, random };
        Self { bucket, clock }
    }

    async fn state(&self) -> PartitionState {
        self.bucket.chain(P).load().await.unwrap()
    }

    /// Ten offsets with the spans of these traces, as a block.
    async fn ingest(&self, numbers: &[u8]) -> BlockMeta {
        let batch = u8::try_from(self.state().await.sequence()).unwrap();
        self.list(&sealed(&traces(numbers, batch), &BlockConfig::default())).await
    }

    /// Stores and lists a block, for ten offsets.
    async fn list(&self, sealed: &SealedBlock) -> BlockMeta {
        self.list_file(sealed, |file| file.to_vec()).await
    }

    /// The same as a file of version 2, whose row groups must be ranges of trace ids.
    async fn list_by_id(&self, sealed: &SealedBlock) -> BlockMeta {
        self.list_file(sealed, |file| with_version(file, 2)).await
    }

    async fn list_file(&self, sealed: &SealedBlock, change: fn(&[u8]) -> Vec<u8>) -> BlockMeta {
        let (start, config) = (self.state().await.end(), BlockConfig::default());
        let (offsets, created) = (OffsetRange::new(start, Offset(start.0 + 10)), self.clock.now());
        let description = BlockDescription {
            tenant: TenantId::default(),
            partition: P,
            sharding: Sharding::all(1),
            offsets,
            level: 0,
            created,
        };
        let file = change(&write_block(sealed, &description, &config).unwrap());
        let id = BlockId::new(created, self.bucket.random.bytes());
        let block = BlockMeta::new(id, 0, description, sealed.stats, file.len() as u64);
        self.bucket.store.put(&block.path(), PutPayload::from(file)).await.unwrap();
        self.append(EntryBody::Ingested {
            offsets,
            blocks: vec![block.clone()],
            rejected: vec![],
            last: None,
        })
        .await;
        block
    }

    async fn append(&self, body: EntryBody) {
        let state = self.state().await;
        self.bucket.chain(P).append(&state, &Proposal::new(body, self.bucket.random.bytes())).await.unwrap();
    }

    /// Stands for a replay: the block goes, nothing comes.
    async fn supersede(&self, old: &BlockMeta) {
        self.append(EntryBody::Replayed {
            generation: 1,
            offsets: old.offsets,
            inputs: vec![old.id],
            outputs: vec![],
            abandoned: vec![],
            rejected: vec![],
            last: None,
            reason: "test".into(),
        })
        .await;
    }

    async fn audit(&self) -> PartitionReport {
        let options = AuditOptions { deep: true, grace: Duration::from_secs(900) };
        Auditor::new(self.bucket.clone(), options).partition(P, ready(Ok(None))).await
    }

    async fn violation(&self) -> String {
        let report = self.audit().await;
        assert_eq!(report.verdict(), Verdict::Violated, "{report:?}");
        report.violations.listed[0].clone()
    }

    /// Spans of a trace in live blocks.
    async fn spans(&self, number: u8) -> usize {
        let store = Arc::clone(&self.bucket.store);
        let reader = BlockReader::new(store, ReaderConfig::default(), Metrics::default());
        let mut spans = 0;
        for block in &self.state().await.live().to_vec() {
            let id = TraceId::from_bytes(trace_id(number));
            let rows = reader.trace(&block.path(), block.bytes, &id).await.unwrap();
            let found = to_traces_data(&rows.batches).unwrap();
            let scopes = found.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
            spans += scopes.map(|scope| scope.spans.len()).sum::<usize>();
        }
        spans
    }

    async fn has(&self, block: &BlockMeta) -> bool {
        self.bucket.store.head(&block.path()).await.is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn a_sound_bucket_is_clean() {
    let rig = Rig::new();
    for numbers in [&[1, 2][..], &[2, 3], &[4]] {
        rig.ingest(numbers).await;
    }
    let report = rig.audit().await;
    assert_eq!(report.verdict(), Verdict::Clean, "{report:?}");
    assert!(report.warnings.is_empty());
    assert_eq!((report.entries, report.blocks, report.rows, report.end), (3, 3, 10, Offset(30)));
    assert_eq!(rig.bucket.partitions().await.unwrap(), [P]);
    // Snapshots are held against the entries too.
    for _ in 0..70 {
        rig.append(EntryBody::Ingested {
            offsets: OffsetRange::new(rig.state().await.end(), rig.state().await.end().next()),
            blocks: vec![],
            rejected: vec![],
            last: None,
        })
        .await;
    }
    assert_eq!(rig.audit().await.verdict(), Verdict::Clean);
    let (entries, snapshots) = rig.bucket.chain(P).listed().await.unwrap();
    assert_eq!((entries.len(), snapshots), (73, vec![64]));
}

#[tokio::test(start_paused = true)]
async fn what_is_ingested_meanwhile_does_not_look_like_another_topic() {
    let rig = Rig::new();
    rig.ingest(&[1]).await;
    let options = AuditOptions { deep: false, grace: Duration::ZERO };
    let auditor = Auditor::new(rig.bucket.clone(), options);
    // The topic holds what the chain accounts for; as soon as it was asked, both grow.
    let log = async {
        let held = OffsetRange::new(Offset(0), rig.state().await.end());
        rig.ingest(&[2]).await;
        Ok(Some(held))
    };
    assert_eq!(Box::pin(auditor.partition(P, log)).await.verdict(), Verdict::Clean);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_file_is_missed_unless_an_operator_deleted_it() {
    let rig = Rig::new();
    let (superseded, expired) = (rig.ingest(&[1]).await, rig.ingest(&[2]).await);
    rig.supersede(&superseded).await;
    rig.append(EntryBody::Expired { blocks: vec![expired.id] }).await;
    rig.bucket.store.delete(&expired.path()).await.unwrap();
    let options = AuditOptions { deep: false, grace: Duration::from_secs(900) };
    let auditor = Auditor::new(rig.bucket.clone(), options);
    // The audit has read the chain when it asks the log.
    let log = async {
        discard(&rig.bucket, P, FORCED).await.unwrap();
        Ok(None)
    };
    let warnings = Box::pin(auditor.partition(P, log)).await.warnings.listed;
    assert!(warnings.len() == 1 && warnings[0].contains(&expired.id.to_string()), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn whatever_is_damaged_is_named() {
    let rig = Rig::new();
    let first = rig.ingest(&[1, 2]).await;
    let second = rig.ingest(&[3]).await;
    let store = &rig.bucket.store;
    let good = store.get(&first.path()).await.unwrap().bytes().await.unwrap();
    store.put(&first.path(), PutPayload::from(good.slice(1..))).await.unwrap();
    assert!(rig.violation().await.contains("bytes instead of"));
    let mut bytes = good.to_vec();
    bytes[4..200].fill(0xA5);
    store.put(&first.path(), PutPayload::from(bytes)).await.unwrap();
    assert!(rig.violation().await.contains(&first.id.to_string()));
    let other = store.get(&second.path()).await.unwrap().bytes().await.unwrap();
    store.put(&first.path(), PutPayload::from(other)).await.unwrap();
    rig.violation().await;
    store.delete(&first.path()).await.unwrap();
    assert!(rig.violation().await.contains("missing"));
    store.put(&first.path(), PutPayload::from(good)).await.unwrap();
    assert_eq!(rig.audit().await.verdict(), Verdict::Clean);
    // The topic holds less than the chain: it is another one.
    let options = AuditOptions { deep: false, grace: Duration::ZERO };
    let auditor = Auditor::new(rig.bucket.clone(), options);
    let log = |start, end| ready(Ok(Some(OffsetRange::new(Offset(start), Offset(end)))));
    assert_eq!(auditor.partition(P, log(0, 20)).await.verdict(), Verdict::Clean);
    assert_eq!(auditor.partition(P, log(0, 19)).await.verdict(), Verdict::Violated);
    assert!(!auditor.partition(P, log(25, 30)).await.warnings.is_empty());
    let silent = async { Ok(tokio::time::timeout(Duration::ZERO, std::future::pending()).await?) };
    assert_eq!(auditor.partition(P, silent).await.verdict(), Verdict::Unknown);
    // An entry is gone, and one after it is there.
    let entry = vivace_ledger::ledger_folder().join("vivace.spans").join("0");
    store.delete(&entry.clone().join(format!("{:020}.json", 1))).await.unwrap();
    assert!(rig.violation().await.contains("entry 1 is missing, although entry 2 exists"));
}

#[tokio::test(start_paused = true)]
async fn what_a_newer_version_wrote_is_named_and_no_violation() {
    let rig = Rig::new();
    let block = rig.ingest(&[1, 2]).await;
    let store = &rig.bucket.store;
    let file = store.get(&block.path()).await.unwrap().bytes().await.unwrap();
    store.put(&block.path(), as_newer_version(&file).into()).await.unwrap();
    let unknown = async || {
        let report = rig.audit().await;
        assert_eq!(report.verdict(), Verdict::Unknown, "{report:?}");
        report.unknown.listed[0].clone()
    };
    let named = unknown().await;
    assert!(named.contains(&block.id.to_string()) && named.contains("upgrade"), "{named}");
    store.put(&block.path(), file.into()).await.unwrap();
    let entry = vivace_ledger::ledger_folder().join("vivace.spans").join("0").join(format!("{:020}.json", 2));
    store.put(&entry, r#"{"version": 2, "surprise": true}"#.into()).await.unwrap();
    let named = unknown().await;
    assert!(named.contains(entry.as_ref()) && named.contains("upgrade"), "{named}");
}

#[tokio::test(start_paused = true)]
async fn orphans_are_found_once_they_are_old() {
    let rig = Rig::new();
    let block = rig.ingest(&[1]).await;
    let stray = object_store::path::Path::from("blocks/tenant=t/date=2026-01-01/stray.parquet");
    for path in [&stray, &vivace_ledger::blocks_readme()] {
        rig.bucket.store.put(path, PutPayload::from_static(b"x")).await.unwrap();
    }
    let auditor =
        Auditor::new(rig.bucket.clone(), AuditOptions { deep: false, grace: Duration::from_secs(900) });
    let young = auditor.orphans().await.unwrap();
    // The store's clock is the machine's, and this test's is far from it; either way only the stray one is told.
    let old = ManualClock::new(UnixNanos(u64::MAX / 2));
    let later = Bucket { clock: Arc::new(old), ..rig.bucket.clone() };
    let auditor = Auditor::new(later, AuditOptions { deep: false, grace: Duration::from_secs(900) });
    let found = auditor.orphans().await.unwrap();
    assert_eq!((found.files, found.bytes, found.listed.as_slice()), (1, 1, &[stray.to_string()][..]));
    assert!(young.files + young.young == 1 && rig.has(&block).await);
}

#[tokio::test(start_paused = true)]
async fn what_is_live_is_listed() {
    let rig = Rig::new();
    let blocks = [rig.ingest(&[1]).await, rig.ingest(&[8]).await];
    let states = rig.bucket.states(None).await.unwrap();
    let ids =
        |filter: &BlockFilter| live_blocks(&states, filter).iter().map(|block| block.id).collect::<Vec<_>>();
    assert_eq!(ids(&BlockFilter::default()), [blocks[1].id, blocks[0].id]);
    let range = UnixNanos::from_secs(NOW)..UnixNanos::from_secs(NOW + 2);
    assert_eq!(ids(&BlockFilter { range: Some(range), tenant: None }), [blocks[0].id]);
    assert!(ids(&BlockFilter { tenant: Some("other".parse().unwrap()), range: None }).is_empty());
    let live = live_blocks(&states, &BlockFilter::default());
    let sql = duckdb("s3://bucket/it's/", &live);
    let path = blocks[1].path();
    let view = "FROM read_parquet";
    assert!(sql.contains(&format!("{view}(['s3://bucket/it''s/{path}', 's3://")), "{sql}");
    assert!(sql.contains("'], union_by_name = true);\n") && !duckdb("x", &[]).contains(view));
}

#[tokio::test(start_paused = true)]
async fn redacted_traces_are_gone_and_no_other() {
    let rig = Rig::new();
    let blocks = [rig.ingest(&[1, 2, 3]).await, rig.ingest(&[2]).await, rig.ingest(&[5, 9]).await];
    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let target = Target::Traces(BTreeSet::from([TraceId::from_bytes(trace_id(2))]));
    let found = redactor.find(&target, None).await.unwrap();
    assert_eq!(
        (found.affected.len(), found.rows(), rig.spans(2).await),
        (2, 4, 4),
        "a dry run changes nothing"
    );
    let done = redactor.remove(&found, "request 17").await.unwrap();
    assert_eq!((done.affected.len(), done.rows(), rig.spans(2).await), (2, 4, 0));
    assert_eq!((rig.spans(1).await, rig.spans(3).await, rig.spans(9).await), (2, 2, 2));
    assert!(rig.has(&blocks[0]).await, "readers may still need it");
    assert_eq!(done.entries, [(P, 5)].into());
    redactor.delete_replaced(&done).await.unwrap();
    assert!(!rig.has(&blocks[0]).await && !rig.has(&blocks[1]).await && rig.has(&blocks[2]).await);
    assert_eq!(rig.state().await.live().len(), 2, "a block that held nothing else is gone");
    assert_eq!(rig.state().await.redacted(), Some(OffsetRange::new(Offset(0), Offset(20))));
    let found = redactor.find(&Target::Query("{ name = \"secret\" }".into()), None).await.unwrap();
    assert_eq!((found.traces(), found.rows()), (1, 2));
    redactor.remove(&found, "request 18").await.unwrap();
    assert_eq!((rig.spans(9).await, rig.spans(5).await), (0, 2));
    let report = rig.audit().await;
    assert_eq!((report.verdict(), report.rows), (Verdict::Clean, 6), "{report:?}");
    assert!(report.warnings.is_empty(), "{report:?}");
    // Nothing to do is no entry.
    let sequence = rig.state().await.sequence();
    let found = redactor.find(&target, None).await.unwrap();
    let again = redactor.remove(&found, "again").await.unwrap();
    assert!(again.affected.is_empty());
    assert_eq!(again.entries, [(P, sequence)].into(), "readers can be told again");
    assert_eq!(rig.state().await.sequence(), sequence);
    let strange = redactor.find(&target, Some(&"other".parse().unwrap())).await.unwrap();
    assert_eq!((strange.traces(), strange.rows()), (0, 0));
    let no_query = redactor.find(&Target::Query("{ nonsense".into()), None).await.unwrap_err();
    assert_eq!(no_query.kind(), vivace_model::ErrorKind::Invalid);
}

#[tokio::test(start_paused = true)]
async fn kept_blocks_are_given_up_before_traces_are_removed() {
    let rig = Rig::new();
    let old = rig.ingest(&[1, 2]).await;
    let new = rig.ingest(&[1, 2]).await;
    rig.supersede(&old).await;
    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let target = Target::Traces(BTreeSet::from([TraceId::from_bytes(trace_id(2))]));
    let found = redactor.find(&target, None).await.unwrap();
    let refused = redactor.remove(&found, "x").await.unwrap_err();
    assert!(refused.to_string().contains(&format!("--partition {P} --discard-old")), "{refused}");
    assert_eq!(found.refusal, Some(refused.to_string()), "a dry run says it, too");
    assert!(rig.has(&old).await);
    let gone = discard(&rig.bucket, P, FORCED).await.unwrap().blocks;
    assert_eq!(gone.iter().map(|block| block.id).collect::<Vec<_>>(), [old.id]);
    assert!(!rig.has(&old).await && rig.has(&new).await);
    assert!(discard(&rig.bucket, P, FORCED).await.unwrap().blocks.is_empty());
    redactor.remove(&found, "x").await.unwrap();
    assert_eq!((rig.spans(2).await, rig.audit().await.verdict()), (0, Verdict::Clean));
}
