//! Flips bits in every region of the files that answers are read from. Each answer of a new process is right or names
//! the file, and a deep audit finds each flip. `SEED` chooses other bits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde_json::Value;
use vivace_block::Region::{ColumnIndex, Directory, TraceFilter, ValueFilter};
use vivace_ledger::{EntryBody, Proposal};
use vivace_model::{ManualClock, OffsetRange, Random, TraceId, partition_of};
use vivace_operate::{AuditOptions, Auditor, Bucket, FilesReport, Verdict};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_query_fixture::digest_blocks;
use vivace_testkit::attribute;

use super::fixture::{Fixture, HttpResponse, NOW, Options, PARTITIONS, SPANS, home, span, traces};

const FLIPS_PER_REGION: usize = 6;
/// Enough distinct values for a Bloom filter.
const BLOCK_SPANS: usize = 1200;
/// The entry after which a chain gets its first snapshot.
const SNAPSHOT_AT: u8 = 64;

/// Bytes of a file that have the same purpose.
struct Region {
    name: String,
    positions: Vec<usize>,
    /// Whether answers must stay complete.
    is_harmless: bool,
}

fn trace_ids() -> impl Iterator<Item = [u8; 16]> {
    (1..u128::MAX).map(u128::to_be_bytes).filter(|id| partition_of(id, PARTITIONS) == home())
}

fn spans_of_block(block: usize) -> TracesData {
    let numbered = trace_ids().enumerate().skip(block * BLOCK_SPANS).take(BLOCK_SPANS);
    let spans = numbered.map(|(number, id)| Span {
        trace_id: id.to_vec(),
        attributes: vec![attribute("order", format!("order-{number}").as_str())],
        ..span(["read", "write"][number % 2], 100 + number as u64)
    });
    traces(spans.collect())
}

fn questions() -> Vec<String> {
    let mut paths = vec![
        "/api/metrics/query?q=%7B%7D%7Ccount_over_time()by(name)&start=60&end=3600".to_owned(),
        "/api/metrics/query?q=%7Bname%3D%22read%22%7D%7Ccount_over_time()&start=750&end=1950".to_owned(),
        "/api/v2/search/tags?start=60&end=3600".to_owned(),
        "/api/v2/search/tag/name/values?start=60&end=3600".to_owned(),
    ];
    for (number, id) in trace_ids().enumerate().take(2 * BLOCK_SPANS).step_by(700) {
        paths.push(format!("/api/traces/{}", TraceId::from_bytes(id)));
        paths.push(format!("/api/search?q=%7Bspan.order%3D%22order-{number}%22%7D&start=60&end=3600"));
    }
    paths
}

/// A block with a digest and counts, a snapshot, and a block with neither.
async fn filled_bucket() -> Arc<dyn ObjectStore> {
    let mut fixture = Fixture::new(Options::default()).await;
    fixture.block_config.slice_rows = BLOCK_SPANS / 4;
    fixture.block_config.row_group_rows_max = BLOCK_SPANS / 3;
    fixture.ingest(home(), 1, &spans_of_block(0)).await;

    let chain = fixture.chain(home());
    let mut state = chain.load().await.unwrap();
    digest_blocks(&fixture.store, &state, 1).await.unwrap();
    fixture.count_spans().await;
    for sequence in 2..=SNAPSHOT_AT {
        let offsets = OffsetRange::new(state.end(), state.end().next());
        let body = EntryBody::Ingested { offsets, blocks: vec![], rejected: vec![], last: None };
        state = chain.append(&state, &Proposal::new(body, [sequence; 16])).await.unwrap();
    }

    fixture.ingest(home(), 1, &spans_of_block(1)).await;
    fixture.store
}

fn regions(path: &Path, file: &[u8]) -> Vec<Region> {
    let (stem, extension) = path.filename().unwrap().split_once('.').unwrap();
    let (ranges, is_harmless) = match (extension, stem.parse::<u8>()) {
        ("parquet", _) => return regions_of_block(file),
        // The entries that only fill the chain are all alike.
        ("json", Ok(2..SNAPSHOT_AT)) => return Vec::new(),
        ("json", sequence) => {
            let json = file.trim_ascii_end().len();
            (vec![0..json, json..file.len()], sequence != Ok(SNAPSHOT_AT + 1))
        }
        ("digest" | "json.zst", _) => {
            ((0..4).map(|quarter| file.len() * quarter / 4..file.len() * (quarter + 1) / 4).collect(), true)
        }
        _ => panic!("{path} is a new kind of file"),
    };
    let regions = ranges.into_iter().map(|range| Region {
        name: format!("{range:?}"),
        positions: range.collect(),
        is_harmless,
    });
    regions.collect()
}

