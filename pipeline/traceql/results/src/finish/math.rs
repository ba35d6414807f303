//! Math between series: `({ … } | rate()) / ({ … } | rate()) * 100`.
//! Owns: which series of the two sides belong together, and what the result is called.

use std::slice::Iter;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_traceql_evaluation::{EvalError, LabelKey};
use vivace_traceql_syntax::ast::{BinaryOp, MetricsExpr};

use super::functions::{self, NAME};
use super::margin::Margin;
use super::merged_pipeline::MergedPipeline;
use super::{Labels, Line, stages};
use crate::limits::SeriesMemory;

/// The value of a metrics expression.
#[derive(Debug)]
pub(super) enum MathValue {
    Lines(Vec<Line>),
    Number(f64),
}

/// An expression being evaluated.
pub(super) struct Evaluation<'a> {
    /// The merged pipelines, in the order in which they are written.
    pub(super) pipelines: Iter<'a, MergedPipeline>,
    pub(super) memory: &'a SeriesMemory,
}

impl Evaluation<'_> {
    pub(super) fn evaluate(&mut self, body: &MetricsExpr) -> Result<MathValue, EvalError> {
        match body {
            MetricsExpr::Pipeline { .. } => self.pipeline(usize::MAX),
            MetricsExpr::Stage { input, stage } => {
                let MathValue::Lines(mut lines) = self.evaluate(input)? else {
                    return Err(EvalError::Query("a number has no series to choose from".into()));
                };
                stages::apply(stage, &mut lines)?;
                Ok(MathValue::Lines(lines))
            }
            MetricsExpr::Number(literal) => Ok(MathValue::Number(stages::number(literal)?)),
            MetricsExpr::Binary { op, left, right } => {
                let operator = Operator::new(*op)?;
                let (left, right) = (self.evaluate(left)?, self.evaluate(right)?);
                self.combine(operator, left, right)
            }
        }
    }

    /// The series of the next pipeline. If there are more than `series_max`, one more is returned, which marks the
    /// result as truncated.
    pub(super) fn pipeline(&mut self, series_max: usize) -> Result<MathValue, EvalError> {
        let merged = self.pipelines.next().expect("made of the same expression");

        let mut lines = functions::lines(merged, series_max, self.memory)?;
        for line in &mut lines {
            merged.confirm_exact_points(line);
        }
        Ok(MathValue::Lines(lines))
    }

    fn combine(&self, operator: Operator, left: MathValue, right: MathValue) -> Result<MathValue, EvalError> {
        Ok(match (left, right) {
            (MathValue::Number(left), MathValue::Number(right)) => {
                MathValue::Number(operator.apply(left, right))
            }
            (MathValue::Lines(lines), MathValue::Number(number)) => {
                let name = |name: &str| operator.name(name, &number.to_string());
                let margin = |margin: Margin| operator.margin(margin, constant(number, margin));
                MathValue::Lines(each(lines, |sample| operator.apply(sample, number), margin, name))
            }
            (MathValue::Number(number), MathValue::Lines(lines)) => {
                let name = |name: &str| operator.name(&number.to_string(), name);
                let margin = |margin: Margin| operator.margin(constant(number, margin), margin);
                MathValue::Lines(each(lines, |sample| operator.apply(number, sample), margin, name))
            }
            (MathValue::Lines(left), MathValue::Lines(right)) => {
                let steps = left.first().map_or(0, |line| line.samples.len());
                let steps = u32::try_from(steps).unwrap_or(u32::MAX);
                self.memory.reserve(left.len().max(right.len()), steps)?;
                MathValue::Lines(operator.join(&left, &right))
            }
        })
    }
}

#[derive(Clone, Copy)]
struct Operator {
    op: BinaryOp,
    symbol: char,
    operation: fn(f64, f64) -> f64,
}

impl Operator {
    fn new(op: BinaryOp) -> Result<Self, EvalError> {
        Ok(match op {
            BinaryOp::Add => Self { op, symbol: '+', operation: |left, right| left + right },
            BinaryOp::Subtract => Self { op, symbol: '-', operation: |left, right| left - right },
            BinaryOp::Multiply => Self { op, symbol: '*', operation: |left, right| left * right },
            BinaryOp::Divide => Self { op, symbol: '/', operation: |left, right| left / right },
            _ => return Err(EvalError::Query("between series there are only +, -, * and /".into())),
        })
    }

