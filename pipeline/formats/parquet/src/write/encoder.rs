//! Encodes the chunks of leaf columns. The Parquet library is slower: it hashes the string of each row to find a number
//! that the dictionary array already has, and compares it twice for the bounds. Here each value is handled once per
//! page.
//! Owns: which leaves are encoded here, and encoding their values.
//! Does not own: pages and their headers (`chunk`), which rows have a value (`flat_levels`, `list_levels`).

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, AsArray, BinaryViewArray, DictionaryArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Float64Type, Int8Type, Int32Type, Int64Type, TimestampNanosecondType,
    UInt32Type,
};
use hashbrown::HashMap;
use parquet::basic::{Compression, Encoding};
use parquet::bloom_filter::Sbbf;
use parquet::errors::ParquetError;
use parquet::file::properties::{WriterProperties, WriterPropertiesPtr};
use parquet::schema::types::{ColumnDescPtr, ColumnPath};

use super::chunk::{ChunkBuilder, EncodedChunk, PageLevels};
use super::numbering::{number_integers, renumber};
use super::page_size::PageSize;
use super::plain_value::{OrderedDouble, PlainValue};
use crate::column::EncodedColumn;
use crate::delta::put_deltas;
use crate::rle::{bit_width, put_numbers};

/// Maximum size of a chunk's dictionary. Beyond it, the Parquet library writes the rest of the chunk without one.
pub const DICTIONARY_BYTES_MAX: usize = 1 << 20;
/// Maximum size of a dictionary whose values repeat, far below the limit of a page.
const SHARED_BYTES_MAX: usize = 1 << 30;
/// A bloom filter starts with room for at most this many times its values, and is then folded to fit them.
const FILTER_ROOM: u64 = 4;
/// Ids get a dictionary if they repeat this often on average. A dictionary would make other ids a tenth larger.
const ID_RUN_MIN: usize = 3;
const NONE: u32 = u32::MAX;

/// How pages without a dictionary are encoded.
struct PageFormat<F> {
    encoding: Encoding,
    /// Bits of a value, see [`LeafValues::pages`].
    bits: Option<usize>,
    /// Appends the values of a page.
    put: F,
}

/// Why a column was not encoded here.
#[derive(Debug)]
pub(super) enum EncodeError {
    /// The Parquet library has to encode it.
    Unsupported,
    /// The Parquet library would fail, too.
    Failed(ParquetError),
}

impl From<ParquetError> for EncodeError {
    fn from(error: ParquetError) -> Self {
        Self::Failed(error)
    }
}

/// Encodes chunks, re-using its buffers.
pub(super) struct Encoder {
    properties: WriterPropertiesPtr,
    /// Most rows of a page of few bytes.
    pub(super) long_page_rows_max: usize,
    compressor: zstd::bulk::Compressor<'static>,
    /// For each non-null value its number in the chunk's dictionary.
    numbers: Vec<u32>,
    /// For each number the last page that has it.
    seen_in: Vec<u32>,
    content: Vec<u8>,
}

/// The non-null values of a leaf.
pub(super) trait LeafValues {
    /// Replaces the content of `out` by `map` of the array index of each non-null value, in order.
    fn map_into<T>(&self, out: &mut Vec<T>, map: impl FnMut(usize) -> T);

    /// The non-null ones of an array's values.
    fn gather<'v, T: Copy>(&self, values: &'v [T]) -> Cow<'v, [T]> {
        self.copy(values).into()
    }

    /// As [`Self::gather`], always as a copy.
    fn copy<T: Copy>(&self, values: &[T]) -> Vec<T> {
        let mut copy = Vec::new();
        self.map_into(&mut copy, |place| values[place]);
        copy
    }

    /// The pages, for values of about this many bits; none for numbers, whose pages are skipped by their bounds.
    fn pages(&self, value_bits: Option<usize>) -> impl Iterator<Item = impl PageLevels>;
}

