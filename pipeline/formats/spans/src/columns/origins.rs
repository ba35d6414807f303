//! Resources and scopes of an open block. Each is decoded once, however many spans it has.

use std::hash::BuildHasher;

use arrow::buffer::Buffer;
use hashbrown::{DefaultHashBuilder, HashSet, HashTable};
use vivace_model::schema::LARGE_VALUE_BYTES;
use vivace_otlp::value::{AnyValue, key_value};
use vivace_otlp::view::{Resource, Scope};

use super::decode_error::DecodeError;

/// An attribute value that owns its bytes, in buffers that columns share.
#[derive(Clone, Debug)]
pub(crate) enum OwnedValue {
    Empty,
    /// UTF-8.
    String(Buffer),
    Bool(bool),
    Int(i64),
    Double(f64),
    Array(Buffer),
    KvList(Buffer),
    Bytes(Buffer),
}

impl OwnedValue {
    fn new(value: AnyValue<'_>) -> Result<Self, DecodeError> {
        value.check_nested()?;
        Ok(match value {
            AnyValue::Empty => Self::Empty,
            AnyValue::String(text) => Self::String(text.into()),
            AnyValue::Bool(value) => Self::Bool(value),
            AnyValue::Int(value) => Self::Int(value),
            AnyValue::Double(value) => Self::Double(value),
            AnyValue::Array(bytes) => Self::Array(bytes.into()),
            AnyValue::KvList(bytes) => Self::KvList(bytes.into()),
            AnyValue::Bytes(bytes) => Self::Bytes(bytes.into()),
        })
    }

    pub(crate) fn as_any(&self) -> AnyValue<'_> {
        match self {
            Self::Empty => AnyValue::Empty,
            Self::String(text) => AnyValue::String(text),
            Self::Bool(value) => AnyValue::Bool(*value),
            Self::Int(value) => AnyValue::Int(*value),
            Self::Double(value) => AnyValue::Double(*value),
            Self::Array(bytes) => AnyValue::Array(bytes),
            Self::KvList(bytes) => AnyValue::KvList(bytes),
            Self::Bytes(bytes) => AnyValue::Bytes(bytes),
        }
    }

    /// The buffer of a large value; none for other values.
    pub(crate) fn large(&self) -> Option<&Buffer> {
        match self {
            Self::String(bytes) | Self::Array(bytes) | Self::KvList(bytes) | Self::Bytes(bytes) => {
                Some(bytes).filter(|bytes| bytes.len() > LARGE_VALUE_BYTES)
            }
            Self::Empty | Self::Bool(_) | Self::Int(_) | Self::Double(_) => None,
        }
    }
}

/// An attribute of a resource or scope.
#[derive(Clone, Debug)]
pub(crate) struct OwnedAttribute {
    pub(crate) key: Box<str>,
    pub(crate) value: OwnedValue,
    /// Whether no earlier attribute has the same key.
    pub(crate) first: bool,
}

/// A resource or an instrumentation scope, with its schema URL.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// Name of a scope; empty for a resource.
    pub(crate) name: Box<str>,
    /// Version of a scope; empty for a resource.
    pub(crate) version: Box<str>,
    pub(crate) schema_url: Box<str>,
    pub(crate) attributes: Vec<OwnedAttribute>,
    pub(crate) dropped_attributes_count: u32,
}

/// The message that an [`Origin`] is decoded from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OriginKind {
    Resource,
    Scope,
}

impl Origin {
    fn decode(kind: OriginKind, message: &[u8], schema_url: &[u8]) -> Result<Self, DecodeError> {
        let mut origin = Self { schema_url: std::str::from_utf8(schema_url)?.into(), ..Self::default() };
        let mut keys: HashSet<&[u8]> = HashSet::new();
        let attribute = |attribute| -> Result<(), DecodeError> {
            let (key, value) = key_value(attribute)?;
            let first = keys.insert(key);
            let (key, value) = (std::str::from_utf8(key)?.into(), OwnedValue::new(value)?);
            origin.attributes.push(OwnedAttribute { key, value, first });
            Ok(())
        };
        origin.dropped_attributes_count = match kind {
            OriginKind::Resource => Resource::read(message, attribute)?.dropped_attributes,
            OriginKind::Scope => {
                let scope = Scope::read(message, attribute)?;
                origin.name = std::str::from_utf8(scope.name)?.into();
                origin.version = std::str::from_utf8(scope.version)?.into();
                scope.dropped_attributes
            }
        };
        Ok(origin)
    }

    fn memory_bytes(&self) -> usize {
        let value_bytes = |value: &OwnedValue| match value {
            OwnedValue::String(bytes)
            | OwnedValue::Array(bytes)
            | OwnedValue::KvList(bytes)
            | OwnedValue::Bytes(bytes) => bytes.len(),
            OwnedValue::Empty | OwnedValue::Bool(_) | OwnedValue::Int(_) | OwnedValue::Double(_) => 0,
        };
        let attributes = self.attributes.iter();
        128 + attributes
            .map(|OwnedAttribute { key, value, .. }| 56 + key.len() + value_bytes(value))
            .sum::<usize>()
    }
}

/// The encoded message of an origin.
#[derive(Debug)]
struct RawOrigin {
    message: Box<[u8]>,
    schema_url: Box<[u8]>,
}

/// Distinct origins of a block, looked up by their encoded bytes.
#[derive(Debug)]
pub(crate) struct Origins {
    kind: OriginKind,
    pub(crate) list: Vec<Origin>,
    raw: Vec<RawOrigin>,
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
    memory_bytes: usize,
}

impl Origins {
    pub(crate) fn new(kind: OriginKind) -> Self {
        Self {
            kind,
            list: Vec::new(),
            raw: Vec::new(),
            table: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            memory_bytes: 0,
        }
    }

    /// Number of the origin with these bytes. A new one is decoded.
    pub(crate) fn intern(&mut self, message: &[u8], schema_url: &[u8]) -> Result<u32, DecodeError> {
        let hash = self.hasher.hash_one((message, schema_url));
        let raw = &self.raw;
        let same =
            |&n: &u32| *raw[n as usize].message == *message && *raw[n as usize].schema_url == *schema_url;
        if let Some(&number) = self.table.find(hash, same) {
            return Ok(number);
        }
        let origin = Origin::decode(self.kind, message, schema_url)?;
        let number = self.list.len() as u32;
        self.memory_bytes += origin.memory_bytes() + message.len() + schema_url.len();
        self.list.push(origin);
        self.raw.push(RawOrigin { message: message.into(), schema_url: schema_url.into() });
        let (raw, hasher) = (&self.raw, &self.hasher);
        self.table.insert_unique(hash, number, |&n| {
            let RawOrigin { message, schema_url } = &raw[n as usize];
            hasher.hash_one((&**message, &**schema_url))
        });
        Ok(number)
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}
