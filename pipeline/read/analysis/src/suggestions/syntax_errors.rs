//! Advises on a string that is not valid TraceQL: the query that was meant, or an example that fits.

use std::sync::Arc;

use vivace_api::Suggestion;
use vivace_traceql::ast::{Attribute, Intrinsic, Query};

use super::conditions::{Condition, comparisons};
use super::findings::{Findings, printed};
use super::lookups::{Lookups, QUERY_BYTES_MAX, computed};
use super::names::Names;
use super::repair::{Repaired, Vocabulary, repair};
use super::{lints, misspellings};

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
    /// The text also had an order or a limit.
    drops_order_or_limit: bool,
}

/// Repairs the syntax, then names and values.
pub(super) async fn guess(lookups: &mut Lookups<'_>, text: String) -> Option<Guess> {
    let names = lookups.names().await;
    let vocabulary = Vocabulary {
        names: names.clone().unwrap_or_else(|| Arc::new(Names::of(&[]))),
        services: lookups.values(&Attribute::service()).await.unwrap_or_default(),
        operations: lookups.values(&Attribute::from(Intrinsic::Name)).await.unwrap_or_default(),
    };
    let Repaired { query, drops_order_or_limit } = computed(move || repair(&text, &vocabulary)).await?;

    // Otherwise the suggested query would need a correction itself.
    let mut findings = Findings::new(query);
    lints::check(lookups, &mut findings).await;
    if let Some(names) = &names {
        correct_conditions(lookups, names, &mut findings.meant).await;
    }
    misspellings::correct_names(lookups, &mut findings).await;

    computed(move || Some(Guess { query: printed(&findings.meant)?, drops_order_or_limit })).await
}

/// Corrects the names and values of conditions by the sample alone, without asking whether spans match.
async fn correct_conditions(lookups: &mut Lookups<'_>, names: &Arc<Names>, query: &mut Query) {
    for expr in comparisons(query) {
        let Some(condition) = Condition::of(expr) else { continue };
        let finding = if names.has(&condition.attribute) {
            misspellings::check_value(lookups, expr).await
        } else {
            Some(misspellings::check_name(lookups, Arc::clone(names), &condition).await)
        };

        if let Some(better) = finding.and_then(|finding| finding.better) {
            *expr = better;
        }
    }
}

/// What to write instead of the text: the guess, or else an example.
pub(super) fn advice(text: &str, guess: Option<Guess>) -> Suggestion {
    let Some(Guess { query, drops_order_or_limit }) = guess else {
        return Suggestion { example: Some(example_for(text).to_owned()), ..Suggestion::default() };
    };

    let note = if drops_order_or_limit { ORDER_OR_LIMIT_NOTE } else { "" };
    Suggestion { text: note.to_owned(), query: Some(query), example: None }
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
            assert!(vivace_traceql::parse(example).is_ok(), "{example}");
        }
    }
}