impl Encoder {
    /// Takes the rows of a page and the compression from the properties of all columns.
    pub(super) fn new(properties: WriterPropertiesPtr) -> Result<Self, ParquetError> {
        let Compression::ZSTD(level) = properties.compression(&ColumnPath::new(Vec::new())) else {
            return Err(ParquetError::General("columns are compressed with zstd only".into()));
        };
        Ok(Self {
            long_page_rows_max: 0,
            properties,
            compressor: zstd::bulk::Compressor::new(level.compression_level())?,
            numbers: Vec::new(),
            seen_in: Vec::new(),
            content: Vec::new(),
        })
    }

    /// The properties of the file.
    pub(super) const fn properties(&self) -> &WriterPropertiesPtr {
        &self.properties
    }

    /// The limits of a leaf's pages.
    pub(super) fn page_size(&self, leaf: &ColumnDescPtr) -> PageSize {
        let rows = self.properties.column_data_page_row_count_limit(leaf.path());
        let is_usual = rows == self.properties.data_page_row_count_limit();
        PageSize { rows, rows_max: if is_usual { self.long_page_rows_max } else { rows } }
    }

    /// Encodes a leaf.
    pub(super) fn encode(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &dyn Array,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let dictionary = self.properties.dictionary_enabled(leaf.path());
        let is_delta =
            !dictionary && self.properties.encoding(leaf.path()) == Some(Encoding::DELTA_BINARY_PACKED);
        match array.data_type() {
            DataType::Boolean => {
                let bits = array.as_boolean();
                self.bits(leaf, |place| bits.value(place), cells)
            }
            DataType::FixedSizeBinary(8) => self.ids::<8>(leaf, array, cells, dictionary),
            DataType::FixedSizeBinary(16) => self.ids::<16>(leaf, array, cells, dictionary),
            DataType::Int64 if is_delta => self.deltas::<Int64Type>(leaf, array, cells),
            DataType::Timestamp(..) if is_delta => self.deltas::<TimestampNanosecondType>(leaf, array, cells),
            DataType::Dictionary(..) => self.strings(leaf, array.as_dictionary(), cells),
            _ if !dictionary => Err(EncodeError::Unsupported),
            DataType::Utf8 => {
                let texts = array.as_string::<i32>();
                self.hashed(leaf, |place| texts.value(place), cells)
            }
            DataType::Binary => {
                let bytes = array.as_binary::<i32>();
                self.hashed(leaf, |place| bytes.value(place), cells)
            }
            DataType::BinaryView => self.shared(leaf, array.as_binary_view(), cells),
            DataType::Float64 => {
                let doubles = array.as_primitive::<Float64Type>().values();
                // Bounds exclude NaN, and a page with only NaN has no bounds.
                if doubles.iter().any(|double| double.is_nan()) {
                    return Err(EncodeError::Unsupported);
                }
                self.hashed(leaf, |place| OrderedDouble(doubles[place]), cells)
            }
            DataType::Int8 => {
                let integers = array.as_primitive::<Int8Type>().values();
                self.hashed(leaf, |place| i32::from(integers[place]), cells)
            }
            DataType::Int32 => self.integers::<Int32Type>(leaf, array, cells),
            DataType::UInt32 => self.integers::<UInt32Type>(leaf, array, cells),
            DataType::Int64 => self.integers::<Int64Type>(leaf, array, cells),
            DataType::Timestamp(..) => self.integers::<TimestampNanosecondType>(leaf, array, cells),
            _ => Err(EncodeError::Unsupported),
        }
    }

    /// Encodes the strings of a dictionary array.
    fn strings(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &DictionaryArray<Int32Type>,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let places = renumber(&cells.gather(array.keys().values()), array.values().len(), &mut self.numbers);
        self.values_of(leaf, cells, array.values(), &places)
    }

