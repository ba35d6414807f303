//! What somebody has typed as a query: TraceQL, ids of traces, or words.
//! Does not own: the rules (vivace-keyword-parser). Words and ids need the data, so the server reads them.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use vivace_api::messages::TagValuesV2;
use vivace_api::resolve::{Grouping, Resolution, TypedKind};
use vivace_input::{NamedTrace, ResourceScope, SimpleSearch};
use vivace_keyword_parser::{KnownNames, TimeRange, Typed, Words};
use vivace_model::{TraceId, UnixNanos};
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};

use crate::api::{Api, UnknownRoute};
use crate::period::parameters;
use crate::terminal::printable;
use crate::{filter, memory, suggestions, times};

/// What a typed string asks for.
#[derive(Debug, Default)]
pub(super) struct Meaning {
    pub(super) kind: TypedKind,
    /// The TraceQL that finds its spans.
    pub(super) query: String,
    pub(super) slowest: bool,
    /// The table that the words ask for.
    pub(super) groups: Option<Grouping>,
    /// The period, if the words name it.
    pub(super) range: Option<TimeRange>,
    /// The traces that it names, if at least one of them exists.
    pub(super) traces: Vec<TraceId>,
    /// It looks like this id, but there is no such trace. So it is searched as words: a message may have the digits.
    pub(super) absent_trace: Option<TraceId>,
}

/// The search that a string was typed for.
#[derive(Clone, Debug)]
pub(super) struct Search<'a> {
    /// None: all times.
    pub(super) range: Option<Range<UnixNanos>>,
    /// Whether options have set the range, so that words do not.
    pub(super) keeps_range: bool,
    pub(super) scope: &'a ResourceScope,
    /// What options such as `--service` add to the search.
    pub(super) options: SimpleSearch,
}

impl Meaning {
    /// A query as it was written.
    pub(super) fn of_traceql(query: &str) -> Self {
        Self { query: query.to_owned(), ..Self::default() }
    }

    /// If the TraceQL is invalid, the error has the server's advice.
    pub(super) async fn read(api: &Api, text: &str, search: Search<'_>) -> Result<Self> {
        let meaning = match Typed::read(text) {
            Typed::TraceQl => {
                let slowest = vivace_traceql_syntax::parse(text).is_ok_and(|query| query.asks_for_slowest());
                Self { slowest, ..Self::of_traceql(text) }
            }
            Typed::Condition(query) => Self::of_traceql(&query),
            // A long list of ids would not fit into a URL, and is no text to search for.
            Typed::Traces(traces) if Words::in_place_of_id(text).is_none() => {
                return Self::with_lookups(api, text, &traces, &search).await;
            }
            Typed::Traces(traces) => {
                return match Self::resolved(api, text, &search).await {
                    Err(error) if error.is::<UnknownRoute>() => {
                        Self::with_lookups(api, text, &traces, &search).await
                    }
                    meaning => meaning,
                };
            }
            Typed::Words => match Self::resolved(api, text, &search).await {
                Err(error) if error.is::<UnknownRoute>() => Self::with_services(api, text, &search).await?,
                meaning => meaning?,
            },
        };

        suggestions::check(api, &meaning.query).await?;
        Ok(meaning)
    }

    /// Reads words for a table of groups. If they name no key, its one row counts the spans that keys would divide.
    pub(super) async fn of_groups(api: &Api, words: &str, search: Search<'_>) -> Result<Self> {
        if !words.is_empty() {
            let resolution = resolve(api, words, &search).await?;
            if resolution.groups.is_some() {
                return Self::of_resolution(api, resolution);
            }
        }

        // The server chooses between requests and all spans only for groups. This key has no part in that choice.
        // Without `count`, a last word such as `errors` would be the measure, and no longer a condition.
        let grouped = resolve(api, &format!("{words} count by pod"), &search).await?;
        Self::of_resolution(api, Resolution { groups: None, ..grouped })
    }

    /// Its condition, if it is one span filter.
    pub(super) fn condition(&self) -> Result<FieldExpr> {
        self.refuse_groups()?;

        let condition = filter::single(&self.query);
        ensure!(
            condition.is_ok() || self.kind != TypedKind::Words,
            "these words are about full traces, but a condition on one span is needed here: leave out the negation, \
             or the value that another span has"
        );
        condition
    }

    /// Fails if the words ask for a table, which the command does not have.
    pub(super) fn refuse_groups(&self) -> Result<()> {
        ensure!(self.groups.is_none(), "these words ask for groups: give them to `vivace query`");
        Ok(())
    }

    /// Says so if the words ask for an order that the command does not have.
    pub(super) fn ignore_order(&self) {
        if self.slowest {
            print_note("\"slow\" sorts nothing here: give a duration, such as \"> 1s\"");
        }
    }

    /// Says so if the words count only requests, because a sum then lacks the values of all other spans.
    pub(super) fn note_sums_of_requests(&self) {
        let is_request = Intrinsic::Request.expr();
        let has_only_requests = filter::single(&self.query)
            .is_ok_and(|condition| condition.conjuncts().any(|part| *part == is_request));

        if self.kind == TypedKind::Words && has_only_requests {
            print_note("sums leave out the spans within requests: to include them, add `spans group by KEY`");
        }
    }

