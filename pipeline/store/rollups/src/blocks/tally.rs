//! Gives the rows that were read to the counter, and notes whose roles may be incomplete. All of it is CPU-bound.
//! Owns: which rows count, and which traces wait for their distant spans.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int32Type, Int64Type};
use vivace_block::{ReadStats, merge_ranges};
use vivace_digest::DigestError;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, KIND, NESTED_SET_PARENT, STATUS_CODE};
use vivace_model::{Partition, UnixNanos, nanos};
use vivace_spans::{assemble_trees, numbers, with_all_rows};
use vivace_traceql_evaluation::Spans;
use vivace_traceql_evaluation::joins::CLOSE_SLACK;
use vivace_traceql_syntax::ast::{Kind, Status};

use super::fragments::{Fragment, Fragments, ReadGroups};
use super::held::{Held, Hold};
use super::parts::{Part, ReadRows, starts_of};
use crate::counter::RollupCounter;
use crate::partial_roles::PartialRoles;
use crate::times::Times;
use crate::windows::{Window, Windows};

/// A call that has failed sooner was refused, and holding it would take the room of those whose server is late.
const TIMEOUT_NANOS_MIN: i64 = 1_000_000_000;

/// What counting a partition has found.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of spans that were counted.
    pub spans: u64,
    /// The windows in which a counted span lacks its parent.
    pub orphans: Windows,
    /// The windows of spans that are neither new nor counted, and have a new parent, child or orphan.
    pub joined: Windows,
    /// The windows of long spans before the context, which have a counted child.
    pub parents: Windows,
    /// What reading the blocks has cost.
    pub stats: ReadStats,
    /// The spans that were to be counted, but wait for a parent or a server.
    pub held: Held,
    /// The traces in which a counted span lacks its parent.
    pub(super) orphaned: OpenTraces,
    /// The row groups in which these were looked for.
    pub(super) read_groups: ReadGroups,
}

/// The traces that may have spans outside the context.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenTraces {
    /// Ids of traces with a long span, whose children may start outside the times that were read.
    pub(super) long: Vec<[u8; 16]>,
    /// A consumer lacks its parent. These are apart, so that a gateway's traces do not push them out of a sample.
    pub(super) of_consumers: Vec<[u8; 16]>,
    /// Another span does.
    pub(super) others: Vec<[u8; 16]>,
}

/// Why a trace is counted without all of its spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// It has too many rows, or is in too many row groups.
    Size,
    /// Too many traces lack a parent.
    Lookups,
}

#[derive(Debug)]
pub(super) struct RowTally {
    pub(super) counter: RollupCounter,
    partition: Partition,
    parts: Vec<Part>,
    context: Times,
    /// While this is set, open traces are listed here, and not counted.
    pub(super) open_traces: Option<OpenTraces>,
    /// Whether a trace is open only if a consumer lacks its parent.
    pub(super) opens_only_consumers: bool,
    /// While this is set, traces that wait for more spans are held, and not counted.
    pub(super) hold: Option<Hold>,
    held: Held,
    /// The rows to hold of the batch that is counted next.
    held_rows: Vec<u32>,
    /// The open traces whose distant spans were not looked for.
    pub(super) unfollowed: BTreeMap<[u8; 16], Limit>,
    /// The windows in which the rows that are counted next have met a limit.
    limited: BTreeSet<(Limit, Window)>,
    /// The fragments that wait to be assembled.
    waiting: Vec<ReadRows>,
    spans: u64,
    orphans: BTreeSet<Window>,
    orphaned: OpenTraces,
    joined: BTreeSet<Window>,
    parents: BTreeSet<Window>,
}

/// The columns of a batch that show how its spans are related.
struct Trees<'a> {
    starts: &'a [i64],
    durations: &'a [i64],
    kinds: &'a [i32],
    statuses: &'a [i32],
    nested_set_parents: &'a [i32],
    parent_rows: Vec<Option<u32>>,
    has_children: OnceCell<Vec<bool>>,
}

impl RowTally {
    pub(super) fn new(
        counter: RollupCounter,
        partition: Partition,
        parts: Vec<Part>,
        context: Times,
    ) -> Self {
        Self {
            counter,
            partition,
            parts,
            context,
            open_traces: None,
            opens_only_consumers: false,
            hold: None,
            held: Held::default(),
            held_rows: Vec::new(),
            unfollowed: BTreeMap::new(),
            limited: BTreeSet::new(),
            waiting: Vec::new(),
            spans: 0,
            orphans: BTreeSet::new(),
            orphaned: OpenTraces::default(),
            joined: BTreeSet::new(),
            parents: BTreeSet::new(),
        }
    }

