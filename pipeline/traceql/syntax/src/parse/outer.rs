//! Parses everything outside of `{ … }`: spansets and their operators, pipelines, numbers of spansets.
//! Brackets may contain spansets, a number or series. Only their content shows which, so all are parsed as an
//! [`Outer`].

mod metrics;

use super::climb::{Node, Operands, Operator, climb};
use super::{Parser, Result};
use crate::ast::BinaryOp;
use crate::ast::{
    Aggregate, Body, FieldExpr, Literal, MetricsExpr, Pipeline, ScalarExpr, SpansetExpr, Stage,
};
use crate::lex::Symbol;
use crate::operator::{Level, binary_op, spanset_op};
use crate::parse_error::{ParseError, clip};

/// An operand outside of `{ … }`.
#[derive(Debug)]
pub(super) enum Outer {
    Spansets(SpansetExpr),
    Scalar(ScalarExpr),
    Filter { op: BinaryOp, left: ScalarExpr, right: ScalarExpr },
    Metrics(MetricsExpr),
}

impl Operands for Outer {
    fn operand(parser: &mut Parser<'_>) -> Result<Node<Self>> {
        if let Some(function) = parser.called().and_then(aggregate) {
            return parser.aggregate(function);
        }
        match parser.symbol() {
            Some(Symbol::BraceOpen) => {
                parser.filter()?.above(parser, |filter| Self::Spansets(SpansetExpr::Filter(filter)))
            }
            Some(Symbol::ParenOpen) => parser.nested(|parser| {
                parser.advance();
                let inside = parser.pipeline()?;
                parser.expect(Symbol::ParenClose, "an operator, \"|\" or \")\"")?;
                Ok(inside)
            }),
            _ => {
                let offset = parser.offset();
                match parser.maybe_literal()? {
                    Some(number) if number.is_number() => {
                        Ok(Node::leaf(Self::Scalar(ScalarExpr::Literal(number))))
                    }
                    Some(other) => {
                        let message =
                            format!("unexpected {other}, expected \"{{\", \"(\", a number or an aggregate");
                        Err(ParseError::syntax(parser.text, offset, message))
                    }
                    None => Err(parser.unexpected("\"{\", \"(\", a number or an aggregate")),
                }
            }
        }
    }

    fn combine(parser: &Parser<'_>, operator: Operator, left: Self, right: Self) -> Result<Self> {
        match (left, right) {
            (Self::Scalar(left), Self::Scalar(right)) => scalars(parser, operator, left, right),
            (left @ Self::Metrics(_), right) | (left, right @ Self::Metrics(_)) => {
                metrics::combine(parser, operator, left, right)
            }
            (left, right) => spansets(parser, operator, left, right),
        }
    }
}

fn scalars(parser: &Parser<'_>, operator: Operator, left: ScalarExpr, right: ScalarExpr) -> Result<Outer> {
    match binary_op(operator.symbol) {
        Some(op) if op.is_arithmetic() => {
            Ok(Outer::Scalar(ScalarExpr::Binary { op, left: Box::new(left), right: Box::new(right) }))
        }
        Some(op) if op.is_comparison() => Ok(Outer::Filter { op, left, right }),
        _ => Err(operator.fail(parser, "cannot stand between numbers")),
    }
}

fn spansets(parser: &Parser<'_>, operator: Operator, left: Outer, right: Outer) -> Result<Outer> {
    let Some(op) = spanset_op(operator.symbol) else {
        return Err(operator.fail(parser, "cannot stand between spansets"));
    };
    match (left.into_spansets(parser, operator)?, right.into_spansets(parser, operator)?) {
        (Some(left), Some(right)) => {
            Ok(Outer::Spansets(SpansetExpr::Binary { op, left: Box::new(left), right: Box::new(right) }))
        }
        _ => Err(operator.fail(parser, "cannot stand between spansets and a number")),
    }
}

