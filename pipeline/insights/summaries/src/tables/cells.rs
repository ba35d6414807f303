//! Makes the columns and cells of tables.

use vivace_api::table::{Cell, Column, ColumnKind};
use vivace_model::UnixNanos;
use vivace_model::quantity::{duration, significant};
use vivace_query::rfc_3339;
use vivace_traceql_evaluation::RETURNED_BYTES_MAX;
use vivace_traceql_syntax::ast::{Intrinsic, Literal, Target};

use crate::by::{By, ColumnValue};

/// Sums are rounded to one in this many, which hides the errors of adding floats.
const NUMBER_PARTS: f64 = 1e9;

pub(super) fn column(key: &str, kind: ColumnKind) -> Column {
    Column { key: key.to_owned(), kind, sortable: true }
}

pub(super) fn value_column(by: &By) -> Column {
    column(&by.name, kind_of(by))
}

/// The same in a list, which queriers sort by a single attribute.
pub(super) fn list_column(by: &By) -> Column {
    Column { sortable: by.attributes.len() == 1, ..value_column(by) }
}

fn kind_of(by: &By) -> ColumnKind {
    match by.attributes[0].target {
        Target::Intrinsic(Intrinsic::StartTime | Intrinsic::EndTime) => ColumnKind::Time,
        _ if by.attributes[0].is_duration() => ColumnKind::Duration,
        _ => ColumnKind::Value,
    }
}

pub(super) fn value_cell(by: &By, value: ColumnValue<'_>) -> Cell {
    let Some((index, value)) = value else { return Cell::default() };
    let literal = value.literal();

    let text = Some(literal.plain().into_owned());
    let cell = match literal {
        Literal::Int(nanos) if kind_of(by) == ColumnKind::Time => time_cell(UnixNanos(nanos.cast_unsigned())),
        Literal::Duration(nanos) => number_cell(ColumnKind::Duration, Some(nanos as f64)),
        Literal::Int(number) => Cell { text, number: Some(number as f64), ..Cell::default() },
        Literal::Float(number) if number.is_finite() => {
            Cell { text, number: Some(number), ..Cell::default() }
        }
        _ => Cell { text, ..Cell::default() },
    };

    let is_whole = value.bytes() < RETURNED_BYTES_MAX;
    Cell {
        attribute: Some(by.attributes[index].to_string()),
        literal: is_whole.then(|| literal.to_string()),
        ..cell
    }
}

pub(super) fn number_cell(kind: ColumnKind, number: Option<f64>) -> Cell {
    let Some(number) = number.filter(|number| number.is_finite()) else { return Cell::default() };
    let number = if number.fract() == 0.0 { number } else { (number * NUMBER_PARTS).round() / NUMBER_PARTS };

    let text = match kind {
        ColumnKind::Duration => duration(number as u64),
        // An objective may be 99.995 %.
        ColumnKind::Share => format!("{} %", significant(100.0 * number, if number > 0.99 { 6 } else { 3 })),
        _ => number.to_string(),
    };
    Cell { text: Some(text), number: Some(number), ..Cell::default() }
}

fn time_cell(time: UnixNanos) -> Cell {
    let millis = time.as_millis();
    Cell {
        text: Some(rfc_3339(UnixNanos::from_millis(millis))),
        number: Some(millis as f64),
        ..Cell::default()
    }
}
