//! Keyword search: resolves what somebody has typed into TraceQL, or into traces. The parser is pure, so this crate
//! looks up the names that it has missed, and parses again.
//!
//! Owns: looking up the names and values that words need, whether an id has a trace, and how slow `payment slow` is.
//! Does not own: the rules of words (vivace-keyword-parser) and of ids (vivace-input).
//! Guarantee: it knows only what the engine shows the caller. If a lookup fails, the answer says so, and has what the
//! words mean without it.

mod groups;
mod newest;
mod outcomes;
pub mod routes;
#[cfg(test)]
mod tests;
mod values;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jiff::tz::TimeZone;
use vivace_api::resolve::{Resolution, TraceReference, TypedKind};
use vivace_input::{NamedTrace, ResourceScope};
use vivace_keyword_parser::{KnownNames, Lookup, NamedRange, TimeRange, Typed, Words, WordsError};
use vivace_model::UnixNanos;
use vivace_proto::internal::FoundTags;
use vivace_proto::internal::label_value::Value;
use vivace_query::{
    Caller, Engine, QueryError, QueryResult, Reports, Tags, TagsRequest, TraceRequest, Warnings, compute,
};
use vivace_suggestions::names::found_attributes;
use vivace_summaries::Scope;
use vivace_summaries::latency::{rounded_down, tally_of};
use vivace_summaries::roles::{latency_flags, requests_of};
use vivace_trace::outline::WaitRows;
use vivace_traceql_syntax::TEXT_BYTES_MAX;
use vivace_traceql_syntax::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline};

use self::values::ValueSearch;

/// Words are compared with so many attributes of each scope, and so many values of an attribute.
const NAMES_MAX: u32 = 5000;
/// Where the p95 comes from if the search has no time range.
const LATENCY_LOOKBACK: Duration = Duration::from_hours(1);
/// A quantile is only within 2 %, so more digits would be noise.
const THRESHOLD_DIGITS: u32 = 2;

const WITHOUT_NAMES: &str = "not all names could be read, so some words may be searched as text";
const WITHOUT_OUTCOMES: &str = "the outcomes could not be counted, so only a status marks a failure";
const WITHOUT_ROOTS: &str = "the roots of traces could not be searched, so one span must match all words";
const WITHOUT_ROLES: &str = "requests could not be told from other spans, so all spans are grouped";
const WITHOUT_P95: &str = "the p95 of the service could not be read, so its quick spans match, too";

/// A string, and the search that it was typed for.
#[derive(Clone, Debug)]
pub struct TypedSearch<'a> {
    /// The string.
    pub text: &'a str,
    /// None: all times, with the names of the newest data.
    pub range: Option<Range<UnixNanos>>,
    /// Whether the range holds even if the words name another.
    pub keeps_range: bool,
    /// The zone of the days and times that the words name. Without one, it is UTC, and a note says so.
    pub zone: Option<TimeZone>,
    /// The scope to which the client narrows the search.
    pub resources: ResourceScope,
    /// A further condition that the client adds to the search, as for `--service`.
    pub filter: Option<FieldExpr>,
}

/// Only words and ids cost a query.
pub async fn resolve(
    engine: &Arc<Engine>,
    caller: &Caller,
    search: TypedSearch<'_>,
) -> Result<Resolution, QueryError> {
    if search.text.len() > TEXT_BYTES_MAX {
        return Err(QueryError::Invalid(format!("a search takes at most {TEXT_BYTES_MAX} bytes")));
    }

    let text = search.text.to_owned();
    match compute(move || Ok(Typed::read(&text))).await? {
        Typed::TraceQl => Ok(Resolution { query: search.text.to_owned(), ..Resolution::default() }),
        Typed::Condition(query) => Ok(Resolution { query, ..Resolution::default() }),
        Typed::Traces(traces) => Box::pin(of_ids(engine, caller, search, &traces)).await,
        Typed::Words => Box::pin(of_words(engine, caller, search)).await,
    }
}

/// The answer for a string that names these traces.
pub fn of_traces(traces: &[NamedTrace]) -> Resolution {
    let reference = |trace: &NamedTrace| TraceReference {
        trace_id: trace.trace_id.to_string(),
        span_id: trace.span_id.map(|span_id| span_id.to_string()),
    };

    Resolution {
        kind: TypedKind::Traces,
        query: Pipeline::filter([NamedTrace::any_of(traces)]).to_string(),
        traces: traces.iter().map(reference).collect(),
        ..Resolution::default()
    }
}

