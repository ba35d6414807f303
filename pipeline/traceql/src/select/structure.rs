//! Evaluates structural operators with the nested sets of a trace.

use vivace_model::schema;

use super::sets::Units;
use crate::ast::Relation;
use crate::eval::Mask;
use crate::{EvalError, Spans};

/// The nested sets of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tree<'a> {
    left: &'a [i32],
    right: &'a [i32],
    parent: &'a [i32],
}

/// The relative that a span must have.
#[derive(Clone, Copy, Debug)]
enum Relative {
    Parent,
    Child,
    Ancestor,
    Descendant,
    Sibling,
}

impl Relative {
    /// The relative that a span of the right side needs on the left side.
    const fn of_right(relation: Relation) -> Self {
        match relation {
            Relation::Child => Self::Parent,
            Relation::Parent => Self::Child,
            Relation::Descendant => Self::Ancestor,
            Relation::Ancestor => Self::Descendant,
            Relation::Sibling => Self::Sibling,
        }
    }

    /// The relative that a span of the left side needs on the right side.
    const fn of_left(relation: Relation) -> Self {
        match relation {
            Relation::Child => Self::Child,
            Relation::Parent => Self::Parent,
            Relation::Descendant => Self::Descendant,
            Relation::Ancestor => Self::Ancestor,
            Relation::Sibling => Self::Sibling,
        }
    }
}

/// An index of possible relatives; reuses its memory.
#[derive(Debug, Default)]
struct RelativesIndex {
    /// Lefts, or lefts of parents, ascending.
    keys: Vec<i32>,
    /// The greatest right up to each left.
    reach: Vec<i32>,
}

/// A structural operator, such as `>>`, `!>>` or `&>>`.
#[derive(Clone, Copy)]
pub(super) struct StructuralOp {
    pub(super) relation: Relation,
    pub(super) negated: bool,
    pub(super) union: bool,
}

impl<'a> Tree<'a> {
    pub(super) fn new(spans: &Spans<'a>) -> Result<Self, EvalError> {
        let column = |name| {
            let column = spans.smalls(name)?;
            column.ok_or_else(|| EvalError::Batch(format!("column {name} is missing")))
        };
        Ok(Self {
            left: column(schema::NESTED_SET_LEFT)?.values(),
            right: column(schema::NESTED_SET_RIGHT)?.values(),
            parent: column(schema::NESTED_SET_PARENT)?.values(),
        })
    }

    /// The result of a structural operator: spans of the right side that have (or, negated, lack) the relative on the
    /// left side; for a union also those of the left side.
    pub(super) fn relate(
        &self,
        spans: &Spans<'_>,
        StructuralOp { relation, negated, union }: StructuralOp,
        units: &Units<'_>,
        left: &Mask,
        right: &Mask,
    ) -> Result<Mask, EvalError> {
        let mut result = Mask::none(right.len());
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        let mut relatives = RelativesIndex::default();
        for unit in 0..units.len() {
            units.rows(unit, right, &mut rights);
            spans.tick(1 + rights.len())?;
            if rights.is_empty() {
                continue;
            }
            units.rows(unit, left, &mut lefts);
            if lefts.is_empty() && !negated {
                continue;
            }
            self.find(Relative::of_right(relation), &rights, &lefts, &mut relatives, |row, found| {
                if found != negated {
                    result.set(row as usize);
                }
            });
            if union {
                self.find(Relative::of_left(relation), &lefts, &rights, &mut relatives, |row, found| {
                    if found {
                        result.set(row as usize);
                    }
                });
            }
        }
        Ok(result)
    }

    /// Reports for each row whether the others include its relative.
    fn find(
        &self,
        relative: Relative,
        rows: &[u32],
        others: &[u32],
        relatives: &mut RelativesIndex,
        mut tell: impl FnMut(u32, bool),
    ) {
        self.index(relative, others, relatives);
        let below = |key: i32| relatives.keys.partition_point(|other| *other < key);
        for row in rows {
            let at = *row as usize;
            let (left, right, parent) = (self.left[at], self.right[at], self.parent[at]);
            let found = match relative {
                Relative::Parent => parent > 0 && relatives.keys.binary_search(&parent).is_ok(),
                Relative::Child => relatives.keys.binary_search(&left).is_ok(),
                // Nested sets never overlap partly: one that starts before this one and ends after its start contains
                // it.
                Relative::Ancestor => match below(left) {
                    0 => false,
                    count => relatives.reach[count - 1] > left,
                },
                Relative::Descendant => below(left + 1) < below(right),
                Relative::Sibling => {
                    let own = usize::from(others.binary_search(row).is_ok());
                    parent > 0 && below(parent + 1) - below(parent) > own
                }
            };
            tell(*row, found);
        }
    }

    fn index(&self, relative: Relative, others: &[u32], relatives: &mut RelativesIndex) {
        relatives.keys.clear();
        relatives.reach.clear();
        let others = others.iter().map(|row| *row as usize);
        match relative {
            Relative::Parent | Relative::Descendant => {
                relatives.keys.extend(others.map(|row| self.left[row]))
            }
            Relative::Child | Relative::Sibling => {
                relatives.keys.extend(others.map(|row| self.parent[row]).filter(|parent| *parent > 0));
            }
            Relative::Ancestor => {
                let mut pairs: Vec<(i32, i32)> =
                    others.map(|row| (self.left[row], self.right[row])).collect();
                pairs.sort_unstable();
                let mut reach = 0;
                for (left, right) in pairs {
                    reach = reach.max(right);
                    relatives.keys.push(left);
                    relatives.reach.push(reach);
                }
                return;
            }
        }
        relatives.keys.sort_unstable();
    }
}
