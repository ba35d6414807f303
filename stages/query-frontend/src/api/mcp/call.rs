//! A call of a tool: who asks, and the arguments that many tools have: times, queries and ids.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use vivace_block::Excerpt;
use vivace_human::PastedTrace;
use vivace_human::outline::{Outline, WaitRows};
use vivace_memory::{Part, Permit};
use vivace_model::{SpanId, TenantId, TraceId, UnixNanos};
use vivace_traceql::ast::{Body, FieldExpr, Query, SpansetExpr, Stage};
use vivace_traceql::{TraceOrder, compile_bytes, parse};

use super::arguments::{Arguments, Parameter};
use super::measure::during;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::hints::Outcome;
use crate::api::common::lookup::{Lookup, pasted_trace, span_id};
use crate::api::common::params;
use crate::api::common::requests::{Asked, TracesRequest};
use crate::api::common::summaries::scanner::Scanner;
use crate::api::common::visible::Visible;
use crate::compute::compute_over;
use crate::query::{Reports, TraceByIdResult};

pub(super) const START: Parameter =
    Parameter::text("start", "now-15m, 2d or 2026-01-31T12:00:00Z. Default: an hour before end");
pub(super) const END: Parameter = Parameter::text("end", "As start. Default: now");
pub(super) const TRACE_ID: Parameter = Parameter::text("trace_id", "The trace's id, or its start").required();

const DEFAULT_LOOKBACK: Duration = Duration::from_secs(3600);
/// Smaller numbers are not taken for times.
const UNIX_TIME_MIN: u32 = 100_000_000;

/// A call of a tool.
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    pub(super) tenants: Vec<TenantId>,
    pub(super) visible: Visible,
    pub(super) arguments: Arguments,
    /// When it began.
    pub(super) now: UnixNanos,
}

impl Call {
    pub(super) fn time(&self, parameter: Parameter) -> Result<Option<UnixNanos>, QueryError> {
        let read = |text: &str| match text.parse::<u32>() {
            // More likely minutes or a year than a time in 1970.
            Ok(number @ ..UNIX_TIME_MIN) => {
                Err(QueryError::Invalid(format!("{} needs a unit, as in {number}m", parameter.name)))
            }
            _ => params::time(parameter.name, text, self.now),
        };
        self.arguments.text(parameter).map(read).transpose()
    }

    /// From [`START`] to [`END`].
    pub(super) fn range(&self) -> Result<Range<UnixNanos>, QueryError> {
        let end = self.time(END)?.unwrap_or(self.now);
        let range = self.time(START)?.unwrap_or_else(|| end.before(DEFAULT_LOOKBACK))..end;
        if range.is_empty() {
            return Err(QueryError::Invalid(format!(
                "start must be before end, but the range is {}",
                during(&range)
            )));
        }
        Ok(range)
    }

    pub(super) fn scanner(&self) -> Result<Scanner, QueryError> {
        Ok(Scanner::new(&self.api, self.tenants.clone(), self.visible.clone(), self.range()?))
    }

    /// Any query; by default that for all spans. A condition may come without its braces.
    pub(super) async fn query(&self, parameter: Parameter) -> Result<Query, QueryError> {
        let query = self.arguments.text(parameter).unwrap_or("{ }");
        let text = query.to_owned();
        let read = move || {
            let parsed = parse(&text).or_else(|error| parse(&format!("{{ {text} }}")).map_err(|_| error));
            let problem = |error| format!("{}: {error}", parameter.name);
            parsed.map_err(|error| QueryError::Unparsed { problem: problem(error), advice: String::new() })
        };
        let parsed = compute_over(compile_bytes(query), read).await;
        self.api.with_advice(self.asked(query)?, parsed).await
    }

    /// Why a query has found nothing, or is suspicious.
    pub(super) async fn hints(&self, query: &str, outcome: Outcome<'_>) -> Result<Vec<String>, QueryError> {
        Ok(self.api.hints(self.asked(query)?, outcome).await)
    }

