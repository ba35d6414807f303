//! The result of an aggregate.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_model::TraceId;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::table::{Key, Stats};
use vivace_traceql_results::{GroupTable, Sampling, SeriesMerger};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Literal, Target};

use super::request::{Aggregate, GroupingId};
use crate::MemoryPermit;

/// The groups of each grouping.
#[derive(Debug)]
pub struct Groups {
    /// The attributes and the table of each grouping.
    by: Vec<Vec<Attribute>>,
    tables: Vec<GroupTable>,
    /// For an aggregate by the end: the long spans of each grouping. Their keys have the end as a further label.
    long_tables: Vec<GroupTable>,
    error_tables: Vec<Arc<[u8]>>,
    sampling: Sampling,
    pub(super) memory: MemoryPermit,
}

/// The spans that have the same values in the attributes of their grouping.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    by: &'a [Attribute],
    key: Key<'a>,
    /// The intervals of the grid that have spans, ascending.
    pub intervals: &'a [(u32, Stats)],
}

impl Groups {
    /// Those of an aggregate before its first pass.
    pub(super) fn new(aggregate: &Aggregate) -> Self {
        Self {
            by: aggregate.groupings.iter().map(|grouping| grouping.by.clone()).collect(),
            tables: Vec::new(),
            long_tables: Vec::new(),
            error_tables: Vec::new(),
            sampling: Sampling::default(),
            memory: MemoryPermit::default(),
        }
    }

    /// The groups of a grouping. Their order depends on that of the jobs. In an aggregate
    /// [by the end](Aggregate::by_end), several may have the same labels.
    pub fn of(&self, grouping: GroupingId) -> impl Iterator<Item = Group<'_>> {
        let by = &self.by[grouping.0];
        let long = self.long_tables.get(grouping.0).into_iter().flat_map(GroupTable::groups);
        let all = self.tables[grouping.0].groups().chain(long.filter(|(_, intervals)| !intervals.is_empty()));
        all.map(move |(key, intervals)| Group { by, key, intervals })
    }

    /// Whether an aggregate by the end has found a long span.
    pub fn has_long_spans(&self) -> bool {
        self.long_tables.iter().any(|table| table.groups().next().is_some())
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
    pub fn into_memory(self) -> MemoryPermit {
        self.memory
    }

    /// Whether some spans were extrapolated, and others could not be.
    pub(super) const fn has_unweighted_spans(&self) -> bool {
        self.sampling.sampled && self.sampling.unweighted
    }

    /// Takes over the groups of long spans. `interval_of` gets their last label.
    pub(super) fn add_long_spans(&mut self, long: Self, interval_of: impl Fn(&LabelKey) -> Option<u32>) {
        self.sampling.sampled |= long.sampling.sampled;
        self.sampling.unweighted |= long.sampling.unweighted;
        self.memory.merge(long.memory);

        self.long_tables = long.tables;
        for (table, by) in self.long_tables.iter_mut().zip(&self.by) {
            table.move_groups(|key| interval_of(key.label(by.len())));
        }
    }

    /// Takes over the tables of a pass, which has the next groupings.
    pub(super) fn add_tables(&mut self, merger: SeriesMerger) {
        self.sampling.sampled |= merger.sampling().sampled;
        self.sampling.unweighted |= merger.sampling().unweighted;
        self.error_tables.extend_from_slice(merger.error_tables());
        self.tables.extend(merger.into_tables());
    }
}

impl<'a> Group<'a> {
    /// The value that its spans have in one of the grouping's attributes.
    pub fn label(&self, attribute: &Attribute) -> &'a LabelKey {
        let position = self.by.iter().position(|by| by == attribute).expect("the spans were grouped by it");
        self.key.label(position)
    }

    /// Its values of all attributes of the grouping, in their order.
    pub fn labels(&self) -> Vec<LabelKey> {
        self.key.labels().take(self.by.len()).cloned().collect()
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
