//! Finds a property in a batch.
//! Owns: the places of each property, and the order in which unscoped attributes are looked up.

use std::sync::Arc;

use vivace_model::indexed_keys;
use vivace_model::schema::{self, AttributeScope};
use vivace_model::span_time::LONG_SPAN_NANOS;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, IntrinsicScope, IntrinsicType, Target};

use super::attributes::Items;
use super::memory::reserve_values;
use super::{ColumnVector, Spans, Value, Values};
use crate::EvalError;

/// Lookup order of an unscoped attribute. Events and links come before the last scope.
const UNSCOPED: [AttributeScope; 3] =
    [AttributeScope::Span, AttributeScope::Resource, AttributeScope::Instrumentation];

/// Text that was not sent: OTLP does not distinguish it from empty text.
pub(crate) const UNSET: Value<'static> = Value::Text("");

impl<'a> Spans<'a> {
    /// The places that may have the property. Each row takes its value from the first place that has one.
    pub fn sources(&self, target: &Target) -> Result<Vec<Values<'a>>, EvalError> {
        if let Some(records) = self.records {
            let own = records.own(target, self.lists)?;
            return Ok(if own.vectors.is_empty() { Vec::new() } else { vec![own] });
        }
        let found = match target {
            Target::Intrinsic(intrinsic) => self.intrinsic(*intrinsic)?,
            Target::Scoped(scope, key) => self.scoped(*scope, key)?,
            Target::Event(key) if **key == *Attribute::LOGGED_ERROR => self.logged_errors()?,
            Target::Event(key) => self.element_attributes(schema::EVENTS, key)?,
            Target::Link(key) => self.element_attributes(schema::LINKS, key)?,
            Target::Unscoped(key) => return self.unscoped(key),
        };
        let found = Values { default_value: target.always_text().then_some(UNSET), ..found };
        Ok(if found.vectors.is_empty() && found.default_value.is_none() { Vec::new() } else { vec![found] })
    }

    fn unscoped(&self, key: &Arc<str>) -> Result<Vec<Values<'a>>, EvalError> {
        let [span, resource, instrumentation] = UNSCOPED;
        let mut sources = vec![
            self.scoped(span, key)?,
            self.scoped(resource, key)?,
            self.element_attributes(schema::EVENTS, key)?,
            self.element_attributes(schema::LINKS, key)?,
            self.scoped(instrumentation, key)?,
        ];
        sources.retain(|source| !source.vectors.is_empty());
        Ok(sources)
    }

    fn scoped(&self, scope: AttributeScope, key: &str) -> Result<Values<'a>, EvalError> {
        if scope == AttributeScope::Span && indexed_keys::has_wildcard(key) {
            return self.of_all_indexes(key);
        }
        let mut vectors = Vec::new();
        vectors.extend(self.promoted(&scope.column(key))?);
        if let Some(overflow) = self.list(scope.overflow())?
            && let Some((items, found)) = Items::new(overflow, key, &[overflow.all_rows()])?
        {
            vectors.extend(Values::sparse(items.values(&found, self.lists)?).vectors);
        }
        Ok(Values { vectors, default_value: None })
    }

    fn intrinsic(&self, intrinsic: Intrinsic) -> Result<Values<'a>, EvalError> {
        match (intrinsic, intrinsic.scope(), intrinsic.columns()) {
            (Intrinsic::ParentId, ..) => self.parent_ids(),
            (Intrinsic::ChildCount, ..) => self.child_counts(),
            (Intrinsic::TraceId, ..) => self.trace_ids(),
            (Intrinsic::TraceDuration, ..) => self.trace_durations(),
            (Intrinsic::StartTime | Intrinsic::EndTime, ..) => self.times(intrinsic == Intrinsic::EndTime),
            (Intrinsic::EndMinute, ..) => self.ends_of_long_spans(MINUTE),
            (Intrinsic::EndHour, ..) => self.ends_of_long_spans(HOUR),
            (_, IntrinsicScope::Outline | IntrinsicScope::Role(_), _) => self.derived(intrinsic),
            (_, IntrinsicScope::Event, _) => self.element_fields(schema::EVENTS, intrinsic),
            (_, IntrinsicScope::Link, _) => self.element_fields(schema::LINKS, intrinsic),
            (.., [column]) => self.stored(column, intrinsic.value_type()),
            _ => Ok(Values::none()),
        }
    }

    fn derived(&self, field: Intrinsic) -> Result<Values<'a>, EvalError> {
        if self.batch.column_by_name(field.name()).is_none() {
            return Err(EvalError::Batch(format!("{} was not computed", field.name())));
        }
        self.stored(field.name(), field.value_type())
    }

    /// When each span starts, or ends.
    fn times(&self, ends: bool) -> Result<Values<'a>, EvalError> {
        let Some(starts) = self.starts()? else { return Ok(Values::none()) };
        let durations = self.ints(schema::DURATION_NANOS)?.filter(|_| ends);
        let time = |row: usize| starts.value(row).saturating_add(durations.map_or(0, |own| own.value(row)));
        Ok(Values::sparse((0..starts.len()).map(|row| (row as u32, Value::Int(time(row)))).collect()))
    }

    /// The end of each long span, as Unix nanoseconds divided by `unit`.
    fn ends_of_long_spans(&self, unit: u64) -> Result<Values<'a>, EvalError> {
        let columns = self.starts()?.zip(self.ints(schema::DURATION_NANOS)?);
        let Some((starts, durations)) = columns else { return Ok(Values::none()) };

        let long = (0..)
            .zip(durations.values())
            .filter(|(_, nanos)| LONG_SPAN_NANOS.contains(&nanos.cast_unsigned()));
        let ends = long.map(|(row, nanos): (u32, &i64)| {
            (row, Value::Int(starts.value(row as usize).saturating_add(*nanos) / unit.cast_signed()))
        });
        Ok(Values::sparse(ends.collect()))
    }

    /// An intrinsic that is stored as it is.
    fn stored(&self, column: &str, value_type: IntrinsicType) -> Result<Values<'a>, EvalError> {
        let vector = match value_type {
            IntrinsicType::Text | IntrinsicType::TextOrEmpty => self.texts(column)?.map(ColumnVector::Text),
            IntrinsicType::Int => self.smalls(column)?.map(ColumnVector::Small),
            IntrinsicType::Duration => self.ints(column)?.map(ColumnVector::Duration),
            IntrinsicType::Status => self.smalls(column)?.map(ColumnVector::Status),
            IntrinsicType::Kind => self.smalls(column)?.map(ColumnVector::Kind),
            IntrinsicType::SpanId | IntrinsicType::TraceId => self.ids(column)?.map(ColumnVector::Id),
            IntrinsicType::Bool => self.promoted(column)?,
            IntrinsicType::Nil => None,
        };
        Ok(vector.map_or_else(Values::none, Values::one))
    }

    /// The property of each span's parent or root, if that is in the batch.
    pub(super) fn values_of_relatives(&self, attribute: &Attribute) -> Result<Values<'a>, EvalError> {
        let of_all = flat(self.sources(&attribute.target)?, self.rows());
        let mut values = Vec::new();
        for (row, relative) in self.relative_rows(attribute.of)?.into_iter().enumerate() {
            if let Some(relative) = relative {
                of_all.each(relative as usize, |value| values.push((row as u32, value)));
                reserve_values(values.len())?;
            }
        }
        Ok(Values::sparse(values))
    }
}

