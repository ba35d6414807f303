//! `vivace query`: lists traces. `series.rs` draws what metrics queries return.

mod answer;
mod columns;
mod comparison;
pub(super) mod follow;
mod rounds;
mod text_table;

use std::future::pending;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use reqwest::Url;
use tokio::signal::ctrl_c;
use vivace_api::messages::SearchProgress;
use vivace_api::resolve::TypedKind;
use vivace_input::{ResourceScope, SimpleSearch, narrow};
use vivace_model::{Clock, SystemClock, UnixNanos};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::Body;

use self::columns::{TableOptions, TableQuery};
use self::rounds::{Found, Question};
use super::api::{Api, Parameters};
use super::period::{Period, page_range};
use super::series::{self, MetricsQuery};
use super::suggestions::{self, ScopedQuery};
use super::terminal::{Terminal, printable};
use crate::meaning::{Meaning, Search};
use crate::output::print_with;
use crate::scope::{ScopeOptions, with_health_checks};
use crate::trace_list::{Table, failures};
use crate::{filter, indented, plan, times, trace};

/// Spans of each trace that a query in TraceQL shows.
const SPANS_DEFAULT: u32 = 3;

/// Traces, series or differences that a query shows.
const LIMIT_DEFAULT: u32 = 20;

/// The query without arguments.
const ALL: &str = "{ }";

/// Arguments of a query.
#[derive(Args, Clone, Debug, Default)]
pub struct QueryOptions {
    /// Words such as `checkout slow`, a trace id, or TraceQL such as `{ status = error }` or `{ } | rate() by (name)`.
    /// By default all spans match.
    query: Vec<String>,
    /// Only spans of this service. This and the next three options must match the same span.
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Only spans of this name, such as `POST /checkout`.
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only spans that took longer, such as `500ms`.
    #[arg(long, alias = "min-duration", value_name = "DURATION", value_parser = times::duration)]
    slower_than: Option<Duration>,
    /// Only spans that failed.
    #[arg(long)]
    errors: bool,
    #[command(flatten)]
    scope: ScopeOptions,
    /// Set once a scope has narrowed the query.
    #[arg(skip)]
    scoped: Option<ScopedQuery>,
    /// List what sets some of the spans apart from the others of their operations: `errors`, `slow`, other words, or a
    /// span filter.
    #[arg(long, value_name = "SPANS", conflicts_with = "slowest")]
    compare: Option<String>,
    /// List the slowest traces of the period, by default the last hour, not the newest.
    #[arg(long)]
    slowest: bool,
    #[command(flatten)]
    table: TableOptions,
    #[command(flatten)]
    period: Period,
    /// Maximum number of traces, rows, series or differences to show.
    #[arg(long, default_value_t = LIMIT_DEFAULT, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Maximum number of spans to show per trace. Default: 3 with TraceQL, 1 with words or options.
    #[arg(long)]
    spans: Option<u32>,
    /// Interval of a metrics query, such as `30s`; by default it fits the period.
    #[arg(long, value_parser = times::period)]
    step: Option<Duration>,
    /// Estimate groups, a metrics query or a comparison from a sample, where exact numbers would be slow.
    #[arg(long)]
    estimate: bool,
    /// Keep running, and list new traces as they arrive; with --json, one on each line. Tables, series and the slowest
    /// traces are shown again as their period moves.
    #[arg(long, short, conflicts_with_all = ["plan", "end"])]
    pub(super) follow: bool,
    /// Do not run the query: show what it would read, and what would make it cheaper.
    // A comparison is several queries, and each is made from the results of those before.
    #[arg(long, conflicts_with = "compare")]
    plan: bool,
}

