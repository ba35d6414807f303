//! Searches in words, such as `checkout slow`. Rules take the words from left to right; the first that fits wins.
//! These are the simple ones among the words of the web page: they need no names but those of the services.

use std::sync::LazyLock;
use std::time::Duration;

use regex::{Captures, Regex};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Status};

use crate::read_duration;

const DURATION: &str = r"\d*\.?\d+\s*(?:ns|[uµ]s|ms|s|secs?|seconds?|m|mins?|minutes?|h|hours?)";
const FAILED: &str = "errors?|errored|err|fail(?:s|ed|ing|ures?)?|broken|exceptions?";
const FILLERS: &str = "a|all|an|and|any|are|at|by|calls?|find|for|from|in|is|me|not|of|on|or|requests?|services?|\
                       show|spans?|that|the|to|took|traces?|was|what|where|which|why|with";
/// A shorter word names a service only if it is the whole name.
const PREFIX_MIN: usize = 3;

/// What some words ask for.
#[derive(Clone, Debug, Default)]
pub struct Words {
    /// The conditions that one span has to meet.
    pub conditions: Vec<FieldExpr>,
    /// Whether the slowest come first.
    pub slowest: bool,
    /// The length of the time range, if they name it.
    pub last: Option<Duration>,
}

/// What a rule has read.
enum Term {
    Condition(FieldExpr),
    Services(Vec<String>),
    Slowest,
    Last(Duration),
    Filler,
}

