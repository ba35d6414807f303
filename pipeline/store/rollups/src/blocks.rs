//! Reads the spans of a partition into a counter: `parts ─► fragments: where the traces are ─► tally ─► counter`.
//! Owns: what looking for distant spans may cost.
//! Guarantee: each span is counted once. Its trace is assembled as a search assembles it, unless it exceeds the memory.

mod affected;
mod distant;
mod divider;
mod fragments;
mod parts;
mod tally;
mod trees;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join;
use vivace_block::{BlockReader, merge_ranges};
use vivace_digest::DigestError;
use vivace_model::scan::{Projection, TimeRange, widened};
use vivace_model::time_units::SECOND;
use vivace_model::{Partition, UnixNanos};
use vivace_traceql_evaluation::joins::{CLOSE_SLACK, PARENT_REACH};

pub(crate) use self::distant::Distant;
pub(crate) use self::divider::Divider;
use self::fragments::{FoundRowGroup, Fragment, Fragments, Pass};
pub(crate) use self::parts::Part;
use self::parts::ReadRows;
use self::tally::{Limit, OpenTraces, RowTally};
pub(crate) use self::tally::{PartitionSpans, Provisional, Report};
use crate::counter::RollupCounter;
use crate::times::Times;

/// The close children of a span start within this many nanoseconds of it, unless it lasts longer than half of that.
pub(crate) const CONTEXT: u64 = 2 * CLOSE_SLACK.as_secs() * SECOND;

/// Assembling gets half of the memory, and takes about half of this for each row.
const BYTES_PER_ASSEMBLED_ROW: usize = 1024;
/// Wide rows need this many times their decoded size instead.
const ASSEMBLED_COPIES: usize = 4;
/// Looking up more traces reads most of the indexes of two days. Where roots are never sent, that finds nothing, so a
/// sample is looked up first.
const UNSAMPLED_TRACES_MAX: usize = 1024;
const SAMPLED_TRACES: usize = 64;

/// What a row group has of the traces of a pass.
struct ReadGroup {
    rows: ReadRows,
    fragments: Vec<Fragment>,
}

impl RollupCounter {
    /// Counts spans of one partition. The ids of their traces must fit into its memory.
    pub(crate) async fn add_partition(
        self,
        reader: &BlockReader,
        partition: Partition,
        spans: PartitionSpans<'_>,
    ) -> Result<(Self, Report), DigestError> {
        let distant = spans.distant;
        let mut fragments = Box::pin(Fragments::find(reader, &spans.parts, &spans.context)).await?;
        let reach = reach_of(&spans.parts.iter().flat_map(|part| part.counted.ranges()).cloned().collect());

        let mut ids = fragments.needed_traces();
        if let Provisional::Listed(listed) = &spans.provisional {
            let traces: BTreeSet<_> = listed.keys().map(|(trace, _)| trace).collect();
            ids.retain(|id| traces.contains(id));
        }

        let mut tally = count(Box::new(RowTally::new(self, partition, spans)), &fragments, &ids).await?;
        if let Some((open, distant)) = tally.open_traces.take().zip(distant) {
            tally.unfollowed = Box::pin(follow(&mut fragments, reader, distant, &open, &reach)).await?;
            let ids = [open.long, open.of_consumers, open.others].concat();
            tally = count(tally, &fragments, &ids).await?;
        }
        Ok(tally.finish(fragments))
    }
}

/// What a lookup says of the parents that a count has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingParents {
    /// No other row group has a span of their traces.
    Absent,
    /// They are too many, and no other row group has a span of a sample.
    AbsentFromSample,
    /// They may be in other row groups.
    Elsewhere,
}

impl Report {
    /// Whether there is anything to [look up](Self::look_up_orphans).
    pub(crate) const fn has_orphaned_traces(&self) -> bool {
        !self.orphaned.of_consumers.is_empty() || !self.orphaned.others.is_empty()
    }

    /// Looks for more spans of the traces that lack a parent. It reads only indexes, filters and trace ids.
    pub(crate) async fn look_up_orphans(
        self,
        reader: &BlockReader,
        distant: Distant<'_>,
    ) -> Result<MissingParents, DigestError> {
        let open = self.orphaned;
        let ids = open.of_consumers.iter().chain(&open.others).copied();
        let mut fragments = Fragments::beyond(self.read_groups, ids);

        let reach = reach_of(&self.orphans.iter().map(|window| window.range()).collect());
        let unfollowed = Box::pin(follow(&mut fragments, reader, distant, &open, &reach)).await?;
        Ok(if !fragments.groups.is_empty() || !fragments.endless.is_empty() {
            MissingParents::Elsewhere
        } else if unfollowed.is_empty() {
            MissingParents::Absent
        } else {
            MissingParents::AbsentFromSample
        })
    }
}

