//! Reads conditions as SQL, PromQL, Lucene and people write them.

use vivace_traceql::ast::BinaryOp::{
    self, And, Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Matches, NotEqual, NotMatches, Or,
};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Literal, Status, Target};

use super::tokens::{Token, TokenKind, bracketed, find, source, split};
use super::vocabulary::Vocabulary;
use crate::pattern::containing;
use crate::suggestions::conditions::{ALWAYS, Condition, joined, parse_filter};
use crate::suggestions::names::{similar, without_scope};
use crate::suggestions::written::{Written, containing_text, matching};

/// `slow` stands for spans that take more nanoseconds than this.
const SLOW_NANOS: i64 = 1_000_000_000;
const TRACE_ID_DIGITS: usize = 32;
/// Shorter words are in too many names of operations.
const WORD_BYTES_MIN: usize = 3;

/// How a condition compares.
#[derive(Clone, Copy)]
enum Operator {
    Plain(BinaryOp),
    /// With `%` for anything.
    Like(BinaryOp),
    Contains(BinaryOp),
    Between,
}

/// Each operator, with the spellings of each of its tokens. Those of two tokens come first.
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

impl Vocabulary {
    /// What belongs between braces. `and` binds more tightly than `or`, as in most languages.
    pub(super) fn filter(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        let mut alternatives = Vec::new();
        for alternative in split(tokens, &["or", "||", "|"]) {
            let mut terms = Vec::new();
            for term in split(alternative, &["and", "&&", "&", ",", ";"]) {
                terms.push(self.term(term)?);
            }
            alternatives.push(joined(And, terms)?);
        }
        Some(joined(Or, alternatives).unwrap_or(ALWAYS))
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
        if let Some(valid) = parse_filter(&source(tokens)).or_else(|| respelled_expression(tokens)) {
            return Some(valid);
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
        let condition = self.condition(&self.attribute(name)?, operator, value)?;
        // Lucene negates with a minus.
        let is_negated = name[0].written.starts_with('-');
        conditions.push(if is_negated { FieldExpr::Not(Box::new(condition)) } else { condition });

        if !following.is_empty() {
            conditions.push(self.term(following)?);
        }
        joined(And, conditions)
    }

    /// `span.a`, `http.method`, `service name`, `attributes["a.b"]`.
    pub(super) fn attribute(&self, tokens: &[Token<'_>]) -> Option<Attribute> {
        let name = match tokens {
            [_, open, key, _] if open.is(&["["]) => key.text(),
            [name] => name.text(),
            _ if tokens.iter().all(|token| token.kind == TokenKind::Word) => source(tokens),
            _ => return None,
        };
        let name = name.trim_start_matches('-');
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
                    self.between(attribute, &split(range, &["to"]))
                }
                Some((list, [])) => self.in_list(attribute, op, list),
                _ => self.compared(attribute, op, value),
            },
            Operator::Like(op) => matching(attribute, op, &written(value)?.text.replace('*', "%"), '%'),
            Operator::Contains(op) => containing_text(attribute, op, &written(value)?.text),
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

    /// Words without an operator: `checkout`, `slow checkout requests`, the id of a trace. None without tokens.
    fn words(&self, tokens: &[Token<'_>]) -> Option<FieldExpr> {
        if tokens.is_empty() {
            return None;
        }

        let meaningful: Vec<_> = tokens.iter().filter(|token| !token.is(FILLERS)).copied().collect();
        let Some(phrase) = written(&meaningful) else { return Some(ALWAYS) };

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
            "slow" => Some(Intrinsic::Duration.op(Greater, Literal::Duration(SLOW_NANOS))),
            _ if is_status_code => {
                let code = Written { text: lower, quoted: false };
                code.compared(&Attribute::from(Intrinsic::Status), Equal, &self.names)
            }
            _ => self.named_by(word),
        }
    }

    /// The condition for the service, the operations or the attribute that a word names.
    fn named_by(&self, word: &str) -> Option<FieldExpr> {
        if let Some(service) = similar(word, &self.services.texts()) {
            return Some(Attribute::service().equals(service));
        }

        let operations = self.operations.texts();
        if let Some(operation) = similar(word, &operations) {
            return Some(Intrinsic::Name.equals(operation));
        }

        let lower = word.to_lowercase();
        if word.len() >= WORD_BYTES_MIN && operations.iter().any(|name| name.to_lowercase().contains(&lower))
        {
            return Some(Intrinsic::Name.op(Matches, &*containing(word)));
        }

        Some(self.names.with_key(word)?.is_present())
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
        index > 0 && (is_name || follows_quotes)
    };
    find(tokens, begins_condition).unwrap_or(tokens.len())
}

/// The tokens as one value; none without tokens.
fn written(tokens: &[Token<'_>]) -> Option<Written> {
    match tokens {
        [] => None,
        [token] => Some(Written { text: token.text(), quoted: token.kind == TokenKind::Quoted }),
        _ => Some(Written { text: source(tokens), quoted: false }),
    }
}
