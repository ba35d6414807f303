//! The traces that a search has found, each with its matching spans.
//! In a terminal the request comes first. In a pipe, the line of a trace begins with its id.

pub(crate) mod failures;

use vivace_api::messages::{NO_ROOT, Spanset, Trace};
use vivace_model::quantity::duration;
use vivace_model::{UnixNanos, counted};
use vivace_trace::outline::outlasts_root;

use self::failures::Failures;
use crate::response::attributes;
use crate::terminal::{Line, Style, Terminal, shortened};
use crate::times::{local, shown};

/// Before the request: the mark of errors, and the duration.
const MARGIN: usize = 11;
const ID_COLUMNS: usize = 32;

/// What is listed, and where.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) terminal: Terminal,
    /// Most spans of each spanset.
    pub(crate) spans: usize,
    /// Whether their attributes are shown.
    pub(crate) attributes: bool,
    pub(crate) now: UnixNanos,
    pub(crate) failures: Failures,
}

/// A trace that was found.
struct Row<'a> {
    trace: &'a Trace,
    id: String,
    start: UnixNanos,
    took: String,
    service: &'a str,
    name: &'a str,
    errors: u64,
    spans: u64,
}

impl Table {
    pub(crate) fn draw(&self, traces: &[Trace], out: &mut String) {
        let rows: Vec<_> = traces.iter().map(|trace| Row::of(trace, &self.failures)).collect();
        let is_today = rows.iter().all(|row| local(row.start).date() == local(self.now).date());
        let format = if is_today { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" };
        let longest = rows.iter().map(|row| row.request(usize::MAX).columns()).max().unwrap_or(0);
        for row in &rows {
            match self.terminal.columns {
                Some(columns) => row.draw(format, longest, columns, self.terminal, out),
                None => {
                    let Row { id, took, service, name, errors, .. } = row;
                    let mark = if *errors > 0 { " ✗" } else { "" };
                    Line::new(&format!("{id}  {}  {took:>8}  {service}: {name}{mark}", shown(row.start)))
                        .end(self.terminal, out);
                }
            }
            if let Some(remark) = row.remark(self.failures.causes.get(&row.trace.id)) {
                Line::new(&self.indent()).add(Style::Plain, &remark).end(self.terminal, out);
            }
            for spanset in row.trace.span_sets.iter().filter(|_| self.spans > 0) {
                self.spanset(spanset, out);
            }
        }
    }

    fn indent(&self) -> String {
        " ".repeat(if self.terminal.columns.is_some() { MARGIN } else { 4 })
    }

    fn spanset(&self, spanset: &Spanset, out: &mut String) {
        let indent = self.indent();
        let of_set = attributes(&spanset.attributes);
        if !of_set.is_empty() {
            Line::new(&indent).add(Style::Plain, &of_set).end(self.terminal, out);
        }
        let spans = &spanset.spans[..spanset.spans.len().min(self.spans)];
        let hidden = u64::from(spanset.matched).saturating_sub(spans.len() as u64);
        for (position, span) in spans.iter().enumerate() {
            let took = match span.start_time_unix_nano.0 {
                0 => "no start".to_owned(),
                _ => duration(span.duration_nanos.0),
            };
            let mut notes = vec![if self.attributes { attributes(&span.attributes) } else { String::new() }];
            let is_last = position + 1 == spans.len();
            notes.extend((is_last && hidden > 0).then(|| format!("(+{hidden} more)")));
            let notes: String =
                notes.iter().filter(|note| !note.is_empty()).flat_map(|note| ["  ", note]).collect();
            let line = match self.terminal.columns {
                None => Line::new(&format!("{indent}{}  {took:>8}  {}{notes}", span.id, span.name)),
                Some(columns) => {
                    let line = Line::styled(
                        Style::Dim,
                        &format!("{indent}{} {took:>7}  ", if is_last { '└' } else { '├' }),
                    );
                    let room = columns.saturating_sub(line.columns());
                    let room = room.saturating_sub(notes.chars().count()).max(room / 2);
                    line.add(Style::Dim, &shortened(&span.name, room)).add(Style::Dim, &notes)
                }
            };
            line.end(self.terminal, out);
        }
    }
}

impl<'a> Row<'a> {
    fn of(trace: &'a Trace, failures: &Failures) -> Self {
        // Tempo sends only whole milliseconds.
        let nanos = trace.duration_nanos.map_or(u64::from(trace.duration_ms) * 1_000_000, |nanos| nanos.0);
        let (service, name) = match (&trace.request, trace.root_service_name.as_str()) {
            (Some(request), _) => (request.service.as_str(), request.name.as_str()),
            (None, NO_ROOT) => stand_in_for_root(trace),
            (None, service) => (service, trace.root_trace_name.as_str()),
        };
        Self {
            trace,
            id: format!("{:0>ID_COLUMNS$}", trace.id),
            start: UnixNanos(trace.start_time_unix_nano.0),
            took: duration(nanos),
            service,
            name,
            errors: if failures.refused.contains(&trace.id) { 0 } else { trace.error_count() },
            spans: trace.span_count(),
        }
    }

