//! Reads conditions as SQL, PromQL, Lucene and people write them.

use vivace_traceql::ast::BinaryOp::{
    self, And, Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Matches, NotEqual, NotMatches, Or,
};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::tokens::{Token, TokenKind, bracketed, find, source, split, starts_with};
use super::vocabulary::Vocabulary;
use crate::pattern::escaped;
use crate::suggestions::conditions::{ALWAYS, Condition, joined, parse_filter};
use crate::suggestions::names::{similar, without_scope};
use crate::suggestions::written::{Written, literal};

const TRACE_ID_DIGITS: usize = 32;

/// How a condition compares.
#[derive(Clone, Copy)]
enum Operator {
    Plain(BinaryOp),
    /// With `%` for anything, and `_` for one character.
    Like(BinaryOp),
    LikeInAnyCase(BinaryOp),
    Contains(BinaryOp),
    Between,
}

/// Each operator, with the spellings of each of its tokens. Those of two tokens come first.
const OPERATORS: [(&[&[&str]], Operator); 21] = [
    (&[&[":"], &[">"]], Operator::Plain(Greater)),
    (&[&[":"], &[">="]], Operator::Plain(GreaterOrEqual)),
    (&[&[":"], &["<"]], Operator::Plain(Less)),
    (&[&[":"], &["<="]], Operator::Plain(LessOrEqual)),
    (&[&["is"], &["not"]], Operator::Plain(NotEqual)),
    (&[&["not"], &["in"]], Operator::Plain(NotEqual)),
    (&[&["not"], &["like"]], Operator::Like(NotMatches)),
    (&[&["not"], &["ilike"]], Operator::LikeInAnyCase(NotMatches)),
    (&[&["not"], &["contains"]], Operator::Contains(NotMatches)),
    (&[&["=", "==", "===", ":", "is", "eq", "equals", "in"]], Operator::Plain(Equal)),
    (&[&["!=", "!==", "<>", "ne"]], Operator::Plain(NotEqual)),
    (&[&[">", "gt"]], Operator::Plain(Greater)),
    (&[&[">=", "=>", "≥"]], Operator::Plain(GreaterOrEqual)),
    (&[&["<", "lt"]], Operator::Plain(Less)),
    (&[&["<=", "=<", "≤"]], Operator::Plain(LessOrEqual)),
    (&[&["=~", "~=", "matches"]], Operator::Plain(Matches)),
    (&[&["!~", "!=~"]], Operator::Plain(NotMatches)),
    (&[&["like"]], Operator::Like(Matches)),
    (&[&["ilike"]], Operator::LikeInAnyCase(Matches)),
    (&[&["contains"]], Operator::Contains(Matches)),
    (&[&["between"]], Operator::Between),
];

