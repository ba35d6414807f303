//! The sources of a partition, by the day with which they are stored.
//! A catalog shares each day that has not changed with its day file, so reading another version copies only the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_ledger::BlockMeta;
use vivace_model::BlockId;

use super::Source;
use crate::windows::Window;

/// The sources of one partition and day.
pub(crate) type DaySources = BTreeMap<BlockId, Source>;

/// No day is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourcesByDay(pub(crate) BTreeMap<u32, Arc<DaySources>>);

impl SourcesByDay {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, block: &BlockMeta) -> Option<&Source> {
        self.0.get(&Window::of(block.end_max).day())?.get(&block.id)
    }

    pub(crate) fn get_mut(&mut self, block: &BlockMeta) -> Option<&mut Source> {
        Arc::make_mut(self.0.get_mut(&Window::of(block.end_max).day())?).get_mut(&block.id)
    }

    pub(crate) fn insert(&mut self, id: BlockId, source: Source) {
        Arc::make_mut(self.0.entry(source.day()).or_default()).insert(id, source);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BlockId, &Source)> {
        self.0.values().flat_map(|day| day.iter())
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Source> {
        self.iter().map(|(_, source)| source)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Source> {
        self.0.values_mut().flat_map(|day| Arc::make_mut(day).values_mut())
    }

    /// The sources that it shares with no day file.
    pub(crate) fn unshared(&self) -> impl Iterator<Item = &Source> {
        self.0.values().filter(|day| Arc::strong_count(day) == 1).flat_map(|day| day.values())
    }
}

impl FromIterator<(BlockId, Source)> for SourcesByDay {
    fn from_iter<I: IntoIterator<Item = (BlockId, Source)>>(sources: I) -> Self {
        let mut by_day = Self::default();
        for (id, source) in sources {
            by_day.insert(id, source);
        }
        by_day
    }
}
