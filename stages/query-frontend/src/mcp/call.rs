//! A call of a tool: who asks, and the arguments that many tools have: times, queries and ids.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use vivace_api::Suggestion;
use vivace_api::resolve::{Resolution, TypedKind};
use vivace_endpoint::api::Api;
use vivace_endpoint::request::lookup::{pasted_trace, span_id};
use vivace_endpoint::request::params;
use vivace_endpoint::request::params::DEFAULT_LOOKBACK;
use vivace_input::{PastedTrace, ResourceScope};
use vivace_model::{SpanId, TraceId, UnixNanos};
use vivace_query::{
    Caller, InvalidQuery, QueryError, QueryResult, Reports, SearchRequest, Tags, Trace, TraceRequest,
    compute_over,
};
use vivace_suggestions::QueryOutcome;
use vivace_summaries::Scope;
use vivace_trace::outline::{Outline, WaitRows};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Body, FieldExpr, Pipeline, Query, SpansetExpr, Stage};
use vivace_traceql_syntax::{compile_bytes, parse};

use super::answer::ToolOutput;
use super::arguments::{Arguments, Parameter};
use super::data::sentence;
use super::measure::during;

pub(super) const START: Parameter =
    Parameter::text("start", "now-15m, 2d or 2026-01-31T12:00:00Z. Default: an hour before end");
pub(super) const END: Parameter = Parameter::text("end", "As start. Default: now");
pub(super) const ENVIRONMENT: Parameter = Parameter::text("environment", "Only this deployment environment");
pub(super) const SCOPE: Parameter = Parameter::text("scope", "Such as production,team=pay");
pub(super) const TRACE_ID: Parameter = Parameter::text("trace_id", "The trace's id, or its start").required();

/// The default window of a comparison. A longer one would dilute what has just begun.
pub(super) const WINDOW: Duration = Duration::from_mins(15);
/// Smaller numbers are not taken for times.
const UNIX_TIME_MIN: u32 = 100_000_000;

/// A call of a tool.
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    pub(super) arguments: Arguments,
    /// When it began.
    pub(super) now: UnixNanos,
    /// What the words and ids among the arguments meant. Those arguments are TraceQL now.
    pub(super) resolutions: Vec<(Parameter, Resolution)>,
}

impl Call {
    /// Begins the answer, and says in it what was searched for words and ids.
    pub(super) fn output(&self, title: &str, partial: Option<String>) -> ToolOutput {
        let mut output = ToolOutput::new(title, partial);

        for (parameter, resolution) in &self.resolutions {
            output.add(&format!("Searched as {}: {}", parameter.name, sentence(&resolution.query)));
            if let Some(absent) = resolution.traces.first().filter(|_| resolution.kind == TypedKind::Words) {
                output.add(&format!("There is no trace {}, so this was searched as text.", absent.trace_id));
            }
            if let Some(note) = &resolution.note {
                output.add(&format!("Note: {}", sentence(note)));
            }
            if let Some(message) = &resolution.message {
                output.note_partial(message.clone());
            }
        }
        output
    }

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

    pub(super) fn scope(&self) -> Result<Scope, QueryError> {
        Ok(Scope::of(&self.api, &self.caller, self.range()?).within(self.resources()?))
    }

    /// [`ENVIRONMENT`] and [`SCOPE`].
    pub(super) fn resources(&self) -> Result<ResourceScope, QueryError> {
        // The tool for the names of attributes has a parameter of this name for OpenTelemetry's scopes.
        let list = self.arguments.text(SCOPE).filter(|list| !Tags::SCOPES.contains(list));
        ResourceScope::parse(self.arguments.text(ENVIRONMENT), list)
            .map_err(|error| QueryError::Invalid(error.to_string()))
    }

    /// The query for the spans of these resources.
    pub(super) fn narrow(&self, mut query: Query) -> Result<Query, QueryError> {
        self.resources()?.narrow_query(&mut query);
        Ok(query)
    }

    /// As [`Self::query`], but the error has no advice.
    async fn parse(&self, parameter: Parameter) -> Result<Query, QueryError> {
        let query = self.arguments.text(parameter).unwrap_or("{ }");
        let text = query.to_owned();
        let read = move || {
            let parsed = parse(&text).or_else(|error| parse(&format!("{{ {text} }}")).map_err(|_| error));
            parsed
                .map_err(|error| InvalidQuery { parameter: Some(parameter.name), error, advice: None }.into())
        };
        compute_over(compile_bytes(query), read).await
    }

