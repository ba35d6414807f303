//! Sets blocks aside for a while if work on them fails repeatedly.
//! Owns: which blocks, for how long, and the text for the status page.
//! Does not own: what counts as a failure (`partition`), planning without these blocks (`plan`).
//! Guarantee: blocks are set aside after two failures in a row, for longer each time, up to an hour; then they are
//! tried again. Blocks of newer versions are set aside at once. The state is in memory only.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::Instant;
use vivace_model::{BlockId, Partition};

/// Failures in a row after which blocks are set aside.
const FAILURES: u32 = 2;
/// First period; it doubles each time.
const ASIDE_MIN: Duration = Duration::from_mins(5);
const ASIDE_MAX: Duration = Duration::from_hours(1);
/// Most blocks that the status page names for a partition.
const NAMED_MAX: usize = 5;

#[derive(Clone, Copy, Debug)]
struct Failed {
    failures: u32,
    until: Option<Instant>,
}

/// What to do after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureAction {
    /// Try once more.
    Retry,
    /// Blocks are set aside.
    SetAside {
        /// How many of them for the first time.
        fresh: usize,
    },
}

/// The blocks of one partition on which work failed.
#[derive(Debug)]
pub(crate) struct FailedBlocks {
    partition: Partition,
    failed: HashMap<BlockId, Failed>,
    set_aside: SetAsideBlocks,
}

impl FailedBlocks {
    pub(crate) fn new(partition: Partition, set_aside: SetAsideBlocks) -> Self {
        Self { partition, failed: HashMap::new(), set_aside }
    }

    /// Work on these blocks failed.
    pub(crate) fn failed(&mut self, blocks: &[BlockId], reason: &str) -> FailureAction {
        let now = Instant::now();
        let (mut aside, mut fresh) = (Vec::new(), 0);
        for id in blocks {
            let known = self.failed.entry(*id).or_insert(Failed { failures: 0, until: None });
            known.failures += 1;
            let Some(times) = known.failures.checked_sub(FAILURES) else { continue };
            let wait = ASIDE_MIN.saturating_mul(1 << times.min(10)).min(ASIDE_MAX);
            known.until = Some(now + wait);
            fresh += usize::from(times == 0);
            aside.push(*id);
        }
        if aside.is_empty() {
            return FailureAction::Retry;
        }
        self.set_aside.set(self.partition, aside, reason);
        FailureAction::SetAside { fresh }
    }

    /// The block is of a newer version, so work on it is useless.
    pub(crate) fn too_new(&mut self, block: BlockId, reason: &str) {
        self.failed.insert(block, Failed { failures: FAILURES, until: Some(Instant::now() + ASIDE_MAX) });
        self.set_aside.set(self.partition, vec![block], reason);
    }

    /// The blocks to leave alone now. Forgets those that are not live any more.
    pub(crate) fn now(&mut self, live: impl Iterator<Item = BlockId>) -> HashSet<BlockId> {
        if self.failed.is_empty() {
            return HashSet::new();
        }
        let live: HashSet<BlockId> = live.collect();
        self.failed.retain(|id, _| live.contains(id));
        let now = Instant::now();
        let aside = self.failed.iter().filter(|(_, failed)| failed.until.is_some_and(|until| until > now));
        let aside: HashSet<BlockId> = aside.map(|(id, _)| *id).collect();
        self.set_aside.keep(self.partition, &aside);
        aside
    }
}

impl Drop for FailedBlocks {
    fn drop(&mut self) {
        self.set_aside.keep(self.partition, &HashSet::new());
    }
}

/// The blocks that a compactor has set aside, for the detail of `/ready`. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetAsideBlocks {
    blocks: Arc<Mutex<BTreeMap<Partition, BTreeMap<BlockId, String>>>>,
    /// The number of blocks that are set aside.
    count: Gauge,
}

impl SetAsideBlocks {
    pub(crate) fn counted_by(count: Gauge) -> Self {
        Self { blocks: Arc::default(), count }
    }

    /// Names the set-aside blocks of a partition and the reason.
    pub(crate) fn describe(&self, partition: Partition) -> Option<String> {
        let all = self.blocks.lock();
        let blocks = all.get(&partition)?;
        let named: Vec<_> = blocks.keys().take(NAMED_MAX).map(BlockId::to_string).collect();
        let more = if blocks.len() > NAMED_MAX { ", …" } else { "" };
        let reason = blocks.values().next().map_or("", String::as_str);
        Some(format!("{} blocks set aside ({}{more}): {reason}", blocks.len(), named.join(", ")))
    }

    fn set(&self, partition: Partition, blocks: Vec<BlockId>, reason: &str) {
        let blocks = blocks.into_iter().map(|id| (id, reason.to_owned()));
        let mut all = self.blocks.lock();
        all.entry(partition).or_default().extend(blocks);
        self.recount(&all);
    }

    fn keep(&self, partition: Partition, aside: &HashSet<BlockId>) {
        let mut all = self.blocks.lock();
        if let Some(blocks) = all.get_mut(&partition) {
            blocks.retain(|id, _| aside.contains(id));
            if blocks.is_empty() {
                all.remove(&partition);
            }
            self.recount(&all);
        }
    }

    fn recount(&self, all: &BTreeMap<Partition, BTreeMap<BlockId, String>>) {
        let count: usize = all.values().map(BTreeMap::len).sum();
        self.count.set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::block;

    #[tokio::test(start_paused = true)]
    async fn blocks_are_set_aside_after_two_failures_for_longer_each_time() {
        let set_aside = SetAsideBlocks::default();
        let mut aside = FailedBlocks::new(Partition(3), set_aside.clone());
        let (a, b) = (block(1).id, block(2).id);
        let live = || [a, b].into_iter();
        assert_eq!(aside.failed(&[a], "bad"), FailureAction::Retry);
        assert!(aside.now(live()).is_empty());
        for (times, minutes) in [5, 10, 20, 40, 60, 60].into_iter().enumerate() {
            assert_eq!(
                aside.failed(&[a, b], "bad"),
                FailureAction::SetAside { fresh: usize::from(times < 2) }
            );
            assert!(aside.now(live()).contains(&a), "{minutes}");
            tokio::time::sleep(Duration::from_secs(minutes * 60 - 1)).await;
            assert!(aside.now(live()).contains(&a), "{minutes}");
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert!(!aside.now(live()).contains(&a), "{minutes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_status_page_names_them_while_they_are_set_aside() {
        let set_aside = SetAsideBlocks::default();
        let mut aside = FailedBlocks::new(Partition(3), set_aside.clone());
        let (a, b) = (block(1).id, block(2).id);
        aside.failed(&[a, b], "panicked: no");
        assert_eq!((set_aside.describe(Partition(3)), set_aside.count.get()), (None, 0));
        aside.failed(&[a, b], "panicked: no");
        let line = format!("2 blocks set aside ({a}, {b}): panicked: no");
        assert_eq!((set_aside.describe(Partition(3)), set_aside.count.get()), (Some(line), 2));
        aside.now([b].into_iter());
        assert_eq!(set_aside.count.get(), 1, "the other one is not live any more");
        drop(aside);
        assert_eq!(set_aside.count.get(), 0, "another compactor has the partition");
    }
}
