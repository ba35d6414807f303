//! The result of an aggregate.
//! Owns: joining the series of a grouping's measures by their labels, and the memory of the groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use indexmap::IndexMap;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::TraceId;
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::{PackedSketch, RawSeries, Sampling, SeriesMerger, merge_equal};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Literal, MetricsFunction, Status, Target};

use super::passes::Column;
use super::request::{Aggregate, Grouping, GroupingId};
use super::stats::Stats;
use crate::QueryError;

/// Bytes of a group in its hash table, which is at least half full.
const GROUP_BYTES: usize = 5 * size_of::<Vec<u8>>();
/// Memory is reserved in steps of this many bytes, and not for each group.
const RESERVED_AT_ONCE: usize = 4 << 10;

/// The groups of each grouping.
#[derive(Debug)]
pub struct Groups {
    /// One for each grouping.
    pub(super) tables: Vec<Table>,
    error_tables: Vec<Arc<[u8]>>,
    pub(super) sampling: Sampling,
    /// The memory that merging the series took.
    pub(super) series_bytes: usize,
    /// The estimated memory of the tables.
    bytes: usize,
    memory: Permit,
}

/// The groups of one grouping.
#[derive(Debug)]
pub(super) struct Table {
    by: Vec<Attribute>,
    /// By the labels of a group: its intervals that have spans, ascending.
    pub(super) rows: IndexMap<Vec<LabelKey>, Vec<(u32, Stats)>, ahash::RandomState>,
}

/// The spans that have the same values in the attributes of their grouping.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    by: &'a [Attribute],
    labels: &'a [LabelKey],
    /// The intervals of the grid that have spans, ascending.
    pub intervals: &'a [(u32, Stats)],
}

impl Groups {
    pub(super) fn new(aggregate: &Aggregate, memory: &Arc<Governor>) -> Self {
        let empty_table = |grouping: &Grouping| Table { by: grouping.by.clone(), rows: IndexMap::default() };

        Self {
            tables: aggregate.groupings.iter().map(empty_table).collect(),
            error_tables: Vec::new(),
            sampling: Sampling::default(),
            series_bytes: 0,
            bytes: 0,
            memory: memory.empty(Part::Groups),
        }
    }

    /// The groups of a grouping. Their order depends on that of the jobs.
    pub fn of(&self, grouping: GroupingId) -> impl Iterator<Item = Group<'_>> {
        let Table { by, rows } = &self.tables[grouping.0];
        rows.iter().map(move |(labels, intervals)| Group { by, labels, intervals })
    }

    /// The errors that counts have for an aggregate of [origins](Aggregate::origins), as encoded tables. The groups
    /// have only the others.
    pub fn error_tables(&self) -> &[Arc<[u8]>] {
        &self.error_tables
    }

    /// All spans of a grouping.
    pub fn total(&self, grouping: GroupingId) -> Stats {
        self.of(grouping).flat_map(|group| group.intervals).map(|(_, stats)| stats).sum()
    }

    /// Adds up the groups that have the same key, and leaves out those without one.
    pub fn totals_by<K: Ord>(
        &self,
        grouping: GroupingId,
        mut key_of: impl FnMut(Group<'_>) -> Option<K>,
    ) -> BTreeMap<K, Stats> {
        let mut totals = BTreeMap::<K, Stats>::new();
        for group in self.of(grouping) {
            if let Some(key) = key_of(group) {
                totals.entry(key).or_default().add(&group.total());
            }
        }
        totals
    }

    /// Whether the numbers are estimates, because some spans stood for others.
    pub const fn is_extrapolated(&self) -> bool {
        self.sampling.sampled
    }

    /// Drops the groups, and keeps their permit for what was made of them.
    pub fn into_memory(self) -> Permit {
        self.memory
    }

    /// Whether some spans were extrapolated, and others could not be.
    pub(super) const fn has_unweighted_spans(&self) -> bool {
        self.sampling.sampled && self.sampling.unweighted
    }

    /// Takes over the groups of other groupings of the same aggregate.
    pub(super) fn append(&mut self, other: Self) {
        for (table, found) in self.tables.iter_mut().zip(other.tables) {
            if !found.rows.is_empty() {
                *table = found;
            }
        }

        self.error_tables.extend(other.error_tables);
        self.sampling.sampled |= other.sampling.sampled;
        self.sampling.unweighted |= other.sampling.unweighted;
        self.series_bytes += other.series_bytes;
        self.bytes += other.bytes;
        self.memory.merge(other.memory);
    }

    /// Adds the series of a pass.
    pub(super) fn add_series(&mut self, merger: &SeriesMerger, columns: &[Column]) -> Result<(), QueryError> {
        self.sampling.sampled |= merger.sampling().sampled;
        self.sampling.unweighted |= merger.sampling().unweighted;
        self.series_bytes += merger.bytes();

        for table in merger.error_tables() {
            self.memory.grow(table.len())?;
            self.bytes += table.len();
            self.error_tables.push(Arc::clone(table));
        }

        for (column, series_of_column) in columns.iter().zip(merger.raw_series()) {
            for series in series_of_column {
                self.add_one_series(column, series)?;
            }
        }
        Ok(())
    }

    fn add_one_series(&mut self, column: &Column, series: RawSeries) -> Result<(), QueryError> {
        let RawSeries { mut labels, steps, mut exemplar, variance } = series;
        let mut variance = if column.counts { variance } else { 0.0 };

        // If the column counts errors, the outcome follows the labels of the grouping.
        let label_count = self.tables[column.grouping].by.len();
        let failed = labels.get(label_count).is_some_and(is_failure);
        labels.resize(label_count, LabelKey::Nil);

        let cells_by_interval = steps.chunk_by(|(interval, ..), (next, ..)| interval == next);
        let intervals = cells_by_interval.map(|cells| {
            let (interval, ..) = cells[0];
            // The first interval gets the exemplar and the variance of the series.
            let exemplar = exemplar.take().map(Box::new);
            let variance = std::mem::take(&mut variance);
            (interval, Stats { exemplar, variance, ..stats_of(column, failed, cells) })
        });

        self.add(column.grouping, labels, intervals)
    }

    /// Adds spans to a group, and reserves its memory.
    fn add(
        &mut self,
        grouping: usize,
        labels: Vec<LabelKey>,
        intervals: impl Iterator<Item = (u32, Stats)>,
    ) -> Result<(), QueryError> {
        let row = self.tables[grouping].rows.entry(labels).or_insert_with_key(|labels| {
            self.bytes += GROUP_BYTES + label_bytes(labels);
            Vec::with_capacity(1)
        });

        self.bytes -= row_bytes(row);
        add_to_row(row, intervals);
        self.bytes += row_bytes(row);

        if self.bytes > self.memory.bytes() {
            self.memory.resize(self.bytes.next_multiple_of(RESERVED_AT_ONCE))?;
        }
        Ok(())
    }
}

