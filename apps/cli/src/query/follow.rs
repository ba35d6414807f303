//! `vivace query --follow`: lists traces as they arrive, or shows any other answer again and again.
//! Guarantee: if traces arrive faster than it lists them, or the server fails for a while, standard error says so.

use std::collections::HashMap;
use std::future::pending;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::{Instant, sleep};
use vivace_api::resolve::TypedKind;
use vivace_model::{Clock, SystemClock, UnixNanos};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::Body;

use super::answer::JsonTrace;
use super::rounds::{self, Question};
use super::{
    QueryOptions, interrupted, meaning_of, search_parameters, shown_spans, simple_search, translate,
};
use crate::api::Api;
use crate::print_error;
use crate::terminal::{Terminal, printable};
use crate::trace_list::{Table, failures};

/// Minimum pause between two requests.
const PAUSE: Duration = Duration::from_secs(2);
/// The pause is at least this many times as long as the last answer took, which bounds the load on the server.
const PAUSE_FACTOR: u32 = 4;
/// How far each search reaches back into the one before. SDKs and collectors send spans late, in batches.
const OVERLAP: Duration = Duration::from_mins(1);
/// Number of traces that one search asks for, unless `--limit` is higher.
const TRACES_PER_SEARCH: u32 = 200;
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// Runs until Ctrl-C, or until the reader of the output has gone.
pub(crate) async fn run(api: &Api, options: QueryOptions, terminal: Terminal) -> Result<()> {
    ensure!(options.period.is_open(), "--follow needs a period that ends now, such as --since 15m");

    tokio::select! {
        biased;
        () = interrupted() => Ok(()),
        ended = Box::pin(follow(api, options, terminal)) => ended,
    }
}

async fn follow(api: &Api, mut options: QueryOptions, terminal: Terminal) -> Result<()> {
    let meaning =
        meaning_of(api, &options.query, &options.period, &options.scope.resolve()?, simple_search(&options))
            .await?;
    let period = options.period.or_named(meaning.range.as_ref());
    ensure!(period.is_open(), "--follow needs a period that ends now, such as `today` or `last 15m`");

    let is_search = matches!(vivace_traceql_syntax::parse(&meaning.query)?.body, Body::Spans(_));
    let is_ranked =
        options.slowest || meaning.slowest || options.compare.is_some() || meaning.groups.is_some();

    if is_search && !is_ranked && !options.table.is_given() && meaning.traces.is_empty() {
        let traceql = translate(api, &meaning, &mut options, SystemClock.now()).await?;
        let is_written = meaning.kind == TypedKind::Traceql && !options.query.is_empty();
        let spans = shown_spans(&options, &traceql, is_written);
        let table = Table { terminal, spans, attributes: is_written, ..Table::default() };

        print_error(Terminal::of_stderr().note("following new traces; Ctrl-C stops").trim_end());
        let mut tail = Tail { options, traceql, table, searched_until: None, seen: Seen::default() };
        return repeat(async || tail.new_traces(api).await).await;
    }

    let separator = if terminal.columns.is_some() && !api.json { CLEAR_SCREEN } else { "\n" };
    repeat(async || {
        let (text, _) = Box::pin(super::run(api, options.clone(), terminal)).await?;
        Ok(format!("{separator}{text}"))
    })
    .await
}

/// Prints the text of each round. Only a failure of the first ends the command: later, the server may be restarting.
async fn repeat(mut round: impl AsyncFnMut() -> Result<String>) -> Result<()> {
    let mut has_succeeded = false;
    let mut last_failure = String::new();

    loop {
        let started = Instant::now();
        let result = round().await;
        let pause = PAUSE.max(started.elapsed() * PAUSE_FACTOR);

        match result {
            Ok(text) => {
                match io::stdout().write_all(text.as_bytes()) {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                    written => written.context("failed to write the output")?,
                }
                has_succeeded = true;
                last_failure.clear();
            }
            Err(error) if !has_succeeded => return Err(error),
            Err(error) if error.to_string() == last_failure => {}
            Err(error) => {
                last_failure = error.to_string();
                print_error(&format!("vivace: trying again after this failure: {last_failure}"));
            }
        }
        sleep(pause).await;
    }
}

/// A search for the newest traces that goes on.
struct Tail {
    options: QueryOptions,
    traceql: String,
    table: Table,
    /// When the last successful search began.
    searched_until: Option<UnixNanos>,
    seen: Seen,
}

impl Tail {
    /// The traces that are not listed yet, the oldest first.
    async fn new_traces(&mut self, api: &Api) -> Result<String> {
        let now = SystemClock.now();
        let period = self.options.period.range_or_hour(now)?;
        let start = self.searched_until.map_or(period.start, |time| time.before(OVERLAP));

        let limit = self.options.limit.max(TRACES_PER_SEARCH);
        let parameters = search_parameters(&self.traceql, &QueryOptions { limit, ..self.options.clone() });
        let question = Question {
            parameters,
            range: Some(start..period.end),
            order: TraceOrder::Newest,
            limit: limit as usize,
        };
        let mut answer = rounds::search(api, &question, pending::<()>()).await?.answer;
        if !answer.message.is_empty() {
            print_error(&format!("vivace: {}", printable(&answer.message)));
        }

        let is_cut = answer.traces.len() >= question.limit;
        let may_skip =
            is_cut && answer.traces.last().is_some_and(|oldest| !self.seen.0.contains_key(&oldest.id));
        self.seen.keep_new(&mut answer.traces, now);

        if self.searched_until.replace(now).is_none() {
            answer.traces.truncate(self.options.limit as usize);
        } else if may_skip {
            print_error(&format!(
                "vivace: only the newest {limit} are listed: narrow the query, or raise --limit"
            ));
        }
        answer.traces.reverse();

        if api.json {
            return Ok(answer.traces.iter().flat_map(|trace| [trace.json.get(), "\n"]).collect());
        }

        let traces = answer.decode()?.traces;
        self.table.now = now;
        self.table.failures = failures::fetch(api, &traces).await;

        let mut text = String::new();
        self.table.draw(&traces, &mut text);
        Ok(text)
    }
}

/// The ids of recent traces, and when a search last returned each.
#[derive(Default)]
struct Seen(HashMap<String, UnixNanos>);

impl Seen {
    /// Removes the traces that it knows, and forgets those that no later search can return.
    fn keep_new(&mut self, traces: &mut Vec<JsonTrace>, now: UnixNanos) {
        traces.retain(|trace| self.0.insert(trace.id.clone(), now).is_none());
        self.0.retain(|_, returned| *returned >= now.before(OVERLAP));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_is_new_once_and_forgotten_after_the_overlap() {
        let mut seen = Seen::default();
        let mut new_among = |ids: &str, second: u64| -> String {
            let traces =
                ids.chars().map(|id| serde_json::from_str(&format!(r#"{{"traceID": "{id}"}}"#)).unwrap());
            let mut traces: Vec<JsonTrace> = traces.collect();
            seen.keep_new(&mut traces, UnixNanos::from_secs(second));
            traces.into_iter().map(|trace| trace.id).collect()
        };

        assert_eq!(new_among("ba", 100), "ba");
        assert_eq!(new_among("dbca", 102), "dc");
        assert_eq!(new_among("ed", 500), "e");
        assert_eq!(seen.0.len(), 2);
    }
}
