//! Writes a string in valid TraceQL: one with slips of syntax, SQL, Lucene, or a few names.
//! Owns: braces, brackets, pipes and SQL. Does not own: conditions and names, which are read as in a search box
//! (vivace-keyword-parser), and answering it. A repair is only shown, so TraceQL stays what Tempo's clients know.
//! Guarantee: the meaning stays. If a part would be lost or has to be invented, there is no repair. Only an order or a
//! limit is left out, and reported.

mod filters;
mod functions;
mod tokens;
mod vocabulary;

use vivace_traceql_syntax::ast::{BinaryOp, Query};
use vivace_traceql_syntax::parse;

use self::functions::{BY, function};
use self::tokens::{Token, TokenKind, bracketed, cut, find, source, split, starts_with, tokenize};
pub(super) use self::vocabulary::Vocabulary;
use super::conditions::{ALWAYS, joined};
use super::names::similar;

/// Nobody types more, and each may be compared with all names.
const TOKENS_MAX: usize = 120;
/// It stands for the `{` of a counted repetition, as in `a{1000}`, while a text is repaired.
const DISGUISED_BRACE: char = '⦃';
/// The functions that have no other names in other languages.
const KEYWORDS: [&str; 3] = ["coalesce", "compare", "with"];

/// A valid query.
#[derive(Debug)]
pub(super) struct Repaired {
    pub(super) query: Query,
    /// The text also had an order or a limit.
    pub(super) drops_order_or_limit: bool,
}

/// The query that a text was probably meant to be.
pub(super) fn repair(text: &str, vocabulary: &Vocabulary) -> Option<Repaired> {
    // Guesses are parsed many times, and counted repetitions may take long to compile, so they are disguised.
    let disguised = disguise_repetitions(text);
    if disguised == text {
        return repair_without_repetitions(text, vocabulary);
    }
    if text.contains(DISGUISED_BRACE) {
        return None;
    }

    let repaired = repair_without_repetitions(&disguised, vocabulary)?;
    let restored = repaired.query.to_string().replace(DISGUISED_BRACE, "{");
    Some(Repaired { query: parse(&restored).ok()?, ..repaired })
}

fn disguise_repetitions(text: &str) -> String {
    let disguise = |(offset, character): (usize, char)| {
        let is_repetition =
            character == '{' && text[offset + 1..].starts_with(|next: char| next.is_ascii_digit());
        if is_repetition { DISGUISED_BRACE } else { character }
    };
    text.char_indices().map(disguise).collect()
}

fn repair_without_repetitions(text: &str, vocabulary: &Vocabulary) -> Option<Repaired> {
    if let Some(query) = with_quoted_hints(text).or_else(|| with_bracketed_series(text)) {
        return Some(Repaired { query, drops_order_or_limit: false });
    }

    let text = unescape_quotes(text);
    let mut tokens = tokenize(text.trim().trim_end_matches(';'));
    correct_keywords(&mut tokens);

    // The whole query may be in quotes.
    if let [only] = &tokens[..]
        && only.kind == TokenKind::Quoted
        && only.written.contains(['{', '='])
    {
        return repair(&only.text(), vocabulary);
    }

    let order_or_limit = find(&tokens, |index, _| index > 0 && is_order_or_limit(&tokens[index - 1..]));
    let (mut kept, dropped) = tokens.split_at(order_or_limit.unwrap_or(tokens.len()));
    if let [before @ .., last] = kept
        && last.is(&["|"])
    {
        kept = before;
    }
    if kept.len() > TOKENS_MAX || !has_only_order_and_limit(dropped) {
        return None;
    }

    let traceql = match kept {
        [first, rest @ ..] if first.is(&["select"]) => vocabulary.sql(rest)?,
        _ => vocabulary.traceql(kept)?,
    };
    Some(Repaired { query: parse(&traceql).ok()?, drops_order_or_limit: order_or_limit.is_some() })
}

/// The query, if all that it lacks are the quotes of a word in `with(…)`.
fn with_quoted_hints(text: &str) -> Option<Query> {
    let (before, value) = text.trim_end().strip_suffix(')')?.rsplit_once('=')?;
    let value = value.trim();
    let query = parse(&format!("{before}=\"{value}\")")).ok()?;

    let is_word = value.chars().all(char::is_alphabetic);
    (is_word && !query.hints.is_empty()).then_some(query)
}

