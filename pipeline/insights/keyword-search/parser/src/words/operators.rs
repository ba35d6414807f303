//! The operators of comparisons, as TraceQL, SQL, Lucene and people spell them.

use std::sync::LazyLock;

use regex::Regex;
use vivace_traceql_syntax::ast::BinaryOp::{
    self, Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Matches, NotEqual, NotMatches,
};

use super::negation::opposite;
use super::syntax::regex;

/// A symbol comes before those that it begins with.
const SYMBOLS: [(&str, BinaryOp); 18] = [
    ("===", Equal),
    ("!==", NotEqual),
    ("!=~", NotMatches),
    ("==", Equal),
    ("!=", NotEqual),
    ("<>", NotEqual),
    ("=~", Matches),
    ("~=", Matches),
    ("!~", NotMatches),
    (">=", GreaterOrEqual),
    ("=>", GreaterOrEqual),
    ("≥", GreaterOrEqual),
    ("<=", LessOrEqual),
    ("=<", LessOrEqual),
    ("≤", LessOrEqual),
    ("=", Equal),
    (">", Greater),
    ("<", Less),
];

/// Such as ` contains`, ` is not null` and ` does not exist`. Each part is optional.
static WORDS: LazyLock<Regex> = LazyLock::new(|| {
    let words = "exists?|null|contains?|i?like|between|in|matches|equals?|eq|ne|gt|lt";
    regex(&format!(r"(?i)^(?:\s+(?<verb>is|does))?(?<not>\s+not)?(?:\s+(?<word>{words}))?\b"))
});

/// What stands between a name and its values.
#[derive(Clone, Copy)]
pub(super) struct Operator {
    pub(super) test: Test,
    /// Never set for [`Test::Compare`], which has the opposite operator instead.
    pub(super) is_negated: bool,
    pub(super) spelling: Spelling,
}

/// What an operator asks of an attribute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    /// With one value, or with those of a list.
    Compare(BinaryOp),
    /// With `%` for anything, and `_` for one character.
    Like,
    LikeInAnyCase,
    Contains,
    /// Both bounds are included.
    Between,
    Exists,
}

/// How an operator is written, which says how likely it is a part of a sentence instead.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spelling {
    Symbol,
    /// As in `env:production`.
    Colon,
    /// As in `error: timeout`.
    ColonAndBlank,
    /// Such as `contains`.
    Word,
    /// Such as `is` and `in`.
    CommonWord,
}

/// The operator of TraceQL that a symbol or a word stands for, such as `==` or `gt`.
#[must_use]
pub fn read_operator(text: &str) -> Option<BinaryOp> {
    match Operator::read(&format!(" {text}"))? {
        (Operator { test: Test::Compare(op), .. }, "") => Some(op),
        _ => None,
    }
}

impl Operator {
    /// The operator that follows a name, and the text after it.
    pub(super) fn read(text: &str) -> Option<(Self, &str)> {
        let (operator, rest) = symbol(text).or_else(|| colon(text)).or_else(|| word(text))?;
        Some((operator, rest.trim_start()))
    }

    const fn compare(op: BinaryOp, spelling: Spelling) -> Self {
        Self { test: Test::Compare(op), is_negated: false, spelling }
    }
}

fn symbol(text: &str) -> Option<(Operator, &str)> {
    SYMBOLS.into_iter().find_map(|(symbol, op)| {
        let rest = text.trim_start().strip_prefix(symbol)?;

        // The bracket of `user=<nil>` belongs to the value.
        let begins_value = matches!(symbol, "=<" | "=>") && rest.starts_with(char::is_alphabetic);
        (!begins_value).then_some((Operator::compare(op, Spelling::Symbol), rest))
    })
}

fn colon(text: &str) -> Option<(Operator, &str)> {
    let rest = text.trim_start().strip_prefix(':')?;
    let has_blank = !text.starts_with(':') || rest.starts_with(char::is_whitespace);

    let spelling = if has_blank { Spelling::ColonAndBlank } else { Spelling::Colon };
    Some((Operator::compare(Equal, spelling), rest))
}

fn word(text: &str) -> Option<(Operator, &str)> {
    let groups = WORDS.captures(text)?;
    let word = groups.name("word").or_else(|| groups.name("verb"))?.as_str().to_lowercase();
    let rest = &text[groups[0].len()..];
    if rest.starts_with(['-', '/']) {
        return None;
    }

    let test = match word.as_str() {
        "exist" | "exists" | "null" => Test::Exists,
        "contain" | "contains" => Test::Contains,
        "like" => Test::Like,
        "ilike" => Test::LikeInAnyCase,
        "between" => Test::Between,
        "is" | "in" | "equal" | "equals" | "eq" => Test::Compare(Equal),
        "ne" => Test::Compare(NotEqual),
        "gt" => Test::Compare(Greater),
        "lt" => Test::Compare(Less),
        "matches" => Test::Compare(Matches),
        _ => return None,
    };
    let is_common = matches!(word.as_str(), "is" | "in" | "null");
    let spelling = if is_common { Spelling::CommonWord } else { Spelling::Word };
    let is_negated = groups.name("not").is_some() != (word == "null");

    let operator = match test {
        Test::Compare(op) if is_negated => Operator::compare(opposite(op)?, spelling),
        _ => Operator { test, is_negated, spelling },
    };
    Some((operator, rest))
}
