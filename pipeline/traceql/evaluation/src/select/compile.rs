//! Compiles the tree of a pipeline.

use std::sync::Arc;

use vivace_traceql_syntax::ast::{Pipeline, ScalarExpr, SpansetExpr, SpansetOp, Stage};

use super::{Scalar, Selector, SelectorStage, Spansets};
use crate::EvalError;
use crate::eval::{filter, operand};

pub(super) fn selector(pipeline: &Pipeline) -> Result<Selector, EvalError> {
    let mut stages = Vec::new();
    for (index, stage) in pipeline.stages.iter().enumerate() {
        stages.push(match stage {
            Stage::Spansets(expr) => SelectorStage::Spansets(spansets(expr)?),
            Stage::ScalarFilter { op, left, right } => SelectorStage::Scalars {
                op: *op,
                left: scalar(left)?,
                right: scalar(right)?,
                first: index == 0,
            },
            Stage::By(expr) => SelectorStage::By(Arc::from(format!("by({expr})")), operand(expr)?),
            Stage::Coalesce => SelectorStage::Coalesce,
            Stage::Select(_) => continue,
        });
    }
    Ok(Selector { stages, repeats: false, is_subset: false })
}

fn spansets(expr: &SpansetExpr) -> Result<Spansets, EvalError> {
    Ok(match expr {
        SpansetExpr::Filter(expr) => Spansets::Filter(filter(expr)?),
        SpansetExpr::Binary { op, left, right } => {
            let (left, right) = (Box::new(spansets(left)?), Box::new(spansets(right)?));
            match *op {
                SpansetOp::And => Spansets::And(left, right),
                SpansetOp::Or => Spansets::Or(left, right),
                SpansetOp::Structural { relation, negated, union } => {
                    Spansets::Structural { relation, negated, union, left, right }
                }
            }
        }
        SpansetExpr::Pipeline(pipeline) => Spansets::Pipeline(selector(pipeline)?),
    })
}

fn scalar(expr: &ScalarExpr) -> Result<Scalar, EvalError> {
    Ok(match expr {
        ScalarExpr::Literal(literal) => Scalar::Constant(literal.clone()),
        ScalarExpr::Aggregate(function, field) => Scalar::Aggregate {
            function: *function,
            key: Arc::from(expr.to_string()),
            field: field.as_ref().map(operand).transpose()?,
        },
        ScalarExpr::Binary { op, left, right } => {
            Scalar::Binary(*op, Box::new(scalar(left)?), Box::new(scalar(right)?))
        }
        ScalarExpr::Pipeline(pipeline, inner) => {
            Scalar::Pipeline(selector(pipeline)?, Box::new(scalar(inner)?))
        }
    })
}
