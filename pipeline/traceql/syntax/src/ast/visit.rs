//! The visitor of the syntax tree: a depth-first traversal in pre-order, so nodes come in the order of the text.
//! Owns: which children each node has. Code that only looks for nodes, or replaces them, needs no recursion of its own.

use std::iter;

use super::{
    Attribute, Body, FieldExpr, MetricsExpr, MetricsFunction, Pipeline, Query, ScalarExpr, SpansetExpr, Stage,
};

/// Defines an enum of references to nodes. Shared and mutable references thus have the same children.
macro_rules! tree_node {
    ($(#[$docs:meta])* $name:ident $(, $mutable:tt)?) => {
        $(#[$docs])*
        #[derive(Debug)]
        #[allow(missing_docs, reason = "their types say it")]
        pub enum $name<'a> {
            Body(&'a $($mutable)? Body),
            Metrics(&'a $($mutable)? MetricsExpr),
            Function(&'a $($mutable)? MetricsFunction),
            Pipeline(&'a $($mutable)? Pipeline),
            Stage(&'a $($mutable)? Stage),
            Spansets(&'a $($mutable)? SpansetExpr),
            Scalar(&'a $($mutable)? ScalarExpr),
            Field(&'a $($mutable)? FieldExpr),
            Attribute(&'a $($mutable)? Attribute),
        }

        impl $name<'_> {
            /// Pushes its children onto a stack, so that the first is on top.
            fn push_children(self, stack: &mut Vec<Self>) {
                let first = stack.len();
                match self {
                    Self::Body(Body::Spans(spans)) => stack.push(Self::Pipeline(spans)),
                    Self::Body(Body::Metrics(series)) => stack.push(Self::Metrics(series)),
                    Self::Metrics(MetricsExpr::Pipeline { spans, function, by }) => {
                        stack.extend([Self::Pipeline(spans), Self::Function(function)]);
                        stack.extend(IntoIterator::into_iter(by).map(Self::Attribute));
                    }
                    Self::Metrics(MetricsExpr::Stage { input, .. }) => stack.push(Self::Metrics(input)),
                    Self::Metrics(MetricsExpr::Binary { left, right, .. }) => {
                        stack.extend([Self::Metrics(left), Self::Metrics(right)]);
                    }
                    Self::Function(
                        MetricsFunction::MinOverTime(measured)
                        | MetricsFunction::MaxOverTime(measured)
                        | MetricsFunction::AvgOverTime(measured)
                        | MetricsFunction::SumOverTime(measured)
                        | MetricsFunction::QuantileOverTime(measured, _)
                        | MetricsFunction::HistogramOverTime(measured),
                    ) => stack.push(Self::Attribute(measured)),
                    Self::Pipeline(Pipeline { stages }) => {
                        stack.extend(IntoIterator::into_iter(stages).map(Self::Stage));
                    }
                    Self::Stage(Stage::Spansets(spansets)) => stack.push(Self::Spansets(spansets)),
                    Self::Stage(Stage::ScalarFilter { left, right, .. }) => {
                        stack.extend([Self::Scalar(left), Self::Scalar(right)]);
                    }
                    Self::Stage(Stage::Select(selected)) => {
                        stack.extend(IntoIterator::into_iter(selected).map(Self::Attribute));
                    }
                    Self::Spansets(SpansetExpr::Binary { left, right, .. }) => {
                        stack.extend([Self::Spansets(left), Self::Spansets(right)]);
                    }
                    Self::Spansets(SpansetExpr::Pipeline(spans)) => stack.push(Self::Pipeline(spans)),
                    Self::Scalar(ScalarExpr::Binary { left, right, .. }) => {
                        stack.extend([Self::Scalar(left), Self::Scalar(right)]);
                    }
                    Self::Scalar(ScalarExpr::Pipeline(spans, scalar)) => {
                        stack.extend([Self::Pipeline(spans), Self::Scalar(scalar)]);
                    }
                    Self::Function(MetricsFunction::Compare { selection: field, .. })
                    | Self::Stage(Stage::By(field))
                    | Self::Spansets(SpansetExpr::Filter(field))
                    | Self::Scalar(ScalarExpr::Aggregate(_, Some(field))) => stack.push(Self::Field(field)),
                    Self::Field(FieldExpr::Attribute(attribute)) => stack.push(Self::Attribute(attribute)),
                    Self::Field(FieldExpr::Not(operand) | FieldExpr::Negate(operand)) => {
                        stack.push(Self::Field(operand));
                    }
                    Self::Field(FieldExpr::Binary { left, right, .. }) => {
                        stack.extend([Self::Field(left), Self::Field(right)]);
                    }
                    Self::Metrics(MetricsExpr::Number(_))
                    | Self::Function(MetricsFunction::Rate | MetricsFunction::CountOverTime)
                    | Self::Stage(Stage::Coalesce)
                    | Self::Scalar(ScalarExpr::Literal(_) | ScalarExpr::Aggregate(_, None))
                    | Self::Field(FieldExpr::Literal(_))
                    | Self::Attribute(_) => {}
                }
                stack[first..].reverse();
            }
        }
    };
}

tree_node!(
    /// A node of any type.
    #[derive(Clone, Copy)]
    TreeNode
);
tree_node!(
    /// A node of any type, to be changed.
    TreeNodeMut,
    mut
);

/// A query, or a part of one, that can be traversed. All methods include the root.
pub trait Visit {
    /// Its root.
    fn root(&self) -> TreeNode<'_>;

    /// Its root, to be changed.
    fn root_mut(&mut self) -> TreeNodeMut<'_>;

    /// All its nodes.
    fn nodes(&self) -> impl Iterator<Item = TreeNode<'_>> {
        let mut stack = vec![self.root()];
        iter::from_fn(move || {
            let node = stack.pop()?;
            node.push_children(&mut stack);
            Some(node)
        })
    }

    /// Calls `change` with each node, and then goes on with the children that it has left there.
    fn visit_mut(&mut self, mut change: impl FnMut(&mut TreeNodeMut<'_>)) {
        let mut stack = vec![self.root_mut()];
        while let Some(mut node) = stack.pop() {
            change(&mut node);
            node.push_children(&mut stack);
        }
    }

    /// The expressions over one span, and all their operands.
    fn expressions(&self) -> impl Iterator<Item = &FieldExpr> {
        self.nodes().filter_map(|node| match node {
            TreeNode::Field(expr) => Some(expr),
            _ => None,
        })
    }

    /// The attributes that it filters by, groups by, selects or measures.
    fn attributes(&self) -> impl Iterator<Item = &Attribute> {
        self.nodes().filter_map(|node| match node {
            TreeNode::Attribute(attribute) => Some(attribute),
            _ => None,
        })
    }

    /// The spans, the function and the `by()` of each metrics pipeline. Queriers number them in this order.
    fn metrics_pipelines(&self) -> impl Iterator<Item = (&Pipeline, &MetricsFunction, &[Attribute])> {
        self.nodes().filter_map(|node| match node {
            TreeNode::Metrics(MetricsExpr::Pipeline { spans, function, by }) => {
                Some((spans, function, by.as_slice()))
            }
            _ => None,
        })
    }

    /// As [`Self::attributes`].
    fn attributes_mut(&mut self) -> Vec<&mut Attribute> {
        outermost(self.root_mut(), |node| match node {
            TreeNodeMut::Attribute(attribute) => Ok(attribute),
            other => Err(other),
        })
    }

    /// The condition of each `{ … }` that selects spans. The selection of `compare()` only divides them.
    fn filters_mut(&mut self) -> Vec<&mut FieldExpr> {
        outermost(self.root_mut(), |node| match node {
            TreeNodeMut::Spansets(SpansetExpr::Filter(filter)) => Ok(filter),
            other => Err(other),
        })
    }

    /// The pipeline of a search, or that of each metrics function, without those that are nested in them.
    fn pipelines_mut(&mut self) -> Vec<&mut Pipeline> {
        outermost(self.root_mut(), |node| match node {
            TreeNodeMut::Pipeline(spans) => Ok(spans),
            other => Err(other),
        })
    }
}

/// The nodes that `take` accepts. It hands back the others, whose children are searched.
fn outermost<'a, T>(
    root: TreeNodeMut<'a>,
    take: impl Fn(TreeNodeMut<'a>) -> Result<T, TreeNodeMut<'a>>,
) -> Vec<T> {
    let mut found = Vec::new();
    let mut stack = vec![root];
    while let Some(node) = stack.pop() {
        match take(node) {
            Ok(taken) => found.push(taken),
            Err(node) => node.push_children(&mut stack),
        }
    }
    found
}

impl Visit for Query {
    fn root(&self) -> TreeNode<'_> {
        TreeNode::Body(&self.body)
    }

    fn root_mut(&mut self) -> TreeNodeMut<'_> {
        TreeNodeMut::Body(&mut self.body)
    }
}

impl Visit for MetricsExpr {
    fn root(&self) -> TreeNode<'_> {
        TreeNode::Metrics(self)
    }

    fn root_mut(&mut self) -> TreeNodeMut<'_> {
        TreeNodeMut::Metrics(self)
    }
}

impl Visit for Pipeline {
    fn root(&self) -> TreeNode<'_> {
        TreeNode::Pipeline(self)
    }

    fn root_mut(&mut self) -> TreeNodeMut<'_> {
        TreeNodeMut::Pipeline(self)
    }
}

impl Visit for FieldExpr {
    fn root(&self) -> TreeNode<'_> {
        TreeNode::Field(self)
    }

    fn root_mut(&mut self) -> TreeNodeMut<'_> {
        TreeNodeMut::Field(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    #[test]
    fn attributes_come_in_the_order_of_the_text_wherever_they_stand() {
        for (text, expected) in [
            ("{ .a = 1 && !(-span.b > .c) } >> ({ .d } | by(.e) | coalesce()) | select(.f, .g)", "abcdefg"),
            ("{ .a } | max(.b) + min(.c) > avg(.d)", "abcd"),
            ("({ .a } | max(.b)) > 1", "ab"),
            ("({ .a } | sum_over_time(.b) by (.c)) / ({ .d } | rate() by (.e))", "abcde"),
            ("{ .a } | quantile_over_time(.b, 0.9) | topk(3)", "ab"),
            ("{ .a } | compare({ .b })", "ab"),
        ] {
            let mut query = parse(text).unwrap();

            let shared: String = query.attributes().map(Attribute::answer_key).collect();
            assert_eq!(shared, expected, "{text}");
            let mutable: String = query.attributes_mut().iter().map(|found| found.answer_key()).collect();
            assert_eq!(mutable, expected, "{text}");
        }
    }

    #[test]
    fn nested_filters_are_found_but_no_nested_pipelines() {
        let mut query = parse("{ .a } >> ({ .b } | count() > 1) | compare({ .c })").unwrap();

        let filters: Vec<_> = query.filters_mut().iter().map(ToString::to_string).collect();
        assert_eq!(filters, [".a", ".b"]);
        assert_eq!(query.pipelines_mut().len(), 1);
    }
}
