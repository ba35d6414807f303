//! What a redaction finds, and that nothing of it remains in the bucket.

use futures::TryStreamExt;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use vivace_digest::samples::{TIERS, is_drawn};
use vivace_model::ErrorKind;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, TracesKind};
use vivace_proto::otlp::common::KeyValue;
use vivace_query_fixture::digest_blocks;
use vivace_spans::trace_runs;
use vivace_testkit::{attribute, traces_data};
use vivace_traceql_evaluation::{ScanPlan, Spans};

use super::*;
use crate::redact::journal::{FOLDER, RedactedTraces};

const SECRET: &str = "m17@shop.test";
const FILTERS: [&str; 11] = [
    "{ }",
    r#"{ name = "a" }"#,
    r#"{ name != "b" }"#,
    r#"{ span.user = "1" }"#,
    r#"{ span.user = nil }"#,
    r#"{ .user =~ "[12]" && trace:rootName = "a" }"#,
    r#"{ span.missing = 1 }"#,
    r#"{ parent.span.user = "2" }"#,
    "{ span:childCount > 1 }",
    "{ trace:duration > 3s }",
    r#"{ nestedSetParent < 0 && name = "b" }"#,
];
const OPERATORS: [&str; 13] = ["&&", "||", ">", ">>", "<", "<<", "~", "!>", "!>>", "!<", "!<<", "!~", "&>>"];
const STAGES: [&str; 5] =
    ["", "| count() > 1", "| count() < 2", "| by(name) | count() = 2", "| max(duration) < 2s"];

/// Span `number` of a trace, from 1 on. Parent 0 makes it a root.
fn span(trace: u8, number: u8, parent: u8, name: &str, attributes: Vec<KeyValue>) -> Span {
    let start = (NOW + u64::from(number)) * 1_000_000_000;
    Span {
        trace_id: trace_id(trace).to_vec(),
        span_id: vec![number; 8],
        parent_span_id: if parent == 0 { Vec::new() } else { vec![parent; 8] },
        name: name.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + u64::from(number % 3) * 1_000_000_000,
        attributes,
        ..Span::default()
    }
}

fn seal(spans: Vec<Span>, config: &BlockConfig) -> SealedBlock {
    sealed(&traces_data(spans), config)
}

impl Rig {
    /// Stores and lists a block in any partition.
    async fn list_in(&self, partition: Partition, sealed: &SealedBlock) {
        let chain = self.bucket.chain(partition);
        let state = chain.load().await.unwrap();
        let offsets = OffsetRange::new(state.end(), state.end().next());
        let created = self.clock.now();
        let sharding = Sharding::UNKNOWN;
        let description =
            BlockDescription { tenant: TenantId::default(), partition, sharding, offsets, level: 0, created };

        let file = write_block(sealed, &description, &BlockConfig::default()).unwrap();
        let id = BlockId::new(created, self.bucket.random.bytes());
        let block = BlockMeta::new(id, 0, description, sealed.stats, file.len() as u64);
        self.bucket.store.put(&block.path(), file.into()).await.unwrap();

        let body = EntryBody::Ingested { offsets, blocks: vec![block], rejected: vec![], last: None };
        chain.append(&state, &Proposal::new(body, self.bucket.random.bytes())).await.unwrap();
    }

    async fn list_spans(&self, spans: Vec<Span>) -> BlockMeta {
        self.list(&seal(spans, &BlockConfig::default())).await
    }

    fn redactor(&self) -> Redactor {
        Redactor::new(self.bucket.clone(), BlockConfig::default(), RedactLimits::default())
    }

    async fn redact(&self, target: &Target) -> Result<Redaction, OperateError> {
        let redactor = self.redactor();
        let done = redactor.remove(&redactor.find(target, None).await?, "a test").await?;
        redactor.delete_replaced(&done).await.map(|()| done)
    }

    /// The names and contents of the files below a prefix.
    async fn contents(&self, prefix: &str) -> Vec<(String, Vec<u8>)> {
        let store = &self.bucket.store;
        let files: Vec<_> = store.list(Some(&prefix.into())).try_collect().await.unwrap();
        let mut contents = Vec::new();
        for file in files {
            let content = store.get(&file.location).await.unwrap().bytes().await.unwrap();
            contents.push((file.location.to_string(), content.to_vec()));
        }
        contents
    }