/// The query, if all that it lacks are the brackets around series in arithmetic: `{ } | rate() * 60`.
fn with_bracketed_series(text: &str) -> Option<Query> {
    let tokens = tokenize(text);
    let operator = find(&tokens, |index, token| {
        index > 0 && tokens[index - 1].is(&[")"]) && token.written.starts_with(['+', '-', '*', '/'])
    })?;

    let (left, rest) = tokens.split_at(operator);
    let left = source(left);
    if let Ok(query) = parse(&format!("({left}) {}", source(rest))) {
        return Some(query);
    }

    // A threshold or `topk` at the end may be meant for the right side or for the result.
    let (operator, right) = rest.split_first()?;
    if !right.last()?.is(&[")"]) || right.iter().any(|token| token.is(&["topk", "bottomk"])) {
        return None;
    }
    parse(&format!("({left}) {} ({})", operator.written, source(right))).ok()
}

/// If all quotes are escaped, the text was copied from JSON or from a shell.
fn unescape_quotes(text: &str) -> String {
    let all_are_escaped = text.matches('"').count() == text.matches("\\\"").count();
    if all_are_escaped { text.replace("\\\"", "\"") } else { text.to_owned() }
}

/// Corrects the typos of [`KEYWORDS`] that are followed by a bracket.
fn correct_keywords(tokens: &mut [Token<'_>]) {
    for index in 1..tokens.len() {
        if tokens[index].is(&["("])
            && let Some(keyword) = similar(tokens[index - 1].written, &KEYWORDS)
        {
            tokens[index - 1].written = keyword;
        }
    }
}

impl Vocabulary {
    /// Translates what follows `select`.
    fn sql(&self, tokens: &[Token<'_>]) -> Option<String> {
        let (selection, group_by) = cut(tokens, &BY);
        let (projection, where_clause) = cut(selection, &["where"]);
        let filter = self.filter(where_clause.get(1..).unwrap_or_default())?;

        // Another table, or a join, would choose spans too.
        let (columns, [_, table]) = cut(projection, &["from"]) else { return None };
        if !table.is(&["spans", "traces"]) {
            return None;
        }

        // The columns of `group by` become the labels of series.
        let mut outputs = split(columns, &[","]);
        outputs.retain(|output| !group_by.iter().any(|token| token.written == source(output)));

        let stage = match outputs[..] {
            [[name, call @ ..]] if starts_with(call, &["("]) && table.is(&["spans"]) => {
                let (arguments, []) = bracketed(call)? else { return None };
                format!("| {} {}", self.metrics(name, arguments)?, self.grouping(group_by)?)
            }
            _ if !group_by.is_empty() => return None,
            [[all]] if all.is(&["*"]) => String::new(),
            _ => format!("| select({})", self.attributes(columns)?),
        };
        Some(format!("{{ {filter} }} {stage}"))
    }

    /// Translates filters in braces with operators between them, and stages.
    fn traceql(&self, tokens: &[Token<'_>]) -> Option<String> {
        let mut text = String::new();

        let first_unbracketed = tokens.iter().position(|token| !token.is(&["("]))?;
        let mut rest = match &tokens[first_unbracketed..] {
            [brace, ..] if brace.is(&["{"]) => tokens,
            // `q={…}` of a URL.
            [name, equals, brace, ..]
                if name.is(&["q", "query"]) && equals.is(&["="]) && brace.is(&["{"]) =>
            {
                &tokens[2..]
            }
            _ => self.add_filter(tokens, &mut text)?,
        };

        let mut open_brackets = 0;
        while let Some((first, after)) = rest.split_first() {
            rest = match first.written.to_lowercase().as_str() {
                "{" => self.add_filter(after, &mut text)?,
                // These two are superfluous.
                "}" => after,
                ")" if open_brackets == 0 => after,

                "|" if !begins_filter(after) => self.add_stage(after, &mut text)?,
                _ if begins_stage(rest) => self.add_stage(rest, &mut text)?,
                word => {
                    match word {
                        "(" => open_brackets += 1,
                        ")" => open_brackets -= 1,
                        _ => {}
                    }
                    if first.spaced {
                        text.push(' ');
                    }
                    text.push_str(spanset_operator(word, after).unwrap_or(first.written));
                    after
                }
            };
        }
        Some(text + &")".repeat(open_brackets))
    }

    /// Adds the filter that the tokens begin with, and returns the rest. Its closing brace may be missing or early.
    fn add_filter<'t, 'a>(&self, tokens: &'t [Token<'a>], text: &mut String) -> Option<&'t [Token<'a>]> {
        let (inside, mut rest) = tokens.split_at(filter_length(tokens));
        let mut filter = self.filter(inside)?;
        if starts_with(rest, &["}"]) {
            rest = &rest[1..];
        }

        // `{ a } and b`
        if let [conjunction, more @ ..] = rest
            && conjunction.is(&["and", "&&", "where"])
            && more.first().is_some_and(|next| next.kind == TokenKind::Word)
        {
            let (outside, after) = more.split_at(filter_length(more));
            let both = [filter, self.filter(outside)?];
            filter = joined(BinaryOp::And, both.into_iter().filter(|condition| *condition != ALWAYS))?;
            rest = after;
        }

        text.push_str(&format!("{{ {filter} }}"));
        Some(rest)
    }

    /// Adds the stage that the tokens begin with, and returns the rest.
    fn add_stage<'t, 'a>(&self, tokens: &'t [Token<'a>], text: &mut String) -> Option<&'t [Token<'a>]> {
        let (stage, rest) = cut(tokens, &["|", ")"]);
        let has_series = text.contains("rate()") || text.contains("_over_time(");

        let addition = if has_series && stage.first()?.is(&BY) {
            // The groups of series belong to their function.
            format!(" {}", self.grouping(stage)?)
        } else if has_series && is_second_stage(stage) {
            format!(" | {}", source(stage))
        } else {
            format!(" | {}", self.stage(stage)?)
        };

        text.push_str(&addition);
        Some(rest)
    }
}

