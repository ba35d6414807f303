//! The blocks of one partition that the rollups cover, and how they differ from its live blocks.
//! Guarantee: the comparison needs only a state of the ledger, so it also finds what any other process has changed.

mod by_day;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Offset, TenantId, UnixNanos};

pub(crate) use self::by_day::{DaySources, SourcesByDay};
use crate::windows::{Window, WindowSums, Windows};

/// The counted blocks of a tenant in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sources {
    /// The state of the ledger in which these were all live blocks before `end`.
    pub(crate) sequence: u64,
    pub(crate) generation: u32,
    pub(crate) end: Position,
    /// Only spans that start earlier are counted.
    pub(crate) watermark: UnixNanos,
    /// The blocks have each span that the log has received before this time.
    pub(crate) received_until: UnixNanos,
    /// They are stored with their days.
    #[serde(skip)]
    pub(crate) blocks: SourcesByDay,
}

/// An incarnation of the topic, and an offset in it.
pub(crate) type Position = (u32, Offset);

/// A counted block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    positions: Range<Position>,
    rows: u64,
    bytes: u64,
    start_min: UnixNanos,
    end_max: UnixNanos,
    /// Whether its start times were read. Until then none of its spans is counted, and all its time is stale.
    pub(crate) is_read: bool,
    /// The number of its spans before the watermark.
    pub(crate) spans: WindowSums,
    /// The earliest start of its other spans.
    pub(crate) pending: Option<UnixNanos>,
}

impl Source {
    pub(crate) fn unread(block: &BlockMeta) -> Self {
        Self {
            positions: positions_of(block),
            rows: block.rows,
            bytes: block.bytes,
            start_min: block.start_min,
            end_max: block.end_max,
            is_read: false,
            spans: WindowSums::default(),
            pending: None,
        }
    }

    pub(crate) fn read(block: &BlockMeta, spans: WindowSums, pending: Option<UnixNanos>) -> Self {
        Self { is_read: true, spans, pending, ..Self::unread(block) }
    }

    /// About the bytes that its counted spans of some windows take in the block.
    pub(crate) fn bytes_within(&self, windows: &Windows) -> u64 {
        (self.bytes as f64 * self.spans.within(windows).total() as f64 / self.rows as f64) as u64
    }

    /// The day with which it is stored. Its first start would be an old day for a single late span.
    pub(crate) const fn day(&self) -> u32 {
        Window::of(self.end_max).day()
    }

    /// Whether one of its spans may start in these windows. Its bounds would often say so for a single late span.
    pub(crate) fn may_start_in(&self, windows: &Windows) -> bool {
        self.spans.iter().any(|(window, _)| windows.contains(window))
            || self.pending.is_some_and(|first| Windows::between(first, self.end_max).intersects(windows))
    }
}

pub(crate) const fn positions_of(block: &BlockMeta) -> Range<Position> {
    (block.incarnation, block.offsets.start)..(block.incarnation, block.offsets.end)
}

/// The live blocks of a tenant in a partition, by their relation to the sources.
#[derive(Debug, Default)]
pub(crate) struct Comparison<'a> {
    /// The sources that are live.
    pub(crate) kept: Vec<(&'a Source, Arc<BlockMeta>)>,
    pub(crate) replaced: Vec<(Replacement, Group<'a>)>,
    /// The blocks after the sources, in order. Those whose offsets overlap can only become sources together.
    pub(crate) new: Vec<Vec<Arc<BlockMeta>>>,
}

/// Sources that are not live and blocks that are no sources, connected by overlapping offsets. A block has the offsets
/// of all its inputs, so no span has moved from one group to another.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    positions: Range<Position>,
    pub(crate) sources: Vec<&'a Source>,
    pub(crate) blocks: Vec<Arc<BlockMeta>>,
}

/// Which spans the blocks of a group have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// Those of its sources: a merge.
    Same,
    /// Some of those, or none: dropped duplicates, expiry, a redaction.
    Fewer,
    /// Any: a replay, or a merge with uncounted blocks.
    Unknown,
}

impl Sources {
    pub(crate) fn insert(&mut self, block: &BlockMeta, source: Source) {
        self.end = self.end.max(source.positions.end);
        self.blocks.insert(block.id, source);

        // A merged block does not say how far its inputs had read.
        if block.level == 0 {
            let received = block.created.before(Duration::from_secs(block.backlog_seconds.0.into()));
            self.received_until = self.received_until.max(received);
        }
    }

