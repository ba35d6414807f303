//! Splits any text into words, quoted strings and symbols, to find its brackets and stages. TraceQL's own lexer stops
//! at the first mistake.

use vivace_keyword_parser::{leading_phrase, unquoted};
use vivace_traceql_syntax::ast::{Intrinsic, Literal};

use crate::conditions::{Condition, parse_filter};

/// A string that begins with one of these may lack its closing quote.
const OPENING_QUOTES: [char; 5] = ['"', '\'', '`', '“', '‘'];
/// Each of these characters is a token of its own.
const PUNCTUATION: &str = "{}()[],;:";
/// A run of these characters is one token, as is a run of the next.
const COMPARISON_CHARS: &str = "=!<>~";
const LOGICAL_CHARS: &str = "&|";

const OPENING_BRACKETS: [&str; 3] = ["(", "[", "{"];
const CLOSING_BRACKETS: [&str; 3] = [")", "]", "}"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// Also numbers, and names with dots.
    Word,
    Quoted,
    Symbol,
}

/// A part of a string.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    pub(super) written: &'a str,
    /// Blanks are before it.
    pub(super) spaced: bool,
}

impl Token<'_> {
    /// Whether it is one of these words or symbols, in upper or lower case.
    pub(super) fn is(&self, any: &[&str]) -> bool {
        any.iter().any(|other| self.written.eq_ignore_ascii_case(other))
    }

    /// Without its quotes.
    pub(super) fn text(&self) -> String {
        if self.kind != TokenKind::Quoted {
            return self.written.to_owned();
        }

        // A valid string keeps all its escapes.
        let valid = parse_filter(&format!(".a = {}", self.written)).as_ref().and_then(Condition::of);
        match valid {
            Some(Condition { value: Literal::Text(text), .. }) => text.to_string(),
            _ if leading_phrase(self.written).is_some() => unquoted(self.written),
            _ => self.written.chars().skip(1).collect(),
        }
    }
}

pub(super) fn tokenize(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = text;
    loop {
        let trimmed = rest.trim_start();
        let Some(first) = trimmed.chars().next() else { return tokens };

        let (kind, length) = match quoted_length(trimmed) {
            Some(length) => (TokenKind::Quoted, length),
            None if PUNCTUATION.contains(first) => (TokenKind::Symbol, 1),
            None if COMPARISON_CHARS.contains(first) => {
                (TokenKind::Symbol, run_length(trimmed, COMPARISON_CHARS))
            }
            None if LOGICAL_CHARS.contains(first) => (TokenKind::Symbol, run_length(trimmed, LOGICAL_CHARS)),
            None => (TokenKind::Word, word_length(trimmed)),
        };

        tokens.push(Token { kind, written: &trimmed[..length], spaced: trimmed.len() < rest.len() });
        rest = &trimmed[length..];
    }
}

/// The length of the start of the text that has only these characters.
fn run_length(text: &str, characters: &str) -> usize {
    text.find(|character| !characters.contains(character)).unwrap_or(text.len())
}

/// The length of the string that the text begins with, including its quotes, if it begins with one.
fn quoted_length(text: &str) -> Option<usize> {
    if let Some(phrase) = leading_phrase(text) {
        return Some(phrase.len());
    }

    // A string without its closing quote ends where its condition seems to.
    let end = ["&&", "||", "}"].iter().filter_map(|end| text.find(end)).min().unwrap_or(text.len());
    text.starts_with(OPENING_QUOTES).then(|| text[..end].trim_end().len())
}

/// The length of the word that the text begins with. Some words have a character that otherwise ends one.
fn word_length(text: &str) -> usize {
    let end_from = |start: usize| text[start..].find(ends_word).map_or(text.len(), |length| start + length);
    let end = end_from(0);
    let (word, rest) = text.split_at(end);

    match rest.chars().next() {
        // `span:id`
        Some(':') if Intrinsic::from_name(&text[..end_from(end + 1)]).is_some() => end_from(end + 1),
        // `span."a b"`
        Some('"') if word.ends_with('.') => end + quoted_length(rest).unwrap_or_default(),
        // `1,5s`
        Some(',')
            if word.parse::<u32>().is_ok() && rest[1..].starts_with(|next: char| next.is_ascii_digit()) =>
        {
            let longer = end_from(end + 1);
            if text[..longer].ends_with('s') { longer } else { end }
        }
        _ => end,
    }
}

fn ends_word(character: char) -> bool {
    let is_symbol =
        [PUNCTUATION, COMPARISON_CHARS, LOGICAL_CHARS].iter().any(|symbols| symbols.contains(character));
    character.is_whitespace() || character == '"' || is_symbol
}

/// The text that they came from, with single blanks.
pub(super) fn source(tokens: &[Token<'_>]) -> String {
    let mut text = String::new();
    for token in tokens {
        if token.spaced && !text.is_empty() {
            text.push(' ');
        }
        text.push_str(token.written);
    }
    text
}

/// Whether the first token is one of these words or symbols.
pub(super) fn starts_with(tokens: &[Token<'_>], any: &[&str]) -> bool {
    tokens.first().is_some_and(|first| first.is(any))
}

/// The index of the first token outside of brackets for which `sought` holds.
pub(super) fn find(tokens: &[Token<'_>], mut sought: impl FnMut(usize, &Token<'_>) -> bool) -> Option<usize> {
    let mut depth = 0_usize;
    for (index, token) in tokens.iter().enumerate() {
        if depth == 0 && sought(index, token) {
            return Some(index);
        }

        if token.is(&OPENING_BRACKETS) {
            depth += 1;
        } else if token.is(&CLOSING_BRACKETS) {
            depth = depth.saturating_sub(1);
        }
    }
    None
}

/// What is before the first of the words outside of brackets, and the rest with that word.
pub(super) fn cut<'t, 'a>(tokens: &'t [Token<'a>], words: &[&str]) -> (&'t [Token<'a>], &'t [Token<'a>]) {
    let index = find(tokens, |_, token| token.is(words));
    tokens.split_at(index.unwrap_or(tokens.len()))
}

/// The parts between the separators outside of brackets, without empty ones.
pub(super) fn split<'t, 'a>(tokens: &'t [Token<'a>], separators: &[&str]) -> Vec<&'t [Token<'a>]> {
    let mut parts = Vec::new();
    let mut rest = tokens;
    while !rest.is_empty() {
        let end = find_separator(rest, separators).unwrap_or(rest.len());
        if end > 0 {
            parts.push(&rest[..end]);
        }
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    parts
}

/// The index of the first separator outside of brackets. The `and` of `between 1 and 2` separates nothing.
fn find_separator(tokens: &[Token<'_>], separators: &[&str]) -> Option<usize> {
    let mut is_in_between = false;
    find(tokens, |_, token| {
        if is_in_between && token.is(&["and"]) {
            is_in_between = false;
            return false;
        }

        is_in_between |= token.is(&["between"]);
        token.is(separators)
    })
}

/// What is in the brackets that the tokens begin with, and what follows them. The closing one may be missing.
pub(super) fn bracketed<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    if !starts_with(tokens, &OPENING_BRACKETS) {
        return None;
    }

    let (inside, from_closing) = cut(&tokens[1..], &CLOSING_BRACKETS);
    Some((inside, from_closing.get(1..).unwrap_or_default()))
}
