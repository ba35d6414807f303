//! The tables of `vivace query`: groups, spans or traces with chosen columns, as text or CSV.

use std::ops::Range;

use anyhow::{Result, ensure};
use clap::Args;
use reqwest::Url;
use serde::Deserialize;
use vivace_api::resolve::Grouping;
use vivace_api::table::Table;
use vivace_keyword_parser::{KnownNames, Typed, Words};
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{Intrinsic, Visit};
use vivace_traceql_syntax::parse;

use super::text_table::draw;
use crate::api::{Api, Parameters};
use crate::period::{page_range, parameters};
use crate::scope::{HOW_TO_HIDE_HEALTH_CHECKS, with_health_checks};
use crate::suggestions::{self, ScopedQuery};
use crate::terminal::{Terminal, printable};

/// The options that ask for a table.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TableOptions {
    /// Show a table with these rows. Default: groups with --by, --measure or --target, else traces.
    #[arg(long, value_name = "ROWS", value_parser = ["groups", "spans", "traces"])]
    table: Option<String>,
    /// Group spans by an attribute, or by `service`, `operation`, `version`, `pod`, `caller`, `statement` or `model`.
    #[arg(long, value_name = "ATTRIBUTE", value_delimiter = ',')]
    by: Vec<String>,
    /// Add a column to the table. Groups show its sum.
    #[arg(long, alias = "columns", value_name = "ATTRIBUTE", value_delimiter = ',')]
    column: Vec<String>,
    /// Add this figure of each group's durations. Sorting by one adds it, too.
    #[arg(long, value_name = "MEASURE", value_delimiter = ',', value_parser = ["mean", "p90", "max"])]
    measure: Vec<String>,
    /// Show the share of each group that succeeded within this time, such as `300ms`.
    #[arg(long, value_name = "DURATION")]
    target: Option<String>,
    /// Sort all matches by this column of the table, such as `errorRate`, `p99` or `total`, the greatest first.
    #[arg(long, value_name = "COLUMN")]
    sort: Option<String>,
    /// Sort the least first.
    #[arg(long)]
    ascending: bool,
    /// Print the table as CSV.
    #[arg(long)]
    csv: bool,
}

/// What a table is about.
pub(super) struct TableQuery<'a> {
    pub(super) traceql: &'a str,
    /// What a note calls the query.
    pub(super) name: &'a str,
    pub(super) range: Range<UnixNanos>,
    pub(super) limit: u32,
    pub(super) slowest: bool,
    pub(super) estimate: bool,
    pub(super) scoped: Option<&'a ScopedQuery>,
}

#[derive(Deserialize)]
struct Answer {
    #[serde(flatten)]
    table: Table,
    message: Option<String>,
    #[serde(default)]
    extrapolated: bool,
}

impl TableOptions {
    pub(super) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Whether the options ask for groups, and leave it to words to name their keys.
    pub(super) fn groups_by_words(&self, query: &[String]) -> bool {
        // A total must include the spans within requests, because only they may have the attribute.
        let is_total = !self.column.is_empty() && self.target.is_none();
        !is_total && self.by.is_empty() && matches!(self.rows(), Ok("groups")) && are_words(query)
    }

    /// Moves `--by` into the words, so that the option counts the same spans as the keyword. TraceQL stays as it is.
    /// Returns the keys that it has moved.
    pub(super) fn move_keys_to(&mut self, words: &mut Vec<String>) -> Vec<String> {
        if !are_words(words) || self.rows().is_err() {
            return Vec::new();
        }

        let keys: Vec<_> = self.by.extract_if(.., |key| is_key_in_words(key)).collect();
        words.extend(keys.iter().map(|key| format!("group by {key}")));
        keys
    }

    /// Lets `--sort` name a key as `--by` does. The moved keys are the last of the words, which have their full names.
    pub(super) fn rename_sort(&mut self, moved_keys: &[String], words: &Grouping) {
        let mut names = moved_keys.iter().rev().zip(words.by.iter().rev());
        if let Some((_, full_name)) = names.find(|(key, _)| self.sort.as_ref() == Some(*key)) {
            self.sort = Some(full_name.clone());
        }
    }

    /// Adds what words have asked for. Options take precedence.
    pub(super) fn add_words(&mut self, words: &Grouping, slowest: bool) {
        self.table.get_or_insert_with(|| "groups".to_owned());
        self.by = [&words.by[..], &self.by].concat();
        self.column.extend_from_slice(&words.sums);
        if !slowest {
            self.sort.get_or_insert_with(|| words.sort.clone());
        }
    }

    /// Whether the table is one of groups with sums.
    pub(super) fn has_sums(&self) -> bool {
        !self.column.is_empty() && matches!(self.rows(), Ok("groups"))
    }

    fn rows(&self) -> Result<&str> {
        let needs_groups = !self.by.is_empty() || !self.measure.is_empty() || self.target.is_some();
        let rows = self.table.as_deref().unwrap_or(if needs_groups { "groups" } else { "traces" });
        ensure!(
            rows == "groups" || self.measure.is_empty(),
            "--measure makes groups: leave out --table {rows}"
        );
        ensure!(rows == "groups" || !needs_groups, "--by and --target make groups: leave out --table {rows}");
        Ok(rows)
    }

