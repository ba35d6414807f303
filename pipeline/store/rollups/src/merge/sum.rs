//! Adds up the pages of one table. All of it is CPU-bound.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use prost::Message;
use vivace_digest::DigestError;
use vivace_traceql_results::rollup::{Detail, Rollup, Shape};
use vivace_traceql_syntax::ast::Attribute;

use crate::errors::Errors;
use crate::file::OpenFile;
use crate::file::footer::UsedPage;
use crate::file::page::{self, EncodedPage};
use crate::file::shards::Shards;
use crate::provisional::ProvisionalSpans;
use crate::slowest::Slowest;
use crate::table::{Table, name_of, tuples_max};

/// Makes the pages of a layer.
pub(super) struct Sum {
    table: Table,
    shape: Shape,
    dimensions: Vec<Attribute>,
    names: Vec<String>,
    /// The memory for a sum, and for the pages that wait to be added to it.
    rollup_bytes_max: usize,
}

/// A page of an input, as it is stored.
pub(super) struct Summand {
    pub(super) file: OpenFile,
    pub(super) used: UsedPage,
    pub(super) stored: Bytes,
}

/// A table that is no rollup. It limits its own size, and is not divided into shards.
pub(crate) trait Listing: Default {
    fn of_content(content: &[u8]) -> Option<Self>;

    /// Adds the cells for whose start `keeps` holds, as periods of this length.
    fn add_cells(&mut self, other: &Self, period: u64, keeps: &dyn Fn(u64) -> bool);

    /// None if it is empty.
    fn to_page(&self) -> io::Result<Option<EncodedPage>>;
}

impl Sum {
    pub(super) fn new(table: Table, period: u64, attributes: &[String], memory_bytes: usize) -> Self {
        let dimensions = table.dimensions(attributes);
        Self {
            table,
            shape: Shape { period, tuples_max: tuples_max(memory_bytes) },
            names: dimensions.iter().map(name_of).collect(),
            dimensions,
            rollup_bytes_max: memory_bytes / 4,
        }
    }

    /// The sum of pages that are not divided. It is divided if it is large.
    pub(super) fn of_all_shards(&self, summands: &[Summand]) -> Result<Vec<EncodedPage>, DigestError> {
        if let Some(page) = self.copy(summands)? {
            return Ok(vec![page]);
        }

        match self.table {
            Table::Errors => self.of_listings::<Errors>(summands),
            Table::Slowest => self.of_listings::<Slowest>(summands),
            Table::Provisional => self.of_listings::<ProvisionalSpans>(summands),
            _ => EncodedPage::all_of(&self.of_rollups(None, summands)?, &self.dimensions)
                .map_err(DigestError::build),
        }
    }

    /// The shards of the sum of pages that are not divided.
    pub(super) fn divided(&self, summands: &[Summand]) -> Result<BTreeMap<Shards, Rollup>, DigestError> {
        Ok(Shards::divide(&self.of_rollups(None, summands)?, &self.dimensions).into_iter().collect())
    }

    /// The sum of the pages of a shard, and of its `part` of [those that were not divided](Self::divided).
    pub(super) fn of_shard(
        &self,
        shard: Shards,
        part: Option<Rollup>,
        summands: &[Summand],
    ) -> Result<Option<EncodedPage>, DigestError> {
        if part.is_none()
            && let Some(page) = self.copy(summands)?
        {
            return Ok(Some(page));
        }
        EncodedPage::of(&self.of_rollups(part, summands)?, shard).map_err(DigestError::build)
    }

    /// The only page, if it stays as it is. Files of different hours are merged almost only by copying.
    fn copy(&self, summands: &[Summand]) -> Result<Option<EncodedPage>, DigestError> {
        let [only] = summands else { return Ok(None) };
        if only.used.period != self.shape.period || !self.has_dimensions(only) || !only.is_complete() {
            return Ok(None);
        }

        let page = &only.used.page;
        Ok(Some(EncodedPage { bytes: only.verified()?, shards: page.shards, size: page.size }))
    }

    fn has_dimensions(&self, summand: &Summand) -> bool {
        summand.file.footer.dimensions(self.table) == self.names
    }

