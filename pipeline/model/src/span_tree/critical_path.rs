//! The critical path: for each moment of a trace, the span that it waited for.

use std::cmp::Reverse;
use std::ops::Range;

use super::{CLIENT, SpanTree, TreeSpan};

/// A child that ends after its parent was waited for all the same, if at most one N-th of it lies beyond: clocks
/// differ, and a cancelled call ends a moment after its caller.
const BEYOND_ONE_IN: u64 = 10;

/// A time during which the trace waited for a span itself, and for none of its children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Section {
    /// The row of the span.
    pub row: u32,
    /// Nanoseconds since the epoch.
    pub start: u64,
    /// After the start.
    pub end: u64,
}

/// A span on the path, which is walked from its end to its start.
struct Visit {
    row: u32,
    /// Its children that were not looked at yet are those from this position on.
    children_from: u32,
    /// The part of its time that is not on the path yet.
    time: Range<u64>,
}

impl<T> SpanTree<T> {
    /// The sections of the path in time order. They do not overlap.
    ///
    /// From the end of a span the path goes to the child that ended last, from the start of that child to the one that
    /// ended last by then, and so on. The gaps are the span's own. Children count only within their parent's time.
    ///
    /// Roots take turns by start: each gets the time that those before it leave. Orphans count only without a true
    /// root, as nothing tells whether it waited for them.
    #[must_use]
    pub fn critical_path(&self) -> Vec<Section> {
        let only_orphans = self.roots().all(|row| self.is_orphan(row));
        let mut roots: Vec<usize> =
            self.roots().filter(|row| only_orphans || !self.is_orphan(*row)).collect();
        roots.sort_unstable_by_key(|&row| (self.spans[row].start, Reverse(self.spans[row].end), row));
        let (mut sections, mut taken_until) = (Vec::new(), 0);
        for row in roots {
            let span = &self.spans[row];
            let time = span.start.max(taken_until)..span.end;
            if !time.is_empty() {
                taken_until = time.end;
                let first = sections.len();
                self.walk(row, time, &mut sections);
                sections[first..].reverse();
            }
        }
        sections
    }

    /// Adds the sections of a root during this time, the latest first.
    fn walk(&self, root: usize, time: Range<u64>, sections: &mut Vec<Section>) {
        // The children of all visits, each with the one that ends last on top.
        let mut children = Vec::new();
        let mut visits = vec![self.visit(root, time, &mut children)];
        while let Some(Visit { row, children_from, time }) = visits.last_mut() {
            let mut own = |start: u64, end: u64| {
                sections.extend((start < end).then_some(Section { row: *row, start, end }));
            };
            let Some((child, end)) =
                (children.len() > *children_from as usize).then(|| children.pop()).flatten()
            else {
                own(time.start, time.end);
                visits.pop();
                continue;
            };
            if end <= time.end {
                own(end, time.end);
                let start = self.spans[child as usize].start.max(time.start);
                time.end = start;
                visits.push(self.visit(child as usize, start..end, &mut children));
            }
        }
    }

    /// Begins to walk a span during this time, and adds its children with their clipped ends. Of those that end
    /// together, the one that began first is taken.
    fn visit(&self, row: usize, time: Range<u64>, children: &mut Vec<(u32, u64)>) -> Visit {
        let from = children.len();
        for child in self.children(row) {
            let span = &self.spans[child];
            let end = span.end.min(time.end);
            if span.start.max(time.start) < end && waits_for(&self.spans[row], span) {
                children.push((child as u32, end));
            }
        }
        children[from..].sort_unstable_by_key(|&(child, end)| (end, Reverse(child)));
        Visit { row: row as u32, children_from: from as u32, time }
    }
}

/// A child that outlives its parent is asynchronous: the parent did not wait for it. But a client does nothing else
/// than wait, also if it gives up before its server does.
const fn waits_for<T>(parent: &TreeSpan<T>, child: &TreeSpan<T>) -> bool {
    parent.kind == CLIENT || child.end.saturating_sub(parent.end) <= child.duration() / BEYOND_ONE_IN
}
