//! The small search by which words learn what their spans are like.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_proto::internal::FoundSpan;
use vivace_query::{QueryError, Reports, SearchRequest};
use vivace_summaries::Scope;
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Pipeline, Query};

/// Number of traces that are looked at. A search stops once it has them.
const TRACES: u32 = 10;
/// Maximum number of spans that are looked at in each trace.
const SPANS_MAX: u32 = 10;

/// The matches in the newest traces, with the attributes that the query names.
pub(super) async fn newest_spans(
    scope: &Scope,
    spans: Pipeline,
    range: Option<Range<UnixNanos>>,
) -> Result<Vec<FoundSpan>, QueryError> {
    let query = Query::from(spans).into();
    let request =
        SearchRequest { query, order: TraceOrder::Newest, limit: TRACES, spans_max: SPANS_MAX, range };
    let answer = scope.engine.search(&scope.caller, request, Reports::none()).await?;

    let spansets = scope.note(answer).into_iter().flat_map(|trace| trace.spansets);
    Ok(spansets.flat_map(|spanset| spanset.spans).collect())
}