    /// Counts the fragments of a row group, or keeps them to be assembled. Only their rows were read.
    pub(super) fn add_fragments(
        &mut self,
        read: &ReadRows,
        fragments: &[Fragment],
    ) -> Result<(), DigestError> {
        let ReadRows { batch, parts } = read;
        let runs = TraceRuns::of_runs(fragments.iter().map(|fragment| (&fragment.id, fragment.rows.len())));
        let trees = Trees::of(batch, &runs)?;

        let mut counted_rows = Vec::new();
        let mut waiting_rows = Vec::new();
        for (trace, fragment) in fragments.iter().enumerate() {
            let rows = runs.rows_of(trace);
            if fragment.is_assembled {
                waiting_rows.push(rows);
                continue;
            }

            self.note_joined(&trees, rows.clone(), parts);

            let first = counted_rows.len();
            counted_rows
                .extend(rows.filter(|row| self.counts(parts[*row], trees.start(*row))).map(|row| row as u32));
            // Looking further would not complete a trace that is too large to be assembled.
            if fragment.is_split {
                self.note_limit(Limit::Size, &trees, &counted_rows[first..]);
            } else if !self.admit(&trees, fragment.id, &counted_rows[first..]) {
                counted_rows.truncate(first);
            }
        }

        if !waiting_rows.is_empty() {
            self.waiting.push(read.select(&merge_ranges(waiting_rows))?);
        }
        self.count(batch, &runs, &counted_rows)
    }

    /// Assembles the fragments that wait, and counts their traces.
    pub(super) fn add_assembled(&mut self) -> Result<(), DigestError> {
        let waiting = std::mem::take(&mut self.waiting);
        if waiting.is_empty() {
            return Ok(());
        }

        let assembled = with_all_rows(waiting.iter().map(|read| &read.batch), assemble_trees);
        let (batch, runs, sources) = assembled.map_err(DigestError::build)?;
        let part_of_row = Vec::from_iter(sources.into_iter().map(|(input, row)| waiting[input].parts[row]));
        drop(waiting);

        let trees = Trees::of(&batch, &runs)?;

        let mut counted_rows = Vec::new();
        for (trace, id) in runs.ids().iter().enumerate() {
            self.note_joined(&trees, runs.rows_of(trace), &part_of_row);

            let first = counted_rows.len();
            let rows = runs.rows_of(trace).filter(|row| self.counts(part_of_row[*row], trees.start(*row)));
            counted_rows.extend(rows.map(|row| row as u32));
            if !self.admit(&trees, *id, &counted_rows[first..]) {
                counted_rows.truncate(first);
            }
        }
        self.count(&batch, &runs, &counted_rows)
    }

    fn count(&mut self, batch: &RecordBatch, runs: &TraceRuns, rows: &[u32]) -> Result<(), DigestError> {
        self.spans += rows.len() as u64;
        self.held.add(batch, &std::mem::take(&mut self.held_rows))?;

        let partial_roles = PartialRoles {
            fragmented: self.times_of(Limit::Size),
            skipped_parents: self.times_of(Limit::Lookups),
        };
        self.limited.clear();
        self.counter.add_partial_roles(&partial_roles);
        self.counter.add(self.partition, batch, runs, rows)
    }

    fn note_limit(&mut self, limit: Limit, trees: &Trees<'_>, rows: &[u32]) {
        self.limited.extend(rows.iter().map(|row| (limit, trees.window(*row as usize))));
    }

    fn times_of(&self, limit: Limit) -> Times {
        let of_limit = self.limited.iter().filter(|(own, _)| *own == limit);
        let windows: Windows = of_limit.map(|(_, window)| *window).collect();
        windows.ranges().collect()
    }

    fn counts(&self, part: Option<usize>, start: u64) -> bool {
        part.is_some_and(|part| self.parts[part].counted.contains(start))
    }

    fn is_new(&self, part: Option<usize>) -> bool {
        part.is_some_and(|part| self.parts[part].is_new)
    }

    /// Whether these rows of a trace are counted now. If so, it notes the parents that are missing or distant.
    fn admit(&mut self, trees: &Trees<'_>, id: [u8; 16], rows: &[u32]) -> bool {
        if let Some(open) = &mut self.open_traces
            && (!self.opens_only_consumers || rows.iter().any(|row| trees.lacks_sender(*row as usize)))
            && let Some(list) = open.list_for(trees, rows)
        {
            list.push(id);
            return false;
        }

        if let Some(hold) = &mut self.hold
            && rows.iter().any(|row| trees.awaits_parent(*row as usize) || trees.awaits_server(*row as usize))
            && hold.admits(trees.start(rows[0] as usize), rows.len())
        {
            self.held_rows.extend(rows);
            return false;
        }

        if let Some(&limit) = self.unfollowed.get(&id) {
            self.note_limit(limit, trees, rows);
        }
        if let Some(list) = self.orphaned.list_for_orphans(trees, rows) {
            list.push(id);
        }
        for row in rows.iter().map(|row| *row as usize) {
            if trees.is_orphan(row) {
                self.orphans.insert(trees.window(row));
            } else if let Some(parent) = trees.long_parent(row)
                && !self.context.contains(trees.start(parent))
            {
                self.parents.insert(trees.window(parent));
            }
        }
        true
    }

