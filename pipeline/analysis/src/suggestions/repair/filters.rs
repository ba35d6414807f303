//! Reads conditions as SQL, PromQL, Lucene and people write them.

use vivace_traceql::ast::BinaryOp::{
    self, And, Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Matches, NotEqual, NotMatches, Or,
};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::Known;
use super::tokens::{Class, Token, bracketed, find, source, split};
use crate::pattern::containing;
use crate::suggestions::conditions::{Condition, joined, parse_filter};
use crate::suggestions::names::{similar, without_scope};
use crate::suggestions::written::{Written, duration, matching};

#[derive(Clone, Copy)]
enum Operator {
    Plain(BinaryOp),
    /// With `%` for anything.
    Like(BinaryOp),
    Contains(BinaryOp),
    Between,
}

/// Those of two tokens come first.
const OPERATORS: [(&[&[&str]], Operator); 19] = [
    (&[&[":"], &[">"]], Operator::Plain(Greater)),
    (&[&[":"], &[">="]], Operator::Plain(GreaterOrEqual)),
    (&[&[":"], &["<"]], Operator::Plain(Less)),
    (&[&[":"], &["<="]], Operator::Plain(LessOrEqual)),
    (&[&["is"], &["not"]], Operator::Plain(NotEqual)),
    (&[&["not"], &["in"]], Operator::Plain(NotEqual)),
    (&[&["not"], &["like", "ilike"]], Operator::Like(NotEqual)),
    (&[&["not"], &["contains"]], Operator::Contains(NotEqual)),
    (&[&["=", "==", "===", ":", "is", "eq", "equals", "in"]], Operator::Plain(Equal)),
    (&[&["!=", "!==", "<>", "ne"]], Operator::Plain(NotEqual)),
    (&[&[">", "gt"]], Operator::Plain(Greater)),
    (&[&[">=", "=>", "≥"]], Operator::Plain(GreaterOrEqual)),
    (&[&["<", "lt"]], Operator::Plain(Less)),
    (&[&["<=", "=<", "≤"]], Operator::Plain(LessOrEqual)),
    (&[&["=~", "~", "~=", "matches", "regexp"]], Operator::Plain(Matches)),
    (&[&["!~", "!=~"]], Operator::Plain(NotMatches)),
    (&[&["like", "ilike"]], Operator::Like(Equal)),
    (&[&["contains"]], Operator::Contains(Equal)),
    (&[&["between"]], Operator::Between),
];

/// Words of a sentence that choose no spans.
const FILLERS: &[&str] = &[
    "*", "all", "show", "find", "me", "the", "of", "for", "in", "from", "with", "where", "trace", "traces",
    "span", "spans", "request", "requests",
];

impl Known {
    /// What belongs between braces. `and` binds more tightly than `or`, as in most languages.
    pub(super) fn filter(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let all = |tokens| {
            let terms = split(tokens, &["and", "&&", "&", ",", ";"]).into_iter().map(|term| self.term(term));
            joined(And, terms.collect::<Option<Vec<_>>>()?)
        };
        let any = split(tokens, &["or", "||", "|"]).into_iter().map(all).collect::<Option<Vec<_>>>()?;
        Some(joined(Or, any).unwrap_or(FieldExpr::Literal(Literal::Bool(true))))
    }

    /// One condition, or several with nothing between them.
    fn term(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let (first, rest) = tokens.split_first()?;
        if first.is(&["not", "!"]) {
            return Some(FieldExpr::Not(Box::new(self.term(rest)?)));
        }
        if let Some((inside, [])) = bracketed(tokens) {
            return self.filter(inside);
        }
        if let Some(valid) = parse_filter(&source(tokens)) {
            return Some(valid);
        }
        // Arithmetic, or two attributes: `span.a + 1 == span.b`.
        let respelled = tokens.iter().map(|token| match operator(&[*token]) {
            Some((Operator::Plain(op), _)) => format!(" {op} "),
            _ => source(&[*token]) + " ",
        });
        if let Some(valid) =
            parse_filter(&respelled.collect::<String>()).filter(|it| Condition::of(it).is_none())
        {
            return Some(valid);
        }
        let tested = match tokens {
            [name, word] if word.is(&["exists"]) => Some(name),
            [word, open, name, _] if word.is(&["has", "exists"]) && open.is(&["("]) => Some(name),
            _ => None,
        };
        if let Some(name) = tested {
            return Some(self.attribute(&[*name])?.is_present());
        }
        let Some(at) = find(tokens, |at, _| at > 0 && operator(&tokens[at..]).is_some()) else {
            return self.words(tokens);
        };
        // `errors in checkout`, `why is it slow`
        if tokens[at].is(&["in", "is"]) && !first.written.contains('.') {
            let words = self.words(tokens);
            if words.is_some() || self.names.like(&source(&tokens[..at])).is_none() {
                return words;
            }
        }
        let (before, (operator, after)) = (&tokens[..at], operator(&tokens[at..])?);
        let (value, next) = after.split_at(value_length(after));
        // `checkout duration > 1s`
        let leading = self.words(&before[..at - 1]).filter(|_| at > 1);
        let name = if leading.is_some() { &before[at - 1..] } else { before };
        let mut condition = self.condition(&self.attribute(name)?, operator, value)?;
        if name[0].written.starts_with('-') {
            condition = FieldExpr::Not(Box::new(condition));
        }
        let following = if next.is_empty() { None } else { Some(self.term(next)?) };
        joined(And, leading.into_iter().chain([condition]).chain(following))
    }

