//! A set of blocks of one partition, packed into about 55 bytes each, in chunks that are sorted by id.
//! Owns: finding blocks by id, tenant and time; which chunks a change rewrites.
//! Guarantee: a clone shares all chunks, and a change rewrites only those with a changed block. Ids begin with a time,
//! so new blocks go into the last chunks.

mod chunk;
mod owners;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};
use vivace_model::{BlockId, Sharding, TenantId, UnixNanos};

use self::chunk::{Chunk, Row};
use self::owners::Owners;
use crate::BlockMeta;
use crate::account::{Account, Charge};

/// Most blocks in a chunk.
const CHUNK_ROWS_MAX: usize = 256;

/// A set of blocks. A block is unpacked each time that it is read, and then takes about 200 bytes.
#[derive(Clone, Default)]
pub struct Blocks {
    /// None is empty.
    chunks: Vec<Arc<Chunk>>,
    owners: Owners,
    /// For the list of chunks and the owners.
    charge: Charge,
}

/// Blocks that were replaced or expired.
#[derive(Clone, Debug, Default)]
pub struct RetiredBlocks(pub(crate) Blocks);

/// A block that was replaced or expired. Its file is still readable for the grace period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retired {
    /// The block.
    pub block: Arc<BlockMeta>,
    /// When the entry that retired it was written.
    pub at: UnixNanos,
}

impl Blocks {
    pub(crate) fn new(account: &Account) -> Self {
        Self { charge: account.charge(0), ..Self::default() }
    }

    /// The number of blocks.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.ids.len()).sum()
    }

    /// Whether there is no block.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Whether a block has this id.
    #[must_use]
    pub fn contains(&self, id: BlockId) -> bool {
        self.find(id).is_some()
    }

    /// The block with this id.
    #[must_use]
    pub fn get(&self, id: BlockId) -> Option<Arc<BlockMeta>> {
        self.find(id).map(|(chunk, index)| self.unpack(&chunk.row(index)))
    }

    /// The block whose file has this path.
    #[must_use]
    pub fn get_by_path(&self, path: &str) -> Option<Arc<BlockMeta>> {
        let id = path.rsplit('/').next()?.strip_suffix(".parquet")?.parse().ok()?;
        self.get(id).filter(|block| block.path().as_ref() == path)
    }

    /// The ids, ascending.
    pub fn ids(&self) -> impl Iterator<Item = BlockId> + Send {
        self.chunks.iter().flat_map(|chunk| &chunk.ids).copied()
    }

    /// The blocks, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = Arc<BlockMeta>> + Send {
        self.rows().map(|row| self.unpack(&row))
    }

    /// All blocks at once, newest first.
    #[must_use]
    pub fn to_vec(&self) -> Vec<Arc<BlockMeta>> {
        newest_first(self.iter().collect())
    }

    /// The blocks of one tenant after the other, by name. Each list is newest first, and none is empty.
    pub fn by_tenant(&self) -> impl Iterator<Item = Vec<Arc<BlockMeta>>> + Send {
        let mut places = vec![Vec::new(); self.owners.numbers_end()];
        for chunk in &self.chunks {
            for (index, owner) in chunk.owners.iter().enumerate() {
                places[*owner as usize].push((chunk, index));
            }
        }
        self.owners.by_tenant().map(move |owners| {
            let places = owners.iter().flat_map(|owner| &places[*owner as usize]);
            newest_first(places.map(|(chunk, index)| self.unpack(&chunk.row(*index))).collect())
        })
    }

    /// The blocks of a tenant that overlap a time, newest first. Only those that the caller takes are unpacked.
    pub(crate) fn of(
        &self,
        tenant: &TenantId,
        range: &Range<UnixNanos>,
    ) -> impl Iterator<Item = Arc<BlockMeta>> + Send + use<'_> {
        let mut found = Vec::new();
        for owner in self.owners.of(tenant) {
            for chunk in &self.chunks {
                chunk.select(*owner, range, |index, end| found.push(((end, chunk.ids[index]), chunk, index)));
            }
        }
        found.sort_unstable_by_key(|(order, ..)| *order);
        found.into_iter().rev().map(|(_, chunk, index)| self.unpack(&chunk.row(index)))
    }

    pub(crate) fn shardings(&self, tenant: &TenantId) -> Vec<Sharding> {
        self.owners.of(tenant).iter().map(|owner| self.owners.get(*owner).1).collect()
    }

    /// Adds blocks whose ids are new.
    pub(crate) fn insert<'a>(&mut self, blocks: impl IntoIterator<Item = &'a BlockMeta>) {
        let rows = blocks.into_iter().map(|block| self.pack(block, UnixNanos(0))).collect();
        self.insert_rows(rows);
    }

    /// Removes blocks and returns them. Unknown ids are ignored.
    pub(crate) fn remove(&mut self, ids: &[BlockId]) -> Vec<Arc<BlockMeta>> {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids.dedup();
        let removed = ids.iter().filter_map(|id| self.get(*id)).collect();
        let places = ids.iter().map(|id| self.place_of(*id)).collect();
        self.remove_rows(places, &|row| ids.binary_search(&row.id).is_ok());
        removed
    }

    fn insert_rows(&mut self, mut added: Vec<Row>) {
        added.sort_by_key(|row| row.id);
        while let Some(last) = added.last() {
            let place = self.place_of(last.id);
            let mut rows = added.split_off(added.partition_point(|row| self.place_of(row.id) < place));
            rows.extend(self.take_chunk(place));
            rows.sort_by_key(|row| row.id);
            self.put_chunks(place, &rows);
        }
    }

    /// Removes rows from the chunks at ascending places.
    fn remove_rows(&mut self, mut places: Vec<usize>, goes: &dyn Fn(&Row) -> bool) {
        places.dedup();
        for mut place in places.into_iter().rev() {
            let mut rows = self.take_chunk(place);
            rows.extract_if(.., |row| goes(row)).for_each(|row| self.owners.release(row.owner));
            // Merges leave few blocks of each chunk. Neighbours are joined, so that chunks stay half full on average.
            if self.has_room(place, rows.len()) {
                rows.extend(self.take_chunk(place));
            }
            if place > 0 && self.has_room(place - 1, rows.len()) {
                place -= 1;
                rows = [self.take_chunk(place), rows].concat();
            }
            self.put_chunks(place, &rows);
        }
    }

    fn has_room(&self, place: usize, rows: usize) -> bool {
        self.chunks.get(place).is_some_and(|chunk| chunk.ids.len() + rows <= CHUNK_ROWS_MAX)
    }

    fn take_chunk(&mut self, place: usize) -> Vec<Row> {
        if place < self.chunks.len() { self.chunks.remove(place).rows().collect() } else { Vec::new() }
    }

    fn put_chunks(&mut self, place: usize, rows: &[Row]) {
        if !rows.is_empty() {
            let parts = rows.chunks(rows.len().div_ceil(rows.len().div_ceil(CHUNK_ROWS_MAX)));
            let chunks = parts.map(|rows| Arc::new(Chunk::new(rows, self.charge.account())));
            self.chunks.splice(place..place, chunks);
        }
        self.charge.resize(self.chunks.capacity() * size_of::<Arc<Chunk>>() + self.owners.bytes());
    }

    /// The chunk that has this id, or would get it.
    fn place_of(&self, id: BlockId) -> usize {
        self.chunks.partition_point(|chunk| chunk.ids[0] <= id).saturating_sub(1)
    }

    fn find(&self, id: BlockId) -> Option<(&Chunk, usize)> {
        let chunk = self.chunks.get(self.place_of(id))?;
        Some((chunk, chunk.ids.binary_search(&id).ok()?))
    }

    fn rows(&self) -> impl Iterator<Item = Row> + Send {
        self.chunks.iter().flat_map(|chunk| chunk.rows())
    }

    fn pack(&mut self, block: &BlockMeta, retired: UnixNanos) -> Row {
        Row::new(block, self.owners.acquire(&block.tenant, block.sharding), retired)
    }

    fn unpack(&self, row: &Row) -> Arc<BlockMeta> {
        let (tenant, sharding) = self.owners.get(row.owner);
        Arc::new(row.block(tenant.clone(), sharding))
    }
}

