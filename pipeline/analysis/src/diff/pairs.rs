//! Finds the spans of two traces that correspond: those with the same service, name and kind below corresponding
//! parents, in the order of their starts. Two single roots always correspond.
//! Guarantee: each span is in one pair, and the time is linear in the number of spans.

use std::collections::{HashMap, VecDeque};

use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::service_of;
use vivace_trace::outline::{Outline, OutlineBuilder, WaitRows};
use vivace_trace::span_tree::{SpanTree, TreeSpan};

use crate::plain::{attributes_of, spans_of};

pub(super) type Tree<'a> = SpanTree<Content<'a>>;
pub(super) type Node<'a> = TreeSpan<Content<'a>>;
/// A row of the base tree and one of the other. An added or removed span has no partner.
pub(super) type Pair = [Option<usize>; 2];

#[derive(Clone, Copy)]
pub(super) struct Content<'a> {
    pub(super) service: &'a str,
    pub(super) resource: &'a [KeyValue],
    pub(super) span: &'a Span,
}

/// The spans with the places and times that they have in the outline of the trace.
pub(super) fn tree(trace: &TracesData) -> Tree<'_> {
    let contents = trace.resource_spans.iter().flat_map(|group| {
        let resource = attributes_of(group);
        let service = service_of(resource);
        spans_of(group).map(move |span| Content { service, resource, span })
    });
    let (contents, mut builder) = (Vec::from_iter(contents), OutlineBuilder::default());
    builder.add_spans(&trace.resource_spans, false);
    let outline = Outline::new(builder, usize::MAX, WaitRows::Omitted);
    let nodes = outline.tree.spans().iter().enumerate().filter_map(|(row, placed)| {
        let TreeSpan { id, parent_id, start, end, kind, .. } = *placed;
        Some(TreeSpan { id, parent_id, start, end, kind, data: contents[outline.sources(row).next()?] })
    });
    SpanTree::new(nodes.collect())
}

/// All pairs, depth first.
pub(super) fn pairs(trees: &[Tree<'_>; 2]) -> Vec<Pair> {
    let roots = trees.each_ref().map(|tree| Vec::from_iter(tree.roots()));
    let mut open = match (&roots[0][..], &roots[1][..]) {
        ([base], [compare]) => vec![[Some(*base), Some(*compare)]],
        _ => siblings(trees, roots),
    };
    open.reverse();
    let mut pairs = Vec::new();
    while let Some(pair) = open.pop() {
        let children =
            [0, 1].map(|side| pair[side].into_iter().flat_map(|row| trees[side].children(row)).collect());
        open.extend(siblings(trees, children).into_iter().rev());
        pairs.push(pair);
    }
    pairs
}

fn siblings(trees: &[Tree<'_>; 2], [base, compare]: [Vec<usize>; 2]) -> Vec<Pair> {
    let key = |side: usize, row: usize| {
        let Content { service, span, .. } = trees[side].spans()[row].data;
        (service, &span.name, span.kind)
    };
    let (mut pairs, mut single) = (Vec::new(), HashMap::<_, VecDeque<usize>>::new());
    for row in base {
        single.entry(key(0, row)).or_default().push_back(pairs.len());
        pairs.push([Some(row), None]);
    }
    for row in compare {
        match single.get_mut(&key(1, row)).and_then(VecDeque::pop_front) {
            Some(place) => pairs[place][1] = Some(row),
            None => pairs.push([None, Some(row)]),
        }
    }
    pairs
}
