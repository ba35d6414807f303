//! Guesses the query that a string was meant to be: TraceQL with typos, SQL, PromQL, Lucene, or a few words.
//! Does not own: answering it. A guess is only shown, so TraceQL stays what Tempo's clients know.

mod filters;
mod functions;
mod tokens;

use std::sync::Arc;

use vivace_traceql::ast::{BinaryOp, FieldExpr, Literal, Query};
use vivace_traceql::parse;

use self::functions::{BY, function};
use self::tokens::{Class, Token, bracketed, cut, find, source, tokens};
use super::conditions::joined;
use super::names::{Names, similar};
use super::values::Values;

/// Nobody types more, and each may be compared with all names.
const TOKENS_MAX: usize = 120;
const DISGUISED_BRACE: char = '⦃';
/// The functions that have no other names in other languages.
const KEYWORDS: [&str; 3] = ["coalesce", "compare", "with"];

/// What the spans of the caller have.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) names: Arc<Names>,
    pub(super) services: Values,
    pub(super) operations: Values,
}

/// A valid query.
#[derive(Debug)]
pub(super) struct Repaired {
    pub(super) query: Query,
    /// The text also had an order or a limit.
    pub(super) has_left_out: bool,
}

pub(super) fn repair(text: &str, known: &Known) -> Option<Repaired> {
    // Guesses are parsed many times, and counted repetitions may take long to compile, so they are disguised.
    let disguise = |(at, char): (usize, char)| {
        let is_repetition = char == '{' && text[at + 1..].starts_with(|next: char| next.is_ascii_digit());
        if is_repetition { DISGUISED_BRACE } else { char }
    };
    let disguised: String = text.char_indices().map(disguise).collect();
    if disguised != text {
        let repaired = repair(&disguised, known).filter(|_| !text.contains(DISGUISED_BRACE))?;
        let query = parse(&repaired.query.to_string().replace(DISGUISED_BRACE, "{")).ok()?;
        return Some(Repaired { query, ..repaired });
    }
    if let Some(query) = with_quoted_hints(text) {
        return Some(Repaired { query, has_left_out: false });
    }
    // Copied from JSON or from a shell.
    let is_escaped = text.matches('"').count() == text.matches("\\\"").count();
    let text = if is_escaped { text.replace("\\\"", "\"") } else { text.to_owned() };
    let mut all = tokens(text.trim().trim_end_matches([';', '?']));
    for at in 1..all.len() {
        if all[at].is(&["("])
            && let Some(keyword) = similar(all[at - 1].written, &KEYWORDS)
        {
            all[at - 1].written = keyword;
        }
    }
    if let [only] = &all[..]
        && only.class == Class::Quoted
        && only.written.contains(['{', '='])
    {
        return repair(&only.text(), known);
    }
    let end = find(&all, |at, _| at > 0 && is_order_or_limit(&all[at - 1..]));
    let kept = Some(&all[..end.unwrap_or(all.len())]).filter(|kept| kept.len() <= TOKENS_MAX)?;
    let text = match kept {
        [first, rest @ ..] if first.is(&["select"]) => known.sql(rest)?,
        [first, second, ..] if function(first).is_some() && second.is(&["(", "by"]) => known.promql(kept)?,
        _ => known.traceql(kept)?,
    };
    Some(Repaired { query: parse(&text).ok()?, has_left_out: end.is_some() })
}

/// The query, if all that it lacks are the quotes of a word in `with(…)`.
fn with_quoted_hints(text: &str) -> Option<Query> {
    let (before, word) = text.trim_end().strip_suffix(')')?.rsplit_once('=')?;
    let query = parse(&format!("{before}=\"{}\")", word.trim())).ok()?;
    let is_word = word.trim().chars().all(char::is_alphabetic);
    (is_word && !query.hints.is_empty()).then_some(query)
}

