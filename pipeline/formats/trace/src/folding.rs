//! Folds a trace to the spans that matter: those on the critical path, long ones, and the way to errors. Of siblings
//! that do the same, two stand for all; of the attempts of a call, the last.
//! Guarantee: each span is shown, or counted in one fold or below one shown span. Nothing takes longer than sorting.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashSet};
use std::ops::Range;

use crate::OutlineFlags;
use crate::outline::{Labels, Outline};
use crate::span_tree::{Section, SpanTree};

/// Siblings of one service and name that are shown; further ones only if each takes a tenth of the time.
const ALIKE_MAX: usize = 2;
const LONG_ONE_IN: u64 = 10;
/// An error below a span weighs as much as this part of the time.
const ERROR_ONE_IN: u64 = 3;
/// Folds below one span; the last has all that remain.
const FOLDS_MAX: usize = 4;

/// A trace, or the part below one of its spans.
#[derive(Debug)]
pub struct Folding<'a> {
    tree: &'a SpanTree<Labels>,
    /// Attempts that another one followed.
    retried: HashSet<usize>,
    /// The row of that span; none for the whole trace.
    pub top: Option<usize>,
    /// Nanoseconds of all that is folded.
    time: u64,
    sums: Vec<Sums>,
}

/// Of a span and all below it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sums {
    /// How many they are.
    pub spans: u32,
    /// How many of them failed.
    pub errors: u32,
    /// Nanoseconds on the critical path.
    pub critical: u64,
}

/// A line of a folded trace.
#[derive(Debug)]
pub enum Line {
    /// A span that is shown.
    Span {
        /// Its row in the tree.
        row: usize,
        /// Nothing below it has a line.
        closed: bool,
    },
    /// Spans that are not.
    Fold(Fold),
}

/// Siblings that are not shown.
#[derive(Debug)]
pub struct Fold {
    /// How many they are.
    pub siblings: usize,
    /// They have one service and name.
    pub alike: bool,
    /// The row of the longest.
    pub longest: usize,
    /// The sum of their durations.
    pub duration: u64,
    /// From the first start to the last end.
    pub time: Range<u64>,
    /// Of them and all below them.
    pub sums: Sums,
}

/// The time of some spans on the critical path.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// Their time together.
    pub nanos: u64,
    /// How many they are.
    pub spans: usize,
    /// Time and row of the span with most.
    pub most: (u64, usize),
}

/// The time on the critical path by a key of rows, the largest first.
pub fn shares<K: Ord>(critical_path: &[Section], key: impl Fn(usize) -> K) -> Vec<Share> {
    let rows = critical_path.iter().map(|section| section.row as usize + 1).max().unwrap_or(0);
    let mut times = vec![0; rows];
    for section in critical_path {
        times[section.row as usize] += section.end - section.start;
    }
    let mut shares: BTreeMap<K, Share> = BTreeMap::new();
    for (row, nanos) in times.into_iter().enumerate().filter(|(_, nanos)| *nanos > 0) {
        let share = shares.entry(key(row)).or_default();
        *share =
            Share { nanos: share.nanos + nanos, spans: share.spans + 1, most: share.most.max((nanos, row)) };
    }
    let mut shares: Vec<_> = shares.into_values().collect();
    shares.sort_by_key(|share| Reverse(share.nanos));
    shares
}

impl<'a> Folding<'a> {
    /// Adds up what is below each span.
    #[must_use]
    pub fn new(outline: &'a Outline, top: Option<usize>) -> Self {
        let Outline { tree, critical_path, attempts, .. } = outline;
        let own = |data: &Labels| Sums {
            spans: (!data.has(OutlineFlags::WAIT)).into(),
            errors: data.failed().into(),
            critical: 0,
        };
        let mut sums: Vec<_> = tree.spans().iter().map(|span| own(&span.data)).collect();
        for section in critical_path {
            sums[section.row as usize].critical += section.end - section.start;
        }
        for row in (0..sums.len()).rev() {
            if let Some(parent) = tree.parent(row) {
                sums[parent] = sums[parent].plus(sums[row]);
            }
        }
        let whole = tree.time_range();
        let time = top.map_or(whole.end - whole.start, |top| tree.spans()[top].duration());
        // A fold of one attempt would save nothing.
        let retried =
            attempts.iter().filter(|rows| rows.len() > 2).flat_map(|rows| rows.iter().rev().skip(1).copied());
        Self { tree, retried: retried.filter(|row| Some(*row) != top).collect(), top, time, sums }
    }

    /// The rows of all that is folded.
    #[must_use]
    pub fn rows(&self) -> Range<usize> {
        self.top.map_or(0..self.sums.len(), |top| self.tree.subtree(top))
    }

    /// The number of spans among the rows that are not shown.
    #[must_use]
    pub fn spans_besides(&self, shown: impl Iterator<Item = usize>) -> usize {
        let is_span = |row: &usize| !self.tree.spans()[*row].data.has(OutlineFlags::WAIT);
        self.rows().filter(is_span).count() - shown.filter(is_span).count()
    }

    /// Of this span and all below it.
    #[must_use]
    pub fn sums(&self, row: usize) -> Sums {
        self.sums[row]
    }

    /// The same for spans that do the same.
    #[must_use]
    pub fn label(&self, row: usize) -> [u32; 3] {
        self.tree.spans()[row].data.operation()
    }

    /// By start; of none, the roots.
    #[must_use]
    pub fn children(&self, parent: Option<usize>) -> Vec<usize> {
        let tree = self.tree;
        parent.map_or_else(|| tree.roots().collect(), |row| tree.children(row).collect())
    }

