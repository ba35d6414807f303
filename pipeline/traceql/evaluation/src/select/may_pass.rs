//! Tells whether a pipeline may select a span, from what is known about each of its tests.

use super::{Selector, SelectorStage, Spansets};
use crate::eval::{Leaf, Node};

impl Selector {
    /// Whether a span may be selected, given which tests it may pass.
    pub fn may_pass<'a>(&'a self, test: &dyn Fn(&'a Leaf) -> bool) -> bool {
        self.stages.iter().all(|stage| match stage {
            SelectorStage::Spansets(spansets) => may_be_among(spansets, test),
            _ => true,
        })
    }
}

fn may_be_among<'a>(spansets: &'a Spansets, test: &dyn Fn(&'a Leaf) -> bool) -> bool {
    match spansets {
        Spansets::Filter(node) => may_meet(node, test),
        Spansets::Or(left, right) => may_be_among(left, test) || may_be_among(right, test),
        Spansets::Pipeline(selector) => selector.may_pass(test),
        Spansets::And(..) | Spansets::Structural { .. } => true,
    }
}

/// Compiled conditions have no negations, so it is safe to take each doubtful one as met.
fn may_meet<'a>(node: &'a Node, test: &dyn Fn(&'a Leaf) -> bool) -> bool {
    match node {
        Node::Constant(is_met) => *is_met,
        Node::Leaf(leaf) => test(leaf),
        Node::All(nodes) => nodes.iter().all(|node| may_meet(node, test)),
        Node::Any(nodes) => nodes.iter().any(|node| may_meet(node, test)),
        Node::Computed(..) | Node::Pair { .. } | Node::Record(..) => true,
    }
}
