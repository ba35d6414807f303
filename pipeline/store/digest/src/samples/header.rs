//! The header of the section, which the catalog has: its tiers, and where their parts are.

use std::ops::Range;

use prost::Message;
use vivace_model::scan::TimeRange;
use vivace_traceql_results::{LargeTraces, Omissions, OrdinaryTraces};

use crate::CHECKSUM_BYTES;

/// The usual weight in each tier, densest first.
pub const TIERS: [u32; 4] = [64, 512, 4096, 32_768];

/// A file is cut into parts of this size, so that a read of some columns verifies few other bytes.
pub(super) const PART_BYTES: u64 = 16 << 10;
/// The same with its checksum.
const STORED_PART_BYTES: u64 = PART_BYTES + CHECKSUM_BYTES as u64;

/// What a section has.
#[derive(Clone, PartialEq, Message)]
pub struct Header {
    /// The spans of the digest's blocks.
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// Densest first. A small digest lacks the last ones.
    #[prost(message, repeated, tag = "3")]
    pub tiers: Vec<Tier>,
    /// The traces that no tier stands for, because they are too large.
    #[prost(message, optional, tag = "4")]
    pub oversized: Option<LargeTraces>,
    /// All others of over a thousand spans.
    #[prost(message, optional, tag = "5")]
    pub large: Option<LargeTraces>,
}

/// A sample of the traces of a digest. Its parts are neighbours: first the roster, then the files.
#[derive(Clone, PartialEq, Message)]
pub struct Tier {
    /// The weight of all traces but the rare ones.
    #[prost(uint32, tag = "1")]
    pub one_in: u32,
    /// The offset of its roster in the section.
    #[prost(uint64, tag = "2")]
    pub roster_start: u64,
    /// The end of the roster's checksum.
    #[prost(uint64, tag = "3")]
    pub roster_end: u64,
    /// None if no trace was drawn.
    #[prost(message, repeated, tag = "4")]
    pub files: Vec<TierFile>,
    /// The digest's large traces that are not among the rare ones of this tier.
    #[prost(message, optional, tag = "7")]
    pub large: Option<LargeTraces>,
    /// All traces that are not.
    #[prost(message, required, tag = "8")]
    pub ordinary: OrdinaryTraces,
}

/// A block of a tier.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TierFile {
    /// The offset of its first part in the section.
    #[prost(uint64, tag = "1")]
    pub start: u64,
    /// Its size without checksums.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// Its spans.
    #[prost(uint64, tag = "3")]
    pub rows: u64,
    /// The earliest start of a span, in Unix nanoseconds.
    #[prost(fixed64, tag = "4")]
    pub start_min: u64,
    /// The latest end of a span.
    #[prost(fixed64, tag = "5")]
    pub end_max: u64,
}

impl Header {
    /// None if the bytes are no header.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok().filter(|header| !header.tiers.is_empty())
    }

    /// Adds what a share of one of its tiers lacks. With `uniform`, rare traces get no better chance.
    pub fn add_omissions(&self, tier: &Tier, uniform: bool, share: f64, omissions: &mut Omissions) {
        let large = if uniform { self.large } else { tier.large };
        omissions.large.add(&large.unwrap_or_default(), share);
        omissions.oversized.add(&self.oversized.unwrap_or_default(), share);

        if !uniform {
            omissions.ordinary.get_or_insert_default().add(tier.ordinary);
        }
    }

    /// The sparsest tier that has at least one trace in `one_in`.
    #[must_use]
    pub fn tier(&self, one_in: u32) -> Option<&Tier> {
        self.tiers.iter().rfind(|tier| tier.one_in <= one_in)
    }
}

impl Tier {
    /// Its spans.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.files.iter().map(|file| file.rows).sum()
    }

    /// The size of its files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub(super) const fn roster(&self) -> Range<u64> {
        self.roster_start..self.roster_end
    }
}

impl TierFile {
    pub(super) const fn overlaps(&self, time: &TimeRange) -> bool {
        self.start_min < time.end.0 && self.end_max >= time.start.0
    }

    /// The parts that have these bytes of the file, as ranges of the section.
    pub(super) fn parts(self, bytes: &Range<u64>) -> impl Iterator<Item = Range<u64>> + use<> {
        let numbers = bytes.start / PART_BYTES..bytes.end.min(self.bytes).div_ceil(PART_BYTES);
        numbers.map(move |number| {
            let start = self.start + number * STORED_PART_BYTES;
            let length = PART_BYTES.min(self.bytes - number * PART_BYTES);
            start..start + length + CHECKSUM_BYTES as u64
        })
    }
}
