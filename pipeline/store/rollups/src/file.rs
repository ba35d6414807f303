//! A rollup file: pages, and a footer that lists them. A *layer* has the pages of one table and one length of periods.
//! Owns: fetching parts of a file, from the store or from memory, and verifying them.
//! Guarantee: a reader gets the bytes that were written, or an error.

pub(crate) mod footer;
pub(crate) mod page;
pub(crate) mod shards;
pub(crate) mod writer;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use parking_lot::Mutex;
use vivace_block::{BlockError, BlockReader, ReadStats};
use vivace_digest::{DigestError, report_fallback};

use self::footer::Footer;
pub use self::writer::FileMeta;
use self::writer::verified;
use crate::times::Times;

/// A query reads this many bytes of pages with the footer. That spares a small file the second request.
const CACHED_PAGE_BYTES: u64 = 64 << 10;

/// The name of each file that is not stored.
pub(crate) const IN_MEMORY: &str = "counts";

/// A file of rollups. Clones share their counters.
#[derive(Clone, Debug)]
pub struct RollupFile {
    location: Location,
    path: Path,
    bytes: u64,
    footer_bytes: u64,
    stats: Arc<Mutex<ReadStats>>,
}

#[derive(Clone, Debug)]
enum Location {
    Store(Arc<BlockReader>),
    Memory(Bytes),
}

/// Some of the spans of a file.
#[derive(Clone, Debug)]
pub struct Input {
    /// The file.
    pub file: RollupFile,
    /// Only the spans that start in these times are used.
    pub times: Times,
}

/// A file whose footer has been read.
#[derive(Clone, Debug)]
pub(crate) struct OpenFile {
    pub(crate) file: RollupFile,
    pub(crate) footer: Arc<Footer>,
    /// Bytes that were fetched ahead, and their offset.
    buffer: Bytes,
    buffer_start: u64,
}

impl RollupFile {
    /// A file in the store, with the sizes of its [`FileMeta`]. It is read through the caches of blocks.
    #[must_use]
    pub fn stored(reader: &BlockReader, path: Path, bytes: u64, footer_bytes: u64) -> Self {
        let location = Location::Store(Arc::new(reader.clone()));
        Self { location, path, bytes, footer_bytes, stats: Arc::default() }
    }

    /// A file with these bytes.
    pub(crate) fn in_memory(content: Bytes) -> Self {
        let bytes = content.len() as u64;
        let location = Location::Memory(content);
        Self { location, path: IN_MEMORY.into(), bytes, footer_bytes: bytes, stats: Arc::default() }
    }

    /// The same file, with counters of its own.
    pub(crate) fn with_own_stats(self) -> Self {
        Self { stats: Arc::default(), ..self }
    }

    /// Reads the footer and the last pages, which have the longest periods. They stay in the reader's cache.
    pub(crate) async fn open_cached(self) -> Result<OpenFile, DigestError> {
        let Location::Store(reader) = &self.location else { return self.open(0).await };

        let last_bytes = self.last_bytes(CACHED_PAGE_BYTES);
        let (read, stats) = Box::pin(reader.digest_footer(&self.path, last_bytes)).await;
        let buffer = self.counted(read, stats)?;
        self.with_buffer(buffer)
    }

    /// Reads the footer, and with the same request this many bytes before it.
    pub(crate) async fn open(self, page_bytes: u64) -> Result<OpenFile, DigestError> {
        let buffer = self.fetch_one(self.last_bytes(page_bytes)).await?;
        self.with_buffer(buffer)
    }

    const fn last_bytes(&self, page_bytes: u64) -> Range<u64> {
        self.bytes.saturating_sub(self.footer_bytes.saturating_add(page_bytes))..self.bytes
    }

    fn with_buffer(self, buffer: Bytes) -> Result<OpenFile, DigestError> {
        let buffer_start = self.bytes - buffer.len() as u64;
        let stored = writer::footer_of(&buffer, &self.path, buffer_start)
            .ok_or_else(|| self.damaged("wrong checksum of the footer"))?;
        let footer = Arc::new(Footer::decode(&stored, &self.path)?);
        Ok(OpenFile { file: self, footer, buffer, buffer_start })
    }

