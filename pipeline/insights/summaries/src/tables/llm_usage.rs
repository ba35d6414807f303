//! The table of groups for calls of language models. Plain sums would count an agent beside its calls, and know no
//! prices. Does not own: what is counted (`llm`).

use std::sync::Arc;

use vivace_api::table::{Cell, ColumnKind, Row, Table};
use vivace_query::QueryError;
use vivace_traceql_evaluation::Value;
use vivace_traceql_results::SortKey;
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Pipeline};

use super::cells::{column, number_cell};
use super::request::TableRequest;
use crate::Scope;
use crate::llm::{self, RankedGroups, Totals, ranked_usage};
use crate::name::Name;

/// The keys of the columns after the name, in the order of [`numbers`].
const KEYS: [&str; 7] =
    ["count", "errors", "inputTokens", "outputTokens", "tokens", "cost", "unpricedTokens"];

/// A table by model has the usage, unless it asks for what only ordinary groups have.
pub(super) fn is_requested(request: &TableRequest) -> bool {
    if !request.columns.is_empty() {
        return request.columns.iter().any(|column| is_usage(&column.name));
    }

    let has_sort = request.sort.as_deref().is_none_or(|key| key == "model" || KEYS.contains(&key));
    matches!(&request.by[..], [by] if by.name == "model") && request.target.is_none() && has_sort
}

fn is_usage(column: &str) -> bool {
    matches!(column, "cost" | "tokens")
}

pub(super) async fn table(scope: &Scope, request: TableRequest) -> Result<Table, QueryError> {
    let (key, by) = grouping(&request)?;
    let mut columns = vec![column(key, ColumnKind::Value)];
    columns.extend(KEYS.map(|key| column(key, ColumnKind::Number)));
    let sorted_column = request.sorted_column(&columns, "cost")?;

    let mapping = Arc::clone(&request.llm_mapping);
    let within = Some(request.spans.clone()).filter(|spans| *spans != Pipeline::filter([]));
    let query = scope.narrow(request.spans.clone()).to_string();
    // The span with the name may be above or below the matches.
    let all_spans = scope.narrow(Pipeline::filter([]));

    let finish = move |groups: RankedGroups, names: Vec<Attribute>| {
        let mut ranked: Vec<_> =
            groups.iter().map(|(name, totals)| (name.as_deref(), numbers(totals))).collect();
        ranked.sort_by_cached_key(|&(name, numbers)| {
            let value = match sorted_column.checked_sub(1) {
                Some(index) => numbers[index].map(Value::Float),
                None => name.and_then(|name| name.label().value()),
            };
            SortKey::new(value, request.ascending)
        });
        ranked.truncate(request.limit as usize);

        Table {
            sort: columns[sorted_column].key.clone(),
            columns,
            rows: ranked.iter().map(|(name, numbers)| row(*name, numbers, &names, &all_spans)).collect(),
            more: groups.len() > ranked.len(),
            total: Some(groups.len() as u64),
            query,
            ..Table::default()
        }
    };

    // Its passes are joined by trace, so all of them must see the same spans.
    let exact = scope.clone().estimating(false).extrapolating(false);
    ranked_usage(&exact, mapping, by, within, finish).await
}

/// The key of the first column, and what it has.
fn grouping(request: &TableRequest) -> Result<(&str, llm::By), QueryError> {
    let has_others = request.target.is_some() || request.columns.iter().any(|column| !is_usage(&column.name));
    match &request.by[..] {
        [] if !has_others => Ok(("model", llm::By::Model)),
        [by] if !has_others => {
            Ok((&by.name, by.name.parse().unwrap_or_else(|_| llm::By::Attributes(by.attributes.clone()))))
        }
        _ => Err(QueryError::Invalid(
            "tokens and cost are grouped by one attribute, and have neither a target nor further columns"
                .into(),
        )),
    }
}

const fn numbers(totals: &Totals) -> [Option<f64>; KEYS.len()] {
    [
        Some(totals.calls as f64),
        Some(totals.errors as f64),
        Some(totals.input_tokens as f64),
        Some(totals.output_tokens as f64),
        Some(totals.tokens() as f64),
        totals.cost,
        Some(totals.unpriced_tokens as f64),
    ]
}

fn row(name: Option<&Name>, numbers: &[Option<f64>], attributes: &[Attribute], spans: &Pipeline) -> Row {
    let mut first = Cell { text: name.map(|name| name.text.clone()), ..Cell::default() };
    if let (Some(name), [attribute]) = (name, attributes) {
        first.attribute = Some(attribute.to_string());
        first.literal = Some(name.label().literal().to_string());
    }

    let mut cells = vec![first];
    cells.extend(numbers.iter().map(|number| number_cell(ColumnKind::Number, *number)));

    let has_name = name.map(|name| FieldExpr::any(attributes.iter().map(|attribute| name.is_in(attribute))));
    Row { cells, query: has_name.map(|condition| spans.clone().and(condition).to_string()), ..Row::default() }
}
