//! Filters a span of which only some values are known, in three-valued logic: none means that either may be true.
//! Of `nestedSetParent`, only the sign has to be right.

use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::full_trace::only_distinguishes_roots;
use super::{CompiledQuery, ScanPlan};
use crate::LabelKey;
use crate::eval::{Leaf, Node};
use crate::select::{Selector, SelectorStage, Spansets};

/// Decides a test of one attribute, if it can.
type Decide<'a> = &'a dyn Fn(&Leaf) -> Option<bool>;

impl ScanPlan {
    /// Whether its first pipeline selects a span with these values; none if that depends on a value that `value_of`
    /// does not know, or on other spans.
    pub fn selects<'a>(&self, value_of: &dyn Fn(&Attribute) -> Option<&'a LabelKey>) -> Option<bool> {
        let decide = |leaf: &Leaf| Some(leaf.passes(value_of(&leaf.attribute)?));
        Logic { decide: &decide, short_circuits: true }.pipeline(self.selectors().first()?)
    }
}

impl CompiledQuery {
    /// Whether these attributes of a span always decide if the query selects it.
    #[must_use]
    pub fn filters_only_by(&self, attributes: &[Attribute]) -> bool {
        let decide = |leaf: &Leaf| leaf.attribute.position_in(attributes).map(|_| true);
        let logic = Logic { decide: &decide, short_circuits: false };
        self.selectors.iter().all(|selector| logic.pipeline(selector).is_some())
    }
}

struct Logic<'a> {
    decide: Decide<'a>,
    /// Whether one operand may decide `&&` or `||` although another is unknown.
    short_circuits: bool,
}

impl Logic<'_> {
    fn pipeline(&self, selector: &Selector) -> Option<bool> {
        let stages = selector.stages().iter().map(|stage| match stage {
            SelectorStage::Spansets(spansets) => self.spansets(spansets),
            SelectorStage::Scalars { .. } | SelectorStage::By(..) | SelectorStage::Coalesce => None,
        });
        self.combine(stages, false)
    }

    fn spansets(&self, spansets: &Spansets) -> Option<bool> {
        match spansets {
            Spansets::Filter(node) => self.node(node),
            Spansets::Or(left, right) => self.combine([self.spansets(left), self.spansets(right)], true),
            Spansets::Pipeline(selector) => self.pipeline(selector),
            Spansets::And(..) | Spansets::Structural { .. } => None,
        }
    }

    fn node(&self, node: &Node) -> Option<bool> {
        match node {
            Node::Constant(is_met) => Some(*is_met),
            Node::Leaf(leaf) if depends_on_parent(leaf) => None,
            Node::Leaf(leaf) => (self.decide)(leaf),
            Node::All(nodes) => self.combine(nodes.iter().map(|node| self.node(node)), false),
            Node::Any(nodes) => self.combine(nodes.iter().map(|node| self.node(node)), true),
            Node::Computed(..) | Node::Pair { .. } | Node::Record(..) => None,
        }
    }

    /// A conjunction if the value that decides it is false, and a disjunction if it is true.
    fn combine(&self, operands: impl IntoIterator<Item = Option<bool>>, deciding: bool) -> Option<bool> {
        let mut result = Some(!deciding);
        for operand in operands {
            match operand {
                Some(value) if value == deciding && self.short_circuits => return operand,
                Some(value) if value == deciding => result = result.and(operand),
                Some(_) => {}
                None => result = None,
            }
        }
        result
    }
}

fn depends_on_parent(leaf: &Leaf) -> bool {
    let is_of_parent_number = leaf.attribute.target == Target::Intrinsic(Intrinsic::NestedSetParent);
    !leaf.attribute.is_own() || (is_of_parent_number && !only_distinguishes_roots(leaf))
}