    async fn fetch_one(&self, range: Range<u64>) -> Result<Bytes, DigestError> {
        Ok(self.fetch(&[range]).await?.pop().unwrap_or_default())
    }

    /// Neighbours share a request.
    async fn fetch(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, DigestError> {
        if ranges.iter().any(|range| range.end > self.bytes) {
            return Err(self.damaged("a page lies beyond its end"));
        }

        let reader = match &self.location {
            Location::Store(reader) => reader,
            Location::Memory(content) => {
                return Ok(ranges
                    .iter()
                    .map(|range| content.slice(range.start as usize..range.end as usize))
                    .collect());
            }
        };
        let (read, stats) = Box::pin(reader.digest_ranges(&self.path, self.bytes, ranges)).await;
        self.counted(read, stats)
    }

    /// Adds the costs of a read, and returns its result.
    fn counted<T>(&self, read: Result<T, BlockError>, stats: ReadStats) -> Result<T, DigestError> {
        add_stats(&mut self.stats.lock(), stats);

        read.map_err(|error| match error {
            BlockError::Missing { path } => DigestError::Missing { path },
            BlockError::Read { path, source } => DigestError::Store { path, source },
            _ => self.damaged("it is shorter than it should be"),
        })
    }

    pub(crate) fn stats(&self) -> ReadStats {
        *self.stats.lock()
    }

    pub(crate) fn damaged(&self, reason: &str) -> DigestError {
        DigestError::damaged(&self.path, reason)
    }

    /// Counts and logs that a query scans because of an error of this file.
    pub(crate) fn reported(&self, error: DigestError) -> DigestError {
        if let Location::Store(reader) = &self.location {
            report_fallback(reader, &self.path, &error);
        }
        error
    }
}

impl OpenFile {
    /// Reads pages. They have yet to be [verified](Self::verify).
    pub(crate) async fn pages(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, DigestError> {
        let missing: Vec<_> = ranges.iter().filter(|range| self.buffered(range).is_none()).cloned().collect();
        let mut fetched = self.file.fetch(&missing).await?.into_iter();

        let pages = ranges.iter().map(|range| self.buffered(range).or_else(|| fetched.next()));
        Ok(pages.map(Option::unwrap_or_default).collect())
    }

    /// As [`Self::pages`], for a reader that goes through the file. A request fetches at least `request_bytes`.
    pub(crate) async fn next_page(
        &mut self,
        range: &Range<u64>,
        request_bytes: u64,
    ) -> Result<Bytes, DigestError> {
        if self.buffered(range).is_none() {
            let end = range.start.saturating_add(request_bytes).min(self.file.bytes).max(range.end);
            self.buffer = self.file.fetch_one(range.start..end).await?;
            self.buffer_start = range.start;
        }
        Ok(self.buffered(range).unwrap_or_default())
    }

    fn buffered(&self, range: &Range<u64>) -> Option<Bytes> {
        let start = range.start.checked_sub(self.buffer_start)? as usize;
        let end = (range.end - self.buffer_start) as usize;
        (end <= self.buffer.len()).then(|| self.buffer.slice(start..end))
    }

    /// The page at this offset without its checksum.
    pub(crate) fn verify(&self, page: &Bytes, offset: u64) -> Result<Bytes, DigestError> {
        verified(page, &self.file.path, offset)
            .ok_or_else(|| self.file.damaged(&format!("wrong checksum of the page at {offset}")))
    }

    /// The error for a page that cannot be decoded.
    pub(crate) fn invalid_page(&self) -> DigestError {
        self.file.damaged("a page is invalid")
    }
}

pub(crate) fn add_stats(total: &mut ReadStats, stats: ReadStats) {
    total.bytes += stats.bytes;
    total.costs += stats.costs;
    total.cpu += stats.cpu;
}
