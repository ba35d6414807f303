//! The matches of a query as a table of groups, spans or traces.
//! Owns: when a column is taken from the root. Does not own: CSV (vivace-api).
//! Guarantee: the rows are the first of all matches, unless the answer has a warning.

mod by_count;
mod cells;
mod groups;
mod llm_usage;
mod measure;
mod request;
mod spans;
mod traces;

use vivace_api::table::Table;
use vivace_model::schema::AttributeScope;
use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline, Target};

pub use self::request::{BY_MAX, COLUMNS_MAX, OPTIONAL_MEASURES, TableRequest, View, parse_columns};
use crate::Scope;
use crate::by::By;

/// The first rows of the spans in the scope.
pub async fn table(scope: Scope, mut request: TableRequest) -> Result<Table, QueryError> {
    request.prepare()?;

    // Only the warnings of the table that is returned count.
    let own_part = scope.part();
    let mut table = Box::pin(build(&own_part, request.clone())).await?;
    let blank: Vec<_> =
        request.value_columns().iter().filter(|column| is_blank(&table, column)).cloned().collect();

    // Often only the gateway knows the customer.
    let mut inherited = Vec::new();
    for column in &blank {
        if !may_inherit(&scope, column) {
            continue;
        }

        let is_in_later_rows = table.more && any_has(&scope, &request.spans, &column.attributes[0]).await?;
        if !is_in_later_rows {
            inherited.push(request.take_from_root(column));
        }
    }

    if !inherited.is_empty() {
        let root_part = scope.part();
        let with_roots = Box::pin(build(&root_part, request)).await?;
        if !inherited.iter().all(|column| is_blank(&with_roots, column)) {
            scope.note_part(&root_part);
            return Ok(with_roots);
        }
    }

    scope.note_part(&own_part);
    if let Some(column) = blank.first() {
        table.hint = column.hint(&scope).await.or(table.hint);
    }
    Ok(table)
}

async fn build(scope: &Scope, request: TableRequest) -> Result<Table, QueryError> {
    match request.view {
        View::Groups if llm_usage::is_requested(&request) => llm_usage::table(scope, request).await,
        View::Groups => groups::table(scope, request).await,
        View::Spans => spans::table(scope, request).await,
        View::Traces => traces::table(scope, request).await,
    }
}

/// Whether the table has rows, but no value of an attribute that the caller has spelled.
fn is_blank(table: &Table, column: &By) -> bool {
    let Some(index) = table.columns.iter().position(|shown| shown.key == column.name) else { return false };
    column.is_spelled
        && !table.rows.is_empty()
        && table.rows.iter().all(|row| row.cells[index].text.is_none())
}

/// The resource of a root would pass for that of the span, and a mask may hide the root.
fn may_inherit(scope: &Scope, column: &By) -> bool {
    let attribute = &column.attributes[0];
    let is_of_span =
        matches!(attribute.target, Target::Unscoped(_) | Target::Scoped(AttributeScope::Span, _));
    is_of_span && attribute.is_own() && !scope.caller.is_masked()
}

/// Whether one of the spans has the attribute. In a long range, a sample decides.
async fn any_has(scope: &Scope, spans: &Pipeline, attribute: &Attribute) -> Result<bool, QueryError> {
    let probe = scope.part().estimating(true);
    let mut aggregate = probe.aggregate();
    let having = aggregate.count(spans.clone().and(attribute.is_present()), &[]);
    probe.read(aggregate, move |groups| groups.total(having).count > 0).await
}
