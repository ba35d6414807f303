//! Properties of events and links: their own fields and their attributes.

use std::ops::Range;

use arrow::array::{AsArray, BinaryArray, StringArray, TimestampNanosecondArray};
use vivace_model::conventions::ERROR_LEVEL;
use vivace_model::conventions::spellings::LOG_LEVEL;
use vivace_model::{indexed_keys, schema};
use vivace_traceql_syntax::ast::Intrinsic;

use super::attributes::Items;
use super::columns::Elements;
use super::memory::reserve_values;
use super::wildcards::by_index;
use super::{ColumnVector, Lists, Spans, Value, Values};
use crate::EvalError;

/// A field of all events, or of all links.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field<'a> {
    /// Names of events.
    Name(&'a StringArray),
    /// Times of events, and starts of spans.
    Since(&'a TimestampNanosecondArray, &'a TimestampNanosecondArray),
    /// Ids of links.
    Id(&'a BinaryArray),
}

impl<'a> Field<'a> {
    /// The value of an element of a row's span.
    pub(super) fn value(&self, element: usize, row: usize) -> Option<Value<'a>> {
        match self {
            Self::Name(names) => Some(Value::Text(names.value(element))),
            Self::Since(times, starts) => {
                Some(Value::Duration(times.value(element).wrapping_sub(starts.value(row))))
            }
            Self::Id(ids) => Some(ids.value(element)).filter(|id| !id.is_empty()).map(Value::Id),
        }
    }
}

/// The names of the events of all rows. They are read in place, so their number takes no memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventNames<'a> {
    events: Elements<'a>,
    names: &'a StringArray,
}

impl<'a> EventNames<'a> {
    pub(crate) fn of_row(self, row: usize) -> impl Iterator<Item = &'a str> {
        self.events.of_row(row).map(|event| self.names.value(event as usize))
    }
}

impl<'a> Elements<'a> {
    /// Values of an attribute of some elements, with the number of the element of each, ascending.
    pub(super) fn attribute(
        &self,
        key: &str,
        elements: &[Range<usize>],
        lists: Lists,
    ) -> Result<Vec<(u32, Value<'a>)>, EvalError> {
        let Some(attributes) = self.list("attributes")? else {
            return Ok(Vec::new());
        };
        if indexed_keys::has_wildcard(key) {
            return Items::of_all_indexes(attributes, key, elements, lists).map(by_index);
        }
        match Items::new(attributes, key, elements)? {
            Some((items, found)) => items.values(&found, lists),
            None => Ok(Vec::new()),
        }
    }
}

impl<'a> Spans<'a> {
    /// None if no row has an event, or the column was not read.
    pub(crate) fn event_names(&self) -> Result<Option<EventNames<'a>>, EvalError> {
        let Some(events) = self.list(schema::EVENTS)? else {
            return Ok(None);
        };
        let names = events.field("name", |column| column.as_string_opt::<i32>())?;
        Ok(names.map(|names| EventNames { events, names }))
    }

    /// `event:name`, `event:timeSinceStart`, `link:traceID` or `link:spanID`; none if the column was not read.
    pub(super) fn element_field(
        &self,
        elements: &Elements<'a>,
        intrinsic: Intrinsic,
    ) -> Result<Option<Field<'a>>, EvalError> {
        Ok(match intrinsic {
            Intrinsic::EventName => {
                elements.field("name", |column| column.as_string_opt::<i32>())?.map(Field::Name)
            }
            Intrinsic::EventTimeSinceStart => {
                let times = elements.field("time", |column| column.as_primitive_opt())?;
                times.zip(self.starts()?).map(|(times, starts)| Field::Since(times, starts))
            }
            Intrinsic::LinkTraceId => elements.binaries(schema::TRACE_ID)?.map(Field::Id),
            Intrinsic::LinkSpanId => elements.binaries(schema::SPAN_ID)?.map(Field::Id),
            _ => None,
        })
    }

    /// One of these fields, for all events or links of each row.
    pub(super) fn element_fields(&self, column: &str, intrinsic: Intrinsic) -> Result<Values<'a>, EvalError> {
        let Some(elements) = self.list(column)? else {
            return Ok(Values::none());
        };
        let Some(field) = self.element_field(&elements, intrinsic)? else {
            return Ok(Values::none());
        };

        reserve_values(elements.range().len())?;
        let mut rows = elements.rows();
        let value = |element: usize| {
            let row = rows.of(element)?;
            Some((row, field.value(element, row as usize)?))
        };
        Ok(Values::sparse(elements.range().filter_map(value).collect()))
    }

    /// For each row, the name of its last event whose level is that of an error.
    pub(super) fn logged_errors(&self) -> Result<Values<'a>, EvalError> {
        let Some(EventNames { events, names }) = self.event_names()? else {
            return Ok(Values::none());
        };
        let [key] = LOG_LEVEL;

        let mut rows = events.rows();
        let mut errors: Vec<(u32, Value<'a>)> = Vec::new();
        for (event, level) in events.attribute(key, &[events.range()], Lists::Whole)? {
            if matches!(level, Value::Text(ERROR_LEVEL))
                && let Some(row) = rows.of(event as usize)
            {
                errors.pop_if(|(earlier, _)| *earlier == row);
                errors.push((row, Value::Text(names.value(event as usize))));
            }
        }
        Ok(Values::sparse(errors))
    }

    /// `event.key`, `link.key` of all events or links of each row.
    pub(super) fn element_attributes(&self, column: &str, key: &str) -> Result<Values<'a>, EvalError> {
        let Some(elements) = self.list(column)? else {
            return Ok(Values::none());
        };
        let mut rows = elements.rows();
        let values = elements.attribute(key, &[elements.range()], self.lists)?.into_iter();
        Ok(Values::sparse(values.filter_map(|(at, value)| Some((rows.of(at as usize)?, value))).collect()))
    }
}

impl<'a> Values<'a> {
    /// No values.
    pub(super) const fn none() -> Self {
        Self { vectors: Vec::new(), default_value: None }
    }

    pub(super) fn one(vector: ColumnVector<'a>) -> Self {
        Self { vectors: vec![vector], default_value: None }
    }

    /// Values with their rows, which ascend.
    pub fn sparse(values: Vec<(u32, Value<'a>)>) -> Self {
        if values.is_empty() { Self::none() } else { Self::one(ColumnVector::Sparse(values)) }
    }
}
