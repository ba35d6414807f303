//! Combines terms: a clause is `[not] term [or term]…`, and a search has to meet all its clauses.
//! Owns: telling these operators from the same words in a pasted message, such as `user not found`.

use std::sync::LazyLock;

use regex::Regex;
use vivace_traceql_syntax::ast::FieldExpr;

use super::WordsError;
use super::conditions::is_in_known_text;
use super::reading::{Reading, Term};
use super::rules::{STATUS_CODE, Terms, is_about_services};
use super::syntax::regex;

/// These always negate, unless they are in a message.
const NEGATING_WORDS: [&str; 7] =
    ["not", "without", "except", "exclude", "excluding", "neither", "other than"];
/// The negating words that are common in messages.
const MESSAGE_WORDS: [&str; 2] = ["not", "without"];

/// Its group is the operator. `-1`, `--flag` and `!=` negate nothing.
static NOT: LazyLock<Regex> = LazyLock::new(|| {
    let word = format!(r"({}|no|but|!)(?:[\s(:<>]|$)", NEGATING_WORDS.join("|"));
    let code = format!(r"{STATUS_CODE}(?:[\s,]|$)");
    let prefix = format!(r#"(non-|[-!])(?:[\p{{L}}/"'“`]|{code})"#);
    let before_code = format!(r"(?:(?:http|status|code)\s+)+(?:is\s+)?(not)\s+{code}");
    regex(&format!("(?i)^(?:{word}|{prefix}|{before_code})"))
});
static CODE_OR_PATH: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"^(?:/|{STATUS_CODE}(?:[\s,]|$))")));
static AND: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^and\s+"));
static OR: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^n?or(?:\s+|$)"));
static OR_SLOW: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^or\s+slow\s+"));

/// Whether the string is a negation and one more word.
pub(crate) fn negates_one_word(text: &str) -> bool {
    NOT.is_match(text) && text.split_whitespace().count() <= 2
}

/// Adds all words to the reading.
pub(super) fn read(text: &str, reading: &mut Reading<'_>) -> Result<(), WordsError> {
    let text = text.trim();
    let may_name_span = text.contains(' ') && !is_about_services(text, &reading.names);
    let mut terms = Terms { rest: text, may_name_span, ignored: Vec::new(), notes: Vec::new() };

    while !terms.rest.is_empty() {
        if OR.is_match(terms.rest) {
            outer_or(&mut terms, reading)?;
        } else if !negated_clause(&mut terms, reading)? {
            plain_clause(&mut terms, reading)?;
        }
    }

    reading.notes.append(&mut terms.notes);
    terms.ignored.dedup();
    if !terms.ignored.is_empty() {
        reading.notes.push(format!("ignored \"{}\"", terms.ignored.join("\", \"")));
    }
    Ok(())
}

/// An `or` that no clause has taken. It joins searches that begin alike, as in `cart errors or checkout > 1s`.
/// Elsewhere it is valid only in a message.
fn outer_or(terms: &mut Terms<'_>, reading: &mut Reading<'_>) -> Result<(), WordsError> {
    let (word, rest) = terms.rest.split_once(char::is_whitespace).unwrap_or((terms.rest, ""));
    let next = alternative(terms, reading);
    terms.rest = rest.trim_start();

    if next.is_some_and(|(next, _)| reading.begins_like(&next)) {
        reading.notes.push(format!("\"{}\" was read as a search of its own", terms.rest));
        reading.end_alternative();
        return Ok(());
    }
    if !reading.may_be_message() {
        return Err(WordsError::Alternative);
    }
    reading.add_operator_as_text(word);
    Ok(())
}

fn plain_clause(terms: &mut Terms<'_>, reading: &mut Reading<'_>) -> Result<(), WordsError> {
    let start = terms.rest;
    let first = terms.take(reading);
    if !first.is_condition() {
        return reading.add(first);
    }

    let mut all = vec![first];
    while let Some((term, after)) =
        alternative(terms, reading).or_else(|| listed_alternative(&all[0], start, terms, reading))
    {
        if !term.is_like(&all[0], &reading.names) && reading.begins_like(&term) {
            break;
        }
        all.push(term);
        *terms = after;
    }
    note_text_among_alternatives(&all, reading);

    if all.len() == 1 || all.iter().all(|term| matches!(term, Term::Services(_))) {
        return all.into_iter().try_for_each(|term| reading.add(term));
    }

    if reading.first_condition.is_some() && !terms.rest.is_empty() {
        reading.notes.push(format!("\"or\" joins only \"{}\"", terms.taken_since(start)));
    }
    let any = FieldExpr::any(all.iter().filter_map(|term| term.condition(&reading.names)));
    reading.add(Term::Condition(any))
}

/// The next item of a list that began at `start`, as in `500, 503`: a span has only one code and one path.
fn listed_alternative<'a>(
    first: &Term,
    start: &str,
    terms: &Terms<'a>,
    reading: &Reading<'_>,
) -> Option<(Term, Terms<'a>)> {
    if !follows_comma(start, terms) || !CODE_OR_PATH.is_match(start) || !CODE_OR_PATH.is_match(terms.rest) {
        return None;
    }
    operand(terms, 0, reading).filter(|(term, _)| term.is_like(first, &reading.names))
}

