//! Gives the rows that were read to the counter, and notes whose roles may be incomplete. All of it is CPU-bound.
//! Owns: which rows count, and which traces wait for their distant spans.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vivace_block::merge_ranges;
use vivace_digest::DigestError;
use vivace_model::scan::TraceRuns;
use vivace_model::{Partition, UnixNanos};
use vivace_spans::{assemble_trees, with_all_rows};
use vivace_traceql_evaluation::Spans;
use vivace_traceql_syntax::ast::Kind;

use super::affected::affected_rows;
use super::distant::Distant;
use super::divider::{Divider, Standing};
use super::fragments::{Fragment, Fragments, ReadGroups};
use super::parts::{Part, ReadRows};
use super::trees::Trees;
use crate::counter::{CountedRows, RollupCounter};
use crate::partial_roles::PartialRoles;
use crate::provisional::{ListedSpans, ProvisionalSpan, SpanKey};
use crate::times::Times;
use crate::windows::{Window, Windows};

/// The spans of one partition that are counted, and where the rest of their traces is looked for.
#[derive(Debug, Default)]
pub(crate) struct PartitionSpans<'a> {
    /// The oldest first.
    pub(crate) parts: Vec<Part>,
    /// The row groups of the parts that have starts in these times complete traces, as do those with counted spans.
    pub(crate) context: Times,
    /// If set, missing parents and the children of long spans are looked for within a day.
    pub(crate) distant: Option<Distant<'a>>,
    /// The spans that start earlier are in rollup files, unless their part is new.
    pub(crate) watermark: UnixNanos,
    pub(crate) provisional: Provisional,
}

/// Which of the counted spans are provisional.
#[derive(Debug, Default)]
pub(crate) enum Provisional {
    #[default]
    None,
    /// None any more. All spans are counted, and these were provisional.
    Former(ListedSpans),
    /// Those that the divider chooses.
    Chosen(Divider),
    /// All, and only these are counted.
    Listed(ListedSpans),
}

/// What counting a partition has found.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The number of spans that were counted.
    pub(crate) spans: u64,
    /// The windows in which a counted span lacks its parent.
    pub(crate) orphans: BTreeSet<Window>,
    /// The same for the spans that are not provisional.
    pub(crate) lasting_orphans: BTreeSet<Window>,
    /// The windows of provisional spans that are late, or wait for their own process.
    pub(crate) unsettled: BTreeSet<Window>,
    /// The windows of spans that are neither new nor counted, and have a new parent, child or orphan.
    pub(crate) joined: BTreeSet<Window>,
    /// The windows of long spans before the context, which have a counted child.
    pub(crate) parents: BTreeSet<Window>,
    /// The spans that other counts have, and whose roles depend on the late ones among the listed spans.
    pub(crate) affected: Vec<(Window, SpanKey)>,
    /// As it was given, for the next partition.
    pub(crate) provisional: Provisional,
    /// The traces in which a counted span lacks its parent, unless a recount is due anyway.
    pub(super) orphaned: OpenTraces,
    /// The row groups in which these were looked for.
    pub(super) read_groups: ReadGroups,
}

/// The traces that may have spans outside the context.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenTraces {
    /// Ids of traces with a long span or a late producer, whose children may start outside the times that were read.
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
    watermark: u64,
    /// While this is set, open traces are listed here, and not counted.
    pub(super) open_traces: Option<OpenTraces>,
    /// The open traces whose distant spans were not looked for.
    pub(super) unfollowed: BTreeMap<[u8; 16], Limit>,
    /// The traces that are counted in fragments. No recount would find the parents of their spans.
    split_traces: BTreeSet<[u8; 16]>,
    /// The windows in which the rows that are counted next have met a limit.
    limited: BTreeSet<(Limit, Window)>,
    /// The fragments that wait to be assembled.
    waiting: Vec<ReadRows>,
    report: Report,
}

impl RowTally {
    pub(super) fn new(counter: RollupCounter, partition: Partition, spans: PartitionSpans<'_>) -> Self {
        let PartitionSpans { parts, context, distant, watermark, provisional } = spans;
        Self {
            counter,
            partition,
            parts,
            context,
            watermark: watermark.0,
            open_traces: distant.map(|_| OpenTraces::default()),
            unfollowed: BTreeMap::new(),
            split_traces: BTreeSet::new(),
            limited: BTreeSet::new(),
            waiting: Vec::new(),
            report: Report { provisional, ..Report::default() },
        }
    }

