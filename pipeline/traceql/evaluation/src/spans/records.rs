//! Events or links as rows, so that several conditions can apply to the same event or link.
//! Owns: mapping these rows to spans and list elements, and their values.
//! Does not own: which conditions belong together (`eval`).

use std::borrow::Cow;
use std::ops::Range;

use vivace_model::schema;
use vivace_traceql_syntax::ast::{Attribute, IntrinsicScope, Target};

use super::columns::Elements;
use super::memory::reserve_values;
use super::{Lists, Spans, Value, Values};
use crate::EvalError;

/// Most records that are evaluated together.
const RECORDS_MAX: usize = 1 << 26;
/// The same where a condition pairs each event of a span with each link: there are many more pairs than were read.
const PAIRS_MAX: usize = 1 << 20;

/// The kinds of records of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKind {
    Event,
    Link,
}

/// The events, or the links, of some rows.
#[derive(Debug)]
pub(crate) struct Records<'a> {
    kind: RecordKind,
    /// The batch they belong to: spans, or records of the other kind.
    outer: Spans<'a>,
    elements: Option<Elements<'a>>,
    /// The row of each record in `outer`.
    rows: Vec<u32>,
    /// The position of each record among the list elements.
    numbers: Vec<u32>,
}

impl RecordKind {
    pub(crate) const ALL: [Self; 2] = [Self::Event, Self::Link];

    /// The list that has them.
    pub(crate) const fn column(self) -> &'static str {
        match self {
            Self::Event => schema::EVENTS,
            Self::Link => schema::LINKS,
        }
    }

    /// Whether the property belongs to this kind of record.
    pub(crate) const fn has(self, attribute: &Attribute) -> bool {
        let scope = match &attribute.target {
            Target::Intrinsic(intrinsic) => intrinsic.scope(),
            Target::Event(_) => IntrinsicScope::Event,
            Target::Link(_) => IntrinsicScope::Link,
            Target::Scoped(..) | Target::Unscoped(_) => return false,
        };
        attribute.is_own()
            && matches!(
                (self, scope),
                (Self::Event, IntrinsicScope::Event) | (Self::Link, IntrinsicScope::Link)
            )
    }
}

impl<'a> Spans<'a> {
    /// The records of these rows, which ascend.
    ///
    /// # Errors
    /// [`EvalError::TooLarge`] if they are far too many, [`EvalError::Batch`] for a batch of another form.
    pub(crate) fn records(
        &self,
        kind: RecordKind,
        rows: impl Iterator<Item = u32>,
    ) -> Result<Records<'a>, EvalError> {
        let elements = self.list(kind.column())?;
        let mut records = Records { kind, outer: *self, elements, rows: Vec::new(), numbers: Vec::new() };
        let Some(elements) = elements else {
            return Ok(records);
        };
        let records_max = if self.records.is_some() { PAIRS_MAX } else { RECORDS_MAX };
        for row in rows {
            let numbers = elements.of_row(self.span_of(row));
            if records.numbers.len() + numbers.len() > records_max {
                let message = "a condition pairs too many events with links: ask for either alone";
                return Err(EvalError::TooLarge(message.into()));
            }
            reserve_values(records.numbers.len() + numbers.len())?;
            records.rows.extend(numbers.clone().map(|_| row));
            records.numbers.extend(numbers);
        }
        self.tick(records.numbers.len())?;
        Ok(records)
    }

    /// The row in the batch, where rows may be records.
    fn span_of(&self, row: u32) -> usize {
        self.records.map_or(row as usize, |records| records.outer.span_of(records.rows[row as usize]))
    }
}

