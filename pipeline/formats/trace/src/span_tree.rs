//! The spans of one trace as a tree: their order, self time and the critical path.
//! Owns: the rules of these, also for traces that miss spans, repeat ids or have cycles.
//! Does not own: where spans come from, dropping duplicates, the nested sets of blocks, which relate spans alike.
//! Guarantee: nothing recurses, and nothing takes longer than sorting the spans.

mod awaited;
mod critical_path;
#[cfg(test)]
mod tests;

pub(crate) use awaited::ANCESTORS_MAX;
pub use critical_path::Section;
pub use vivace_model::conventions::{CLIENT, CONSUMER, PRODUCER, SERVER};

use crate::shared_ids::SameId;

/// How far times within one process may be off, in nanoseconds: the JavaScript SDK cuts starts to milliseconds.
pub const CLOCK_RESOLUTION: u64 = 1_000_000;
/// In place of a position: there is no such span.
const NONE: u32 = u32::MAX;

/// Spans in pre-order: depth first, siblings and roots by start, then by id. A position in this order is a row.
///
/// [`SameId`] relates spans that share an id.
/// A span is a root if it names no parent, a missing one or itself, or if it is the first span of a cycle.
#[derive(Clone, Debug)]
pub struct SpanTree<T> {
    spans: Vec<TreeSpan<T>>,
    parents: Vec<u32>,
    /// The row after the last descendant of each row.
    ends: Vec<u32>,
    /// Sorted pairs of an ancestor and a row that it waited for in place of the parent.
    adopted: Vec<(u32, u32)>,
    /// The sorted rows that only listen while their siblings work.
    listeners: Vec<u32>,
    has_repeated_id: bool,
}

/// What places a span in its trace, and what the caller keeps with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeSpan<T> {
    /// The bytes of its id, big-endian.
    pub id: u64,
    /// The id of its parent; 0: none.
    pub parent_id: u64,
    /// Nanoseconds since the epoch.
    pub start: u64,
    /// In a tree it is not before the start.
    pub end: u64,
    /// OTLP's number of the kind.
    pub kind: u8,
    /// The tree does not look at it.
    pub data: T,
}

impl<T> TreeSpan<T> {
    /// Nanoseconds from start to end; 0 if the end is before the start.
    #[must_use]
    pub const fn duration(&self) -> u64 {
        self.end.saturating_sub(self.start)
    }
}

impl<T> SpanTree<T> {
    /// Orders the spans in place. Those with the same start and id keep their order.
    ///
    /// # Panics
    /// If there are 2^32 spans or more.
    #[must_use]
    pub fn new(mut spans: Vec<TreeSpan<T>>) -> Self {
        assert!(spans.len() < NONE as usize, "rows have 32 bits");
        spans.iter_mut().for_each(|span| span.end = span.end.max(span.start));
        if !spans.is_sorted_by_key(|span| (span.start, span.id)) {
            spans.sort_by_key(|span| (span.start, span.id));
        }
        let (mut above, has_repeated_id) = parents_of(&spans);
        cut_cycles(&mut above);
        let mut rows = pre_order(&above);
        let mut parents = vec![NONE; spans.len()];
        for (position, parent) in above.into_iter().enumerate().filter(|(_, parent)| *parent != NONE) {
            parents[rows[position] as usize] = rows[parent as usize];
        }
        for position in 0..spans.len() {
            while rows[position] as usize != position {
                let row = rows[position] as usize;
                spans.swap(position, row);
                rows.swap(position, row);
            }
        }
        let mut ends: Vec<u32> = (1..=spans.len() as u32).collect();
        for (row, &parent) in parents.iter().enumerate().rev().filter(|(_, parent)| **parent != NONE) {
            ends[parent as usize] = ends[parent as usize].max(ends[row]);
        }
        let mut tree =
            Self { spans, parents, ends, adopted: Vec::new(), listeners: Vec::new(), has_repeated_id };
        tree.adopted = tree.adoptions();
        tree
    }

    /// The span of each row, to change them and build another tree.
    #[must_use]
    pub fn into_spans(self) -> Vec<TreeSpan<T>> {
        self.spans
    }

    /// Whether two spans have the same id.
    pub(crate) const fn has_repeated_id(&self) -> bool {
        self.has_repeated_id
    }

    /// A row and all its descendants.
    #[must_use]
    pub fn subtree(&self, row: usize) -> std::ops::Range<usize> {
        row..self.ends[row] as usize
    }