    fn note_joined(&mut self, trees: &Trees<'_>, rows: Range<usize>, part_of_row: &[Option<usize>]) {
        if part_of_row[rows.clone()].iter().all(|part| *part == part_of_row[rows.start]) {
            return;
        }

        // A server behind a withheld span answers a call although that is not its parent.
        if rows.clone().any(|row| trees.is_orphan(row) && self.is_new(part_of_row[row])) {
            let is_earlier = |row: &usize| {
                !self.is_new(part_of_row[*row]) && !self.counts(part_of_row[*row], trees.start(*row))
            };
            let windows = Vec::from_iter(rows.clone().filter(is_earlier).map(|row| trees.window(row)));
            self.joined.extend(windows);
        }

        for row in rows {
            let Some(parent) = trees.parent_rows[row].map(|parent| parent as usize) else { continue };
            let earlier = match (self.is_new(part_of_row[row]), self.is_new(part_of_row[parent])) {
                (true, false) => parent,
                (false, true) => row,
                _ => continue,
            };
            if !self.counts(part_of_row[earlier], trees.start(earlier)) {
                self.joined.insert(trees.window(earlier));
            }
        }
    }

    pub(super) fn finish(self, fragments: Fragments) -> (RollupCounter, Report) {
        let report = Report {
            spans: self.spans,
            orphans: self.orphans.into_iter().collect(),
            joined: self.joined.into_iter().collect(),
            parents: self.parents.into_iter().collect(),
            stats: fragments.stats(),
            held: self.held,
            orphaned: self.orphaned,
            read_groups: fragments.into_read_groups(),
        };
        (self.counter, report)
    }
}

impl OpenTraces {
    /// The list for a trace with these counted rows; none if it is not open.
    fn list_for(&mut self, trees: &Trees<'_>, rows: &[u32]) -> Option<&mut Vec<[u8; 16]>> {
        if rows.iter().any(|row| trees.is_long(*row as usize)) {
            return Some(&mut self.long);
        }
        self.list_for_orphans(trees, rows)
    }

    /// The same; none if no row lacks its parent.
    fn list_for_orphans(&mut self, trees: &Trees<'_>, rows: &[u32]) -> Option<&mut Vec<[u8; 16]>> {
        let orphans = rows.iter().map(|row| *row as usize).filter(|row| trees.is_orphan(*row));
        let has_consumer = orphans.map(|row| trees.kinds[row] == Kind::Consumer as i32).max()?;
        Some(if has_consumer { &mut self.of_consumers } else { &mut self.others })
    }
}

impl<'a> Trees<'a> {
    fn of(batch: &'a RecordBatch, runs: &TraceRuns) -> Result<Self, DigestError> {
        let spans = Spans::new(batch, runs).with_limited_joins(true);
        Ok(Self {
            starts: starts_of(batch)?,
            durations: numbers::<Int64Type>(batch, DURATION_NANOS).map_err(DigestError::build)?,
            kinds: numbers::<Int32Type>(batch, KIND).map_err(DigestError::build)?,
            statuses: numbers::<Int32Type>(batch, STATUS_CODE).map_err(DigestError::build)?,
            has_children: OnceCell::new(),
            nested_set_parents: numbers::<Int32Type>(batch, NESTED_SET_PARENT).map_err(DigestError::build)?,
            parent_rows: spans.parent_rows().map_err(DigestError::build)?,
        })
    }

    const fn start(&self, row: usize) -> u64 {
        self.starts[row].cast_unsigned()
    }

    const fn window(&self, row: usize) -> Window {
        Window::of(UnixNanos(self.start(row)))
    }

    fn is_orphan(&self, row: usize) -> bool {
        self.parent_rows[row].is_none() && self.nested_set_parents[row] >= 0
    }

    /// Whether its own process has yet to send its parent. That of a server or a consumer may never come.
    fn awaits_parent(&self, row: usize) -> bool {
        self.is_orphan(row) && ![Kind::Server as i32, Kind::Consumer as i32].contains(&self.kinds[row])
    }

    /// Whether it is a call that has timed out, and whose server may still be working.
    fn awaits_server(&self, row: usize) -> bool {
        let has_timed_out = self.kinds[row] == Kind::Client as i32
            && self.statuses[row] == Status::Error as i32
            && self.durations[row] >= TIMEOUT_NANOS_MIN;
        has_timed_out && !self.has_children.get_or_init(|| self.parents())[row]
    }

    /// For each row, whether it has a child.
    fn parents(&self) -> Vec<bool> {
        let mut has_children = vec![false; self.parent_rows.len()];
        for parent in self.parent_rows.iter().flatten() {
            has_children[*parent as usize] = true;
        }
        has_children
    }

    fn lacks_sender(&self, row: usize) -> bool {
        self.is_orphan(row) && self.kinds[row] == Kind::Consumer as i32
    }

    fn is_long(&self, row: usize) -> bool {
        self.durations[row] > nanos(CLOSE_SLACK).cast_signed()
    }

    /// The parent, if it is long and began earlier. A shorter one is within the context, or not joined closely.
    fn long_parent(&self, row: usize) -> Option<usize> {
        let parent = self.parent_rows[row]? as usize;
        (self.is_long(parent) && self.start(parent) < self.start(row)).then_some(parent)
    }
}