    /// Tempo does not read ids, but it looks up traces.
    async fn with_lookups(api: &Api, text: &str, traces: &[NamedTrace], search: &Search<'_>) -> Result<Self> {
        let ids: Vec<_> = traces.iter().map(|trace| trace.trace_id).collect();
        for id in &ids {
            if may_exist(api, *id).await? {
                let query = Pipeline::filter([NamedTrace::any_of(traces)]).to_string();
                return Ok(Self { kind: TypedKind::Traces, query, traces: ids, ..Self::default() });
            }
        }

        let words = Words::in_place_of_id(text);
        let words =
            words.with_context(|| format!("there is no trace {}: check the id and the tenant", ids[0]))?;
        Ok(Self { absent_trace: Some(ids[0]), ..Self::of_words(words, search)? })
    }

    async fn resolved(api: &Api, text: &str, search: &Search<'_>) -> Result<Self> {
        Self::of_resolution(api, resolve(api, text, search).await?)
    }

    fn of_resolution(api: &Api, resolution: Resolution) -> Result<Self> {
        let Resolution { kind, query, slowest, last_seconds, start, end, groups, traces, message, note } =
            resolution;

        if let Some(note) = note {
            print_note(&note);
        }
        if let Some(message) = message {
            print_note(&message);
            api.note_partial();
        }

        let ids = traces.iter().map(|trace| trace.trace_id.parse());
        let ids: Vec<TraceId> =
            ids.collect::<Result<_, _>>().context("the server has sent an invalid trace id")?;
        let range = match (start.map(UnixNanos::from_millis), end.map(UnixNanos::from_millis)) {
            (Some(start), Some(end)) => Some(TimeRange::Between(start..end)),
            (Some(start), None) => Some(TimeRange::Since(start)),
            (None, _) => last_seconds.map(|seconds| TimeRange::Last(Duration::from_secs(seconds))),
        };
        let meaning = Self { kind, query, slowest, groups, range, ..Self::default() };

        Ok(match kind {
            TypedKind::Traces => Self { traces: ids, ..meaning },
            _ => Self { absent_trace: ids.first().copied(), ..meaning },
        })
    }

    /// Tempo does not read words, but it lists its services.
    async fn with_services(api: &Api, text: &str, search: &Search<'_>) -> Result<Self> {
        let path = ["api", "v2", "search", "tag", "resource.service.name", "values"];
        let services: TagValuesV2 = api.json(&path, &parameters(search.range.as_ref())).await?;

        let mut known = KnownNames::default();
        known.set_values(Attribute::service(), services.tag_values.into_iter().map(|service| service.value));
        let words = Words::read(text, &known)?;
        ensure!(
            words.groups.is_none(),
            "this server has no groups: use TraceQL, such as {{ }} | rate() by (name)"
        );
        Self::of_words(words, search)
    }

    fn of_words(mut words: Words, search: &Search<'_>) -> Result<Self> {
        if search.keeps_range {
            words.ignore_range();
        }
        if let Some(note) = words.note() {
            print_note(&note);
        }

        let query = words.to_string();
        let range = words.range.as_ref().map(times::range).transpose()?;
        Ok(Self { kind: TypedKind::Words, query, slowest: words.slowest, range, ..Self::default() })
    }
}

async fn resolve(api: &Api, text: &str, search: &Search<'_>) -> Result<Resolution> {
    let mut question = parameters(search.range.as_ref());
    question.push(("keepRange", search.keeps_range.to_string()));
    question.push(("q", text.to_owned()));
    question.extend(times::named_zone().map(|(_, name)| ("timeZone", name.to_owned())));
    question.extend(search.scope.parameters());
    if !search.options.is_empty() {
        question.push(("filter", Pipeline::filter(search.options.conditions()).to_string()));
    }

    api.json(&["api", "search", "resolve"], &question).await
}

fn print_note(note: &str) {
    crate::print_error(&format!("vivace: {}", printable(note)));
}

async fn may_exist(api: &Api, id: TraceId) -> Result<bool> {
    let response = api.trace_request(id).send().await.map_err(|error| api.explain(error))?;
    let found = memory::decode_trace(&response)?;
    let exists = found.trace.is_some_and(|trace| !trace.resource_spans.is_empty());

    // The trace may be in a damaged block.
    let is_unknown = found.status != 0;
    Ok(exists || is_unknown)
}

#[cfg(test)]
mod tests {
    use axum::routing::get;

    use super::*;
    use crate::{Options, QUERY_API};

    #[tokio::test]
    async fn words_work_with_a_server_that_only_lists_its_services() {
        let services = get(async || r#"{"tagValues": [{"type": "string", "value": "checkout"}]}"#);
        let routes = axum::Router::new().route("/api/v2/search/tag/resource.service.name/values", services);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Some(listener.local_addr().unwrap().to_string());
        let api = Api::new(QUERY_API, &Options { endpoint, ..Options::default() }).unwrap();

        let search = Search {
            range: None,
            keeps_range: false,
            scope: &ResourceScope::default(),
            options: SimpleSearch::default(),
        };
        let meaning = tokio::select! {
            meaning = Box::pin(Meaning::read(&api, "chekout errors last 2h", search)) => meaning.unwrap(),
            ended = axum::serve(listener, routes) => panic!("{ended:?}"),
        };

        assert_eq!(meaning.query, r#"{ resource.service.name = "checkout" && status = error }"#);
        assert_eq!(meaning.range, Some(TimeRange::Last(Duration::from_hours(2))));
    }
}