/// Merges sources: a row takes its values from the first source that has any.
pub(super) fn flat(sources: Vec<Values<'_>>, rows: usize) -> Values<'_> {
    let mut sources = sources.into_iter();
    let Some(mut flat) = sources.next() else {
        return Values::none();
    };
    for source in sources {
        if flat.vectors.iter().any(ColumnVector::is_full) {
            break;
        }
        let mut missing = Vec::new();
        for row in (0..rows).filter(|row| flat.first(*row).is_none()) {
            source.each(row, |value| missing.push((row as u32, value)));
        }
        flat.vectors.extend(Values::sparse(missing).vectors);
    }
    flat
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Event, Link, TestSpan, batch, runs, span};

    #[test]
    fn each_intrinsic_has_a_value_of_its_type_in_its_columns_alone() {
        let link = Link { trace_id: vec![1; 16], span_id: vec![1; 8], ..Link::default() };
        let child = TestSpan { events: vec![Event::default()], links: vec![link], ..span(2, 1) };
        let all = batch(&[span(1, 0), child], true);
        let runs = runs(&all);

        let intrinsics = Intrinsic::spellings().filter_map(Intrinsic::from_name).chain([Intrinsic::Parent]);
        for intrinsic in intrinsics.filter(|intrinsic| !intrinsic.is_derived()) {
            let places: Vec<_> =
                intrinsic.columns().iter().map(|name| all.schema().index_of(name).unwrap()).collect();
            let own = all.project(&places).unwrap();
            let values = Spans::new(&own, &runs).values(&Attribute::from(intrinsic));
            let value = values.unwrap().first(1);
            let fits = match intrinsic.value_type() {
                IntrinsicType::Text | IntrinsicType::TextOrEmpty => matches!(value, Some(Value::Text(_))),
                IntrinsicType::Int => matches!(value, Some(Value::Int(_))),
                IntrinsicType::Duration => matches!(value, Some(Value::Duration(_))),
                IntrinsicType::Status => matches!(value, Some(Value::Status(_))),
                IntrinsicType::Kind => matches!(value, Some(Value::Kind(_))),
                IntrinsicType::SpanId => matches!(value, Some(Value::Id(id)) if id.len() == 8),
                IntrinsicType::TraceId => matches!(value, Some(Value::Id(id)) if id.len() == 16),
                IntrinsicType::Bool => matches!(value, Some(Value::Bool(_))),
                IntrinsicType::Nil => value.is_none(),
            };
            assert!(fits, "{intrinsic:?} is {value:?}");
        }
    }
}
