//! `vivace query`: lists traces. `series.rs` draws what metrics queries return.

mod failures;
mod table;

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use reqwest::Url;
use serde_json::Value;
use vivace_human::SimpleSearch;
use vivace_model::{Clock, SystemClock, UnixNanos};
use vivace_traceql::ast::Body;

use self::table::Table;
use super::api::{Api, Parameters};
use super::period::{Period, parameters};
use super::response::{integer, json};
use super::series::{self, MetricsQuery};
use super::terminal::{Line, Style, Terminal, printable};
use super::{hints, list};
use crate::times;

/// Spans of each trace that a query in TraceQL shows.
const SPANS_DEFAULT: u32 = 3;

/// Arguments of a query.
#[derive(Args, Clone, Debug, Default)]
pub struct QueryOptions {
    /// The query, such as `{ status = error } | select(resource.service.name)` or `{ } | rate() by (name)`. By default
    /// all spans match.
    traceql: Option<String>,
    /// Only spans of this service. This and the next three options are about one and the same span.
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
    /// List the slowest traces of the period, by default the last hour, not the newest.
    #[arg(long)]
    slowest: bool,
    #[command(flatten)]
    period: Period,
    /// Most traces, series or differences to show.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Most spans to show per trace. Default: 3 with a query, 1 with options alone.
    #[arg(long)]
    spans: Option<u32>,
    /// Interval of a metrics query, such as `30s`; by default it fits the period.
    #[arg(long, value_parser = times::period)]
    step: Option<Duration>,
}

/// Runs the query and renders the result; also returns its address on the web page.
pub(super) async fn run(
    api: &Api,
    options: &QueryOptions,
    terminal: Terminal,
) -> Result<(String, Option<Url>)> {
    let QueryOptions { service, operation, slower_than, errors, .. } = options.clone();
    let simple = SimpleSearch { service, operation, slower_than, errors };
    let written = options.traceql.as_deref().unwrap_or("{ }");
    hints::check(api, written).await?;
    let traceql = simple.narrow(written)?;
    if !simple.is_empty() {
        // Not among the results, which scripts read.
        crate::print_error(&printable(&traceql));
    }
    // It tells which of the two kinds of answer to ask for.
    let query = vivace_traceql::parse(&traceql)?;
    let now = SystemClock.now();
    if let Body::Metrics(_) = query.body {
        ensure!(!options.slowest, "--slowest orders traces, but this query returns series: leave it out");
        let range = options.period.range_or_hour(now)?;
        let page = api.page(&["search"], &page_parameters(&traceql, options, &range));
        let limit = usize::try_from(options.limit).unwrap_or(usize::MAX);
        let query = MetricsQuery { text: &traceql, query, range, step: options.step, now, limit };
        return Ok((series::run(api, &query, terminal).await?, page));
    }
    // A search for the slowest cannot stop early.
    let range =
        if options.slowest { Some(options.period.range_or_hour(now)?) } else { options.period.range(now)? };
    let mut parameters = parameters(range.as_ref());
    parameters.push(("q", traceql.clone()));
    parameters.push(("limit", options.limit.to_string()));
    parameters.push(("spss", options.spans.unwrap_or(SPANS_DEFAULT).to_string()));
    parameters.extend(order(options));
    if api.json {
        return Ok((json(&api.json(&["api", "search"], &parameters).await?), None));
    }
    parameters.push(hints::wanted());
    // Only this form has exact durations.
    let mut answer = api.last_line(&["api", "search"], &parameters).await?;
    failures::add(api, &mut answer).await;
    let is_written = options.traceql.is_some();
    let spans =
        options.spans.unwrap_or(if is_written { SPANS_DEFAULT } else { u32::from(!simple.is_empty()) });
    let table = Table { terminal, spans: spans as usize, attributes: is_written, now };
    let shown = traces(&answer, options, &hints::searched(api, &traceql, range.as_ref(), terminal), table);
    let range = range.unwrap_or(with_traces(options.period.range_or_hour(now)?, &answer));
    Ok((shown, api.page(&["search"], &page_parameters(&traceql, options, &range))))
}

fn order(options: &QueryOptions) -> Option<(&'static str, String)> {
    options.slowest.then(|| ("order", "slowest".to_owned()))
}

/// The range, widened to the traces that a search of all time has found: the page always has one.
fn with_traces(range: Range<UnixNanos>, answer: &Value) -> Range<UnixNanos> {
    let starts = list(answer, "traces").iter().map(|trace| integer(&trace["startTimeUnixNano"]));
    starts.fold(range, |range, start| {
        range.start.min(UnixNanos(start))..range.end.max(UnixNanos(start.saturating_add(1)))
    })
}

fn page_parameters(traceql: &str, options: &QueryOptions, range: &Range<UnixNanos>) -> Parameters {
    let (from, to) = (range.start.0 / 1_000_000, range.end.0.div_ceil(1_000_000));
    let always = [("q", traceql.to_owned()), ("from", from.to_string()), ("to", to.to_string())];
    always.into_iter().chain(order(options)).collect()
}

/// The traces, and what is missing.
fn traces(answer: &Value, options: &QueryOptions, searched: &str, table: Table) -> String {
    let (mut out, traces) = (String::new(), list(answer, "traces"));
    table.draw(traces, &mut out);
    if traces.is_empty() {
        out = format!("no traces found\n{searched}");
    } else if traces.len() >= options.limit as usize {
        let order = if options.slowest { "slowest" } else { "newest" };
        let line = format!("these are the {order} {}: --limit lists more", options.limit);
        Line::styled(Style::Dim, &line).end(table.terminal, &mut out);
    }
    out + &series::partial(answer, table.terminal) + &hints::of(answer, table.terminal)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_says_what_it_lacks() {
        let table = Table { terminal: Terminal::default(), spans: 0, attributes: false, now: UnixNanos(0) };
        let options = QueryOptions { limit: 1, slowest: true, ..QueryOptions::default() };
        let none = traces(&json!({}), &options, "searched { }\n", table);
        assert_eq!(none, "no traces found\nsearched { }\n");
        let answer =
            json!({"traces": [{"rootServiceName": "<root span not yet received>"}], "message": "damage"});
        let cut = traces(&answer, &options, "", table);
        assert!(
            cut.ends_with("(no root span)\nthese are the slowest 1: --limit lists more\npartial: damage\n"),
            "{cut}"
        );
    }

    #[test]
    fn the_page_shows_the_time_of_all_traces_that_were_found() {
        let options = QueryOptions { slowest: true, ..QueryOptions::default() };
        let answer = json!({"traces": [{"startTimeUnixNano": "2500000"}]});
        let range = with_traces(UnixNanos(7_000_000)..UnixNanos(8_000_001), &answer);
        let expected = [("q", "{}"), ("from", "2"), ("to", "9"), ("order", "slowest")];
        assert_eq!(
            page_parameters("{}", &options, &range),
            expected.map(|(name, value)| (name, value.to_owned()))
        );
    }
}