/// When the parents of spans that start in these times may have started.
fn reach_of(counted: &Times) -> TimeRange {
    let time = counted.extent_within(&(0..u64::MAX)).unwrap_or_default();
    widened(&(UnixNanos(time.start)..UnixNanos(time.end)), PARENT_REACH)
}

/// Reads and counts these traces. While a compute thread has the tally, the next row group is read.
async fn count(
    mut tally: Box<RowTally>,
    fragments: &Fragments,
    ids: &[[u8; 16]],
) -> Result<Box<RowTally>, DigestError> {
    let projection = tally.counter.projection().clone();

    let row_bytes = Box::pin(fragments.split_row_bytes(&projection)).await?;
    let memory_bytes = tally.counter.memory_bytes();
    let rows_max =
        |row_bytes: usize| memory_bytes / BYTES_PER_ASSEMBLED_ROW.max(ASSEMBLED_COPIES * row_bytes);

    for pass in fragments.passes(ids, rows_max(row_bytes.likely), rows_max(row_bytes.worst)) {
        let mut reads = Reads { fragments, groups: fragments.groups.iter(), pass: &pass, current: None };
        let mut next = Box::pin(reads.next(&projection)).await?;

        while let Some(ReadGroup { rows, fragments: own }) = next {
            let counting = vivace_compute::run(move || tally.add_fragments(&rows, &own).map(|()| tally));
            (tally, next) = try_join(counting, Box::pin(reads.next(&projection))).await?;
        }
        tally = vivace_compute::run(move || tally.add_assembled().map(|()| tally)).await?;
    }
    Ok(tally)
}

/// Reads the traces of a pass, row group by row group. One that is large once it is decoded takes several reads.
struct Reads<'a> {
    fragments: &'a Fragments,
    groups: std::slice::Iter<'a, FoundRowGroup>,
    pass: &'a Pass,
    /// A row group, and the fragments of each read of it that is left, the last first.
    current: Option<(&'a FoundRowGroup, Vec<Vec<Fragment>>)>,
}

impl Reads<'_> {
    async fn next(&mut self, projection: &Projection) -> Result<Option<ReadGroup>, DigestError> {
        loop {
            if let Some((group, reads)) = &mut self.current
                && let Some(fragments) = reads.pop()
            {
                let rows = merge_ranges(fragments.iter().map(|fragment| fragment.rows.clone()));
                return Ok(Some(ReadGroup { rows: group.rows.read(projection, rows).await?, fragments }));
            }

            let Some(group) = self.groups.next() else { return Ok(None) };
            let mut fragments = self.fragments.of_pass(group, self.pass);
            if fragments.is_empty() {
                continue;
            }

            let mut reads = Vec::new();
            for rows in group.rows.scan.bounded_reads(group.rows.number, projection).await?.into_iter().rev()
            {
                let first = fragments.partition_point(|fragment| fragment.rows.start < rows.start);
                reads.extend((first < fragments.len()).then(|| fragments.split_off(first)));
            }
            self.current = Some((group, reads));
        }
    }
}

/// Adds the distant fragments of the open traces. Returns the traces that were not followed.
async fn follow(
    fragments: &mut Fragments,
    reader: &BlockReader,
    distant: Distant<'_>,
    open: &OpenTraces,
    reach: &TimeRange,
) -> Result<BTreeMap<[u8; 16], Limit>, DigestError> {
    let mut followed = open.long.clone();
    let mut unfollowed = BTreeMap::new();

    for ids in [&open.of_consumers, &open.others] {
        if ids.len() > UNSAMPLED_TRACES_MAX {
            let sample: Vec<_> = ids.iter().step_by(ids.len() / SAMPLED_TRACES).copied().collect();
            if !fragments.follow(reader, distant, &sample, reach).await? {
                unfollowed.extend(ids.iter().map(|id| (*id, Limit::Lookups)));
                continue;
            }
        }
        followed.extend(ids);
    }

    fragments.follow(reader, distant, &followed, reach).await?;
    unfollowed.extend(fragments.endless.iter().map(|id| (*id, Limit::Size)));
    Ok(unfollowed)
}