    /// How the request differs from its trace, and why something failed.
    fn remark(&self, failure: Option<&String>) -> Option<String> {
        let root = self.trace.request_nanos();
        let root = root.filter(|root| outlasts_root(self.trace.duration_nanos.unwrap_or_default().0, *root));
        let root = root.map(|nanos| format!("request took {}", duration(nanos)));

        // A request without an error status need not have succeeded.
        let place = if self.trace.request_failed() == Some(false) { "error below it, in " } else { "" };
        let failure = failure.map(|failure| format!("{place}{failure}"));
        root.into_iter().chain(failure).reduce(|first, second| format!("{first}; {second}"))
    }

    fn request(&self, columns: usize) -> Line {
        let line =
            Line::styled(Style::Color(0), &shortened(self.service, columns / 2)).add(Style::Plain, " ");
        let name = shortened(self.name, columns.saturating_sub(line.columns()));
        line.add(Style::Plain, &name)
    }

    /// One line if the longest request leaves room for the id, else two.
    fn draw(&self, time_format: &str, longest: usize, columns: usize, terminal: Terminal, out: &mut String) {
        let time = local(self.start).strftime(time_format).to_string();
        let room = columns.saturating_sub(MARGIN + 2 + time.len());
        let line = Line::styled(Style::Red, if self.errors > 0 { "✗" } else { " " })
            .add(Style::Bold, &format!("{:>8}  ", self.took))
            .append(self.request(if longest > room { room } else { usize::MAX }).pad(longest.min(room)))
            .add(Style::Dim, &format!("  {time}"));
        if longest + 1 + ID_COLUMNS <= room {
            return line.add(Style::Plain, &format!(" {}", self.id)).end(terminal, out);
        }
        line.end(terminal, out);
        let failed = if self.errors > 0 { format!(", {} failed", self.errors) } else { String::new() };
        let about = format!("{:MARGIN$}{}  {}{failed}", "", self.id, counted(self.spans as usize, "span"));
        Line::styled(Style::Dim, &about).end(terminal, out);
    }
}

/// The parent of a function or a gateway may go to another backend, so the longest matching span names the request.
fn stand_in_for_root(trace: &Trace) -> (&str, &str) {
    let matches = trace.span_sets.iter().flat_map(|spanset| &spanset.spans);
    let longest = matches.filter(|span| !span.name.is_empty()).max_by_key(|span| span.duration_nanos.0);

    let only_service = trace.service_stats.keys().next().filter(|_| trace.service_stats.len() == 1);
    (only_service.map_or("?", String::as_str), longest.map_or("(no root span)", |span| &span.name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::response::message;

    fn drawn(name: &str, columns: Option<usize>) -> String {
        let trace = json!({
            "traceID": "2f", "rootServiceName": "shop", "rootTraceName": name, "durationMs": 1, "durationNanos": "1943266",
            "startTimeUnixNano": "1700000000000000000", "serviceStats": {"shop": {"spanCount": 7, "errorCount": 1}},
            "spanSets": [{"matched": 5, "spans": [{
                "spanID": "0102030405060708", "name": "query", "durationNanos": "1500000",
                "startTimeUnixNano": "1700000000000000000",
                "attributes": [{"key": "db.system", "value": {"stringValue": "my\x1b[31msql"}}],
            }]}],
        });
        let (terminal, now) = (Terminal { colors: false, columns }, UnixNanos::from_secs(1_700_000_100));
        let mut out = String::new();
        Table { terminal, spans: 3, attributes: true, now, ..Table::default() }
            .draw(&[message(trace)], &mut out);
        out
    }

    #[test]
    fn the_longest_match_stands_in_for_a_missing_root() {
        let spans =
            json!([{"name": "step", "durationNanos": "1"}, {"name": "handler", "durationNanos": "2"}]);
        let trace =
            json!({"rootServiceName": NO_ROOT, "serviceStats": {"shop": {}}, "spanSets": [{"spans": spans}]});
        assert_eq!(stand_in_for_root(&message(trace)), ("shop", "handler"));
    }

    #[test]
    fn a_page_names_the_trace_of_its_middleware() {
        let request =
            json!({"service": "shop", "name": "GET /cart", "durationNanos": "40000000", "failed": true});
        let trace: Trace = message(json!({
            "rootServiceName": "shop", "rootTraceName": "GET", "rootDurationNanos": "2000000", "rootFailed": false,
            "durationNanos": "42000000", "request": request,
        }));

        let row = Row::of(&trace, &Failures::default());
        assert_eq!((row.service, row.name), ("shop", "GET /cart"));
        assert_eq!(row.remark(Some(&"no price".to_owned())).unwrap(), "no price");
    }

    #[test]
    fn in_a_pipe_the_id_comes_first() {
        assert_eq!(
            drawn("GET /\n", None),
            "0000000000000000000000000000002f  2023-11-14T22:13:20Z   1.94 ms  shop: GET /\\n ✗\n    \
             0102030405060708   1.50 ms  query  db.system=my\\u{1b}[31msql  (+4 more)\n"
        );
    }

    #[test]
    fn in_a_terminal_neither_the_request_nor_the_id_is_cut() {
        let lines = |name| drawn(name, Some(80)).lines().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(lines("GET /")[0], "✗ 1.94 ms  shop GET /  22:13:20 0000000000000000000000000000002f");
        assert_eq!(
            lines("POST /orders/{order}/items/{item}")[..2],
            [
                "✗ 1.94 ms  shop POST /orders/{order}/items/{item}  22:13:20",
                "           0000000000000000000000000000002f  7 spans, 1 failed"
            ]
        );
    }
}
