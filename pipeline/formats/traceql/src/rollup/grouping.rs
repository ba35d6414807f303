//! Makes rollups of a batch of spans.
//! Owns: which values of a span are unknown. It works on dictionary codes, and makes values only for distinct tuples.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::FixedSizeBinaryArray;
use vivace_model::Weight;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, LARGE_VALUE_BYTES, SPAN_ID};
use vivace_model::time_units::HOUR;
use vivace_otlp::value::AnyValue;

use super::bins::Bins;
use super::tuples::{Column, Tuples};
use super::{Cell, Durations, Rollup, Shape, TupleExemplar, TupleValue};
use crate::ast::{Attribute, Intrinsic, Target};
use crate::collect::series::dictionary::{DictionaryEncoder, NIL, ValueDictionary};
use crate::collect::series::exemplars::rank_of;
use crate::{ColumnVector, EvalError, LabelKey, Lists, Spans, Value, Values};

/// An hour has at most this many periods.
const PERIODS_MAX: usize = 1 << u8::BITS;

/// Some rows of a batch. Each dimension is encoded once, however many rollups have it.
#[derive(Debug)]
pub struct EncodedSpans<'a> {
    spans: Spans<'a>,
    rows: &'a [u32],
    starts: &'a [i64],
    durations: &'a [i64],
    /// None if the batch lacks the ids of traces or spans.
    ids: Option<(&'a TraceRuns, &'a FixedSizeBinaryArray)>,
    /// The dimensions that were needed so far. Columns have a code for each of `rows`.
    columns: Vec<(Attribute, Arc<Column>)>,
    weights: Arc<Column>,
    /// For each row of the batch, that of its parent; none until a dimension needs them.
    parent_rows: Option<Vec<Option<u32>>>,
}

/// A span, and the cell in which it counts.
#[derive(Clone, Copy)]
struct PlacedSpan {
    /// The hour since 1970, the tuple, and the period within the hour. One number sorts faster than three.
    cell: u64,
    row: u32,
}

/// A row whose value is not its label. A filter tests each of several values, so no single one stands for them.
struct OddRow<'a> {
    row: u32,
    /// None if the value is unknown.
    list: Option<&'a [u8]>,
}

impl<'a> EncodedSpans<'a> {
    /// The rows must ascend.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn new(spans: &Spans<'a>, rows: &'a [u32]) -> Result<Self, EvalError> {
        let (Some(starts), Some(durations)) = (spans.starts()?, spans.ints(DURATION_NANOS)?) else {
            return Err(EvalError::Batch("the starts or durations of spans are missing".into()));
        };

