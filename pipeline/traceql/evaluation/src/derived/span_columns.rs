//! Lets the rules for roles read a batch. They see each entry of a dictionary at most once.

use std::borrow::Cow;

use arrow::array::{Array, AsArray, PrimitiveArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::ArrowPrimitiveType;
use vivace_model::conventions::{SpanFields, reason_event_keys, reason_keys, reason_of};
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{
    DURATION_NANOS, KIND, LARGE_VALUE_BYTES, LINKS, START_TIME, STATUS_CODE, TRACE_ID,
};
use vivace_trace::roles::{Field, Scalar, SpanTable};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Kind, Target};

use crate::{ColumnVector, EvalError, Lists, Spans, Value, Values};

/// The columns of a batch.
pub(super) struct SpanColumns<'a> {
    pub(super) spans: Spans<'a>,
    kinds: Vec<u8>,
    /// Empty if they were not read.
    statuses: &'a [i32],
    /// Only origins depend on them.
    reasons: Option<Reasons<'a>>,
}

/// The traces of a batch, and the times of their spans.
pub(super) struct Traces<'a> {
    pub(super) runs: &'a TraceRuns,
    starts: &'a [i64],
    durations: &'a [i64],
}

/// The values that say why spans failed.
struct Reasons<'a> {
    messages: Values<'a>,
    attributes: Vec<(&'static str, Values<'a>)>,
    event_attributes: Vec<(&'static str, Values<'a>)>,
}

struct FailedSpan<'a> {
    reasons: &'a Reasons<'a>,
    row: usize,
}

impl<'a> SpanColumns<'a> {
    pub(super) fn new(spans: &Spans<'a>, fields: &[Intrinsic]) -> Result<Self, EvalError> {
        let spans = spans.with_lists(Lists::Whole);
        let kinds = required(spans.smalls(KIND)?, KIND)?.values().iter();
        let needs_reasons = fields.contains(&Intrinsic::Origin) || fields.contains(&Intrinsic::Healed);

        Ok(Self {
            spans,
            kinds: kinds.map(|kind| Kind::from_number(*kind) as u8).collect(),
            statuses: spans.smalls(STATUS_CODE)?.map(|statuses| &statuses.values()[..]).unwrap_or_default(),
            reasons: needs_reasons.then(|| Reasons::of(&spans)).transpose()?,
        })
    }

    pub(super) fn traces(&self) -> Result<Traces<'a>, EvalError> {
        Ok(Traces {
            runs: required(self.spans.known_runs(), TRACE_ID)?,
            starts: required(self.spans.starts()?, START_TIME)?.values(),
            durations: required(self.spans.ints(DURATION_NANOS)?, DURATION_NANOS)?.values(),
        })
    }
}

impl Traces<'_> {
    pub(super) const fn start(&self, row: usize) -> u64 {
        self.starts[row].cast_unsigned()
    }

    /// Old blocks have negative durations for spans that end before they start.
    pub(super) fn end(&self, row: usize) -> u64 {
        self.start(row).saturating_add(self.durations[row].max(0).cast_unsigned())
    }
}