    fn of_rollups(&self, first: Option<Rollup>, summands: &[Summand]) -> Result<Rollup, DigestError> {
        let mut parts = Vec::from_iter(first);
        let mut waiting_bytes = 0;
        for summand in summands {
            if waiting_bytes > self.rollup_bytes_max {
                parts = vec![self.merged(parts)];
                waiting_bytes = 0;
            }

            let rollup = self.decode(summand)?;
            waiting_bytes += rollup.bytes();
            parts.push(rollup);
        }
        Ok(self.merged(parts))
    }

    /// A sum that exceeds its memory loses detail.
    fn merged(&self, parts: Vec<Rollup>) -> Rollup {
        let mut shape = self.shape;
        let mut sum = Rollup::merge(&parts, shape);
        drop(parts);

        while sum.bytes() > 2 * self.rollup_bytes_max && shape.tuples_max > sum.tuples.len() {
            shape.tuples_max /= 2;
            sum = Rollup::merge(&[sum], shape);
        }
        sum
    }

    fn decode(&self, summand: &Summand) -> Result<Rollup, DigestError> {
        let Summand { file, used, .. } = summand;
        let positions = file.footer.positions(self.table, &self.names);
        let rollup = page::decode(&summand.verified()?, used.period, &positions, Detail::Sketches);
        let rollup = rollup.ok_or_else(|| file.invalid_page())?;

        if summand.is_complete() {
            return Ok(rollup);
        }
        Ok(rollup.filter(|_, period| used.extent_at(rollup.time_of(period).start).is_some()))
    }

    fn of_listings<L: Listing>(&self, summands: &[Summand]) -> Result<Vec<EncodedPage>, DigestError> {
        let mut sum = L::default();
        for summand in summands {
            if !self.has_dimensions(summand) {
                return Err(summand.file.file.damaged("it has other dimensions"));
            }

            let listing = page::decompress(&summand.verified()?).and_then(|content| L::of_content(&content));
            let listing = listing.ok_or_else(|| summand.file.invalid_page())?;
            sum.add_cells(&listing, self.shape.period, &|start| summand.used.extent_at(start).is_some());
        }
        Ok(sum.to_page().map_err(DigestError::build)?.into_iter().collect())
    }
}

impl Summand {
    fn verified(&self) -> Result<Bytes, DigestError> {
        self.file.verify(&self.stored, self.used.page.range.start)
    }

    /// Whether all its periods are used.
    fn is_complete(&self) -> bool {
        let times = self.file.footer.times.intersection(&self.used.page.time.clone().into());
        times.periods(self.used.period).len() == self.used.extents.len()
    }
}

impl Listing for Errors {
    fn of_content(content: &[u8]) -> Option<Self> {
        Self::decode(content)
    }

    fn add_cells(&mut self, other: &Self, period: u64, keeps: &dyn Fn(u64) -> bool) {
        self.merge(other, period, keeps);
    }

    fn to_page(&self) -> io::Result<Option<EncodedPage>> {
        (!self.is_empty()).then(|| EncodedPage::of_content(&self.encode(), self.bytes())).transpose()
    }
}

impl Listing for Slowest {
    fn of_content(content: &[u8]) -> Option<Self> {
        Self::decode(content)
    }

    fn add_cells(&mut self, other: &Self, period: u64, keeps: &dyn Fn(u64) -> bool) {
        self.merge(other, period, keeps);
    }

    fn to_page(&self) -> io::Result<Option<EncodedPage>> {
        let content = self.encode();
        (!self.is_empty()).then(|| EncodedPage::of_content(&content, content.len())).transpose()
    }
}

impl Listing for ProvisionalSpans {
    fn of_content(content: &[u8]) -> Option<Self> {
        Self::decode(content).ok()
    }

    fn add_cells(&mut self, other: &Self, _period: u64, keeps: &dyn Fn(u64) -> bool) {
        self.add_spans(other, keeps);
    }

    fn to_page(&self) -> io::Result<Option<EncodedPage>> {
        let content = self.encode_to_vec();
        (!self.spans.is_empty()).then(|| EncodedPage::of_content(&content, content.len())).transpose()
    }
}