    /// The span of each row.
    #[must_use]
    pub fn spans(&self) -> &[TreeSpan<T>] {
        &self.spans
    }

    /// The row of a row's parent; none for a root.
    #[must_use]
    pub fn parent(&self, row: usize) -> Option<usize> {
        (self.parents[row] != NONE).then_some(self.parents[row] as usize)
    }

    /// Whether the span is a root although it names a parent.
    #[must_use]
    pub fn is_orphan(&self, row: usize) -> bool {
        self.parents[row] == NONE && self.spans[row].parent_id != 0
    }

    /// The rows without a parent, by start.
    pub fn roots(&self) -> impl Iterator<Item = usize> {
        self.siblings(0, self.spans.len())
    }

    /// The rows of a row's children, by start.
    pub fn children(&self, row: usize) -> impl Iterator<Item = usize> {
        self.siblings(row + 1, self.ends[row] as usize)
    }

    fn siblings(&self, first: usize, end: usize) -> impl Iterator<Item = usize> {
        let within = move |row: usize| (row < end).then_some(row);
        std::iter::successors(within(first), move |row| within(self.ends[*row] as usize))
    }

    /// The earliest start and the latest end; zeros without spans.
    #[must_use]
    pub fn time_range(&self) -> std::ops::Range<u64> {
        let start = self.spans.iter().map(|span| span.start).min();
        start.unwrap_or(0)..self.spans.iter().map(|span| span.end).max().unwrap_or(0)
    }
}

/// The position of each span's parent, and whether any id is repeated.
fn parents_of<T>(spans: &[TreeSpan<T>]) -> (Vec<u32>, bool) {
    let mut by_id: Vec<(u64, u32)> = spans.iter().map(|span| span.id).zip(0..).collect();
    by_id.sort_unstable();
    let mut parents = vec![NONE; spans.len()];
    for same in by_id.chunk_by_mut(|a, b| a.0 == b.0).filter(|same| same.len() > 1) {
        let (mut id, kind) = (SameId::EMPTY, |position: u32| spans[position as usize].kind.into());
        same.iter().for_each(|&(_, position)| id.add(position, kind(position)));
        for &(_, position) in &*same {
            parents[position as usize] = id.client_above(kind(position)).unwrap_or(NONE);
        }
        same[0].1 = id.parent();
    }
    by_id.dedup_by_key(|(id, _)| *id);
    // Neighbours often have the same parent.
    let mut last = (0, NONE);
    for (span, parent) in spans.iter().zip(&mut parents) {
        if *parent != NONE || span.parent_id == 0 || span.parent_id == span.id {
            continue;
        }
        if last.0 != span.parent_id {
            let found = by_id.binary_search_by_key(&span.parent_id, |(id, _)| *id);
            last = (span.parent_id, found.map_or(NONE, |place| by_id[place].1));
        }
        *parent = last.1;
    }
    (parents, by_id.len() < spans.len())
}

/// Makes the first span of each cycle a root.
fn cut_cycles(parents: &mut [u32]) {
    // Where the walk began that reached a span first.
    let mut reached = vec![NONE; parents.len()];
    for begin in 0..parents.len() as u32 {
        let mut at = begin;
        while at != NONE && reached[at as usize] == NONE {
            reached[at as usize] = begin;
            at = parents[at as usize];
        }
        if at != NONE && reached[at as usize] == begin {
            let next = |member: &u32| Some(parents[*member as usize]).filter(|next| *next != at);
            let first = std::iter::successors(Some(at), next).fold(at, u32::min);
            parents[first as usize] = NONE;
        }
    }
}

/// The row of each position.
fn pre_order(parents: &[u32]) -> Vec<u32> {
    let (mut first_child, mut next_sibling) = (vec![NONE; parents.len()], vec![NONE; parents.len()]);
    let mut at = NONE;
    for (position, &parent) in parents.iter().enumerate().rev() {
        let first = if parent == NONE { &mut at } else { &mut first_child[parent as usize] };
        next_sibling[position] = std::mem::replace(first, position as u32);
    }
    let mut rows = vec![NONE; parents.len()];
    for row in 0..parents.len() as u32 {
        rows[at as usize] = row;
        let mut next = first_child[at as usize];
        while next == NONE && at != NONE {
            (next, at) = (next_sibling[at as usize], parents[at as usize]);
        }
        at = next;
    }
    rows
}
