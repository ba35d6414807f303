//! Where a duration lies among the spans of the same service, operation and statement.

use schemars::JsonSchema;
use serde::Serialize;
use vivace_keyword_parser::escaped;
use vivace_model::conventions::{STATEMENT, statement_label};
use vivace_query::{Groups, Measures, QueryError};
use vivace_trace::roles::without_ids;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Literal, Pipeline};

use crate::{Latency, Scope};

/// The pattern for a literal, a parameter or a list of these: it has letters only within quotes.
const LITERALS: &str = "('[^']*'|[^a-zA-Z'])+";
/// The pattern for white space or a comment around a statement, as sqlcommenter adds it.
const COMMENTS: &str = r"(\s|/\*.*\*/|--[^\n]*)";
/// The pattern for a space of a label. It may have been a comment, such as a hint for the optimiser.
const BETWEEN_WORDS: &str = r"\s+(/\*.*\*/\s*)?";

/// The spans of an operation, and how many of them are faster than a duration.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Peers {
    /// The number of spans.
    peers: u64,
    /// How many of them are shorter than `duration`.
    faster: u64,
    /// Their median duration, in nanoseconds.
    p50: u64,
    /// Their 95th percentile, in nanoseconds.
    p95: u64,
    /// TraceQL that finds them.
    query: String,
}

/// The peers of a span that took `nanos`. Without a kind, spans of all kinds count. A statement counts if it
/// is SQL.
pub async fn peers(
    scope: Scope,
    service: &str,
    name: &str,
    kind: Option<Kind>,
    statement: Option<&str>,
    nanos: i64,
) -> Result<Peers, QueryError> {
    // No other span has a name with the same id.
    let operation = without_ids(name);
    let field = if operation == name { Intrinsic::Name } else { Intrinsic::Operation };

    let mut conditions = vec![Attribute::service().equals(service), field.equals(&*operation)];
    if let Some(kind) = kind {
        conditions.push(Intrinsic::Kind.equals(kind));
    }
    if let Some(label) = statement.and_then(statement_label) {
        conditions.push(has_statement(&label));
    }
    let peer_spans = Pipeline::filter(conditions.clone());
    let query = scope.narrow(peer_spans.clone()).to_string();

    conditions.push(Intrinsic::Duration.op(BinaryOp::Less, Literal::Duration(nanos)));
    let faster_spans = Pipeline::filter(conditions);

    // Retention may have left only the slow and the failed peers.
    let complete_since = scope.complete_time(&(scope.range.start.0..scope.range.end.0)).since;
    if complete_since >= scope.range.end {
        return Ok(Peers { peers: 0, faster: 0, p50: 0, p95: 0, query });
    }
    let scope = scope.during(scope.range.start.max(complete_since)..scope.range.end);

    let mut aggregate = scope.aggregate();
    let all = aggregate.group(peer_spans, &[], Measures { errors: false, ..Measures::latency() });
    let faster = aggregate.count(faster_spans, &[]);

    let read = move |groups: &Groups| {
        let Latency { requests, p50, p95, .. } = Latency::of(&groups.total(all));
        Peers { peers: requests, faster: groups.total(faster).count, p50, p95, query }
    };
    scope.read(aggregate, read).await
}

/// The condition that a span's statement has this label.
fn has_statement(label: &str) -> FieldExpr {
    let words = escaped(label).replace(r"\?", LITERALS).replace(' ', BETWEEN_WORDS).replace('…', ".*");
    let pattern = format!("(?s){COMMENTS}*{words}{COMMENTS}*");

    FieldExpr::any(STATEMENT.iter().map(|key| Attribute::span(key).op(BinaryOp::Matches, pattern.as_str())))
}
