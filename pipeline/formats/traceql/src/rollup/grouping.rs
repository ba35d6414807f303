//! Makes rollups of a batch of spans.
//! Owns: which values are unknown. It works on dictionary codes, and makes values only for distinct tuples.

use ahash::RandomState;
use hashbrown::{HashMap, HashSet};
use vivace_model::Weight;
use vivace_model::schema::{DURATION_NANOS, SPAN_ID, TRACE_STATE};
use vivace_model::time_units::{HOUR, MINUTE};

use super::bins::Bins;
use super::{Cell, CellExemplar, Rollup, Tuple, VALUES_MAX};
use crate::ast::{Attribute, Intrinsic, Target};
use crate::collect::series::dictionary::{DictionaryEncoder, NIL, ValueDictionary};
use crate::collect::series::exemplars::rank_of;
use crate::collect::series::series_ids::PairIds;
use crate::{ColumnVector, EvalError, LabelKey, Lists, Spans, Value, Values};

/// The code of an unknown value.
const UNKNOWN: u32 = u32::MAX - 2;
/// Longer strings are unknown.
const VALUE_BYTES_MAX: usize = 1024;

/// A dimension of the rows that are rolled up.
struct Dimension {
    values: ValueDictionary,
    codes: Vec<u32>,
}

impl Rollup {
    /// Rolls up these rows, which ascend: one rollup for each hour, with cells by minute. The first dimension is the
    /// service. Of `nestedSetParent` only the sign is kept, and of `span:childCount` whether it is zero. There are
    /// exemplars if the batch has its traces and span ids.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn of_spans(
        spans: &Spans<'_>,
        rows: &[u32],
        dimensions: &[Attribute],
    ) -> Result<Vec<Self>, EvalError> {
        let (Some(starts), Some(durations)) = (spans.starts()?, spans.ints(DURATION_NANOS)?) else {
            return Err(EvalError::Batch("the starts or durations of spans are missing".into()));
        };
        let start_of = |row: u32| starts.value(row as usize).cast_unsigned();
        let ids = spans.known_runs().zip(spans.ids(SPAN_ID)?);
        let exemplar = |row: u32| {
            let ((runs, span_ids), start, row) = (ids?, start_of(row), row as usize);
            let (trace_id, span_id) = (runs.ids()[runs.trace_of(row)], span_ids.value(row).try_into().ok()?);
            Some(Box::new(CellExemplar { trace_id, span_id, start, duration: durations.value(row) }))
        };
        let (tuples, numbers) = tuples_of(spans, rows, dimensions)?;
        // Minute and tuple are one number, which sorts faster.
        let key = |(row, tuple): (&u32, u32)| ((start_of(*row) / MINUTE) << 32 | u64::from(tuple), *row);
        let mut sorted: Vec<_> = rows.iter().zip(numbers).map(key).collect();
        sorted.sort_unstable_by_key(|(key, _)| *key);
        let (hour_of, mut bins) = (|key: u64| (key >> 32) / (HOUR / MINUTE), Bins::new());
        let hours = sorted.chunk_by(|a, b| hour_of(a.0) == hour_of(b.0)).map(|hour| {
            let (mut rollup, mut cells) = (Self::default(), Vec::new());
            for (period, minute) in (0..).zip(hour.chunk_by(|a, b| a.0 >> 32 == b.0 >> 32)) {
                let starts = minute.iter().map(|(_, row)| start_of(*row));
                let (first, last) =
                    starts.fold((u64::MAX, 0), |(first, last), at| (first.min(at), last.max(at)));
                rollup.periods.push(first..last.saturating_add(1));
                cells.extend(minute.chunk_by(|a, b| a.0 == b.0).map(|rows| (rows[0].0 as u32, period, rows)));
            }
            cells.sort_by_key(|(tuple, ..)| *tuple);
            for (tuple, cells) in (0..).zip(cells.chunk_by(|a, b| a.0 == b.0)) {
                rollup.tuples.push(Tuple::clone(&tuples[cells[0].0 as usize]));
                for &(_, period, rows) in cells {
                    let durations = || rows.iter().map(|(_, row)| durations.value(*row as usize));
                    let chosen = rows.iter().map(|(_, row)| *row).min_by_key(|row| rank_of(start_of(*row)));
                    let cell = Cell {
                        tuple,
                        period,
                        count: rows.len() as u64,
                        sum: durations().map(|duration| duration as f64).sum(),
                        min: durations().fold(i64::MAX, i64::min),
                        max: durations().fold(i64::MIN, i64::max),
                        sketch: 0..0,
                        exemplar: chosen.and_then(exemplar),
                    };
                    bins.push_cell(&mut rollup, cell, |bins| {
                        durations().for_each(|it| bins.add_duration(it, 1))
                    });
                }
            }
            rollup
        });
        Ok(hours.collect())
    }
}

