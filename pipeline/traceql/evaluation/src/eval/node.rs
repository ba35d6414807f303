//! Compiled expressions: conditions joined by "all" and "any", without negations.

pub(super) mod correlate;
pub(super) mod operand;

use vivace_traceql_syntax::ast::{BinaryOp, Target};

use self::correlate::with_record;
use self::operand::{Bound, Operand};
use super::arithmetic::compare;
use super::leaf::{Leaf, LeafTest};
use super::mask::Mask;
use crate::spans::RecordKind;
use crate::{EvalError, Spans, Value};

/// Units of work to test a single row.
const UNITS_PER_ROW: usize = 8;
/// Cost of what is computed row by row: more than that of all other conditions, because it may fail on a value. So the
/// others can rule that value out, and a filter for visible spans keeps hidden ones from failing.
const COST_COMPUTED: u32 = 1 << 16;

/// A condition on a row.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    /// Every row meets it, or none.
    Constant(bool),
    /// A test of an attribute.
    Leaf(Leaf),
    /// A test of something computed, row by row.
    Computed(Operand, LeafTest),
    /// Two values compared, row by row.
    Pair {
        /// A comparison.
        op: BinaryOp,
        /// Left side.
        left: Operand,
        /// Right side.
        right: Operand,
        /// Negated: both sides have values, but the comparison is false.
        negated: bool,
    },
    /// A conjunction, with the cheapest condition first.
    All(Vec<Self>),
    /// One of them, the cheapest first.
    Any(Vec<Self>),
    /// A condition that one event, or one link, has to meet.
    Record(RecordKind, Box<Self>),
}

impl Node {
    /// Rows that meet it. Only rows `within` have to be correct.
    pub(crate) fn matches(&self, spans: &Spans<'_>, within: Option<&Mask>) -> Result<Mask, EvalError> {
        match self {
            Self::Constant(true) => Ok(Mask::all(spans.rows())),
            Self::Constant(false) => Ok(Mask::none(spans.rows())),
            Self::Leaf(leaf) => leaf.matches(spans, within),
            Self::Computed(operand, test) => {
                let operand = operand.bind(spans, within)?;
                if operand.is_single() {
                    return by_row(spans, within, |row| Ok(test.passes(operand.first(row)?.as_slice())));
                }
                let mut values = Vec::new();
                by_row(spans, within, |row| {
                    values.clear();
                    operand.each(row, &mut |value| values.push(value))?;
                    Ok(test.passes(&values))
                })
            }
            Self::Pair { op, left, right, negated } => {
                let (left, right) = (left.bind(spans, within)?, right.bind(spans, within)?);
                if left.is_single() && right.is_single() {
                    return by_row(spans, within, |row| {
                        let values = left.first(row)?.zip(right.first(row)?);
                        Ok(values.is_some_and(|(left, right)| compare(*op, left, right) != *negated))
                    });
                }
                let (mut lefts, mut rights) = (Vec::new(), Vec::new());
                by_row(spans, within, |row| {
                    collect(&left, row, &mut lefts)?;
                    collect(&right, row, &mut rights)?;
                    let there = !lefts.is_empty() && !rights.is_empty();
                    Ok(there && holds(*op, &lefts, &rights) != *negated)
                })
            }
            Self::All(nodes) => {
                let mut met: Option<Mask> = None;
                for node in nodes {
                    let next = node.matches(spans, met.as_ref().or(within))?;
                    match &mut met {
                        None => met = Some(next),
                        Some(met) => met.and(&next),
                    }
                    if met.as_ref().is_some_and(|met| !met.any()) {
                        break;
                    }
                }
                Ok(met.unwrap_or_else(|| Mask::all(spans.rows())))
            }
            Self::Any(nodes) => {
                let mut met = Mask::none(spans.rows());
                let mut open = within.cloned().unwrap_or_else(|| Mask::all(spans.rows()));
                for node in nodes {
                    if !open.any() {
                        break;
                    }
                    let mut next = node.matches(spans, if met.any() { Some(&open) } else { within })?;
                    next.and(&open);
                    open.and_not(&next);
                    met.or(&next);
                }
                Ok(met)
            }
            Self::Record(kind, inner) => with_record(*kind, inner, spans, within),
        }
    }

    /// Estimated cost.
    pub(super) fn cost(&self) -> u32 {
        match self {
            Self::Constant(_) => 0,
            Self::Leaf(leaf) => {
                let place = match &leaf.attribute.target {
                    Target::Intrinsic(_) => 1,
                    Target::Scoped(..) => 2,
                    Target::Event(_) | Target::Link(_) => 8,
                    Target::Unscoped(_) => 12,
                };
                let parent = if leaf.attribute.is_own() { 0 } else { 10 };
                place + parent + leaf.test.cost()
            }
            Self::Computed(..) | Self::Pair { .. } => COST_COMPUTED,
            Self::All(nodes) | Self::Any(nodes) => nodes.iter().map(Self::cost).sum(),
            Self::Record(_, inner) => inner.cost(),
        }
    }
}

fn collect<'a>(operand: &Bound<'a>, row: usize, values: &mut Vec<Value<'a>>) -> Result<(), EvalError> {
    values.clear();
    operand.each(row, &mut |value| values.push(value))
}

/// Whether any pair of values meets the comparison; for `!=`, whether all pairs do.
fn holds(op: BinaryOp, lefts: &[Value<'_>], rights: &[Value<'_>]) -> bool {
    let mut pairs = lefts.iter().flat_map(|left| rights.iter().map(|right| compare(op, *left, *right)));
    if op == BinaryOp::NotEqual { pairs.all(|met| met) } else { pairs.any(|met| met) }
}

fn by_row(
    spans: &Spans<'_>,
    within: Option<&Mask>,
    mut meets: impl FnMut(usize) -> Result<bool, EvalError>,
) -> Result<Mask, EvalError> {
    let rows = spans.rows();
    let mut mask = Mask::none(rows);
    let mut test = |row: usize| {
        spans.tick(UNITS_PER_ROW)?;
        if meets(row)? {
            mask.set(row);
        }
        Ok::<_, EvalError>(())
    };
    match within {
        Some(within) => within.rows().try_for_each(|row| test(row as usize))?,
        None => (0..rows).try_for_each(test)?,
    }
    Ok(mask)
}
