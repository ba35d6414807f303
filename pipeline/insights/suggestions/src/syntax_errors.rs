//! Advises on a string that is not valid TraceQL: the query that was meant, or an example that fits.

use vivace_api::Suggestion;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use super::findings::{Correction, Findings, printed};
use super::lints;
use super::lookups::{Lookups, QUERY_BYTES_MAX, computed};
use super::repair::{Repaired, Vocabulary, repair};

/// What is said of a guess that lacks the order or the limit of the text.
const ORDER_OR_LIMIT_NOTE: &str = "Order and limit are options of a search, not parts of its query.";

/// Examples, each for strings that have one of the words.
const EXAMPLES: [(&[&str], &str); 8] = [
    (
        &["quantile", "percentile", "p9"],
        "{ } | quantile_over_time(duration, 0.95) by (resource.service.name)",
    ),
    (&["rate", "_over_time", "topk", "group"], "{ status = error } | rate() by (resource.service.name)"),
    (&["compare"], "{ kind = server } | compare({ status = error })"),
    (&["count", "avg", "sum(", "min(", "max("], "{ status = error } | count() > 2"),
    (&["select("], "{ status = error } | select(statusMessage, resource.service.name)"),
    (&[">>", "} >", "}>", "->"], "{ kind = server } >> { status = error }"),
    (&["~", "like"], r#"{ name =~ "GET .*" }"#),
    (&["duration"], "{ duration > 500ms }"),
];
const USUAL_EXAMPLE: &str = r#"{ resource.service.name = "checkout" && duration > 500ms }"#;

/// The query that was probably meant.
pub(super) struct Guess {
    query: String,
    /// A sentence for each difference from the text that is more than spelling.
    notes: Vec<String>,
}

/// Repairs the syntax. Misspelt values stay: the repaired query gets its own suggestion for them, with the reason.
pub(super) async fn guess(lookups: &mut Lookups<'_>, text: String) -> Option<Guess> {
    let attributes = lookups.names().await.map(|names| names.attributes().to_vec()).unwrap_or_default();
    let services = lookups.values(&Attribute::service()).await.unwrap_or_default();
    let span_names = lookups.values(&Attribute::from(Intrinsic::Name)).await.unwrap_or_default();

    let Repaired { query, drops_order_or_limit } =
        computed(move || repair(&text, &Vocabulary::new(attributes, &services, &span_names))).await?;

    // `latency > 500` would mean nanoseconds in TraceQL.
    let mut findings = Findings::new(query.clone());
    lints::check(lookups, &mut findings).await;

    computed(move || {
        let mut guess = match findings.correction() {
            Some(Correction { problem, query }) => Guess { query, notes: vec![problem] },
            None => Guess { query: printed(&query)?, notes: Vec::new() },
        };
        if drops_order_or_limit {
            guess.notes.push(ORDER_OR_LIMIT_NOTE.to_owned());
        }
        Some(guess)
    })
    .await
}

/// What to write instead of the text: the guess, or else an example.
pub(super) fn advice(text: &str, guess: Option<Guess>) -> Suggestion {
    let Some(Guess { query, notes }) = guess else {
        return Suggestion { example: Some(example_for(text).to_owned()), ..Suggestion::default() };
    };

    Suggestion { text: notes.join(" "), query: Some(query), ..Suggestion::default() }
}

/// The first example that has one of its words in the start of the text.
fn example_for(text: &str) -> &'static str {
    let start = text[..text.floor_char_boundary(QUERY_BYTES_MAX)].to_lowercase();
    let fitting = EXAMPLES.iter().find(|(words, _)| words.iter().any(|word| start.contains(word)));
    fitting.map_or(USUAL_EXAMPLE, |(_, example)| example)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_are_valid() {
        for example in EXAMPLES.map(|(_, example)| example).into_iter().chain([USUAL_EXAMPLE]) {
            assert!(vivace_traceql_syntax::parse(example).is_ok(), "{example}");
        }
    }
}
