//! Decodes the values of a chunk in the encodings that our encoder uses. The Parquet library is slower, because it
//! decodes every row before it drops the rows that are not selected.
//! Owns: selecting values by position, and building arrays.
//! Does not own: which rows have a value (`flat`, `lists`), dictionaries, reading pages, other encodings.

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BinaryViewBuilder, BooleanArray, FixedSizeBinaryArray, PrimitiveArray, StringArray,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{DataType, Int64Type, TimestampNanosecondType};

use super::Decoded;
use super::dictionary::{dictionary_values, take_string};
use super::support::{PageEncoding, SupportedLeaf};
use crate::column::{Column, EncodedColumn, packed, scatter};
use crate::delta::DeltaDecoder;
use crate::rle::RleDecoder;

/// The selected values that were decoded so far.
#[derive(Debug)]
pub(super) struct DecodedValues {
    encoding: PageEncoding,
    /// For each value its number in the dictionary or in `offsets`, or the bit itself.
    numbers: Vec<i32>,
    /// Plain strings, or ids.
    bytes: Vec<u8>,
    offsets: Vec<i32>,
    /// Delta-encoded integers.
    integers: Vec<i64>,
    /// Plain large values.
    large: Vec<Buffer>,
}

/// Reads the values of a page in order.
pub(super) enum PageValues<'a> {
    Numbers(RleDecoder<'a>),
    Strings(&'a [u8]),
    Large(&'a [u8]),
    Deltas(DeltaDecoder<'a>),
    Ids(&'a [u8], usize),
    /// Packed bits, and how many were consumed.
    Bits(&'a [u8], usize),
}

impl DecodedValues {
    /// Reserves memory for about `count` values.
    pub(super) fn new(encoding: PageEncoding, count: usize) -> Self {
        let (numbers, bytes, offsets, integers) = (Vec::new(), Vec::new(), vec![0], Vec::new());
        let mut decoded = Self { encoding, numbers, bytes, offsets, integers, large: Vec::new() };
        match encoding {
            PageEncoding::Numbers | PageEncoding::Strings | PageEncoding::Large | PageEncoding::Bits => {
                decoded.numbers.reserve_exact(count)
            }
            PageEncoding::Deltas => decoded.integers.reserve_exact(count),
            PageEncoding::Ids(size) => decoded.bytes.reserve_exact(count * size),
        }
        decoded
    }

    pub(super) const fn len(&self) -> usize {
        match self.encoding {
            PageEncoding::Numbers | PageEncoding::Strings | PageEncoding::Large | PageEncoding::Bits => {
                self.numbers.len()
            }
            PageEncoding::Deltas => self.integers.len(),
            PageEncoding::Ids(size) => self.bytes.len() / size,
        }
    }

    /// Builds the column. `valid` has a bit per row, set if the row has a value.
    pub(super) fn into_column(
        self,
        leaf: &SupportedLeaf<'_>,
        valid: Option<BooleanBuffer>,
    ) -> Decoded<Column> {
        let data_type = leaf.data_type;
        let nulls = valid.filter(|valid| valid.len() > self.len()).map(NullBuffer::new);
        let keyed = matches!(data_type, DataType::Dictionary(..));
        let array: ArrayRef = match (self.encoding, data_type) {
            (PageEncoding::Numbers, _) => {
                let values = dictionary_values(data_type, leaf.pages.dictionary, leaf.known)?;
                return Ok(Column::Encoded(EncodedColumn::try_new(self.numbers, nulls, values, keyed)?));
            }
            (PageEncoding::Strings, _) => {
                let offsets = OffsetBuffer::new(ScalarBuffer::from(self.offsets));
                let bytes = Buffer::from_vec(self.bytes);
                let texts: ArrayRef = match data_type {
                    DataType::Binary => Arc::new(BinaryArray::try_new(offsets, bytes, None)?),
                    _ => Arc::new(StringArray::try_new(offsets, bytes, None)?),
                };
                if keyed || nulls.is_some() {
                    return Ok(Column::Encoded(EncodedColumn::try_new(self.numbers, nulls, texts, keyed)?));
                }
                texts
            }
            (PageEncoding::Large, _) => {
                let values = views(self.large)?;
                return Ok(Column::Encoded(EncodedColumn::try_new(self.numbers, nulls, values, keyed)?));
            }
            (PageEncoding::Deltas, DataType::Timestamp(..)) => {
                let times = scatter(self.integers, nulls.as_ref());
                Arc::new(PrimitiveArray::<TimestampNanosecondType>::try_new(times.into(), nulls)?)
            }
            (PageEncoding::Deltas, _) => {
                let integers = scatter(self.integers, nulls.as_ref());
                Arc::new(PrimitiveArray::<Int64Type>::try_new(integers.into(), nulls)?)
            }
            (PageEncoding::Ids(size), _) => {
                let bytes = match &nulls {
                    Some(nulls) => scatter_ids(&self.bytes, size, nulls),
                    None => self.bytes,
                };
                Arc::new(FixedSizeBinaryArray::try_new(i32::try_from(size)?, Buffer::from_vec(bytes), nulls)?)
            }
            (PageEncoding::Bits, _) => {
                let bits = scatter(self.numbers, nulls.as_ref());
                Arc::new(BooleanArray::new(packed(&bits, |bit| bit != 0), nulls))
            }
        };
        Ok(Column::Array(array))
    }
}

impl<'a> PageValues<'a> {
    /// Reads the values of a page, which follow its levels. None if they have another encoding.
    pub(super) fn new(encoding: PageEncoding, bytes: &'a [u8]) -> Option<Self> {
        Some(match encoding {
            PageEncoding::Numbers => match bytes.split_first() {
                Some((width, numbers)) => PageValues::Numbers(RleDecoder::new(numbers, usize::from(*width))?),
                // The page has no value.
                None => PageValues::Numbers(RleDecoder::new(bytes, 0)?),
            },
            PageEncoding::Strings => PageValues::Strings(bytes),
            PageEncoding::Large => PageValues::Large(bytes),
            PageEncoding::Deltas => PageValues::Deltas(DeltaDecoder::new(bytes)?),
            PageEncoding::Ids(size) => PageValues::Ids(bytes, size),
            PageEncoding::Bits => PageValues::Bits(bytes, 0),
        })
    }

    pub(super) fn skip(&mut self, count: usize) -> Option<()> {
        match self {
            Self::Numbers(numbers) => numbers.skip(count),
            Self::Strings(rest) | Self::Large(rest) => {
                for _ in 0..count {
                    take_string(rest)?;
                }
                Some(())
            }
            Self::Deltas(deltas) => deltas.skip(count),
            Self::Ids(rest, size) => {
                *rest = rest.get(count.checked_mul(*size)?..)?;
                Some(())
            }
            Self::Bits(bytes, read) => {
                *read = read.checked_add(count).filter(|read| *read <= bytes.len() * 8)?;
                Some(())
            }
        }
    }

    /// Takes the values at these places, which ascend.
    pub(super) fn pick(mut self, places: &[usize], decoded: &mut DecodedValues) -> Option<()> {
        if let Self::Numbers(numbers) = self {
            return numbers.pick(places, &mut decoded.numbers);
        }
        let mut passed = 0;
        for run in places.chunk_by(|a, b| a + 1 == *b) {
            self.skip(run[0] - passed)?;
            self.take(run.len(), decoded)?;
            passed = run[0] + run.len();
        }
        Some(())
    }

    pub(super) fn take(&mut self, count: usize, decoded: &mut DecodedValues) -> Option<()> {
        let DecodedValues { numbers, bytes, offsets, integers, large, .. } = decoded;
        match self {
            Self::Deltas(deltas) => {
                let start = integers.len();
                integers.resize(start + count, 0);
                let mut places = integers[start..].iter_mut();
                deltas
                    .take(count, move |integer| places.next().into_iter().for_each(|place| *place = integer))
            }
            Self::Ids(rest, size) => {
                let (ids, after) = rest.split_at_checked(count.checked_mul(*size)?)?;
                bytes.extend_from_slice(ids);
                *rest = after;
                Some(())
            }
            Self::Numbers(numbers_left) => numbers_left.take(count, numbers),
            Self::Bits(bytes, read) => {
                let end = read.checked_add(count).filter(|end| *end <= bytes.len() * 8)?;
                numbers.extend((*read..end).map(|bit| i32::from(bytes[bit / 8] >> (bit % 8) & 1)));
                *read = end;
                Some(())
            }
            Self::Large(rest) => {
                for _ in 0..count {
                    numbers.push(i32::try_from(large.len()).ok()?);
                    large.push(take_string(rest)?.into());
                }
                Some(())
            }
            Self::Strings(rest) => {
                for _ in 0..count {
                    numbers.push(i32::try_from(offsets.len() - 1).ok()?);
                    bytes.extend_from_slice(take_string(rest)?);
                    offsets.push(i32::try_from(bytes.len()).ok()?);
                }
                Some(())
            }
        }
    }
}

/// Views of values with a buffer each.
fn views(values: Vec<Buffer>) -> Decoded<ArrayRef> {
    let mut builder = BinaryViewBuilder::with_capacity(values.len());
    for value in values {
        let length = u32::try_from(value.len())?;
        let block = builder.append_block(value);
        builder.try_append_view(block, 0, length)?;
    }
    Ok(Arc::new(builder.finish()))
}

/// Expands ids to one per row. Rows without one get zeros.
fn scatter_ids(ids: &[u8], size: usize, nulls: &NullBuffer) -> Vec<u8> {
    let mut rows = vec![0; nulls.len() * size];
    let mut rest = ids;
    for (start, end) in nulls.valid_slices() {
        let (ids, after) = rest.split_at((end - start) * size);
        rows[start * size..end * size].copy_from_slice(ids);
        rest = after;
    }
    rows
}