/// Words of a sentence that choose no spans.
const FILLERS: &[&str] = &[
    "*", "all", "show", "find", "me", "the", "of", "for", "in", "from", "with", "where", "trace", "traces",
    "span", "spans", "request", "requests",
];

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
        if let Some(condition) = with_respelled_role(&source(tokens)) {
            return Some(condition);
        }
        if let Some(name) = tested_for_existence(tokens) {
            return Some(self.attribute(&[*name])?.is_present());
        }

        let has_operator = |index: usize, _: &Token<'_>| index > 0 && operator(&tokens[index..]).is_some();
        let Some(operator_index) = find(tokens, has_operator) else { return self.words(tokens) };
        let (before, from_operator) = tokens.split_at(operator_index);

        // These operators are also plain words: `errors in checkout`, `why is it slow`.
        if from_operator[0].is(&["in", "is"]) && !first.written.contains('.') {
            let words = self.words(tokens);
            if words.is_some() || self.names.like(&source(before)).is_none() {
                return words;
            }
        }

        let (operator, after) = operator(from_operator)?;
        self.around_operator(before, operator, after)
    }

    /// The condition that an operator makes with its neighbours, and those of the tokens before and after them.
    fn around_operator(
        &self,
        before: &[Token<'_>],
        operator: Operator,
        after: &[Token<'_>],
    ) -> Option<FieldExpr> {
        let mut conditions = Vec::new();

        // In `checkout duration > 1s`, only the last word is the name. In `service name = a`, both are.
        let mut name = before;
        let (leading_words, last_word) = before.split_at(before.len() - 1);
        if let Some(leading) = self.words(leading_words) {
            conditions.push(leading);
            name = last_word;
        }

        let (value, following) = after.split_at(value_length(after));

        // Lucene negates with a minus.
        let mut name = name.to_vec();
        let is_negated = name[0].written.starts_with('-');
        name[0].written = name[0].written.trim_start_matches('-');

        let attribute = self.attribute(&name)?;
        let condition = self.condition(&attribute, operator, value)?;
        conditions.push(if is_negated { excluding(&attribute, condition) } else { condition });

        if !following.is_empty() {
            conditions.push(self.term(following)?);
        }
        joined(And, conditions)
    }

    /// `span.a`, `http.method`, `service name`, `attributes["a.b"]`.
    pub(super) fn attribute(&self, tokens: &[Token<'_>]) -> Option<Attribute> {
        let name = match tokens {
            [map, open, key, _] if open.is(&["["]) && key.kind == TokenKind::Quoted => {
                if map.written.starts_with("resource") {
                    return Some(Attribute::resource(&key.text()));
                }
                key.text()
            }
            [name] if !name.written.starts_with('-') => name.text(),
            [_, _, ..] if tokens.iter().all(is_part_of_name) => source(tokens),
            _ => return None,
        };
        let name = name.as_str();
        if let Some(attribute) = Attribute::parse(name).ok().or_else(|| self.names.like(name)) {
            return Some(attribute);
        }

        // No span of the sample has it, but it may still be a key.
        let key = without_scope(name);
        let looks_like_key = tokens.len() != 2 && key.starts_with(char::is_alphabetic) && !key.contains(' ');
        looks_like_key.then(|| Attribute::new(Target::Unscoped(key.into())))
    }

    fn condition(&self, attribute: &Attribute, operator: Operator, value: &[Token<'_>]) -> Option<FieldExpr> {
        match operator {
            Operator::Plain(op) => match bracketed(value) {
                // `[1 to 5]`
                Some((range, [])) if range.iter().any(|token| token.is(&["to"])) => {
                    let includes_bounds = starts_with(value, &["["]) && value.last()?.is(&["]"]);
                    self.between(attribute, &split(range, &["to"])).filter(|_| op == Equal && includes_bounds)
                }
                Some((list, [])) if matches!(op, Equal | NotEqual) => self.in_list(attribute, op, list),
                _ => self.compared(attribute, op, value),
            },
            Operator::Like(op) => Some(attribute.op(op, like_pattern(value)?.as_str())),
            Operator::LikeInAnyCase(op) => {
                Some(attribute.op(op, format!("(?i){}", like_pattern(value)?).as_str()))
            }
            Operator::Contains(op) => {
                Some(attribute.op(op, format!(".*{}.*", escaped(&written(value)?.text)).as_str()))
            }
            Operator::Between => self.between(attribute, &split(value, &["and"])),
        }
    }

    fn compared(&self, attribute: &Attribute, op: BinaryOp, value: &[Token<'_>]) -> Option<FieldExpr> {
        written(value)?.compared(attribute, op, &self.names)
    }

    /// The condition for two bounds, which are both included.
    fn between(&self, attribute: &Attribute, bounds: &[&[Token<'_>]]) -> Option<FieldExpr> {
        let [lowest, highest] = bounds else { return None };
        let at_least = self.compared(attribute, GreaterOrEqual, lowest)?;
        let at_most = self.compared(attribute, LessOrEqual, highest)?;
        joined(And, [at_least, at_most])
    }

    /// The condition for any value of a list; with `!=`, for none of them.
    fn in_list(&self, attribute: &Attribute, op: BinaryOp, list: &[Token<'_>]) -> Option<FieldExpr> {
        let mut conditions = Vec::new();
        for value in split(list, &[",", "or", "||"]) {
            conditions.push(self.compared(attribute, op, value)?);
        }
        joined(if op == NotEqual { And } else { Or }, conditions)
    }

    /// Words without an operator: `checkout`, `failed checkout requests`, the id of a trace. None without tokens.
    fn words(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        if tokens.is_empty() {
            return None;
        }

        let meaningful: Vec<_> = tokens.iter().filter(|token| !token.is(FILLERS)).copied().collect();
        if meaningful.is_empty() {
            return Some(ALWAYS);
        }
        let phrase = written(&meaningful)?;

        // The name of an operation may have several words.
        if let Some(condition) = self.word(&phrase.text) {
            return Some(condition);
        }

        let mut conditions = Vec::new();
        for word in &meaningful {
            conditions.push(self.word(&word.text())?);
        }
        joined(And, conditions)
    }

    /// The condition for a word that means the same in all data, or else for one that names something.
    fn word(&self, word: &str) -> Option<FieldExpr> {
        let lower = word.to_lowercase();
        let is_trace_id =
            word.len() == TRACE_ID_DIGITS && word.chars().all(|digit| digit.is_ascii_hexdigit());
        let is_status_code = matches!(word.parse(), Ok(100..600)) || lower.ends_with("xx");

        match lower.as_str() {
            trace_id if is_trace_id => Some(Intrinsic::TraceId.equals(trace_id)),
            "error" | "errors" | "failed" | "failing" | "failures" => {
                Some(Intrinsic::Status.equals(Status::Error))
            }
            _ if is_status_code => {
                let code = Written { text: lower, quoted: false };
                code.compared(&Attribute::from(Intrinsic::Status), Equal, &self.names)
            }
            _ => self.named_by(word),
        }
    }

    /// The condition for the service or the operation that has exactly this name.
    fn named_by(&self, word: &str) -> Option<FieldExpr> {
        if self.services.texts().contains(&word) {
            return Some(Attribute::service().equals(word));
        }
        self.operations.texts().contains(&word).then(|| Intrinsic::Name.equals(word))
    }
}

/// Arithmetic, or two attributes, with the operators of another language: `span.a + 1 == span.b`.
fn respelled_expression(tokens: &[Token<'_>]) -> Option<FieldExpr> {
    let respelled = tokens.iter().map(|token| match operator(&[*token]) {
        Some((Operator::Plain(op), _)) => format!(" {op} "),
        _ => format!("{} ", token.written),
    });

    // The value of a simple condition may still need to be read as people write it.
    parse_filter(&respelled.collect::<String>()).filter(|expr| Condition::of(expr).is_none())
}

/// A condition that begins with a misspelt part of the role, such as `span:requests`.
fn with_respelled_role(text: &str) -> Option<FieldExpr> {
    let text = text.trim_start().strip_prefix("span:")?;
    let (name, rest) = text.split_at(text.find(|char: char| !char.is_alphabetic()).unwrap_or(text.len()));

    let name = similar(name, &Intrinsic::ROLES.map(|field| field.name().trim_start_matches("span:")))?;
    parse_filter(&format!("span:{name}{rest}"))
}

/// Lucene's minus keeps the spans that lack the attribute, which TraceQL's `!` alone would lose.
fn excluding(attribute: &Attribute, condition: FieldExpr) -> FieldExpr {
    let differs = FieldExpr::Not(Box::new(condition));
    if matches!(attribute.target, Target::Intrinsic(_)) || *attribute == Attribute::service() {
        return differs;
    }
    FieldExpr::any([attribute.is_absent(), differs])
}

/// Names are compared in spite of typos, so a long one would swallow an operator beside it.
fn is_part_of_name(token: &Token<'_>) -> bool {
    token.written.chars().all(char::is_alphabetic) && !token.is(&["not", "no"])
}

/// The regular expression for a pattern of SQL's `like`. Databases differ in what a backslash means.
fn like_pattern(value: &[Token<'_>]) -> Option<String> {
    let text = written(value)?.text;
    (!text.contains('\\')).then(|| escaped(&text).replace('%', ".*").replace('_', "."))
}

/// The name in `name exists` or in `has(name)`.
fn tested_for_existence<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<&'t Token<'a>> {
    match tokens {
        [name, word] if word.is(&["exists"]) => Some(name),
        [word, open, name, _] if word.is(&["has", "exists"]) && open.is(&["("]) => Some(name),
        _ => None,
    }
}

/// The operator that the tokens begin with, and what follows it.
fn operator<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(Operator, &'t [Token<'a>])> {
    OPERATORS.iter().find_map(|(parts, operator)| {
        let (start, rest) = tokens.split_at_checked(parts.len())?;
        let matches = start.iter().zip(*parts).all(|(token, spellings)| token.is(spellings));
        matches.then_some((*operator, rest))
    })
}

/// How many of the tokens are a value: one without quotes goes on until the next condition begins.
fn value_length(tokens: &[Token<'_>]) -> usize {
    let begins_condition = |index: usize, token: &Token<'_>| {
        let is_name =
            token.spaced && token.kind == TokenKind::Word && operator(&tokens[index + 1..]).is_some();
        // After a quoted value, only the `and` of `between` goes on with it.
        let follows_quotes = index == 1 && tokens[0].kind == TokenKind::Quoted && !token.is(&["and"]);
        index > 0 && (is_name || follows_quotes || token.is(&["not", "!"]))
    };
    find(tokens, begins_condition).unwrap_or(tokens.len())
}

/// The tokens as one value; none without tokens, or with an operator among them.
fn written(tokens: &[Token<'_>]) -> Option<Written> {
    match tokens {
        [] => None,
        [token] if token.kind == TokenKind::Quoted => Some(match literal(token.written) {
            // A valid string keeps all its escapes.
            Some(valid @ Literal::Text(_)) => Written::of(&valid),
            _ => Written { text: token.text(), quoted: true },
        }),
        [_, _, ..] if tokens.iter().any(is_operator) => None,
        _ => Some(Written { text: source(tokens), quoted: false }),
    }
}

fn is_operator(token: &Token<'_>) -> bool {
    token.is(&["+", "-", "*", "not"]) || token.written.starts_with(['=', '!', '<', '>', '~'])
}