    fn asked<'a>(&'a self, query: &'a str) -> Result<Asked<'a>, QueryError> {
        Ok(Asked { tenants: &self.tenants, visible: &self.visible, query, range: Some(self.range()?) })
    }

    /// A query that finds spans.
    pub(super) async fn search(&self, parameter: Parameter) -> Result<Query, QueryError> {
        let query = self.query(parameter).await?;
        if matches!(query.body, Body::Metrics(_)) {
            let name = parameter.name;
            return Err(QueryError::Invalid(format!(
                "{name} must find spans; give functions such as rate() to the tool metrics"
            )));
        }
        Ok(query)
    }

    /// A query that is one filter.
    pub(super) async fn filter(&self, parameter: Parameter) -> Result<FieldExpr, QueryError> {
        if let Body::Spans(pipeline) = self.query(parameter).await?.body
            && let [Stage::Spansets(SpansetExpr::Filter(filter))] = &pipeline.stages[..]
        {
            return Ok(filter.clone());
        }
        Err(QueryError::Invalid(format!(
            "{} must be a single filter, such as {{ status = error }}",
            parameter.name
        )))
    }

    pub(super) fn span_id(&self, parameter: Parameter) -> Result<SpanId, QueryError> {
        span_id(self.arguments.text(parameter).unwrap_or_default())
    }

    /// The trace of [`TRACE_ID`]. A short id that no trace has is the start of an id of the last hour.
    pub(super) async fn lookup(&self) -> Result<Lookup, QueryError> {
        let pasted = pasted_trace(self.arguments.text(TRACE_ID).unwrap_or_default())?;
        let lookup =
            Lookup { tenants: self.tenants.clone(), trace_id: pasted.id(), range: None, crop: false };
        let Some(query) = pasted.prefix_query() else { return Ok(lookup) };
        let (exact, _) = self.find_outline(&lookup).await?;
        if exact.spans > 0 || exact.message().is_some() {
            return Ok(lookup);
        }
        let request = TracesRequest {
            query,
            order: TraceOrder::Newest,
            limit: PastedTrace::PREFIX_LIMIT,
            spans_max: 1,
            range: Some(self.now.before(DEFAULT_LOOKBACK)..self.now),
            visible: self.visible.clone(),
        };
        let found = Box::pin(self.api.search(self.tenants.clone(), &request, Reports::none())).await?;
        let ids: Vec<_> =
            found.traces.iter().filter_map(|trace| TraceId::new(&trace.trace_id).ok()).collect();
        let trace_id = pasted.only_of(&ids).map_err(|error| QueryError::Invalid(error.to_string()))?;
        Ok(Lookup { trace_id, ..lookup })
    }

    async fn find_outline(&self, lookup: &Lookup) -> Result<(TraceByIdResult, Outline), QueryError> {
        let query = self.api.queries.finder.outline(
            lookup.queries(Excerpt::Outline),
            self.visible.filter(),
            WaitRows::Included,
        );
        lookup.limited(&self.api, Box::pin(query)).await
    }

    /// The outline of a trace that has spans, and `row_bytes` of memory for each of them.
    pub(super) async fn outline(
        &self,
        lookup: &Lookup,
        row_bytes: usize,
    ) -> Result<(TraceByIdResult, Outline, Permit), QueryError> {
        let (found, outline) = self.find_outline(lookup).await?;
        if found.spans == 0 {
            return Err(absent(
                &found,
                format!("there is no trace {}; the tool search finds ids", lookup.trace_id),
            ));
        }
        let memory = self.api.memory.reserve(Part::Answers, found.spans * row_bytes)?;
        Ok((found, outline, memory))
    }
}

/// The error for what was not found; it may be in a part of the trace that is missing.
pub(super) fn absent(found: &TraceByIdResult, text: String) -> QueryError {
    match found.message() {
        None => QueryError::Invalid(text),
        Some(message) if found.truncated.is_some() => QueryError::TooLarge(message),
        Some(message) => QueryError::Damaged(message),
    }
}