    /// Encodes a column whose rows refer to values by number.
    pub(super) fn encode_numbers(
        &mut self,
        leaf: &ColumnDescPtr,
        column: &EncodedColumn,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        if !self.properties.dictionary_enabled(leaf.path()) && *column.values().data_type() != DataType::Utf8
        {
            return Err(EncodeError::Unsupported);
        }
        let places = renumber(column.numbers(), column.values().len(), &mut self.numbers);
        self.values_of(leaf, cells, column.values(), &places)
    }

    /// Encodes `self.numbers` and the array values they refer to.
    fn values_of(
        &mut self,
        leaf: &ColumnDescPtr,
        cells: &impl LeafValues,
        array: &dyn Array,
        places: &[usize],
    ) -> Result<EncodedChunk, EncodeError> {
        fn pick<T: ArrowPrimitiveType>(array: &dyn Array, places: &[usize]) -> Vec<T::Native> {
            let values = array.as_primitive::<T>().values();
            places.iter().map(|place| values[*place]).collect()
        }
        match array.data_type() {
            DataType::Utf8 => {
                let texts = array.as_string::<i32>();
                let values: Vec<&str> = places.iter().map(|place| texts.value(*place)).collect();
                self.texts(leaf, cells, &values)
            }
            DataType::Int32 => self.dictionary(leaf, cells, &pick::<Int32Type>(array, places)),
            DataType::UInt32 => self.dictionary(leaf, cells, &pick::<UInt32Type>(array, places)),
            DataType::Int64 => self.dictionary(leaf, cells, &pick::<Int64Type>(array, places)),
            DataType::Float64 => {
                let doubles = pick::<Float64Type>(array, places);
                if doubles.iter().any(|double| double.is_nan()) {
                    return Err(EncodeError::Unsupported);
                }
                let values: Vec<OrderedDouble> = doubles.into_iter().map(OrderedDouble).collect();
                self.dictionary(leaf, cells, &values)
            }
            _ => Err(EncodeError::Unsupported),
        }
    }

