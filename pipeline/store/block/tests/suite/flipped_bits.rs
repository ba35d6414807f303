//! Flips bits in every region of files. Each read is right or reports damage, the audit finds each flip, and a
//! compaction passes none on. `SEED` chooses other bits, and `FLIPS` how many of each region.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::{
    BlockError, BlockReader, BlockScan, Metrics, ReaderConfig, Region, regions, with_version, write_block,
};
use vivace_compaction::{Compaction, CompactionInput, ExcludeTraces, KeepTraces, compact};
use vivace_model::ByteSize;
use vivace_model::scan::{Condition, Projection, ScanColumn, Test};
use vivace_model::schema::AttributeScope;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, HighCardinalityColumn, to_traces_data};
use vivace_testkit::attribute;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::support::blocks::{stored, trace_id, traces};
use crate::support::merges::{LARGE, description, open};
use crate::support::rows::{Value, everything, rows};

const TRACES: u32 = 6;
const SPANS: u32 = 6;
const PATH: &str = "block";
const CHECKSUMS_KEY: &[u8] = b"vivace.checksums";

/// Row groups of two traces, with several pages in each column.
fn config() -> BlockConfig {
    BlockConfig { page_rows_max: 8, row_group_rows_max: 12, slice_rows: 12, ..BlockConfig::default() }
}

/// A file with Bloom filters of `url`, a column that only one row group uses, and lists of several items.
fn file(trace_count: u32) -> Vec<u8> {
    let mut data = traces(trace_count, SPANS);
    let spans = &mut data.resource_spans[0].scope_spans[0].spans;
    spans[0].attributes.push(attribute("rare", 0x1234_5678_i64));
    spans.iter_mut().for_each(|span| span.events.extend_from_within(..));

    let mut sealed = open(&data, &config()).seal();
    // The Parquet library encodes a column without a dictionary.
    sealed.high_cardinality.push(HighCardinalityColumn {
        name: "span.url".into(),
        distinct: 12,
        plain: true,
    });
    write_block(&sealed, &description(0), &config()).unwrap().to_vec()
}

fn position(file: &[u8], from: usize, bytes: &[u8]) -> usize {
    from + file[from..].windows(bytes.len()).position(|window| window == bytes).unwrap()
}

fn first(file: &[u8], wanted: Region) -> std::ops::Range<usize> {
    regions(file).into_iter().find(|(region, _)| *region == wanted).unwrap().1
}

/// The file without the key, the field and the directory that have its checksums. It is read like one of 0.5.
fn without_checksums(sound: &[u8]) -> Vec<u8> {
    let key = position(sound, 0, CHECKSUMS_KEY);
    let mut file = sound.to_vec();
    file[key] = b'x';
    file[position(sound, key, b"\x08\xfc\xff\x03") + 1] = 0xfa;
    file[first(sound, Region::Directory).end - 1] ^= 1;
    file
}

/// Copies of a file with one flipped bit each, equally many for each region, and where the bit is.
fn flipped(sound: &[u8]) -> Vec<(Region, String, Vec<u8>)> {
    let seed: u64 = std::env::var("SEED").map_or(0, |text| text.parse().unwrap());
    let flips: u64 = std::env::var("FLIPS").map_or(4, |text| text.parse().unwrap());
    let mut positions: BTreeMap<Region, Vec<usize>> = BTreeMap::new();
    for (region, range) in regions(sound) {
        positions.entry(region).or_default().extend(range);
    }

    let mut copies = Vec::new();
    for (region, positions) in positions {
        for flip in 0..flips {
            let random = xxh3_64_with_seed(format!("{region:?} {flip}").as_bytes(), seed) as usize;
            let byte = positions[random / 8 % positions.len()];
            let mut file = sound.to_vec();
            file[byte] ^= 1 << (random % 8);
            copies.push((
                region,
                format!("SEED={seed}: {region:?}, bit {} of byte {byte}", random % 8),
                file,
            ));
        }
    }
    copies
}

fn unless_corrupt<T>(read: Result<T, BlockError>) -> Option<T> {
    read.inspect_err(|error| assert!(matches!(error, BlockError::Corrupt { .. }), "{error:?}")).ok()
}

/// A file, and a reader that reads it in parts, like a large one.
struct Stored {
    reader: BlockReader,
    bytes: u64,
}

impl Stored {
    async fn new(file: Vec<u8>) -> Self {
        let (store, bytes) = stored(&PATH.into(), file).await;
        let config = ReaderConfig {
            footer_read_bytes: ByteSize::kib(1),
            small_file_bytes_max: ByteSize(0),
            ..ReaderConfig::default()
        };
        Self { reader: BlockReader::new(store as Arc<dyn ObjectStore>, config, Metrics::default()), bytes }
    }

    async fn open(&self) -> Result<BlockScan, BlockError> {
        self.reader.open(&PATH.into(), self.bytes).await
    }