fn regions_of_block(file: &[u8]) -> Vec<Region> {
    let mut by_kind = BTreeMap::<_, Vec<usize>>::new();
    for (kind, range) in vivace_block::regions(file) {
        by_kind.entry(kind).or_default().extend(range);
    }
    assert!(
        [TraceFilter, ValueFilter, ColumnIndex, Directory].iter().all(|kind| by_kind.contains_key(kind)),
        "{:?}",
        by_kind.keys()
    );

    let regions = by_kind.into_iter().filter(|(_, positions)| !positions.is_empty());
    regions
        .map(|(kind, positions)| Region {
            name: format!("{kind:?}"),
            positions,
            is_harmless: kind.is_harmless(),
        })
        .collect()
}

/// Asks a new process, which has nothing in its caches.
async fn answers(store: &Arc<dyn ObjectStore>) -> Vec<HttpResponse> {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture =
        Fixture::new(Options { store: Some(Arc::clone(store)), querier, ..Options::default() }).await;
    fixture.append(home(), &vec![TracesData::default(); usize::from(SNAPSHOT_AT) + 1]).await;

    let mut answers = Vec::new();
    for question in questions() {
        answers.push(fixture.get(&question, &[]).await);
    }
    answers
}

/// A complete answer, without its costs.
fn content(answer: &HttpResponse) -> Result<Value, String> {
    let damaged = answer.header("x-vivace-damaged-blocks");
    if answer.status != 200 || !damaged.is_empty() {
        return Err(format!("{damaged} {}", answer.text()));
    }
    let mut json = answer.json();
    json.as_object_mut().unwrap().remove("metrics");
    Ok(json)
}

async fn deep_audit(store: &Arc<dyn ObjectStore>) -> Verdict {
    let bucket = Bucket {
        store: Arc::clone(store),
        topic: SPANS.into(),
        clock: Arc::new(ManualClock::new(NOW)),
        random: Arc::new(Random::seeded(0)),
    };
    let auditor = Auditor::new(bucket, AuditOptions { deep: true, grace: Duration::ZERO });
    let partition = Box::pin(auditor.partition(home(), async { Ok(None) })).await;
    partition.verdict().max(FilesReport::of_bucket(&**store).await.verdict())
}

/// Zstandard has a few bits that no decoder reads.
fn decompress_alike(intact: &[u8], damaged: &[u8]) -> bool {
    matches!((zstd::decode_all(intact), zstd::decode_all(damaged)), (Ok(intact), Ok(damaged)) if intact == damaged)
}

#[tokio::test]
async fn answers_are_right_or_name_the_damage_and_the_audit_finds_it() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let random = Random::seeded(seed);
    let store = filled_bucket().await;
    let expected: Vec<_> = answers(&store).await.iter().map(|answer| content(answer).unwrap()).collect();
    assert_eq!(expected[0]["series"][0]["value"].as_f64(), Some(BLOCK_SPANS as f64));
    assert_eq!(deep_audit(&store).await, Verdict::Clean);

    let mut paths: Vec<Path> = store.list(None).map_ok(|file| file.location).try_collect().await.unwrap();
    paths.retain(|path| !path.prefix_matches(&vivace_storage::CHECK_FOLDER.into()));
    for kind in [".parquet", ".digest", "/counts-4/", "catalog", "snapshot"] {
        assert!(paths.iter().any(|path| path.as_ref().contains(kind)), "{kind}");
    }

    let mut failures = Vec::new();
    for path in paths {
        let intact = store.get(&path).await.unwrap().bytes().await.unwrap();
        for region in regions(&path, &intact).iter().flat_map(|region| [region; FLIPS_PER_REGION]) {
            let bit = u32::from_le_bytes(random.bytes()) as usize % (region.positions.len() * 8);
            let position = region.positions[bit / 8];
            let place = format!("SEED={seed}: byte {position} of {path}, in {}", region.name);

            let mut damaged = intact.to_vec();
            damaged[position] ^= 1 << (bit % 8);
            if decompress_alike(&intact, &damaged) {
                continue;
            }
            store.put(&path, damaged.into()).await.unwrap();

            for (answer, expected) in answers(&store).await.iter().zip(&expected) {
                match content(answer) {
                    Ok(found) if found == *expected => {}
                    Err(text) if !region.is_harmless && text.contains(path.as_ref()) => {}
                    Ok(found) => failures.push(format!("{place}: {found} instead of {expected}")),
                    Err(text) => failures.push(format!("{place}: {text}")),
                }
            }
            let verdict = deep_audit(&store).await;
            if verdict != Verdict::Violated {
                failures.push(format!("{place}: the audit says {verdict:?}"));
            }
        }
        store.put(&path, intact.into()).await.unwrap();
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
