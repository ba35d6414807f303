//! Runs a pipeline on one batch.

mod scalar;

use vivace_traceql_syntax::ast::BinaryOp;

use self::scalar::BoundScalar;
use super::sets::{Sets, StageOutput, Units};
use super::structure::{StructuralOp, Tree};
use super::{Selector, SelectorStage, Spansets};
use crate::eval::{Mask, Operand, compare};
use crate::{EvalError, Lists, Spans};

/// The evaluation of a pipeline on one batch.
#[derive(Debug)]
pub(super) struct Execution<'a> {
    pub(super) spans: Spans<'a>,
    /// The batch for groups and aggregates: without events and links that do not meet the conditions of the query.
    pub(super) measured: Spans<'a>,
}

impl<'a> Execution<'a> {
    pub(super) const fn new(spans: Spans<'a>, measured: Spans<'a>) -> Self {
        Self { spans, measured }
    }

    /// The spansets of the units that match the pipeline; only of rows `within`.
    pub(super) fn pipeline(
        &self,
        selector: &'a Selector,
        units: &Units<'_>,
        within: Option<&Mask>,
    ) -> Result<StageOutput, EvalError> {
        let mut found: Option<StageOutput> = None;
        for step in &selector.stages {
            self.spans.check()?;
            let next = match (step, found) {
                (SelectorStage::Spansets(spansets), None) => self.first(spansets, units, within)?,
                (SelectorStage::Spansets(spansets), Some(StageOutput::One(mask))) => {
                    self.first(spansets, units, Some(&mask))?
                }
                (SelectorStage::Spansets(spansets), Some(StageOutput::Several(sets))) => {
                    self.later(spansets, &sets)?
                }
                (SelectorStage::Scalars { op, left, right, first }, found) => {
                    let input = match found {
                        None if *first => None,
                        found => Some(found.unwrap_or_else(|| self.all(within)).into_sets(units)),
                    };
                    let mask = input.as_ref().map(|sets| sets.mask(self.rows()));
                    let left = BoundScalar::new(self, left, units, within, mask.as_ref())?;
                    let right = BoundScalar::new(self, right, units, within, mask.as_ref())?;
                    let input = input.unwrap_or_else(|| {
                        let mut mask = Mask::none(self.rows());
                        [&left, &right].into_iter().for_each(|side| side.spans(&mut mask));
                        StageOutput::One(mask).into_sets(units)
                    });
                    StageOutput::Several(kept(&self.spans, *op, &input, &left, &right)?)
                }
                (SelectorStage::By(key, operand), found) => {
                    let sets = found.unwrap_or_else(|| self.all(within)).into_sets(units);
                    // Arithmetic needs an element of a list.
                    let is_attribute = matches!(operand, Operand::Attribute(_));
                    let spans =
                        self.measured.with_lists(if is_attribute { Lists::Whole } else { Lists::Elements });
                    let value = operand.bind(&spans, Some(&sets.mask(self.rows())))?;
                    StageOutput::Several(sets.split(key, &value)?)
                }
                (SelectorStage::Coalesce, found) => {
                    StageOutput::One(found.unwrap_or_else(|| self.all(within)).into_mask(self.rows()))
                }
            };
            found = Some(next);
        }
        Ok(found.unwrap_or_else(|| self.all(within)))
    }

    fn rows(&self) -> usize {
        self.spans.rows()
    }

    fn all(&self, within: Option<&Mask>) -> StageOutput {
        StageOutput::One(within.cloned().unwrap_or_else(|| Mask::all(self.rows())))
    }

    /// Runs a stage where each unit has one spanset.
    fn first(
        &self,
        spansets: &'a Spansets,
        units: &Units<'_>,
        within: Option<&Mask>,
    ) -> Result<StageOutput, EvalError> {
        match spansets {
            Spansets::Pipeline(inner) => self.pipeline(inner, units, within),
            _ => Ok(StageOutput::One(self.spansets(spansets, units, within)?)),
        }
    }

