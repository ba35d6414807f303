//! An immutable snapshot of all partitions, used by a query from start to end.

use std::sync::Arc;

use vivace_model::{Offset, Partition};

use crate::PartitionState;

/// The state of all partitions for a query: the last ledger entry, the live blocks, and the end offset from which
/// recent data is used. It never changes; cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct View {
    partitions: Arc<[PartitionState]>,
}

impl View {
    /// A view of partitions 0, 1, 2, … in this order.
    ///
    /// # Panics
    /// If the states are of other partitions.
    #[must_use]
    pub fn new(states: Vec<PartitionState>) -> Self {
        for (state, partition) in states.iter().zip((0..).map(Partition)) {
            assert_eq!(state.partition(), partition, "a view holds all partitions in order");
        }
        Self { partitions: states.into() }
    }

    /// All partitions, by number.
    #[must_use]
    pub fn partitions(&self) -> &[PartitionState] {
        &self.partitions
    }

    /// One partition, if the topic has it.
    #[must_use]
    pub fn partition(&self, partition: Partition) -> Option<&PartitionState> {
        self.partitions.get(usize::try_from(partition.0).ok()?)
    }

    /// The offset where recent data of a partition begins; 0 for a partition that the topic does not have.
    #[must_use]
    pub fn end(&self, partition: Partition) -> Offset {
        self.partition(partition).map_or(Offset::ZERO, PartitionState::end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Entry;
    use crate::testing::{TOPIC, entry, ingested};

    /// Four partitions that end at offset 10.
    fn view() -> View {
        let state = |number: u32| {
            let partition = Partition(number);
            let body = ingested(vec![], 0..10);
            PartitionState::empty(TOPIC, partition).apply(&Entry { partition, ..entry(1, body) }).unwrap()
        };
        View::new((0..4).map(state).collect())
    }

    #[test]
    fn unknown_partitions_are_empty() {
        assert_eq!(view().end(Partition(3)), Offset(10));
        assert_eq!(view().end(Partition(4)), Offset::ZERO);
        assert!(view().partition(Partition(4)).is_none());
    }

    #[test]
    #[should_panic(expected = "all partitions in order")]
    fn partitions_are_in_order() {
        drop(View::new(vec![PartitionState::empty(TOPIC, Partition(1))]));
    }
}
