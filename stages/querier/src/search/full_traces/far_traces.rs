//! Traces that may have spans beyond the slack of a search for full traces.
//! Owns: looking for them in out-of-range blocks, and in the units of near blocks that lie outside the slack.
//! Does not own: how far a trace reaches (`vivace_model::reach`).

use vivace_model::reach::{Extent, Reach, ReachRule};
use vivace_model::scan::TimeRange;
use vivace_model::{IndirectSort, UnixNanos};

use super::indexed_unit::{IndexedUnit, index, sorted};
use crate::JobError;
use crate::search::evaluation::Evaluation;
use crate::search::scan_units::{OutOfRangeBlocks, ScanUnit, TraceIds, may_contain};

/// Filters have false positives, so looking for many traces reads the ids of all blocks. At most this many that lack
/// their root are looked for, unless the blocks around them have at most [`SLACK_ROWS_MAX`] spans.
const WITHOUT_ROOT_MAX: usize = 256;
const SLACK_ROWS_MAX: u64 = 2_000_000;
/// An index of trace ids has next to no false positives. So for this many traces, only blocks without one count.
const INDEXED_WITHOUT_ROOT_MAX: usize = 16_384;

/// Where traces are looked for beyond the slack.
pub(super) struct OutOfRangeUnits<'a> {
    pub(super) blocks: &'a OutOfRangeBlocks,
    /// Row groups that lie outside the slack, although their block overlaps it.
    pub(super) outside: Vec<ScanUnit>,
    pub(super) evaluation: &'a Evaluation,
}

/// A trace that ran during the time range, and reaches far.
pub(super) struct FarTrace {
    pub(super) id: u128,
    /// The extent of its spans in near units.
    pub(super) extent: Extent,
    /// Whether the trace may match by its spans in near units. If not, it is evaluated only if it is long.
    pub(super) is_candidate: bool,
}

/// Tells which traces reach far.
#[derive(Clone)]
pub(super) struct FarRule {
    pub(super) reach: ReachRule,
    /// No out-of-range unit has a span in this time.
    pub(super) near: Option<TimeRange>,
}

impl FarRule {
    /// Whether a fragment may belong to a trace that reaches far. Any other trace has all its spans in one unit, unless
    /// it has several roots.
    pub(super) fn is_incomplete(&self, fragment: Extent) -> bool {
        !fragment.has_root() || self.reach.of(fragment) == Reach::Everywhere
    }

    /// Whether the metadata of a unit show that none of its fragments is incomplete.
    pub(super) async fn is_complete(&self, unit: &ScanUnit) -> Result<bool, JobError> {
        Ok(!self.is_incomplete(Self::bound(unit)) && unit.has_all_roots().await?)
    }

    /// An extent that includes those of all fragments of a unit, if they have their roots.
    pub(super) fn bound(unit: &ScanUnit) -> Extent {
        let (start, end) = unit.time_bounds().unwrap_or((0, u64::MAX));
        Extent::new(UnixNanos(start), UnixNanos(end), true)
    }

    /// Whether a trace with these spans in near units is looked for in out-of-range ones.
    pub(super) fn reaches_far(&self, known: Extent) -> bool {
        match self.reach.of(known) {
            Reach::Near => false,
            Reach::SlackWithoutRoot => {
                let slack = self.reach.range_without_root(known);
                self.near.as_ref().is_none_or(|near| slack.start < near.start || near.end < slack.end)
            }
            Reach::Everywhere => true,
        }
    }
}

impl OutOfRangeUnits<'_> {
    /// The traces that prove to be long, ascending, and the out-of-range units that may have their spans.
    pub(super) async fn follow(
        &self,
        traces: &[FarTrace],
    ) -> Result<(Vec<u128>, Vec<IndexedUnit>), JobError> {
        let mut long = Vec::new();
        let mut without_root = Vec::new();
        for trace in traces {
            if self.blocks.rule.of(trace.extent) == Reach::Everywhere {
                long.push(trace.id);
            } else {
                without_root.push(trace);
            }
        }

        long.extend(self.long_among(without_root).await?);
        let long = sorted(long);

        let units = if long.is_empty() { Vec::new() } else { self.units(&long, None).await? };
        Ok((long, units))
    }

    /// A trace that lacks its root is long if it has a span beyond the slack. It is returned once for each such unit.
    async fn long_among(&self, mut without_root: Vec<&FarTrace>) -> Result<Vec<u128>, JobError> {
        let Some(extent) = without_root.iter().map(|trace| trace.extent).reduce(Extent::merged) else {
            return Ok(Vec::new());
        };
        let slack = self.blocks.rule.range_without_root(extent);

        if !self.can_follow(without_root.len(), &slack) {
            self.blocks.skip_traces();
            // Candidates come first.
            without_root.indirect_sort_by_key(|trace| !trace.is_candidate);
            without_root.truncate(WITHOUT_ROOT_MAX);
        }

        let ids = sorted(without_root.into_iter().map(|trace| trace.id).collect());
        let mut long = Vec::new();
        for indexed in self.units(&ids, Some(slack)).await? {
            long.extend(indexed.members(&ids).map(|member| ids[member.position]));
        }
        Ok(long)
    }

    /// Whether looking for so many traces in the blocks of a time reads few row groups in vain.
    fn can_follow(&self, traces: usize, time: &TimeRange) -> bool {
        let uses_indexes = traces <= INDEXED_WITHOUT_ROOT_MAX;
        let blocks = self.blocks.within(Some(time.clone()));
        let filtered = blocks.filter(|block| !(uses_indexes && self.blocks.has_index(block)));

        traces <= WITHOUT_ROOT_MAX || filtered.map(|block| block.rows).sum::<u64>() <= SLACK_ROWS_MAX
    }

    /// The units that may have more spans of the traces, of blocks with spans in the range; none: of all.
    async fn units(&self, ids: &[u128], range: Option<TimeRange>) -> Result<Vec<IndexedUnit>, JobError> {
        let ids: TraceIds = ids.iter().map(|id| id.to_be_bytes()).collect();
        let in_other_blocks = self.blocks.units(&ids, range).await?;

        let followed = self.blocks.followed(&ids);
        let may_have = may_contain(&self.outside, &followed, self.evaluation.concurrent).await?;

        let mut units = Vec::new();
        for (unit, may_have) in self.outside.iter().zip(may_have) {
            if may_have {
                units.push(unit.clone());
            }
        }
        units.extend(in_other_blocks);

        index(self.evaluation, units).await
    }
}
