//! Shows why a query failed or found nothing. The server knows that, as it knows the spans.

use std::ops::Range;

use anyhow::{Result, bail};
use vivace_api::{ApiError, QueryCheck};
use vivace_model::{ErrorCode, UnixNanos};

use super::api::Api;
use super::terminal::{Line, Style, Terminal, printable};
use crate::times::shown;

/// How the server's sentences bring a query.
const BEFORE_QUERY: [(&str, &str, &str); 2] =
    [("Did you mean `", "`?", "Did you mean:"), ("A query looks like `", "`.", "A query looks like this:")];

/// The parameter that asks for suggestions.
pub(super) fn parameter() -> (&'static str, String) {
    ("hints", "true".to_owned())
}

/// Checks a query. The error is the server's, with its advice; if it has none to give, that of our own parser.
pub(super) async fn check(api: &Api, text: &str) -> Result<()> {
    let Err(own) = vivace_traceql::parse(text) else { return Ok(()) };
    match api.client.get_segments(&["api", "search"]).query(&[("q", text)]).send().await {
        Err(ApiError::Refused { code: Some(code), text, .. }) if code == ErrorCode::InvalidQuery.name() => {
            bail!("{}", laid_out(&text, Terminal::default()).trim_end())
        }
        _ => bail!("{own}. See docs/guides/traceql.md for examples."),
    }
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

/// The attribute that was meant by a name without values, if the server knows one.
pub(super) async fn attribute_meant(api: &Api, name: &str) -> Option<String> {
    let parameters = vec![("q", format!("{{ {name} != nil }}"))];
    let corrected = api.json::<QueryCheck>(&["api", "search", "check"], &parameters).await.ok()?.correction?;
    let meant = corrected.strip_prefix("{ ")?.strip_suffix(" != nil }")?;
    // Without a scope, it is only the name made valid.
    (!meant.starts_with('.')).then(|| printable(meant).into_owned())
}

/// The suggestions of an answer, to follow its results.
pub(super) fn of(suggestions: &[String], terminal: Terminal) -> String {
    suggestions.iter().map(|it| laid_out(it, terminal)).collect()
}

/// A query that the text suggests gets a line of its own, to be copied. No line is cut.
fn laid_out(text: &str, terminal: Terminal) -> String {
    let with_query = BEFORE_QUERY.iter().find_map(|(start, end, heading)| {
        let (before, rest) = text.split_once(start)?;
        let (query, after) = rest.rsplit_once(end)?;
        let query = Line::new("    ").add(Style::Bold, query);
        Some(vec![Line::new(before.trim_end()), Line::new(heading), query, Line::new(after.trim_start())])
    });
    let mut out = String::new();
    for line in
        with_query.unwrap_or_else(|| vec![Line::new(text)]).into_iter().filter(|line| line.columns() > 0)
    {
        line.end(terminal.uncut(), &mut out);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_query_has_its_own_line_and_text_of_spans_does_not_act() {
        let answer = ["Recent names are \"\x1b[2J\".", "No such name. Did you mean `{ name = \"`?\" }`?"]
            .map(String::from);
        assert_eq!(
            of(&answer, Terminal { colors: false, columns: Some(10) }),
            "Recent names are \"\\u{1b}[2J\".\nNo such name.\nDid you mean:\n    { name = \"`?\" }\n"
        );
        assert_eq!(of(&[], Terminal::default()), "");
    }
}
