//! Resources and scopes of an open block. Each is decoded once, however many spans and open blocks have it.

use std::hash::Hash;
use std::mem::discriminant;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};

use arrow::buffer::Buffer;
use hashbrown::{HashMap, HashSet};
use vivace_model::TenantId;
use vivace_model::schema::LARGE_VALUE_BYTES;
use vivace_otlp::value::{AnyValue, key_value};
use vivace_otlp::view::{Resource, Scope};
use xxhash_rust::xxh3::Xxh3Default;

use super::decode_error::DecodeError;
use crate::duplicates::Context;

/// The origins of all open blocks of the process. Hashing gives each partition of a tenant nearly the same ones.
static SHARED: LazyLock<Mutex<SharedOrigins>> = LazyLock::new(Mutex::default);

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
    /// A hash of the keys and types of its attributes, in order, and of which are large. Most pods agree in it.
    pub(super) layout: u128,
    memory_bytes: usize,
}

/// The message that an [`Origin`] is decoded from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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
        origin.layout = origin.hash_of_layout();
        origin.memory_bytes = origin.estimated_bytes();
        Ok(origin)
    }

    fn hash_of_layout(&self) -> u128 {
        let mut hasher = Xxh3Default::new();
        for OwnedAttribute { key, value, .. } in &self.attributes {
            (key, discriminant(value), value.large().is_some()).hash(&mut hasher);
        }
        hasher.digest128()
    }

    fn estimated_bytes(&self) -> usize {
        let value_bytes = |value: &OwnedValue| match value {
            OwnedValue::String(bytes)
            | OwnedValue::Array(bytes)
            | OwnedValue::KvList(bytes)
            | OwnedValue::Bytes(bytes) => bytes.len(),
            OwnedValue::Empty | OwnedValue::Bool(_) | OwnedValue::Int(_) | OwnedValue::Double(_) => 0,
        };
        let attributes = self.attributes.iter();
        let attribute_bytes: usize =
            attributes.map(|OwnedAttribute { key, value, .. }| 112 + key.len() + value_bytes(value)).sum();
        256 + self.name.len() + self.version.len() + self.schema_url.len() + attribute_bytes
    }
}

/// It keeps no origin alive, so nothing of a block stays after that.
#[derive(Debug, Default)]
struct SharedOrigins {
    origins: HashMap<SharedKey, Weak<Origin>>,
    /// At this size, the entries of origins that are gone are dropped.
    sweep_at: usize,
}

type SharedKey = (TenantId, OriginKind, Context);

impl SharedOrigins {
    fn insert(&mut self, key: SharedKey, origin: &Arc<Origin>) {
        if self.origins.len() >= self.sweep_at {
            self.origins.retain(|_, origin| origin.strong_count() > 0);
            self.sweep_at = 2 * self.origins.len();
            self.origins.shrink_to(self.sweep_at);
        }
        self.origins.insert(key, Arc::downgrade(origin));
    }
}

/// Distinct origins of a block, looked up by the hash of their encoded bytes.
#[derive(Debug)]
pub(crate) struct Origins {
    tenant: TenantId,
    kind: OriginKind,
    pub(crate) list: Vec<Arc<Origin>>,
    numbers: HashMap<Context, u32>,
    /// As if no other block shared them.
    memory_bytes: usize,
}

impl Origins {
    pub(crate) fn new(tenant: TenantId, kind: OriginKind) -> Self {
        Self { tenant, kind, list: Vec::new(), numbers: HashMap::new(), memory_bytes: 0 }
    }

    /// Number of the origin with this message and schema URL, whose `hash` is [`Context::of`] them.
    pub(crate) fn intern(&mut self, hash: Context, header: [&[u8]; 2]) -> Result<u32, DecodeError> {
        if let Some(&number) = self.numbers.get(&hash) {
            return Ok(number);
        }

        let origin = self.shared(hash, header)?;
        let number = self.list.len() as u32;
        self.memory_bytes += origin.memory_bytes;
        self.list.push(origin);
        self.numbers.insert(hash, number);
        Ok(number)
    }

    /// The origin as another block has it, or else decoded.
    fn shared(&self, hash: Context, [message, schema_url]: [&[u8]; 2]) -> Result<Arc<Origin>, DecodeError> {
        let shared = || SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (self.tenant.clone(), self.kind, hash);
        let known = shared().origins.get(&key).and_then(Weak::upgrade);
        if let Some(origin) = known {
            return Ok(origin);
        }

        let origin = Arc::new(Origin::decode(self.kind, message, schema_url)?);
        shared().insert(key, &origin);
        Ok(origin)
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_open_blocks_of_one_tenant_share_an_origin() {
        let header: [&[u8]; 2] = [b"", b"https://schema.example/shared"];
        let origin_of = |tenant: &str| {
            let mut origins = Origins::new(tenant.parse().unwrap(), OriginKind::Resource);
            assert_eq!([0, 1].map(|_| origins.intern(Context::of(header), header).unwrap()), [0, 0]);
            origins.list.remove(0)
        };

        let first = origin_of("a");
        assert!(Arc::ptr_eq(&first, &origin_of("a")));
        assert!(!Arc::ptr_eq(&first, &origin_of("b")));
        assert!(Arc::into_inner(first).is_some());
    }
}
