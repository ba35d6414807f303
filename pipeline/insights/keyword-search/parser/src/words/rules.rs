//! The rules that take words from left to right. The first that fits wins, and the last fits any word.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Relative, Status,
};

use super::comparison::Comparison;
use super::conditions::{
    are_in_one_text, equals_or_mentions, has_failed, has_method, has_path, is_mentioned, mentions,
    status_code_attributes,
};
use super::grouping;
use super::known::{Names, Value};
use super::matching::{id_of, is_service, key};
use super::operand::{Operand, Purpose};
use super::operators::read_operator;
use super::reading::{Reading, Term};
use super::single_word::single_word;
use super::syntax::{DURATION, END, KEY, PHRASE, duration, literals, regex, taken_bytes, unquoted};
use super::time_range::{self, NamedRange};
use super::values::{is_value, labelled_value, value_or_text};

const FAILED: &str = "(?:errors?|errored|err|fail(?:s|ed|ing|ures?)?|broken|exceptions?)";
pub(super) const STATUS_CODE: &str = "[1-5](?:[0-9]{2}|xx)";
const FILLERS: &str = "a|all|an|any|anything|are|at|by|calls?|everything|find|for|from|in|is|me|of|on|\
                       requests?|services?|show|spans?|that|the|to|took|traces?|was|what|where|which|why|with";
/// Minimum number of unknown words after which a duration may be a part of a message.
const MESSAGE_WORDS_MIN: usize = 2;
/// The groups of patterns that no rule uses: the parts of a URL around its path.
const IGNORED_GROUPS: [&str; 2] = ["origin", "query"];

/// Gets the groups of its pattern. Returns none if the words are not for it after all.
type ReadTerm = fn(&Captures<'_>, &Reading<'_>) -> Option<Term>;

enum Rule {
    Pattern(Regex, ReadTerm),
    /// `name operator value`, whose length depends on the known names.
    Comparison,
}

static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    let rule =
        |pattern: &str, read: ReadTerm| Rule::Pattern(regex(&format!("(?i)^(?:{pattern}){END}")), read);
    let [with_length, with_two_times, with_one_time] = time_range::patterns();
    let [by_several_keys, by_one_key, without_keys] = grouping::patterns();
    vec![
        rule(&format!("({PHRASE})"), phrase),
        rule(&by_several_keys, table),
        rule(&by_one_key, table),
        rule(&without_keys, table),
        rule(&with_length, named_range),
        rule(&with_two_times, named_range),
        rule(&with_one_time, named_range),
        rule(&format!(r"between\s+({DURATION})\s+and\s+({DURATION})"), |groups, _| {
            let from = takes(BinaryOp::GreaterOrEqual, &groups[1])?;
            let to = takes(BinaryOp::LessOrEqual, &groups[2])?;
            Some(Term::Conditions(vec![from, to]))
        }),
        rule(
            &format!(r"(?:(?:duration|latency)\s*)?([<>]=?)\s*({DURATION}|[0-9]*\.?[0-9]+)"),
            |groups, _| takes(read_operator(&groups[1])?, &groups[2]).map(Term::Condition),
        ),
        rule(&format!(r"(?:(?:faster|shorter|less)\s+than|under|below)\s*({DURATION})"), |groups, _| {
            takes(BinaryOp::Less, &groups[1]).map(Term::Condition)
        }),
        rule(&format!(r"(?:(?:slower|longer|more)\s+than|over|above)\s*({DURATION})"), |groups, _| {
            takes(BinaryOp::Greater, &groups[1]).map(Term::Condition)
        }),
        rule(&format!("({DURATION})"), bare_duration),
        rule(&format!(r"(?:(?:http|status|code)[\s=:]+)*({STATUS_CODE})"), http_status),
        Rule::Comparison,
        rule(
            &format!(
                r"([a-z0-9_]+)\s+(?:id\s+)?(?:{STATUS_CODE}|{DURATION}|p[0-9]{{2}}|#?([a-z_-]*[0-9][a-z0-9_-]*))"
            ),
            id_of_owner,
        ),
        rule("slow(?:est|er|ly|ness)?|longest|latency", |_, _| Some(Term::Slowest)),
        rule("ok|success(?:ful)?", |_, _| {
            Some(Term::Condition(Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error)))
        }),
        rule(FAILED, |_, _| Some(Term::Condition(has_failed()))),
        rule("and|but|&&", |_, _| Some(Term::And)),
        rule(&format!("({FILLERS})"), |groups, reading| {
            (!is_service(&groups[1], &reading.names)).then_some(Term::Filler)
        }),
        rule(
            r"(?:(GET|POST|PUT|PATCH|DELETE|HEAD)\s+)?(?<origin>https?://[^/\s]+)?(?<path>/[^\s?]*?)(?<query>\?\S+)?",
            request,
        ),
        rule(r"((?:span|resource)?\.[a-z][a-z0-9_.]*?)", flag),
        rule(&format!(r"({KEY})\s+({PHRASE}|\S+?)"), with_label),
        rule(r"(\S+?)", |groups, reading| Some(single_word(&groups[1], reading))),
    ]
});

