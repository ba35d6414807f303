//! How far the running rollups have come in one partition, and which spans the next round adds.
//! Guarantee: they have or hold each span once that is below the position's offset and started before its time.
//!
//! ```text
//!                           boundary        offset         next offset
//!   ──── blocks ───────────────┼── earlier ───┼───── due ──────┼── later ──► records
//!   counted:   from the old time to the new   │ before the new │ none
//! ```

use std::ops::Range;
use std::time::Duration;

use vivace_memory::Permit;
use vivace_model::{Offset, Partition, UnixNanos};
use vivace_proto::internal::{RunningBlock, RunningPartition, Stretch, Stretches};
use vivace_rollups::{Held, Hold, Part, PartitionSpans, Rows, Times};
use vivace_spans::Footprint;
use vivace_traceql_evaluation::joins::CLOSE_SLACK;

use super::counting::{Counting, source_of};
use crate::JobError;
use crate::recent::RecentStart;
use crate::recent_rows::{ReadStretch, StretchRows};
use crate::search::path_of;

/// How long spans wait for a parent, or for the server of a call that has timed out.
const HELD_TIME_MAX: Duration = Duration::from_mins(3);
/// How far from a counted span the rest of its trace is looked for in blocks.
pub(crate) const CONTEXT: Duration = Duration::from_secs(30);

/// What a round has to reach in all partitions.
pub(super) struct Target {
    /// Spans that started earlier are not counted.
    pub(super) origin: u64,
    pub(super) as_of: u64,
    /// An end of the log from before this time is replaced.
    pub(super) tick: u64,
    /// The job began no earlier.
    pub(super) now: u64,
    pub(super) held_max: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Position {
    /// The end of the ledger in the newest View that `offset` has passed. A block does not tell its records apart.
    boundary: RecentStart,
    /// Those of that View.
    blocks: Vec<RunningBlock>,
    /// The later ends of the ledger that Views have shown, ascending, each with their blocks. Three rounds pass one.
    later_boundaries: Vec<(RecentStart, Vec<RunningBlock>)>,
    /// The first boundary. Earlier segments of the owner may have spans that are redacted.
    first_boundary: Offset,
    offset: Offset,
    time: u64,
    /// Of the spans from the boundary to the offset.
    checksum: u64,
    /// All records that were acknowledged before this time are below this offset.
    log_end: (u64, Offset),
    pub(super) held: Held,
}

/// The recent data that takes a position to its next one.
pub(super) struct Step {
    next: Position,
    offsets: Vec<Range<Offset>>,
    rows: StretchRows,
}

impl Position {
    /// Before any span that started at `origin` or later.
    pub(super) fn new(in_view: &RunningPartition, origin: u64) -> Result<Self, JobError> {
        let boundary = source_of(in_view.recent)?;
        Ok(Self {
            boundary,
            blocks: in_view.blocks.clone(),
            later_boundaries: Vec::new(),
            first_boundary: boundary.offset,
            offset: boundary.offset,
            time: origin,
            checksum: 0,
            log_end: (0, boundary.offset),
            held: Held::default(),
        })
    }

    pub(super) const fn partition(&self) -> Partition {
        self.boundary.partition
    }

    /// Whether it reads the same recent data as a new position would.
    pub(super) fn is_at(&self, in_view: &RunningPartition) -> bool {
        in_view.recent.is_some_and(|recent| recent.from_offset <= self.boundary.offset.0)
    }

    pub(super) fn bytes(&self) -> usize {
        let mut footprint = Footprint::default();
        self.held.batches.iter().map(|batch| footprint.add(batch)).sum()
    }

    /// Reads recent data; none if it has reached the target. The position stays true, whatever happens.
    pub(super) async fn next_step(
        &mut self,
        counting: &mut Counting<'_>,
        in_view: &RunningPartition,
        target: &Target,
    ) -> Result<Option<Step>, JobError> {
        let is_behind = self.time < target.as_of;
        let mut due_end = self.log_end;
        let mut log_end = self.log_end;
        if log_end.0 < target.tick || (is_behind && log_end.0 < target.as_of) {
            log_end = (target.now, counting.reader.sources.end(self.partition()).await?);
        }
        if due_end.0 < target.as_of {
            due_end = log_end;
        }
        if !is_behind {
            self.log_end = log_end;
            return Ok(None);
        }

        let mut next =
            Self { offset: self.offset.max(due_end.1), time: target.as_of, log_end, ..self.clone() };
        next.move_boundary(in_view, self.offset)?;

        let mut ends =
            [self.boundary.offset, self.offset, next.boundary.offset, next.offset, Offset(u64::MAX)];
        ends.sort_unstable();
        let offsets: Vec<_> = ends.array_windows().map(|[start, end]| *start..*end).collect();
        let rows = self.read(counting, &next, &offsets, target).await?;
        Ok(Some(Step { next, offsets, rows }))
    }

    /// Takes the newest boundary that it has passed, after its offset and its time have moved on.
    fn move_boundary(&mut self, in_view: &RunningPartition, old_offset: Offset) -> Result<(), JobError> {
        let newest = source_of(in_view.recent)?;
        if newest.offset >= self.boundary.offset {
            self.later_boundaries.retain(|(boundary, _)| boundary.offset < newest.offset);
            self.later_boundaries.push((newest, in_view.blocks.clone()));
        }

        // A block that was sealed just now has spans after the time. The owner keeps them for one more round.
        let passed = self.later_boundaries.iter().rposition(|(boundary, blocks)| {
            boundary.offset <= old_offset
                || (boundary.offset <= self.offset && blocks.iter().all(|block| block.end_max < self.time))
        });
        if let Some(last) = passed.and_then(|index| self.later_boundaries.drain(..=index).next_back()) {
            (self.boundary, self.blocks) = last;
        }
        Ok(())
    }

