//! Finds the fragments that row groups have of the counted traces.
//! Owns: in which pass a trace is read, and which traces are too large to be assembled.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ahash::RandomState;
use futures::future::try_join_all;
use hashbrown::HashMap;
use object_store::path::Path;
use vivace_block::{BlockReader, BlockScan, worst_case_bytes};
use vivace_digest::DigestError;
use vivace_ledger::BlockMeta;
use vivace_model::scan::Projection;
use vivace_model::scan::{TimeRange, TraceRuns};

use super::distant::{Candidates, Distant, FoundTraces, SortedIds};
use super::parts::{Part, RowGroup};
use crate::times::Times;

/// Footers and trace ids are read with this many requests at a time.
const READS_AT_ONCE: usize = 16;
/// A reader fetches such a block as a whole. Without a cache, it would do that again for each column.
const IN_MEMORY_BYTES_MAX: u64 = 512 << 10;

/// Decoded bytes of an average row of the traces that have several fragments.
#[derive(Clone, Copy, Debug)]
pub(super) struct SplitRowBytes {
    /// If they are like the other rows of their row groups.
    pub(super) likely: usize,
    /// If they have all long strings of their row groups. A footer does not tell which rows have those.
    pub(super) worst: usize,
}

/// The traces that have a counted or a new span, and where their spans are. Traces are numbered as they are found.
#[derive(Debug, Default)]
pub(super) struct Fragments {
    traces: Vec<Trace>,
    numbers: HashMap<[u8; 16], usize, RandomState>,
    /// In the order of the parts. Distant ones come last.
    pub(super) groups: Vec<FoundRowGroup>,
    read_groups: ReadGroups,
    /// The traces that are in too many row groups to be followed.
    pub(super) endless: BTreeSet<[u8; 16]>,
}

/// The row groups whose trace ids were read, by block and number.
pub(super) type ReadGroups = BTreeSet<(Path, usize)>;

#[derive(Debug, Default)]
struct Trace {
    id: [u8; 16],
    /// See [`RowGroup::needed_traces`].
    is_needed: bool,
    fragments: usize,
    rows: usize,
}

#[derive(Debug)]
pub(super) struct FoundRowGroup {
    pub(super) rows: RowGroup,
    /// The number and the rows of each trace, in the order of the rows.
    fragments: Vec<(usize, Range<usize>)>,
}

/// The traces that are counted in one pass over the row groups, by number. Each says whether it is assembled.
pub(super) type Pass = HashMap<usize, bool, RandomState>;

/// The spans that a row group has of a trace.
#[derive(Debug)]
pub(super) struct Fragment {
    pub(super) id: [u8; 16],
    pub(super) rows: Range<usize>,
    /// Whether other row groups have more of the trace.
    pub(super) is_split: bool,
    /// Whether it is counted together with those.
    pub(super) is_assembled: bool,
}

impl Fragments {
    /// Looks in the row groups that are new, or may have a start that is counted or in the `context`.
    pub(super) async fn find(
        reader: &BlockReader,
        parts: &[Part],
        context: &Times,
    ) -> Result<Self, DigestError> {
        let mut found = Self::default();
        let groups = open(reader, parts).await?;
        let (own_groups, mut context_groups): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| group.may_be_needed(parts));
        context_groups.retain(|group| context.overlaps(&group.time()));

        // A row group may complete the traces of a later one, so all traces are known before any fragment is added.
        let mut all_runs = Vec::new();
        for groups in own_groups.chunks(READS_AT_ONCE) {
            let runs = runs_of(groups).await?;
            let reads: Vec<_> =
                groups.iter().zip(&runs).map(|(group, runs)| group.needed_traces(runs, parts)).collect();

            for (index, needed) in try_join_all(reads).await?.into_iter().enumerate() {
                let is_new = groups[index].part.is_some_and(|part| parts[part].is_new);
                found.add_traces(&runs[index], &needed, is_new);
            }
            all_runs.extend(runs);
        }
        for (group, runs) in own_groups.iter().zip(all_runs) {
            found.add_fragments(group, &runs);
        }