/// What looks like an id may be the number of an order in a message. So without such a trace, it is searched as text.
async fn of_ids(
    engine: &Arc<Engine>,
    caller: &Caller,
    search: TypedSearch<'_>,
    traces: &[NamedTrace],
) -> Result<Resolution, QueryError> {
    let named = of_traces(traces);

    // The limit of words also bounds the lookups.
    let text = search.text.to_owned();
    let Some(words) = compute(move || Ok(Words::in_place_of_id(&text))).await? else { return Ok(named) };

    for trace in traces {
        let outline = engine.outline(caller, &TraceRequest::new(trace.trace_id), WaitRows::Included).await?;

        // The trace may be in a damaged block.
        if outline.value.spans > 0 || !outline.warnings.is_empty() {
            return Ok(named);
        }
    }

    let now = engine.now();
    let range = search.named_range(&words, now)?;
    Ok(Resolution { traces: named.traces, ..search.resolution(words, range, now) })
}

impl TypedSearch<'_> {
    /// The time range of the words, if it replaces that of the search.
    fn named_range(&self, words: &Words, now: UnixNanos) -> Result<Option<TimeRange>, QueryError> {
        let named = words.range.as_ref().filter(|_| !self.keeps_range);
        let zone = self.zone.clone().unwrap_or(TimeZone::UTC);
        named.map(|named| named.at(now, &zone)).transpose().map_err(refused)
    }

    /// `range` is the one that the words name.
    fn resolution(&self, mut words: Words, range: Option<TimeRange>, now: UnixNanos) -> Resolution {
        if self.keeps_range {
            words.ignore_range();
        }

        let (start, end) = match &range {
            Some(TimeRange::Since(start)) => (Some(*start), None),
            Some(TimeRange::Between(range)) => (Some(range.start), Some(range.end)),
            Some(TimeRange::Last(_)) | None => (None, None),
        };
        let length = range.map(|range| now.since(range.bounds(now).start));

        if let Some(named) = words.range.as_ref().filter(|_| start.is_some() && self.zone.is_none()) {
            words.notes.push(format!("\"{named}\" was read in UTC"));
        }

        Resolution {
            kind: TypedKind::Words,
            query: words.to_string(),
            slowest: words.slowest,
            last_seconds: length.map(|length| length.as_secs() + u64::from(length.subsec_nanos() > 0)),
            start: start.map(UnixNanos::as_millis),
            end: end.map(UnixNanos::as_millis),
            groups: words.groups.as_ref().map(groups::grouping),
            note: words.note(),
            ..Resolution::default()
        }
    }
}

async fn of_words(
    engine: &Arc<Engine>,
    caller: &Caller,
    search: TypedSearch<'_>,
) -> Result<Resolution, QueryError> {
    let text = search.text.to_owned();
    let without_names = compute(move || Words::read(&text, &KnownNames::default()).map_err(refused)).await?;
    let now = engine.now();

    // Names are looked up in the time range of the words. But a time beside other text may be a part of a message or a
    // value, which only the names in the range of the search can show.
    let is_doubtful =
        without_names.has_unknown_words && without_names.range.as_ref().is_some_and(NamedRange::has_times);
    let mut range = if is_doubtful { None } else { search.named_range(&without_names, now)? };
    let mut answer =
        Box::pin(understood(engine, caller, &search, without_names.clone(), range.as_ref())).await?;

    if range.is_none() {
        range = search.named_range(&answer.value, now)?;
        if range.is_some() {
            answer = Box::pin(understood(engine, caller, &search, without_names, range.as_ref())).await?;
        }
    }

    // The search itself reports the other warnings, such as damaged blocks.
    let QueryResult { value: words, warnings, .. } = answer;
    let message = Warnings { omitted: warnings.omitted, ..Warnings::default() }.message();
    Ok(Resolution { message, ..search.resolution(words, range, now) })
}

