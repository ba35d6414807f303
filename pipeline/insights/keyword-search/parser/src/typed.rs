//! Classifies the input of a search as TraceQL, trace ids or keywords.
//! Guarantee: it needs no names, compiles no pattern of the user, and takes no longer than reading the string.

use std::collections::HashSet;
use std::sync::LazyLock;

use regex::Regex;
use vivace_input::NamedTrace;

use crate::words::clauses::negates_one_word;
use crate::words::syntax::{PHRASE, regex};

static PHRASES: LazyLock<Regex> = LazyLock::new(|| regex(PHRASE));
/// A filter, a bracket, a comment, a function, or a number that is compared with one.
static TRACEQL_START: LazyLock<Regex> = LazyLock::new(|| {
    let function = "select|count|avg|max|min|sum|by|coalesce|rate|compare|topk|bottomk|with|[a-z]+_over_time";
    regex(&format!(r"^(?:[{{(]|/[/*]|(?:{function})\s*\(|-?[0-9.]+[a-z]*\s*[-+*/<>=!]+\s*[a-z_]*\()"))
});
/// A line of a log in JSON begins with a brace, too.
static JSON_START: LazyLock<Regex> = LazyLock::new(|| regex(r#"^\{\s*"[^"]*"\s*:"#));
/// A route such as `/product/{id}` ends with a brace, too.
static PLACEHOLDER_END: LazyLock<Regex> = LazyLock::new(|| regex(r"\{[A-Za-z0-9_:.*-]+\}$"));
/// What a condition in TraceQL can say, and words cannot. Its strings are blanked.
static BEYOND_WORDS: LazyLock<Regex> = LazyLock::new(|| {
    let logic = r"\|\||\(|![a-z]*\.";
    let arithmetic = r"\s[-+*/%^]\s|^[^=<>]*[+*/%^].*[=<>]";
    let operands = r#"^[0-9"]\S*\s*[=<>!]|[=<>]\s*(?:span|resource)\.|[=<>]\s+\.[a-z]|[0-9][hms]+[0-9]"#;
    let attributes = r#"\."|\bparent\."#;
    regex(&[logic, arithmetic, operands, attributes].join("|"))
});

/// Without braces, `root.cause` is a key, and words read it so.
static ROOT_KEY: LazyLock<Regex> = LazyLock::new(|| regex(r"(?:^|[\s(!&|=<>])root\."));

/// What somebody has typed into a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Typed {
    /// TraceQL, an attempt at it, or nothing.
    TraceQl,
    /// A condition without its braces that words cannot express, as TraceQL with them.
    Condition(String),
    /// At least one trace, and each only once.
    Traces(Vec<NamedTrace>),
    /// What [`Words::read`](crate::Words::read) takes.
    Words,
}

impl Typed {
    /// Decides by the form of the string alone.
    #[must_use]
    pub fn read(text: &str) -> Self {
        let text = text.trim();

        if is_condition(text) {
            return Self::Condition(format!("{{ {text} }}"));
        }

        // TraceQL may name a trace, and stays a query.
        if text.is_empty() || (TRACEQL_START.is_match(text) && !JSON_START.is_match(text)) {
            return Self::TraceQl;
        }
        // `not trace_id=…` must not open that trace.
        if let Some(traces) = traces(text).filter(|_| !negates_one_word(text)) {
            return Self::Traces(traces);
        }

        let syntax = PHRASES.replace_all(text, "\"\"");
        let ends_filter = syntax.ends_with('}') && !PLACEHOLDER_END.is_match(&syntax);
        if syntax.starts_with('{') || syntax.contains('|') || ends_filter {
            Self::TraceQl
        } else {
            Self::Words
        }
    }
}

/// Plain comparisons such as `span.user.id=7` are left to words, which also find the value in its other types.
fn is_condition(text: &str) -> bool {
    // Without its strings, it has no pattern of the user for the parser to compile.
    let syntax = PHRASES.replace_all(text, "\"a\"");
    let compares_with_id = || syntax.contains('=') && !syntax.contains("trace:id") && traces(text).is_some();

    (BEYOND_WORDS.is_match(&syntax) || compares_with_id())
        && !ROOT_KEY.is_match(&syntax)
        && vivace_traceql_syntax::parse(&format!("{{ {syntax} }}")).is_ok()
}

/// The traces of a list of ids, or the one trace of a longer string.
fn traces(text: &str) -> Option<Vec<NamedTrace>> {
    let listed: Option<Vec<_>> = text.split_whitespace().map(NamedTrace::in_search).collect();
    let mut traces = listed.or_else(|| Some(vec![NamedTrace::in_search(text)?]))?;

    let mut seen = HashSet::new();
    traces.retain(|trace| seen.insert(trace.trace_id));
    Some(traces)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0bf92f3577b34da6a3ce929d0e0e4736";
    const OTHER: &str = "5b8efff798038103d269b633813fc60c";
    const SPAN: &str = "00f067aa0ba902b7";

    /// Each as `TRACE` or `TRACE/SPAN`.
    fn ids(text: &str) -> Vec<String> {
        let Typed::Traces(traces) = Typed::read(text) else { return Vec::new() };
        let written = |trace: &NamedTrace| match trace.span_id {
            Some(span_id) => format!("{}/{span_id}", trace.trace_id),
            None => trace.trace_id.to_string(),
        };
        traces.iter().map(written).collect()
    }

    #[test]
    fn ids_headers_links_and_log_lines_name_a_trace() {
        for text in crate::id_cases("traces") {
            assert_eq!(ids(&text), [TRACE], "{text}");
        }
        for text in crate::id_cases("spans") {
            assert_eq!(ids(&text), [format!("{TRACE}/{SPAN}")], "{text}");
        }

        assert_eq!(ids(&format!("12:00 | ERROR | trace_id={TRACE}|failed")), [TRACE]);
        assert_eq!(ids(&format!("trace_id={OTHER} got 00-{TRACE}-{SPAN}-01")), [format!("{TRACE}/{SPAN}")]);
    }

    #[test]
    fn ids_of_64_bits_get_zeros() {
        assert_eq!(ids(SPAN), [format!("{SPAN:0>32}")]);
        assert_eq!(ids("f067aa0ba902b7"), [format!("{SPAN:0>32}")]);
        assert_eq!(ids(&format!("{SPAN}-{SPAN}-1")), [format!("{SPAN:0>32}/{SPAN}")]);
    }

    #[test]
    fn a_list_names_each_trace_once() {
        assert_eq!(ids(&format!("{TRACE} http://localhost/trace/{OTHER} {TRACE}")), [TRACE, OTHER]);
    }

    #[test]
    fn guesses_numbers_and_paths_are_something_to_search_for() {
        let others = [
            "decade",
            "500",
            "1700000000000",
            &"0".repeat(32),
            "GET /api/traces/17",
            &format!("not trace_id={TRACE}"),
        ]
        .map(String::from);

        for text in crate::id_cases("guesses").into_iter().chain(others) {
            assert_eq!(Typed::read(&text), Typed::Words, "{text}");
        }
    }

    #[test]
    fn a_condition_without_braces_is_traceql_only_if_words_cannot_express_it() {
        let with_id = format!("span.trace_id = \"{TRACE}\"");
        let conditions = [
            ".a = 1 || .b = 2",
            "!(status = error)",
            "span.a + 1 > 2",
            "span.a > span.b",
            "1s < duration",
            "duration > 1m30s",
            "span.\"a b\" = 1",
            &with_id,
        ];

        for text in conditions {
            assert_eq!(Typed::read(text), Typed::Condition(format!("{{ {text} }}")), "{text}");
        }
        for text in ["span.user.id=7", "span.day=2026-01-05", "kind = server && duration > 1s", "a - b"] {
            assert_eq!(Typed::read(text), Typed::Words, "{text}");
        }
    }

    #[test]
    fn an_attempt_at_traceql_is_not_words() {
        let with_ids = [format!("{{ trace:id = \"{TRACE}\" }}"), format!("{{ .trace_id = \"{TRACE}\" }}")];
        let attempts = ["", "{ name", "name = 1 }", ".a || b", "count() > 2", "2 < count()", "{\"a\": 1,"];

        for text in attempts.map(String::from).into_iter().chain(with_ids) {
            assert_eq!(Typed::read(&text), Typed::TraceQl, "{text}");
        }
        for text in ["GET /product/{id}", "GET /product/{product-id}", "\"a | b\"", "pay(card) failed"] {
            assert_eq!(Typed::read(text), Typed::Words, "{text}");
        }
    }
}
