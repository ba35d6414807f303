//! Takes a filter apart at its brackets, `and`, `or` and `not`. The parser of words reads what is between them.

use vivace_keyword_parser::read_operator;
use vivace_traceql_syntax::ast::BinaryOp::{And, Or};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Visit};

use super::tokens::{Token, TokenKind, bracketed, find, source, split, starts_with};
use super::vocabulary::Vocabulary;
use crate::conditions::{ALWAYS, Condition, joined, parse_filter};

impl Vocabulary {
    /// What belongs between braces. `and` binds more tightly than `or`, as in most languages, but not more tightly than
    /// `||`, as in TraceQL.
    pub(super) fn filter(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        // It may be half of `||`, or begin a stage.
        if find(tokens, |_, token| token.is(&["|"])).is_some() {
            return None;
        }

        let mut alternatives = Vec::new();
        for alternative in split(tokens, &["or"]) {
            alternatives.push(self.chain(alternative)?);
        }
        Some(joined(Or, alternatives).unwrap_or(ALWAYS))
    }

    /// Terms with `&&` and `||` between them, from left to right.
    fn chain(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let mut chain: Option<FieldExpr> = None;
        for part in split(tokens, &["||"]) {
            for (index, term) in split(part, &["and", "&&", "&", ",", ";"]).into_iter().enumerate() {
                let op = if index == 0 { Or } else { And };
                chain = joined(op, chain.into_iter().chain([self.term(term)?]));
            }
        }
        chain
    }

    /// One condition, or several with nothing between them.
    fn term(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let (first, rest) = tokens.split_first()?;
        if first.is(&["not", "!"]) {
            // `not { a }` may be about the span or about its trace.
            if starts_with(rest, &["{"]) {
                return None;
            }

            // `not a b` may negate one condition or both.
            let negated = self.term(rest)?;
            let is_clear = matches!(bracketed(rest), Some((_, []))) || negated.operands(And).len() == 1;
            return is_clear.then(|| FieldExpr::Not(Box::new(negated)));
        }
        if let Some((inside, [])) = bracketed(tokens) {
            return self.filter(inside);
        }
        if let Some(valid) = parse_filter(&source(tokens)).or_else(|| respelled_expression(tokens)) {
            return Some(valid);
        }
        if rest.is_empty() && first.is(&["*"]) {
            return Some(ALWAYS);
        }
        self.names.read_conditions(&self.as_words(tokens)?)
    }

    /// The text of the tokens, with plain quotes, and with an attribute in place of SQL's `attributes["a.b"]`.
    fn as_words(&self, mut tokens: &[Token<'_>]) -> Option<String> {
        let mut text = String::new();
        while let Some(first) = tokens.first() {
            let (word, length) = match tokens.get(..4).filter(|entry| map_key(entry).is_some()) {
                Some(entry) => (self.attribute(entry)?.to_string(), entry.len()),
                None if first.kind == TokenKind::Quoted => {
                    (format!("\"{}\"", first.text().replace('\\', "\\\\").replace('"', "\\\"")), 1)
                }
                None => (first.written.to_owned(), 1),
            };

            if first.spaced {
                text.push(' ');
            }
            text.push_str(&word);
            tokens = &tokens[length..];
        }
        Some(text)
    }

    /// `span.a`, `http.method`, `service name`, `attributes["a.b"]`.
    pub(super) fn attribute(&self, tokens: &[Token<'_>]) -> Option<Attribute> {
        let name = match (tokens, map_key(tokens)) {
            ([map, ..], Some(key)) if map.written.starts_with("resource") => {
                return Some(Attribute::resource(&key));
            }
            (_, Some(key)) => key,
            ([name], _) if !name.written.starts_with('-') => name.text(),
            ([_, _, ..], _) if tokens.iter().all(is_part_of_name) => source(tokens),
            _ => return None,
        };
        self.names.read_attribute(&name)
    }
}

/// The key in `attributes["a.b"]`. `in ["a"]` is a list.
fn map_key(tokens: &[Token<'_>]) -> Option<String> {
    let [map, open, key, close] = tokens else { return None };
    let is_map = map.kind == TokenKind::Word && read_operator(map.written).is_none();
    (is_map && open.is(&["["]) && key.kind == TokenKind::Quoted && close.is(&["]"])).then(|| key.text())
}

/// Arithmetic, or two attributes, with the operators of another language: `span.a + 1 == span.b`.
fn respelled_expression(tokens: &[Token<'_>]) -> Option<FieldExpr> {
    let respelled = tokens.iter().map(|token| match read_operator(token.written) {
        Some(op) => format!(" {op} "),
        None => format!("{} ", token.written),
    });

    // The value of a simple condition may still need to be read as people write it, and so may a name in quotes.
    let expr = parse_filter(&respelled.collect::<String>())?;
    let has_attribute = expr.attributes().next().is_some();
    (Condition::of(&expr).is_none() && has_attribute).then_some(expr)
}

/// Names are compared in spite of typos, so a long one would swallow an operator beside it.
fn is_part_of_name(token: &Token<'_>) -> bool {
    token.written.chars().all(char::is_alphabetic) && !token.is(&["not", "no"])
}