/// Gets the groups of its pattern and all services. Returns none if the words are not for it after all.
type Rule = fn(&Captures<'_>, &[String]) -> Option<Term>;

static RULES: LazyLock<Vec<(Regex, Rule)>> = LazyLock::new(|| {
    use Term::{Condition, Services};
    let rule = |pattern: &str, rule: Rule| {
        let pattern = pattern.replace("DURATION", DURATION).replace("FAILED", FAILED);
        (Regex::new(&format!(r"(?i)^(?:{pattern})[,;:?!.]*(?:\s+|$)")).expect("the pattern is valid"), rule)
    };
    vec![
        rule(r#""([^"]+)""#, |it, all| all.contains(&it[1].into()).then(|| Services(vec![it[1].into()]))),
        rule(r#""([^"]+)""#, |it, _| Some(Condition(mentions(&it[1])))),
        rule(r"(?:last|past)\s+([1-9]\d{0,3})?\s*(m|h|d)(?:ins?|inutes?|ours?|ays?)?", |it, _| {
            let count = it.get(1).map_or("1", |count| count.as_str());
            read_duration(&format!("{count}{}", it[2].to_lowercase())).map(Term::Last)
        }),
        rule(r"between\s+(DURATION)\s+and\s+(DURATION)", |it, _| {
            let bounds = [takes(BinaryOp::GreaterOrEqual, &it[1])?, takes(BinaryOp::LessOrEqual, &it[2])?];
            Some(Condition(FieldExpr::all(bounds)))
        }),
        rule(r"(?:(?:duration\s*)?<|(?:faster|shorter|less)\s+than|under|below)\s*(DURATION)", |it, _| {
            takes(BinaryOp::Less, &it[1]).map(Condition)
        }),
        rule(r"(?:(?:duration\s*)?>|(?:slower|longer|more)\s+than|over|above)\s*(DURATION)", |it, _| {
            takes(BinaryOp::Greater, &it[1]).map(Condition)
        }),
        rule(r"(?:>=\s*)?(DURATION)", |it, _| takes(BinaryOp::GreaterOrEqual, &it[1]).map(Condition)),
        rule(r"(?:(?:http|status|code)\s+)*([1-5])([0-9]{2}|xx)", |it, _| {
            status_code(&it[1], &it[2]).map(Condition)
        }),
        rule(r#"([a-z0-9]*[._][a-z0-9._]+)=([^\s,=~"']+)"#, |it, _| equality(&it[1], &it[2]).map(Condition)),
        rule("slow(?:est|er|ly|ness)?|longest|latency", |_, _| Some(Term::Slowest)),
        rule(r"(?:no|not|without)\s+(?:FAILED)|ok|success(?:ful)?", |_, _| {
            Some(Condition(Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error)))
        }),
        rule(FAILED, |_, _| Some(Condition(Intrinsic::Status.equals(Status::Error)))),
        rule(r"(?:not|without|except)\s+(\S+?)", |it, all| {
            let other = |name: String| Attribute::service().op(BinaryOp::NotEqual, &*name);
            Some(Condition(FieldExpr::all(services_for(&it[1], all)?.into_iter().map(other))))
        }),
        rule(FILLERS, |_, _| Some(Term::Filler)),
        rule(r"(?:(GET|POST|PUT|PATCH|DELETE|HEAD)\s+)?(/[^\s?]*?)(?:\?\S*)?", |it, _| {
            let method = it.get(1).map(|method| format!("{}.*", method.as_str().to_uppercase()));
            let method = method.map(|start| Intrinsic::Name.op(BinaryOp::Matches, &*start));
            let path = contains(["name", "span.url.path", "span.http.target"], &it[2]);
            Some(Condition(FieldExpr::all(method.into_iter().chain([path]))))
        }),
        rule(r"(\S+?)", |it, all| services_for(&it[1], all).map(Services)),
        // A word with one of these characters is an attempt at TraceQL.
        rule(r#"([^\s{}()|&=<>~"]+?)"#, |it, _| Some(Condition(mentions(&it[1])))),
    ]
});

impl Words {
    /// Reads words about these services; none if the text is blank, TraceQL, or an attempt at it.
    pub fn read(text: &str, services: &[String]) -> Option<Self> {
        let (mut words, mut named) = (Self::default(), Vec::new());
        let mut rest = Some(text.trim()).filter(|text| !text.is_empty() && !text.starts_with('{'))?;
        while !rest.is_empty() {
            let (length, term) = RULES.iter().find_map(|(pattern, rule)| {
                let groups = pattern.captures(rest)?;
                Some((groups[0].len(), rule(&groups, services)?))
            })?;
            match term {
                Term::Condition(condition) => words.conditions.push(condition),
                Term::Services(names) => {
                    named.extend(names.iter().map(|it| Attribute::service().equals(&**it)))
                }
                Term::Slowest => words.slowest = true,
                Term::Last(length) => words.last = Some(length),
                Term::Filler => {}
            }
            rest = &rest[length..];
        }
        if !named.is_empty() {
            // They are alternatives, as a span has only one service.
            words.conditions.insert(0, FieldExpr::any(named));
        }
        Some(words)
    }
}

/// The services that a word means: by the whole name, else by a part of it, else by its start.
fn services_for(word: &str, services: &[String]) -> Option<Vec<String>> {
    let word = word.to_lowercase();
    let is_part = |part: &str| part == word || Some(part) == word.strip_suffix('s');
    let distance = |name: &String| match name.to_lowercase() {
        name if name == word => Some(0),
        _ if word.len() < PREFIX_MIN => None,
        name if name.split(['-', '_', '.', ':', '/', ' ']).any(is_part) => Some(1),
        name => name.starts_with(&word).then_some(2),
    };
    let least = services.iter().filter_map(distance).min()?;
    Some(services.iter().filter(|name| distance(name) == Some(least)).cloned().collect())
}

fn takes(op: BinaryOp, duration: &str) -> Option<FieldExpr> {
    let nanos = read_duration(&duration.to_lowercase().replace(' ', ""))?.as_nanos();
    Some(Intrinsic::Duration.op(op, Literal::Duration(nanos.try_into().ok()?)))
}

/// Both generations of the HTTP conventions count. From Zipkin, the older attribute is a string.
fn status_code(class: &str, rest: &str) -> Option<FieldExpr> {
    let hundred = class.parse::<i64>().ok()? * 100;
    let [new, old] = ["http.response.status_code", "http.status_code"].map(Attribute::span);
    let number = |code: &Attribute| match rest.parse::<i64>() {
        Ok(rest) => code.equals(hundred + rest),
        Err(_) => FieldExpr::all([
            code.op(BinaryOp::GreaterOrEqual, hundred),
            code.op(BinaryOp::Less, hundred + 100),
        ]),
    };
    let digits = format!("{class}{}", rest.replace(['x', 'X'], "."));
    Some(FieldExpr::any([number(&new), number(&old), old.op(BinaryOp::Matches, &*digits)]))
}

/// Programs send `17` and `true` as strings, too.
fn equality(key: &str, value: &str) -> Option<FieldExpr> {
    let attribute = Attribute::parse(key).or_else(|_| Attribute::parse(&format!(".{key}"))).ok()?;
    let typed = value.parse().map(Literal::Int).or_else(|_| value.parse().map(Literal::Bool));
    Some(FieldExpr::any(
        typed.into_iter().chain([Literal::Text(value.into())]).map(|it| attribute.equals(it)),
    ))
}

fn mentions(text: &str) -> FieldExpr {
    contains(["name", "statusMessage", "event.exception.type", "event.exception.message"], text)
}

fn contains<const N: usize>(attributes: [&'static str; N], text: &str) -> FieldExpr {
    let pattern = format!("(?is).*{}.*", regex::escape(text));
    let attributes = attributes.map(|name| Attribute::parse(name).expect("the name is valid"));
    FieldExpr::any(attributes.map(|it| it.op(BinaryOp::Matches, &*pattern)))
}

#[cfg(test)]
mod tests {
    use vivace_traceql::ast::Query;

    use super::*;

    fn read(text: &str) -> Option<Words> {
        Words::read(text, &["cart", "cart-db", "checkout", "payment-service"].map(String::from))
    }

    #[test]
    fn words_become_conditions() {
        for (words, start) in [
            ("Payments ERRORS", r#"S = "payment-service" && status = error"#),
            ("show me the failed requests in check", r#"S = "checkout" && status = error"#),
            ("cart or checkout > 1s", r#"S = "cart" || S = "checkout" && duration > 1s"#),
            ("not cart, no errors", r#"S != "cart" && status != error"#),
            ("slower than 1.5 seconds", "duration > 1s500ms"),
            ("between 1s and 2s", "duration >= 1s && duration <= 2s"),
            ("http 503", "span.http.response.status_code = 503 || span.http.status_code = 503"),
            ("5xx", "span.http.response.status_code >= 500 && span.http.response.status_code < 600 ||"),
            ("user.id=17", r#".user.id = 17 || .user.id = "17""#),
            ("get /cart/7?a=b", r#"name =~ "GET.*" && (name =~ "(?is).*/cart/7.*" || span.url.path"#),
            (r#""cart is (slow)""#, r#"name =~ "(?is).*cart is \\(slow\\).*" || statusMessage"#),
        ] {
            let query = Query::of_filter(Some(FieldExpr::all(read(words).unwrap().conditions)));
            let text = query.to_string();
            assert!(text.replace("resource.service.name", "S").starts_with(&format!("{{ {start}")), "{text}");
            assert_eq!(vivace_traceql::parse(&text), Ok(query));
        }
    }

    #[test]
    fn slow_is_an_order_and_the_last_hours_are_a_time_range() {
        let Words { conditions, slowest, last } = read("slow in the last 2 hours").unwrap();
        assert_eq!((conditions, slowest, last), (vec![], true, Some(Duration::from_secs(7200))));
    }

    #[test]
    fn an_attempt_at_traceql_is_not_words() {
        for text in ["", "{ name", "name = 1 }", ".a || .b", "count() > 2", "status == 'error'"] {
            assert!(read(text).is_none(), "{text}");
        }
        assert!(read("GET /product/{id}").is_some());
    }
}
