//! Parses filters that the user is still typing, as clients send them to look up tags.

use super::climb::climb;
use super::{Parser, parse};
use crate::ast::{BinaryOp, Body, FieldExpr, Literal, MetricsExpr, Pipeline, SpansetExpr, Stage};
use crate::lex::{Symbol, Token};
use crate::operator::Level;
use crate::validate::Filters;

/// Maximum number of conditions of an incomplete filter. Leaving one out restricts less.
const PARTS_MAX: usize = 64;

/// Parses the `{ … }` at the start of a text, alone or before a `|`. Incomplete and invalid parts are ignored: `{ a &&
/// b && }` is `{ a && b }`. Several filters become one that is met by spans that match any of them: `{ a } && { b }` is
/// `{ a || b }`. Returns none if no valid part is left.
#[must_use]
pub fn parse_lenient_filter(text: &str) -> Option<FieldExpr> {
    match parse(text) {
        Ok(query) => first_filter(query.body),
        Err(_) => parts(text),
    }
}

fn first_filter(body: Body) -> Option<FieldExpr> {
    let pipeline = match body {
        Body::Spans(pipeline) => pipeline,
        Body::Metrics(series) => spans_of(series)?,
    };
    of_first_stage(pipeline)
}

fn of_first_stage(pipeline: Pipeline) -> Option<FieldExpr> {
    match pipeline.stages.into_iter().next()? {
        Stage::Spansets(spansets) => any_filter(spansets),
        _ => None,
    }
}

/// The condition that a span matches any of the filters.
fn any_filter(spansets: SpansetExpr) -> Option<FieldExpr> {
    match spansets {
        SpansetExpr::Filter(filter) => Some(filter),
        SpansetExpr::Binary { left, right, .. } => {
            let (left, right) = (any_filter(*left)?, any_filter(*right)?);
            let all = FieldExpr::Literal(Literal::Bool(true));
            if left == all || right == all {
                return Some(all);
            }
            Some(FieldExpr::Binary { op: BinaryOp::Or, left: Box::new(left), right: Box::new(right) })
        }
        SpansetExpr::Pipeline(inner) => of_first_stage(*inner),
    }
}

/// The pipeline of a single series.
fn spans_of(series: MetricsExpr) -> Option<Pipeline> {
    match series {
        MetricsExpr::Pipeline { spans, .. } => Some(spans),
        MetricsExpr::Stage { input, .. } => spans_of(*input),
        MetricsExpr::Number(_) | MetricsExpr::Binary { .. } => None,
    }
}

/// The operands of the `&&` and `||` chain in the braces, each parsed by itself.
fn parts(text: &str) -> Option<FieldExpr> {
    let mut parser = Parser::new(text).ok()?;
    if !parser.take(Symbol::BraceOpen) {
        return None;
    }
    let mut filters = Filters::default();
    let mut kept = part(&mut parser, &mut filters);
    for count in 1.. {
        let op = match parser.symbol() {
            Some(Symbol::Binary(op @ (BinaryOp::And | BinaryOp::Or))) => op,
            Some(Symbol::BraceClose) => break,
            _ => return kept,
        };
        parser.advance();
        let next = part(&mut parser, &mut filters).filter(|_| count < PARTS_MAX);
        kept = match (op, kept, next) {
            (op, Some(left), Some(right)) => {
                Some(FieldExpr::Binary { op, left: Box::new(left), right: Box::new(right) })
            }
            (BinaryOp::And, left, right) => left.or(right),
            // The other side of an `||` may be anything, so all conditions before it restrict nothing.
            _ => None,
        };
    }
    parser.advance();
    kept.filter(|_| matches!(parser.peek(), Token::End | Token::Symbol(Symbol::Pipe)))
}

/// Parses one operand, if it is valid. Moves to the operator or brace after it.
fn part(parser: &mut Parser<'_>, filters: &mut Filters) -> Option<FieldExpr> {
    let end = end_of_part(parser);
    let parsed = climb::<FieldExpr>(parser, Level::Comparison);
    let complete = parser.at == end;
    parser.at = end;
    parsed.ok().map(|node| node.tree).filter(|tree| complete && filters.check(tree).is_ok())
}

/// The next token of the chain outside of brackets.
fn end_of_part(parser: &Parser<'_>) -> usize {
    let mut brackets = 0usize;
    let rest = parser.tokens.iter().enumerate().skip(parser.at);
    for (at, lexed) in rest {
        match &lexed.token {
            Token::Symbol(Symbol::ParenOpen) => brackets += 1,
            Token::Symbol(Symbol::ParenClose) => brackets = brackets.saturating_sub(1),
            Token::Symbol(Symbol::Binary(BinaryOp::And | BinaryOp::Or)) if brackets == 0 => return at,
            Token::Symbol(Symbol::BraceClose) | Token::End | Token::Bad(_) => return at,
            _ => {}
        }
    }
    parser.tokens.len().saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(text: &str) -> Option<String> {
        parse_lenient_filter(text).map(|filter| filter.to_string())
    }

    #[test]
    fn what_is_complete_is_kept() {
        for (text, filter) in [
            ("{.a=1}", Some(".a = 1")),
            ("{}", Some("true")),
            ("{.a=1 && }", Some(".a = 1")),
            ("{.a=1 && .b=\"x\" && name=", Some(".a = 1 && .b = \"x\"")),
            ("{.a=1 && name=\"", Some(".a = 1")),
            ("{duration>\"100ms\" && .a=1}", Some(".a = 1")),
            ("{.a=1 && (.b=2 || .c=) && .d=3 }", Some(".a = 1 && .d = 3")),
            ("{.a=1 || .b=}", None),
            ("{.a=1 && .b=2 || .c= && .d=4}", Some(".d = 4")),
            ("{ && .a=1 }", Some(".a = 1")),
            ("{.a=1 .b=2 && .c=3}", Some(".c = 3")),
            ("", None),
            ("{", None),
            ("{.a=}", None),
            ("foo", None),
            ("{.a=1 && } | rate()", Some(".a = 1")),
            ("{.a=1 && .b=} | rate() by(", Some(".a = 1")),
            ("{.a=1} | count() > 2", Some(".a = 1")),
            ("{.a=1} | rate() by(.b) | topk(3)", Some(".a = 1")),
            ("({.a=1} | rate()) / ({} | rate())", None),
            ("{.a=1 && } && {.b=2}", None),
            ("{.a=1} && {.b=2}", Some(".a = 1 || .b = 2")),
            ("({.a=1} >> {.b=2} | count() > 1) || {.c=3}", Some(".a = 1 || .b = 2 || .c = 3")),
            ("{.a=1} && {}", Some("true")),
            ("{.a=1", Some(".a = 1")),
        ] {
            assert_eq!(kept(text).as_deref(), filter, "{text}");
        }
        let many = format!("{{{} && }}", vec![".a=1"; 3_000].join(" && "));
        assert!(kept(&many).is_some());
    }
}
