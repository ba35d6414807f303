//! Conditions on events and links.
//! Owns: which conditions have to be met by one record, and which spans have such a record. Conditions on events that
//! are joined by "and" must hold for the same event; the same goes for links. If all of them test that something is
//! missing, it must be missing in every record.

use vivace_model::IndirectSort;
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::Node;
use super::operand::Operand;
use crate::eval::leaf::{Leaf, LeafTest};
use crate::eval::mask::Mask;
use crate::spans::RecordKind;
use crate::{EvalError, Spans};

/// Groups the conditions that one record has to meet.
pub(crate) fn correlate(node: Node) -> Node {
    RecordKind::ALL.into_iter().fold(node, grouped)
}

fn grouped(node: Node, kind: RecordKind) -> Node {
    match node {
        Node::Any(nodes) => Node::Any(nodes.into_iter().map(|node| grouped(node, kind)).collect()),
        Node::Record(other, inner) => Node::Record(other, Box::new(grouped(*inner, kind))),
        Node::All(nodes) => {
            let (about, mut rest): (Vec<_>, Vec<_>) =
                nodes.into_iter().partition(|node| node.refers_to(kind));
            if about.len() > 1 && about.iter().any(|node| node.needs(kind)) {
                rest.push(Node::Record(kind, Box::new(Node::All(about))));
            } else {
                rest.extend(about.into_iter().map(|node| grouped(node, kind)));
            }
            rest.indirect_sort_by_key(Node::cost);
            if rest.len() == 1 { rest.remove(0) } else { Node::All(rest) }
        }
        other => {
            // Testing for any value gives the same result for one record and for all of them.
            let any = |leaf: &Leaf| !matches!(leaf.test, LeafTest::Values { all: true, .. });
            let alone = matches!(&other, Node::Leaf(leaf) if any(leaf)) || !other.refers_to(kind);
            if alone { other } else { Node::Record(kind, Box::new(other)) }
        }
    }
}

/// Rows that have a record that meets the condition. Only rows `within` have to be correct.
pub(crate) fn with_record(
    kind: RecordKind,
    condition: &Node,
    spans: &Spans<'_>,
    within: Option<&Mask>,
) -> Result<Mask, EvalError> {
    let records = match within {
        Some(within) => spans.records(kind, within.rows())?,
        None => spans.records(kind, 0..spans.rows() as u32)?,
    };
    let mut rows = Mask::none(spans.rows());
    if !records.rows().is_empty() {
        let met = condition.matches(&records.spans(), None)?;
        met.rows().for_each(|record| rows.set(records.rows()[record as usize] as usize));
    }
    if condition.may_lack(kind) {
        let mut having = Mask::none(spans.rows());
        records.rows().iter().for_each(|row| having.set(*row as usize));
        let mut lacking = within.cloned().unwrap_or_else(|| Mask::all(spans.rows()));
        lacking.and_not(&having);
        let mut met = condition.matches(spans, Some(&lacking))?;
        met.and(&lacking);
        rows.or(&met);
    }
    Ok(rows)
}

impl Node {
    /// Whether it is about records of the kind.
    pub(crate) fn refers_to(&self, kind: RecordKind) -> bool {
        self.any_attribute(&|attribute, _| kind.has(attribute))
    }

    /// Whether it is about unscoped attributes, which may be those of records.
    pub(crate) fn has_unscoped(&self) -> bool {
        self.any_attribute(&|attribute, _| matches!(attribute.target, Target::Unscoped(_)))
    }

    /// Whether any of it tests more than that something is missing.
    fn needs(&self, kind: RecordKind) -> bool {
        self.any_attribute(&|attribute, test| kind.has(attribute) && !matches!(test, Some(LeafTest::Missing)))
    }

    /// Whether `found` is true for any attribute. It gets the test if the attribute is compared with a constant.
    fn any_attribute(&self, found: &dyn Fn(&Attribute, Option<&LeafTest>) -> bool) -> bool {
        match self {
            Self::Constant(_) => false,
            Self::Leaf(leaf) => found(&leaf.attribute, Some(&leaf.test)),
            Self::Computed(operand, _) => operand.any_attribute(found),
            Self::Pair { left, right, .. } => left.any_attribute(found) || right.any_attribute(found),
            Self::All(nodes) | Self::Any(nodes) => nodes.iter().any(|node| node.any_attribute(found)),
            Self::Record(_, inner) => inner.any_attribute(found),
        }
    }

    /// Whether a span without such records may meet it.
    fn may_lack(&self, kind: RecordKind) -> bool {
        match self {
            Self::Constant(value) => *value,
            Self::Leaf(leaf) => !kind.has(&leaf.attribute) || matches!(leaf.test, LeafTest::Missing),
            Self::Computed(operand, _) => operand.may_lack(kind),
            Self::Pair { left, right, .. } => left.may_lack(kind) && right.may_lack(kind),
            Self::All(nodes) => nodes.iter().all(|node| node.may_lack(kind)),
            Self::Any(nodes) => nodes.iter().any(|node| node.may_lack(kind)),
            Self::Record(_, inner) => inner.may_lack(kind),
        }
    }
}

impl Operand {
    /// Whether it is of records of the kind.
    pub(crate) fn refers_to(&self, kind: RecordKind) -> bool {
        self.any_attribute(&|attribute, _| kind.has(attribute))
    }

    fn any_attribute(&self, found: &dyn Fn(&Attribute, Option<&LeafTest>) -> bool) -> bool {
        match self {
            Self::Constant(_) => false,
            Self::Attribute(attribute) => found(attribute, None),
            Self::Truth(yes, no) => yes.any_attribute(found) || no.any_attribute(found),
            Self::Negate(inner) => inner.any_attribute(found),
            Self::Arithmetic(_, left, right) => left.any_attribute(found) || right.any_attribute(found),
        }
    }

    fn may_lack(&self, kind: RecordKind) -> bool {
        match self {
            Self::Constant(_) | Self::Truth(..) => true,
            Self::Attribute(attribute) => !kind.has(attribute),
            Self::Negate(inner) => inner.may_lack(kind),
            Self::Arithmetic(_, left, right) => left.may_lack(kind) && right.may_lack(kind),
        }
    }
}
