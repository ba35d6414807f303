//! Adds up calls by a name: that of their model, service, user or session.
//! Owns: the join by trace. A call without a name of its own gets that of the earliest span of its trace that has one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use vivace_model::{TraceId, UnixNanos};
use vivace_traceql_evaluation::LabelKey;

use super::totals::Totals;
use crate::name::Name;

/// Nodes of trees, and hash tables, are at least half full.
const OVERHEAD_FACTOR: usize = 2;

/// The index of a name in [`CallGroups`].
pub(super) type NameId = u32;

/// Identifies the spans of a trace that have the same name of their own, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartKey {
    /// It is all zeros where traces do not matter.
    pub(super) trace: TraceId,
    pub(super) name: Option<NameId>,
}

/// The calls of one name.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallGroup {
    pub(super) totals: Totals,
    /// The earliest start of its spans.
    pub(super) first: UnixNanos,
    /// The latest end of its spans.
    pub(super) last: UnixNanos,
    pub(super) traces: u32,
    pub(super) matches: Matches,
}

/// The filters that some trace of a group matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Matches {
    /// The search of the request.
    pub(super) search: bool,
    /// The filter on prompts and answers.
    pub(super) text: bool,
}

/// The earliest span of a trace that has a name.
#[derive(Debug)]
struct Owner {
    start: UnixNanos,
    name: NameId,
}

/// What the aggregates so far have found.
#[derive(Debug, Default)]
pub(super) struct CallGroups {
    name_ids: HashMap<Arc<Name>, NameId>,
    names: Vec<Arc<Name>>,
    name_bytes: usize,
    parts: BTreeMap<PartKey, CallGroup>,
    owners: BTreeMap<TraceId, Owner>,
}

impl Default for CallGroup {
    fn default() -> Self {
        Self {
            totals: Totals::default(),
            first: UnixNanos(u64::MAX),
            last: UnixNanos(0),
            traces: 0,
            matches: Matches::default(),
        }
    }
}

impl CallGroup {
    /// Extends its time so that it includes these two.
    pub(super) fn extend_time(&mut self, first: UnixNanos, last: UnixNanos) {
        self.first = self.first.min(first);
        self.last = self.last.max(last);
    }
}

impl Matches {
    const fn add(&mut self, other: Self) {
        self.search |= other.search;
        self.text |= other.text;
    }
}

impl CallGroups {
    /// The id of the first value that is a name. A new name gets the next id.
    pub(super) fn intern<'a>(&mut self, values: impl Iterator<Item = &'a LabelKey>) -> Option<NameId> {
        let mut names = values.filter(|value| **value != LabelKey::Nil).map(Name::of);
        let name = names.find(|name| !name.text.is_empty())?;
        if let Some(id) = self.name_ids.get(&name) {
            return Some(*id);
        }

        // This includes the group that the name becomes.
        self.name_bytes += 2 * name.text.len() + OVERHEAD_FACTOR * size_of::<(Name, Name, CallGroup)>();

        let id = self.names.len() as NameId;
        let name = Arc::new(name);
        self.name_ids.insert(Arc::clone(&name), id);
        self.names.push(name);
        Some(id)
    }

    /// The spans of a trace that have the same name of their own.
    pub(super) fn part(&mut self, key: PartKey) -> &mut CallGroup {
        self.parts.entry(key).or_default()
    }

    /// Notes a span that has a name. Of spans that start together, the one whose name sorts first owns the trace.
    pub(super) fn add_owner(&mut self, trace: TraceId, name: NameId, start: UnixNanos) {
        let owner = self.owners.entry(trace).or_insert(Owner { start, name });
        let by_name = || self.names[name as usize].cmp(&self.names[owner.name as usize]);
        if start.cmp(&owner.start).then_with(by_name).is_lt() {
            *owner = Owner { start, name };
        }
    }

    /// Notes that a trace matches a filter. Only the parts so far learn it.
    pub(super) fn add_matches(&mut self, trace: TraceId, matches: Matches) {
        let first = PartKey { trace, name: None };
        let last = PartKey { trace, name: Some(NameId::MAX) };
        for (_, part) in self.parts.range_mut(first..=last) {
            part.matches.add(matches);
        }
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let part_bytes = self.parts.len() * size_of::<(PartKey, CallGroup)>();
        let owner_bytes = self.owners.len() * size_of::<(TraceId, Owner)>();
        self.name_bytes + OVERHEAD_FACTOR * (part_bytes + owner_bytes)
    }

    /// The groups that have calls, in no order. That without a name has the calls that belong to no other.
    pub(super) fn finish(self) -> Vec<(Option<Arc<Name>>, CallGroup)> {
        let mut groups = HashMap::<Option<NameId>, CallGroup>::new();
        for (key, part) in &self.parts {
            let name = key.name.or_else(|| self.owners.get(&key.trace).map(|owner| owner.name));
            let group = groups.entry(name).or_default();
            group.totals.add(&part.totals);
            group.extend_time(part.first, part.last);
            group.matches.add(part.matches);

            // If the trace also has a part with the inherited name, that part counts the trace.
            let is_inherited = name != key.name;
            if !is_inherited || !self.parts.contains_key(&PartKey { trace: key.trace, name }) {
                group.traces += 1;
            }
        }

        // What cached tokens save can exceed the rest by errors of rounding, or in a partial answer.
        for cost in groups.values_mut().filter_map(|group| group.totals.cost.as_mut()) {
            *cost = cost.max(0.0);
        }

        let name_of = |id: NameId| Arc::clone(&self.names[id as usize]);
        let used = groups.into_iter().filter(|(_, group)| group.totals.is_used());
        used.map(|(id, group)| (id.map(name_of), group)).collect()
    }
}
