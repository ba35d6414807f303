//! `vivace query`: lists traces. `series.rs` draws what metrics queries return.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use reqwest::Url;
use serde_json::Value;
use vivace_model::{Clock, SystemClock, UnixNanos};
use vivace_traceql::ast::Body;

use super::api::{Api, Parameters};
use super::list;
use super::measure::{duration, time};
use super::period::{Period, parameters};
use super::response::{attributes, integer, json};
use super::series::{self, MetricsQuery};
use super::terminal::{Line, Style, Terminal};

/// Arguments of a query.
#[derive(Debug)]
pub(super) struct QueryOptions {
    pub(super) traceql: String,
    pub(super) period: Period,
    pub(super) limit: u32,
    pub(super) slowest: bool,
    pub(super) spans: u32,
    pub(super) step: Option<Duration>,
}

/// Runs the query and renders the result; also returns its address on the web page.
pub(super) async fn run(
    api: &Api,
    options: &QueryOptions,
    terminal: Terminal,
) -> Result<(String, Option<Url>)> {
    // Checked here first: an error then costs no request, and tells which of the two kinds of answer to ask for.
    let query = vivace_traceql::parse(&options.traceql)?;
    let now = SystemClock.now();
    if let Body::Metrics(_) = query.body {
        ensure!(!options.slowest, "--slowest orders traces, but this query returns series: leave it out");
        let range = options.period.range_or_hour(now)?;
        let page = api.page(&["search"], &page_parameters(options, &range));
        let limit = usize::try_from(options.limit).unwrap_or(usize::MAX);
        let query = MetricsQuery { text: &options.traceql, query, range, step: options.step, now, limit };
        return Ok((series::run(api, &query, terminal).await?, page));
    }
    // A search for the slowest cannot stop early.
    let range =
        if options.slowest { Some(options.period.range_or_hour(now)?) } else { options.period.range(now)? };
    let mut parameters = parameters(range.as_ref());
    parameters.push(("q", options.traceql.clone()));
    parameters.push(("limit", options.limit.to_string()));
    parameters.push(("spss", options.spans.to_string()));
    parameters.extend(order(options));
    let answer = api.json(&["api", "search"], &parameters).await?;
    let range = range.unwrap_or(with_traces(options.period.range_or_hour(now)?, &answer));
    let shown =
        if api.json { json(&answer) } else { traces(&answer, options.limit, options.slowest, terminal) };
    Ok((shown, api.page(&["search"], &page_parameters(options, &range))))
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

fn page_parameters(options: &QueryOptions, range: &Range<UnixNanos>) -> Parameters {
    let (from, to) = (range.start.0 / 1_000_000, range.end.0.div_ceil(1_000_000));
    let always = [("q", options.traceql.clone()), ("from", from.to_string()), ("to", to.to_string())];
    always.into_iter().chain(order(options)).collect()
}

/// One paragraph for each trace: its summary, then its matching spans.
fn traces(answer: &Value, limit: u32, slowest: bool, terminal: Terminal) -> String {
    let mut out = String::new();
    for trace in list(answer, "traces") {
        let text = |name: &str| trace[name].as_str().unwrap_or_default();
        let started = time(UnixNanos(integer(&trace["startTimeUnixNano"])));
        let took = match integer(&trace["durationMs"]) {
            0 => "<1 ms".to_owned(),
            millis => duration(millis.saturating_mul(1_000_000)),
        };
        let (id, service, name) = (text("traceID"), text("rootServiceName"), text("rootTraceName"));
        Line::new(&format!("{id:0>32}  {started}  {took:>8}  {service}: {name}")).end(terminal, &mut out);
        for spanset in list(trace, "spanSets") {
            spans(&mut out, spanset, terminal);
        }
    }
    if out.is_empty() {
        out.push_str("no traces found\n");
    } else if list(answer, "traces").len() >= limit as usize {
        let order = if slowest { "slowest" } else { "newest" };
        let line = format!("these are the {order} {limit}: --limit lists more");
        Line::default().add(Style::Dim, &line).end(terminal, &mut out);
    }
    out
}

fn spans(out: &mut String, spanset: &Value, terminal: Terminal) {
    let shown = list(spanset, "spans");
    let of_set = attributes(list(spanset, "attributes"));
    if !of_set.is_empty() {
        Line::new("    ").add(Style::Plain, &of_set).end(terminal, out);
    }
    for span in shown {
        let text = |name: &str| span[name].as_str().unwrap_or_default();
        let took = duration(integer(&span["durationNanos"]));
        let more = attributes(list(span, "attributes"));
        let gap = if more.is_empty() { "" } else { "  " };
        Line::new(&format!("    {}  {took:>13}  {}{gap}", text("spanID"), text("name")))
            .add(Style::Dim, &more)
            .end(terminal, out);
    }
    let hidden = integer(&spanset["matched"]).saturating_sub(shown.len() as u64);
    if hidden > 0 {
        Line::new(&format!("    … and {hidden} more")).end(terminal, out);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn traces_show_their_spans() {
        let answer = json!({"traces": [{
            "traceID": "2f", "rootServiceName": "shop", "rootTraceName": "GET /\n", "durationMs": 1499,
            "startTimeUnixNano": "1700000000000000000",
            "spanSets": [{"matched": 5, "spans": [{
                "spanID": "0102030405060708", "name": "query", "durationNanos": "1500000",
                "attributes": [{"key": "db.system", "value": {"stringValue": "my\x1b[31msql"}}],
            }]}],
        }]});
        let shown = traces(&answer, 20, false, Terminal::default());
        assert_eq!(
            shown,
            "0000000000000000000000000000002f  2023-11-14T22:13:20Z   1.499 s  shop: GET /\\n\n    \
             0102030405060708         1.5 ms  query  db.system=my\\u{1b}[31msql\n    … and 4 more\n"
        );
        assert_eq!(traces(&json!({}), 20, false, Terminal::default()), "no traces found\n");
        let cut = traces(&answer, 1, false, Terminal::default());
        assert_eq!(cut, shown + "these are the newest 1: --limit lists more\n");
        assert!(traces(&answer, 1, true, Terminal::default()).contains("these are the slowest 1:"));
    }

    #[test]
    fn the_page_shows_the_time_of_all_traces_that_were_found() {
        let (traceql, period) = ("{}".to_owned(), Period::default());
        let options = QueryOptions { traceql, period, limit: 1, slowest: true, spans: 1, step: None };
        let answer = json!({"traces": [{"startTimeUnixNano": "2500000"}]});
        let range = with_traces(UnixNanos(7_000_000)..UnixNanos(8_000_001), &answer);
        let expected = [("q", "{}"), ("from", "2"), ("to", "9"), ("order", "slowest")];
        assert_eq!(page_parameters(&options, &range), expected.map(|(name, value)| (name, value.to_owned())));
    }
}