/// Runs the query and renders the result, or only its plan; also returns the result's URL on the web page.
pub(super) async fn run(
    api: &Api,
    mut options: QueryOptions,
    terminal: Terminal,
) -> Result<(String, Option<Url>)> {
    let moved_keys = options.table.move_keys_to(&mut options.query);
    let meaning = Box::pin(meaning_of_arguments(api, &options)).await?;
    if let Some(groups) = &meaning.groups {
        options.table.rename_sort(&moved_keys, groups);
    }
    if meaning.groups.is_some() || options.table.is_given() {
        return Box::pin(show_table(api, &meaning, options, terminal)).await;
    }

    // Scripts get the answer of a search, whatever they have asked for.
    if let [id] = meaning.traces[..]
        && !api.json
        && !needs_search(&options)
    {
        if options.plan {
            let route = ["v2", "traces", &id.to_string()];
            return Ok((plan::run(api, &route, &Parameters::new(), terminal).await?, None));
        }
        return trace::show(api, id, terminal).await;
    }

    let now = SystemClock.now();
    let traceql = translate(api, &meaning, &mut options, now).await?;
    let is_written = meaning.kind == TypedKind::Traceql && !options.query.is_empty();
    let options = &options;

    // The parsed query decides between a search and a metrics request.
    let query = vivace_traceql_syntax::parse(&traceql)?;
    if let Body::Metrics(_) = query.body {
        ensure!(!options.slowest, "--slowest orders traces, but this query returns series: leave it out");

        let range = options.period.range_or_hour(now)?;
        let page = api.page(&["search"], &page_parameters(&traceql, options, &range));
        let limit = usize::try_from(options.limit).unwrap_or(usize::MAX);
        let alike = options.compare.is_some();
        let scoped = options.scoped.as_ref();
        let query =
            MetricsQuery { text: &traceql, query, range, step: options.step, now, limit, alike, scoped };

        if options.plan {
            return Ok((series::show_plan(api, &query, terminal).await?, None));
        }
        return Ok((series::run(api, &query, terminal).await?, page));
    }

    // A search for the slowest cannot stop early.
    let range =
        if options.slowest { Some(options.period.range_or_hour(now)?) } else { options.period.range(now)? };
    let mut parameters = search_parameters(&traceql, options);

    if !api.json {
        parameters.push(suggestions::parameter());
    }

    let order = if options.slowest { TraceOrder::Slowest } else { TraceOrder::Newest };
    let question = Question { parameters, range: range.clone(), order, limit: options.limit as usize };
    if options.plan {
        return Ok((plan::run(api, &["search"], &question.first_request(), terminal).await?, None));
    }

    let found = rounds::search(api, &question, interrupted()).await?;
    let is_complete = found.answer.message.is_empty();
    if !is_complete {
        api.note_partial();
    }

    let next_step = found.rest.as_ref().map(|rest| going_on(api, &traceql, options, rest));
    if api.json {
        print_json(&found, next_step.as_ref())?;
        return Ok((String::new(), None));
    }

    let mut answer = found.answer.decode()?;
    let is_empty = is_complete && answer.traces.is_empty();
    if is_empty
        && let Some(reason) = suggestions::outside_scope(api, options.scoped.as_ref(), range.as_ref()).await
    {
        answer.advice.suggestions = vec![reason];
    } else if is_empty && meaning.kind == TypedKind::Words {
        let advice = match meaning.absent_trace {
            Some(id) => format!("There is no trace {id}, so this was searched as text."),
            None => "One span must match all words. `vivace services` lists the services.".into(),
        };
        answer.advice.suggestions.insert(0, advice.into());
    }

    // Once the search has listened for Ctrl-C, that no longer ends the process by itself.
    let failures = tokio::select! {
        failures = failures::fetch(api, &answer.traces) => failures,
        () = interrupted() => {
            api.note_partial();
            failures::Failures::default()
        }
    };

    let spans = shown_spans(options, &traceql, is_written);
    let table = Table { terminal, spans, attributes: is_written, now, failures };

    // After a partial answer, the range is not what was searched.
    let name = name_of_query(&meaning, &traceql);
    let searched = is_complete.then(|| suggestions::searched(api, name, range.as_ref(), terminal));
    let mut shown = traces(&answer, options, &searched.unwrap_or_default(), &table);
    shown.extend(next_step.iter().flatten().map(|line| terminal.uncut().note(line)));

    let range = range.unwrap_or(with_traces(options.period.range_or_hour(now)?, &answer));
    Ok((shown, api.page(&["search"], &page_parameters(&traceql, options, &range))))
}

async fn show_table(
    api: &Api,
    meaning: &Meaning,
    mut options: QueryOptions,
    terminal: Terminal,
) -> Result<(String, Option<Url>)> {
    ensure!(
        !options.plan && options.compare.is_none() && options.step.is_none(),
        "a table has no --plan, --compare or --step"
    );
    if let Some(groups) = &meaning.groups {
        options.table.add_words(groups, options.slowest);
    }
    if options.table.has_sums() {
        meaning.note_sums_of_requests();
    }

    // A table asks for an estimate by a parameter, not by a hint in its query.
    let estimate = std::mem::take(&mut options.estimate);
    let now = SystemClock.now();
    let traceql = translate(api, meaning, &mut options, now).await?;
    let is_search = matches!(vivace_traceql_syntax::parse(&traceql)?.body, Body::Spans(_));
    ensure!(is_search, "a table needs a search: leave out the metrics function, and group with --by");

    let range = options.period.range_or_hour(now)?;
    let name = name_of_query(meaning, &traceql);
    let query = TableQuery {
        traceql: &traceql,
        name,
        range,
        limit: options.limit,
        slowest: options.slowest,
        estimate,
        scoped: options.scoped.as_ref(),
    };
    columns::run(api, &options.table, &query, terminal).await
}

