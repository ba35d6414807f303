//! Evaluates structural operators with the nested sets of a trace.

use vivace_model::schema;
use vivace_traceql_syntax::ast::Relation;

use super::sets::Units;
use crate::eval::Mask;
use crate::{EvalError, Spans};

/// The nested sets of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tree<'a> {
    left: &'a [i32],
    right: &'a [i32],
    parent: &'a [i32],
}

/// What the left span is to the right one, if the right one has this relation to it.
const fn inverse(relation: Relation) -> Relation {
    match relation {
        Relation::Child => Relation::Parent,
        Relation::Parent => Relation::Child,
        Relation::Descendant => Relation::Ancestor,
        Relation::Ancestor => Relation::Descendant,
        Relation::Sibling => Relation::Sibling,
    }
}

/// Divides the rows of both sides by their [`Spans::close_tops`], and visits each part that has rows of the right side.
fn for_each_top(tops: &[u32], lefts: &mut [u32], rights: &mut [u32], mut visit: impl FnMut(&[u32], &[u32])) {
    let top_of = |row: &u32| tops[*row as usize];
    lefts.sort_by_key(top_of);
    rights.sort_by_key(top_of);

    for rights in rights.chunk_by(|row, next| top_of(row) == top_of(next)) {
        let top = top_of(&rights[0]);
        let first = lefts.partition_point(|row| top_of(row) < top);
        let end = lefts.partition_point(|row| top_of(row) <= top);
        visit(&lefts[first..end], rights);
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
        let is_transitive = matches!(relation, Relation::Ancestor | Relation::Descendant);
        let tops = if is_transitive { spans.close_tops()? } else { None };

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

            let mut relate = |lefts: &[u32], rights: &[u32]| {
                self.find(inverse(relation), rights, lefts, &mut relatives, |row, found| {
                    if found != negated {
                        result.set(row as usize);
                    }
                });
                if union {
                    self.find(relation, lefts, rights, &mut relatives, |row, found| {
                        if found {
                            result.set(row as usize);
                        }
                    });
                }
            };
            match &tops {
                Some(tops) => for_each_top(tops, &mut lefts, &mut rights, relate),
                None => relate(&lefts, &rights),
            }
        }
        Ok(result)
    }

    /// Reports for each row whether the others include its relative.
    fn find(
        &self,
        relative: Relation,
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
                Relation::Parent => parent > 0 && relatives.keys.binary_search(&parent).is_ok(),
                Relation::Child => relatives.keys.binary_search(&left).is_ok(),
                // Nested sets never overlap partly: one that starts before this one and ends after its start contains
                // it.
                Relation::Ancestor => match below(left) {
                    0 => false,
                    count => relatives.reach[count - 1] > left,
                },
                Relation::Descendant => below(left + 1) < below(right),
                Relation::Sibling => {
                    let own = usize::from(others.binary_search(row).is_ok());
                    parent > 0 && below(parent + 1) - below(parent) > own
                }
            };
            tell(*row, found);
        }
    }

    fn index(&self, relative: Relation, others: &[u32], relatives: &mut RelativesIndex) {
        relatives.keys.clear();
        relatives.reach.clear();
        let others = others.iter().map(|row| *row as usize);
        match relative {
            Relation::Parent | Relation::Descendant => {
                relatives.keys.extend(others.map(|row| self.left[row]))
            }
            Relation::Child | Relation::Sibling => {
                relatives.keys.extend(others.map(|row| self.parent[row]).filter(|parent| *parent > 0));
            }
            Relation::Ancestor => {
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
