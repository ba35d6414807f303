//! The table of traces. The newest and the slowest are an ordinary search. For any other order, each trace ranks by a
//! count (`by_count`) or as its first matching span, and a search for the ids of the first traces follows.

use vivace_api::table::{Cell, Column, ColumnKind, Row, Table};
use vivace_proto::internal::{FoundSpan, FoundTrace};
use vivace_query::{QueryError, Reports, SearchRequest, compute};
use vivace_traceql_evaluation::{COLUMNS_HINT, LabelKey, TraceOrder};
use vivace_traceql_results::stand_in_for_root;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Pipeline, Query, Target};

use super::by_count::{Counted, first_traces};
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

/// One of the first traces.
struct RankedTrace {
    id: Vec<u8>,
    /// Those of the sorted attribute in its first span; empty if a count has ranked it.
    values: Vec<LabelKey>,
}

pub(super) async fn table(scope: &Scope, request: TableRequest) -> Result<Table, QueryError> {
    let layout = Layout::new(&request, scope.caller.is_masked());
    let columns = layout.columns();
    let sort = columns[request.sorted_column(&columns, "start")?].key.clone();
    let mut spans = scope.narrow(request.spans.clone());
    let query = with_columns(spans.clone(), &layout.chosen).to_string();

    let order = match (sort.as_str(), request.ascending) {
        ("start", false) => Some(TraceOrder::Newest),
        ("duration", false) => Some(TraceOrder::Slowest),
        _ => None,
    };
    let mut ranking = Vec::new();
    if order.is_none() {
        ranking = Box::pin(layout.rank(scope, &request, &sort)).await?;
        let ids = ranking.iter().map(|trace| Intrinsic::TraceId.equals(hex::encode(&trace.id).as_str()));
        spans = spans.and(FieldExpr::any(ids));
    }
    let traces = layout.search(scope, spans, order.unwrap_or(TraceOrder::Newest), request.limit).await?;

    compute(move || {
        let place_of = |trace: &FoundTrace| ranking.iter().position(|ranked| ranked.id == trace.trace_id);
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
            ["spans", "errors"]
                .map(|key| Column { sortable: !self.is_masked, ..column(key, ColumnKind::Number) }),
        );
        columns.extend(self.chosen.iter().map(list_column));
        columns
    }

    async fn rank(
        &self,
        scope: &Scope,
        request: &TableRequest,
        sort: &str,
    ) -> Result<Vec<RankedTrace>, QueryError> {
        if let Some(column) = self.fixed.iter().chain(&self.chosen).find(|column| column.name == sort) {
            let spans = first_spans(scope, request, column.attributes.clone()).await?;
            return Ok(spans
                .into_iter()
                .map(|span| RankedTrace { id: span.trace_id, values: span.values })
                .collect());
        }

        let counted = if sort == "errors" { Counted::Errors } else { Counted::Spans };
        let ids = first_traces(scope, request, counted).await?;
        Ok(ids.into_iter().map(|id| RankedTrace { id, values: Vec::new() }).collect())
    }

    /// One trace beyond the limit shows that there are more.
    async fn search(
        &self,
        scope: &Scope,
        spans: Pipeline,
        order: TraceOrder,
        limit: u32,
    ) -> Result<Vec<FoundTrace>, QueryError> {
        let mut query = Query::from(with_columns(spans, &self.chosen));
        query.hints.push((COLUMNS_HINT.to_owned(), Literal::Bool(true)));

        let request = SearchRequest {
            query: query.into(),
            order,
            limit: limit + 1,
            spans_max: if self.chosen.is_empty() { 1 } else { SEARCHED_SPANS },
            range: Some(scope.range.clone()),
        };
        Ok(scope.note(scope.engine.search_so_far(&scope.caller, request, Reports::none()).await?))
    }

    /// A sorted attribute shows the value by which the trace was ranked.
    fn row(&self, trace: &FoundTrace, sort: &str, ranked_by: Option<&RankedTrace>) -> Row {
        let mut cells = self.summary_cells(trace);
        for column in &self.chosen {
            let values = match ranked_by.filter(|_| column.name == sort) {
                Some(ranked) => ranked.values.clone(),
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
        let root = stand_in_for_root(&summary).or(summary.root.as_ref()).cloned().unwrap_or_default();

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

        let spans = Counted::Spans.of(trace) as f64;
        let errors = Counted::Errors.of(trace) as f64;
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
    // A search returns these two as fields of a span, and not among its attributes.
    if let Some(span) = matching_spans(trace).next().filter(|_| attribute.is_own()) {
        match attribute.target {
            Target::Intrinsic(Intrinsic::Name) => return LabelKey::Text(span.name.as_str().into()),
            Target::Intrinsic(Intrinsic::Duration) => return LabelKey::Duration(span.duration.cast_signed()),
            _ => {}
        }
    }

    let mut labels = matching_spans(trace).flat_map(|span| &span.attributes);

    // Tempo ignores the hint, and leaves out the scope.
    let key = attribute.column_key();
    let label = labels.find(|label| label.name == key || label.name == attribute.answer_key());
    LabelKey::of_message(label.and_then(|label| label.value.clone()))
}
