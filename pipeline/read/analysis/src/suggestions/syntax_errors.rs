//! Advises on a string that is not valid TraceQL: the query that was meant, or an example that fits.

use std::sync::Arc;

use vivace_traceql::ast::{Attribute, Intrinsic, Query};

use super::conditions::{Condition, comparisons};
use super::findings::{Findings, did_you_mean, printed};
use super::lookups::{Lookups, QUERY_BYTES_MAX, computed};
use super::names::Names;
use super::repair::{Repaired, Vocabulary, repair};
use super::{lints, misspellings};

/// The end of all advice.
pub const SEE_DOCS: &str = " See docs/guides/traceql.md for examples.";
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
    pub(super) query: String,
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

/// The parser's message. Of an unknown name, the parser sees the part before the first dot, and can only guess at its
/// scope; the advice knows better.
pub(super) fn problem(text: &str, message: String) -> String {
    const UNKNOWN: &str = "unknown name \"";
    let Some((before, rest)) = message.split_once(UNKNOWN) else { return message };
    let first_part = rest.split('"').next().unwrap_or(rest);

    let mut names = text.split(|character: char| !character.is_alphanumeric() && !"._:".contains(character));
    let name = names.find(|name| name.split('.').next() == Some(first_part)).unwrap_or(first_part);
    format!("{before}{UNKNOWN}{name}\"")
}

/// The [`problem`] as whole sentences, for an answer that has the guess in a field of its own.
pub(super) fn problem_with_note(text: &str, message: String, guess: Option<&Guess>) -> String {
    let problem = problem(text, message);
    if guess.is_some_and(|guess| guess.drops_order_or_limit) {
        format!("{problem}. {ORDER_OR_LIMIT_NOTE}")
    } else {
        format!("{problem}.")
    }
}

/// What follows the parser's message.
pub(super) fn advice(text: &str, guess: Option<&Guess>) -> String {
    match guess {
        Some(Guess { query, drops_order_or_limit: true }) => {
            format!("{ORDER_OR_LIMIT_NOTE} {}{SEE_DOCS}", did_you_mean(query))
        }
        Some(Guess { query, drops_order_or_limit: false }) => format!("{}{SEE_DOCS}", did_you_mean(query)),
        None => format!("A query looks like `{}`.{SEE_DOCS}", example_for(text)),
    }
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