    /// The failed spans without a failed one below, each with the number of spans right above it that failed, too.
    pub fn origins(&self) -> impl Iterator<Item = (usize, u32)> {
        let mut in_a_row = vec![0; self.sums.len()];
        for row in (0..self.sums.len()).filter(|row| self.failed(*row)) {
            in_a_row[row] = 1 + self.tree.parent(row).map_or(0, |parent| in_a_row[parent]);
        }
        let is_origin = |row: &usize| self.failed(*row) && self.sums[*row].errors == 1;
        self.rows().filter(is_origin).map(move |row| (row, in_a_row[row] - 1))
    }

    /// At most `limit` rows, those that matter most first. Each comes after its parent.
    #[must_use]
    pub fn choose(&self, limit: usize) -> Vec<usize> {
        let (mut chosen, mut candidates) = (Vec::new(), BinaryHeap::new());
        let mut siblings = self.first();
        while chosen.len() < limit {
            siblings.retain(|row| !self.retried.contains(row));
            siblings.sort_unstable_by_key(|row| (self.label(*row), Reverse(self.weight(*row)), *row));
            for alike in siblings.chunk_by(|a, b| self.label(*a) == self.label(*b)) {
                // A fold of one span would save nothing. A repeated statement or URL is folded in small traces, too.
                let is_call = self.tree.spans()[alike[0]].data.label != 0;
                let all = (self.rows().len() <= limit && !is_call) || alike.len() <= ALIKE_MAX + 1;
                let is_long =
                    |row: usize| self.duration(row) > self.time / LONG_ONE_IN && self.sums[row].critical > 0;
                let worthy =
                    alike.iter().enumerate().filter(|(rank, row)| all || *rank < ALIKE_MAX || is_long(**row));
                candidates.extend(worthy.map(|(_, row)| (self.weight(*row), Reverse(*row))));
            }
            let Some((_, Reverse(row))) = candidates.pop() else { break };
            chosen.push(row);
            siblings = self.children(Some(row));
        }
        chosen
    }

    /// The lines of these rows and of the folds between them, each with its depth.
    #[must_use]
    pub fn lines(&self, shown: &HashSet<usize>) -> Vec<(usize, Line)> {
        let mut lines = Vec::new();
        self.add_lines(self.first(), 0, shown, &mut lines);
        lines
    }

    /// Recurses no deeper than there are shown rows.
    fn add_lines(
        &self,
        siblings: Vec<usize>,
        depth: usize,
        shown: &HashSet<usize>,
        lines: &mut Vec<(usize, Line)>,
    ) {
        let (open, folded): (Vec<_>, Vec<_>) = siblings.into_iter().partition(|row| shown.contains(row));
        let mut folds = self.folds(folded);
        let last_shown: BTreeMap<_, _> = open.iter().map(|row| (self.label(*row), *row)).collect();
        for row in open {
            let children = self.children(Some(row));
            let closed = !children.iter().any(|child| shown.contains(child));
            lines.push((depth, Line::Span { row, closed }));
            if !closed {
                self.add_lines(children, depth + 1, shown, lines);
            }
            let follows =
                |fold: &mut Fold| fold.alike && last_shown.get(&self.label(fold.longest)) == Some(&row);
            lines.extend(folds.extract_if(.., follows).map(|fold| (depth, Line::Fold(fold))));
        }
        lines.extend(folds.into_iter().map(|fold| (depth, Line::Fold(fold))));
    }

    /// The folds of these siblings, the heaviest first.
    fn folds(&self, mut folded: Vec<usize>) -> Vec<Fold> {
        folded.sort_unstable_by_key(|row| (self.label(*row), *row));
        let mut groups: Vec<_> = folded.chunk_by(|a, b| self.label(*a) == self.label(*b)).collect();
        groups.sort_by_cached_key(|rows| {
            Reverse(rows.iter().map(|row| self.weight(*row)).fold(0, u64::saturating_add))
        });
        let rest =
            if groups.len() > FOLDS_MAX { groups.split_off(FOLDS_MAX - 1).concat() } else { Vec::new() };
        let folds = groups.into_iter().map(|rows| self.fold(rows, true)).chain([self.fold(&rest, false)]);
        folds.flatten().collect()
    }

    fn fold(&self, rows: &[usize], alike: bool) -> Option<Fold> {
        let spans = || rows.iter().map(|row| &self.tree.spans()[*row]);
        Some(Fold {
            siblings: rows.len(),
            alike,
            longest: rows.iter().copied().min_by_key(|row| Reverse(self.duration(*row)))?,
            duration: rows.iter().map(|row| self.duration(*row)).fold(0, u64::saturating_add),
            time: spans().map(|span| span.start).min()?..spans().map(|span| span.end).max()?,
            sums: rows.iter().map(|row| self.sums[*row]).fold(Sums::default(), Sums::plus),
        })
    }

    /// The rows of the first level.
    fn first(&self) -> Vec<usize> {
        self.top.map_or_else(|| self.children(None), |top| vec![top])
    }

    fn weight(&self, row: usize) -> u64 {
        let Sums { errors, critical, .. } = self.sums[row];
        let of_errors = if errors > 0 { self.time / ERROR_ONE_IN + 1 } else { 0 };
        critical.saturating_add(self.duration(row) / 2).saturating_add(of_errors)
    }

    fn duration(&self, row: usize) -> u64 {
        self.tree.spans()[row].duration()
    }

    fn failed(&self, row: usize) -> bool {
        self.tree.spans()[row].data.failed()
    }
}

impl Sums {
    const fn plus(self, other: Self) -> Self {
        Self {
            spans: self.spans + other.spans,
            errors: self.errors + other.errors,
            critical: self.critical + other.critical,
        }
    }
}
