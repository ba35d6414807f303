//! Advises on a string that is not valid TraceQL: the query that was meant, or an example that fits.

use std::sync::Arc;

use vivace_traceql::ast::{Attribute, Intrinsic};

use super::conditions::{Condition, comparisons};
use super::findings::{Findings, did_you_mean, printed};
use super::lookups::{Lookups, computed};
use super::names::Names;
use super::repair::{Known, Repaired, repair};
use super::{lints, misspellings};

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
    /// What was dropped, as a sentence and a blank; empty if nothing was.
    pub(super) note: &'static str,
}

/// Repairs the syntax, then names and values.
pub(super) async fn guess(lookups: &mut Lookups<'_>, text: String) -> Option<Guess> {
    let found = lookups.names().await;
    let known = Known {
        names: found.clone().unwrap_or_else(|| Arc::new(Names::of(&[]))),
        services: lookups.values(&Attribute::service()).await.unwrap_or_default(),
        operations: lookups.values(&Attribute::from(Intrinsic::Name)).await.unwrap_or_default(),
    };
    let Repaired { query, has_left_out } = computed(move || repair(&text, &known)).await?;
    // Otherwise the suggested query would need a correction itself.
    let mut findings = Findings::new(query);
    lints::check(lookups, &mut findings).await;
    for expr in comparisons(&mut findings.meant) {
        let (Some(names), Some(condition)) = (&found, Condition::of(expr)) else { continue };
        let finding = if names.has(&condition.attribute) {
            misspellings::of_value(lookups, expr).await
        } else {
            Some(misspellings::of_name(lookups, Arc::clone(names), &condition).await)
        };
        if let Some(better) = finding.and_then(|finding| finding.better) {
            *expr = better;
        }
    }
    misspellings::correct_names(lookups, &mut findings).await;
    let note =
        if has_left_out { "Order and limit are options of a search, not parts of its query. " } else { "" };
    computed(move || Some(Guess { query: printed(&findings.meant)?, note })).await
}

/// The parser's message. Of an unknown name, the parser sees the part before the first dot, and can only guess at its
/// scope; the advice knows better.
pub(super) fn problem(text: &str, message: String) -> String {
    const UNKNOWN: &str = "unknown name \"";
    let Some((before, rest)) = message.split_once(UNKNOWN) else { return message };
    let word = rest.split('"').next().unwrap_or(rest);
    let mut names = text.split(|char: char| !char.is_alphanumeric() && !"._:".contains(char));
    let name = names.find(|name| name.split('.').next() == Some(word)).unwrap_or(word);
    format!("{before}{UNKNOWN}{name}\"")
}

/// What follows the parser's message.
pub(super) fn advice(text: &str, guess: Option<Guess>) -> String {
    let start = text[..text.floor_char_boundary(super::QUERY_BYTES_MAX)].to_lowercase();
    let fitting = EXAMPLES.iter().find(|(words, _)| words.iter().any(|word| start.contains(word)));
    let example =
        || format!("A query looks like `{}`.", fitting.map_or(USUAL_EXAMPLE, |(_, example)| example));
    guess.map_or_else(example, |it| it.note.to_owned() + &did_you_mean(&it.query)) + super::SEE_DOCS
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