/// What a note calls the query. The TraceQL of words is long, and standard error has it already.
fn name_of_query<'a>(meaning: &Meaning, traceql: &'a str) -> &'a str {
    if meaning.kind == TypedKind::Words { "for these words" } else { traceql }
}

/// The number of spans that a list shows of each trace. `is_written` says that the user has typed the TraceQL.
fn shown_spans(options: &QueryOptions, traceql: &str, is_written: bool) -> usize {
    options.spans.unwrap_or(if is_written { SPANS_DEFAULT } else { u32::from(traceql != ALL) }) as usize
}

/// Ends at Ctrl-C. Without a handler, the signal ends the process as usual.
async fn interrupted() {
    if ctrl_c().await.is_err() {
        pending().await
    }
}

/// Prints the answer for scripts. What it lacks also goes to stderr, where people see it.
fn print_json(found: &Found, next_step: Option<&[String; 2]>) -> Result<()> {
    let json = found.answer.to_json(found.rest.as_ref().map(|rest| rest.end))?;
    print_with(|out| indented::write(out, &json))?;

    if !found.answer.message.is_empty() {
        crate::print_error(&format!("vivace: {}", printable(&found.answer.message)));
    }
    for line in next_step.into_iter().flatten() {
        crate::print_error(&printable(line));
    }
    Ok(())
}

/// Two lines: how far back a search has looked, and the command for the rest of its time.
fn going_on(api: &Api, traceql: &str, options: &QueryOptions, rest: &Range<UnixNanos>) -> [String; 2] {
    let mut repeated = Parameters::new();
    if options.limit != LIMIT_DEFAULT {
        repeated.push(("--limit", options.limit.to_string()));
    }
    repeated.extend(options.spans.map(|spans| ("--spans", spans.to_string())));
    repeated.extend(api.options.iter().cloned());

    let mut flags = Vec::new();
    flags.extend(options.slowest.then_some("--slowest"));
    flags.extend(api.json.then_some("--json"));

    let reach = format!("searched back to {}; this goes on from there:", times::shown(rest.end));
    [reach, rounds::command(traceql, rest, &repeated, &flags)]
}

fn search_parameters(traceql: &str, options: &QueryOptions) -> Parameters {
    let mut parameters = vec![("q", traceql.to_owned())];
    parameters.push(("limit", options.limit.to_string()));
    parameters.push(("spss", options.spans.unwrap_or(SPANS_DEFAULT).to_string()));
    parameters.extend(order(options));
    parameters
}

/// What the query means, given the table that the options ask for.
async fn meaning_of_arguments(api: &Api, options: &QueryOptions) -> Result<Meaning> {
    let scope = &options.scope.resolve()?;
    if !options.table.groups_by_words(&options.query) {
        return meaning_of(api, &options.query, &options.period, scope, simple_search(options)).await;
    }

    let range = options.period.range(SystemClock.now())?;
    let keeps_range = range.is_some();
    let search = Search { range, keeps_range, scope, options: simple_search(options) };
    Meaning::of_groups(api, &options.query.join(" "), search).await
}

/// What the words of the command line mean; without any, all spans.
pub(super) async fn meaning_of(
    api: &Api,
    words: &[String],
    period: &Period,
    scope: &ResourceScope,
    options: SimpleSearch,
) -> Result<Meaning> {
    if words.is_empty() {
        return Ok(Meaning::of_traceql(ALL));
    }

    let range = period.range(SystemClock.now())?;
    let keeps_range = range.is_some();
    Meaning::read(api, &words.join(" "), Search { range, keeps_range, scope, options }).await
}