    /// Counts the fragments of a row group, or keeps them to be assembled. Only their rows were read.
    pub(super) fn add_fragments(
        &mut self,
        read: &ReadRows,
        fragments: &[Fragment],
    ) -> Result<(), DigestError> {
        let runs = TraceRuns::of_runs(fragments.iter().map(|fragment| (&fragment.id, fragment.rows.len())));
        let trees = Trees::of(&read.batch, &runs)?;

        let mut counted_rows = Vec::new();
        let mut waiting_rows = Vec::new();
        for (trace, fragment) in fragments.iter().enumerate() {
            let rows = runs.rows_of(trace);
            if fragment.is_assembled {
                waiting_rows.push(rows);
                continue;
            }

            let first = counted_rows.len();
            counted_rows
                .extend(rows.filter(|row| self.counts(&trees, read.part, *row)).map(|row| row as u32));
            // Looking further would not complete a trace that is too large to be assembled.
            if fragment.is_split {
                self.split_traces.insert(fragment.id);
                self.note_limit(Limit::Size, &trees, &counted_rows[first..]);
            } else if !self.admit(&trees, fragment.id, &counted_rows[first..]) {
                counted_rows.truncate(first);
            }
        }

        if !waiting_rows.is_empty() {
            self.waiting.push(read.select(&merge_ranges(waiting_rows))?);
        }
        self.count(&trees, &counted_rows, &|_| read.part)
    }

    /// Assembles the fragments that wait, and counts their traces.
    pub(super) fn add_assembled(&mut self) -> Result<(), DigestError> {
        let waiting = std::mem::take(&mut self.waiting);
        if waiting.is_empty() {
            return Ok(());
        }

        let assembled = with_all_rows(waiting.iter().map(|read| &read.batch), assemble_trees);
        let (batch, runs, sources) = assembled.map_err(DigestError::build)?;
        let part_of_row = Vec::from_iter(sources.into_iter().map(|(input, _)| waiting[input].part));
        drop(waiting);

        let trees = Trees::of(&batch, &runs)?;

        let mut counted_rows = Vec::new();
        for (trace, id) in runs.ids().iter().enumerate() {
            self.note_joined(&trees, runs.rows_of(trace), &part_of_row);

            let first = counted_rows.len();
            let rows = runs.rows_of(trace).filter(|row| self.counts(&trees, part_of_row[*row], *row));
            counted_rows.extend(rows.map(|row| row as u32));
            if !self.admit(&trees, *id, &counted_rows[first..]) {
                counted_rows.truncate(first);
            }
        }
        self.count(&trees, &counted_rows, &|row| part_of_row[row])
    }

    fn count(
        &mut self,
        trees: &Trees<'_>,
        rows: &[u32],
        part_of: &dyn Fn(usize) -> Option<usize>,
    ) -> Result<(), DigestError> {
        if rows.is_empty() {
            return Ok(());
        }
        self.report.spans += rows.len() as u64;

        let partial_roles = PartialRoles {
            fragmented: self.times_of(Limit::Size),
            skipped_parents: self.times_of(Limit::Lookups),
        };
        self.limited.clear();
        self.counter.add_partial_roles(&partial_roles);

        let batch = self.counter.with_roles(trees.batch, trees.runs).map_err(DigestError::build)?;
        let spans = Spans::new(&batch, trees.runs).with_limited_joins(true);
        let standings = match &mut self.report.provisional {
            Provisional::None | Provisional::Former(_) => vec![Standing::Lasting; rows.len()],
            Provisional::Listed(_) => vec![Standing::Provisional; rows.len()],
            Provisional::Chosen(divider) => {
                let is_new = |row| part_of(row).is_some_and(|part| self.parts[part].is_new);
                divider.divide(&spans, trees, rows, self.watermark, is_new).map_err(DigestError::build)?
            }
        };

        let late = Vec::from_iter(rows.iter().copied().filter(|row| self.is_listed_as_late(trees, *row)));
        for row in affected_rows(trees, &spans, &late)? {
            if trees.start(row) < self.watermark && rows.binary_search(&(row as u32)).is_err() {
                self.report.affected.push((trees.window(row), trees.key(row)));
            }
        }

        let counted = self.sort_rows(trees, rows, &standings);
        self.counter.add(self.partition, &spans, counted)
    }

    /// Sorts the counted rows by their standing, and notes those that lack a parent or are late.
    fn sort_rows(&mut self, trees: &Trees<'_>, rows: &[u32], standings: &[Standing]) -> CountedRows {
        let report = &mut self.report;
        let mut counted = CountedRows::default();
        let mut orphans = Vec::new();

        for (&number, &standing) in rows.iter().zip(standings) {
            let row = number as usize;
            let is_late = standing == Standing::Late;
            let is_unsettled = is_late || (standing == Standing::Provisional && trees.awaits_parent(row));
            if standing == Standing::Lasting {
                counted.lasting.push(number);
            } else {
                counted.provisional.push(number);
                counted.listed.push(ProvisionalSpan::new(
                    self.partition,
                    trees.key(row),
                    trees.start(row),
                    is_late,
                ));
            }

            if is_unsettled {
                report.unsettled.insert(trees.window(row));
            }
            if trees.is_orphan(row) && !self.split_traces.contains(&trees.key(row).0) {
                report.orphans.insert(trees.window(row));
                report.lasting_orphans.extend((standing == Standing::Lasting).then(|| trees.window(row)));
                orphans.extend((!is_unsettled).then_some(number));
            }
        }

        let trace_of = |row: &u32| trees.runs.trace_of(*row as usize);
        for rows in orphans.chunk_by(|row, next| trace_of(row) == trace_of(next)) {
            if let Some(list) = report.orphaned.list_for_orphans(trees, rows) {
                list.push(trees.runs.ids()[trace_of(&rows[0])]);
            }
        }
        counted
    }

