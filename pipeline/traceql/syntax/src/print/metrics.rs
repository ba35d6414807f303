//! Prints metrics expressions.

use std::fmt::{self, Display, Formatter};

use super::spansets::list;
use super::{Operand, sides};
use crate::ast::{MetricsExpr, MetricsFunction, SecondStage};
use crate::operator::Level;

impl Display for MetricsExpr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pipeline { spans, function, by } => {
                write!(f, "{spans} | {function}")?;
                if by.is_empty() {
                    return Ok(());
                }
                f.write_str(" by(")?;
                list(f, by)?;
                f.write_str(")")
            }
            Self::Stage { input, stage } => write!(f, "{input}{stage}"),
            Self::Number(number) => number.fmt(f),
            Self::Binary { op, left, right } => {
                let (left_level, right_level) = sides(op.level());
                write!(f, "{} {op} {}", left.at_least(left_level), right.at_least(right_level))
            }
        }
    }
}

impl Operand for MetricsExpr {
    fn level(&self) -> Level {
        match self {
            Self::Number(_) => Level::Operand,
            Self::Binary { op, .. } => op.level(),
            // A `|` binds less tightly than all operators.
            Self::Pipeline { .. } | Self::Stage { .. } => Level::Logic,
        }
    }
}

impl Display for MetricsFunction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}(", self.name())?;
        if let Some(attribute) = self.attribute() {
            attribute.fmt(f)?;
        }
        match self {
            Self::QuantileOverTime(_, quantiles) => {
                quantiles.iter().try_for_each(|quantile| write!(f, ", {quantile:?}"))?;
            }
            Self::Compare { selection, top_n, window } => {
                write!(f, "{{ {selection} }}, {top_n}")?;
                if let Some((start, end)) = window {
                    write!(f, ", {start}, {end}")?;
                }
            }
            _ => {}
        }
        f.write_str(")")
    }
}

impl Display for SecondStage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopK(count) => write!(f, " | topk({count})"),
            Self::BottomK(count) => write!(f, " | bottomk({count})"),
            Self::Filter(op, constant) => write!(f, " {op} {constant}"),
        }
    }
}