/// A query without role fields has the status in place of the outcome.
fn is_failure(label: &LabelKey) -> bool {
    match label {
        LabelKey::Text(outcome) => &**outcome == Outcome::Failed.name(),
        status => *status == LabelKey::Status(Status::Error),
    }
}

/// The intervals of the row stay ascending and distinct.
fn add_to_row(row: &mut Vec<(u32, Stats)>, intervals: impl Iterator<Item = (u32, Stats)>) {
    for (interval, stats) in intervals {
        match row.last_mut() {
            Some((last, sum)) if *last == interval => sum.add(&stats),
            _ => row.push((interval, stats)),
        }
    }

    if row.len() > 1 {
        merge_equal(row, |(interval, _)| *interval, |(_, kept), (_, equal)| kept.add(equal));
        row.shrink_to_fit();
    }
}

fn row_bytes(row: &[(u32, Stats)]) -> usize {
    row.iter().map(|(_, stats)| stats.bytes()).sum()
}

fn label_bytes(labels: &[LabelKey]) -> usize {
    size_of_val(labels) + labels.iter().map(LabelKey::bytes).sum::<usize>()
}

/// The stats of one interval of a series. Only a sketch has several cells.
fn stats_of(column: &Column, failed: bool, cells: &[(u32, u64, Option<f64>)]) -> Stats {
    let mut stats = Stats::default();

    for &(_, count, value) in cells {
        if column.counts {
            stats.count = stats.count.saturating_add(count);
        }
        if failed {
            stats.errors = stats.errors.saturating_add(count);
        }

        match column.function {
            MetricsFunction::SumOverTime(_) => stats.sum = value.unwrap_or_default(),
            MetricsFunction::MinOverTime(_) => stats.min = value,
            MetricsFunction::MaxOverTime(_) => stats.max = value,
            _ => {}
        }
    }

    if matches!(column.function, MetricsFunction::QuantileOverTime(..)) {
        stats.sketch =
            PackedSketch::of(cells.iter().map(|(_, count, value)| (value.unwrap_or_default(), *count)));
    }
    stats
}

impl<'a> Group<'a> {
    /// The value that its spans have in one of the grouping's attributes.
    pub fn label(&self, attribute: &Attribute) -> &'a LabelKey {
        let position = self.by.iter().position(|by| by == attribute).expect("the spans were grouped by it");
        &self.labels[position]
    }

    /// Its values of all attributes of the grouping, in their order.
    pub const fn labels(&self) -> &'a [LabelKey] {
        self.labels
    }

    /// The same value as a literal of TraceQL.
    pub fn value(&self, attribute: &Attribute) -> Literal {
        self.label(attribute).literal()
    }

    /// The trace of its spans, if they were grouped by `trace:id`.
    pub fn trace_id(&self) -> Option<TraceId> {
        let attribute = self.by.iter().find(|by| by.target == Target::Intrinsic(Intrinsic::TraceId))?;
        let LabelKey::Text(hex) = self.label(attribute) else { return None };

        let id = u128::from_str_radix(hex, 16).ok()?;
        Some(TraceId::from_bytes(id.to_be_bytes()))
    }

    /// All its spans.
    pub fn total(&self) -> Stats {
        self.intervals.iter().map(|(_, stats)| stats).sum()
    }
}
