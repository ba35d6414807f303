//! The table of spans.

use vivace_api::table::{Row, Table};
use vivace_proto::internal::RowsKind;
use vivace_query::{QueryError, RowsRequest, compute};
use vivace_traceql_results::SpanRow;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Pipeline, Stage};

use super::cells::{list_column, value_cell};
use super::request::{TableRequest, View};
use crate::Scope;
use crate::by::{By, first_value};

pub(super) async fn table(scope: &Scope, mut request: TableRequest) -> Result<Table, QueryError> {
    let mut shown = vec![
        By::built_in("start", [Intrinsic::StartTime.into()]),
        By::built_in("service", [Attribute::service()]),
        By::built_in("name", [Intrinsic::Name.into()]),
        By::built_in("duration", [Intrinsic::Duration.into()]),
        By::built_in("status", [Intrinsic::Status.into()]),
    ];
    request.columns.retain(|chosen| shown.iter().all(|fixed| fixed.name != chosen.name));
    shown.extend_from_slice(&request.columns);

    let columns: Vec<_> = shown.iter().map(list_column).collect();
    let sorted_by = shown[request.sorted_column(&columns, "start")?].clone();
    let attributes = [&sorted_by].into_iter().chain(&shown).flat_map(|column| column.attributes.clone());
    let spans = first_spans(scope, &request, attributes.collect()).await?;

    let query = with_columns(scope.narrow(request.spans), &request.columns).to_string();
    let limit = request.limit as usize;
    compute(move || {
        let more = spans.len() > limit;
        let rows = spans.into_iter().take(limit).map(|span| row(&span, &shown)).collect();
        Ok(Table { columns, rows, sort: sorted_by.name, more, query, ..Table::default() })
    })
    .await
}

/// The first spans by the first of the columns. One beyond the limit shows that there are more.
pub(super) async fn first_spans(
    scope: &Scope,
    request: &TableRequest,
    columns: Vec<Attribute>,
) -> Result<Vec<SpanRow>, QueryError> {
    let kind = RowsKind {
        limit: request.limit + 1,
        ascending: request.ascending,
        one_per_trace: request.view == View::Traces,
    };
    let rows =
        RowsRequest { spans: scope.narrow(request.spans.clone()), columns, kind, range: scope.range.clone() };
    Ok(scope.note(scope.engine.rows(&scope.caller, rows).await?))
}

/// `spans | select(columns)`
pub(super) fn with_columns(mut spans: Pipeline, columns: &[By]) -> Pipeline {
    if !columns.is_empty() {
        spans
            .stages
            .push(Stage::Select(columns.iter().flat_map(|column| column.attributes.clone()).collect()));
    }
    spans
}

fn row(span: &SpanRow, columns: &[By]) -> Row {
    // The first value has only sorted the span.
    let mut position = 1;
    let mut cells = Vec::new();
    for column in columns {
        let values = span.values.iter().skip(position).take(column.attributes.len());
        cells.push(value_cell(column, first_value(values)));
        position += column.attributes.len();
    }

    Row {
        cells,
        query: None,
        trace_id: Some(hex::encode(&span.trace_id)),
        span_id: Some(hex::encode(&span.span_id)),
    }
}
