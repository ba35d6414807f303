//! What the footer says of a column chunk, as far as reading it needs that.

use std::ops::Range;

use bytes::Bytes;
use parquet::basic::{Encoding, PageType};
use vivace_thrift::{Thrift, ThriftError, Type};

/// A leaf column in a row group. Ranges are of the file, and empty for what is not there.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    /// Its dictionary and its pages.
    pub range: Range<u64>,
    /// Their size when they are decompressed.
    pub uncompressed_bytes: u64,
    /// The length of all its strings, however often they repeat; 0 if the footer does not tell.
    pub string_bytes: u64,
    /// Number of values and nulls. A list may have more than the row group has rows.
    pub values: u64,
    /// No value is less than this one, which is encoded plainly and without a length.
    pub min: Option<Bytes>,
    /// No value is greater than this one.
    pub max: Option<Bytes>,
    /// Number of nulls.
    pub nulls: Option<u64>,
    /// Its bloom filter.
    pub filter: Range<u64>,
    /// Its column index.
    pub column_index: Range<u64>,
    /// Its offset index.
    pub offset_index: Range<u64>,
    /// The format's number of the compression.
    pub(crate) codec: u64,
    /// A bit for each encoding of its data pages, or 0 if the footer does not list them.
    encodings: u32,
    /// Where the start of the bloom filter is written in the footer.
    pub(super) filter_field: Range<usize>,
}

/// The integer fields of a struct, by id.
#[derive(Default)]
struct Integers([Option<u64>; 16]);

impl Integers {
    /// The id must be below 16.
    fn read(&mut self, thrift: &mut Thrift<'_>, id: i16, of: Type) -> Result<(), ThriftError> {
        self.0[id as usize] = Some(thrift.unsigned(of)?);
        Ok(())
    }

    /// The range that two fields give as start and length. Both are below 2^63.
    fn range(&self, start: usize, length: usize) -> Option<Range<u64>> {
        self.0[start].zip(self.0[length]).map(|(start, length)| start..start + length)
    }
}

impl Chunk {
    /// Reads a `ColumnChunk` from `footer`. Without the footer, only the places of its page indexes are read.
    pub(crate) fn read(thrift: &mut Thrift<'_>, footer: Option<&Bytes>) -> Result<Self, ThriftError> {
        let (mut chunk, mut integers) = (footer.is_none().then(Self::default), Integers::default());
        thrift.fields(|thrift, id, of| match (id, of, footer) {
            (3, Type::Struct, Some(footer)) => Self::of_metadata(thrift, footer).map(|found| chunk = found),
            (4..=7, ..) => integers.read(thrift, id, of),
            _ => thrift.skip(of),
        })?;
        let (offset_index, column_index) = (integers.range(4, 5), integers.range(6, 7));
        Ok(Self {
            offset_index: offset_index.unwrap_or_default(),
            column_index: column_index.unwrap_or_default(),
            ..chunk.ok_or_else(|| thrift.wrong("the metadata of a column are incomplete"))?
        })
    }

    /// Reads a `ColumnMetaData`; none if it lacks a required field.
    fn of_metadata(thrift: &mut Thrift<'_>, footer: &Bytes) -> Result<Option<Self>, ThriftError> {
        let (mut chunk, mut integers) = (Self::default(), Integers::default());
        thrift.fields(|thrift, id, of| match (id, of) {
            (4..=7 | 9 | 11 | 15, _) => integers.read(thrift, id, of),
            (12, Type::Struct) => chunk.read_statistics(thrift, footer),
            (13, Type::List) => thrift.structs(|thrift| chunk.read_encoding(thrift)),
            (16, Type::Struct) => chunk.read_sizes(thrift),
            (14, _) => {
                let start = thrift.position();
                integers.read(thrift, id, of).map(|()| chunk.filter_field = start..thrift.position())
            }
            _ => thrift.skip(of),
        })?;
        Ok(chunk.with_integers(&integers))
    }

    fn with_integers(self, integers: &Integers) -> Option<Self> {
        Some(Self {
            // A chunk begins with its dictionary, or else with its first page.
            range: integers.range(11, 7).or_else(|| integers.range(9, 7))?,
            uncompressed_bytes: integers.0[6]?,
            values: integers.0[5].unwrap_or(0),
            filter: integers.range(14, 15).unwrap_or_default(),
            codec: integers.0[4]?,
            ..self
        })
    }

    fn read_statistics(&mut self, thrift: &mut Thrift<'_>, footer: &Bytes) -> Result<(), ThriftError> {
        thrift.fields(|thrift, id, of| match (id, of) {
            (3, _) => thrift.unsigned(of).map(|nulls| self.nulls = Some(nulls)),
            (5, Type::Bytes) => thrift.bytes().map(|max| self.max = Some(footer.slice_ref(max))),
            (6, Type::Bytes) => thrift.bytes().map(|min| self.min = Some(footer.slice_ref(min))),
            _ => thrift.skip(of),
        })
    }

    /// Reads a `SizeStatistics`.
    fn read_sizes(&mut self, thrift: &mut Thrift<'_>) -> Result<(), ThriftError> {
        thrift.fields(|thrift, id, of| match id {
            1 => thrift.unsigned(of).map(|bytes| self.string_bytes = bytes),
            _ => thrift.skip(of),
        })
    }

    /// Reads a `PageEncodingStats`.
    fn read_encoding(&mut self, thrift: &mut Thrift<'_>) -> Result<(), ThriftError> {
        let mut integers = Integers::default();
        thrift.fields(|thrift, id, of| match id {
            1 | 2 => integers.read(thrift, id, of),
            _ => thrift.skip(of),
        })?;

        match (integers.0[1], integers.0[2]) {
            (Some(page), Some(_)) if page == PageType::DICTIONARY_PAGE as u64 => {}
            (Some(_), Some(encoding @ 0..32)) => self.encodings |= 1 << encoding,
            _ => return Err(thrift.wrong("the encoding of pages is unknown")),
        }
        Ok(())
    }

    /// Whether all pages are known to refer to the dictionary.
    #[must_use]
    pub const fn all_in_dictionary(&self) -> bool {
        let of_dictionary = bit(Encoding::RLE_DICTIONARY) | bit(Encoding::PLAIN_DICTIONARY);
        self.encodings != 0 && self.encodings & !of_dictionary == 0
    }

    /// Whether a data page may have this encoding. A page names it in its header, which older files do not protect.
    pub(crate) const fn allows_encoding(&self, encoding: Encoding) -> bool {
        self.encodings == 0 || self.encodings & bit(encoding) != 0
    }

    /// The least and the greatest value of a type of `N` bytes; none if they are unknown.
    #[must_use]
    pub fn bounds<const N: usize, T>(&self, value: impl Fn([u8; N]) -> T) -> Option<(T, T)> {
        let bound = |bytes: &Option<Bytes>| bytes.as_deref()?.try_into().ok().map(&value);
        bound(&self.min).zip(bound(&self.max))
    }
}

const fn bit(encoding: Encoding) -> u32 {
    1 << encoding as u32
}