        Ok(Self {
            spans: spans.with_lists(Lists::Whole),
            rows,
            starts: starts.values(),
            durations: durations.values(),
            ids: spans.known_runs().zip(spans.ids(SPAN_ID)?),
            columns: Vec::new(),
            weights: Arc::new(weights(spans, rows)?),
            parent_rows: None,
        })
    }

    /// One rollup for each hour. The first dimension is the service. Of `nestedSetParent` only the sign is kept, and of
    /// `span:childCount` whether it is zero. Each cell gives an exemplar, if the batch has its traces and span ids.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    ///
    /// # Panics
    /// If the period is too short.
    pub fn roll_up(&mut self, dimensions: &[Attribute], shape: Shape) -> Result<Vec<Rollup>, EvalError> {
        assert!(HOUR / shape.period <= PERIODS_MAX as u64, "the period of a rollup is too short");

        let mut columns = Vec::with_capacity(shape.dimensions + 1);
        for attribute in &dimensions[..shape.dimensions] {
            columns.push(self.column(attribute)?);
        }
        columns.push(Arc::clone(&self.weights));
        let (tuples, tuple_of_row) = Tuples::of_columns(self.rows.len(), columns).distinct();

        let place = |(&row, tuple)| PlacedSpan::new(row, self.start(row), tuple, shape.period);
        let mut placed: Vec<PlacedSpan> = self.rows.iter().zip(tuple_of_row).map(place).collect();
        placed.sort_unstable_by_key(|span| span.cell);

        let mut bins = Bins::new();
        let hours = placed.chunk_by(|one, next| one.hour() == next.hour());
        Ok(hours.map(|spans| self.roll_up_hour(spans, &tuples, shape, &mut bins)).collect())
    }

    fn roll_up_hour(&self, spans: &[PlacedSpan], tuples: &Tuples, shape: Shape, bins: &mut Bins) -> Rollup {
        let mut rollup = Rollup::default();
        let period_indexes = self.add_periods(spans, &mut rollup);

        let mut own_tuples = Vec::new();
        for spans in spans.chunk_by(|one, next| one.cell == next.cell) {
            let first = spans[0];
            if own_tuples.last() != Some(&first.tuple()) {
                own_tuples.push(first.tuple());
            }

            let tuple = own_tuples.len() as u32 - 1;
            let cell = Cell { tuple, period: period_indexes[first.period()], count: spans.len() as u64 };
            rollup.cells.push(cell);
            rollup.exemplars.extend(self.exemplar(spans, tuple));

            if shape.durations {
                let mut durations = Durations::NONE;
                for span in spans {
                    let duration = self.durations[span.row as usize];
                    durations.include(duration as f64, duration, duration);
                    if cell.has_sketch() {
                        bins.add_duration(duration, 1);
                    }
                }
                durations.sketch = bins.drain_into(&mut rollup.sketches);
                rollup.durations.push(durations);
            }
        }

        rollup.tuples = tuples.select(&own_tuples);
        rollup
    }

    /// Adds the periods that have spans. Returns the index that each period of the hour has among them.
    fn add_periods(&self, spans: &[PlacedSpan], rollup: &mut Rollup) -> [u32; PERIODS_MAX] {
        let mut firsts = [u64::MAX; PERIODS_MAX];
        let mut lasts = [0; PERIODS_MAX];
        for span in spans {
            let start = self.start(span.row);
            firsts[span.period()] = firsts[span.period()].min(start);
            lasts[span.period()] = lasts[span.period()].max(start);
        }

        let mut indexes = [0; PERIODS_MAX];
        for period in (0..PERIODS_MAX).filter(|period| firsts[*period] <= lasts[*period]) {
            indexes[period] = rollup.periods.len() as u32;
            rollup.periods.push(firsts[period]..lasts[period].saturating_add(1));
        }
        indexes
    }

    fn start(&self, row: u32) -> u64 {
        self.starts[row as usize].cast_unsigned()
    }

    /// The span that a scan would prefer.
    fn exemplar(&self, spans: &[PlacedSpan], tuple: u32) -> Option<TupleExemplar> {
        let (runs, span_ids) = self.ids?;
        let row = spans.iter().map(|span| span.row).min_by_key(|row| rank_of(self.start(*row)))?;

        Some(TupleExemplar {
            tuple,
            trace_id: runs.ids()[runs.trace_of(row as usize)],
            span_id: span_ids.value(row as usize).try_into().ok()?,
            start: self.start(row),
            duration: self.durations[row as usize],
        })
    }

    fn column(&mut self, attribute: &Attribute) -> Result<Arc<Column>, EvalError> {
        if let Some((_, column)) = self.columns.iter().find(|(other, _)| other.is_same_as(attribute)) {
            return Ok(Arc::clone(column));
        }

        let column = match self.column_of_only_scope(attribute)? {
            Some(column) => column,
            None if attribute.parent => Arc::new(self.column_of_parents(attribute)?),
            None => Arc::new(encode(&self.spans, self.rows, attribute)?),
        };
        self.columns.push((attribute.clone(), Arc::clone(&column)));
        Ok(column)
    }

    /// The parent's own row has a dictionary code, which saves hashing a string for each span.
    fn column_of_parents(&mut self, attribute: &Attribute) -> Result<Column, EvalError> {
        let all_rows: Vec<u32> = (0..self.spans.rows() as u32).collect();
        let of_all_rows = encode(&self.spans, &all_rows, &Attribute { parent: false, ..attribute.clone() })?;
        if of_all_rows.values() == [Some(TupleValue::NIL)] {
            return Ok(of_all_rows);
        }

        let mut values = of_all_rows.values().to_vec();
        let without_parent = values.len() as u32;
        values.push(Some(TupleValue::NIL));

        let parents = match &mut self.parent_rows {
            Some(known) => known,
            unknown => unknown.insert(self.spans.parent_rows()?),
        };
        let code =
            |row: &u32| parents[*row as usize].map_or(without_parent, |parent| of_all_rows.code(parent));
        Ok(Column::of_codes(values, self.rows.iter().map(code).collect()))
    }

    /// An unscoped attribute is nearly always in one scope only. If that was just encoded, its column serves again.
    fn column_of_only_scope(&self, attribute: &Attribute) -> Result<Option<Arc<Column>>, EvalError> {
        let Some((scoped, column)) = self.columns.last() else { return Ok(None) };
        let has_same_key = matches!(
            (&attribute.target, &scoped.target),
            (Target::Unscoped(key), Target::Scoped(_, scoped_key)) if key == scoped_key
        );

        // Only the scoped spelling of the service is an empty string where it is missing.
        let is_plain = !attribute.parent && !scoped.parent && !scoped.target.always_text();
        let is_in_that_scope = column.values() != [Some(TupleValue::NIL)];
        if !(has_same_key && is_plain && is_in_that_scope) {
            return Ok(None);
        }

        let scopes = self.spans.sources(&attribute.target)?.len();
        Ok((scopes == 1).then(|| Arc::clone(column)))
    }
}

impl PlacedSpan {
    const TUPLE_SHIFT: u32 = u8::BITS;
    const HOUR_SHIFT: u32 = Self::TUPLE_SHIFT + u32::BITS;

    fn new(row: u32, start: u64, tuple: u32, period: u64) -> Self {
        let hour = (start / HOUR) << Self::HOUR_SHIFT;
        let tuple = u64::from(tuple) << Self::TUPLE_SHIFT;
        Self { cell: hour | tuple | (start % HOUR / period), row }
    }

    const fn hour(self) -> u64 {
        self.cell >> Self::HOUR_SHIFT
    }