static FILLER: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i)^(?:{FILLERS}){END}")));
static SLOW_OR_FAILED: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i)^(?:slow|{FAILED})$")));

/// A cursor over the terms of a string. A copy of it looks ahead.
#[derive(Clone)]
pub(super) struct Terms<'a> {
    /// The words that are not taken yet.
    pub(super) rest: &'a str,
    pub(super) may_name_span: bool,
    /// What was taken and has no effect.
    pub(super) ignored: Vec<&'a str>,
    /// How ambiguous terms were read.
    pub(super) notes: Vec<String>,
}

impl<'a> Terms<'a> {
    /// Takes the next term. There must be a word left.
    pub(super) fn take(&mut self, reading: &Reading<'_>) -> Term {
        let start = self.rest;
        let span_name = if self.may_name_span { long_span_name(start, &reading.names) } else { None };
        let (length, term) =
            span_name.or_else(|| self.first_rule(reading)).expect("the last rule fits any word");

        self.rest = start[length..].trim_start();
        if matches!(term, Term::Filler) {
            self.ignored.push(self.taken_since(start));
        }
        term
    }

    pub(super) fn skip_fillers(&mut self, reading: &Reading<'_>) {
        // The word may still begin another term, as in `service = cart`.
        while FILLER.is_match(self.rest) {
            let mut ahead = self.clone();
            if !matches!(ahead.take(reading), Term::Filler) {
                return;
            }
            *self = ahead;
        }
    }