fn follows_comma(start: &str, terms: &Terms<'_>) -> bool {
    start[..start.len() - terms.rest.len()].trim_end().ends_with(',')
}

/// Returns whether the words begin with a negation, which it has then taken.
fn negated_clause(terms: &mut Terms<'_>, reading: &mut Reading<'_>) -> Result<bool, WordsError> {
    let start = terms.rest;
    let Some(operator) = NOT.captures(start).and_then(|groups| groups.iter().flatten().nth(1)) else {
        return Ok(false);
    };
    let word = operator.as_str().to_lowercase();
    let is_negating_word = NEGATING_WORDS.contains(&word.as_str());
    let is_sign = word == "-" || word == "!";

    let Some((first, after)) = operand(terms, operator.end(), reading) else {
        if !is_negating_word {
            return Ok(false);
        }
        if !reading.may_be_message() {
            return Err(WordsError::Negation(word));
        }
        terms.rest = start[operator.end()..].trim_start();
        reading.add_operator_as_text(operator.as_str());
        return Ok(true);
    };

    // Compare `all requests but 404` with `ok but > 1s`.
    if word == "but" {
        let negates = reading.follows_filler && !reading.follows_text;
        let meaning = if negates { "except" } else { "and" };
        reading.notes.push(format!("\"but\" was read as \"{meaning}\""));
        if !negates {
            return Ok(false);
        }
    }

    // `no answer` and `non-empty` are plain text.
    if first.is_text() && matches!(word.as_str(), "no" | "non-") {
        return Ok(false);
    }

    let written = after.taken_since(start);
    let is_unknown = first.is_only_text(&reading.names);
    let continues_message = is_unknown && reading.follows_text && MESSAGE_WORDS.contains(&word.as_str());
    let may_be_quoted = reading.follows_text || !first.is_usually_negated(&reading.names);
    if continues_message || (may_be_quoted && is_in_known_text(written, &reading.names)) {
        terms.rest = after.rest;
        reading.add_operator_as_text(written);
        return Ok(true);
    }

    if let Term::Unknown(text) = &first
        && is_unknown
        && MESSAGE_WORDS.contains(&word.as_str())
    {
        reading
            .notes
            .push(format!("left out traces that mention \"{text}\": quote \"{written}\" to search for it"));
    }

    *terms = after;
    let mut all = vec![first];
    loop {
        let mut next = alternative(terms, reading);
        if next.is_none() && !is_sign {
            next = list_item(&all[0], start, terms, reading);
        }
        let Some((term, after)) = next else { break };
        all.push(term);
        *terms = after;
    }

    note_text_among_alternatives(&all, reading);
    for term in &all {
        reading.add_negated(term);
    }
    Ok(true)
}

/// In `customer.id=acme or globex`, the last word may be no value of any span.
fn note_text_among_alternatives(alternatives: &[Term], reading: &mut Reading<'_>) {
    if alternatives.iter().all(Term::is_text) {
        return;
    }
    for term in alternatives {
        if let Term::Unknown(word) = term
            && term.is_only_text(&reading.names)
        {
            reading.notes.push(format!("\"{word}\" was searched as text, not as a service or a value"));
        }
    }
}

/// The next item of a negated list that began at `start`, as in `except /healthz, /live and /ready`.
/// A term like the first could be meant either way, so a note says how it was read.
fn list_item<'a>(
    first: &Term,
    start: &str,
    terms: &Terms<'a>,
    reading: &mut Reading<'_>,
) -> Option<(Term, Terms<'a>)> {
    let and_bytes = AND.find(terms.rest).map_or(0, |and| and.end());
    let (term, after) =
        operand(terms, and_bytes, reading).filter(|(term, _)| term.is_like(first, &reading.names))?;

    let is_listed = and_bytes > 0 || follows_comma(start, terms);
    let verb = if is_listed { "also covers" } else { "does not cover" };
    reading.notes.push(format!("the negation {verb} \"{}\"", after.taken_since(&terms.rest[and_bytes..])));
    is_listed.then_some((term, after))
}

/// The condition after an `or` that comes next, and the words after that.
fn alternative<'a>(terms: &Terms<'a>, reading: &Reading<'_>) -> Option<(Term, Terms<'a>)> {
    // As in `failed requests or 5xx`.
    let mut ahead = terms.clone();
    ahead.skip_fillers(reading);

    // `slow cart or slow checkout` only repeats the order.
    let with_order = OR_SLOW.find(ahead.rest).filter(|_| reading.slowest);
    operand(&ahead, with_order.or_else(|| OR.find(ahead.rest))?.end(), reading)
}

/// The condition after the operator that the words begin with, and the words after that.
fn operand<'a>(terms: &Terms<'a>, operator_bytes: usize, reading: &Reading<'_>) -> Option<(Term, Terms<'a>)> {
    let mut after = Terms { rest: terms.rest[operator_bytes..].trim_start(), ..terms.clone() };
    after.skip_fillers(reading);
    if after.rest.is_empty()
        || after.rest.starts_with(['(', ':'])
        || NOT.is_match(after.rest)
        || OR.is_match(after.rest)
    {
        return None;
    }

    let term = after.take(reading);
    term.is_condition().then_some((term, after))
}