/// The operator of TraceQL for a word between filters, if it is spelt otherwise. `after` has the following tokens.
fn spanset_operator(word: &str, after: &[Token<'_>]) -> Option<&'static str> {
    match word {
        "and" => Some("&&"),
        "&" if begins_filter(after) => Some("&&"),
        "or" => Some("||"),
        _ => None,
    }
}

/// How many of the tokens belong to a filter: those before its closing brace, or before the next stage.
fn filter_length(tokens: &[Token<'_>]) -> usize {
    let is_end = |index: usize, token: &Token<'_>| {
        token.is(&["}"]) || (token.is(&["|"]) && begins_stage(&tokens[index + 1..]))
    };
    let end = find(tokens, is_end).unwrap_or(tokens.len());

    // A brace also ends brackets that were left open.
    match tokens.iter().position(|token| token.is(&["{", "}"])) {
        Some(first_brace) if tokens[first_brace].is(&["}"]) => end.min(first_brace),
        _ => end,
    }
}

/// Whether the tokens after the first say how many results there are, or in which order.
fn is_order_or_limit(tokens: &[Token<'_>]) -> bool {
    let [before, word, next, ..] = tokens else { return false };

    let is_order = word.is(&["order", "sort"]) && next.is(&["by"]);
    let is_limit = word.is(&["limit", "head", "take"]) && next.written.parse::<u32>().is_ok();
    let is_such_stage = before.is(&["|"]) && word.is(&["sort", "sort_desc", "limit"]);
    is_order || is_limit || is_such_stage
}

/// Whether no condition and no other stage follows an order or a limit.
fn has_only_order_and_limit(tokens: &[Token<'_>]) -> bool {
    let stages = split(tokens, &["|"]);
    let all_are_such = stages
        .iter()
        .all(|stage| starts_with(stage, &["order", "sort", "sort_desc", "limit", "head", "take"]));

    all_are_such
        && tokens.iter().all(|token| match token.kind {
            TokenKind::Word => !token.is(&["and", "or", "not", "where", "group", "having", "with"]),
            TokenKind::Symbol => token.is(&["|", ",", "(", ")"]),
            TokenKind::Quoted => false,
        })
}

/// Whether the tokens are valid as they are after a metrics function.
fn is_second_stage(tokens: &[Token<'_>]) -> bool {
    parse(&format!("{{ }} | rate() | {}", source(tokens))).is_ok()
}

/// Whether a brace comes next, opening brackets aside.
fn begins_filter(tokens: &[Token<'_>]) -> bool {
    let first_unbracketed = tokens.iter().find(|token| !token.is(&["("]));
    first_unbracketed.is_some_and(|token| token.is(&["{"]))
}

fn begins_stage(tokens: &[Token<'_>]) -> bool {
    let Some(first) = tokens.first() else { return false };
    first.is(&BY) || first.is(&["stats", "compare"]) || function(first).is_some()
}