    /// The files that have the secret, in plain text or in a compressed page.
    async fn files_with_secret(&self) -> Vec<String> {
        const ZSTD_MAGIC: &[u8] = &[0x28, 0xB5, 0x2F, 0xFD];
        let has_secret = |bytes: &[u8]| bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes());
        let frame_has_secret = |rest: &[u8]| {
            let length = zstd::zstd_safe::find_frame_compressed_size(rest).unwrap();
            has_secret(&zstd::decode_all(&rest[..length]).unwrap())
        };

        let mut files = self.contents("").await;
        files.retain(|(_, content)| {
            let mut frames =
                (0..content.len()).map(|at| &content[at..]).filter(|rest| rest.starts_with(ZSTD_MAGIC));
            has_secret(content) || frames.any(frame_has_secret)
        });
        files.into_iter().map(|(name, _)| name).collect()
    }
}

fn query(text: &str) -> Target {
    Target::Query(text.into())
}

/// A span of a random trace: its parent among the earlier ones, its name and user, and the block that gets it.
type RandomSpan = (Index, &'static str, Option<u8>, u8);

fn random_traces() -> impl Strategy<Value = Vec<Vec<RandomSpan>>> {
    let span = (any::<Index>(), select(&["a", "b", "c"][..]), prop::option::of(1..4_u8), 0..4_u8);
    prop::collection::vec(prop::collection::vec(span, 1..6), 1..12)
}

fn random_query() -> impl Strategy<Value = String> {
    let filter = || select(&FILTERS[..]);
    let pair = (filter(), select(&OPERATORS[..]), filter());
    let spansets = prop_oneof![
        1 => filter().prop_map(str::to_owned),
        3 => pair.prop_map(|(left, operator, right)| format!("{left} {operator} {right}")),
    ];
    (spansets, select(&STAGES[..])).prop_map(|(spansets, stage)| format!("{spansets} {stage}"))
}

/// Each span with the number of its block.
fn spans_of(traces: &[Vec<RandomSpan>]) -> Vec<(u8, Span)> {
    let mut spans = Vec::new();
    for (random_spans, trace) in traces.iter().zip(1..) {
        for ((parent, name, user, block), number) in random_spans.iter().zip(1..) {
            let parent = if number == 1 { 0 } else { parent.index(usize::from(number) - 1) as u8 + 1 };
            let attributes = user.iter().map(|user| attribute("user", user.to_string())).collect();
            spans.push((*block, span(trace, number, parent, name, attributes)));
        }
    }
    spans
}

/// The traces that a search finds if all spans are in one row group.
fn search(query: &str, spans: Vec<Span>) -> BTreeSet<[u8; 16]> {
    let kind = Some(Kind::Traces(TracesKind { limit: u32::MAX, spans_max: 1 }));
    let plan = ScanPlan::new(&Search { query: query.into(), kind, ..Search::default() }).unwrap();
    let [batch] = &seal(spans, &BlockConfig::default()).batches()[..] else { panic!("one row group") };

    let runs = trace_runs(batch).unwrap();
    let selected = plan.select(&Spans::new(batch, &runs)).unwrap().remove(0);
    selected.spansets.iter().map(|spanset| runs.ids()[spanset.trace as usize]).collect()
}

proptest! {
    #[test]
    fn it_removes_what_a_search_finds_wherever_the_spans_are(
        traces in random_traces(),
        text in random_query(),
        candidates_max in select(&[1, 4, 1000][..]),
        batch_bytes_max in select(&[1, 1 << 20][..]),
        row_group_rows_max in select(&[2, 1000][..]),
    ) {
        let spans = spans_of(&traces);
        let expected = search(&text, spans.iter().map(|(_, span)| span.clone()).collect());

        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let rig = Rig::new();
            let config = BlockConfig { row_group_rows_max, ..BlockConfig::default() };
            for (block, partition) in (0..).zip([0, 0, 1, 1]) {
                let own: Vec<_> = spans.iter().filter(|(of, _)| *of == block).map(|(_, span)| span.clone()).collect();
                if !own.is_empty() {
                    rig.list_in(Partition(partition), &seal(own, &config)).await;
                }
            }

            let limits = RedactLimits { candidates_max, batch_bytes_max, ..RedactLimits::default() };
            let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), limits);
            let found = redactor.find(&query(&text), None).await.unwrap();
            redactor.remove(&found, "a test").await.unwrap();

            let left = rig.redactor().find(&query("{ }"), None).await.unwrap();
            let kept: Vec<_> = spans.iter().filter(|(_, span)| !expected.contains(&span.trace_id[..])).collect();
            let kept_ids: BTreeSet<_> = kept.iter().map(|(_, span)| span.trace_id.clone()).collect();
            let left_ids: BTreeSet<_> = left.trace_ids().iter().map(|(_, id)| id.as_bytes().to_vec()).collect();
            assert_eq!((left_ids, left.rows()), (kept_ids, kept.len() as u64), "{text}");
        });
    }
}