impl Outer {
    /// Converts it to a spanset expression; none for numbers and series.
    fn into_spansets(self, parser: &Parser<'_>, operator: Operator) -> Result<Option<SpansetExpr>> {
        Ok(match self {
            Self::Spansets(spansets) => Some(spansets),
            Self::Filter { op, left, right } => {
                let stages =
                    parser.check_start(operator.offset, vec![Stage::ScalarFilter { op, left, right }])?;
                Some(SpansetExpr::Pipeline(Box::new(Pipeline { stages })))
            }
            Self::Scalar(_) | Self::Metrics(_) => None,
        })
    }
}

fn needs_spans(scalar: &ScalarExpr) -> bool {
    match scalar {
        ScalarExpr::Aggregate(..) => true,
        ScalarExpr::Binary { left, right, .. } => needs_spans(left) || needs_spans(right),
        ScalarExpr::Literal(_) | ScalarExpr::Pipeline(..) => false,
    }
}

fn aggregate(word: &str) -> Option<Aggregate> {
    [Aggregate::Count, Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg]
        .into_iter()
        .find(|aggregate| aggregate.name() == word)
}

/// A step of a pipeline.
enum Step {
    Stage(Stage),
    Scalar(ScalarExpr),
    Metrics(MetricsExpr),
}

impl Parser<'_> {
    pub(super) fn body(&mut self) -> Result<Body> {
        let start = self.offset();
        match self.pipeline()?.tree {
            Outer::Metrics(series) => Ok(Body::Metrics(series)),
            Outer::Scalar(ScalarExpr::Pipeline(_, number)) => Err(self.only_number(&number)),
            Outer::Scalar(number) => Err(self.only_number(&number)),
            Outer::Spansets(SpansetExpr::Pipeline(pipeline)) => Ok(Body::Spans(*pipeline)),
            Outer::Spansets(spansets) => {
                Ok(Body::Spans(Pipeline { stages: vec![Stage::Spansets(spansets)] }))
            }
            Outer::Filter { op, left, right } => {
                let stages = self.check_start(start, vec![Stage::ScalarFilter { op, left, right }])?;
                Ok(Body::Spans(Pipeline { stages }))
            }
        }
    }

    /// Checks the stages of a pipeline that starts at `start`. A pipeline that starts with an aggregate, `by()` or
    /// `select()` applies to all spans. It gets the filter `{ }`, which masks rely on.
    fn check_start(&self, start: usize, mut stages: Vec<Stage>) -> Result<Vec<Stage>> {
        let lacks_filter = match stages.first() {
            Some(Stage::ScalarFilter { left, right, .. }) => needs_spans(left) || needs_spans(right),
            Some(Stage::By(_) | Stage::Select(_)) => true,
            Some(Stage::Spansets(_)) | None => false,
            Some(Stage::Coalesce) => {
                let message =
                    "a pipeline cannot begin with coalesce(): it needs spans, such as { } | before it";
                return Err(ParseError::syntax(self.text, start, message));
            }
        };
        if lacks_filter {
            stages.insert(0, Stage::Spansets(SpansetExpr::Filter(FieldExpr::Literal(Literal::Bool(true)))));
        }
        Ok(stages)
    }

    fn only_number(&self, number: &ScalarExpr) -> ParseError {
        let number = clip(&number.to_string());
        self.fail(format!("the query ends in a number, expected a comparison of it, such as {number} > 2"))
    }

    /// `a | b | c`, with or without brackets around it.
    fn pipeline(&mut self) -> Result<Node<Outer>> {
        let start = self.offset();
        let mut stages = Vec::new();
        let mut depth = 0;
        loop {
            let step = self.step(&mut stages)?;
            depth = depth.max(step.depth);
            match step.tree {
                Step::Stage(stage) => stages.push(stage),
                Step::Scalar(scalar) => {
                    let scalar = self.of_spans(start, stages, scalar)?;
                    return Node { tree: scalar, depth }.above(self, Outer::Scalar);
                }
                Step::Metrics(series) => {
                    let series = Node { tree: series, depth }.above(self, |series| series)?;
                    return self.second_stages(series)?.above(self, Outer::Metrics);
                }
            }
            if !self.take(Symbol::Pipe) {
                let spansets = self.only_spansets(start, stages)?;
                return Node { tree: spansets, depth }.above(self, |spansets| spansets);
            }
        }
    }

    /// Parses one stage. Metrics functions take the stages before them.
    fn step(&mut self, stages: &mut Vec<Stage>) -> Result<Node<Step>> {
        let Some(word) = self.called() else {
            return self.expression(stages);
        };
        match word {
            "by" => self.nested(|parser| {
                parser.call("by")?;
                let group = climb(parser, Level::Logic)?;
                parser.expect(Symbol::ParenClose, "an operator or \")\"")?;
                group.above(parser, |group| Step::Stage(Stage::By(group)))
            }),
            "coalesce" => {
                self.call("coalesce")?;
                self.expect(Symbol::ParenClose, "\")\"")?;
                Ok(Node::leaf(Step::Stage(Stage::Coalesce)))
            }
            "select" => {
                self.call("select")?;
                Ok(Node::leaf(Step::Stage(Stage::Select(self.attributes()?))))
            }
            _ if metrics::is_first_stage(word) => {
                if stages.is_empty() {
                    return Err(self.fail(format!("{word}() needs spans, such as {{ }} | {word}()")));
                }
                let spans = Pipeline { stages: self.check_start(self.offset(), std::mem::take(stages))? };
                self.first_stage(spans)?.above(self, Step::Metrics)
            }
            "topk" | "bottomk" => {
                Err(self.fail(format!("{word}() needs series, such as {{ }} | rate() | {word}(3)")))
            }
            _ if aggregate(word).is_some() => self.expression(stages),
            _ => Err(self.fail(format!("unknown function {word}()"))),
        }
    }

    fn expression(&mut self, stages: &[Stage]) -> Result<Node<Step>> {
        let offset = self.offset();
        let outer = climb::<Outer>(self, Level::Logic)?;
        let step = match outer.tree {
            Outer::Spansets(spansets) => Step::Stage(Stage::Spansets(spansets)),
            Outer::Filter { op, left, right } => Step::Stage(Stage::ScalarFilter { op, left, right }),
            Outer::Scalar(scalar) => Step::Scalar(scalar),
            Outer::Metrics(series) if stages.is_empty() => Step::Metrics(series),
            Outer::Metrics(_) => {
                return Err(ParseError::syntax(
                    self.text,
                    offset,
                    "series in brackets cannot follow a \"|\"",
                ));
            }
        };
        Ok(Node { tree: step, depth: outer.depth })
    }

    /// `count()`, `avg(duration)`
    fn aggregate(&mut self, function: Aggregate) -> Result<Node<Outer>> {
        self.nested(|parser| {
            parser.call(function.name())?;
            if function == Aggregate::Count {
                parser.expect(Symbol::ParenClose, "\")\"")?;
                return Ok(Node::leaf(Outer::Scalar(ScalarExpr::Aggregate(function, None))));
            }
            let field = climb(parser, Level::Logic)?;
            parser.expect(Symbol::ParenClose, "an operator or \")\"")?;
            field.above(parser, |field| Outer::Scalar(ScalarExpr::Aggregate(function, Some(field))))
        })
    }

    /// `({ … } | count())`; without stages the number is of the current spansets.
    fn of_spans(&self, start: usize, stages: Vec<Stage>, scalar: ScalarExpr) -> Result<ScalarExpr> {
        if stages.is_empty() {
            return Ok(scalar);
        }
        let stages = self.check_start(start, stages)?;
        Ok(ScalarExpr::Pipeline(Box::new(Pipeline { stages }), Box::new(scalar)))
    }

    /// Brackets around a single expression are not in the tree.
    fn only_spansets(&self, start: usize, mut stages: Vec<Stage>) -> Result<Outer> {
        Ok(match (stages.len(), stages.pop()) {
            (1, Some(Stage::Spansets(spansets))) => Outer::Spansets(spansets),
            (1, Some(Stage::ScalarFilter { op, left, right })) => Outer::Filter { op, left, right },
            (_, last) => {
                stages.extend(last);
                let stages = self.check_start(start, stages)?;
                Outer::Spansets(SpansetExpr::Pipeline(Box::new(Pipeline { stages })))
            }
        })
    }
}
