//! Splits any text into words, quoted strings and symbols. TraceQL's own lexer stops at the first mistake.

use vivace_traceql::ast::Intrinsic;

const QUOTES: [(&str, &str); 5] =
    [("\"", "\"”“"), ("“”„", "“”\""), ("'‘’‚", "'’‘"), ("`", "`"), ("«»", "«»")];
const SINGLE: &str = "{}()[],;:";
const COMPARING: &str = "=!<>~";
const JOINING: &str = "&|";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// Also numbers, and names with dots.
    Word,
    Quoted,
    Symbol,
}

/// A part of a string.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) class: Class,
    pub(super) written: &'a str,
    /// Blanks are before it.
    pub(super) spaced: bool,
}

impl Token<'_> {
    /// Whether it is one of these words or symbols, in upper or lower case.
    pub(super) fn is(&self, any: &[&str]) -> bool {
        any.iter().any(|other| self.written.eq_ignore_ascii_case(other))
    }

    /// Without its quotes. A backslash stays, unless it escapes a quote or another one.
    pub(super) fn text(&self) -> String {
        let Some(closers) = closers(self.written).filter(|_| self.class == Class::Quoted) else {
            return self.written.to_owned();
        };
        let inner = &self.written[self.written.ceil_char_boundary(1)..];
        let inner = inner.strip_suffix(|char| closers.contains(char)).unwrap_or(inner);
        if closers == "`" {
            return inner.to_owned();
        }
        let unescaped = |part: &str| part.replace("\\\"", "\"").replace("\\'", "'").replace("\\n", "\n");
        inner.split("\\\\").map(unescaped).collect::<Vec<_>>().join("\\")
    }
}

pub(super) fn tokens(text: &str) -> Vec<Token<'_>> {
    let (mut all, mut rest) = (Vec::new(), text);
    loop {
        let start = rest.trim_start();
        let Some(first) = start.chars().next() else { return all };
        let run = |of: &str| start.find(|char| !of.contains(char)).unwrap_or(start.len());
        let (class, length) = match closers(start) {
            Some(closers) => (Class::Quoted, quoted_length(start, closers)),
            None if SINGLE.contains(first) => (Class::Symbol, 1),
            None if COMPARING.contains(first) => (Class::Symbol, run(COMPARING)),
            None if JOINING.contains(first) => (Class::Symbol, run(JOINING)),
            None => (Class::Word, word_length(start)),
        };
        all.push(Token { class, written: &start[..length], spaced: start.len() < rest.len() });
        rest = &start[length..];
    }
}

/// What ends the quoted text that begins here, if one does.
fn closers(text: &str) -> Option<&'static str> {
    let first = text.chars().next()?;
    QUOTES.iter().find(|(openers, _)| openers.contains(first)).map(|(_, closers)| *closers)
}

/// A string without its closing quote ends where its condition seems to.
fn quoted_length(text: &str, closers: &str) -> usize {
    let mut escaped = false;
    for (at, char) in text.char_indices().skip(1) {
        if !escaped && closers.contains(char) {
            return at + char.len_utf8();
        }
        escaped = !escaped && char == '\\' && closers != "`";
    }
    let end = ["&&", "||", "}"].iter().filter_map(|end| text.find(end)).min().unwrap_or(text.len());
    text[..end].trim_end().len()
}

fn word_length(text: &str) -> usize {
    let ends = |char: char| {
        char.is_whitespace() || [SINGLE, COMPARING, JOINING, "\""].iter().any(|of| of.contains(char))
    };
    let end_from = |start: usize| text[start..].find(ends).map_or(text.len(), |length| start + length);
    let end = end_from(0);
    match text[end..].chars().next() {
        Some(':') if Intrinsic::from_name(&text[..end_from(end + 1)]).is_some() => end_from(end + 1),
        Some('"') if text[..end].ends_with('.') => end + quoted_length(&text[end..], "\""),
        // `1,5s`
        Some(',')
            if text[..end].parse::<u32>().is_ok()
                && text[end + 1..].starts_with(|it: char| it.is_ascii_digit()) =>
        {
            let longer = end_from(end + 1);
            if text[..longer].ends_with('s') { longer } else { end }
        }
        _ => end,
    }
}

/// The text that they came from, with single blanks.
pub(super) fn source(tokens: &[Token<'_>]) -> String {
    let parts = tokens.iter().flat_map(|token| [if token.spaced { " " } else { "" }, token.written]);
    parts.collect::<String>().trim_start().to_owned()
}

/// The index of the first token outside of brackets for which `sought` holds.
pub(super) fn find(tokens: &[Token<'_>], mut sought: impl FnMut(usize, &Token<'_>) -> bool) -> Option<usize> {
    let mut depth = 0_usize;
    for (index, token) in tokens.iter().enumerate() {
        if depth == 0 && sought(index, token) {
            return Some(index);
        }
        depth = (depth + usize::from(token.is(&["(", "[", "{"])))
            .saturating_sub(token.is(&[")", "]", "}"]).into());
    }
    None
}

/// What is before the first of the words outside of brackets, and the rest with that word.
pub(super) fn cut<'t, 'a>(tokens: &'t [Token<'a>], words: &[&str]) -> (&'t [Token<'a>], &'t [Token<'a>]) {
    tokens.split_at(find(tokens, |_, token| token.is(words)).unwrap_or(tokens.len()))
}

/// The parts between the separators outside of brackets, without empty ones.
pub(super) fn split<'t, 'a>(tokens: &'t [Token<'a>], separators: &[&str]) -> Vec<&'t [Token<'a>]> {
    let (mut parts, mut rest) = (Vec::new(), tokens);
    while !rest.is_empty() {
        // The `and` of `between 1 and 2` separates nothing.
        let mut between = false;
        let end = find(rest, |_, token| {
            let is_bound = between && token.is(&["and"]);
            between = token.is(&["between"]) || (between && !is_bound);
            !is_bound && token.is(separators)
        });
        let (part, after) = rest.split_at(end.unwrap_or(rest.len()));
        parts.extend((!part.is_empty()).then_some(part));
        rest = after.get(1..).unwrap_or_default();
    }
    parts
}

/// What is in the brackets that the tokens begin with, and what follows them. The closing one may be missing.
pub(super) fn bracketed<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    let (_, rest) = tokens.split_first().filter(|(first, _)| first.is(&["(", "[", "{"]))?;
    let (inside, after) = cut(rest, &[")", "]", "}"]);
    Some((inside, after.get(1..).unwrap_or_default()))
}