    fn apply(self, left: f64, right: f64) -> f64 {
        // A division by zero gives no sample: infinity would exceed every threshold.
        if self.op == BinaryOp::Divide && right == 0.0 { f64::NAN } else { (self.operation)(left, right) }
    }

    /// The margin of the result. It holds however both sides depend on each other, so it is wide if they count the
    /// same traces.
    fn margin(self, left: Margin, right: Margin) -> Margin {
        // A sum rests on the traces of both sides, while a product is as uncertain as either.
        let support = match self.op {
            BinaryOp::Add | BinaryOp::Subtract => left.support.max(right.support),
            _ => left.support.min(right.support),
        };

        let may_change_sign = right.low < 0.0 && right.high >= 0.0;
        if self.op == BinaryOp::Divide && may_change_sign {
            return Margin::new(f64::NEG_INFINITY, f64::INFINITY, support);
        }
        left.combine(right, support, self.operation)
    }

    /// Pairs the series with equal labels. A single series without labels pairs with all series of the other side.
    fn join(self, left: &[Line], right: &[Line]) -> Vec<Line> {
        if let [only] = right
            && key(only).is_empty()
        {
            return left.iter().map(|line| self.pair(line, only, &line.labels)).collect();
        }
        if let [only] = left
            && key(only).is_empty()
        {
            return right.iter().map(|line| self.pair(only, line, &line.labels)).collect();
        }
        let by_labels: HashMap<Labels, &Line, RandomState> =
            right.iter().map(|line| (key(line), line)).collect();
        let pairs = left.iter().filter_map(|line| Some((line, *by_labels.get(&key(line))?)));
        pairs.map(|(left, right)| self.pair(left, right, &left.labels)).collect()
    }

    fn pair(self, left: &Line, right: &Line, labels: &Labels) -> Line {
        let samples = left.samples.iter().zip(&right.samples);
        let samples = samples.map(|(left, right)| self.apply(*left, *right)).collect();
        let margins = left.margins.iter().zip(&right.margins);
        let margins = margins.map(|(left, right)| self.margin(*left, *right)).collect();

        let mut labels = labels.clone();
        if let Some((left, right)) = name(left).zip(name(right)) {
            let name = self.name(&left, &right);
            set_name(&mut labels, &name);
        }
        let exemplars = left.exemplars.iter().chain(&right.exemplars).cloned().collect();
        Line { labels, samples, margins, exemplars }
    }

    fn name(self, left: &str, right: &str) -> String {
        format!("({left} {} {right})", self.symbol)
    }
}

/// The margin of a number in a calculation with a point. It leaves the support of the point as it is.
const fn constant(number: f64, point: Margin) -> Margin {
    Margin { low: number, high: number, ..point }
}

/// Changes each sample, its margin, and the names.
fn each(
    mut lines: Vec<Line>,
    sample: impl Fn(f64) -> f64,
    margin: impl Fn(Margin) -> Margin,
    rename: impl Fn(&str) -> String,
) -> Vec<Line> {
    for line in &mut lines {
        line.samples.iter_mut().for_each(|value| *value = sample(*value));
        line.margins.iter_mut().for_each(|bounds| *bounds = margin(*bounds));
        if let Some(name) = name(line) {
            set_name(&mut line.labels, &rename(&name));
        }
    }
    lines
}

/// The labels by which series are matched: sorted, without the name.
fn key(line: &Line) -> Labels {
    let mut key: Labels = line.labels.iter().filter(|(name, _)| &**name != NAME).cloned().collect();
    key.sort();
    key
}

fn name(line: &Line) -> Option<Arc<str>> {
    line.labels.iter().find_map(|(name, value)| match value {
        LabelKey::Text(text) if &**name == NAME => Some(Arc::clone(text)),
        _ => None,
    })
}

fn set_name(labels: &mut Labels, name: &str) {
    for (_, value) in labels.iter_mut().filter(|(other, _)| &**other == NAME) {
        *value = LabelKey::text(name);
    }
}
