//! Finds the traces of a batch that may match, by the condition of the plan alone. That works on fragments of traces.
//! Owns: tests of single values. Does not own: where conditions come from (`condition`).
//! Guarantee: a test that is not understood counts as met, so no match is ever lost.

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Int32Type, Int64Type, TimestampNanosecondType, UInt32Type,
};
use vivace_model::scan::{Condition, Projection, ScanColumn, Test};
use vivace_model::schema;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::{ScanPlan, projection};
use crate::{ColumnVector, EvalError, Lists, Spans, Value};

impl ScanPlan {
    /// The columns that [`Self::candidates`] reads; none if the condition cannot exclude any row.
    #[must_use]
    pub fn condition_columns(&self) -> Option<Projection> {
        let mut columns = Projection::default();
        add_columns(self.condition(), &mut columns).then_some(columns)
    }

    /// The ids of the traces with a row that may meet the condition, in the order of the batch.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn candidates(&self, spans: &Spans<'_>) -> Result<Vec<[u8; 16]>, EvalError> {
        let (met, runs) = (met(self.condition(), spans)?, spans.runs());
        let traces = (0..runs.len()).filter(|trace| met[runs.rows_of(*trace)].contains(&true));
        Ok(traces.map(|trace| runs.ids()[trace]).collect())
    }

    /// The columns that [`Self::retain_with_operands`] reads. None unless that can spare the nested sets of a
    /// structural query: for others, the filter reads about the same columns.
    #[must_use]
    pub fn operand_columns(&self) -> Option<Projection> {
        if self.operands().is_empty() || !self.filter_columns().fixed.contains(schema::NESTED_SET_RIGHT) {
            return None;
        }

        let mut columns = Projection::default();
        for operand in self.operands() {
            add_columns(operand, &mut columns);
        }
        Some(columns)
    }

    /// Keeps those of the batch's full traces, by their numbers, that may have a row for each operand.
    ///
    /// # Errors
    /// As [`Self::candidates`].
    pub fn retain_with_operands(&self, spans: &Spans<'_>, traces: &mut Vec<u32>) -> Result<(), EvalError> {
        for operand in self.operands() {
            let met = met(operand, spans)?;
            traces.retain(|trace| met[spans.runs().rows_of(*trace as usize)].contains(&true));
        }
        Ok(())
    }
}

/// False if the condition excludes nothing.
fn add_columns(condition: &Condition, columns: &mut Projection) -> bool {
    match condition {
        Condition::Always => false,
        Condition::All(all) => {
            // `count`, not `any`: the columns of all of them are needed.
            let useful = all.iter().filter(|one| add_columns(one, columns));
            useful.count() > 0
        }
        Condition::Any(any) => any.iter().all(|one| add_columns(one, columns)),
        Condition::Leaf(column, _) => {
            match read_as(column) {
                Read::Fixed(name) => {
                    columns.merge(&Projection { fixed: [name].into(), ..Projection::default() })
                }
                Read::Attribute(attribute) => projection::add(&attribute, columns),
            }
            true
        }
    }
}

