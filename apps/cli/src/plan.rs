//! `vivace query --plan`: asks what a query would read, and renders the answer.
//! Does not own: the sentences, which are the server's, and the parameters, which are those of the query.

use anyhow::{Result, anyhow};
use vivace_api::plan::{PathRead, Plan};
use vivace_model::quantity::{brief_count, bytes};

use super::api::{Api, Parameters, UnknownRoute};
use super::terminal::{Line, Style, Terminal};

const PATH_HEADING: &str = "reads";
const NUMBER_HEADINGS: [&str; 4] = ["jobs", "spans", "blocks", "size"];
/// Wide enough for `1023.9 MiB`, and for a gap before it.
const NUMBER_COLUMNS: usize = 11;
/// Stands for a number that is unknown, or does not apply.
const NO_NUMBER: &str = "-";

/// Renders the plan of a request. `route` is the path of the request below `/api`.
pub(super) async fn run(
    api: &Api,
    route: &[&str],
    parameters: &Parameters,
    terminal: Terminal,
) -> Result<String> {
    let path = [&["api", "plan"], route].concat();

    let rendered = if api.json {
        api.print_json(&path, parameters).await.map(|()| String::new())
    } else {
        api.json(&path, parameters).await.map(|plan| render(&plan, terminal))
    };

    match rendered {
        // The usual advice for a 404 would doubt an endpoint that answers the query itself.
        Err(error) if error.is::<UnknownRoute>() => Err(anyhow!(
            "{} does not show plans. If it is Tempo, leave out --plan. Otherwise, check --endpoint or VIVACE_ENDPOINT.",
            api.name
        )),
        rendered => rendered,
    }
}

fn render(plan: &Plan, terminal: Terminal) -> String {
    let mut summary = String::new();
    Line::styled(Style::Bold, &plan.summary).wrap(0, terminal, &mut summary);

    let mut paragraphs = vec![summary, table(&plan.reads, terminal), remarks(plan, terminal)];
    paragraphs.retain(|paragraph| !paragraph.is_empty());
    paragraphs.join("\n")
}

fn table(reads: &[PathRead], terminal: Terminal) -> String {
    let mut out = String::new();
    if reads.is_empty() {
        return out;
    }

    let title_widths = reads.iter().map(|read| Line::new(&read.title).columns());
    let title_columns = title_widths.fold(PATH_HEADING.len(), usize::max);

    let headings = NUMBER_HEADINGS.map(String::from);
    row(Style::Dim, PATH_HEADING, title_columns, &headings).end(terminal, &mut out);
    for read in reads {
        row(Style::Plain, &read.title, title_columns, &numbers(read)).end(terminal, &mut out);
    }

    out
}

fn row(style: Style, title: &str, title_columns: usize, numbers: &[String]) -> Line {
    let mut line = Line::styled(style, title).pad(title_columns);
    for number in numbers {
        line = line.add(style, &format!("{number:>NUMBER_COLUMNS$}"));
    }
    line
}

/// The cells below [`NUMBER_HEADINGS`].
fn numbers(read: &PathRead) -> [String; 4] {
    let cell = |number: Option<String>| number.unwrap_or_else(|| NO_NUMBER.to_owned());

    [
        read.jobs.to_string(),
        cell(read.spans.map(brief_count)),
        cell(read.blocks.map(|blocks| blocks.to_string())),
        cell(read.bytes.map(bytes)),
    ]
}

/// What follows the table: further obstacles, the advice, and whether the query would run at all.
fn remarks(plan: &Plan, terminal: Terminal) -> String {
    let mut out = String::new();
    let mut add = |label: &str, style: Style, text: &str| {
        Line::styled(style, label).add(Style::Plain, text).wrap(label.len(), terminal, &mut out);
    };

    // The summary names the first obstacle.
    for obstacle in plan.obstacles.iter().skip(1) {
        add("also: ", Style::Dim, &obstacle.text);
    }
    for advice in distinct_advice(plan) {
        add("advice: ", Style::Yellow, advice);
    }
    if let Some(refusal) = &plan.refusal {
        add("would be refused: ", Style::Red, refusal);
    }

    if plan.asks_history {
        out += &terminal.note("An earlier Tempo is asked, too. Its part is not in the plan.");
    }

    out
}