    /// Each trace; none if its lookup reports damage.
    async fn traces(&self) -> Vec<Option<TracesData>> {
        let mut traces = Vec::new();
        for trace in 1..=TRACES {
            let found = self.reader.trace(&PATH.into(), self.bytes, &trace_id(2 * trace)).await;
            traces.push(unless_corrupt(found).map(|found| to_traces_data(&found.batches).unwrap()));
        }
        traces
    }

    /// The rows and attribute names of each row group. Also checks that a search finds each attribute's value.
    async fn scan(&self) -> Result<Vec<String>, BlockError> {
        let scan = self.open().await?;
        let attributes = Projection { scopes: [AttributeScope::Span].into(), ..Projection::default() };

        let mut answers = Vec::new();
        for group in 0..scan.row_groups() {
            let batch = scan.columns(group, &everything(), None).await?;
            let names = scan.attribute_names(group, &everything()).await?;
            answers.push(format!(
                "{:?} {names:?} {:?}",
                scan.start_bounds(group),
                rows(&batch, &everything())
            ));

            for (row, values) in rows(&batch, &attributes).into_iter().enumerate() {
                for (column, value) in values {
                    let candidates = scan.candidate_rows(group, &equals(&column, value)).await?;
                    let is_found =
                        candidates.is_none_or(|ranges| ranges.iter().any(|range| range.contains(&row)));
                    assert!(is_found, "a search of {column} misses row {row} of row group {group}");
                }
            }
        }
        Ok(answers)
    }

    /// Reads the file as the deep audit does, and returns its harmless damage.
    async fn audit(&self) -> Result<Vec<String>, BlockError> {
        let scan = self.open().await?;
        for group in 0..scan.row_groups() {
            scan.all_columns(group, 0..scan.rows(group)).await?;
            scan.check_unread(group).await?;
        }
        scan.harmless_damage().await
    }

    /// The output of a compaction of this file alone, and how many row groups were copied.
    async fn merge(&self, keep: Option<Arc<dyn KeepTraces>>) -> Result<(Vec<u8>, usize), BlockError> {
        let job = Compaction {
            elsewhere: Arc::default(),
            inputs: vec![CompactionInput { path: PATH.into(), file_bytes: self.bytes }],
            description: description(1),
            config: config(),
            limits: LARGE,
            keep,
        };
        let store = self.reader.store();
        let outcome = Box::pin(compact(&self.reader, store, job, || Path::from("out"))).await?;
        let file = store.get(&"out".into()).await.unwrap().bytes().await.unwrap();
        Ok((file.to_vec(), outcome.copies.len()))
    }

    async fn missed_columns(&self) -> Vec<String> {
        let scan = self.open().await.unwrap();
        let mut missed = Vec::new();
        for group in 0..scan.row_groups() {
            let batch = scan.all_columns(group, 0..scan.rows(group)).await.unwrap();
            missed.extend(scan.missed_column(group, batch).await.unwrap());
        }
        missed
    }
}

fn equals(column: &str, value: Value) -> Condition {
    let (scope, key) = AttributeScope::parse_column(column).unwrap();
    let test = match value {
        Value::Text(text) => Test::Text(text),
        Value::Int(number) => Test::Between(number as f64, number as f64),
        _ => Test::Exists,
    };
    Condition::Leaf(ScanColumn::Attribute(scope, key.to_owned()), test)
}

fn redaction() -> Option<Arc<dyn KeepTraces>> {
    Some(Arc::new(ExcludeTraces { ids: [*trace_id(4).as_bytes()].into(), may_copy: true }))
}

async fn check_flips(file: Vec<u8>) {
    let sound = Stored::new(file.clone()).await;
    let traces = sound.traces().await;
    let scan = sound.scan().await.unwrap();
    assert!(sound.audit().await.unwrap().is_empty());

    for (region, flip, file) in flipped(&file) {
        let damaged = Stored::new(file).await;
        // This also fills the caches.
        let audit = unless_corrupt(damaged.audit().await);
        assert_ne!(audit, Some(Vec::new()), "{flip}");
        assert!(audit.is_some() || !region.is_harmless(), "{flip}");

        // What the audit calls harmless must leave all answers complete.
        let may_fail = audit.is_none();
        for (found, right) in damaged.traces().await.iter().zip(&traces) {
            assert!(found == right || (found.is_none() && may_fail), "{flip}");
        }
        assert!(unless_corrupt(damaged.scan().await).map_or(may_fail, |found| found == scan), "{flip}");
    }
}

#[test]
fn the_regions_cover_a_file() {
    let file = file(TRACES);
    let kinds: BTreeMap<_, _> = regions(&file).into_iter().collect();
    assert_eq!(kinds.len(), 12, "all but fingerprints: {kinds:?}");
    assert!(regions(&file).into_iter().flat_map(|(_, range)| range).eq(0..file.len()));
}

#[tokio::test]
async fn in_a_file_with_a_directory() {
    Box::pin(check_flips(file(TRACES))).await;
}

#[tokio::test]
async fn in_a_file_of_one_row_group() {
    Box::pin(check_flips(file(1))).await;
}