/// How the column of a condition is read.
enum Read {
    /// A fixed column, as it is stored.
    Fixed(&'static str),
    /// An attribute, as a query reads it.
    Attribute(Attribute),
}

fn read_as(column: &ScanColumn) -> Read {
    Read::Attribute(Attribute::new(match column {
        ScanColumn::Fixed(name) => return Read::Fixed(name),
        ScanColumn::Attribute(scope, key) => Target::Scoped(*scope, key.as_str().into()),
        ScanColumn::EventName => Target::Intrinsic(Intrinsic::EventName),
        ScanColumn::ElementAttribute(schema::EVENTS, key) => Target::Event(key.as_str().into()),
        ScanColumn::ElementAttribute(_, key) => Target::Link(key.as_str().into()),
    }))
}

/// Whether each row meets the condition.
fn met(condition: &Condition, spans: &Spans<'_>) -> Result<Vec<bool>, EvalError> {
    match condition {
        Condition::Always => Ok(vec![true; spans.rows()]),
        Condition::All(all) => {
            let mut rows = vec![true; spans.rows()];
            for one in all.iter().filter(|one| !matches!(one, Condition::Always)) {
                rows.iter_mut().zip(met(one, spans)?).for_each(|(row, one)| *row &= one);
            }
            Ok(rows)
        }
        Condition::Any(any) => {
            let mut rows = vec![false; spans.rows()];
            for one in any {
                rows.iter_mut().zip(met(one, spans)?).for_each(|(row, one)| *row |= one);
            }
            Ok(rows)
        }
        Condition::Leaf(column, test) => {
            let mut rows = vec![false; spans.rows()];
            if let Some((ids, runs)) = condition.trace_ids().zip(spans.known_runs()) {
                let named = (0..runs.len()).filter(|trace| ids.contains(&runs.ids()[*trace]));
                named.for_each(|trace| rows[runs.rows_of(trace)].fill(true));
            } else {
                leaf(column, test, spans, &mut rows)?;
            }
            Ok(rows)
        }
    }
}

fn leaf(column: &ScanColumn, test: &Test, spans: &Spans<'_>, rows: &mut [bool]) -> Result<(), EvalError> {
    match read_as(column) {
        Read::Fixed(name) => {
            if let Some(array) = spans.batch().column_by_name(name) {
                fixed(array, test, rows);
            }
        }
        Read::Attribute(read) => {
            let lists = if let Test::Text(text) = test { Lists::equal_to(text) } else { Lists::Elements };
            for vector in spans.with_lists(lists).values(&read)?.vectors {
                attribute(&vector, test, rows);
            }
        }
    }
    Ok(())
}

fn attribute(vector: &ColumnVector<'_>, test: &Test, rows: &mut [bool]) {
    match vector {
        ColumnVector::Text(texts) => of_texts(texts, test, rows),
        ColumnVector::Int(numbers) | ColumnVector::Duration(numbers) => {
            of_numbers(*numbers, test, rows, |it| it as f64)
        }
        ColumnVector::Float(numbers) => of_numbers(*numbers, test, rows, |it| it),
        ColumnVector::Status(numbers) | ColumnVector::Kind(numbers) | ColumnVector::Small(numbers) => {
            of_numbers(*numbers, test, rows, f64::from);
        }
        ColumnVector::Bool(values) => {
            let met = |value| matches!(test, Test::Exists) || matches!(test, Test::Bool(it) if *it == value);
            values.iter().zip(rows).for_each(|(value, row)| *row |= value.is_some_and(met));
        }
        ColumnVector::Id(ids) => (0..ids.len()).zip(rows).for_each(|(id, row)| *row |= ids.is_valid(id)),
        ColumnVector::Sparse(values) => {
            // Spans of one resource share its values, so a large text is tested once.
            let mut last: Option<(&str, bool)> = None;
            for (row, value) in values {
                rows[*row as usize] |= match (*value, last) {
                    (Value::Text(text), Some((tested, met))) if std::ptr::eq(text, tested) => met,
                    (value, _) => {
                        let met = met_by(test, value);
                        if let Value::Text(text) = value {
                            last = Some((text, met));
                        }
                        met
                    }
                };
            }
        }
    }
}

fn fixed(array: &ArrayRef, test: &Test, rows: &mut [bool]) {
    match array.data_type() {
        DataType::Int64 => of_numbers(array.as_primitive::<Int64Type>(), test, rows, |it| it as f64),
        DataType::Int32 => of_numbers(array.as_primitive::<Int32Type>(), test, rows, f64::from),
        DataType::UInt32 => of_numbers(array.as_primitive::<UInt32Type>(), test, rows, f64::from),
        DataType::Timestamp(..) => {
            if let Some(times) = array.as_primitive_opt::<TimestampNanosecondType>() {
                of_numbers(times, test, rows, |it| it.cast_unsigned() as f64);
            }
        }
        DataType::Dictionary(..) if array.as_dictionary_opt::<Int32Type>().is_some() => {
            of_texts(array.as_dictionary(), test, rows);
        }
        // Lists and ids: only their existence is tested.
        _ => (0..array.len()).zip(rows).for_each(|(row, met)| *met |= array.is_valid(row)),
    }
}

fn of_texts(texts: &DictionaryArray<Int32Type>, test: &Test, rows: &mut [bool]) {
    let Some(values) = texts.values().as_string_opt::<i32>() else {
        return rows.fill(true);
    };
    let mut any = false;
    let table: Vec<bool> = values
        .iter()
        .map(|value| {
            let met = value.is_some_and(|value| met_by(test, Value::Text(value)));
            any |= met;
            met
        })
        .collect();
    if !any {
        return;
    }
    let met = |key: i32| usize::try_from(key).is_ok_and(|key| table.get(key) == Some(&true));
    texts.keys().iter().zip(rows).for_each(|(key, row)| *row |= key.is_some_and(met));
}

fn of_numbers<T: ArrowPrimitiveType>(
    numbers: &PrimitiveArray<T>,
    test: &Test,
    rows: &mut [bool],
    as_float: impl Fn(T::Native) -> f64,
) {
    let met = |number: T::Native| match test {
        Test::Exists => true,
        Test::Between(least, most) => (*least..=*most).contains(&as_float(number)),
        Test::Text(_) | Test::TextMatches(_) | Test::Bool(_) => false,
    };
    numbers.iter().zip(rows).for_each(|(number, row)| *row |= number.is_some_and(met));
}

fn met_by(test: &Test, value: Value<'_>) -> bool {
    let number = match value {
        Value::Int(number) | Value::Duration(number) => Some(number as f64),
        Value::Float(number) => Some(number),
        Value::Status(status) => Some(f64::from(status as u8)),
        Value::Kind(kind) => Some(f64::from(kind as u8)),
        Value::Bool(_) | Value::Text(_) | Value::Id(_) | Value::Nested(_) => None,
    };
    match (test, value) {
        // Ids, lists and maps may be compared with their text, which is left to the filter.
        (Test::Exists, _) | (Test::Text(_) | Test::TextMatches(_), Value::Id(_) | Value::Nested(_)) => true,
        (Test::Text(expected), Value::Text(text)) => expected == text,
        (Test::TextMatches(matches), Value::Text(text)) => matches(text),
        (Test::Bool(expected), Value::Bool(value)) => *expected == value,
        (Test::Between(least, most), _) => number.is_some_and(|it| (*least..=*most).contains(&it)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use vivace_testkit::attribute;

    use super::*;
    use crate::testing::{TestSpan, batch, projected, runs, search, span, trace_id};

    #[test]
    fn a_trace_is_a_candidate_if_any_of_its_spans_meets_the_condition() {
        let span = |trace, id, value: i64| TestSpan {
            trace,
            attributes: vec![attribute("a", value)],
            ..span(id, 0)
        };
        let spans = [span(1, 1, 1), span(1, 2, 7), span(2, 3, 1), span(3, 4, 9)];
        let plan = ScanPlan::new(&search("{ span.a > 5 } | count() > 1")).unwrap();
        for promoted in [false, true] {
            let stored = batch(&spans, promoted);
            let read = projected(&stored, &plan.condition_columns().unwrap());
            assert_eq!(plan.candidates(&Spans::new(&read, &runs(&stored))).unwrap(), [1, 3].map(trace_id));
        }
        assert_eq!(ScanPlan::new(&search("{ } | count() > 1")).unwrap().condition_columns(), None);
    }

    #[test]
    fn a_structural_query_keeps_the_traces_with_a_span_for_each_operand() {
        let span =
            |trace, id, key: &str| TestSpan { trace, attributes: vec![attribute(key, 1)], ..span(id, 0) };
        let spans = [span(1, 1, "a"), span(2, 2, "b"), span(3, 3, "a"), span(3, 4, "b"), span(4, 5, "c")];
        let stored = batch(&spans, true);

        for (query, expected) in [
            ("{ span.a = 1 } >> { span.b = 1 }", Some(vec![2])),
            ("({ span.a = 1 } || { span.c = 1 }) &< { span.b = 1 }", Some(vec![2])),
            ("{ span.a = 1 } >> { span.b = 1 } ~ { span.c = 1 }", Some(vec![])),
            ("{ span.a = 1 } !>> { span.b = 1 }", None),
            ("({ span.a = 1 } >> { span.b = 1 }) || { span.c = 1 }", None),
            ("{ } >> { span.b = 1 }", None),
            ("{ span.a = 1 } && { span.b = 1 }", None),
        ] {
            let plan = ScanPlan::new(&search(query)).unwrap();
            let kept = plan.operand_columns().map(|columns| {
                let read = projected(&stored, &columns);
                let mut traces = vec![0, 1, 2, 3];
                plan.retain_with_operands(&Spans::new(&read, &runs(&stored)), &mut traces).unwrap();
                traces
            });
            assert_eq!(kept, expected, "{query}");
        }
    }
}
