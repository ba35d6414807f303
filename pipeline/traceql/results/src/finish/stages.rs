//! Second stages: filter the samples of series.

use std::cmp::Ordering;

use vivace_traceql_evaluation::EvalError;
use vivace_traceql_syntax::ast::{BinaryOp, Literal, SecondStage};

use super::Line;
use super::margin::{Margin, Support};

/// Applies a stage, and drops series that have no samples left.
pub(super) fn apply(stage: &SecondStage, lines: &mut Vec<Line>) -> Result<(), EvalError> {
    lines.iter_mut().for_each(Line::drop_unsupported);

    match stage {
        SecondStage::TopK(count) => keep_first(lines, *count, |margin| margin.low, |a, b| b.total_cmp(a)),
        SecondStage::BottomK(count) => keep_first(lines, *count, |margin| margin.high, f64::total_cmp),
        SecondStage::Filter(op, literal) => {
            let limit = number(literal)?;
            let holds = comparison(*op)?;
            for sample in lines.iter_mut().flat_map(|line| &mut line.samples) {
                if !holds(*sample, limit) {
                    *sample = f64::NAN;
                }
            }
        }
    }
    drop_empty(lines);
    Ok(())
}

/// Drops series without samples, and exemplars of intervals without one.
fn drop_empty(lines: &mut Vec<Line>) {
    lines.retain(|line| !line.is_empty());
    for line in lines {
        let Line { samples, exemplars, .. } = line;
        exemplars
            .retain(|(interval, _)| samples.get(*interval as usize).is_some_and(|sample| !sample.is_nan()));
    }
}

/// Keeps the first samples of each interval in the given order; labels decide between equal ones. An estimate of too
/// few traces competes with its worse bound, or the noise of a sample would win.
fn keep_first(
    lines: &mut [Line],
    count: usize,
    worse_bound: fn(&Margin) -> f64,
    order: impl Fn(&f64, &f64) -> Ordering,
) {
    lines.sort_by(|a, b| a.labels.cmp(&b.labels));
    let intervals = lines.first().map_or(0, |line| line.samples.len());
    let mut ranked: Vec<Candidate> = Vec::with_capacity(lines.len());

    for interval in 0..intervals {
        ranked.clear();
        for (index, line) in lines.iter().enumerate() {
            let sample = line.samples[interval];
            let doubtful = line.margins.get(interval).filter(|margin| margin.support != Support::Enough);
            if !sample.is_nan() {
                ranked.push(Candidate { line: index, score: doubtful.map_or(sample, worse_bound), sample });
            }
        }

        // A stable sort keeps equal samples in the order of labels.
        ranked.sort_by(|a, b| order(&a.score, &b.score).then_with(|| order(&a.sample, &b.sample)));
        for candidate in ranked.iter().skip(count) {
            lines[candidate.line].samples[interval] = f64::NAN;
        }
    }
}

/// A sample that competes with the others of its interval.
struct Candidate {
    line: usize,
    score: f64,
    sample: f64,
}

fn comparison(op: BinaryOp) -> Result<fn(f64, f64) -> bool, EvalError> {
    Ok(match op {
        BinaryOp::Equal => |sample, limit| sample == limit,
        BinaryOp::NotEqual => |sample, limit| !sample.is_nan() && sample != limit,
        BinaryOp::Less => |sample, limit| sample < limit,
        BinaryOp::LessOrEqual => |sample, limit| sample <= limit,
        BinaryOp::Greater => |sample, limit| sample > limit,
        BinaryOp::GreaterOrEqual => |sample, limit| sample >= limit,
        _ => return Err(EvalError::Query("series can only be compared with a number".into())),
    })
}

/// A constant in the unit of samples: durations are seconds.
pub(super) fn number(literal: &Literal) -> Result<f64, EvalError> {
    match literal {
        Literal::Int(value) => Ok(*value as f64),
        Literal::Float(value) => Ok(*value),
        Literal::Duration(nanos) => Ok(*nanos as f64 / 1e9),
        _ => Err(EvalError::Query("series can only be calculated with numbers".into())),
    }
}
