//! Converts columns to span messages, one column after the other, because most attribute columns have few values.

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::{Int32Type, Int64Type, TimestampNanosecondType, UInt32Type};
use vivace_model::schema::{self, AttributeScope};
use vivace_proto::otlp::trace::{Span, Status};

use super::list_columns::{AttributeLists, read_events, read_links};
use super::value_column::{attribute, ids, numbers, promoted, text};
use crate::ColumnError;

/// The span of each row.
pub(super) fn read(batch: &RecordBatch) -> Result<Vec<Span>, ColumnError> {
    let mut spans = read_ids(batch)?;
    read_times(batch, &mut spans)?;
    read_texts(batch, &mut spans)?;
    read_numbers(batch, &mut spans)?;
    read_attributes(batch, &mut spans)?;
    read_events(batch, &mut spans)?;
    read_links(batch, &mut spans)?;
    Ok(spans)
}

fn read_ids(batch: &RecordBatch) -> Result<Vec<Span>, ColumnError> {
    let required =
        |name: &'static str, bytes| ids(batch, name, bytes)?.ok_or_else(|| ColumnError::missing(name));
    let trace_ids = required(schema::TRACE_ID, 16)?;
    let span_ids = required(schema::SPAN_ID, 8)?;
    let parents = ids(batch, schema::PARENT_SPAN_ID, 8)?;
    let rows = 0..batch.num_rows();
    Ok(rows
        .map(|row| Span {
            trace_id: trace_ids.value(row).to_vec(),
            span_id: span_ids.value(row).to_vec(),
            parent_span_id: parents
                .filter(|parents| parents.is_valid(row))
                .map_or_else(Vec::new, |parents| parents.value(row).to_vec()),
            status: Some(Status::default()),
            ..Span::default()
        })
        .collect())
}

fn read_times(batch: &RecordBatch, spans: &mut [Span]) -> Result<(), ColumnError> {
    let starts = numbers::<TimestampNanosecondType>(batch, schema::START_TIME)?;
    let durations = numbers::<Int64Type>(batch, schema::DURATION_NANOS)?;
    let reported = numbers::<TimestampNanosecondType>(batch, schema::REPORTED_END_TIME)?;
    for (row, span) in spans.iter_mut().enumerate() {
        // The signed columns have the bits of OTLP's unsigned times.
        span.start_time_unix_nano = starts.map_or(0, |starts| starts.value(row) as u64);
        let duration = durations.map_or(0, |durations| durations.value(row) as u64);
        let reported = reported.filter(|ends| ends.is_valid(row)).map(|ends| ends.value(row) as u64);
        // Older blocks have no reported ends but negative durations.
        span.end_time_unix_nano =
            reported.unwrap_or_else(|| span.start_time_unix_nano.wrapping_add(duration));
    }
    Ok(())
}

fn read_texts(batch: &RecordBatch, spans: &mut [Span]) -> Result<(), ColumnError> {
    let mut read = |name: &str, set: fn(&mut Span, String)| -> Result<(), ColumnError> {
        if let Some(column) = text(batch, name)? {
            for row in column.rows() {
                set(&mut spans[row], column.text(row).unwrap_or_default().to_owned());
            }
        }
        Ok(())
    };
    read(schema::NAME, |span, name| span.name = name)?;
    read(schema::TRACE_STATE, |span, state| span.trace_state = state)?;
    read(schema::STATUS_MESSAGE, |span, message| span.status.get_or_insert_default().message = message)
}

fn read_numbers(batch: &RecordBatch, spans: &mut [Span]) -> Result<(), ColumnError> {
    if let Some(kinds) = numbers::<Int32Type>(batch, schema::KIND)? {
        spans.iter_mut().zip(kinds.values()).for_each(|(span, &kind)| span.kind = kind);
    }
    if let Some(codes) = numbers::<Int32Type>(batch, schema::STATUS_CODE)? {
        let statuses = spans.iter_mut().map(|span| span.status.get_or_insert_default());
        statuses.zip(codes.values()).for_each(|(status, &code)| status.code = code);
    }
    let mut read = |name: &str, set: fn(&mut Span, u32)| -> Result<(), ColumnError> {
        if let Some(column) = numbers::<UInt32Type>(batch, name)? {
            spans.iter_mut().zip(column.values()).for_each(|(span, &number)| set(span, number));
        }
        Ok(())
    };
    read(schema::FLAGS, |span, flags| span.flags = flags)?;
    read(schema::DROPPED_ATTRIBUTES_COUNT, |span, dropped| span.dropped_attributes_count = dropped)?;
    read(schema::DROPPED_EVENTS_COUNT, |span, dropped| span.dropped_events_count = dropped)?;
    read(schema::DROPPED_LINKS_COUNT, |span, dropped| span.dropped_links_count = dropped)
}

fn read_attributes(batch: &RecordBatch, spans: &mut [Span]) -> Result<(), ColumnError> {
    let (columns, mut counts) = (promoted(batch, AttributeScope::Span)?, vec![0; spans.len()]);
    columns.iter().flat_map(|(_, column)| column.rows()).for_each(|row| counts[row] += 1);
    spans.iter_mut().zip(counts).for_each(|(span, count)| span.attributes.reserve_exact(count));
    for (key, column) in columns {
        for row in column.rows() {
            spans[row].attributes.push(attribute(key, column.value(row)));
        }
    }
    if let Some(overflow) = AttributeLists::of(batch, AttributeScope::Span.overflow())? {
        for (row, span) in spans.iter_mut().enumerate() {
            overflow.read(row, &mut span.attributes)?;
        }
    }
    Ok(())
}
