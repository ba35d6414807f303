//! The description of a digest in a catalog.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use vivace_model::BlockId;

use crate::SectionKind;

/// Digests have the same kind of id as blocks.
pub type DigestId = BlockId;

/// What the catalog knows of a digest. It locates every part, so the file needs no footer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestMeta {
    /// The name of its file.
    pub id: DigestId,
    /// The blocks that it is derived from. Sections refer to them by position.
    pub blocks: Vec<BlockId>,
    /// Size of the file.
    pub bytes: u64,
    /// XXH3 of the whole file.
    pub(crate) checksum: u64,
    /// The sections by their [`SectionKind::format`].
    pub(crate) sections: BTreeMap<String, SectionMeta>,
}

/// Where a section and its parts are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SectionMeta {
    /// The bytes of the section in the file.
    pub(crate) range: Range<u64>,
    /// Locates the parts of the section. Each kind of section has its own encoding.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub(crate) header: Bytes,
}

impl DigestMeta {
    /// Whether it has the section in a format that this version reads.
    #[must_use]
    pub fn has(&self, kind: SectionKind) -> bool {
        self.header(kind).is_some()
    }

    /// Whether it has all sections that are made of blocks.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        SectionKind::OF_BLOCKS.into_iter().all(|kind| self.has(kind))
    }

    /// Whether its sections differ from those of any digest that is made: all of them, or only the indexes.
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        !self.has_exactly(&SectionKind::OF_BLOCKS) && !self.has_exactly(&SectionKind::INDEXES)
    }

    fn has_exactly(&self, kinds: &[SectionKind]) -> bool {
        self.sections.len() == kinds.len() && kinds.iter().all(|kind| self.has(*kind))
    }

    /// The header of a section; none if the digest lacks the section.
    #[must_use]
    pub fn header(&self, kind: SectionKind) -> Option<&Bytes> {
        self.sections.get(kind.format()).map(|section| &section.header)
    }

    /// Approximate memory use.
    pub(crate) fn memory_bytes(&self) -> usize {
        /// About the memory of the map of sections, without their headers.
        const MAP_BYTES: usize = 1024;

        let header_bytes: usize = self.sections.values().map(|section| section.header.len()).sum();
        let block_id_bytes = self.blocks.capacity() * size_of::<BlockId>();
        MAP_BYTES + block_id_bytes + header_bytes
    }
}

fn to_base64<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let encoded = String::deserialize(deserializer)?;
    let bytes = BASE64_STANDARD.decode(encoded).map_err(de::Error::custom)?;
    Ok(Bytes::from(bytes))
}
