//! A call of a tool: who asks, and the arguments that many tools have: times, queries and ids.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use vivace_block::Excerpt;
use vivace_memory::{Part, Permit};
use vivace_model::{IdError, TenantId, UnixNanos};
use vivace_traceql::ast::{Body, FieldExpr, Query, SpansetExpr, Stage};
use vivace_traceql::{compile_bytes, parse};

use super::arguments::{Arguments, Parameter};
use super::measure::during;
use super::times::parse_time;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::hints::Outcome;
use crate::api::common::lookup::{Lookup, parse_id};
use crate::api::common::requests::Asked;
use crate::api::common::summaries::scanner::Scanner;
use crate::api::common::visible::Visible;
use crate::compute::compute_over;
use crate::query::{Outline, TraceByIdResult};

pub(super) const START: Parameter =
    Parameter::text("start", "now-15m, 2d or 2026-01-31T12:00:00Z. Default: an hour before end");
pub(super) const END: Parameter = Parameter::text("end", "As start. Default: now");
pub(super) const TRACE_ID: Parameter = Parameter::text("trace_id", "The trace's id in hex").required();

const DEFAULT_LOOKBACK: Duration = Duration::from_secs(3600);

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
        let parse = |text| {
            parse_time(text, self.now).ok_or_else(|| {
                let name = parameter.name;
                QueryError::Invalid(format!(
                    "{name} must be like now, now-15m, 2d or 2026-01-31T12:00:00Z, not {text:?}"
                ))
            })
        };
        self.arguments.text(parameter).map(parse).transpose()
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

    pub(super) fn id<I: std::str::FromStr<Err = IdError>>(
        &self,
        parameter: Parameter,
    ) -> Result<I, QueryError> {
        let text = self.arguments.text(parameter).unwrap_or_default();
        parse_id(&text.trim_start_matches("0x").replace('-', ""))
    }

    /// The trace of [`TRACE_ID`].
    pub(super) fn lookup(&self) -> Result<Lookup, QueryError> {
        Ok(Lookup { tenants: self.tenants.clone(), trace_id: self.id(TRACE_ID)?, range: None, crop: false })
    }

    /// The outline of a trace that has spans, and `row_bytes` of memory for each of them.
    pub(super) async fn outline(
        &self,
        lookup: &Lookup,
        row_bytes: usize,
    ) -> Result<(TraceByIdResult, Outline, Permit), QueryError> {
        let query = self.api.queries.finder.outline(lookup.queries(Excerpt::Outline), self.visible.filter());
        let (found, outline) = lookup.limited(&self.api, Box::pin(query)).await?;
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
