//! Which columns our decoders support. The Parquet library decodes all others.

use std::sync::OnceLock;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, TimeUnit};
use parquet::basic::{Encoding, Type};
use parquet::column::page::Page;
use parquet::schema::types::ColumnDescriptor;

use super::pages::ChunkPages;
use crate::column::is_string_dictionary;

/// Why the Parquet library has to decode a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unsupported {
    /// The column is neither flat nor a nullable list of structs.
    Structure,
    /// The column's Arrow type or physical type is not supported.
    Type,
    /// Pages have another encoding, or several.
    Encoding,
}

/// The encoding of a chunk's pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageEncoding {
    /// Numbers of dictionary values.
    Numbers,
    /// Strings with a length prefix.
    Strings,
    /// Large values with a length prefix. Each gets its own buffer.
    Large,
    /// Delta-encoded integers.
    Deltas,
    /// Plain ids of this size.
    Ids(usize),
    /// Booleans.
    Bits,
}

/// A leaf column that our decoders support.
#[derive(Clone, Copy, Debug)]
pub(super) struct SupportedLeaf<'a> {
    pub(super) column: &'a ColumnDescriptor,
    pub(super) data_type: &'a DataType,
    pub(super) encoding: PageEncoding,
    pub(super) pages: ChunkPages<'a>,
    /// Keeps the values of its dictionary while the row group is read in parts.
    pub(super) known: Option<&'a OnceLock<ArrayRef>>,
}

impl<'a> SupportedLeaf<'a> {
    pub(super) fn new(
        column: &'a ColumnDescriptor,
        data_type: &'a DataType,
        pages: ChunkPages<'a>,
        known: Option<&'a OnceLock<ArrayRef>>,
    ) -> Result<Self, Unsupported> {
        if !is_supported(column, data_type) {
            return Err(Unsupported::Type);
        }
        let mut encodings = pages.pages().map(|(_, page)| encoding(column.physical_type(), data_type, page));
        let encoding = encodings.next().flatten().ok_or(Unsupported::Encoding)?;
        if !encodings.all(|other| other == Some(encoding)) {
            return Err(Unsupported::Encoding);
        }
        Ok(Self { column, data_type, encoding, pages, known })
    }
}

fn is_supported(column: &ColumnDescriptor, data_type: &DataType) -> bool {
    match (column.physical_type(), data_type) {
        (Type::BYTE_ARRAY, DataType::Utf8 | DataType::Binary | DataType::BinaryView) => true,
        (Type::BYTE_ARRAY, found) => is_string_dictionary(found),
        (Type::BOOLEAN, DataType::Boolean) => true,
        (Type::INT32, DataType::Int8 | DataType::Int32 | DataType::UInt32)
        | (Type::INT64, DataType::Int64 | DataType::Timestamp(TimeUnit::Nanosecond, None))
        | (Type::DOUBLE, DataType::Float64) => true,
        (Type::FIXED_LEN_BYTE_ARRAY, DataType::FixedSizeBinary(size)) => {
            *size > 0 && column.type_length() == *size
        }
        _ => false,
    }
}

fn encoding(physical: Type, data_type: &DataType, page: &Page) -> Option<PageEncoding> {
    match page {
        Page::DataPage { encoding: Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY, .. } => {
            Some(PageEncoding::Numbers)
        }
        Page::DataPage { encoding: Encoding::PLAIN, .. } if physical == Type::BYTE_ARRAY => {
            Some(if *data_type == DataType::BinaryView { PageEncoding::Large } else { PageEncoding::Strings })
        }
        Page::DataPage { encoding: Encoding::DELTA_BINARY_PACKED, .. } if physical == Type::INT64 => {
            Some(PageEncoding::Deltas)
        }
        Page::DataPage { encoding: Encoding::PLAIN, .. } => match data_type {
            DataType::FixedSizeBinary(size) => usize::try_from(*size).ok().map(PageEncoding::Ids),
            DataType::Boolean => Some(PageEncoding::Bits),
            _ => None,
        },
        _ => None,
    }
}

/// The types of the leaves of a list column.
pub(super) fn leaf_types(column: &Field) -> Result<Vec<&DataType>, Unsupported> {
    let mut types = Vec::new();
    add_leaf_types(column, &mut types)?;
    Ok(types)
}

fn add_leaf_types<'a>(field: &'a Field, types: &mut Vec<&'a DataType>) -> Result<(), Unsupported> {
    match field.data_type() {
        DataType::List(item) => match item.data_type() {
            DataType::Struct(fields) if field.is_nullable() && !item.is_nullable() => {
                fields.iter().try_for_each(|field| add_leaf_types(field, types))
            }
            _ => Err(Unsupported::Structure),
        },
        DataType::Struct(_) => Err(Unsupported::Structure),
        leaf => {
            types.push(leaf);
            Ok(())
        }
    }
}