    /// The parameters that have the same names in the API and on the page.
    fn shared_parameters(&self, query: &TableQuery<'_>) -> Result<Parameters> {
        let by_duration = if self.rows()? == "groups" { "p95" } else { "duration" };
        let sort = self.sort.as_deref().or(query.slowest.then_some(by_duration));

        let mut shared = vec![("q", query.traceql.to_owned()), ("limit", query.limit.to_string())];
        shared.extend(sort.map(|key| ("sort", key.to_owned())));
        shared.extend(self.target.clone().map(|target| ("target", target)));
        Ok(shared)
    }

    fn api_parameters(&self, query: &TableQuery<'_>) -> Result<Parameters> {
        let mut question = [self.shared_parameters(query)?, parameters(Some(&query.range))].concat();
        question.extend(self.by.iter().map(|name| ("by", name.clone())));
        question.extend(self.column.iter().map(|name| ("column", name.clone())));
        question.extend(self.measure.iter().map(|name| ("measure", name.clone())));
        question.push(("ascending", self.ascending.to_string()));
        question.push(("sample", query.estimate.to_string()));
        question.push(("extrapolate", true.to_string()));
        question.push(suggestions::parameter());
        Ok(question)
    }

    fn page_parameters(&self, query: &TableQuery<'_>) -> Result<Parameters> {
        let mut page = [self.shared_parameters(query)?, page_range(&query.range)].concat();
        page.extend([
            ("view", self.rows()?.to_owned()),
            ("by", self.by.join(",")),
            ("columns", self.column.join(",")),
        ]);
        page.extend(self.ascending.then(|| ("asc", "1".to_owned())));
        page.push(with_health_checks());
        page.retain(|(_, value)| !value.is_empty());
        Ok(page)
    }
}

fn are_words(query: &[String]) -> bool {
    query.is_empty() || matches!(Typed::read(&query.join(" ")), Typed::Words)
}

/// Words cannot name every key: they would search for the text of a quoted one.
fn is_key_in_words(key: &str) -> bool {
    let words = Words::read(&format!("group by {key}"), &KnownNames::default());
    words.is_ok_and(|words| words.groups.is_some() && words.conditions.is_empty())
}

/// Renders the table; also returns its URL on the web page.
pub(super) async fn run(
    api: &Api,
    options: &TableOptions,
    query: &TableQuery<'_>,
    terminal: Terminal,
) -> Result<(String, Option<Url>)> {
    ensure!(!(options.csv && api.json), "give either --csv or --json");
    ensure!(
        !query.estimate || (options.rows()? == "groups" && !options.csv),
        "--estimate is for groups, and not for CSV"
    );

    let text = fetch(api, options, query, terminal).await?;
    Ok((text, api.page(&["search"], &options.page_parameters(query)?)))
}

async fn fetch(
    api: &Api,
    options: &TableOptions,
    query: &TableQuery<'_>,
    terminal: Terminal,
) -> Result<String> {
    let rows = options.rows()?;
    let path = ["api", "tables", rows];
    let question = options.api_parameters(query)?;

    if api.json {
        api.print_json(&path, &question).await?;
        return Ok(String::new());
    }

    let Answer { mut table, message, extrapolated } = api.json(&path, &question).await?;
    let warning =
        message.or(extrapolated.then(|| "the numbers are estimates, as spans were sampled".to_owned()));

    let for_notes = if options.csv { Terminal::of_stderr() } else { terminal };
    let mut notes = String::new();
    if table.rows.is_empty() {
        notes = format!(
            "no {rows} found\n{}",
            suggestions::searched(api, query.name, Some(&query.range), for_notes)
        );
        if let Some(reason) = suggestions::outside_scope(api, query.scoped, Some(&query.range)).await {
            table.suggestions = vec![reason];
        }
    }

    let of_all = table.total.map(|total| format!(" of {total}")).unwrap_or_default();
    let more = table.more.then(|| {
        format!(
            "these are the first {}{of_all} {rows} by {}: --limit lists more",
            table.rows.len(),
            table.sort
        )
    });
    // A list shows its health checks, and a query that mentions them has made its own choice.
    let counts_health_checks =
        rows == "groups" && !table.rows.is_empty() && !names_health_checks(query.traceql);
    let health_checks = counts_health_checks
        .then(|| format!("the numbers include health checks: {HOW_TO_HIDE_HEALTH_CHECKS}"));

    let remarks = [&more, &health_checks, &warning, &table.hint];
    notes.extend(remarks.into_iter().flatten().map(|note| for_notes.note(note)));
    notes += &suggestions::of(&table.suggestions, for_notes);

    if !options.csv {
        return Ok(if table.rows.is_empty() { notes } else { draw(&table, terminal) + &notes });
    }

    notes.lines().for_each(crate::print_error);
    let csv = table.csv(warning.as_deref());
    // A terminal would act on the control characters of a span.
    let is_shown = terminal.columns.is_some();
    Ok(if is_shown { csv.lines().map(|line| printable(line).into_owned() + "\n").collect() } else { csv })
}

fn names_health_checks(traceql: &str) -> bool {
    parse(traceql).is_ok_and(|query| {
        query.attributes().any(|attribute| attribute.role() == Some(Intrinsic::HealthCheck))
    })
}