    pub(crate) fn is_ahead_of(&self, state: &PartitionState) -> bool {
        self.sequence > state.sequence()
    }

    pub(crate) fn compare(&self, tenant: &TenantId, state: &PartitionState) -> Comparison<'_> {
        let mut comparison = Comparison::default();
        let mut groups = Vec::new();

        for block in state.blocks(tenant, None) {
            match self.blocks.get(&block) {
                Some(source) => comparison.kept.push((source, block)),
                None => groups.push(Group {
                    positions: positions_of(&block),
                    sources: Vec::new(),
                    blocks: vec![block],
                }),
            }
        }
        for (_, source) in self.blocks.iter().filter(|(id, _)| !state.live().contains(**id)) {
            groups.push(Group {
                positions: source.positions.clone(),
                sources: vec![source],
                blocks: Vec::new(),
            });
        }

        groups.sort_by_key(|group| group.positions.start);
        groups.dedup_by(|next, previous| previous.absorb(next));

        for group in groups {
            if group.positions.start >= self.end {
                comparison.new.push(group.blocks);
            } else {
                comparison.replaced.push((self.replacement(&group, state), group));
            }
        }
        comparison
    }

    fn replacement(&self, group: &Group<'_>, state: &PartitionState) -> Replacement {
        let rows_before: u64 = group.sources.iter().map(|source| source.rows).sum();
        let rows_after: u64 = group.blocks.iter().map(|block| block.rows).sum();

        // A ledger that was deleted begins again with the same offsets and generation, but with other times.
        let is_within_times = group.blocks.iter().all(|block| {
            group.sources.iter().any(|source| source.start_min <= block.start_min)
                && group.sources.iter().any(|source| source.end_max >= block.end_max)
        });
        let has_only_counted_inputs = self.generation == state.generation()
            && group.positions.end <= self.end
            && group.sources.iter().all(|source| source.is_read);

        if !has_only_counted_inputs || !is_within_times || rows_after > rows_before {
            Replacement::Unknown
        } else if rows_after < rows_before {
            Replacement::Fewer
        } else {
            Replacement::Same
        }
    }
}

impl Group<'_> {
    /// Takes the members of a group that starts no earlier, if the two overlap.
    fn absorb(&mut self, next: &mut Self) -> bool {
        let overlaps = next.positions.start < self.positions.end;
        if overlaps {
            self.positions.end = self.positions.end.max(next.positions.end);
            self.sources.append(&mut next.sources);
            self.blocks.append(&mut next.blocks);
        }
        overlaps
    }

    /// The counted spans of its sources.
    pub(crate) fn spans(&self) -> WindowSums {
        self.sources.iter().flat_map(|source| source.spans.iter()).collect()
    }
}

impl Comparison<'_> {
    /// The windows with counted spans that may be gone.
    pub(crate) fn removed(&self) -> Windows {
        let lossy = self.replaced.iter().filter(|(replacement, _)| *replacement != Replacement::Same);
        lossy.map(|(_, group)| group.spans().windows()).collect()
    }

    /// The windows in which the counted spans may differ from those of the blocks that are not new.
    pub(crate) fn stale(&self) -> Windows {
        let unread = self.kept.iter().filter(|(source, _)| !source.is_read).map(|(_, block)| block);
        let unknown = self.replaced.iter().filter(|(replacement, _)| *replacement == Replacement::Unknown);

        let blocks = unread.chain(unknown.flat_map(|(_, group)| &group.blocks));
        blocks.map(|block| Windows::between(block.start_min, block.end_max)).chain([self.removed()]).collect()
    }

    /// The live blocks with the spans of some sources, in order, except for those whose whole time is stale.
    pub(crate) fn blocks_of(&self, is_selected: impl Fn(&Source) -> bool) -> Vec<Arc<BlockMeta>> {
        let kept = self.kept.iter().filter(|(source, _)| is_selected(source));
        let mut blocks: Vec<_> = kept.map(|(_, block)| Arc::clone(block)).collect();

        for (replacement, group) in &self.replaced {
            if *replacement != Replacement::Unknown && group.sources.iter().copied().any(&is_selected) {
                blocks.extend_from_slice(&group.blocks);
            }
        }
        blocks.sort_by_key(|block| (positions_of(block).start, block.id));
        blocks
    }
}
