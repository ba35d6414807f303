//! Compares our decoders with what was written, and gives them damaged pages. Damage in a file does not come that far:
//! checksums reveal it.

use std::ops::Range;
use std::slice;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StructArray, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, TimeUnit};
use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::page::Page;
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::file::properties::WriterPropertiesBuilder;
use parquet::schema::types::ColumnPath;
use proptest::prelude::*;
use proptest::sample::Index;

use super::dictionary::dictionary_values;
use super::page_values::{DecodedValues, PageValues};
use super::support::PageEncoding;
use super::{ColumnDecoder, EncodedRowGroup, Fetched, FileColumns, LeafCache, RowGroup, Unsupported};
use crate::footer::{footer_within, walk_footer};
use crate::write::FileWriter;
use crate::write::tests::{batch, properties};

/// A file of one row group in memory.
#[derive(Debug)]
struct File {
    batch: RecordBatch,
    /// Whether some columns have no dictionary. Our decoders support all of them but plain doubles.
    plain: bool,
    group: RowGroup,
    fetched: Arc<Fetched>,
}

impl File {
    fn new(batch: RecordBatch, plain: bool, long_page_rows_max: usize) -> Self {
        let mut properties = WriterPropertiesBuilder::from(properties());
        if plain {
            let path = |name: &str| ColumnPath::new(vec![name.to_owned()]);
            properties = properties
                .set_column_dictionary_enabled(path("text"), false)
                .set_column_dictionary_enabled(path("double"), false)
                .set_column_dictionary_enabled(path("large"), false)
                .set_column_encoding(path("large"), Encoding::DELTA_BINARY_PACKED);
        }
        let file = FileWriter::new(Vec::new(), batch.schema(), properties.build()).unwrap();
        let mut file = file.with_long_pages(long_page_rows_max);
        file.row_group().unwrap().batch(&batch).unwrap();
        let bytes = Bytes::from(file.finish(Vec::new()).unwrap());
        let footer = bytes.slice(footer_within(&bytes).unwrap());
        let fetched = Fetched::new(bytes.len() as u64, vec![(0, bytes)]);
        let mut encoded = None;
        let head = walk_footer(
            &footer,
            |_| true,
            |group| {
                encoded = Some(EncodedRowGroup::new(group.rows, footer.slice(group.range), fetched.clone()));
            },
        );
        let metadata = ParquetMetaDataReader::decode_metadata(&head.unwrap()).unwrap();
        let columns = FileColumns::new(metadata, batch.schema_ref().fields().clone(), |_| false).unwrap();
        let group = RowGroup::new(Arc::new(columns), Arc::new(encoded.unwrap()));
        Self { batch, plain, group, fetched: Arc::new(fetched) }
    }

    fn decoder<'a>(&'a self, rows: &[Range<usize>], kept: &'a [Option<LeafCache>]) -> ColumnDecoder<'a> {
        ColumnDecoder::new(&self.group, &self.fetched, rows.to_vec(), kept)
    }

    /// Decodes rows, and compares them with those that were written.
    fn check(&self, rows: &[Range<usize>], kept: &[Option<LeafCache>]) {
        let mut decoder = self.decoder(rows, kept);
        let numbers: UInt32Array = rows.iter().cloned().flatten().map(|row| row as u32).collect();
        let fields = self.batch.schema_ref().fields().iter();
        for (number, (written, field)) in self.batch.columns().iter().zip(fields).enumerate() {
            let expected = take(written, &numbers, None).unwrap();
            let Some(found) = decoder.column(number).unwrap() else {
                assert!(has_no_value(&expected), "{expected:?}");
                continue;
            };
            let is_plain_double = self.plain && field.name() == "double";
            assert_eq!(found.unsupported, is_plain_double.then_some(Unsupported::Encoding));
            let found = found.column.into_array().unwrap();
            assert_eq!(&found, &projected(&expected, found.data_type()));
        }
    }
}

fn has_no_value(array: &ArrayRef) -> bool {
    match array.as_list_opt::<i32>() {
        Some(lists) => lists.iter().flatten().all(|items| items.is_empty()),
        None => array.null_count() == array.len(),
    }
}