impl RetiredBlocks {
    /// The number of blocks.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no block.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a block has this id.
    #[must_use]
    pub fn contains(&self, id: BlockId) -> bool {
        self.0.contains(id)
    }

    /// The ids, ascending.
    pub fn ids(&self) -> impl Iterator<Item = BlockId> + Send {
        self.0.ids()
    }

    /// The blocks, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = Retired> + Send {
        self.0.rows().map(|row| Retired { block: self.0.unpack(&row), at: row.retired() })
    }

    /// Adds blocks whose ids are new.
    pub(crate) fn insert(&mut self, retired: impl IntoIterator<Item = Retired>) {
        let rows = retired.into_iter().map(|retired| self.0.pack(&retired.block, retired.at)).collect();
        self.0.insert_rows(rows);
    }

    /// Removes the blocks that were retired too long ago.
    pub(crate) fn forget(&mut self, is_too_old: &dyn Fn(UnixNanos) -> bool) {
        let chunks = &self.0.chunks;
        let places = (0..chunks.len()).filter(|place| is_too_old(chunks[*place].retired_min())).collect();
        self.0.remove_rows(places, &|row| is_too_old(row.retired()));
    }
}

fn newest_first(mut blocks: Vec<Arc<BlockMeta>>) -> Vec<Arc<BlockMeta>> {
    blocks.sort_unstable_by(|a, b| a.newest_first(b));
    blocks
}

impl fmt::Debug for Blocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl PartialEq for Blocks {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl PartialEq for RetiredBlocks {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Serialize for Blocks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl Serialize for RetiredBlocks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

#[cfg(test)]
mod tests;