    async fn read(
        &self,
        counting: &mut Counting<'_>,
        next: &Self,
        offsets: &[Range<Offset>],
        target: &Target,
    ) -> Result<StretchRows, JobError> {
        let stretches = offsets.iter().map(|offsets| {
            let Range { start, end } = self.counted_time(next, offsets, target);
            Stretch { end_offset: offsets.end.0, start, end }
        });
        // The owner's earlier segments have the same spans as the newest blocks.
        let context_offset = if self.reads_blocks() { self.boundary.offset } else { self.first_boundary };
        let request = Stretches { stretches: stretches.collect(), context_offset: context_offset.0 };

        let Counting { reader, metrics, .. } = counting;
        match reader.read(self.boundary, request.clone(), metrics).await {
            // The owner has evicted the boundary's segment, or has begun after it.
            Err(JobError::NoBoundary { .. }) => {
                reader.read(RecentStart { log_only: true, ..self.boundary }, request, metrics).await
            }
            rows => rows,
        }
    }

    /// The starts of the spans at these offsets that the next position has, and this one lacks.
    fn counted_time(&self, next: &Self, offsets: &Range<Offset>, target: &Target) -> Range<u64> {
        if offsets.end <= self.offset {
            self.time.max(target.origin)..next.time
        } else if offsets.end <= next.offset {
            target.origin..next.time
        } else {
            0..0
        }
    }

    /// Whether a block may have a span that is not counted: in the first round, and if a clock is fast.
    fn reads_blocks(&self) -> bool {
        self.blocks.iter().any(|block| block.end_max >= self.time)
    }

    /// Its blocks that reach a time.
    fn block_parts(&self, counted: &Range<u64>, since: u64) -> Result<Vec<Part>, JobError> {
        let mut parts = Vec::new();
        for block in self.blocks.iter().filter(|block| block.end_max >= since) {
            let block =
                block.block.as_ref().ok_or_else(|| JobError::Invalid("a tail names no block".into()))?;
            let rows = Rows::Block { path: path_of(block)?, bytes: block.bytes };
            parts.push(Part { rows, counted: Times::from(counted.clone()), is_new: false });
        }
        Ok(parts)
    }
}

impl Step {
    /// The spans to count, the position after them, and their memory. None if the source has other spans below the
    /// offset of `from` than were counted.
    pub(super) async fn into_spans(
        self,
        from: &Position,
        target: &Target,
    ) -> Result<Option<(PartitionSpans<'static>, Position, Permit)>, JobError> {
        let Self { mut next, offsets, rows } = self;
        let StretchRows { context: mut earlier, stretches, through, memory } = rows;

        let checksum_of = |within: Range<Offset>| {
            let own = offsets
                .iter()
                .zip(&stretches)
                .filter(|(own, _)| within.start <= own.start && own.end <= within.end);
            own.fold(0, |sum: u64, (_, stretch)| sum.wrapping_add(stretch.checksum))
        };
        if through < next.offset || checksum_of(from.boundary.offset..from.offset) != from.checksum {
            return Ok(None);
        }
        next.checksum = checksum_of(next.boundary.offset..next.offset);

        let mut context = std::mem::take(&mut earlier);
        let mut due = from.held.batches.clone();
        let mut later = Vec::new();
        for (offsets, ReadStretch { batches, .. }) in offsets.iter().zip(stretches) {
            if offsets.end <= from.offset {
                earlier.extend(batches);
            } else if offsets.end <= next.offset {
                due.extend(batches);
            } else {
                later.extend(batches);
            }
        }

        let held = from.held.clone();
        let time = from.time;
        let without_held = move || {
            held.remove_from(&mut context, u64::MAX)?;
            held.remove_from(&mut earlier, time).map(|()| (context, earlier))
        };
        let (context, earlier) = vivace_compute::run(without_held).await.map_err(JobError::Counting)?;

        let since_then = from.time.max(target.origin)..next.time;
        let context_start = UnixNanos(since_then.start).before(CONTEXT).0;
        let senders = from.block_parts(&(0..0), UnixNanos(since_then.start).before(CLOSE_SLACK).0)?;

        let mut parts = Vec::new();
        for (batches, counted, is_new) in [
            (context, 0..0, false),
            (earlier, since_then.clone(), false),
            (due, target.origin..next.time, true),
            (later, 0..0, true),
        ] {
            if !batches.is_empty() {
                parts.push(Part { rows: Rows::Batches(batches), counted: Times::from(counted), is_new });
            }
        }
        // Blocks may have copies of held spans, and a child joins the first copy of its parent.
        if from.reads_blocks() {
            parts.extend(from.block_parts(&since_then, context_start)?);
        }

        let hold = Hold { since: UnixNanos(next.time).before(HELD_TIME_MAX).0, room: target.held_max };
        let context = Times::from(context_start..u64::MAX);
        Ok(Some((PartitionSpans { parts, context, distant: None, senders, hold: Some(hold) }, next, memory)))
    }
}