impl Known {
    /// What follows `select`.
    fn sql(&self, tokens: &[Token<'_>]) -> Option<String> {
        let (selection, by) = cut(tokens, &BY);
        let (columns, condition) = cut(selection, &["where"]);
        let filter = self.filter(condition.get(1..).unwrap_or_default())?;
        let Some(call) = calls(columns).next() else { return Some(format!("{{ {filter} }}")) };
        Some(format!(
            "{{ {filter} }} | {} {}",
            self.metrics(&call[0], bracketed(&call[1..])?.0)?,
            self.grouping(by)?
        ))
    }

    /// `sum by (a) (rate(metric{b="c"}[5m]))`. The name of the metric says nothing about spans.
    fn promql(&self, tokens: &[Token<'_>]) -> Option<String> {
        let group_after = |at: usize| bracketed(&tokens[at..]).map(|(inside, _)| inside);
        let labels = tokens.iter().position(|token| token.is(&["{"])).and_then(group_after);
        let filter = self.filter(labels.unwrap_or_default())?;
        let quantile = calls(tokens).find(|call| function(&call[0]) == Some("quantile"));
        let call = quantile.or_else(|| calls(tokens).last())?;
        let metrics = self.metrics(&call[0], cut(bracketed(&call[1..])?.0, &[",", "{", "(", "["]).0)?;
        let by = tokens
            .iter()
            .position(|token| token.is(&["by"]))
            .map(|at| group_after(at + 1).unwrap_or(&tokens[at + 1..]));
        let by: Vec<_> = by.unwrap_or_default().iter().filter(|token| !token.is(&["le"])).copied().collect();
        let by = Some(self.attributes(&by)?).filter(|by| !by.is_empty()).map(|by| format!("by ({by})"));
        Some(format!("{{ {filter} }} | {metrics} {}", by.unwrap_or_default()))
    }

    /// Filters in braces with operators between them, and stages.
    fn traceql(&self, tokens: &[Token<'_>]) -> Option<String> {
        let (mut text, mut rest) = (String::new(), tokens);
        match tokens.iter().position(|token| !token.is(&["("])).map(|at| &tokens[at..])? {
            [brace, ..] if brace.is(&["{"]) => {}
            // `q={…}` of a URL, or the name of a metric.
            [_, equals, brace, ..] if equals.is(&["="]) && brace.is(&["{"]) => rest = &tokens[2..],
            [_, brace, ..] if brace.is(&["{"]) => rest = tokens.get(1..)?,
            _ => rest = self.braces(tokens, &mut text)?,
        }
        let mut open = 0;
        while let Some((first, after)) = rest.split_first() {
            let next_is_filter = after.iter().find(|it| !it.is(&["("])).is_some_and(|it| it.is(&["{"]));
            rest = match first.written.to_lowercase().as_str() {
                "{" => self.braces(after, &mut text)?,
                "}" => after,
                ")" if open == 0 => after,
                "|" if after.is_empty() => after,
                "|" if !next_is_filter => self.add_stage(after, &mut text)?,
                _ if begins_stage(rest) => self.add_stage(rest, &mut text)?,
                word => {
                    open = open + usize::from(word == "(") - usize::from(word == ")");
                    let operator = match word {
                        "and" | "," => "&&",
                        "&" if next_is_filter => "&&",
                        "or" => "||",
                        // With the `>` that follows: `->` for descendants.
                        "-" if after.first().is_some_and(|next| next.is(&[">"])) => ">",
                        _ => first.written,
                    };
                    text.extend([if first.spaced { " " } else { "" }, operator]);
                    after
                }
            };
        }
        Some(text + &")".repeat(open))
    }

    /// Adds the filter that the tokens begin with, and returns the rest. Its closing brace may be missing or early.
    fn braces<'t, 'a>(&self, tokens: &'t [Token<'a>], text: &mut String) -> Option<&'t [Token<'a>]> {
        let ends = |tokens: &[Token<'_>]| {
            let is_end = |at: usize, token: &Token<'_>| {
                token.is(&["}"]) || (token.is(&["|"]) && begins_stage(&tokens[at + 1..]))
            };
            // A brace also ends brackets that were left open.
            let first_brace = tokens.iter().position(|token| token.is(&["{", "}"]));
            first_brace.filter(|at| tokens[*at].is(&["}"])).into_iter().chain(find(tokens, is_end)).min()
        };
        let (inside, rest) = tokens.split_at(ends(tokens).unwrap_or(tokens.len()));
        let mut filter = self.filter(inside)?;
        let mut rest = if rest.first().is_some_and(|it| it.is(&["}"])) { &rest[1..] } else { rest };
        if let [and, more @ ..] = rest
            && and.is(&["and", "&&", "where"])
            && more.first().is_some_and(|next| next.class == Class::Word)
        {
            let (more, after) = more.split_at(ends(more).unwrap_or(more.len()));
            let both = [filter, self.filter(more)?]
                .into_iter()
                .filter(|it| *it != FieldExpr::Literal(Literal::Bool(true)));
            (filter, rest) = (joined(BinaryOp::And, both)?, after);
        }
        text.push_str(&format!("{{ {filter} }}"));
        Some(rest)
    }

    /// Adds the stage that the tokens begin with, and returns the rest.
    fn add_stage<'t, 'a>(&self, tokens: &'t [Token<'a>], text: &mut String) -> Option<&'t [Token<'a>]> {
        let (stage, rest) = cut(tokens, &["|", ")"]);
        // The groups of series belong to their function.
        let has_series = text.contains("rate()") || text.contains("_over_time(");
        if has_series && stage.first()?.is(&BY) {
            text.extend([" ", &self.grouping(stage)?]);
        } else if has_series && parse(&format!("{{ }} | rate() | {}", source(stage))).is_ok() {
            text.extend([" | ", &source(stage)]);
        } else {
            text.extend([" | ", &self.stage(stage)?]);
        }
        Some(rest)
    }
}

/// Whether the tokens after the first say how many results there are, or in which order.
fn is_order_or_limit(tokens: &[Token<'_>]) -> bool {
    let [before, word, next, ..] = tokens else { return false };
    (word.is(&["order", "sort"]) && next.is(&["by"]))
        || (word.is(&["limit", "head", "take"]) && next.written.parse::<u32>().is_ok())
        || (before.is(&["|"]) && word.is(&["sort", "sort_desc", "limit"]))
}

fn begins_stage(tokens: &[Token<'_>]) -> bool {
    tokens
        .first()
        .is_some_and(|first| first.is(&BY) || first.is(&["stats", "compare"]) || function(first).is_some())
}

/// The tokens from each call of a function on.
fn calls<'t, 'a>(tokens: &'t [Token<'a>]) -> impl Iterator<Item = &'t [Token<'a>]> {
    let starts = (0..tokens.len()).map(|at| &tokens[at..]);
    starts.filter(|rest| matches!(rest, [name, open, ..] if open.is(&["("]) && function(name).is_some()))
}