/// The TraceQL of all arguments. Words may also set the order and the period.
async fn translate(
    api: &Api,
    meaning: &Meaning,
    options: &mut QueryOptions,
    now: UnixNanos,
) -> Result<String> {
    options.slowest |= meaning.slowest && options.compare.is_none();
    options.period = options.period.or_named(meaning.range.as_ref());

    let range = options.period.range_or_hour(now)?;
    let scope = &options.scope.resolve()?;
    let mut conditions =
        SimpleSearch { operation: None, errors: false, ..simple_search(options) }.conditions();
    if let Some(name) = &options.operation {
        conditions.push(filter::operation(api, name, &range).await);
    }
    if options.errors {
        conditions.push(filter::errors(api, &meaning.query, &range, options.follow).await);
    }

    let mut traceql = narrow(&meaning.query, conditions)?;
    // An id names its trace in any remembered scope.
    if !scope.is_everything() && (options.scope.is_given() || meaning.traces.is_empty()) {
        if let Err(error) = filter::scope(api, scope, &range).await {
            // A quiet environment is no typo if it is remembered, or if its first request is awaited.
            if options.scope.is_given() && !options.follow {
                return Err(error);
            }
            crate::print_error(&printable(&error.to_string()));
        }

        let mut query = vivace_traceql_syntax::parse(&traceql)?;
        scope.narrow_query(&mut query);
        options.scoped = Some(ScopedQuery { query: traceql, scope: scope.clone() });
        traceql = query.to_string();
    }
    if let Some(selection) = &options.compare {
        meaning.ignore_order();
        traceql = comparison::query(api, &traceql, selection, &range, scope).await?;
    }

    if options.estimate {
        traceql = series::with_sample_hint(&traceql)?;
    }

    if meaning.kind != TypedKind::Traceql || traceql != meaning.query {
        // This goes to stderr, because scripts read stdout.
        crate::print_error(&printable(&traceql));
    }
    Ok(traceql)
}

fn simple_search(options: &QueryOptions) -> SimpleSearch {
    let QueryOptions { service, operation, slower_than, errors, .. } = options.clone();
    SimpleSearch { service, operation, slower_than, errors }
}

/// The search that words or TraceQL mean, as its parameters but for the time range, and that range.
pub(super) async fn search_of(
    api: &Api,
    meaning: &Meaning,
    period: Period,
    scope: ScopeOptions,
) -> Result<(Parameters, Range<UnixNanos>)> {
    meaning.refuse_groups()?;

    let mut options = QueryOptions { scope, period, ..QueryOptions::default() };
    let now = SystemClock.now();
    let traceql = translate(api, meaning, &mut options, now).await?;

    let is_metrics = matches!(vivace_traceql_syntax::parse(&traceql)?.body, Body::Metrics(_));
    ensure!(!is_metrics, "this query returns series, not traces: leave out its metrics function");
    Ok(([("q", traceql)].into_iter().chain(order(&options)).collect(), options.period.range_or_hour(now)?))
}

/// Whether an option asks for more than to see what the words name.
fn needs_search(options: &QueryOptions) -> bool {
    let has_conditions = !simple_search(options).is_empty() || options.scope.is_given();
    has_conditions || options.compare.is_some()
}

fn order(options: &QueryOptions) -> Option<(&'static str, String)> {
    options.slowest.then(|| ("order", "slowest".to_owned()))
}

/// The range, widened to the traces that a search of all time has found: the page always has one.
fn with_traces(range: Range<UnixNanos>, answer: &SearchProgress) -> Range<UnixNanos> {
    let starts = answer.traces.iter().map(|trace| trace.start_time_unix_nano.0);
    starts.fold(range, |range, start| {
        range.start.min(UnixNanos(start))..range.end.max(UnixNanos(start.saturating_add(1)))
    })
}

fn page_parameters(traceql: &str, options: &QueryOptions, range: &Range<UnixNanos>) -> Parameters {
    // If the scope hides health checks, the query says so itself.
    let view = [("q", traceql.to_owned()), with_health_checks()];
    view.into_iter().chain(page_range(range)).chain(order(options)).collect()
}