    fn integers<T>(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &dyn Array,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError>
    where
        T: ArrowPrimitiveType,
        T::Native: PlainValue + Into<i64>,
    {
        let values = number_integers(&cells.gather(array.as_primitive::<T>().values()), &mut self.numbers);
        self.dictionary(leaf, cells, &values)
    }

    /// Encodes columns with few distinct values.
    fn hashed<V: PlainValue>(
        &mut self,
        leaf: &ColumnDescPtr,
        value: impl Fn(usize) -> V,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let mut number_of = HashMap::new();
        let mut values = Vec::new();
        // Equal neighbours are frequent, and are not hashed.
        let mut last = None;
        cells.map_into(&mut self.numbers, |place| {
            let value = value(place);
            let number = match last {
                Some((same, number)) if same == value => number,
                _ => *number_of.entry(value).or_insert_with(|| {
                    values.push(value);
                    values.len() as u32 - 1
                }),
            };
            last = Some((value, number));
            number
        });
        self.dictionary(leaf, cells, &values)
    }

    /// Encodes views of large values. If rows share them, each is stored once in the dictionary, whatever its size.
    /// Others are left to the Parquet library, which limits pages by bytes.
    fn shared(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &BinaryViewArray,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let (mut by_view, mut by_content) = (HashMap::new(), HashMap::new());
        let mut values: Vec<&[u8]> = Vec::new();
        cells.map_into(&mut self.numbers, |place| {
            let view = array.views()[place];
            *by_view.entry(view).or_insert_with(|| {
                let value = array.value(place);
                *by_content.entry(value).or_insert_with(|| {
                    values.push(value);
                    values.len() as u32 - 1
                })
            })
        });
        self.texts(leaf, cells, &values)
    }

    /// Encodes `self.numbers` and the strings they refer to. Strings that repeat get a dictionary of any size, since
    /// without one they would take many times the memory that they take now.
    fn texts<V: PlainValue + AsRef<[u8]>>(
        &mut self,
        leaf: &ColumnDescPtr,
        cells: &impl LeafValues,
        values: &[V],
    ) -> Result<EncodedChunk, EncodeError> {
        let is_enabled = self.properties.dictionary_enabled(leaf.path());
        let plain_bytes = |value: &V| size_of::<u32>() + value.as_ref().len();
        let distinct_bytes: usize = values.iter().map(plain_bytes).sum();
        if is_enabled && distinct_bytes <= DICTIONARY_BYTES_MAX {
            return self.dictionary(leaf, cells, values);
        }

        let all_bytes: usize = self.numbers.iter().map(|number| plain_bytes(&values[*number as usize])).sum();
        if all_bytes < 2 * distinct_bytes.max(DICTIONARY_BYTES_MAX) {
            return Err(EncodeError::Unsupported);
        }
        self.dictionary_within(leaf, cells, values, SHARED_BYTES_MAX)
    }

    /// Encodes `self.numbers` and the values they refer to.
    fn dictionary<V: PlainValue>(
        &mut self,
        leaf: &ColumnDescPtr,
        cells: &impl LeafValues,
        values: &[V],
    ) -> Result<EncodedChunk, EncodeError> {
        self.dictionary_within(leaf, cells, values, DICTIONARY_BYTES_MAX)
    }

    fn dictionary_within<V: PlainValue>(
        &mut self,
        leaf: &ColumnDescPtr,
        cells: &impl LeafValues,
        values: &[V],
        bytes_max: usize,
    ) -> Result<EncodedChunk, EncodeError> {
        let content = &mut self.content;
        content.clear();
        for value in values {
            value.put(content);
            if content.len() > bytes_max {
                return Err(EncodeError::Unsupported);
            }
        }
        let compression = self.properties.compression(leaf.path());
        let mut chunk = ChunkBuilder::new(Arc::clone(leaf), compression, &mut self.compressor);
        chunk.dictionary(content, values.len())?;
        let width = bit_width(values.len());
        self.seen_in.clear();
        self.seen_in.resize(values.len(), NONE);
        let mut rest = &self.numbers[..];
        let are_numbers = values.len() > 1 && values[0].string_bytes().is_none();
        for (page, index) in cells.pages((!are_numbers).then_some(width as usize)).zip(0_u32..) {
            let (numbers, more) = rest.split_at(page.counts().values);
            rest = more;
            content.clear();
            page.put(content);
            content.push(width as u8);
            put_numbers(content, numbers, width);
            chunk.unencoded(numbers.iter().map(|number| values[*number as usize]));
            if numbers.len() == self.numbers.len() {
                chunk.page(content, Encoding::RLE_DICTIONARY, &page, bounds(values.iter().copied()))?;
                continue;
            }
            let distinct = numbers.iter().filter_map(|&number| {
                let seen_in = &mut self.seen_in[number as usize];
                (*seen_in != index).then(|| {
                    *seen_in = index;
                    values[number as usize]
                })
            });
            // The first rows of a page mostly have all values.
            chunk.page(content, Encoding::RLE_DICTIONARY, &page, bounds(distinct.take(values.len())))?;
        }
        Ok(chunk.finish(bloom_filter(&self.properties, leaf, values.iter().copied())?)?)
    }

    /// Encodes ids: plainly, unless a dictionary is allowed and they come in runs.
    fn ids<const N: usize>(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &dyn Array,
        cells: &impl LeafValues,
        dictionary: bool,
    ) -> Result<EncodedChunk, EncodeError> {
        let array = array.as_fixed_size_binary();
        assert_eq!(array.value_data().len(), N * array.len(), "the values of a slice are those of its rows");
        let (all, _) = array.value_data().as_chunks::<N>();
        let ids = cells.gather(all);
        // In sorted columns, equal ids are neighbours.
        let runs = ids.chunk_by(|a, b| a == b).map(|same| same[0]);
        let runs_max = (ids.len() / ID_RUN_MIN).min(DICTIONARY_BYTES_MAX / N);
        if dictionary && runs.clone().nth(runs_max).is_none() {
            return self.hashed(leaf, |place| all[place], cells);
        }
        let filter = bloom_filter(&self.properties, leaf, runs)?;
        let put = |ids: &[[u8; N]], out: &mut Vec<u8>| out.extend_from_slice(ids.as_flattened());
        let format = PageFormat { encoding: Encoding::PLAIN, bits: Some(8 * N), put };
        self.plain(leaf, cells, &ids, format, filter)
    }

    /// Encodes booleans as bits.
    fn bits(
        &mut self,
        leaf: &ColumnDescPtr,
        value: impl Fn(usize) -> bool,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let mut bits = Vec::new();
        cells.map_into(&mut bits, value);
        let byte = |bits: &[bool]| bits.iter().rev().fold(0, |byte, bit| byte << 1 | u8::from(*bit));
        let put = |bits: &[bool], out: &mut Vec<u8>| out.extend(bits.chunks(8).map(byte));
        let format = PageFormat { encoding: Encoding::PLAIN, bits: Some(1), put };
        self.plain(leaf, cells, &bits, format, None)
    }

    /// Encodes integers by their differences.
    fn deltas<T: ArrowPrimitiveType<Native = i64>>(
        &mut self,
        leaf: &ColumnDescPtr,
        array: &dyn Array,
        cells: &impl LeafValues,
    ) -> Result<EncodedChunk, EncodeError> {
        let integers = cells.gather(array.as_primitive::<T>().values());
        let filter = bloom_filter(&self.properties, leaf, integers.iter().copied())?;
        let format = PageFormat { encoding: Encoding::DELTA_BINARY_PACKED, bits: None, put: put_deltas };
        self.plain(leaf, cells, &integers, format, filter)
    }

    /// Encodes values without a dictionary.
    fn plain<V: PlainValue>(
        &mut self,
        leaf: &ColumnDescPtr,
        cells: &impl LeafValues,
        values: &[V],
        format: PageFormat<impl Fn(&[V], &mut Vec<u8>)>,
        filter: Option<Sbbf>,
    ) -> Result<EncodedChunk, EncodeError> {
        let compression = self.properties.compression(leaf.path());
        let mut chunk = ChunkBuilder::new(Arc::clone(leaf), compression, &mut self.compressor);
        let mut rest = values;
        for page in cells.pages(format.bits) {
            let (values, more) = rest.split_at(page.counts().values);
            rest = more;
            self.content.clear();
            page.put(&mut self.content);
            (format.put)(values, &mut self.content);
            chunk.page(&self.content, format.encoding, &page, bounds(values.iter().copied()))?;
        }
        Ok(chunk.finish(filter)?)
    }
}

/// The filter of a chunk's distinct values, if its column has filters. The properties may count those of the full file.
fn bloom_filter<V: PlainValue>(
    properties: &WriterProperties,
    leaf: &ColumnDescPtr,
    values: impl Iterator<Item = V>,
) -> Result<Option<Sbbf>, ParquetError> {
    let Some(properties) = properties.bloom_filter_properties(leaf.path()) else { return Ok(None) };
    let values: Vec<V> = values.collect();
    let room = properties.ndv().min(FILTER_ROOM * values.len().max(1) as u64);
    let mut filter = Sbbf::new_with_ndv_fpp(room, properties.fpp())?;
    values.into_iter().for_each(|value| value.with_bytes(|bytes| filter.insert(bytes)));
    filter.fold_to_target_fpp(properties.fpp());
    Ok(Some(filter))
}

fn bounds<V: PlainValue>(mut values: impl Iterator<Item = V>) -> Option<(V, V)> {
    let first = values.next()?;
    Some(values.fold((first, first), |(min, max), value| (min.min(value), max.max(value))))
}