/// Several obstacles may have the same advice.
fn distinct_advice(plan: &Plan) -> Vec<&str> {
    let mut distinct = Vec::new();
    for advice in plan.obstacles.iter().filter_map(|obstacle| obstacle.advice.as_deref()) {
        if !distinct.contains(&advice) {
            distinct.push(advice);
        }
    }
    distinct
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::response::message;

    const SCOPE_ADVICE: &str = "Write `resource.service.name`.";

    fn obstacle(text: &str, advice: Option<&str>) -> Value {
        json!({"path": "rollups", "reason": "attribute", "text": text, "advice": advice})
    }

    fn refused_scan() -> Plan {
        message(json!({
            "summary": "Scans about 170 million spans, because `.service.name` is in no rollup.",
            "reads": [
                {"path": "recent", "title": "recent data", "jobs": 2},
                {"path": "rollups", "title": "rollups", "jobs": 1, "spans": 950},
                {"path": "scan", "title": "scan", "jobs": 42, "spans": 170_400_000, "blocks": 310,
                    "bytes": 8_375_000_000_u64},
            ],
            "obstacles": [
                obstacle("`.service.name` is in no rollup.", Some(SCOPE_ADVICE)),
                obstacle("The newest blocks have no rollups yet.", None),
                obstacle("`span.service.name` is in no rollup.", Some(SCOPE_ADVICE)),
            ],
            "refusal": "the range has too many spans",
            "asksHistory": true,
        }))
    }

    #[test]
    fn a_plan_has_its_summary_reads_other_obstacles_advice_and_refusal() {
        let expected = [
            "Scans about 170 million spans, because `.service.name` is in no rollup.",
            "",
            "reads             jobs      spans     blocks       size",
            "recent data          2          -          -          -",
            "rollups              1        950          -          -",
            "scan                42      170 M        310    7.8 GiB",
            "",
            "also: The newest blocks have no rollups yet.",
            "also: `span.service.name` is in no rollup.",
            "advice: Write `resource.service.name`.",
            "would be refused: the range has too many spans",
            "An earlier Tempo is asked, too. Its part is not in the plan.\n",
        ];

        assert_eq!(render(&refused_scan(), Terminal::default()), expected.join("\n"));
    }

    #[test]
    fn a_plan_without_reads_and_obstacles_is_one_line() {
        let plan = message(json!({"summary": "Reads rollups."}));

        assert_eq!(render(&plan, Terminal::default()), "Reads rollups.\n");
    }

    #[test]
    fn sentences_are_wrapped_in_a_narrow_terminal() {
        let rendered = render(&refused_scan(), Terminal { colors: false, columns: Some(40) });

        assert!(rendered.lines().all(|line| line.chars().count() <= 40), "{rendered}");
        assert!(rendered.contains("because\n`.service.name` is in no rollup.\n"), "{rendered}");
        assert!(rendered.contains("also: The newest blocks have no rollups\n      yet.\n"), "{rendered}");
    }

    #[test]
    fn no_text_of_the_server_acts_on_the_terminal() {
        let text = "a\x1b[2J";
        let plan = message(json!({
            "summary": text,
            "reads": [{"path": "of_a_later_version", "title": text, "jobs": 1}],
            "obstacles": [obstacle(text, Some(text)), obstacle(text, None)],
            "refusal": text,
        }));

        let rendered = render(&plan, Terminal::default());

        assert_eq!(rendered.matches(r"a\u{1b}[2J").count(), 5, "{rendered}");
        assert!(!rendered.contains('\x1b'), "{rendered}");
    }
}
