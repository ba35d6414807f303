//! The trait by which a query reads rollup files, and the pages that it gets.

use std::ops::Range;

use bytes::Bytes;
use vivace_digest::DigestError;
use vivace_traceql_evaluation::EvalError;
use vivace_traceql_results::rollup::{Detail, Rollup};

use crate::file::footer::UsedPage;
use crate::file::shards::Shards;
use crate::file::{OpenFile, page};
use crate::table::Table;
use crate::times::Times;

/// Adds up pages into the answer to a query.
pub trait PageCollector: Send + 'static {
    /// The pages that it reads.
    fn needs(&self) -> Vec<Need>;

    /// Whether one cell may stand for all spans that start in a time.
    fn can_use(&self, time: &Range<u64>) -> bool;

    /// Adds the periods of a page that are [used](Page::used). Returns times in those that it cannot use, because an
    /// unknown value matters. It is then cleared, and gets shorter periods there, or none.
    ///
    /// # Errors
    /// If the page is invalid, or the query fails.
    fn add(&mut self, page: &Page<'_>) -> Result<Times, ReadError>;

    /// Forgets all that was added.
    fn clear(&mut self);
}

/// Some pages of a table.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    pub(crate) table: Table,
    pub(crate) shards: Shards,
    pub(crate) detail: Detail,
}

/// A page that was read and verified.
#[derive(Debug)]
pub struct Page<'a> {
    pub(super) file: &'a OpenFile,
    pub(super) table: Table,
    pub(super) used: &'a UsedPage,
    pub(super) bytes: Bytes,
}

/// Why counts did not answer a query.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// A file cannot be read. That has been counted and logged, and a scan can answer instead.
    #[error(transparent)]
    File(#[from] DigestError),
    /// The query has failed, or exceeded a limit.
    #[error(transparent)]
    Eval(#[from] EvalError),
}

impl Need {
    /// All pages of a table.
    #[must_use]
    pub const fn all_of(table: Table) -> Self {
        Self { table, shards: Shards::ALL, detail: Detail::Sketches }
    }

    pub(super) fn includes(self, table: Table, used: &UsedPage) -> bool {
        self.table == table && self.shards.overlap(used.page.shards)
    }
}

impl Page<'_> {
    /// The content of a page of errors, or of the slowest traces.
    ///
    /// # Errors
    /// If it cannot be decompressed.
    pub fn content(&self) -> Result<Bytes, ReadError> {
        page::decompress(&self.bytes).ok_or_else(|| self.damaged())
    }

    /// The error for content that cannot be decoded.
    #[must_use]
    pub fn damaged(&self) -> ReadError {
        self.file.file.reported(self.file.invalid_page()).into()
    }

    /// The length of its periods, in nanoseconds.
    #[must_use]
    pub const fn period(&self) -> u64 {
        self.used.period
    }

    /// If the period that contains a time is used: the part of it that has spans.
    #[must_use]
    pub fn used(&self, time: u64) -> Option<&Range<u64>> {
        self.used.extent_at(time)
    }

    /// That part of each period that is used, ascending.
    pub(crate) fn extents(&self) -> &[Range<u64>] {
        &self.used.extents
    }

    pub(crate) fn is_for(&self, need: Need) -> bool {
        need.includes(self.table, self.used)
    }

    /// Its rollup with these dimensions. Those that it lacks are unknown.
    pub(crate) fn rollup(&self, dimensions: &[String], detail: Detail) -> Result<Rollup, ReadError> {
        let positions = self.file.footer.positions(self.table, dimensions);
        page::decode(&self.bytes, self.period(), &positions, detail).ok_or_else(|| self.damaged())
    }
}
