//! The traces that a search has found, each with its matching spans.
//! In a terminal the request comes first. In a pipe, the line of a trace begins with its id.

use serde_json::Value;
use vivace_human::outline::outlasts_root;
use vivace_model::UnixNanos;

use super::super::list;
use super::super::measure::{counted, rounded_duration};
use super::super::response::{attributes, integer};
use super::super::terminal::{Line, Style, Terminal, shortened};
use crate::times::{local, shown};

/// The service of a trace without its root, as the API names it.
const NO_ROOT: &str = "<root span not yet received>";
/// Before the request: the mark of errors, and the duration.
const MARGIN: usize = 11;
const ID_COLUMNS: usize = 32;

/// What is listed, and where.
#[derive(Clone, Copy, Debug)]
pub(super) struct Table {
    pub(super) terminal: Terminal,
    /// Most spans of each spanset.
    pub(super) spans: usize,
    /// Whether their attributes are shown.
    pub(super) attributes: bool,
    pub(super) now: UnixNanos,
}

/// A trace that was found.
struct Row<'a> {
    trace: &'a Value,
    id: String,
    start: UnixNanos,
    took: String,
    service: &'a str,
    name: &'a str,
    errors: u64,
    spans: u64,
}

impl Table {
    pub(super) fn draw(&self, traces: &[Value], out: &mut String) {
        let rows: Vec<_> = traces.iter().map(Row::of).collect();
        let is_today = rows.iter().all(|row| local(row.start).date() == local(self.now).date());
        let format = if is_today { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" };
        let longest = rows.iter().map(|row| row.request(usize::MAX).columns()).max().unwrap_or(0);
        for row in &rows {
            match self.terminal.columns {
                Some(columns) => row.draw(
                    &local(row.start).strftime(format).to_string(),
                    longest,
                    (columns, self.terminal),
                    out,
                ),
                None => {
                    let Row { id, took, service, name, errors, .. } = row;
                    let mark = if *errors > 0 { " ✗" } else { "" };
                    Line::new(&format!("{id}  {}  {took:>8}  {service}: {name}{mark}", shown(row.start)))
                        .end(self.terminal, out);
                }
            }
            if let Some(remark) = row.remark() {
                Line::new(&self.indent()).add(Style::Plain, &remark).end(self.terminal, out);
            }
            for spanset in list(row.trace, "spanSets").iter().filter(|_| self.spans > 0) {
                self.spanset(spanset, out);
            }
        }
    }

    fn indent(&self) -> String {
        " ".repeat(if self.terminal.columns.is_some() { MARGIN } else { 4 })
    }

    fn spanset(&self, spanset: &Value, out: &mut String) {
        let indent = self.indent();
        let of_set = attributes(list(spanset, "attributes"));
        if !of_set.is_empty() {
            Line::new(&indent).add(Style::Plain, &of_set).end(self.terminal, out);
        }
        let spans = list(spanset, "spans");
        let spans = &spans[..spans.len().min(self.spans)];
        let hidden = integer(&spanset["matched"]).saturating_sub(spans.len() as u64);
        for (position, span) in spans.iter().enumerate() {
            let text = |name: &str| span[name].as_str().unwrap_or_default();
            let took = rounded_duration(integer(&span["durationNanos"]));
            let mut notes =
                vec![if self.attributes { attributes(list(span, "attributes")) } else { String::new() }];
            let is_last = position + 1 == spans.len();
            notes.extend((is_last && hidden > 0).then(|| format!("(+{hidden} more)")));
            let notes: String =
                notes.iter().filter(|note| !note.is_empty()).flat_map(|note| ["  ", note]).collect();
            let line = match self.terminal.columns {
                None => Line::new(&format!("{indent}{}  {took:>8}  {}{notes}", text("spanID"), text("name"))),
                Some(columns) => {
                    let line = Line::styled(
                        Style::Dim,
                        &format!("{indent}{} {took:>7}  ", if is_last { '└' } else { '├' }),
                    );
                    let room = columns.saturating_sub(line.columns());
                    let room = room.saturating_sub(notes.chars().count()).max(room / 2);
                    line.add(Style::Dim, &shortened(text("name"), room)).add(Style::Dim, &notes)
                }
            };
            line.end(self.terminal, out);
        }
    }
}

/// A count of `serviceStats`, over all services.
pub(super) fn total(trace: &Value, name: &str) -> u64 {
    let services = trace["serviceStats"].as_object().into_iter().flat_map(|all| all.values());
    services.map(|service| integer(&service[name])).sum()
}

impl<'a> Row<'a> {
    fn of(trace: &'a Value) -> Self {
        let text = |name: &str| trace[name].as_str().unwrap_or_default();
        // Earlier servers send only whole milliseconds.
        let nanos =
            integer(&trace["durationNanos"]).max(integer(&trace["durationMs"]).saturating_mul(1_000_000));
        let (service, name) = match text("rootServiceName") {
            NO_ROOT => ("?", "(no root span)"),
            service => (service, text("rootTraceName")),
        };
        Self {
            trace,
            id: format!("{:0>ID_COLUMNS$}", text("traceID")),
            start: UnixNanos(integer(&trace["startTimeUnixNano"])),
            took: rounded_duration(nanos),
            service,
            name,
            errors: total(trace, "errorCount"),
            spans: total(trace, "spanCount"),
        }
    }

    /// How the request differs from its trace, and why something failed.
    fn remark(&self) -> Option<String> {
        let root = self.trace.get("rootDurationNanos").map(integer);
        let root = root.filter(|root| outlasts_root(integer(&self.trace["durationNanos"]), *root));
        let root = root.map(|nanos| format!("request took {}", rounded_duration(nanos)));
        let outcome = if self.trace["rootFailed"] == false { "succeeded despite " } else { "" };
        let failure = self.trace["failure"].as_str().map(|failure| format!("{outcome}{failure}"));
        root.into_iter().chain(failure).reduce(|first, second| format!("{first}; {second}"))
    }

    fn request(&self, columns: usize) -> Line {
        let line =
            Line::styled(Style::Color(0), &shortened(self.service, columns / 2)).add(Style::Plain, " ");
        let name = shortened(self.name, columns.saturating_sub(line.columns()));
        line.add(Style::Plain, &name)
    }

    /// One line if the longest request leaves room for the id, else two.
    fn draw(&self, time: &str, longest: usize, (columns, terminal): (usize, Terminal), out: &mut String) {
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn drawn(name: &str, columns: Option<usize>) -> String {
        let trace = json!({
            "traceID": "2f", "rootServiceName": "shop", "rootTraceName": name, "durationMs": 1, "durationNanos": "1943266",
            "startTimeUnixNano": "1700000000000000000", "serviceStats": {"shop": {"spanCount": 7, "errorCount": 1}},
            "spanSets": [{"matched": 5, "spans": [{
                "spanID": "0102030405060708", "name": "query", "durationNanos": "1500000",
                "attributes": [{"key": "db.system", "value": {"stringValue": "my\x1b[31msql"}}],
            }]}],
        });
        let (terminal, now) = (Terminal { colors: false, columns }, UnixNanos::from_secs(1_700_000_100));
        let mut out = String::new();
        Table { terminal, spans: 3, attributes: true, now }.draw(&[trace], &mut out);
        out
    }

    #[test]
    fn in_a_pipe_the_id_comes_first() {
        assert_eq!(
            drawn("GET /\n", None),
            "0000000000000000000000000000002f  2023-11-14T22:13:20Z   1.94 ms  shop: GET /\\n ✗\n    \
             0102030405060708    1.5 ms  query  db.system=my\\u{1b}[31msql  (+4 more)\n"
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