impl<'a> SpanTable<'a> for SpanColumns<'a> {
    type Error = EvalError;

    fn kinds(&self) -> &[u8] {
        &self.kinds
    }

    fn status(&self, row: usize) -> i32 {
        self.statuses.get(row).copied().unwrap_or(0)
    }

    fn reason(&self, row: usize) -> String {
        self.reasons.as_ref().map(|reasons| reason_of(&FailedSpan { reasons, row })).unwrap_or_default()
    }

    fn fill<T: Copy>(
        &self,
        field: Field,
        rows: &mut [Option<T>],
        mut read: impl FnMut(Scalar<'a>) -> Option<T>,
    ) -> Result<bool, EvalError> {
        self.spans.check()?;
        let attribute = match field {
            Field::Name => Intrinsic::Name.into(),
            Field::Library => Intrinsic::InstrumentationName.into(),
            Field::EventName => {
                let Some(events) = self.spans.event_names()? else { return Ok(false) };

                fill_valid(rows, None, |row| events.of_row(row).find_map(|name| read(Scalar::Text(name))));
                return Ok(true);
            }
            Field::EventCount(names) => {
                let Some(events) = self.spans.event_names()? else { return Ok(false) };

                fill_valid(rows, None, |row| {
                    let named = events.of_row(row).filter(|name| names.contains(name));
                    read(Scalar::Number(named.count() as i64))
                });
                return Ok(true);
            }
            Field::LinkCount => {
                // A scan reads how many links a span has, but leaves their ids blank.
                let links = self.spans.batch().column_by_name(LINKS);
                let Some(links) = links.and_then(|links| links.as_list_opt::<i32>()) else {
                    return Ok(false);
                };

                fill_valid(rows, links.nulls(), |row| match links.value_length(row) {
                    0 => None,
                    count => read(Scalar::Number(count.into())),
                });
                return Ok(true);
            }
            Field::Span(key) | Field::Elements(key) => Attribute::span(key),
            Field::Resource(key) => Attribute::resource(key),
        };
        let mut read_value = |value: Value<'a>| match (field, value) {
            (Field::Name, Value::Text(name)) => read(Scalar::Text(name)),
            _ => read(scalar(value)?),
        };

        let lists = if matches!(field, Field::Elements(_)) { Lists::Elements } else { Lists::Whole };
        let vectors = self.spans.with_lists(lists).values(&attribute)?.vectors;
        for vector in &vectors {
            match vector {
                ColumnVector::Text(texts) => {
                    let keys: &[i32] = texts.keys().values();
                    let mut by_entry = vec![None; texts.values().len()];
                    fill_valid(rows, texts.keys().nulls(), |row| {
                        *by_entry[keys[row] as usize].get_or_insert_with(|| read_value(vector.first(row)?))
                    });
                }
                ColumnVector::Int(ints) => {
                    fill_valid(rows, ints.nulls(), |row| read_value(Value::Int(ints.value(row))));
                }
                ColumnVector::Sparse(values) => {
                    for &(row, value) in values {
                        let found = &mut rows[row as usize];
                        *found = found.or_else(|| read_value(value));
                    }
                }
                _ => fill_valid(rows, None, |row| read_value(vector.first(row)?)),
            }
        }
        Ok(!vectors.is_empty())
    }
}

/// Calls `read` for each empty row that is not null.
#[inline]
fn fill_valid<T>(
    rows: &mut [Option<T>],
    nulls: Option<&NullBuffer>,
    mut read: impl FnMut(usize) -> Option<T>,
) {
    if let Some(nulls) = nulls.filter(|nulls| nulls.null_count() > 0) {
        for row in nulls.valid_indices() {
            if rows[row].is_none() {
                rows[row] = read(row);
            }
        }
        return;
    }

    for (row, value) in rows.iter_mut().enumerate() {
        if value.is_none() {
            *value = read(row);
        }
    }
}

/// A column with the number of each row. Two plain passes are faster than Arrow's builder.
pub(super) fn numbers<N: ArrowPrimitiveType, R>(
    rows: &[R],
    number_of: impl Fn(&R) -> Option<N::Native>,
) -> PrimitiveArray<N> {
    let values: Vec<N::Native> = rows.iter().map(|row| number_of(row).unwrap_or_default()).collect();
    let nulls =
        NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |row| number_of(&rows[row]).is_some()));
    PrimitiveArray::new(values.into(), (nulls.null_count() > 0).then_some(nulls))
}

impl<'a> Reasons<'a> {
    fn of(spans: &Spans<'a>) -> Result<Self, EvalError> {
        let mut attributes = Vec::new();
        for key in reason_keys() {
            attributes.push((key, spans.values(&Attribute::span(key))?));
        }

        let mut event_attributes = Vec::new();
        for key in reason_event_keys() {
            event_attributes.push((key, spans.values(&Attribute::new(Target::Event(key.into())))?));
        }
        Ok(Self { messages: spans.values(&Intrinsic::StatusMessage.into())?, attributes, event_attributes })
    }
}

impl SpanFields for FailedSpan<'_> {
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        let (_, values) = self.reasons.attributes.iter().find(|(known, _)| *known == key)?;
        scalar(values.first(self.row)?).map(Scalar::to_text)
    }

    fn event_attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        let (_, values) = self.reasons.event_attributes.iter().find(|(known, _)| *known == key)?;
        let mut last = None;
        values.each(self.row, |value| last = scalar(value).or(last));
        last.map(Scalar::to_text)
    }

    fn status_message(&self) -> &str {
        if let Some(Value::Text(message)) = self.reasons.messages.first(self.row) { message } else { "" }
    }
}

const fn scalar(value: Value<'_>) -> Option<Scalar<'_>> {
    match value {
        Value::Text(text) if text.len() <= LARGE_VALUE_BYTES => Some(Scalar::Text(text)),
        Value::Int(number) => Some(Scalar::Number(number)),
        Value::Float(number) => Some(Scalar::Number(number as i64)),
        _ => None,
    }
}

pub(super) fn required<T>(column: Option<T>, name: &str) -> Result<T, EvalError> {
    column.ok_or_else(|| EvalError::Batch(format!("column {name} is missing")))
}