        if !found.traces.is_empty() {
            found.add_completing(&context_groups).await?;
        }
        found.groups.sort_by_key(|group| group.rows.part);
        Ok(found)
    }

    /// Some traces, to be followed beyond the row groups that were read.
    pub(super) fn beyond(read_groups: ReadGroups, ids: impl Iterator<Item = [u8; 16]>) -> Self {
        let traces: Vec<_> = ids.map(|id| Trace { id, ..Trace::default() }).collect();
        let numbers = traces.iter().enumerate().map(|(number, trace)| (trace.id, number)).collect();
        Self { traces, numbers, read_groups, ..Self::default() }
    }

    pub(super) fn into_read_groups(self) -> ReadGroups {
        self.read_groups
    }

    fn add_traces(&mut self, runs: &TraceRuns, needed: &[bool], is_new: bool) {
        for (&id, &is_needed) in runs.ids().iter().zip(needed) {
            if is_needed || is_new {
                let number = *self.numbers.entry(id).or_insert_with(|| {
                    self.traces.push(Trace { id, ..Trace::default() });
                    self.traces.len() - 1
                });
                self.traces[number].is_needed |= is_needed;
            }
        }
    }

    /// Adds what further row groups have of the known traces.
    async fn add_completing(&mut self, groups: &[RowGroup]) -> Result<(), DigestError> {
        for groups in groups.chunks(READS_AT_ONCE) {
            for (group, runs) in groups.iter().zip(runs_of(groups).await?) {
                self.add_fragments(group, &runs);
            }
        }
        Ok(())
    }

    fn add_fragments(&mut self, group: &RowGroup, runs: &TraceRuns) {
        self.read_groups.insert((group.scan.path().clone(), group.number));

        let mut fragments = Vec::new();
        for (position, id) in runs.ids().iter().enumerate() {
            let Some(&number) = self.numbers.get(id) else { continue };
            self.traces[number].fragments += 1;
            self.traces[number].rows += runs.rows_of(position).len();
            fragments.push((number, runs.rows_of(position)));
        }
        if !fragments.is_empty() {
            self.groups.push(FoundRowGroup { rows: group.clone(), fragments });
        }
    }

    /// Adds the fragments that these traces have in the blocks of a time. Returns whether they have any distant ones.
    pub(super) async fn follow(
        &mut self,
        reader: &BlockReader,
        distant: Distant<'_>,
        ids: &[[u8; 16]],
        time: &TimeRange,
    ) -> Result<bool, DigestError> {
        let mut followed: BTreeSet<[u8; 16]> = ids.iter().copied().collect();

        // Smaller indexes still name the row groups of an endless trace, so the lookup is repeated without it.
        let candidates = loop {
            if followed.is_empty() {
                return Ok(false);
            }

            let sorted: SortedIds = followed.iter().copied().collect();
            let FoundTraces { candidates, endless } = distant.find_traces(reader, &sorted, time).await?;
            if endless.is_empty() {
                break candidates;
            }
            self.endless.extend(endless);
            followed.retain(|id| !self.endless.contains(id));
        };

        for Candidates { block, mut row_groups } in candidates {
            let path = block.path();
            row_groups.retain(|number| !self.read_groups.contains(&(path.clone(), *number)));
            if row_groups.is_empty() {
                continue;
            }

            let scan = reader.open(&path, block.bytes).await?;
            row_groups.retain(|number| *number < scan.row_groups());
            let groups: Vec<_> = row_groups
                .iter()
                .map(|&number| RowGroup { part: None, scan: scan.clone(), number })
                .collect();
            self.add_completing(&groups).await?;
        }

        let distant_groups = self.groups.iter().filter(|group| group.rows.part.is_none());
        let mut fragments = distant_groups.flat_map(|group| &group.fragments);
        Ok(fragments.any(|(number, _)| followed.contains(&self.traces[*number].id)))
    }

    /// The traces that have to be read. A new one without counted spans matters only if it continues another fragment.
    pub(super) fn needed_traces(&self) -> Vec<[u8; 16]> {
        let needed = self.traces.iter().filter(|trace| trace.is_needed || trace.fragments > 1);
        needed.map(|trace| trace.id).collect()
    }

    /// The size of the rows of the traces that have several fragments.
    pub(super) async fn split_row_bytes(
        &self,
        projection: &Projection,
    ) -> Result<SplitRowBytes, DigestError> {
        let mut all_rows = 0;
        let mut likely = 0_usize;
        let mut worst = 0_usize;

        for group in &self.groups {
            let split = group.fragments.iter().filter(|(number, _)| self.traces[*number].fragments > 1);
            let rows: usize = split.map(|(_, rows)| rows.len()).sum();
            if rows > 0 {
                let row_bytes = group.rows.scan.projected_row_bytes(group.rows.number, projection).await?;
                all_rows += rows;
                likely = likely.saturating_add(rows.saturating_mul(row_bytes));
                worst = worst.saturating_add(worst_case_bytes(
                    rows,
                    group.rows.scan.rows(group.rows.number),
                    row_bytes,
                ));
            }
        }
        Ok(SplitRowBytes { likely: likely / all_rows.max(1), worst: worst / all_rows.max(1) })
    }

    /// Divides traces into passes that assemble at most `pass_rows_max`, or one trace. Each fragment of a trace with
    /// more than `trace_rows_max` stays by itself.
    pub(super) fn passes(&self, ids: &[[u8; 16]], trace_rows_max: usize, pass_rows_max: usize) -> Vec<Pass> {
        let mut passes = Vec::new();
        let mut pass = Pass::default();
        let mut assembled_rows = 0;

        for number in ids.iter().map(|id| self.numbers[id]) {
            let Trace { fragments, rows, .. } = self.traces[number];
            let is_assembled = fragments > 1 && rows <= trace_rows_max;
            if is_assembled {
                if assembled_rows > 0 && assembled_rows + rows > pass_rows_max {
                    passes.push(std::mem::take(&mut pass));
                    assembled_rows = 0;
                }
                assembled_rows += rows;
            }
            pass.insert(number, is_assembled);
        }
        passes.push(pass);
        passes
    }

    /// What a row group has of the traces of a pass, in the order of its rows.
    pub(super) fn of_pass(&self, group: &FoundRowGroup, pass: &Pass) -> Vec<Fragment> {
        let fragments = group.fragments.iter().filter_map(|(number, rows)| {
            let Trace { id, fragments, .. } = self.traces[*number];
            Some(Fragment {
                id,
                rows: rows.clone(),
                is_split: fragments > 1,
                is_assembled: *pass.get(number)?,
            })
        });
        fragments.collect()
    }
}