    /// Any query; by default that for all spans. A condition may come without its braces.
    pub(super) async fn query(&self, parameter: Parameter) -> Result<Query, QueryError> {
        let text = self.arguments.text(parameter).unwrap_or_default();
        let sent = self.api.sent(&self.caller, text, Some(self.range()?));

        match self.parse(parameter).await {
            Err(error) => Err(sent.with_advice(error).await),
            parsed => parsed,
        }
    }

    /// Why a query has found nothing, or is suspicious. It names the scope only if the query lacks its conditions.
    pub(super) async fn suggestions(
        &self,
        query: &str,
        outcome: QueryOutcome<'_>,
    ) -> Result<Vec<Suggestion>, QueryError> {
        let sent = self.api.sent(&self.caller, query, Some(self.range()?));
        let scope = self.resources()?;

        if outcome.is_empty()
            && let Some(outside) = sent.clone().outside_scope(scope.clone()).await
        {
            let advice = format!("{} The scope is {scope}; leave out scope and environment.", outside.text);
            return Ok(vec![advice.into()]);
        }
        Ok(sent.suggestions(outcome).await)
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

    /// The spans of such a query, if one is given.
    pub(super) async fn spans(&self, parameter: Parameter) -> Result<Option<Pipeline>, QueryError> {
        Ok(match self.search(parameter).await?.body {
            Body::Spans(spans) if self.arguments.text(parameter).is_some() => Some(spans),
            _ => None,
        })
    }

    /// A query that is one filter.
    pub(super) async fn filter(&self, parameter: Parameter) -> Result<FieldExpr, QueryError> {
        if let Body::Spans(pipeline) = self.query(parameter).await?.body
            && let [Stage::Spansets(SpansetExpr::Filter(filter))] = &pipeline.stages[..]
        {
            return Ok(filter.clone());
        }
        Err(QueryError::Invalid(format!(
            "{} must be a single filter, such as {{ status = error }}. Words that leave out traces are none",
            parameter.name
        )))
    }

    pub(super) fn span_id(&self, parameter: Parameter) -> Result<SpanId, QueryError> {
        span_id(self.arguments.text(parameter).unwrap_or_default())
    }

    /// The trace of [`TRACE_ID`]. A short id that no trace has is the start of an id of the last hour.
    pub(super) async fn lookup(&self) -> Result<TraceRequest, QueryError> {
        let pasted = pasted_trace(self.arguments.text(TRACE_ID).unwrap_or_default())?;
        let lookup = TraceRequest::new(pasted.id());
        let Some(query) = pasted.prefix_query() else { return Ok(lookup) };
        let Self { api, caller, .. } = self;
        let exact = api.engine.outline(caller, &lookup, WaitRows::Included).await?;
        if exact.value.spans > 0 || !exact.warnings.is_empty() {
            return Ok(lookup);
        }
        let request = SearchRequest {
            query: api.engine.parse(caller, &query).await?,
            order: TraceOrder::Newest,
            limit: PastedTrace::PREFIX_LIMIT,
            spans_max: 1,
            range: Some(self.now.before(DEFAULT_LOOKBACK)..self.now),
        };
        let found = api.engine.search(caller, request, Reports::none()).await?;
        let ids: Vec<_> = found.value.iter().filter_map(|trace| TraceId::new(&trace.trace_id).ok()).collect();
        let trace_id = pasted.only_of(&ids).map_err(|error| QueryError::Invalid(error.to_string()))?;
        Ok(TraceRequest::new(trace_id))
    }

    /// The outline of a trace that has spans, with `row_bytes` more of memory for each of them.
    pub(super) async fn outline(
        &self,
        lookup: &TraceRequest,
        row_bytes: usize,
    ) -> Result<QueryResult<Trace<Outline>>, QueryError> {
        let mut found = self.api.engine.outline(&self.caller, lookup, WaitRows::Included).await?;
        if found.value.spans == 0 {
            return Err(absent(
                &found,
                format!("there is no trace {}; the tool search finds ids", lookup.trace_id),
            ));
        }
        found.memory.grow(&self.api.memory, found.value.spans * row_bytes)?;
        Ok(found)
    }
}

/// The error for what was not found; it may be in a part of the trace that is missing.
pub(super) fn absent<T>(found: &QueryResult<T>, text: String) -> QueryError {
    found.warnings.require_complete().err().unwrap_or(QueryError::Invalid(text))
}