    const fn tuple(self) -> u32 {
        (self.cell >> Self::TUPLE_SHIFT) as u32
    }

    const fn period(self) -> usize {
        self.cell as u8 as usize
    }
}

/// The column of an attribute of the span itself.
fn encode(spans: &Spans<'_>, rows: &[u32], attribute: &Attribute) -> Result<Column, EvalError> {
    let values = spans.values(attribute)?;
    match attribute.target {
        Target::Intrinsic(Intrinsic::NestedSetParent) => return Ok(encode_threshold(&values, rows, 0)),
        Target::Intrinsic(Intrinsic::ChildCount) => return Ok(encode_threshold(&values, rows, 1)),
        _ => {}
    }

    // A service decides the shard of its tuples, so it cannot be a list.
    let keeps_lists = !attribute.target.always_text();
    let odd_rows = odd_rows(&values, keeps_lists);
    if values.vectors.is_empty() {
        let key = values.default_value.map_or(LabelKey::Nil, LabelKey::of);
        return Ok(Column::constant(Some(TupleValue::Plain(key))));
    }

    let (mut keys, mut codes) = dictionary_encode(values, rows)?;
    let mut odd_codes = HashMap::new();
    for OddRow { row, list } in odd_rows {
        let Ok(position) = rows.binary_search(&row) else { continue };
        codes[position] = *odd_codes.entry(list).or_insert_with(|| {
            keys.push(list.and_then(TupleValue::list));
            keys.len() as u32 - 1
        });
    }
    Ok(Column::of_codes(keys, codes))
}

/// Keeps of integers only whether they reach a threshold: they become the threshold, or the integer before it.
fn encode_threshold(numbers: &Values<'_>, rows: &[u32], threshold: i64) -> Column {
    let values = [LabelKey::Nil, LabelKey::Int(threshold - 1), LabelKey::Int(threshold)];
    let code = |row: &u32| match numbers.first(*row as usize) {
        Some(Value::Int(number)) if number >= threshold => 2,
        Some(Value::Int(_)) => 1,
        _ => 0,
    };
    Column::of_codes(
        values.map(|value| Some(TupleValue::Plain(value))).into(),
        rows.iter().map(code).collect(),
    )
}

/// The weight of each span, in millionths.
fn weights(spans: &Spans<'_>, rows: &[u32]) -> Result<Column, EvalError> {
    let mut states = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut codes = Vec::new();
    DictionaryEncoder::new(spans.trace_states()?)?.fill(&mut states, rows, &mut codes);

    // Many trace states have the same weight.
    let mut weights = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut weight_of_state = Vec::new();
    for code in 0..=highest(&codes) {
        let state = if let LabelKey::Text(state) = states.key(code) { &**state } else { "" };
        let millionths = Weight::of_span(state, || None).millionths();
        weight_of_state.push(weights.key_code(LabelKey::Int(millionths.cast_signed())));
    }

    let value = |code| Some(TupleValue::Plain(weights.key(code).clone()));
    let values = (0..=highest(&weight_of_state)).map(value).collect();
    Ok(Column::of_codes(values, codes.iter().map(|code| weight_of_state[*code as usize]).collect()))
}

/// The distinct values, and the code of each row's first value. Large strings are unknown.
fn dictionary_encode(
    values: Values<'_>,
    rows: &[u32],
) -> Result<(Vec<Option<TupleValue>>, Vec<u32>), EvalError> {
    let mut dictionary = ValueDictionary::new(usize::MAX, usize::MAX);
    let mut codes = Vec::new();
    DictionaryEncoder::new(values)?.fill(&mut dictionary, rows, &mut codes);

    let key = |code| match dictionary.key(code) {
        LabelKey::Text(text) if text.len() >= LARGE_VALUE_BYTES => None,
        key => Some(TupleValue::Plain(key.clone())),
    };
    Ok(((0..=highest(&codes)).map(key).collect(), codes))
}

fn highest(codes: &[u32]) -> u32 {
    codes.iter().copied().fold(NIL, u32::max)
}

/// The rows that have a list, a map or bytes, or the attribute more than once. A row's last entry holds.
fn odd_rows<'a>(values: &Values<'a>, keeps_lists: bool) -> Vec<OddRow<'a>> {
    let mut rows = Vec::new();
    for (position, vector) in values.vectors.iter().enumerate() {
        let ColumnVector::Sparse(items) = vector else { continue };
        let earlier_vectors = &values.vectors[..position];

        for items_of_row in items.chunk_by(|one, next| one.0 == next.0) {
            let (row, value) = items_of_row[0];
            let has_earlier = earlier_vectors.iter().any(|earlier| earlier.first(row as usize).is_some());

            if items_of_row.len() > 1 || has_earlier {
                rows.push(OddRow { row, list: None });
            } else if let Value::Nested(nested) = value {
                let list = match nested.value() {
                    AnyValue::Array(list) if keeps_lists && list.len() < LARGE_VALUE_BYTES => Some(list),
                    _ => None,
                };
                rows.push(OddRow { row, list });
            }
        }
    }
    rows
}