#[tokio::test(start_paused = true)]
async fn no_stored_sample_keeps_a_redacted_trace() {
    let sampled = (1..=u8::MAX).find(|trace| is_drawn(&trace_id(*trace), TIERS[0])).unwrap();
    // Of a digest, only samples have the trace state.
    let secret = Span { trace_state: format!("user={SECRET}"), ..span(sampled, 1, 0, "secret", Vec::new()) };

    let rig = Rig::new();
    rig.list_spans(vec![secret, span(sampled % 200 + 1, 1, 0, "other", Vec::new())]).await;
    digest_blocks(&rig.bucket.store, &rig.state().await, 1).await.unwrap();
    assert!(rig.files_with_secret().await.iter().any(|file| file.ends_with(".digest")));

    rig.redact(&query(r#"{ name = "secret" }"#)).await.unwrap();
    assert_eq!(rig.files_with_secret().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn no_file_keeps_a_key_or_value_that_only_the_trace_had() {
    // With 3 other spans, a merge rewrites the row group; with 20,000 it copies all but one of ten.
    let config = BlockConfig { slice_rows: 2_000, ..BlockConfig::default() };
    for others in [3, 20_000_u32] {
        let other = |number: u32| Span {
            span_id: u64::from(number + 1).to_be_bytes().to_vec(),
            ..span(2 + (number % 200) as u8, 1, 0, "other", vec![attribute("user", "another")])
        };
        let secret = |number| {
            let attributes = vec![attribute("user", SECRET), attribute(&format!("roles.{SECRET}"), "buyer")];
            span(1, number, number - 1, SECRET, attributes)
        };
        let spans = (0..others).map(other).chain((1..=50).map(secret)).collect();

        let rig = Rig::new();
        rig.list(&seal(spans, &config)).await;
        assert_eq!(rig.files_with_secret().await.len(), 1);

        let redactor = Redactor::new(rig.bucket.clone(), config.clone(), RedactLimits::default());
        let found = redactor.find(&query(&format!("{{ span.user = {SECRET:?} }}")), None).await.unwrap();
        let done = redactor.remove(&found, "a test").await.unwrap();
        redactor.delete_replaced(&done).await.unwrap();
        assert_eq!(rig.files_with_secret().await, [""; 0]);
        assert_eq!(rig.contents("blocks").await.len(), 1);

        let report = rig.audit().await;
        assert_eq!((report.verdict(), report.rows), (Verdict::Clean, u64::from(others)), "{report:?}");
        let left = rig.redactor().find(&query(r#"{ span.user = "another" }"#), None).await.unwrap();
        assert_eq!(left.rows(), u64::from(others));
    }
}

#[tokio::test(start_paused = true)]
async fn retired_files_are_deleted_if_they_have_the_trace() {
    let rig = Rig::new();
    let with_trace = rig.list_spans(vec![span(1, 1, 0, SECRET, vec![])]).await;
    let without_trace = rig.list_spans(vec![span(2, 1, 0, "other", vec![])]).await;
    rig.list_spans(vec![span(1, 2, 1, "child", vec![])]).await;
    rig.append(EntryBody::Expired { blocks: vec![with_trace.id, without_trace.id] }).await;

    rig.redact(&query(r#"{ name = "child" }"#)).await.unwrap();
    assert!(!rig.has(&with_trace).await && rig.has(&without_trace).await);
    assert!(rig.audit().await.warnings.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_next_redaction_finishes_one_whose_query_no_longer_matches() {
    let rig = Rig::new();
    let root = rig.list_spans(vec![span(1, 1, 0, "root", vec![])]).await;
    let child = rig.list_spans(vec![span(1, 2, 1, SECRET, vec![]), span(2, 1, 0, "other", vec![])]).await;
    let target = query(&format!(r#"{{ name = "root" }} > {{ name = {SECRET:?} }}"#));

    // The second block cannot be rewritten.
    let redactor = rig.redactor();
    let found = redactor.find(&target, None).await.unwrap();
    let store = &rig.bucket.store;
    let second = if found.affected[0].block.id == root.id { &child } else { &root };
    let file = store.get(&second.path()).await.unwrap().bytes().await.unwrap();
    store.delete(&second.path()).await.unwrap();
    rig.redactor().remove(&found, "interrupted").await.unwrap_err();
    store.put(&second.path(), file.into()).await.unwrap();
    assert_eq!(rig.spans(1).await, 1);

    assert_eq!(rig.redact(&target).await.unwrap().interrupted, 1);
    assert_eq!((rig.spans(1).await, rig.spans(2).await), (0, 1));
    assert!(!rig.has(&root).await && !rig.has(&child).await);

    // A finished redaction does not affect spans that are sent again, unless the operator asks for it.
    rig.list_spans(vec![span(1, 1, 0, "scrubbed", vec![])]).await;
    assert_eq!(rig.redact(&target).await.unwrap().interrupted, 0);
    assert_eq!(rig.spans(1).await, 1);
    rig.redact(&Target::Journal).await.unwrap();
    assert_eq!((rig.spans(1).await, rig.spans(2).await), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn the_journal_has_ids_that_no_live_block_has_and_removes_them_from_other_blocks() {
    let rig = Rig::new();
    rig.redact(&query(r#"{ name = "none" }"#)).await.unwrap();
    assert!(rig.contents(FOLDER).await.is_empty());

    rig.redact(&Target::Traces([TraceId::from_bytes(trace_id(2))].into())).await.unwrap();
    let files = rig.contents(FOLDER).await;
    assert_eq!(files.len(), 2, "one at the start, one at the end");
    let traces = RedactedTraces::decode(&files[0].1).unwrap();

    let backup = Rig::new();
    let with_trace = Arc::new(backup.ingest(&[1, 2]).await);
    let without_trace = Arc::new(backup.ingest(&[3]).await);
    let redactor = backup.redactor();
    assert!(redactor.without(&without_trace, &traces, "a test").await.unwrap().is_none());
    let body = redactor.without(&with_trace, &traces, "a test").await.unwrap().unwrap();
    assert_eq!(backup.spans(2).await, 2, "no ledger is changed");

    backup.append(body).await;
    assert_eq!((backup.spans(1).await, backup.spans(2).await), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn damage_anywhere_in_the_ids_or_their_filters_never_hides_a_trace() {
    let rig = Rig::new();
    let block = rig.ingest(&[1, 2]).await;
    let store = &rig.bucket.store;
    let file = store.get(&block.path()).await.unwrap().bytes().await.unwrap();
    let target = Target::Traces([TraceId::from_bytes(trace_id(2))].into());

    for start in (0..file.len()).step_by(32) {
        let mut damaged = file.to_vec();
        damaged[start..file.len().min(start + 32)].fill(0);
        store.put(&block.path(), damaged.into()).await.unwrap();
        if let Ok(found) = rig.redactor().find(&target, None).await {
            assert_eq!(found.rows(), 2, "zeros from byte {start} on");
        }
    }

    store.delete(&block.path()).await.unwrap();
    for target in [target, query("{ }"), query("{ } | count() > 1")] {
        let error = rig.redact(&target).await.unwrap_err();
        assert!(error.to_string().contains("does not exist"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_query_and_too_many_traces_are_refused() {
    let rig = Rig::new();
    rig.ingest(&[1, 2]).await;
    let limits = RedactLimits { traces_max: 1, ..RedactLimits::default() };
    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), limits);

    for (text, expected) in [(" ", "is empty"), ("{ }", "more than 1"), ("{ } | count() > 1", "more than 1")]
    {
        let error = redactor.find(&query(text), None).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(expected), "{error}");
    }
}
