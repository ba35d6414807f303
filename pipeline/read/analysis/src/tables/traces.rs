//! The table of traces. The newest and the slowest are an ordinary search. For any other order, each trace ranks as its
//! first matching span, and a search for the ids of those spans follows.

use vivace_api::table::{Cell, Column, ColumnKind, Row, Table};
use vivace_proto::internal::{FoundSpan, FoundTrace};
use vivace_query::{QueryError, Reports, SearchRequest, compute};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Query};
use vivace_traceql::{LabelKey, SpanRow, TraceOrder};

use super::cells::{column, list_column, number_cell, value_cell};
use super::request::TableRequest;
use super::spans::{first_spans, with_columns};
use crate::Scope;
use crate::by::{By, first_value};

/// The value of a chosen column is looked for in this many matching spans: all that a search returns.
const SEARCHED_SPANS: u32 = 100;

/// The columns of the table.
struct Layout {
    /// Start, service, name and duration.
    fixed: [By; 4],
    chosen: Vec<By>,
    is_masked: bool,
}

pub(super) async fn table(scope: &Scope, request: TableRequest) -> Result<Table, QueryError> {
    let layout = Layout::new(&request, scope.caller.is_masked());
    let columns = layout.columns();
    let sort = columns[request.sorted_column(&columns, "start")?].key.clone();
    let spans = scope.narrow(request.spans.clone());
    let query = with_columns(spans.clone(), &layout.chosen).to_string();

    let mut ranking = Vec::new();
    let traces = match (sort.as_str(), request.ascending) {
        ("start", false) => layout.search(scope, spans, TraceOrder::Newest, request.limit).await?,
        ("duration", false) => layout.search(scope, spans, TraceOrder::Slowest, request.limit).await?,
        _ => {
            ranking = first_spans(scope, &request, layout.attributes_of(&sort)).await?;
            let ids =
                ranking.iter().map(|span| Intrinsic::TraceId.equals(hex::encode(&span.trace_id).as_str()));
            let of_ranked = spans.and(FieldExpr::any(ids));
            layout.search(scope, of_ranked, TraceOrder::Newest, request.limit).await?
        }
    };

    compute(move || {
        let place_of = |trace: &FoundTrace| ranking.iter().position(|span| span.trace_id == trace.trace_id);
        let mut ranked: Vec<_> = traces.iter().map(|trace| (place_of(trace), trace)).collect();
        ranked.sort_by_key(|(place, _)| *place);
        ranked.truncate(request.limit as usize);

        let rows =
            ranked.iter().map(|(place, trace)| layout.row(trace, &sort, place.map(|place| &ranking[place])));
        Ok(Table {
            columns,
            rows: rows.collect(),
            sort,
            more: traces.len() > ranked.len(),
            query,
            ..Table::default()
        })
    })
    .await
}

impl Layout {
    fn new(request: &TableRequest, is_masked: bool) -> Self {
        let fixed = [
            By::built_in("start", [Intrinsic::StartTime.into()]),
            By::built_in("service", [Intrinsic::RootServiceName.into()]),
            By::built_in("name", [Intrinsic::RootName.into()]),
            By::built_in("duration", [Intrinsic::TraceDuration.into()]),
        ];

        let mut chosen = request.columns.clone();
        chosen.retain(|column| fixed.iter().all(|fixed| fixed.name != column.name));
        Self { fixed, chosen, is_masked }
    }

    fn columns(&self) -> Vec<Column> {
        let mut columns = Vec::new();
        for fixed in &self.fixed {
            let is_forbidden = self.is_masked && fixed.attributes[0].reveals_other_spans();
            columns.push(Column { sortable: !is_forbidden, ..list_column(fixed) });
        }

        columns.extend(
            ["spans", "errors"].map(|key| Column { sortable: false, ..column(key, ColumnKind::Number) }),
        );
        columns.extend(self.chosen.iter().map(list_column));
        columns
    }

    fn attributes_of(&self, key: &str) -> Vec<Attribute> {
        let column = self.fixed.iter().chain(&self.chosen).find(|column| column.name == key);
        column.map(|column| column.attributes.clone()).unwrap_or_default()
    }

    /// One trace beyond the limit shows that there are more.
    async fn search(
        &self,
        scope: &Scope,
        spans: Pipeline,
        order: TraceOrder,
        limit: u32,
    ) -> Result<Vec<FoundTrace>, QueryError> {
        let request = SearchRequest {
            query: Query::from(with_columns(spans, &self.chosen)).into(),
            order,
            limit: limit + 1,
            spans_max: if self.chosen.is_empty() { 1 } else { SEARCHED_SPANS },
            range: Some(scope.range.clone()),
        };
        Ok(scope.note(scope.engine.search_so_far(&scope.caller, request, Reports::none()).await?))
    }

    /// A sorted attribute shows the value by which the trace was ranked.
    fn row(&self, trace: &FoundTrace, sort: &str, ranked_by: Option<&SpanRow>) -> Row {
        let mut cells = self.summary_cells(trace);
        for column in &self.chosen {
            let values = match ranked_by.filter(|_| column.name == sort) {
                Some(span) => span.values.clone(),
                None => column.attributes.iter().map(|attribute| first_match(trace, attribute)).collect(),
            };
            cells.push(value_cell(column, first_value(&values)));
        }

        let span_id = matching_spans(trace).next().map(|span| hex::encode(&span.span_id));
        Row { cells, query: None, trace_id: Some(hex::encode(&trace.trace_id)), span_id }
    }

    fn summary_cells(&self, trace: &FoundTrace) -> Vec<Cell> {
        let summary = trace.summary.clone().unwrap_or_default();
        let (start, duration) = summary.start_and_duration();
        let root = summary.root.unwrap_or_default();

        let text = |text: String| if text.is_empty() { LabelKey::Nil } else { LabelKey::Text(text.into()) };
        let values = [
            LabelKey::Int(start.cast_signed()),
            text(root.service),
            text(root.name),
            LabelKey::Duration(duration.cast_signed()),
        ];
        let mut cells: Vec<_> = self
            .fixed
            .iter()
            .zip(&values)
            .map(|(column, value)| value_cell(column, first_value([value])))
            .collect();

        let spans = summary.services.iter().map(|service| f64::from(service.spans)).sum();
        let errors = summary.services.iter().map(|service| f64::from(service.errors)).sum();
        cells.push(number_cell(ColumnKind::Number, Some(spans)));
        cells.push(number_cell(ColumnKind::Number, (!self.is_masked).then_some(errors)));
        cells
    }
}

fn matching_spans(trace: &FoundTrace) -> impl Iterator<Item = &FoundSpan> {
    trace.spansets.iter().flat_map(|spanset| &spanset.spans)
}

/// The value of the first matching span that has the attribute.
fn first_match(trace: &FoundTrace, attribute: &Attribute) -> LabelKey {
    let mut labels = matching_spans(trace).flat_map(|span| &span.attributes);
    LabelKey::of_message(
        labels.find(|label| label.name == attribute.answer_key()).and_then(|label| label.value.clone()),
    )
}