    /// Runs a stage after one that split spansets: within each of them.
    fn later(&self, spansets: &'a Spansets, sets: &Sets) -> Result<StageOutput, EvalError> {
        let mask = sets.mask(self.rows());
        Ok(StageOutput::Several(match self.first(spansets, &Units::Sets(sets), Some(&mask))? {
            StageOutput::One(mask) => sets.only(&mask),
            StageOutput::Several(found) => found.of_units(sets),
        }))
    }

    fn spansets(
        &self,
        spansets: &'a Spansets,
        units: &Units<'_>,
        within: Option<&Mask>,
    ) -> Result<Mask, EvalError> {
        match spansets {
            Spansets::Filter(node) => {
                let mut mask = node.matches(&self.spans, within)?;
                if let Some(within) = within {
                    mask.and(within);
                }
                Ok(mask)
            }
            Spansets::Or(left, right) => {
                let mut mask = self.spansets(left, units, within)?;
                mask.or(&self.spansets(right, units, within)?);
                Ok(mask)
            }
            Spansets::And(left, right) => self.both(left, right, units, within),
            Spansets::Structural { relation, negated, union, left, right } => {
                let right = self.single(right, units, within)?;
                if !right.any() {
                    return Ok(right);
                }
                let left = self.single(left, units, within)?;
                if !left.any() {
                    return Ok(if *negated { right } else { left });
                }
                let op = StructuralOp { relation: *relation, negated: *negated, union: *union };
                Tree::new(&self.spans)?.relate(&self.spans, op, units, &left, &right)
            }
            Spansets::Pipeline(inner) => Ok(self.pipeline(inner, units, within)?.into_mask(self.rows())),
        }
    }

    /// `&&`: the spans of both sides, in the units where both sides have any.
    fn both(
        &self,
        left: &'a Spansets,
        right: &'a Spansets,
        units: &Units<'_>,
        within: Option<&Mask>,
    ) -> Result<Mask, EvalError> {
        let left = self.spansets(left, units, within)?;
        if !left.any() {
            return Ok(left);
        }
        let right = self.spansets(right, units, within)?;
        let mut both = Mask::none(self.rows());
        let mut rows = Vec::new();
        for unit in 0..units.len() {
            self.spans.tick(1)?;
            if units.any(unit, &left) && units.any(unit, &right) {
                for side in [&left, &right] {
                    units.rows(unit, side, &mut rows);
                    rows.iter().for_each(|row| both.set(*row as usize));
                }
            }
        }
        Ok(both)
    }

    /// One side of a structural operator. Each trace must have a single spanset there.
    fn single(
        &self,
        spansets: &'a Spansets,
        units: &Units<'_>,
        within: Option<&Mask>,
    ) -> Result<Mask, EvalError> {
        match self.first(spansets, units, within)? {
            StageOutput::Several(sets) if sets.several() => Err(one_spanset()),
            found => Ok(found.into_mask(self.rows())),
        }
    }
}

/// The error if a trace has several spansets where only one is allowed.
fn one_spanset() -> EvalError {
    EvalError::Query(
        "a trace has more than one spanset here, as by() makes them: use coalesce() to make them one".into(),
    )
}

/// The sets for which the comparison is true.
fn kept(
    spans: &Spans<'_>,
    op: BinaryOp,
    sets: &Sets,
    left: &BoundScalar<'_>,
    right: &BoundScalar<'_>,
) -> Result<Sets, EvalError> {
    let mut keys = Vec::new();
    left.keys(&mut keys);
    right.keys(&mut keys);
    sets.decided(&keys, |unit, rows, aggregates| {
        spans.tick(rows.len())?;
        let left = left.value(unit, rows, aggregates)?;
        let right = right.value(unit, rows, aggregates)?;
        Ok(left.zip(right).is_some_and(|(left, right)| compare(op, left, right)))
    })
}
