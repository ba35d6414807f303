//! Shows why a query failed or found nothing. The server knows that, as it knows the spans.

use std::ops::Range;

use anyhow::{Result, bail};
use vivace_api::{QueryCheck, Suggestion};
use vivace_input::ResourceScope;
use vivace_model::UnixNanos;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Body, Field, FieldExpr, Literal, Pipeline, Target};
use vivace_traceql_syntax::parse;

use super::api::Api;
use super::terminal::{Line, Style, Terminal, printable};
use crate::times::shown;
use crate::{filter, period};

const CHECK: [&str; 3] = ["api", "search", "check"];
const SEE_HELP: &str = "`vivace help query` has examples.";

/// A query without the conditions of the scope that was applied to it.
#[derive(Clone, Debug)]
pub(super) struct ScopedQuery {
    pub(super) query: String,
    pub(super) scope: ResourceScope,
}

/// The parameter that asks for suggestions.
pub(super) fn parameter() -> (&'static str, String) {
    ("hints", "true".to_owned())
}

/// Checks a query. The error has the server's advice; if it has none to give, that of our own parser.
pub(super) async fn check(api: &Api, text: &str) -> Result<()> {
    let Err(error) = parse(text) else { return Ok(()) };
    let query = [("q", text.to_owned())];

    if let Ok(QueryCheck { advice: Some(advice), .. }) = api.json(&CHECK, &query).await {
        bail!("{}.\n{}{SEE_HELP}", printable(&error.brief()), laid_out(&advice, Terminal::default()));
    }
    bail!("{error}. {SEE_HELP}")
}

/// The line that says what an empty answer is the answer to.
pub(super) fn searched(
    api: &Api,
    query: &str,
    range: Option<&Range<UnixNanos>>,
    terminal: Terminal,
) -> String {
    let during = range.map(|range| format!("from {} to {}", shown(range.start), shown(range.end)));
    let tenant = api.client.tenant.as_ref().map(|tenant| format!(" in the tenant {tenant}"));
    let during = during.as_deref().unwrap_or("at any time");
    terminal.uncut().note(&format!("searched {query} {during}{}", tenant.unwrap_or_default()))
}

/// What to say of an empty result if its scope is the reason. Tempo does not tell.
pub(super) async fn outside_scope(
    api: &Api,
    scoped: Option<&ScopedQuery>,
    range: Option<&Range<UnixNanos>>,
) -> Option<Suggestion> {
    let ScopedQuery { query, scope } = scoped?;
    let parameters = [vec![("q", query.clone())], period::parameters(range), scope.parameters()].concat();
    let outside = api.optional_json::<QueryCheck>(&CHECK, &parameters).await?.outside_scope?;

    Some(format!("{} The scope is {scope}; --scope all searches everywhere.", outside.text).into())
}

/// The attribute that was meant by a name without values, if the server knows one.
pub(super) async fn attribute_meant(api: &Api, name: &str) -> Option<String> {
    let parameters = vec![("q", format!("{{ {name} != nil }}"))];
    let corrected = api.json::<QueryCheck>(&CHECK, &parameters).await.ok()?.correction?;
    let meant = required_attribute(&corrected)?;

    // Without a scope, it is only the name made valid.
    let has_scope = !matches!(meant.target, Target::Unscoped(_));
    has_scope.then(|| printable(&meant.to_string()).into_owned())
}

/// The service of which a name is a misspelling, if the server knows one.
pub(super) async fn service_meant(api: &Api, name: &str, range: &Range<UnixNanos>) -> Option<String> {
    let mut parameters = period::parameters(Some(range));
    parameters.push(("q", Pipeline::filter([Attribute::service().equals(name)]).to_string()));
    let corrected = api.optional_json::<QueryCheck>(&CHECK, &parameters).await?.correction?;

    let FieldExpr::Binary { op: BinaryOp::Equal, right, .. } = filter::single(&corrected).ok()? else {
        return None;
    };
    let FieldExpr::Literal(Literal::Text(meant)) = *right else { return None };
    Some(meant.to_string())
}

/// The attribute of a query such as `{ span.key != nil }`.
fn required_attribute(query: &str) -> Option<Attribute> {
    let Body::Spans(spans) = parse(query).ok()?.body else { return None };
    let FieldExpr::Binary { op: BinaryOp::NotEqual, left, right } = spans.as_filter()? else { return None };

    match (&**left, &**right) {
        (FieldExpr::Attribute(attribute), FieldExpr::Literal(Literal::Nil)) => Some(attribute.clone()),
        _ => None,
    }
}

/// The suggestions of an answer, to follow its results.
pub(super) fn of(suggestions: &[Suggestion], terminal: Terminal) -> String {
    suggestions.iter().map(|suggestion| laid_out(suggestion, terminal)).collect()
}

/// A query gets a line of its own, to be copied. No line is cut.
fn laid_out(suggestion: &Suggestion, terminal: Terminal) -> String {
    let mut out = String::new();
    let terminal = terminal.uncut();
    if !suggestion.text.is_empty() {
        Line::new(&suggestion.text).end(terminal, &mut out);
    }

    for (heading, query) in
        [("Did you mean:", &suggestion.query), ("A query looks like this:", &suggestion.example)]
    {
        if let Some(query) = query {
            Line::new(heading).end(terminal, &mut out);
            Line::new("    ").add(Style::Bold, query).end(terminal, &mut out);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const NARROW: Terminal = Terminal { colors: false, columns: Some(10) };

    fn misspelled() -> Suggestion {
        Suggestion { query: Some("{ name = \"`?\" }".into()), .."No such name.".to_owned().into() }
    }

    #[test]
    fn a_suggested_query_has_its_own_line_and_text_of_spans_does_not_act() {
        let suggestions = [Suggestion::from("Recent names are \"\x1b[2J\".".to_owned()), misspelled()];

        assert_eq!(
            of(&suggestions, NARROW),
            "Recent names are \"\\u{1b}[2J\".\nNo such name.\nDid you mean:\n    { name = \"`?\" }\n"
        );
        assert_eq!(of(&[], NARROW), "");
    }

    #[test]
    fn only_a_test_for_presence_has_a_required_attribute() {
        let attribute = required_attribute("{ span.http.route != nil }").unwrap();
        assert_eq!(attribute.to_string(), "span.http.route");

        for other in ["{ .a != 1 }", "{ .a != nil && .b != nil }", "{ .a != nil } | rate()"] {
            assert_eq!(required_attribute(other), None, "{other}");
        }
    }
}
