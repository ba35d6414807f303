//! `vivace compare-with-tempo`: asks Vivace and a Tempo that gets the same spans, and says where the answers differ.
//! Owns: the arguments, what is asked, the table and the exit code. Does not own: when two answers are the same
//! (`checks`).

mod checks;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use serde_json::json;
use vivace_model::{Clock, Secret, SystemClock};

use self::checks::{Both, Row, Verdict};
use super::api::{Api, QUERY_API, TEMPO_API, parse_address};
use super::period::Period;
use super::terminal::{Line, Style, Terminal};
use super::{Certificates, Options, response};

/// The exit code if something could not be compared.
pub const CODE_NOT_COMPARED: u8 = 2;
/// Both need a moment until they have all spans, and Tempo's metrics leave out the last 30 seconds.
const TOO_RECENT: Duration = Duration::from_secs(60);
const SPANS_BY_SERVICE: &str = "{ } | count_over_time() by(resource.service.name)";
const SEARCHES: [&str; 4] =
    ["{ }", "{ status = error }", "{ duration > 1s }", "{ kind = client } > { kind = server }"];
/// Differences that the table lists for each question.
const LISTED_MAX: usize = 5;

/// Arguments of the command.
#[derive(Args, Clone, Debug)]
pub struct Arguments {
    /// URL of Tempo's HTTP API, such as `http://tempo:3200`; with `name:password@` for basic authentication.
    tempo_url: String,
    /// Searches and metrics queries of your own, such as those of your dashboards.
    #[arg(value_name = "QUERY")]
    queries: Vec<String>,
    #[command(flatten)]
    period: Period,
    /// Numbers that differ by no more than this many percent are the same.
    #[arg(long, default_value_t = 0.1, value_name = "PERCENT")]
    tolerance: f64,
    /// Tenant in Tempo, if it is not that of --tenant.
    #[arg(long, value_name = "TENANT")]
    tempo_tenant: Option<String>,
    /// CA certificates (PEM) that verify Tempo.
    #[arg(long, value_name = "FILE")]
    tempo_ca: Option<String>,
    /// Bearer token for Tempo. Prefer the variable `TEMPO_TOKEN`.
    #[arg(long, env = "TEMPO_TOKEN", hide_env = true, hide_env_values = true, value_name = "SECRET")]
    #[arg(allow_hyphen_values = true)]
    tempo_token: Option<Secret>,
    #[command(flatten)]
    options: Options,
}

/// Prints the table, and returns the exit code.
pub async fn run(arguments: Arguments) -> Result<ExitCode> {
    let Arguments { tempo_url, queries, period, tolerance, tempo_tenant, tempo_ca, tempo_token, options } =
        arguments;
    let address = parse_address(tempo_url.trim(), "http://tempo:3200", "TEMPO_URL")?;
    // Tempo gets none of Vivace's credentials.
    let of_tempo = Options {
        endpoint: Some(address.to_string()),
        tenant: tempo_tenant.or_else(|| options.tenant.clone()),
        certificates: Certificates::of_other(tempo_ca, tempo_token),
        ..Options::default()
    };
    let range = period.range_or_hour(SystemClock.now().before(TOO_RECENT))?;
    let mut both = Both {
        tempo: Api::new(TEMPO_API, &of_tempo)?,
        vivace: Api::new(QUERY_API, &options)?,
        seconds: range.start.as_secs()..range.end.as_secs().max(range.start.as_secs() + 1),
        tolerance: tolerance / 100.0,
    };
    (both.tempo.client.remote, both.vivace.client.remote) = (false, false);
    both.reach().await?;
    let (mut rows, mut ids) = (vec![both.metrics("spans by service", SPANS_BY_SERVICE).await], Vec::new());
    for query in SEARCHES.into_iter().chain(queries.iter().map(String::as_str)) {
        rows.push(both.query(query, &mut ids).await);
    }
    rows.push(both.traces(ids).await);
    let (conclusion, code) = conclusion(&rows);
    if options.json {
        crate::print(&response::json(&json!({"questions": rows, "conclusion": conclusion})))?;
        return Ok(ExitCode::from(code));
    }
    let start = jiff::Timestamp::from_second(both.seconds.start.cast_signed())?;
    let end = jiff::Timestamp::from_second(both.seconds.end.cast_signed())?;
    let title = format!("from {start} to {end}");
    crate::print(&format!("{}\n{conclusion}\n", table(&title, &rows, Terminal::of_stdout())))?;
    Ok(ExitCode::from(code))
}

fn conclusion(rows: &[Row]) -> (String, u8) {
    let count = |verdict| rows.iter().filter(|row| row.verdict == verdict).count();
    match (count(Verdict::Differs), count(Verdict::Unknown), rows.len()) {
        (0, 0, _) if count(Verdict::Same) == 0 => {
            ("Neither has spans in this time: check the tenant, or choose another.".into(), CODE_NOT_COMPARED)
        }
        (0, 0, _) => ("All answers are the same.".into(), 0),
        (0, unknown, all) => {
            (format!("{unknown} of {all} answers could not be compared."), CODE_NOT_COMPARED)
        }
        (1, _, all) => (format!("1 of {all} answers differs."), 1),
        (differ, _, all) => (format!("{differ} of {all} answers differ."), 1),
    }
}

fn table(title: &str, rows: &[Row], terminal: Terminal) -> String {
    let numbers = |tempo: &str, vivace: &str| format!("{tempo:>10}  {vivace:>10}  ");
    let mut out = terminal.note(&format!("{:8}{}{title}", "", numbers("Tempo", "Vivace")));
    for Row { verdict, question, tempo, vivace, differences, problem } in rows {
        let (style, word) = match verdict {
            Verdict::Same => (Style::Plain, "same"),
            Verdict::Empty => (Style::Dim, "empty"),
            Verdict::Differs => (Style::Red, "differs"),
            Verdict::Unknown => (Style::Red, "unknown"),
        };
        let line = Line::styled(style, &format!("{word:8}"));
        line.add(Style::Plain, &format!("{}{question}", numbers(tempo, vivace))).end(terminal, &mut out);
        let mut detail = |tempo: &str, vivace: &str, text: &str, terminal: Terminal| {
            out += &terminal.note(&format!("{:8}{}  {text}", "", numbers(tempo, vivace)));
        };
        for difference in differences.iter().take(LISTED_MAX) {
            detail(&difference.tempo, &difference.vivace, &difference.of, terminal);
        }
        if differences.len() > LISTED_MAX {
            let more = differences.len() - LISTED_MAX;
            detail("", "", &format!("… and {more} more: --json lists all"), terminal);
        }
        // The error is not truncated, because its end says what to do.
        problem.iter().for_each(|problem| detail("", "", problem, terminal.uncut()));
    }
    out
}
