//! Reads parts of a section, through the caches of blocks, and verifies their checksums.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use parking_lot::Mutex;
use tracing::warn;
use vivace_block::{BlockError, BlockReader, ReadStats};
use vivace_model::causes;
use vivace_proto::internal::DigestSection;

use crate::writer::checksum;
use crate::{CHECKSUM_BYTES, DigestError, SectionKind};

/// The digests whose failure this process has logged.
static LOGGED: Mutex<BTreeSet<Path>> = Mutex::new(BTreeSet::new());
/// Failures of further digests are only counted.
const LOGGED_MAX: usize = 1024;

/// A section of a stored digest. Clones share their counters.
#[derive(Clone, Debug)]
pub struct SectionReader {
    reader: BlockReader,
    path: Path,
    /// The bytes of the section in the file.
    range: Range<u64>,
    header: Bytes,
    stats: Arc<Mutex<ReadStats>>,
}

impl SectionReader {
    /// Opens a section without a request.
    ///
    /// # Errors
    /// If it is not of this kind and version. That is reported as by [`Self::report_fallback`].
    pub fn open(
        reader: &BlockReader,
        section: &DigestSection,
        kind: SectionKind,
    ) -> Result<Self, DigestError> {
        let path = Path::parse(&section.path).unwrap_or_else(|_| section.path.as_str().into());
        let opened = Self {
            reader: reader.clone(),
            path,
            range: section.start..section.end.max(section.start),
            header: section.header.clone(),
            stats: Arc::default(),
        };

        if section.format != kind.format() {
            let error =
                DigestError::UnknownFormat { path: opened.path.clone(), format: section.format.clone() };
            opened.report_fallback(&error);
            return Err(error);
        }
        Ok(opened)
    }

    /// The header that the section was ended with.
    #[must_use]
    pub const fn header(&self) -> &Bytes {
        &self.header
    }

    pub(crate) const fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn block_reader(&self) -> &BlockReader {
        &self.reader
    }

    /// Size of all parts with their checksums.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// What reading has cost so far.
    #[must_use]
    pub fn stats(&self) -> ReadStats {
        *self.stats.lock()
    }

    /// Reads parts by the ranges that the writer returned for them. Neighbours share a request.
    ///
    /// # Errors
    /// If the file is missing or damaged, or the store fails.
    pub async fn parts(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, DigestError> {
        if ranges.iter().any(|range| range.start > range.end || range.end > self.bytes()) {
            return Err(self.damaged("a part lies outside of its section"));
        }

        let section_start = self.range.start;
        let file_ranges: Vec<_> =
            ranges.iter().map(|range| section_start + range.start..section_start + range.end).collect();
        let (read, stats) = self.reader.digest_ranges(&self.path, self.range.end, &file_ranges).await;
        self.add_stats(stats);

        let parts = read.map_err(|error| match error {
            BlockError::Missing { path } => DigestError::Missing { path },
            BlockError::Read { path, source } => DigestError::Store { path, source },
            _ => self.damaged("it is shorter than it should be"),
        })?;
        parts.into_iter().zip(&file_ranges).map(|(part, file_range)| self.verify(part, file_range)).collect()
    }

    /// Reads runs of neighbouring parts, and returns each run as one. It bypasses the caches and the counters: the
    /// caller is a store, whose own reader has them.
    pub(crate) async fn uncached_runs(&self, runs: &[Vec<Range<u64>>]) -> Result<Vec<Bytes>, DigestError> {
        let in_file = |range: &Range<u64>| self.range.start + range.start..self.range.start + range.end;
        let whole = |run: &Vec<Range<u64>>| Some(in_file(&(run.first()?.start..run.last()?.end)));
        let ranges: Option<Vec<_>> = runs.iter().map(whole).collect();
        let ranges = ranges.filter(|ranges| ranges.iter().all(|range| range.end <= self.range.end));
        let ranges = ranges.ok_or_else(|| self.damaged("a part lies outside of its section"))?;

        let read = self.reader.store().get_ranges(&self.path, &ranges).await;
        let read = read.map_err(|error| DigestError::store(&self.path, error))?;

        let mut contents = Vec::with_capacity(runs.len());
        for (run, mut stored) in runs.iter().zip(read) {
            let mut content = Vec::with_capacity(stored.len());
            for range in run {
                let part = stored.split_to(stored.len().min((range.end - range.start) as usize));
                content.extend_from_slice(&self.verify(part, &in_file(range))?);
            }
            contents.push(content.into());
        }
        Ok(contents)
    }

    fn add_stats(&self, stats: ReadStats) {
        let mut total = self.stats.lock();
        total.bytes += stats.bytes;
        total.costs += stats.costs;
    }

    /// Compares a part with the checksum at its end, and returns it without the checksum.
    fn verify(&self, mut part: Bytes, file_range: &Range<u64>) -> Result<Bytes, DigestError> {
        let stored_checksum = part.split_off(part.len().saturating_sub(CHECKSUM_BYTES));
        if *stored_checksum != checksum(&self.path, file_range.start, &part) {
            return Err(self.damaged(format!("wrong checksum of bytes {file_range:?}")));
        }
        Ok(part)
    }

    /// The error for bytes of this section that cannot be decoded.
    pub fn damaged(&self, reason: impl ToString) -> DigestError {
        DigestError::damaged(&self.path, reason)
    }

    /// Counts that a query reads blocks because of this error, and logs it once for each digest.
    pub fn report_fallback(&self, error: &DigestError) {
        report_fallback(&self.reader, &self.path, error);
    }
}

/// Counts that a query reads blocks because a derived file cannot be read, and logs that once for each file.
pub fn report_fallback(reader: &BlockReader, path: &Path, error: &DigestError) {
    reader.count_digest_fallback(error.reason());

    let mut logged = LOGGED.lock();
    if logged.len() < LOGGED_MAX && logged.insert(path.clone()) {
        warn!(error = causes(error), "failed to read a digest; queries read its blocks instead");
    }
}