/// The row groups of the parts.
async fn open(reader: &BlockReader, parts: &[Part]) -> Result<Vec<RowGroup>, DigestError> {
    let mut scans = Vec::new();
    for parts in parts.chunks(READS_AT_ONCE) {
        let opening: Vec<_> = parts.iter().map(|part| open_block(reader, &part.block)).collect();
        scans.extend(try_join_all(opening).await?);
    }

    let mut groups = Vec::new();
    for (part, scan) in scans.into_iter().enumerate() {
        groups.extend((0..scan.row_groups()).map(|number| RowGroup {
            part: Some(part),
            scan: scan.clone(),
            number,
        }));
    }
    Ok(groups)
}

async fn open_block(reader: &BlockReader, block: &BlockMeta) -> Result<BlockScan, DigestError> {
    if block.bytes <= IN_MEMORY_BYTES_MAX {
        Ok(reader.open_in_memory(&block.path(), block.bytes).await?)
    } else {
        Ok(reader.open(&block.path(), block.bytes).await?)
    }
}

async fn runs_of(groups: &[RowGroup]) -> Result<Vec<Arc<TraceRuns>>, DigestError> {
    let reads: Vec<_> = groups.iter().map(RowGroup::runs).collect();
    try_join_all(reads).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_that_may_fill_a_pass_gets_its_own_and_is_assembled() {
        let mut found = Fragments::default();
        for (number, (fragments, rows)) in
            [(2, 50), (1, 5), (1, 5), (2, 50), (2, 500)].into_iter().enumerate()
        {
            let id = [number as u8; 16];
            found.numbers.insert(id, number);
            found.traces.push(Trace { id, is_needed: true, fragments, rows });
        }

        let passes = found.passes(&found.needed_traces(), 100, 10);

        let expected = [&[(0, true), (1, false), (2, false)][..], &[(3, true), (4, false)]];
        assert_eq!(passes, expected.map(|pass| pass.iter().copied().collect::<Pass>()));
    }
}
