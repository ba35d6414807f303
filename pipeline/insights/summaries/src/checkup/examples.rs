//! Searches for an example of each finding that comes from counts, which keep few trace ids.

use std::time::Duration;

use vivace_api::checkup::Check;
use vivace_api::explain::Example;
use vivace_query::{QueryError, Reports, SearchRequest};
use vivace_traceql_evaluation::TraceOrder;

use crate::Scope;

/// Maximum number of findings of a check that get a search. The others still have their query.
const SEARCHES_MAX: usize = 5;
/// A younger trace may look broken only because some of its spans are still on the way.
const SETTLED_AFTER: Duration = Duration::from_secs(30);

pub(super) async fn add(scope: &Scope, checks: &mut [Check]) -> Result<(), QueryError> {
    for check in checks {
        for finding in check.findings.iter_mut().take(SEARCHES_MAX) {
            if let Some(query) = &finding.query {
                finding.example = search(scope, query).await?;
            }
        }
    }
    Ok(())
}

async fn search(scope: &Scope, query: &str) -> Result<Option<Example>, QueryError> {
    let settled = scope.now().before(SETTLED_AFTER).min(scope.range.end).max(scope.range.start);

    for range in [scope.range.start..settled, settled..scope.range.end] {
        if range.is_empty() {
            continue;
        }

        let request = SearchRequest {
            query: scope.engine.parse(&scope.caller, query).await?,
            order: TraceOrder::Newest,
            limit: 1,
            spans_max: 1,
            range: Some(range),
        };
        // Any match will do, so what the search has left out is no gap of the check-up.
        let found = scope.engine.search(&scope.caller, request, Reports::none()).await?;
        if let Some(trace) = found.value.first()
            && let Some(span) = trace.spansets.iter().flat_map(|set| &set.spans).next()
        {
            return Ok(Some(Example {
                trace_id: hex::encode(&trace.trace_id),
                span_id: hex::encode(&span.span_id),
            }));
        }
    }
    Ok(None)
}
