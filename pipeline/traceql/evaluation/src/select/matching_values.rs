//! Chooses one value where a span has several: one that met the conditions of the query. Results return it of repeated
//! keys and of the attributes of several events; aggregates also use it of the elements of a list.
//! Owns: which one that is.

use vivace_traceql_syntax::ast::Attribute;

use super::Selector;
use crate::eval::{LeafTest, Node};
use crate::spans::ValueSelector;
use crate::{ColumnVector, Value, Values};

/// How far a value meets the conditions on its attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// The value meets no condition.
    No,
    /// The value meets some conditions; other values of the span have to meet the rest.
    Partly,
    /// The value meets the conditions alone.
    Fully,
}

impl ValueSelector for Selector {
    /// Keeps one value where a row has several: the one that meets the most filters or, if none meets any, one that
    /// meets a part of one. Among equal ones, the first.
    fn keep_matching(&self, attribute: &Attribute, values: &mut Values<'_>) {
        let several = |items: &[(u32, Value<'_>)]| items.windows(2).any(|pair| pair[0].0 == pair[1].0);
        let lists = values.vectors.iter_mut().filter_map(|vector| match vector {
            ColumnVector::Sparse(items) if several(items.as_slice()) => Some(items),
            _ => None,
        });
        for items in lists {
            let filters: Vec<&Node> = self.filters().filter(|node| tests(node, attribute)).collect();
            if filters.is_empty() {
                return;
            }
            let rank = |value: Value<'_>| {
                let fits = || filters.iter().filter_map(|node| fit(node, attribute, value));
                (fits().filter(|fit| *fit == Fit::Fully).count(), fits().max())
            };
            let of_rows = items.chunk_by(|before, after| before.0 == after.0);
            // Of equal ones, `max_by_key` returns the last.
            let best = of_rows.filter_map(|row| match row {
                [only] => Some(*only),
                _ => row.iter().rev().max_by_key(|(_, value)| rank(*value)).copied(),
            });
            *items = best.collect();
        }
    }
}

/// Whether a condition tests single values of the attribute.
fn tests(node: &Node, attribute: &Attribute) -> bool {
    match node {
        Node::Leaf(leaf) => {
            let same = leaf.attribute.of == attribute.of && leaf.attribute.target == attribute.target;
            same && matches!(leaf.test, LeafTest::Values { all: false, .. })
        }
        Node::All(nodes) | Node::Any(nodes) => nodes.iter().any(|node| tests(node, attribute)),
        Node::Record(_, inner) => tests(inner, attribute),
        Node::Constant(_) | Node::Computed(..) | Node::Pair { .. } => false,
    }
}

/// How far a value meets a condition; none if the condition does not test it.
fn fit(node: &Node, attribute: &Attribute, value: Value<'_>) -> Option<Fit> {
    match node {
        Node::Leaf(leaf) if tests(node, attribute) => {
            Some(if passes(&leaf.test, value) { Fit::Fully } else { Fit::No })
        }
        Node::All(nodes) => {
            let fits = || nodes.iter().filter_map(|node| fit(node, attribute, value));
            let (least, most) = fits().min().zip(fits().max())?;
            Some(if least < most { Fit::Partly } else { least })
        }
        Node::Any(nodes) => nodes.iter().filter_map(|node| fit(node, attribute, value)).max(),
        Node::Record(_, inner) => fit(inner, attribute, value),
        Node::Constant(_) | Node::Leaf(_) | Node::Computed(..) | Node::Pair { .. } => None,
    }
}

/// Whether a value passes a test; a whole list passes as it does in a filter.
fn passes(test: &LeafTest, value: Value<'_>) -> bool {
    let Value::Nested(nested) = value else { return test.passes(&[value]) };
    let mut values = Vec::new();
    test.lists().each(nested.value(), &mut |value| values.push(value)).expect("nested values are checked");
    test.passes(&values)
}