impl<'a> Records<'a> {
    /// These records as rows.
    pub(crate) fn spans(&self) -> Spans<'_> {
        let outer: Spans<'_> = self.outer;
        Spans { runs: None, records: Some(self), ..outer }
    }

    pub(crate) const fn kind(&self) -> RecordKind {
        self.kind
    }

    /// The rows that the records belong to.
    pub(crate) const fn outer(&self) -> &Spans<'a> {
        &self.outer
    }

    /// The row of each record in `outer`.
    pub(crate) fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// The position of each record among the elements of the list.
    pub(crate) fn numbers(&self) -> &[u32] {
        &self.numbers
    }

    /// A property of each record, or of what it belongs to.
    pub(super) fn values(&self, attribute: &Attribute, lists: Lists) -> Result<Values<'a>, EvalError> {
        if self.kind.has(attribute) {
            return self.own(&attribute.target, lists);
        }
        let outer = self.outer.with_lists(lists).values(attribute)?;
        let mut values = Vec::new();
        for (record, row) in (0..).zip(&self.rows) {
            outer.each(*row as usize, |value| values.push((record, value)));
            reserve_values(values.len())?;
        }
        Ok(Values::sparse(values))
    }

    /// A property of the records themselves.
    pub(super) fn own(&self, target: &Target, lists: Lists) -> Result<Values<'a>, EvalError> {
        let Some(elements) = &self.elements else {
            return Ok(Values::none());
        };
        match target {
            Target::Event(key) | Target::Link(key) => {
                let values = elements.attribute(key, &ranges(&self.numbers), lists)?;
                Ok(Values::sparse(placed(&values, &self.numbers)))
            }
            Target::Intrinsic(intrinsic) => {
                let Some(field) = self.outer.element_field(elements, *intrinsic)? else {
                    return Ok(Values::none());
                };
                let value = |(record, (number, row)): (u32, (&u32, &u32))| {
                    Some((record, field.value(*number as usize, self.outer.span_of(*row))?))
                };
                Ok(Values::sparse((0..).zip(self.numbers.iter().zip(&self.rows)).filter_map(value).collect()))
            }
            Target::Scoped(..) | Target::Unscoped(_) => Ok(Values::none()),
        }
    }
}

/// The numbers as ascending ranges.
fn ranges(numbers: &[u32]) -> Vec<Range<usize>> {
    let mut numbers = Cow::Borrowed(numbers);
    if !numbers.is_sorted() {
        numbers.to_mut().sort_unstable();
    }
    let runs = numbers.chunk_by(|before, after| after - before <= 1);
    runs.map(|run| run[0] as usize..run[run.len() - 1] as usize + 1).collect()
}

/// Maps values of elements (ascending) to the positions of these elements in `numbers`.
fn placed<'a>(values: &[(u32, Value<'a>)], numbers: &[u32]) -> Vec<(u32, Value<'a>)> {
    let mut placed = Vec::new();
    let (mut next, mut before) = (0, 0);
    for (place, number) in (0..).zip(numbers) {
        // Paired records repeat the same numbers.
        if *number < before {
            next = values.partition_point(|(at, _)| at < number);
        }
        before = *number;
        next += values[next..].iter().take_while(|(at, _)| at < number).count();
        let own = values[next..].iter().take_while(|(at, _)| at == number);
        placed.extend(own.map(|(_, value)| (place, *value)));
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stand_where_their_elements_do() {
        let values = [(1, Value::Int(10)), (1, Value::Int(11)), (4, Value::Int(40))];
        let places = |numbers: &[u32]| {
            let placed = placed(&values, numbers).into_iter();
            placed.map(|(place, value)| (place, value.literal().to_string())).collect::<Vec<_>>()
        };
        let expected = |places: &[(u32, &str)]| {
            places.iter().map(|(place, value)| (*place, (*value).to_owned())).collect::<Vec<_>>()
        };
        assert_eq!(places(&[0, 1, 2, 4]), expected(&[(1, "10"), (1, "11"), (3, "40")]));
        assert_eq!(
            places(&[1, 4, 1, 4]),
            expected(&[(0, "10"), (0, "11"), (1, "40"), (2, "10"), (2, "11"), (3, "40")])
        );
        assert!(places(&[0, 5]).is_empty());
        assert_eq!(ranges(&[1, 2, 5, 1, 2, 5]), [1..3, 5..6]);
        assert!(ranges(&[]).is_empty());
    }
}