#[tokio::test]
async fn in_a_file_of_version_2() {
    Box::pin(check_flips(with_version(&file(TRACES), 2))).await;
}

#[tokio::test]
async fn in_a_file_of_copied_and_rewritten_row_groups() {
    let (file, copies) = Stored::new(file(TRACES)).await.merge(redaction()).await.unwrap();
    assert!(copies > 0);
    Box::pin(check_flips(file)).await;
}

#[tokio::test]
async fn a_merge_fails_or_ends_the_damage() {
    let file = file(TRACES);
    let traces = Stored::new(file.clone()).await.traces().await;

    for (region, flip, file) in flipped(&file) {
        let Some((output, _)) = unless_corrupt(Stored::new(file).await.merge(None).await) else {
            assert!(!region.is_harmless(), "{flip}");
            continue;
        };
        let output = Stored::new(output).await;
        assert!(output.open().await.unwrap().has_checksums(), "{flip}");
        assert!(output.audit().await.expect(&flip).is_empty(), "{flip}");
        assert_eq!(output.traces().await, traces, "{flip}");
        output.scan().await.expect(&flip);
    }
}

/// Most single bits of a filter decide nothing.
#[tokio::test]
async fn empty_filters_hide_nothing_before_or_after_a_merge() {
    let sound = file(TRACES);
    let traces = Stored::new(sound.clone()).await.traces().await;

    for kind in [Region::TraceFilter, Region::ValueFilter] {
        let mut file = sound.clone();
        for (_, filter) in regions(&sound).into_iter().filter(|(region, _)| *region == kind) {
            file[filter.end - 32..filter.end].fill(0);
        }

        let damaged = Stored::new(file).await;
        let merged = Stored::new(damaged.merge(None).await.unwrap().0).await;
        for stored in [damaged, merged] {
            assert_eq!(stored.traces().await, traces);
            stored.scan().await.unwrap();
        }
    }
}

#[tokio::test]
async fn damaged_metadata_cost_only_their_row_group() {
    let mut file = file(TRACES);
    let metadata = first(&file, Region::RowGroupMetadata);
    file[metadata.start + 20] ^= 1;

    let stored = Stored::new(file).await;
    let lost = stored.traces().await.iter().filter(|trace| trace.is_none()).count();
    assert_eq!(lost * SPANS as usize, stored.open().await.unwrap().rows(0));
}

#[tokio::test]
async fn no_bit_makes_a_file_look_older_or_newer() {
    let sound = file(1);
    let stored = Stored::new(sound.clone()).await;

    // From the end of the previous pair on, which covers the version and the field with the checksums.
    for bit in (position(&sound, 0, CHECKSUMS_KEY) - 4) * 8..sound.len() * 8 {
        let mut file = sound.clone();
        file[bit / 8] ^= 1 << (bit % 8);
        stored.reader.store().put(&PATH.into(), file.into()).await.unwrap();
        assert!(unless_corrupt(stored.open().await).is_none(), "bit {bit}");
    }
}

#[test]
fn every_bit_of_a_page_header_is_checked() {
    let sound = file(1);
    for (_, header) in regions(&sound).into_iter().filter(|(region, _)| *region == Region::PageHeader) {
        for bit in 0..header.len() * 8 {
            let mut page = sound[header.start..].to_vec();
            page[bit / 8] ^= 1 << (bit % 8);
            assert!(vivace_parquet::page_body(&page).is_err(), "bit {bit} of {header:?}");
        }
    }
}

#[tokio::test]
async fn row_groups_without_checksums_get_them_only_by_a_rewrite() {
    let old = Stored::new(without_checksums(&file(TRACES))).await;
    for (keep, is_copied) in [(None, false), (redaction(), true)] {
        let (output, copies) = old.merge(keep).await.unwrap();
        let output = Stored::new(output).await;

        assert_eq!(copies > 0, is_copied);
        assert_eq!(output.open().await.unwrap().has_checksums(), !is_copied);
        assert!(output.audit().await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn bounds_and_filters_without_checksums_are_compared_with_the_rows() {
    let sound = file(TRACES);
    let old = without_checksums(&sound);
    assert!(Stored::new(old.clone()).await.missed_columns().await.is_empty());

    let footer = first(&sound, Region::RowGroupMetadata).start;
    let column_indexes = first(&sound, Region::ColumnIndex).start;
    let rare = 0x1234_5678_i64.to_le_bytes();
    // The footer has the maximum first, and a column index the minimum.
    for (start, bytes, column) in [
        (position(&sound, footer, b"/things/"), &[0][..], "span.url"),
        (first(&sound, Region::ValueFilter).end - 32, &[0; 32][..], "span.url"),
        (position(&sound, column_indexes, &rare), &[0xff][..], "span.rare"),
    ] {
        let mut file = old.clone();
        file[start..start + bytes.len()].copy_from_slice(bytes);
        assert_eq!(Stored::new(file).await.missed_columns().await, [column], "byte {start}");
    }
}