/// What the words mean for the spans of the range that they name, or else of that of the search.
async fn understood(
    engine: &Arc<Engine>,
    caller: &Caller,
    search: &TypedSearch<'_>,
    mut words: Words,
    named_range: Option<&TimeRange>,
) -> Result<QueryResult<Words>, QueryError> {
    let TypedSearch { text, range, resources, filter, .. } = search.clone();
    let now = engine.now();
    let range = named_range.map(|named| named.bounds(now)).or(range);

    let latency_range = range.clone().unwrap_or_else(|| now.before(LATENCY_LOOKBACK)..now);
    let scope = Scope::new(engine, caller, latency_range).within(resources).extrapolating(true).listing();
    let understand = |scope: Scope| async move {
        let mut values = ValueSearch::new(range.clone(), filter.clone());
        let reading = Box::pin(read_with_names(&scope, range, text, &mut values, &mut words));
        let refusal = scope.optional(WITHOUT_NAMES, reading).await;
        if let Some(Some(error)) = refusal {
            return Err(refused(error));
        }

        words.notes.extend(values.note());
        scope.optional(WITHOUT_ROOTS, Box::pin(values.try_other_spans(&scope, text, &mut words))).await;
        scope.optional(WITHOUT_P95, narrow_to_slow_spans(&scope, &mut words)).await;
        if !outcomes::compares_status(text) {
            let replacing = outcomes::replace_status_tests(&scope, &mut words, filter.as_ref());
            scope.optional(WITHOUT_OUTCOMES, Box::pin(replacing)).await;
        }
        scope.optional(WITHOUT_ROLES, Box::pin(groups::narrow_to_requests(&scope, &mut words, filter))).await;
        Ok(words)
    };
    scope.run("resolve", understand).await
}

fn refused(error: WordsError) -> QueryError {
    QueryError::Invalid(error.to_string())
}

/// Reads the words again with each lookup that they miss. If one fails, `words` has the last reading.
/// Returns why the words are refused, if the names show that.
async fn read_with_names(
    scope: &Scope,
    range: Option<Range<UnixNanos>>,
    text: &str,
    values: &mut ValueSearch,
    words: &mut Words,
) -> Result<Option<WordsError>, QueryError> {
    let mut known = KnownNames::default();

    while let Some(lookup) = words.missing.clone() {
        match lookup {
            Lookup::Attributes => {
                let answer = tags(scope, Tags::Names(None), range.clone()).await?;

                // A search without a range also reads data that is older than these names.
                let is_complete = range.is_some() && answer.warnings.is_empty() && !answer.value.truncated;
                let scopes = scope.note(answer).scopes;
                known.set_attributes(compute(move || Ok(found_attributes(&scopes))).await?, is_complete);
            }
            Lookup::Values(attribute) => {
                let answer = tags(scope, Tags::Values(attribute.clone()), range.clone()).await?;
                let strings = scope.note(answer).values.into_iter().filter_map(|value| string(value.value?));
                known = compute(move || {
                    known.set_values(attribute, strings);
                    Ok(known)
                })
                .await?;
            }
            Lookup::Holders(word) => {
                let holders = values.holders_of(scope, &word, known.attributes()).await?;
                known.set_holders(word, holders);
            }
        }

        let text = text.to_owned();
        let read_again = move || Ok(Words::read(&text, &known).map(|words| (known, words)));
        (known, *words) = match compute(read_again).await? {
            Ok(reading) => reading,
            Err(error) => return Ok(Some(error)),
        };
    }

    Ok(None)
}

async fn tags(
    scope: &Scope,
    tags: Tags,
    range: Option<Range<UnixNanos>>,
) -> Result<QueryResult<FoundTags>, QueryError> {
    let request = TagsRequest { tags, filter: None, range, limit: NAMES_MAX };
    scope.engine.tags(&scope.caller, request, Reports::none()).await
}

fn string(value: Value) -> Option<String> {
    if let Value::Text(text) = value { Some(text) } else { None }
}

/// `payment slow` is about the requests in which that service was slow, not about slow ones that passed through it.
async fn narrow_to_slow_spans(scope: &Scope, words: &mut Words) -> Result<(), QueryError> {
    let Some(service) = words.only_service().filter(|_| words.slowest) else { return Ok(()) };
    let requests = tally_of(scope, requests_of(service)).await?;
    let threshold = rounded_down(requests.latency().p95, THRESHOLD_DIGITS);

    if threshold > 0 {
        let duration = Literal::Duration(threshold.cast_signed());
        words.conditions.push(Intrinsic::Duration.op(BinaryOp::GreaterOrEqual, duration));

        if requests.leaves_out(threshold) {
            words.conditions.extend(latency_flags().map(|flag| FieldExpr::Not(Box::new(flag.expr()))));
        }
    }
    Ok(())
}
