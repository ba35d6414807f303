//! Adds up rollups of one hour, into longer periods and fewer dimensions if asked.
//! Owns: what keeps a rollup small: the limit of values, and which cells have an exemplar.

use std::collections::BTreeMap;

use ahash::RandomState;
use hashbrown::{HashMap, HashSet};

use super::bins::Bins;
use super::{Cell, Rollup, Tuple, VALUES_MAX};
use crate::LabelKey;
use crate::collect::series::exemplars::rank_of;

/// Cells with this many spans keep their exemplar. Of the other cells of a tuple, at most one does.
const EXEMPLAR_SPANS_MIN: u64 = 1024;
/// If more values of a service occur in a single span each, they contain ids.
const SINGLE_VALUES_MAX: usize = 256;

/// What a rollup keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// It keeps this many of the first dimensions.
    pub dimensions: usize,
    /// The length of a period in nanoseconds.
    pub period: u64,
    /// Whether it keeps durations, or only counts.
    pub durations: bool,
}

impl Shape {
    /// Whether rollups of the other shape can be made from those of this one.
    #[must_use]
    pub const fn covers(self, other: Self) -> bool {
        self.dimensions >= other.dimensions
            && other.period.is_multiple_of(self.period)
            && (self.durations || !other.durations)
    }
}

impl Rollup {
    /// Adds up rollups of one hour whose shapes [cover](Shape::covers) `shape`.
    #[must_use]
    pub fn merge(parts: &[&Self], shape: Shape) -> Self {
        let kept = |tuple: &Tuple| match tuple.split_last() {
            Some((weight, all)) if all.len() > shape.dimensions => {
                all[..shape.dimensions].iter().chain([weight]).cloned().collect()
            }
            _ => Tuple::clone(tuple),
        };
        Self::regroup(parts, shape, kept).limited(shape, VALUES_MAX)
    }

    /// Makes values that look like ids unknown. That takes all spans of a block: in a few, every value is rare.
    #[must_use]
    pub fn without_ids(self, shape: Shape) -> Self {
        self.limited(shape, SINGLE_VALUES_MAX)
    }

    /// Makes a dimension unknown for each service that has too many values in it, or an unknown one.
    fn limited(self, shape: Shape, singles_max: usize) -> Self {
        if self.tuples.len() <= singles_max && !self.tuples.iter().any(|tuple| tuple.contains(&None)) {
            return self;
        }
        let mut spans = HashMap::<_, HashMap<&Option<LabelKey>, u64, RandomState>, RandomState>::default();
        for cells in self.cells.chunk_by(|a, b| a.tuple == b.tuple) {
            let (tuple, count) =
                (&self.tuples[cells[0].tuple as usize], cells.iter().map(|it| it.count).sum::<u64>());
            for (dimension, value) in tuple.iter().enumerate().skip(1) {
                *spans.entry((tuple[0].clone(), dimension)).or_default().entry(value).or_default() += count;
            }
        }
        spans.retain(|_, values| {
            values.len() > if values.contains_key(&&None) { 1 } else { VALUES_MAX }
                || values.values().filter(|spans| **spans == 1).count() > singles_max
        });
        let unknown: HashSet<_, RandomState> = spans.into_keys().collect();
        if unknown.is_empty() {
            return self;
        }
        Self::regroup(&[&self], shape, |tuple| {
            let is_known = |dimension| !unknown.contains(&(tuple[0].clone(), dimension));
            tuple.iter().enumerate().map(|(at, value)| value.clone().filter(|_| is_known(at))).collect()
        })
    }

    fn regroup(parts: &[&Self], shape: Shape, kept: impl Fn(&Tuple) -> Tuple) -> Self {
        let mut periods = BTreeMap::new();
        for time in parts.iter().flat_map(|part| &part.periods) {
            let all = periods.entry(time.start / shape.period).or_insert(time.clone());
            *all = all.start.min(time.start)..all.end.max(time.end);
        }
        let mut merged = Self { periods: periods.into_values().collect(), ..Self::default() };
        let (mut numbers, mut cells) = (HashMap::<Tuple, u32, RandomState>::default(), Vec::new());
        for part in parts {
            let period_of = |start| {
                merged.periods.partition_point(|time| time.end <= start).min(merged.periods.len() - 1)
            };
            let periods: Vec<_> = part.periods.iter().map(|time| period_of(time.start) as u32).collect();
            for own in part.cells.chunk_by(|a, b| a.tuple == b.tuple) {
                let tuple =
                    *numbers.entry(kept(&part.tuples[own[0].tuple as usize])).or_insert_with_key(|tuple| {
                        merged.tuples.push(Tuple::clone(tuple));
                        merged.tuples.len() as u32 - 1
                    });
                cells.extend(own.iter().map(|cell| ((tuple, periods[cell.period as usize]), *part, cell)));
            }
        }
        cells.sort_by_key(|(key, ..)| *key);
        let mut bins = Bins::new();
        for same in cells.chunk_by(|a, b| a.0 == b.0) {
            let ((tuple, period), cells) = (same[0].0, || same.iter().map(|(.., cell)| *cell));
            let exemplar =
                cells().filter_map(|it| it.exemplar.as_ref()).min_by_key(|it| rank_of(it.start)).cloned();
            let mut cell =
                Cell { tuple, period, count: cells().map(|it| it.count).sum(), exemplar, ..Cell::default() };
            if !shape.durations {
                merged.cells.push(cell);
                continue;
            }
            cell.sum = cells().map(|it| it.sum).sum();
            (cell.min, cell.max) =
                cells().fold((i64::MAX, i64::MIN), |(min, max), it| (min.min(it.min), max.max(it.max)));
            bins.push_cell(&mut merged, cell, |bins| {
                same.iter().for_each(|(_, part, it)| bins.add_cell(part, it, 1))
            });
        }
        merged.cells.chunk_by_mut(|a, b| a.tuple == b.tuple).for_each(thin_exemplars);
        merged.cells.shrink_to_fit();
        merged
    }
}

/// Ids do not compress, so an exemplar takes more bytes than the rest of a small cell.
fn thin_exemplars(cells: &mut [Cell]) {
    let first = cells.iter().filter_map(|cell| cell.exemplar.as_ref()).map(|it| rank_of(it.start)).min();
    for cell in cells.iter_mut().filter(|cell| cell.count < EXEMPLAR_SPANS_MIN) {
        cell.exemplar.take_if(|it| Some(rank_of(it.start)) != first);
    }
}
