//! The list of the digests of a tenant and partition, and the rule for which of them a query may use.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::DigestSection;

use crate::{DigestId, DigestMeta, SectionKind};

/// A catalog with more JSON counts as damaged.
const JSON_BYTES_MAX: u64 = 64 << 20;
const ZSTD_LEVEL: i32 = 1;

/// The digests of a tenant and partition. It may be out of date: only the ledger says which blocks are live.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestCatalog {
    /// The digests that queries may use, the oldest first.
    pub digests: Vec<Arc<DigestMeta>>,
    /// The digests that were replaced. Their files stay for queries with an older catalog.
    pub retired: Vec<RetiredDigest>,
}

/// A digest that waits for its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredDigest {
    /// The name of its file.
    pub id: DigestId,
    /// When it was replaced.
    pub since: UnixNanos,
}

/// Blocks, divided by the digest that answers for them.
#[derive(Clone, Debug, Default)]
pub struct Cover {
    /// The usable digests with their blocks. No two of them share a live block.
    pub covered: Vec<Covered>,
    /// The blocks without a usable digest, in the order given.
    pub rest: Vec<Arc<BlockMeta>>,
}

/// A usable section of a digest.
#[derive(Clone, Debug)]
pub struct Covered {
    /// The digest. It may have more blocks than were asked for.
    pub digest: Arc<DigestMeta>,
    /// What a job needs to read the section.
    pub section: DigestSection,
    /// The blocks that were asked for, in the order given, with their positions in the digest.
    pub blocks: Vec<(u32, Arc<BlockMeta>)>,
}

/// Which digest of a [`Cover`] answers for a block.
#[derive(Clone, Copy)]
struct Assignment {
    /// An index in [`Cover::covered`].
    covered: usize,
    /// The position of the block in that digest.
    position: u32,
}

impl DigestCatalog {
    /// Divides live blocks among the digests that have a `section` of this kind. An index is usable for any of its
    /// blocks; any other section only if `is_live` holds for all of them.
    pub fn cover(
        &self,
        kind: SectionKind,
        blocks: Vec<Arc<BlockMeta>>,
        is_live: impl Fn(BlockId) -> bool,
        section: impl Fn(&DigestMeta) -> Option<DigestSection>,
    ) -> Cover {
        let requested: HashSet<BlockId> = blocks.iter().map(|block| block.id).collect();
        let mut cover = Cover::default();
        let mut assignments: HashMap<BlockId, Assignment> = HashMap::new();

        for digest in &self.digests {
            if !digest.blocks.iter().any(|id| requested.contains(id)) {
                continue;
            }
            // If two digests answered for one block, its spans would count twice.
            if digest.blocks.iter().any(|id| assignments.contains_key(id)) {
                continue;
            }
            if !kind.is_index() && !digest.blocks.iter().all(|id| is_live(*id)) {
                continue;
            }
            let Some(section) = section(digest) else { continue };

            let covered = cover.covered.len();
            for (position, id) in (0..).zip(&digest.blocks) {
                assignments.insert(*id, Assignment { covered, position });
            }
            cover.covered.push(Covered { digest: Arc::clone(digest), section, blocks: Vec::new() });
        }

        for block in blocks {
            match assignments.get(&block.id) {
                Some(&Assignment { covered, position }) => {
                    cover.covered[covered].blocks.push((position, block))
                }
                None => cover.rest.push(block),
            }
        }
        cover
    }

    /// Retires the digests `old`, and adds `new`.
    pub fn replace(&mut self, old: &[DigestId], new: Option<DigestMeta>, now: UnixNanos) {
        for digest in self.digests.extract_if(.., |digest| old.contains(&digest.id)) {
            self.retired.push(RetiredDigest { id: digest.id, since: now });
        }
        if let Some(new) = new {
            self.digests.push(Arc::new(new));
        }
    }

    /// Approximate memory use.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let digest_bytes: usize = self.digests.iter().map(|digest| digest.memory_bytes()).sum();
        let retired_bytes = self.retired.capacity() * size_of::<RetiredDigest>();
        size_of::<Self>() + digest_bytes + retired_bytes
    }

    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
        compressor.include_checksum(true)?;
        compressor.compress(&serde_json::to_vec(self)?)
    }

    pub(crate) fn decode(file: &[u8]) -> io::Result<Self> {
        let mut json = Vec::new();
        zstd::Decoder::with_buffer(file)?.take(JSON_BYTES_MAX).read_to_end(&mut json)?;
        Ok(serde_json::from_slice(&json)?)
    }
}