    /// The words between an earlier `rest` and the present one, without the punctuation at their end.
    pub(super) fn taken_since(&self, start: &'a str) -> &'a str {
        start[..start.len() - self.rest.len()].trim_end().trim_end_matches([',', ';', ':', '?', '!', '.'])
    }

    /// The term of the first rule that fits, and how many bytes it takes.
    fn first_rule(&mut self, reading: &Reading<'_>) -> Option<(usize, Term)> {
        for rule in &*RULES {
            let Rule::Pattern(pattern, read) = rule else {
                match self.comparison(&reading.names) {
                    Some(taken) => return Some(taken),
                    None => continue,
                }
            };
            let Some(groups) = pattern.captures(self.rest) else { continue };
            let Some(term) = read(&groups, reading) else { continue };

            self.ignored.extend(
                IGNORED_GROUPS.iter().filter_map(|name| groups.name(name)).map(|group| group.as_str()),
            );
            return Some((taken_bytes(&groups), term));
        }
        None
    }

    /// The comparison that the rest begins with, and how many bytes it takes.
    fn comparison(&mut self, names: &Names<'_>) -> Option<(usize, Term)> {
        let rest = self.rest;
        let comparison = Comparison::read(rest, Purpose::Search, names)?;
        let condition = comparison.condition(names)?;
        let length = rest.len() - comparison.rest.len();

        if comparison.is_existence_of_word() {
            let written = rest[..length].trim_end();
            self.notes.push(format!("\"{written}\" was read as {condition}: quote it to search for text"));
        }
        Some((length, Term::Condition(condition)))
    }
}

/// The commonest searches, such as `checkout errors`, need not wait for the names of spans.
pub(super) fn is_about_services(text: &str, names: &Names<'_>) -> bool {
    text.split_whitespace().all(|word| SLOW_OR_FAILED.is_match(word) || is_service(word, names))
}

/// The longest name of a span that has several words and begins the rest.
fn long_span_name(rest: &str, names: &Names<'_>) -> Option<(usize, Term)> {
    let lower_case = rest.to_lowercase();
    let begins_rest = |name: &&Value| {
        let after = rest.get(name.text.len()..);
        let ends_word = after.is_some_and(|after| after.is_empty() || after.starts_with(' '));
        ends_word && lower_case.starts_with(&name.lower_case) && name.text.trim().contains(' ')
    };

    let fitting = names.values(&Intrinsic::Name.into()).iter().filter(begins_rest);
    let name = fitting.max_by_key(|name| (name.text.len(), rest.starts_with(&name.text)))?;
    Some((name.text.len(), Term::Condition(Intrinsic::Name.equals(name.text.as_str()))))
}

fn phrase(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let names = &reading.names;
    let text = unquoted(&groups[1]);
    if text.is_empty() {
        return Some(Term::Filler);
    }
    if is_service(&text, names) {
        return Some(Term::Services(vec![text]));
    }

    let lower_case = text.to_lowercase();
    let attribute = Attribute::from(Intrinsic::Name);
    let condition = match names.values(&attribute).iter().find(|name| name.lower_case == lower_case) {
        Some(name) => equals_or_mentions(&attribute, &name.text, &text, names),
        None => value_or_text(&text, names),
    };
    Some(Term::Condition(condition))
}

/// In `token expired at 14:05`, the time may be a part of the message.
fn named_range(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let range = NamedRange::read(groups)?;
    let text_before = reading.unknown_words.last().filter(|_| reading.follows_text && range.has_times());

    let is_text = text_before.is_some_and(|word| are_in_one_text(&format!("{word} {range}"), &reading.names));
    (!is_text).then_some(Term::Range(range))
}

fn takes(op: BinaryOp, length: &str) -> Option<FieldExpr> {
    Some(Intrinsic::Duration.op(op, duration(length)?))
}

fn bare_duration(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let takes_as_long = takes(BinaryOp::GreaterOrEqual, &groups[1])?;
    if reading.unknown_words.len() < MESSAGE_WORDS_MIN {
        return Some(Term::Condition(takes_as_long));
    }
    Some(Term::Condition(FieldExpr::any([takes_as_long, mentions(&[&groups[1]], &reading.names)])))
}

/// In TraceQL, an attribute alone asks whether it is true. A message may name it, too.
fn flag(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let word = &groups[1];
    let attribute = Attribute::parse(word).ok().filter(|attribute| attribute.of != Relative::Root)?;
    let exists = reading.names.attributes().iter().any(|known| key(known) == key(&attribute));

    let is_true = attribute.equals(Literal::Bool(true));
    exists.then(|| Term::Condition(FieldExpr::any([is_true, mentions(&[word], &reading.names)])))
}

/// `customer acme`. `payment failed` keeps its meaning, even if `payment.state` has that value.
fn with_label(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let label = &groups[1];
    let value = &groups[2];
    if SLOW_OR_FAILED.is_match(value) || FILLER.is_match(value) || is_service(label, &reading.names) {
        return None;
    }
    labelled_value(label, &unquoted(value), &reading.names).map(Term::Condition)
}

fn table(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let names = &reading.names;
    let text_before = reading.unknown_words.last().filter(|_| reading.follows_text);
    let continues_message =
        || text_before.is_some_and(|word| is_mentioned(word, None, names) || !is_value(word, names));
    grouping::read(groups, names, continues_message).map(Term::Groups)
}

/// `user u-17` or `order id 4711`. A status code, a duration or a percentile is no id, and leaves the group empty.
fn id_of_owner(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let id = groups.get(2)?.as_str();
    let attribute = id_of(&groups[1], &reading.names)?;
    Some(Term::Condition(FieldExpr::any(literals(id).into_iter().map(|value| attribute.equals(value)))))
}

fn http_status(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let code = Operand::read(&groups[1]);
    let mut alternatives = Vec::new();
    for attribute in status_code_attributes(&reading.names) {
        alternatives.push(code.compared(&attribute, BinaryOp::Equal, Purpose::Search, &reading.names)?);
    }

    let is_failure = groups[1].starts_with(['4', '5']);
    Some(if is_failure { Term::Condition(FieldExpr::any(alternatives)) } else { Term::Success(alternatives) })
}

/// A path or a URL, perhaps after a method.
fn request(groups: &Captures<'_>, reading: &Reading<'_>) -> Option<Term> {
    let mut conditions = Vec::new();
    if let Some(method) = groups.get(1) {
        conditions.push(has_method(method.as_str(), &reading.names));
    }

    // Operations have `*` in place of ids.
    let parts: Vec<_> = groups["path"].split_terminator('*').collect();
    conditions.push(has_path(&parts, &reading.names));
    Some(Term::Conditions(conditions))
}
