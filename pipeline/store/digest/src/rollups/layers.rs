//! The layers in which rollups are stored.
//! Owns: their order in the file, and whether a page is worth its bytes.

use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_traceql::rollup::{Rollup, Shape};

use super::shards::Shards;
use super::tables::Table;
use crate::SectionKind;

/// Traces Drilldown divides a range into 64 steps. For 12 hours, a day or a week, these are multiples of this.
const QUARTER_MINUTE: u64 = 15 * SECOND;
const FIVE_MINUTES: u64 = 5 * MINUTE;

/// A rollup that takes more memory gets no page. That bounds the memory of joins and queries.
pub(super) const ROLLUP_BYTES_MAX: usize = 8 << 20;
/// The cells of a layer with short periods may take this many bytes for each span. With more, a scan is nearly as fast.
const BYTES_PER_SPAN_MAX: u64 = 2;
/// They may take this much more in each hour. A joined hour has a layer only if all its parts have it, so a few
/// thousand late spans must not lose it.
const HOUR_BYTES_ALLOWED: u64 = 32 << 10;
/// Shards may take this much more for each span of their hour, in equal parts. So the ids in the names of one service
/// do not cost all queries the layer.
const SHARED_BYTES_PER_SPAN: u64 = 1;
/// About what a page takes for a cell, and for its durations without their sketch.
const CELL_BYTES: usize = 2;
const DURATIONS_BYTES: usize = 12;

/// The layers of `rollups/3` in the order of the file. Each comes before those that can be made from it. Headers name
/// them by position, so changing the list changes the format.
pub(super) const LAYERS: [Layer; 19] = [
    Layer::durations(Table::Operations, MINUTE),
    Layer::counts(Table::Operations, MINUTE),
    Layer::durations(Table::Operations, FIVE_MINUTES),
    Layer::durations(Table::Operations, HOUR),
    Layer::counts(Table::Operations, HOUR),
    Layer::durations(Table::Instances, MINUTE),
    Layer::counts(Table::Instances, MINUTE),
    Layer::durations(Table::Instances, FIVE_MINUTES),
    Layer::durations(Table::Instances, HOUR),
    Layer::counts(Table::Instances, HOUR),
    Layer::counts(Table::Services, QUARTER_MINUTE),
    Layer::durations(Table::Services, MINUTE),
    Layer::counts(Table::Services, MINUTE),
    Layer::durations(Table::Services, FIVE_MINUTES),
    Layer::durations(Table::Services, HOUR),
    Layer::counts(Table::Services, HOUR),
    Layer::durations(Table::Names, MINUTE),
    Layer::counts(Table::Names, MINUTE),
    Layer::durations(Table::Names, FIVE_MINUTES),
];

/// The layers that are made from spans, the smallest first. All others can be made from them.
pub(super) const FINEST_LAYERS: [Layer; 3] = [
    Layer::counts(Table::Services, QUARTER_MINUTE),
    Layer::durations(Table::Instances, MINUTE),
    Layer::durations(Table::Operations, MINUTE),
];

/// The layers of `rollups/1` in the order of the file.
pub(super) const LAYERS_V1: [Layer; 7] = [
    Layer::counts(Table::ServicesV1, HOUR),
    Layer::durations(Table::ServicesV1, HOUR),
    Layer::counts(Table::ServicesV1, MINUTE),
    Layer::durations(Table::ServicesV1, FIVE_MINUTES),
    Layer::durations(Table::ServicesV1, MINUTE),
    Layer::durations(Table::OperationsV1, HOUR),
    Layer::durations(Table::OperationsV1, MINUTE),
];

/// What some pages keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layer {
    pub(super) table: Table,
    /// Nanoseconds.
    pub(super) period: u64,
    /// Whether they keep durations, or only counts.
    pub(super) has_durations: bool,
}

impl Layer {
    pub(super) const fn counts(table: Table, period: u64) -> Self {
        Self { table, period, has_durations: false }
    }

    pub(super) const fn durations(table: Table, period: u64) -> Self {
        Self { table, period, has_durations: true }
    }

    pub(super) fn shape(self) -> Shape {
        Shape {
            dimensions: self.table.dimensions().len(),
            period: self.period,
            durations: self.has_durations,
        }
    }

    /// Whether rollups of the other layer can be made from those of this one.
    pub(super) fn covers(self, other: Self) -> bool {
        self.table.covers(other.table) && self.shape().covers(other.shape())
    }

    /// Whether a rollup of this layer should be stored. One by the hour always is, unless it is too large to read.
    ///
    /// Tuples and exemplars do not count: they grow little as the parts of an hour are joined.
    pub(super) fn is_worth_storing(self, rollup: &Rollup, shards: Shards, spans_of_hour: u64) -> bool {
        let bytes = rollup.cells.len() * CELL_BYTES
            + rollup.durations.len() * DURATIONS_BYTES
            + rollup.sketches.len();
        let shared_bytes = if shards == Shards::ALL { 0 } else { spans_of_hour * SHARED_BYTES_PER_SPAN };
        let budget = shards.share_of(HOUR_BYTES_ALLOWED + shared_bytes) + rollup.spans() * BYTES_PER_SPAN_MAX;

        let saves_enough = self.period == HOUR || bytes as u64 <= budget;
        saves_enough && rollup.bytes() <= ROLLUP_BYTES_MAX
    }

    /// Whether long sections do without it. The durations of instances by the minute would be a quarter of all rollups,
    /// and such steps are mostly for the last hours, whose digests are not joined yet.
    pub(super) fn is_optional(self) -> bool {
        self == Self::durations(Table::Instances, MINUTE)
    }
}

/// The shortest period that a table may have, with or without durations; nanoseconds.
#[must_use]
pub fn shortest_period(kind: SectionKind, table: Table, with_durations: bool) -> u64 {
    let layers = if kind == SectionKind::RollupsV1 { &LAYERS_V1[..] } else { &LAYERS };
    let needed = Layer { table, period: HOUR, has_durations: with_durations };

    layers.iter().filter(|layer| layer.covers(needed)).map(|layer| layer.period).fold(HOUR, u64::min)
}
