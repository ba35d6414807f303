//! Adds up calls by a name: that of their model, service, user or session.
//! Owns: the join by trace. A call without a name of its own gets that of the earliest span of its trace that has one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use vivace_model::{TraceId, UnixNanos};
use vivace_traceql::LabelKey;

use super::totals::Totals;
use crate::name::Name;

/// Nodes of trees, and tables of hashes, are at least half full.
const ROOM: usize = 2;

/// A trace, and the number of a name. The trace is all zeros where traces do not matter.
pub(super) type Key = (TraceId, Option<u32>);

/// The calls of one name.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallGroup {
    pub(super) totals: Totals,
    pub(super) first: UnixNanos,
    pub(super) last: UnixNanos,
    pub(super) traces: u32,
    /// A bit for each filter that one of its traces matches.
    pub(super) matches: u8,
}

/// What the aggregates so far have found.
#[derive(Debug, Default)]
pub(super) struct CallGroups {
    numbers: HashMap<Arc<Name>, u32>,
    names: Vec<Arc<Name>>,
    name_bytes: usize,
    parts: BTreeMap<Key, CallGroup>,
    /// By trace: start and name of its earliest span that has a name.
    owners: BTreeMap<TraceId, (UnixNanos, u32)>,
}

impl Default for CallGroup {
    fn default() -> Self {
        Self {
            totals: Totals::default(),
            first: UnixNanos(u64::MAX),
            last: UnixNanos(0),
            traces: 0,
            matches: 0,
        }
    }
}

impl CallGroups {
    /// The number of the first value that is a name.
    pub(super) fn name<'a>(&mut self, values: impl Iterator<Item = &'a LabelKey>) -> Option<u32> {
        let name =
            values.filter(|value| **value != LabelKey::Nil).map(Name::of).find(|it| !it.text.is_empty())?;
        if let Some(number) = self.numbers.get(&name) {
            return Some(*number);
        }
        // With the group that it becomes.
        self.name_bytes += 2 * name.text.len() + ROOM * size_of::<(Name, Name, CallGroup)>();
        let (name, number) = (Arc::new(name), self.names.len() as u32);
        self.numbers.insert(Arc::clone(&name), number);
        self.names.push(name);
        Some(number)
    }

    /// The spans of a trace that have the same name of their own.
    pub(super) fn part(&mut self, key: Key) -> &mut CallGroup {
        self.parts.entry(key).or_default()
    }

    /// Notes a span that has a name.
    pub(super) fn add_owner(&mut self, trace: TraceId, name: u32, start: UnixNanos) {
        let (names, known) = (&self.names, self.owners.entry(trace).or_insert((start, name)));
        if (start, &names[name as usize]) < (known.0, &names[known.1 as usize]) {
            *known = (start, name);
        }
    }

    /// Notes that a trace matches the filter with this number. Only the parts so far learn it.
    pub(super) fn add_matching(&mut self, trace: TraceId, filter: usize) {
        for (_, part) in self.parts.range_mut((trace, None)..=(trace, Some(u32::MAX))) {
            part.matches |= 1 << filter;
        }
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let parts = self.parts.len() * size_of::<(Key, CallGroup)>();
        let traces = self.owners.len() * size_of::<(TraceId, UnixNanos, u32)>();
        self.name_bytes + ROOM * (parts + traces)
    }

    /// The groups that have calls, in no order. That without a name has the calls that belong to no other.
    pub(super) fn finish(self) -> Vec<(Option<Arc<Name>>, CallGroup)> {
        let mut groups: HashMap<Option<u32>, CallGroup> = HashMap::new();
        for (&(trace, own), part) in &self.parts {
            let name = own.or_else(|| self.owners.get(&trace).map(|(_, name)| *name));
            let group = groups.entry(name).or_default();
            group.totals.add(&part.totals);
            (group.first, group.last) = (group.first.min(part.first), group.last.max(part.last));
            group.traces += u32::from(own == name || !self.parts.contains_key(&(trace, name)));
            group.matches |= part.matches;
        }
        // What cached tokens save can exceed the rest by errors of rounding, or in a partial answer.
        for cost in groups.values_mut().filter_map(|group| group.totals.cost.as_mut()) {
            *cost = cost.max(0.0);
        }
        let name = |number: u32| Arc::clone(&self.names[number as usize]);
        let used = groups.into_iter().filter(|(_, group)| group.totals.is_used());
        used.map(|(number, group)| (number.map(name), group)).collect()
    }
}