    fn note_limit(&mut self, limit: Limit, trees: &Trees<'_>, rows: &[u32]) {
        self.limited.extend(rows.iter().map(|row| (limit, trees.window(*row as usize))));
    }

    fn times_of(&self, limit: Limit) -> Times {
        let of_limit = self.limited.iter().filter(|(own, _)| *own == limit);
        let windows: Windows = of_limit.map(|(_, window)| *window).collect();
        windows.ranges().collect()
    }

    fn counts(&self, trees: &Trees<'_>, part: Option<usize>, row: usize) -> bool {
        part.is_some_and(|part| self.parts[part].counted.contains(trees.start(row)))
            && !matches!(&self.report.provisional, Provisional::Listed(listed) if !listed.contains_key(&trees.key(row)))
    }

    fn is_listed_as_late(&self, trees: &Trees<'_>, row: u32) -> bool {
        matches!(
            &self.report.provisional,
            Provisional::Listed(listed) | Provisional::Former(listed) if listed.get(&trees.key(row as usize)) == Some(&true)
        )
    }

    fn is_new(&self, part: Option<usize>) -> bool {
        part.is_some_and(|part| self.parts[part].is_new)
    }

    /// Whether these rows of a trace are counted now. If so, it notes the parents that are distant.
    fn admit(&mut self, trees: &Trees<'_>, id: [u8; 16], rows: &[u32]) -> bool {
        // The consumer of a late message may have been counted much later, without it.
        let is_late_producer = |row: &u32| {
            trees.has_kind(*row as usize, &[Kind::Producer]) && self.is_listed_as_late(trees, *row)
        };
        let has_late_producer = self.open_traces.is_some() && rows.iter().any(is_late_producer);
        if let Some(open) = &mut self.open_traces
            && let Some(list) = open.list_for(trees, rows, has_late_producer)
        {
            list.push(id);
            return false;
        }

        if let Some(&limit) = self.unfollowed.get(&id) {
            self.note_limit(limit, trees, rows);
        }
        for parent in rows.iter().filter_map(|row| trees.long_parent(*row as usize)) {
            if !self.context.contains(trees.start(parent)) {
                self.report.parents.insert(trees.window(parent));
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
            let is_earlier =
                |row: &usize| !self.is_new(part_of_row[*row]) && !self.counts(trees, part_of_row[*row], *row);
            let windows = Vec::from_iter(rows.clone().filter(is_earlier).map(|row| trees.window(row)));
            self.report.joined.extend(windows);
        }

        for row in rows {
            let Some(parent) = trees.parent_rows[row].map(|parent| parent as usize) else { continue };
            let earlier = match (self.is_new(part_of_row[row]), self.is_new(part_of_row[parent])) {
                (true, false) => parent,
                (false, true) => row,
                _ => continue,
            };
            if !self.counts(trees, part_of_row[earlier], earlier) {
                self.report.joined.insert(trees.window(earlier));
            }
        }
    }

    pub(super) fn finish(self, fragments: Fragments) -> (RollupCounter, Report) {
        (self.counter, Report { read_groups: fragments.into_read_groups(), ..self.report })
    }
}

impl OpenTraces {
    /// The list for a trace with these counted rows; none if it is not open.
    fn list_for(
        &mut self,
        trees: &Trees<'_>,
        rows: &[u32],
        has_late_producer: bool,
    ) -> Option<&mut Vec<[u8; 16]>> {
        if has_late_producer || rows.iter().any(|row| trees.is_long(*row as usize)) {
            return Some(&mut self.long);
        }
        self.list_for_orphans(trees, rows)
    }

    /// The same; none if no row lacks its parent.
    fn list_for_orphans(&mut self, trees: &Trees<'_>, rows: &[u32]) -> Option<&mut Vec<[u8; 16]>> {
        let orphans = rows.iter().map(|row| *row as usize).filter(|row| trees.is_orphan(*row));
        let has_consumer = orphans.map(|row| trees.has_kind(row, &[Kind::Consumer])).max()?;
        Some(if has_consumer { &mut self.of_consumers } else { &mut self.others })
    }
}
