//! The lexer: splits text into tokens.
//! Owns: where a token starts and ends, comments, and symbols of operators.
//! Does not own: the meaning of words (`names`), and which token may follow which (`parse`).

mod attribute;
mod number;
mod text;

use std::fmt;
use std::sync::Arc;

use crate::ast::{Attribute, BinaryOp, Relation};

pub(crate) use attribute::{is_key_char, split_scope};

/// Maximum number of tokens. No human writes more, and later steps take time proportional to it.
const TOKENS_MAX: usize = 20_000;

/// The smallest unit of the grammar.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token<'a> {
    /// `by`, `duration`, `span:id`, `true`.
    Word(&'a str),
    /// `span.foo`. Intrinsics are words, except those of the parent.
    Attribute(Attribute),
    Text(Arc<str>),
    /// At most 2^63, which is an integer only with a minus sign.
    Int(u64),
    Float(f64),
    Duration(i64),
    Symbol(Symbol),
    /// A text that is no token, and why. It ends the list.
    Bad(String),
    /// After the last.
    End,
}

/// A token and its position.
#[derive(Clone, Debug)]
pub(crate) struct Lexed<'a> {
    pub(crate) token: Token<'a>,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

/// Brackets and operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symbol {
    BraceOpen,
    BraceClose,
    ParenOpen,
    ParenClose,
    Comma,
    Pipe,
    Not,
    Binary(BinaryOp),
    /// Structural operators, except for `>`, `<` and `!~`, which also compare values.
    Structural {
        relation: Relation,
        negated: bool,
        union: bool,
    },
}

/// Longer symbols come before their prefixes.
const SYMBOLS: [(&str, Symbol); 35] = [
    ("&>>", union(Relation::Descendant)),
    ("&<<", union(Relation::Ancestor)),
    ("!>>", negated(Relation::Descendant)),
    ("!<<", negated(Relation::Ancestor)),
    ("&&", Symbol::Binary(BinaryOp::And)),
    ("||", Symbol::Binary(BinaryOp::Or)),
    ("&>", union(Relation::Child)),
    ("&<", union(Relation::Parent)),
    ("&~", union(Relation::Sibling)),
    ("!>", negated(Relation::Child)),
    ("!<", negated(Relation::Parent)),
    ("!=", Symbol::Binary(BinaryOp::NotEqual)),
    ("!~", Symbol::Binary(BinaryOp::NotMatches)),
    ("=~", Symbol::Binary(BinaryOp::Matches)),
    (">=", Symbol::Binary(BinaryOp::GreaterOrEqual)),
    ("<=", Symbol::Binary(BinaryOp::LessOrEqual)),
    (">>", plain(Relation::Descendant)),
    ("<<", plain(Relation::Ancestor)),
    (">", Symbol::Binary(BinaryOp::Greater)),
    ("<", Symbol::Binary(BinaryOp::Less)),
    ("~", plain(Relation::Sibling)),
    ("=", Symbol::Binary(BinaryOp::Equal)),
    ("!", Symbol::Not),
    ("|", Symbol::Pipe),
    ("{", Symbol::BraceOpen),
    ("}", Symbol::BraceClose),
    ("(", Symbol::ParenOpen),
    (")", Symbol::ParenClose),
    (",", Symbol::Comma),
    ("+", Symbol::Binary(BinaryOp::Add)),
    ("-", Symbol::Binary(BinaryOp::Subtract)),
    ("*", Symbol::Binary(BinaryOp::Multiply)),
    ("/", Symbol::Binary(BinaryOp::Divide)),
    ("%", Symbol::Binary(BinaryOp::Modulo)),
    ("^", Symbol::Binary(BinaryOp::Power)),
];

impl fmt::Display for Symbol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SYMBOLS.iter().find(|(_, symbol)| symbol == self).map_or("", |(text, _)| text))
    }
}

const fn plain(relation: Relation) -> Symbol {
    Symbol::Structural { relation, negated: false, union: false }
}

const fn negated(relation: Relation) -> Symbol {
    Symbol::Structural { relation, negated: true, union: false }
}

const fn union(relation: Relation) -> Symbol {
    Symbol::Structural { relation, negated: false, union: true }
}

/// Tokens of a text. The last one is [`Token::End`], or [`Token::Bad`] if no token starts there.
pub(crate) fn lex(text: &str) -> Vec<Lexed<'_>> {
    let mut tokens = Vec::new();
    let mut at = 0;
    loop {
        at = skip_blanks(text, at);
        let (token, end) = match next(text, at) {
            _ if tokens.len() >= TOKENS_MAX => (Token::Bad(too_long()), text.len()),
            Ok(found) => found,
            Err(message) => (Token::Bad(message), text.len()),
        };
        let last = matches!(token, Token::End | Token::Bad(_));
        tokens.push(Lexed { token, start: at, end });
        if last {
            return tokens;
        }
        at = end;
    }
}

fn too_long() -> String {
    format!("the query is too long: it has more than {TOKENS_MAX} words and operators")
}

/// Blanks and comments: `// to the end of the line` and `/* between these */`.
fn skip_blanks(text: &str, mut at: usize) -> usize {
    loop {
        let rest = text[at..].trim_start();
        at = text.len() - rest.len();
        let comment = match rest.get(..2) {
            Some("//") => Some(rest.find('\n').unwrap_or(rest.len())),
            Some("/*") => rest[2..].find("*/").map(|length| length + 4),
            _ => None,
        };
        match comment {
            Some(length) => at += length,
            None => return at,
        }
    }
}

/// The token that starts at `at`, and its end.
fn next(text: &str, at: usize) -> Result<(Token<'_>, usize), String> {
    let rest = &text[at..];
    let Some(first) = rest.chars().next() else {
        return Ok((Token::End, at));
    };
    if let Some((token, length)) = number::number(rest)? {
        return Ok((token, at + length));
    }
    if let Some((attribute, length)) = attribute::attribute(rest)? {
        return Ok((Token::Attribute(attribute), at + length));
    }
    if first == '"' || first == '`' {
        let (value, length) = text::text(rest)?;
        return Ok((Token::Text(value), at + length));
    }
    if rest.starts_with("/*") {
        return Err("unterminated comment: the closing \"*/\" is missing".to_owned());
    }
    if is_word_char(first) {
        let length = rest.find(|c| !is_word_char(c)).unwrap_or(rest.len());
        return Ok((Token::Word(&rest[..length]), at + length));
    }
    SYMBOLS
        .iter()
        .find(|(symbol, _)| rest.starts_with(symbol))
        .map(|(symbol, token)| (Token::Symbol(*token), at + symbol.len()))
        .ok_or_else(|| format!("unexpected character {first:?}"))
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == ':'
}

/// Parses a text that is a single attribute.
pub(crate) fn single_attribute(text: &str) -> Option<Attribute> {
    match next(text, 0) {
        Ok((Token::Attribute(attribute), end)) if end == text.len() => Some(attribute),
        _ => None,
    }
}