/// Leaves out members of structs that `target` does not have.
fn projected(array: &ArrayRef, target: &DataType) -> ArrayRef {
    match target {
        DataType::List(item) => {
            let list = array.as_list::<i32>();
            let items = projected(list.values(), item.data_type());
            let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
            Arc::new(ListArray::new(Arc::clone(item), offsets, items, nulls))
        }
        DataType::Struct(fields) => {
            let items = array.as_struct();
            let member = |name: &str| items.column_by_name(name).unwrap();
            let members = fields.iter().map(|field| projected(member(field.name()), field.data_type()));
            Arc::new(StructArray::new(fields.clone(), members.collect(), items.nulls().cloned()))
        }
        _ => Arc::clone(array),
    }
}

fn files() -> impl Strategy<Value = File> {
    let row = (prop::option::of(any::<u8>()), prop::option::weighted(0.3, any::<i64>()), any::<u16>());
    let rows = prop::collection::vec(row, 1..400);
    (rows, any::<bool>(), 0..500_usize)
        .prop_map(|(rows, plain, long)| File::new(batch(&rows, 0), plain, long))
}

/// Ascending ranges by their distances and lengths.
fn ranges(steps: &[(usize, usize)], rows: usize) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for (distance, length) in steps {
        let start = ranges.last().map_or(0, |last| last.end) + distance;
        if start < rows {
            ranges.push(start..rows.min(start + length));
        }
    }
    ranges
}

fn steps() -> impl Strategy<Value = Vec<(usize, usize)>> {
    let (long, scattered) = ((0_usize..60, 1_usize..80), (0_usize..12, 1_usize..3));
    prop_oneof![prop::collection::vec(long, 1..12), prop::collection::vec(scattered, 1..60)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn our_decoders_read_what_was_written(file in files(), steps in steps()) {
        let all = 0..file.batch.num_rows();
        file.check(slice::from_ref(&all), &[]);
        let ranges = ranges(&steps, all.end);
        file.check(&ranges, &[]);
        let kept: Vec<_> = file.group.file().schema().columns().iter().map(|_| Some(LeafCache::default())).collect();
        ranges.iter().for_each(|range| file.check(slice::from_ref(range), &kept));
    }

    /// A zero cuts off the rest of the page.
    #[test]
    fn damaged_pages_give_an_error_or_as_many_rows(
        file in files(),
        steps in steps(),
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..5),
    ) {
        let ranges = ranges(&steps, file.batch.num_rows());
        let mut decoder = file.decoder(&ranges, &[]);
        for column in 0..file.batch.num_columns() {
            let present = decoder.read_leaves(column).unwrap();
            for leaf in &present {
                decoder.pages.damage(*leaf, |bytes| {
                    for (at, change) in &changes {
                        match bytes.len() {
                            0 => break,
                            length if *change == 0 => bytes.truncate(at.index(length)),
                            length => bytes[at.index(length)] ^= change,
                        }
                    }
                });
            }
            let plan = decoder.plan(column, &present).ok().filter(|_| !present.is_empty());
            if let Some(Ok(found)) = plan.map(|plan| decoder.decode(column, &plan)) {
                prop_assert_eq!(found.rows(), decoder.rows());
            }
        }
    }
}

proptest! {
    #[test]
    fn any_bytes_give_as_many_values_as_asked_for_or_none(
        bytes: Vec<u8>,
        skipped in 0_usize..50,
        count in 0_usize..5000,
    ) {
        use PageEncoding::{Bits, Deltas, Ids, Large, Numbers, Strings};
        for encoding in [Numbers, Strings, Large, Deltas, Ids(8), Bits] {
            let Some(mut values) = PageValues::new(encoding, &bytes) else { continue };
            let mut decoded = DecodedValues::new(encoding, 0);
            let taken = values.skip(skipped).and_then(|()| values.take(count, &mut decoded));
            prop_assert!(taken.is_none() || decoded.len() == count, "{encoding:?}");
        }
    }

    #[test]
    fn any_bytes_are_a_dictionary_of_that_size_or_none(bytes: Vec<u8>, claimed: u32, few in 0_u32..20) {
        let integers = [DataType::Int8, DataType::Int32, DataType::UInt32, DataType::Int64, DataType::Float64];
        let others = [DataType::Timestamp(TimeUnit::Nanosecond, None), DataType::Utf8, DataType::Binary, DataType::BinaryView];
        for num_values in [claimed, few] {
            let buf = Bytes::from(bytes.clone());
            let page = Page::DictionaryPage { buf, num_values, encoding: Encoding::PLAIN, is_sorted: false };
            for data_type in integers.iter().chain(&others) {
                let values = dictionary_values(data_type, Some(&page), None).ok();
                prop_assert!(values.is_none_or(|values| values.len() == num_values as usize), "{data_type}");
            }
        }
    }
}