    /// `span.a`, `http.method`, `service name`, `attributes["a.b"]`.
    pub(super) fn attribute(&self, tokens: &[Token<'_>]) -> Option<Attribute> {
        let name = match tokens {
            [_, open, key, _] if open.is(&["["]) => key.text(),
            [name] => name.text(),
            _ if tokens.iter().all(|token| token.class == Class::Word) => source(tokens),
            _ => return None,
        };
        let name = name.trim_start_matches('-');
        let valid = Attribute::parse(name).ok();
        let unscoped = || {
            let key = without_scope(name);
            (tokens.len() != 2 && key.starts_with(char::is_alphabetic) && !key.contains(' '))
                .then(|| Attribute::new(Target::Unscoped(key.into())))
        };
        valid.or_else(|| self.names.like(name)).or_else(unscoped)
    }

    fn condition(&self, attribute: &Attribute, operator: Operator, value: &[Token<'_>]) -> Option<FieldExpr> {
        let one = |op, value: &[Token<'_>]| written(value)?.compared(attribute, op, &self.names);
        let between = |bounds: &[&[Token<'_>]]| match bounds {
            [from, to] => joined(And, [one(GreaterOrEqual, from)?, one(LessOrEqual, to)?]),
            _ => None,
        };
        match (operator, bracketed(value)) {
            (Operator::Between, _) => between(&split(value, &["and"])),
            (Operator::Plain(_), Some((list, []))) if list.iter().any(|token| token.is(&["to"])) => {
                between(&split(list, &["to"]))
            }
            (Operator::Plain(op), Some((list, []))) => {
                let each = split(list, &[",", "or", "||"]).into_iter().map(|value| one(op, value));
                joined(if op == NotEqual { And } else { Or }, each.collect::<Option<Vec<_>>>()?)
            }
            (Operator::Plain(op), _) => one(op, value),
            (Operator::Like(op), _) => matching(attribute, op, &written(value)?.text.replace('*', "%"), '%'),
            (Operator::Contains(op), _) => {
                matching(attribute, op, &format!("*{}*", written(value)?.text), '*')
            }
        }
    }

    /// Words without an operator: `checkout`, `slow checkout requests`, the id of a trace.
    fn words(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let meaningful: Vec<_> = tokens.iter().filter(|token| !token.is(FILLERS)).copied().collect();
        if meaningful.is_empty() {
            return (!tokens.is_empty()).then_some(FieldExpr::Literal(Literal::Bool(true)));
        }
        let each = || {
            joined(And, meaningful.iter().map(|word| self.word(&word.text())).collect::<Option<Vec<_>>>()?)
        };
        self.word(&written(&meaningful)?.text).or_else(each)
    }

    fn word(&self, word: &str) -> Option<FieldExpr> {
        let (name, lower) = (Attribute::from(Intrinsic::Name), word.to_lowercase());
        let operations = self.operations.texts();
        if word.len() == 32 && word.chars().all(|char| char.is_ascii_hexdigit()) {
            return Some(Intrinsic::TraceId.equals(&*lower));
        }
        match lower.as_str() {
            "error" | "errors" | "failed" | "failing" | "failures" => {
                return Some(Intrinsic::Status.equals(Status::Error));
            }
            "slow" => return Some(Intrinsic::Duration.op(Greater, duration("1s")?)),
            _ if matches!(word.parse(), Ok(100..600)) || lower.ends_with("xx") => {
                let code = Written { text: lower, quoted: false };
                return code.compared(&Attribute::from(Intrinsic::Status), Equal, &self.names);
            }
            _ => {}
        }
        let in_names = || {
            let is_part =
                word.len() > 2 && operations.iter().any(|name| name.to_lowercase().contains(&lower));
            is_part.then(|| name.op(Matches, &*containing(word)))
        };
        (similar(word, &self.services.texts()).map(|own| Attribute::service().equals(own)))
            .or_else(|| similar(word, &operations).map(|own| name.equals(own)))
            .or_else(in_names)
            .or_else(|| Some(self.names.with_key(word)?.is_present()))
    }
}

/// The operator that the tokens begin with, and what follows it.
fn operator<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(Operator, &'t [Token<'a>])> {
    OPERATORS.iter().find_map(|(parts, operator)| {
        let (own, rest) = tokens.split_at_checked(parts.len())?;
        own.iter().zip(*parts).all(|(token, any)| token.is(any)).then_some((*operator, rest))
    })
}

/// How many of the tokens are a value: one without quotes goes on until the next condition begins.
fn value_length(tokens: &[Token<'_>]) -> usize {
    let begins_condition = |at: usize, token: &Token<'_>| {
        let is_name = token.spaced && token.class == Class::Word && operator(&tokens[at + 1..]).is_some();
        at > 0 && (is_name || (tokens[0].class == Class::Quoted && !token.is(&["and"]) && at == 1))
    };
    find(tokens, begins_condition).unwrap_or(tokens.len())
}

fn written(tokens: &[Token<'_>]) -> Option<Written> {
    match tokens {
        [] => None,
        [token] => Some(Written { text: token.text(), quoted: token.class == Class::Quoted }),
        _ => Some(Written { text: source(tokens), quoted: false }),
    }
}
