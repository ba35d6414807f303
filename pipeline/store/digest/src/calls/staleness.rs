//! Finds the hours of a day that have become stale, and carries the others over merges.
//! Does not own: the rule (`hour`), and when an hour is counted again (`update`).

use std::collections::BTreeSet;
use std::sync::Arc;

use tracing::warn;
use vivace_block::{BlockError, BlockReader};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, causes};
use vivace_proto::internal::InvalidationRange;

use super::day::Day;
use super::open::OpenTraces;
use super::period::Period;
use super::start_times::StartTimes;

/// A merge whose one output has all spans of its inputs.
#[derive(Clone, Debug)]
pub struct LosslessMerge {
    /// Their files stay for a grace period.
    pub inputs: Vec<Arc<BlockMeta>>,
    /// The block that has replaced them.
    pub output: BlockId,
}

/// Checks the hours of a day against blocks.
pub(super) struct Check<'a> {
    reader: &'a BlockReader,
    open_traces: OpenTraces,
    findings: Findings,
}

/// The numbers of some hours.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) stale: BTreeSet<u64>,
    /// Those with open traces that a new span may belong to, judging by its start.
    pub(super) within_reach: BTreeSet<u64>,
}

impl<'a> Check<'a> {
    pub(super) fn new(reader: &'a BlockReader, open_traces: OpenTraces) -> Self {
        Self { reader, open_traces, findings: Findings::default() }
    }

    /// Replaces the sources of the day's hours by the outputs of these merges, the earliest first. An hour is stale
    /// if it has lost a source nevertheless, or if a span of another block changes it.
    pub(super) async fn run(
        mut self,
        day: &mut Day,
        live_blocks: &[Arc<BlockMeta>],
        merges: &[LosslessMerge],
    ) -> Result<Findings, BlockError> {
        let live: BTreeSet<BlockId> = live_blocks.iter().map(|block| block.id).collect();

        for merge in merges {
            // A merge may be newer than the list of live blocks.
            if merge.inputs.iter().all(|input| !live.contains(&input.id)) {
                self.carry_over(day, merge).await?;
            }
        }

        let with_lost_source = day.hours.iter().filter(|hour| !hour.sources.is_subset(&live));
        self.findings.stale.extend(with_lost_source.map(|hour| hour.number));

        for block in live_blocks {
            self.check(block, day.invalidation_ranges_in(block).collect()).await?;
        }
        Ok(self.findings)
    }

    /// A source is never checked. So before the output of a merge becomes one, its other inputs are.
    async fn carry_over(&mut self, day: &mut Day, merge: &LosslessMerge) -> Result<(), BlockError> {
        let inputs: BTreeSet<BlockId> = merge.inputs.iter().map(|input| input.id).collect();
        let affected = day.hours.iter().filter(|hour| !hour.sources.is_disjoint(&inputs));
        let affected: BTreeSet<u64> = affected.map(|hour| hour.number).collect();
        if affected.is_empty() {
            return Ok(());
        }

        for input in &merge.inputs {
            let ranges = day.invalidation_ranges_in(input).filter(|range| affected.contains(&range.hour));
            self.check(input, ranges.collect()).await?;
        }

        for hour in day.hours.iter_mut().filter(|hour| affected.contains(&hour.number)) {
            hour.sources.retain(|source| !inputs.contains(source));
            hour.sources.insert(merge.output);
        }
        Ok(())
    }

    /// Notes the hours of those invalidation ranges that the spans of a block violate.
    async fn check(
        &mut self,
        block: &BlockMeta,
        mut ranges: Vec<InvalidationRange>,
    ) -> Result<(), BlockError> {
        ranges.retain(|range| !self.findings.stale.contains(&range.hour));
        if ranges.is_empty() {
            return Ok(());
        }

        let violated = match self.violated_ranges(block, ranges.clone()).await {
            Ok(violated) => violated,
            // A failure of the store says nothing about the block, so the update is tried again.
            Err(error @ BlockError::Read { .. }) => return Err(error),
            Err(error) => {
                warn!(error = causes(&error), "failed to read a block; the calls near it are stale");
                ranges
            }
        };
        self.findings.stale.extend(violated.iter().map(|range| range.hour));
        Ok(())
    }

    async fn violated_ranges(
        &mut self,
        block: &BlockMeta,
        ranges: Vec<InvalidationRange>,
    ) -> Result<Vec<InvalidationRange>, BlockError> {
        let scan = self.reader.open(&block.path(), block.bytes).await?;
        let mut violated = StartTimes::of_block_during(&scan, &ranges).await?.touched(ranges);
        self.findings
            .within_reach
            .extend(violated.iter().filter(|range| range.open_only).map(|range| range.hour));

        // A range that is `open_only` is violated only if the block also has one of the hour's open traces.
        if violated.iter().any(|range| range.open_only) {
            let continued = self.open_traces.periods_in(&scan).await?;
            let continued_hours: BTreeSet<u64> = continued.into_iter().map(Period::hour).collect();
            violated.retain(|range| !range.open_only || continued_hours.contains(&range.hour));
        }
        Ok(violated)
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use vivace_block::ReaderConfig;
    use vivace_model::time_units::HOUR;
    use vivace_model::{Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};

    use super::*;
    use crate::calls::Hour;

    /// A block of the first hour of 1970. Its file does not exist.
    fn block(number: u8) -> Arc<BlockMeta> {
        Arc::new(BlockMeta {
            id: BlockId::new(UnixNanos(HOUR), [number; 10]),
            tenant: TenantId::default(),
            date: UnixNanos(HOUR).date(),
            partition: Partition(0),
            sharding: Sharding::all(1),
            incarnation: 0,
            offsets: OffsetRange::new(Offset(0), Offset(1)),
            level: 0,
            rows: 1,
            traces: 1,
            bytes: 1000,
            start_min: UnixNanos(1),
            end_max: UnixNanos(HOUR - 1),
            created: UnixNanos(HOUR),
            kept_minutes: vivace_ledger::KeptMinutes(0),
        })
    }

    fn merge(inputs: [u8; 2], output: u8) -> LosslessMerge {
        LosslessMerge { inputs: inputs.map(block).into(), output: block(output).id }
    }

    /// Whether an hour that was counted from the blocks 1 to 3 is valid when only block 5 is left.
    async fn is_valid_after(merges: &[LosslessMerge]) -> bool {
        let hour =
            Hour { minutes: 60, sources: [1, 2, 3].map(|number| block(number).id).into(), ..Hour::default() };
        let mut day = Day { hours: vec![hour], ..Day::default() };
        let reader = BlockReader::new(Arc::new(InMemory::new()), ReaderConfig::default(), Default::default());

        let findings =
            Check::new(&reader, OpenTraces::new([])).run(&mut day, &[block(5)], merges).await.unwrap();
        findings.stale.is_empty()
    }

    #[tokio::test]
    async fn an_hour_outlasts_lossless_merges_of_its_sources() {
        assert!(is_valid_after(&[merge([1, 2], 4), merge([4, 3], 5)]).await);
        assert!(!is_valid_after(&[merge([4, 3], 5)]).await, "the first merge has dropped spans");
    }

    #[tokio::test]
    async fn a_merge_does_not_hide_a_block_that_the_hour_lacks() {
        assert!(!is_valid_after(&[merge([1, 2], 4), merge([4, 3], 6), merge([6, 7], 5)]).await);
    }
}