/// The distinct tuples, and the number of each row's tuple.
fn tuples_of(
    spans: &Spans<'_>,
    rows: &[u32],
    attributes: &[Attribute],
) -> Result<(Vec<Tuple>, Vec<u32>), EvalError> {
    let dimensions = attributes.iter().map(|attribute| Dimension::of_attribute(spans, rows, attribute));
    let mut dimensions =
        dimensions.chain([Dimension::of_weights(spans, rows)]).collect::<Result<Vec<_>, _>>()?;
    if let [services, others @ ..] = &mut dimensions[..] {
        others.iter_mut().for_each(|dimension| dimension.limit(&services.codes));
    }
    let mut numbers = vec![0; rows.len()];
    for Dimension { codes, .. } in &dimensions {
        if codes.iter().any(|code| *code != codes[0]) {
            let mut pairs = PairIds::new(usize::MAX);
            numbers.iter_mut().zip(codes).for_each(|(number, code)| *number = pairs.number(*number, *code));
        }
    }
    // Pairs are numbered in the order in which they appear.
    let mut tuples = Vec::new();
    for (at, number) in numbers.iter().enumerate() {
        if *number as usize == tuples.len() {
            tuples.push(dimensions.iter().map(|dimension| dimension.value(at)).collect());
        }
    }
    Ok((tuples, numbers))
}

impl Dimension {
    fn new(values: Values<'_>, rows: &[u32]) -> Result<Self, EvalError> {
        let mut dimension = Self { values: ValueDictionary::new(usize::MAX, usize::MAX), codes: Vec::new() };
        DictionaryEncoder::new(values)?.fill(&mut dimension.values, rows, &mut dimension.codes);
        Ok(dimension)
    }

    fn of_attribute(spans: &Spans<'_>, rows: &[u32], attribute: &Attribute) -> Result<Self, EvalError> {
        if attribute.parent {
            // The parent's own row has a dictionary code, which saves hashing a string for each span.
            let (own, parents) = (Attribute { parent: false, ..attribute.clone() }, spans.parent_rows()?);
            let Self { values, codes } =
                Self::of_attribute(spans, &Vec::from_iter(0..spans.rows() as u32), &own)?;
            let code = |row: &u32| parents[*row as usize].map_or(NIL, |parent| codes[parent as usize]);
            return Ok(Self { values, codes: rows.iter().map(code).collect() });
        }
        let values = spans.with_lists(Lists::Whole).values(attribute)?;
        match attribute.target {
            Target::Intrinsic(Intrinsic::NestedSetParent) => return Ok(Self::at_most(0, &values, rows)),
            Target::Intrinsic(Intrinsic::ChildCount) => return Ok(Self::at_most(1, &values, rows)),
            _ => {}
        }
        // A filter tests each of several values, so no single value stands for them.
        let mut several = Vec::new();
        for (number, vector) in values.vectors.iter().enumerate() {
            let ColumnVector::Sparse(items) = vector else { continue };
            for own in items.chunk_by(|a, b| a.0 == b.0) {
                let (row, value) = own[0];
                let has_earlier = values.vectors[..number].iter().any(|it| it.first(row as usize).is_some());
                if own.len() > 1 || has_earlier || matches!(value, Value::Nested(_)) {
                    several.extend(rows.binary_search(&row));
                }
            }
        }
        let mut dimension = Self::new(values, rows)?;
        several.into_iter().for_each(|at| dimension.codes[at] = UNKNOWN);
        Ok(dimension)
    }

    /// Integers from `most - 1` on, of which those above `most` count as `most`.
    fn at_most(most: i64, numbers: &Values<'_>, rows: &[u32]) -> Self {
        let mut values = ValueDictionary::new(usize::MAX, usize::MAX);
        let codes = [most - 1, most].map(|number| values.key_code(LabelKey::Int(number)));
        let code = |row: &u32| match numbers.first(*row as usize) {
            Some(Value::Int(number)) => codes[usize::from(number >= most)],
            _ => NIL,
        };
        Self { codes: rows.iter().map(code).collect(), values }
    }

    fn of_weights(spans: &Spans<'_>, rows: &[u32]) -> Result<Self, EvalError> {
        let vectors = spans.texts(TRACE_STATE)?.map(ColumnVector::Text).into_iter().collect();
        let Self { values: states, mut codes } = Self::new(Values { vectors, default_value: None }, rows)?;
        let mut values = ValueDictionary::new(usize::MAX, usize::MAX);
        let of_state = |code| {
            let state = if let LabelKey::Text(state) = states.key(code) { &**state } else { "" };
            values.key_code(LabelKey::Int(Weight::of_span(state, || None).millionths().cast_signed()))
        };
        let weights: Vec<_> = (0..=codes.iter().copied().max().unwrap_or(NIL)).map(of_state).collect();
        codes.iter_mut().for_each(|code| *code = weights[*code as usize]);
        Ok(Self { values, codes })
    }

    /// Makes the values of services that have too many unknown, before each takes a tuple.
    fn limit(&mut self, services: &[u32]) {
        if !self.codes.contains(&(VALUES_MAX as u32)) {
            return;
        }
        let mut distinct = HashMap::<u32, HashSet<u32, RandomState>, RandomState>::default();
        for (service, code) in services.iter().zip(&self.codes) {
            distinct.entry(*service).or_default().insert(*code);
        }
        for (service, code) in services.iter().zip(&mut self.codes) {
            if distinct[service].len() > VALUES_MAX {
                *code = UNKNOWN;
            }
        }
    }

    fn value(&self, at: usize) -> Option<LabelKey> {
        let value = (self.codes[at] != UNKNOWN).then(|| self.values.key(self.codes[at]));
        value.filter(|value| value.bytes() <= VALUE_BYTES_MAX).cloned()
    }
}
