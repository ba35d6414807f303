//! Decides whether a search needs full traces, or can evaluate spans one by one.

use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Relative, Target};

use crate::Value;
use crate::eval::{Leaf, LeafTest, Node, Operand};
use crate::select::{Selector, SelectorStage, Spansets};

pub(super) fn selector_needs(selector: &Selector) -> bool {
    any_stage(selector, node_needs)
}

/// Whether it selects spans together, as operators and aggregates do, and not each by a filter.
pub(super) fn selects_sets(selector: &Selector) -> bool {
    any_stage(selector, |_| false)
}

/// Whether a stage works on sets of spans, or has a filter that passes the test.
fn any_stage(selector: &Selector, test: fn(&Node) -> bool) -> bool {
    selector.stages().iter().any(|step| match step {
        SelectorStage::Spansets(found) => spansets(found, test),
        SelectorStage::Scalars { .. } | SelectorStage::By(..) | SelectorStage::Coalesce => true,
    })
}

fn spansets(found: &Spansets, test: fn(&Node) -> bool) -> bool {
    match found {
        Spansets::Filter(filter) => test(filter),
        Spansets::Or(left, right) => spansets(left, test) || spansets(right, test),
        Spansets::And(..) | Spansets::Structural { .. } => true,
        Spansets::Pipeline(inner) => any_stage(inner, test),
    }
}

pub(super) fn node_needs(node: &Node) -> bool {
    match node {
        Node::Constant(_) => false,
        Node::Leaf(found) => leaf(found),
        Node::Computed(found, _) => operand(found),
        Node::Pair { left, right, .. } => operand(left) || operand(right),
        Node::All(nodes) | Node::Any(nodes) => nodes.iter().any(node_needs),
        Node::Record(_, inner) => node_needs(inner),
    }
}

fn operand(found: &Operand) -> bool {
    match found {
        Operand::Constant(_) => false,
        Operand::Attribute(attribute) => attribute.needs_trace(),
        Operand::Truth(yes, no) => node_needs(yes) || node_needs(no),
        Operand::Negate(inner) => operand(inner),
        Operand::Arithmetic(_, left, right) => operand(left) || operand(right),
    }
}

fn leaf(found: &Leaf) -> bool {
    found.attribute.needs_trace() && !only_distinguishes_roots(found)
}

/// Whether returning this attribute needs the full trace. `nestedSetParent` alone does not: it only has to distinguish
/// roots from other spans.
pub(super) fn output_needs(attribute: &Attribute) -> bool {
    let parents_left = Target::Intrinsic(Intrinsic::NestedSetParent);
    attribute.needs_trace() && (!attribute.is_own() || attribute.target != parents_left)
}

/// Whether the test only distinguishes roots from other spans. That works on a fragment: a root is a root in every
/// fragment of its trace.
pub(super) fn only_distinguishes_roots(leaf: &Leaf) -> bool {
    const PARENT: Target = Target::Intrinsic(Intrinsic::NestedSetParent);
    if !matches!(&leaf.attribute, Attribute { of: Relative::Own, target, .. } if *target == PARENT) {
        return false;
    }
    match &leaf.test {
        LeafTest::Exists | LeafTest::Missing => true,
        LeafTest::Values { predicate, .. } => predicate.numbers.is_none_or(|test| {
            let (low, high) = test.ints;
            let all = low <= 0 && high >= i64::from(i32::MAX);
            all || low > high || high < 0 || low > i64::from(i32::MAX)
        }),
    }
}

/// Whether only root spans can match.
pub(super) fn only_roots(selector: &Selector) -> bool {
    fn spansets(found: &Spansets) -> bool {
        match found {
            Spansets::Filter(filter) => node(filter),
            Spansets::Or(left, right) => spansets(left) && spansets(right),
            Spansets::Pipeline(inner) => only_roots(inner),
            Spansets::And(..) | Spansets::Structural { .. } => false,
        }
    }
    fn node(found: &Node) -> bool {
        match found {
            Node::Leaf(leaf) => only_distinguishes_roots(leaf) && holds_for_roots_only(&leaf.test),
            Node::All(nodes) => nodes.iter().any(node),
            Node::Any(nodes) => nodes.iter().all(node),
            Node::Record(_, inner) => node(inner),
            Node::Constant(value) => !value,
            Node::Computed(..) | Node::Pair { .. } => false,
        }
    }
    selector.stages().iter().any(|step| matches!(step, SelectorStage::Spansets(found) if spansets(found)))
}

/// For a test that distinguishes roots from other spans: whether only roots pass.
fn holds_for_roots_only(test: &LeafTest) -> bool {
    match test {
        LeafTest::Exists => false,
        LeafTest::Missing => true,
        LeafTest::Values { predicate, invert, .. } => predicate.holds(Value::Int(0)) == *invert,
    }
}