/// The traces, and what is missing.
fn traces(answer: &SearchProgress, options: &QueryOptions, searched: &str, table: &Table) -> String {
    let traces = &answer.traces;
    let mut out = String::new();
    table.draw(traces, &mut out);

    if traces.is_empty() {
        out = format!("no traces found\n{searched}");
    } else if traces.len() >= options.limit as usize {
        let order = if options.slowest { "slowest" } else { "newest" };
        let caveat = if answer.message.is_empty() { "" } else { " that were found" };
        out += &table
            .terminal
            .note(&format!("these are the {order} {}{caveat}: --limit lists more", options.limit));
    }
    out + &series::partial(&answer.message, table.terminal)
        + &suggestions::of(&answer.advice.suggestions, table.terminal)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;
    use clap::Parser;
    use serde_json::json;
    use vivace_api::differences::Comparison;

    use super::*;
    use crate::Options;
    use crate::api::QUERY_API;
    use crate::response::message;

    const TRACE: &str = "0bf92f3577b34da6a3ce929d0e0e4736";

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        query: QueryOptions,
        #[command(flatten)]
        options: Options,
    }

    /// The requests that a command sends to a server whose answers are empty.
    async fn requests_of(arguments: &[&str]) -> Vec<Uri> {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requests);
        let record = move |uri: Uri| {
            let answer = match uri.path() {
                "/api/metrics/differences" => json!(Comparison::default()),
                "/api/search/resolve" if uri.to_string().contains(TRACE) => {
                    json!({"kind": "traces", "query": "{ }", "traces": [{"traceId": TRACE}]})
                }
                "/api/search/resolve" => json!({"kind": "words", "query": "{ }", "slowest": true}),
                _ => json!({}),
            };
            recorded.lock().unwrap().push(uri);
            std::future::ready(answer.to_string())
        };

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let server = axum::serve(listener, axum::Router::new().fallback(record));

        let common = ["query", "--end", "1800000000", "--endpoint", &endpoint];
        let command = Command::try_parse_from(common.iter().chain(arguments)).unwrap();
        let api = Api::new(QUERY_API, &command.options).unwrap();
        tokio::select! {
            shown = Box::pin(run(&api, command.query, Terminal::default())) => drop(shown.unwrap()),
            ended = server => panic!("{ended:?}"),
        }

        requests.lock().unwrap().clone()
    }

    #[tokio::test]
    async fn a_plan_is_asked_for_in_place_of_the_query_and_with_its_parameters() {
        let cases: [(&[&str], &str); 6] = [
            (&["{ status = error }", "--limit", "5"], "/api/plan/search"),
            (&["{ status = error }", "--json"], "/api/plan/search"),
            (&["checkout", "slow"], "/api/plan/search"),
            (&["{ } | rate()", "--errors"], "/api/plan/metrics/query_range"),
            (&["{ } | rate()", "--step", "5m", "--json"], "/api/plan/metrics/query_range"),
            (&["{ } | compare({ status = error })"], "/api/plan/metrics/query"),
        ];

        for (arguments, route) in cases {
            let mut of_query = requests_of(arguments).await;
            let mut of_plan = requests_of(&[arguments, &["--plan"]].concat()).await;
            let query = of_query.pop().unwrap();
            let plan = of_plan.pop().unwrap();

            assert_eq!(plan.path(), route);
            assert_eq!(plan.query(), query.query());
            assert_eq!(of_plan, of_query, "words are looked up in the same way");
        }
    }

    #[tokio::test]
    async fn the_plan_of_an_id_is_that_of_its_lookup_unless_an_option_needs_a_search() {
        let lookup = requests_of(&[TRACE, "--plan"]).await.pop().unwrap();
        assert_eq!(lookup.path(), format!("/api/plan/v2/traces/{TRACE}"));

        let search = requests_of(&[TRACE, "--errors", "--plan"]).await.pop().unwrap();
        assert_eq!(search.path(), "/api/plan/search");
    }

    #[test]
    fn the_command_that_goes_on_keeps_the_order_and_the_format() {
        let api = Api::new(QUERY_API, &Options { json: true, ..Options::default() }).unwrap();
        let options = QueryOptions { limit: 5, slowest: true, ..QueryOptions::default() };

        let [_, command] = going_on(&api, ALL, &options, &(UnixNanos(0)..UnixNanos::from_secs(60)));
        assert_eq!(
            command,
            "vivace query '{ }' --start 0 --end 1970-01-01T00:01:00Z --limit 5 --slowest --json"
        );
    }

    #[test]
    fn a_list_says_what_it_lacks() {
        let table = Table::default();
        let options = QueryOptions { limit: 1, slowest: true, ..QueryOptions::default() };
        let none = traces(&SearchProgress::default(), &options, "searched { }\n", &table);
        assert_eq!(none, "no traces found\nsearched { }\n");
        let answer =
            json!({"traces": [{"rootServiceName": "<root span not yet received>"}], "message": "damage"});
        let cut = traces(&message(answer), &options, "", &table);
        let end =
            "(no root span)\nthese are the slowest 1 that were found: --limit lists more\npartial: damage\n";
        assert!(cut.ends_with(end), "{cut}");
    }

    #[test]
    fn the_page_shows_the_time_of_all_traces_that_were_found() {
        let options = QueryOptions { slowest: true, ..QueryOptions::default() };
        let answer = json!({"traces": [{"startTimeUnixNano": "2500000"}]});
        let range = with_traces(UnixNanos(7_000_000)..UnixNanos(8_000_001), &message(answer));
        let expected =
            [("q", "{}"), ("healthChecks", "true"), ("from", "2"), ("to", "9"), ("order", "slowest")];
        assert_eq!(
            page_parameters("{}", &options, &range),
            expected.map(|(name, value)| (name, value.to_owned()))
        );
    }
}
